//! The services beside a cluster: an S3 bucket in memory that can fail, and a receiver of webhooks.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use axum::extract::Query;
use http::request::Parts;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::Value as Json;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::cases::QUEUE;

/// The time that a slow store takes for each request.
const SLOW_RESPONSE: Duration = Duration::from_millis(700);
/// Webhooks for each one that the receiver refuses.
const REFUSED_EVERY: u64 = 7;

type Reply = Response<Full<Bytes>>;

/// The behaviour of the store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StoreMode {
    /// It responds at once.
    #[default]
    Healthy,
    /// It responds late.
    Slow,
    /// It refuses two of three requests with `503 SlowDown`.
    Refusing,
    /// It closes each connection without a response.
    Away,
}

/// What the services have got.
#[derive(Default)]
pub struct State {
    /// The behaviour of the store.
    pub mode: StoreMode,
    /// The objects of the store, by name.
    pub objects: BTreeMap<String, Bytes>,
    /// The cases whose resolution the receiver has accepted.
    pub delivered: BTreeSet<u64>,
    requests: u64,
    webhooks: u64,
}

/// Both services, on one port of loopback. Dropping the value ends them.
pub struct Services {
    /// What they have got.
    pub state: Arc<Mutex<State>>,
    address: SocketAddr,
    _server: JoinSet<()>,
}

impl Services {
    /// Starts the services.
    ///
    /// # Errors
    /// No port is free.
    pub async fn start() -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let state = Arc::<Mutex<State>>::default();
        let mut server = JoinSet::new();
        server.spawn(serve(listener, Arc::clone(&state)));
        Ok(Self { state, address, _server: server })
    }

    /// Returns the sections of a node's settings that name the services.
    #[must_use]
    pub fn settings(&self) -> String {
        let address = self.address;
        format!(
            "[archive]\nurl = 's3://store'\nendpoint = 'http://{address}'\nparquet = false\n\
             access_key = 'chaos'\nsecret_key = 'a secret for one run on loopback'\n\
             [alerts]\nallow_hosts = ['127.0.0.1']\nallow_networks = ['127.0.0.1/32']\n\
             retry_ms = 50\n\
             [[alerts.targets]]\nname = 'shop'\nurl = 'http://{address}/hook'\n\
             queues = ['{QUEUE}']\nsecret = 'whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX'\n"
        )
    }

    /// Writes the objects of one moment to a folder, which a node can use as its store.
    ///
    /// # Errors
    /// A disk error.
    pub fn write_store(&self, folder: &Path) -> Result<()> {
        let objects = self.state.lock().objects.clone();
        std::fs::create_dir_all(folder)?;
        for (name, bytes) in objects {
            let path = folder.join(name);
            std::fs::create_dir_all(path.parent().context("a folder")?)?;
            std::fs::write(path, bytes)?;
        }
        Ok(std::fs::write(folder.join(".verdict-store"), "")?)
    }
}

async fn serve(listener: TcpListener, state: Arc<Mutex<State>>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        while connections.try_join_next().is_some() {}
        stream.set_nodelay(true).ok();
        let state = Arc::clone(&state);
        let service = service_fn(move |request| respond(request, Arc::clone(&state)));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

/// An error closes the connection.
async fn respond(request: Request<Incoming>, state: Arc<Mutex<State>>) -> Result<Reply> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    if head.uri.path() == "/hook" {
        return state.lock().receive_webhook(&body);
    }
    let is_slow = state.lock().mode == StoreMode::Slow;
    if is_slow {
        tokio::time::sleep(SLOW_RESPONSE).await;
    }
    state.lock().serve_store(&head, body)
}

fn reply(status: u16, body: impl Into<Bytes>) -> Result<Reply> {
    Ok(Response::builder().status(status).body(Full::new(body.into()))?)
}

fn refuse(status: u16, code: &str) -> Result<Reply> {
    reply(status, format!("<Error><Code>{code}</Code><Message>{code}</Message></Error>"))
}

impl State {
    fn receive_webhook(&mut self, body: &[u8]) -> Result<Reply> {
        self.webhooks += 1;
        if self.webhooks.is_multiple_of(REFUSED_EVERY) {
            return reply(503, "");
        }
        let event: Json = serde_json::from_slice(body)?;
        self.delivered.extend(event["data"]["id"].as_u64());
        reply(200, "")
    }

    fn serve_store(&mut self, head: &Parts, body: Bytes) -> Result<Reply> {
        self.requests += 1;
        if self.mode == StoreMode::Away {
            bail!("the store is away");
        }
        if self.mode == StoreMode::Refusing && !self.requests.is_multiple_of(3) {
            return refuse(503, "SlowDown");
        }
        let name = head.uri.path().strip_prefix("/store/").unwrap_or_default();
        if head.method == Method::PUT {
            self.objects.insert(name.to_owned(), body);
            return reply(200, "");
        }
        if head.method == Method::DELETE {
            self.objects.remove(name);
            return reply(204, "");
        }
        if name.is_empty() { self.list(head) } else { self.get(head, name) }
    }

    fn get(&self, head: &Parts, name: &str) -> Result<Reply> {
        let Some(bytes) = self.objects.get(name) else { return refuse(404, "NoSuchKey") };
        let Some(range) = head.headers.get("range") else { return reply(200, bytes.clone()) };
        let range = range.to_str()?.trim_start_matches("bytes=");
        let (first, last) = range.split_once('-').context("a range")?;
        let first: usize = first.parse()?;
        if first >= bytes.len() {
            return refuse(416, "InvalidRange");
        }
        let last = last.parse::<usize>()?.clamp(first, bytes.len() - 1);
        let mut part = reply(206, bytes.slice(first..=last))?;
        let range = format!("bytes {first}-{last}/{}", bytes.len());
        part.headers_mut().insert("content-range", range.parse()?);
        Ok(part)
    }

    /// Returns a page of `ListObjectsV2`. Its token is the first name of the next page.
    fn list(&self, head: &Parts) -> Result<Reply> {
        let Query(query) = Query::<HashMap<String, String>>::try_from_uri(&head.uri)?;
        let prefix = query.get("prefix").cloned().unwrap_or_default();
        let first = query.get("continuation-token").unwrap_or(&prefix).clone();
        let count: usize = query.get("max-keys").map_or(Ok(1_000), |text| text.parse())?;
        let later = self.objects.range(first..);
        let mut found = later.take_while(|(name, _)| name.starts_with(&prefix));
        let mut xml =
            String::from(r#"<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">"#);
        for (name, bytes) in found.by_ref().take(count) {
            write!(xml, "<Contents><Key>{name}</Key><Size>{}</Size></Contents>", bytes.len())?;
        }
        let next = found.next();
        write!(xml, "<IsTruncated>{}</IsTruncated>", next.is_some())?;
        if let Some((name, _)) = next {
            write!(xml, "<NextContinuationToken>{name}</NextContinuationToken>")?;
        }
        xml.push_str("</ListBucketResult>");
        reply(200, xml)
    }
}
