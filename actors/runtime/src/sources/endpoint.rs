//! The address and the credentials of a source, and one HTTP call with them. Blocking.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use verdict_config::settings::SourceSettings;
use verdict_config::{Code, Fault};
use verdict_decisions::sources::SourceCall;
use verdict_outbound::{
    Authorities, CallError, Cause, Client, ClientCertificate, ClientOptions, Method, Proxy,
    RETRY_AFTER_MAX, Response, Uri, read_secret,
};
use verdict_supervision::clock;

const ANSWER_BYTES_MAX: u64 = 1 << 20;
/// The age at which a call reads the files of the credentials again.
const FILES_AGE_MAX: Duration = Duration::from_secs(1);

/// The result of a call.
pub(super) enum Reply {
    /// A body of valid JSON.
    Found(Arc<[u8]>),
    NotFound,
    /// The service works, and has refused this call with a status.
    Refused(u16),
    /// The service has failed. It may have asked for a pause.
    Failed {
        cause: String,
        pause: Option<Duration>,
    },
}

/// All settings that may come from files.
#[derive(PartialEq, Eq)]
struct Credentials {
    url: String,
    headers: Vec<(String, String)>,
    options: ClientOptions,
}

impl Credentials {
    fn read(name: &str, settings: &SourceSettings) -> Result<Self, Fault> {
        let path = |setting: &str| format!("sources.{name}.{setting}");

        let url = read_secret(&path("url"), &settings.url)?;
        if !url.parse().is_ok_and(|url: Uri| matches!(url.scheme_str(), Some("http" | "https"))) {
            let advice = "write an address of http or https";
            return Err(Fault::new(Code::InvalidValue, path("url"), advice));
        }

        let mut headers = Vec::new();
        for (header, secret) in &settings.headers {
            headers.push((header.clone(), read_secret(&path("headers"), secret)?));
        }

        let options = ClientOptions {
            proxy: Proxy::read(&path("proxy"), settings.proxy.as_ref())?,
            authorities: Authorities::read(&path("ca_file"), settings.ca_file.as_deref())?,
            certificate: ClientCertificate::read(
                &path("cert_file"),
                settings.cert_file.as_deref(),
                settings.key_file.as_deref(),
            )?,
            ..ClientOptions::within(Duration::from_millis(settings.timeout_ms))
        };
        Ok(Self { url, headers, options })
    }

    /// A file that is overwritten in place is empty for a moment.
    fn has_lost_header_of(&self, before: &Self) -> bool {
        let mut pairs = self.headers.iter().zip(&before.headers);
        pairs.any(|((_, new), (_, old))| new.is_empty() && !old.is_empty())
    }

    fn send(&self, client: &Client, call: &SourceCall) -> Result<Response, CallError> {
        let method = if call.body.is_some() { Method::POST } else { Method::GET };
        let mut request = client.request(method, &join(&self.url, &call.path));
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }

        match &call.body {
            Some(body) => request.header("content-type", "application/json").send(body.as_bytes()),
            None => request.call(),
        }
    }
}

/// Credentials with the connections that were opened under them.
struct Pool {
    credentials: Credentials,
    client: Client,
}

impl Pool {
    fn new(credentials: Credentials) -> Arc<Self> {
        Arc::new(Self { client: Client::new(&credentials.options), credentials })
    }
}

/// The last reading of the files.
struct Reading {
    at: Instant,
    has_failed: bool,
}

pub(super) struct Endpoint {
    name: String,
    settings: SourceSettings,
    pool: ArcSwap<Pool>,
    reading: Mutex<Reading>,
    has_rotated: AtomicBool,
}

impl Endpoint {
    pub fn new(name: &str, settings: &SourceSettings) -> Result<Self, Fault> {
        Ok(Self {
            name: name.to_owned(),
            settings: settings.clone(),
            pool: ArcSwap::new(Pool::new(Credentials::read(name, settings)?)),
            reading: Mutex::new(Reading { at: Instant::now(), has_failed: false }),
            has_rotated: AtomicBool::new(false),
        })
    }

    /// Returns whether the credentials have changed since the last question. It does not block.
    pub fn take_rotation(&self) -> bool {
        self.has_rotated.swap(false, Ordering::Relaxed)
    }

