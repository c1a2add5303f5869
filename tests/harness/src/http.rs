//! HTTP client that distinguishes rejected, completed and unknown results.

use std::time::Duration;

use anyhow::{Context, Result};
use http::{HeaderValue, Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::SendRequest;
use hyper_util::rt::TokioIo;
use serde_json::Value as Json;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Maximum size of a response in bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Timeout for a connection to a process on this machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A complete response.
#[derive(Debug, Clone)]
pub struct ApiResponse {
    /// The status.
    pub status: u16,
    /// `X-Verdict-Revision`.
    pub revision: Option<u64>,
    /// `X-Verdict-Stale`.
    pub stale: bool,
    /// The body as JSON; null if it is not JSON.
    pub body: Json,
    /// The body as received.
    pub bytes: Bytes,
}

/// A response whose header has arrived. Dropping it closes the connection.
pub struct OpenResponse {
    /// The response.
    pub response: Response<Incoming>,
    /// Drives the connection.
    pub connection: JoinSet<()>,
}

/// Reason why there is no response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestError {
    /// The connection failed, so the request was never sent.
    NotSent(String),
    /// The request may have been executed.
    Unknown(String),
}

/// A request.
#[derive(Debug, Clone)]
pub struct ApiRequest<'a> {
    /// `GET` or `POST`.
    pub method: Method,
    /// Path and query.
    pub path: &'a str,
    /// The body.
    pub body: Option<&'a Json>,
    /// `X-Verdict-Min-Revision`.
    pub min_revision: Option<u64>,
    /// Timeout of the response.
    pub within: Duration,
}

impl<'a> ApiRequest<'a> {
    /// Creates a GET request.
    #[must_use]
    pub const fn get(path: &'a str) -> Self {
        Self {
            method: Method::GET,
            path,
            body: None,
            min_revision: None,
            within: Duration::from_secs(5),
        }
    }

    /// Creates a POST request.
    #[must_use]
    pub const fn post(path: &'a str, body: &'a Json) -> Self {
        Self {
            method: Method::POST,
            path,
            body: Some(body),
            min_revision: None,
            within: Duration::from_secs(5),
        }
    }

    /// Sets the timeout.
    #[must_use]
    pub fn within(self, within: Duration) -> Self {
        Self { within, ..self }
    }

    /// Sets the minimum revision for the response.
    #[must_use]
    pub fn at_least(self, revision: u64) -> Self {
        Self { min_revision: Some(revision), ..self }
    }
}

/// Sends a request to an address (`127.0.0.1:7700`) with an API key.
///
/// # Errors
/// There is no response, or not in time.
pub async fn ask(
    address: &str,
    key: &str,
    api_request: ApiRequest<'_>,
) -> Result<ApiResponse, RequestError> {
    let within = api_request.within;
    let stream = match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return Err(RequestError::NotSent(error.to_string())),
        Err(_) => return Err(RequestError::NotSent("no connection in time".to_owned())),
    };
    let asking = async {
        let OpenResponse { response, connection: _carried } =
            send(stream, address, key, &api_request).await?;
        read(response).await
    };
    match tokio::time::timeout(within, asking).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) => Err(RequestError::Unknown(format!("{error:#}"))),
        Err(_) => Err(RequestError::Unknown(format!("no answer within {within:?}"))),
    }
}

/// Opens a stream of events. Returns once its header has arrived.
///
/// # Errors
/// There is no response in time.
pub async fn open(
    address: &str,
    key: &str,
    path: &str,
    last_event: Option<u64>,
) -> Result<OpenResponse> {
    let opening = async {
        let stream = TcpStream::connect(address).await?;
        let mut request =
            Request::get(path).header("host", address).header("authorization", bearer(key));
        if let Some(last) = last_event {
            request = request.header("last-event-id", last.to_string());
        }
        exchange(stream, request.body(Full::default())?).await
    };
    tokio::time::timeout(Duration::from_secs(5), opening).await.context("no head in time")?
}

/// A connection for many requests, one after the other.
pub struct Connection {
    address: String,
    key: String,
    sender: SendRequest<Full<Bytes>>,
    _driver: JoinSet<()>,
}

impl Connection {
    /// Connects to an address (`127.0.0.1:7700`) with an API key.
    ///
    /// # Errors
    /// The connection fails.
    pub async fn open(address: &str, key: &str) -> Result<Self> {
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
        let (sender, _driver) = handshake(stream).await?;
        Ok(Self { address: address.to_owned(), key: key.to_owned(), sender, _driver })
    }

    /// Sends a request.
    ///
    /// # Errors
    /// There is no response in time. The connection is useless then.
    pub async fn ask(&mut self, api_request: &ApiRequest<'_>) -> Result<ApiResponse> {
        let request = build(&self.address, &self.key, api_request)?;
        let asking = async {
            self.sender.ready().await?;
            read(self.sender.send_request(request).await?).await
        };
        tokio::time::timeout(api_request.within, asking).await.context("no response in time")?
    }
}

fn bearer(key: &str) -> String {
    format!("Bearer {key}")
}

async fn send(
    stream: TcpStream,
    address: &str,
    key: &str,
    api_request: &ApiRequest<'_>,
) -> Result<OpenResponse> {
    let mut request = build(address, key, api_request)?;
    request.headers_mut().insert("connection", HeaderValue::from_static("close"));
    exchange(stream, request).await
}

fn build(address: &str, key: &str, api_request: &ApiRequest<'_>) -> Result<Request<Full<Bytes>>> {
    let mut request = Request::builder()
        .method(api_request.method.clone())
        .uri(api_request.path)
        .header("host", address)
        .header("authorization", bearer(key));
    if let Some(revision) = api_request.min_revision {
        request = request.header("x-verdict-min-revision", revision.to_string());
    }
    let mut bytes = Vec::new();
    if let Some(body) = api_request.body {
        request = request.header("content-type", "application/json");
        bytes = serde_json::to_vec(body)?;
    }
    Ok(request.body(Full::new(Bytes::from(bytes)))?)
}

async fn exchange(stream: TcpStream, request: Request<Full<Bytes>>) -> Result<OpenResponse> {
    let (mut sender, connection) = handshake(stream).await?;
    Ok(OpenResponse { response: sender.send_request(request).await?, connection })
}

async fn handshake(stream: TcpStream) -> Result<(SendRequest<Full<Bytes>>, JoinSet<()>)> {
    stream.set_nodelay(true)?;
    let (sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let mut carried = JoinSet::new();
    carried.spawn(async move {
        let _ = connection.await;
    });
    Ok((sender, carried))
}

async fn read(response: Response<Incoming>) -> Result<ApiResponse> {
    let status = response.status().as_u16();
    let revision = response.headers().get("x-verdict-revision");
    let revision = revision.and_then(|value| value.to_str().ok()?.parse().ok());
    let stale = response.headers().get("x-verdict-stale").is_some_and(|value| value == "true");
    let body = http_body_util::Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
    let bytes = body.collect().await.map_err(|error| anyhow::anyhow!("{error}"))?.to_bytes();
    let body = serde_json::from_slice(&bytes).unwrap_or(Json::Null);
    Ok(ApiResponse { status, revision, stale, body, bytes })
}