    /// Returns whether [`Self::read_files`] has work to do. It does not block.
    pub fn is_reading_due(&self) -> bool {
        self.reading.try_lock().is_some_and(|reading| reading.at.elapsed() >= FILES_AGE_MAX)
    }

    pub fn read_files(&self) {
        self.refresh(FILES_AGE_MAX);
    }

    /// Returns the pool for the present files. While they are invalid, the earlier pool stays.
    fn refresh(&self, age_max: Duration) -> Arc<Pool> {
        let mut reading = self.reading.lock();
        let pool = self.pool.load_full();
        if reading.at.elapsed() < age_max {
            return pool;
        }

        let read = Credentials::read(&self.name, &self.settings);
        let has_failed = read.is_err();
        match read {
            Ok(new) if new != pool.credentials && !new.has_lost_header_of(&pool.credentials) => {
                tracing::info!(source = self.name, "a source has new credentials");
                self.pool.store(Pool::new(new));
                self.has_rotated.store(true, Ordering::Relaxed);
            }
            Err(fault) if !reading.has_failed => {
                tracing::warn!(source = self.name, %fault, "a source keeps its earlier credentials");
            }
            _ => {}
        }

        *reading = Reading { at: Instant::now(), has_failed };
        self.pool.load_full()
    }

    pub fn call(&self, call: &SourceCall) -> Reply {
        self.send(call).and_then(read_reply).unwrap_or_else(|error| {
            let cause = match error.cause() {
                // This error repeats the URL, which may have a secret.
                Cause::InvalidRequest => "the address or a header is invalid".to_owned(),
                _ => error.to_string(),
            };
            Reply::Failed { cause, pause: None }
        })
    }

    /// Sends a call, and repeats it once where that is safe and can help.
    fn send(&self, call: &SourceCall) -> Result<Response, CallError> {
        let started = Instant::now();
        let pool = self.refresh(FILES_AGE_MAX);
        let first = pool.credentials.send(&pool.client, call);

        let repeats = match &first {
            Ok(response) => {
                matches!(response.status().as_u16(), 401 | 403)
                    && !Arc::ptr_eq(&pool, &self.refresh(Duration::ZERO))
            }
            Err(error) => call.body.is_none() && is_closed(error),
        };
        let timeout = pool.credentials.options.timeout.saturating_sub(started.elapsed());
        if !repeats || timeout.is_zero() {
            return first;
        }

        // The service may have closed the other idle connections too, so this opens a new one.
        let pool = self.pool.load_full();
        let client = Client::new(&ClientOptions { timeout, ..pool.credentials.options.clone() });
        pool.credentials.send(&client, call)
    }
}

fn is_closed(error: &CallError) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};

    let Cause::Io(error) = error.cause() else { return false };
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}

fn read_reply(mut response: Response) -> Result<Reply, CallError> {
    Ok(match response.status().as_u16() {
        404 => Reply::NotFound,
        // It has no answer, but says nothing about other calls.
        204 => Reply::Refused(204),
        200..300 => {
            let body = response.read(ANSWER_BYTES_MAX)?;
            match serde_json::from_slice::<IgnoredAny>(&body) {
                Ok(_) => Reply::Found(body.into()),
                Err(_) => Reply::Failed { cause: "the answer is no JSON".to_owned(), pause: None },
            }
        }
        // These four are about the node's credentials or the service's load, so about all calls.
        status @ 400..500 if !matches!(status, 401 | 407 | 408 | 429) => Reply::Refused(status),
        status => {
            let now = UNIX_EPOCH + Duration::from_millis(clock::now().0.unsigned_abs());
            let asked = response.retry_after(now).filter(|_| status == 429 || status >= 500);
            let pause = asked.map(|pause| pause.min(RETRY_AFTER_MAX));
            Reply::Failed { cause: format!("status {status}"), pause }
        }
    })
}

/// Adds a path to an address, which may have a query with a key.
fn join(url: &str, path: &str) -> String {
    let (base, query) = url.split_once('?').unwrap_or((url, ""));
    let base = if path.starts_with('/') { base.trim_end_matches('/') } else { base };
    let separator = match path.contains('?') {
        _ if query.is_empty() => "",
        true => "&",
        false => "?",
    };
    [base, path, separator, query].concat()
}
