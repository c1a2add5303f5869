//! The services that flows ask, each with its deadline, its cache and its breaker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use moka::sync::Cache;
use parking_lot::Mutex;
use serde_json::Value as Json;
use tokio::sync::Semaphore;
use verdict_config::definition::FlowDefinition;
use verdict_config::settings::SourceSettings;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_consensus::ContentHash;
use verdict_decisions::sources::{FAILED, NOT_FOUND, SourceCall};
use verdict_outbound::{Authorities, Client, ClientOptions, Method, Proxy, Uri, read_secret};
use verdict_supervision::{clock, spawn};

const ANSWER_BYTES_MAX: u64 = 1 << 20;
const CACHE_BYTES_MAX: u64 = 32 << 20;
const CACHE_TIME_MAX: Duration = Duration::from_secs(86_400);
/// Maximum calls of one source at a time.
const CALLS_MAX: usize = 32;
/// Failures in a row that open the breaker, and the pause between two tries while it is open.
const FAILURES_MAX: u32 = 5;
const PAUSE: Duration = Duration::from_secs(5);

/// The sources of the settings.
pub(crate) struct Sources(BTreeMap<String, Arc<Source>>);

pub(crate) struct Source {
    name: String,
    url: String,
    headers: Vec<(String, String)>,
    sensitive_fields: BTreeSet<String>,
    timeout: Duration,
    client: Client,
    calls: Arc<Semaphore>,
    /// The failures in a row, and the time of the last try.
    breaker: Mutex<(u32, Instant)>,
    cache: Cache<[u8; 32], (TimestampMs, Arc<[u8]>)>,
}

impl Sources {
    pub fn new(settings: &BTreeMap<String, SourceSettings>) -> Result<Self, Fault> {
        let read = |(name, it): (&String, _)| Ok((name.clone(), Arc::new(Source::new(name, it)?)));
        settings.iter().map(read).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the source of a flow, or why the settings forbid its calls.
    pub fn find(&self, flow: &FlowDefinition, name: &str) -> Result<&Arc<Source>, String> {
        let source =
            self.0.get(name).ok_or_else(|| format!("its settings lack [sources.{name}]"))?;
        let sent = flow.sources.get(name).map(|it| flow.sensitive_sent(it)).unwrap_or_default();
        match sent.difference(&source.sensitive_fields).next() {
            Some(field) => {
                Err(format!("the setting sources.{name}.sensitive_fields lacks {field}"))
            }
            None => Ok(source),
        }
    }
}

impl Source {
    fn new(name: &str, settings: &SourceSettings) -> Result<Self, Fault> {
        let key = |key: &str| format!("sources.{name}.{key}");
        let url = read_secret(&key("url"), &settings.url)?;
        if !url.parse().is_ok_and(|it: Uri| matches!(it.scheme_str(), Some("http" | "https"))) {
            return Err(Fault::new(
                Code::InvalidValue,
                key("url"),
                "write an address of http or https",
            ));
        }
        let header =
            |(name, text): (&String, _)| Ok((name.clone(), read_secret(&key("headers"), text)?));
        let timeout = Duration::from_millis(settings.timeout_ms);
        let cache = Cache::builder().max_capacity(CACHE_BYTES_MAX).time_to_live(CACHE_TIME_MAX);
        Ok(Self {
            name: name.to_owned(),
            url,
            headers: settings.headers.iter().map(header).collect::<Result<_, Fault>>()?,
            sensitive_fields: settings.sensitive_fields.clone(),
            timeout,
            client: Client::new(&ClientOptions {
                proxy: Proxy::read(&key("proxy"), settings.proxy.as_ref())?,
                authorities: Authorities::read(&key("ca_file"), settings.ca_file.as_deref())?,
                ..ClientOptions::within(timeout)
            }),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            breaker: Mutex::new((0, Instant::now())),
            cache: cache.weigher(|_, it: &(_, Arc<[u8]>)| 256 + it.1.len() as u32).build(),
        })
    }

    /// Returns the answer, or the state without one. `is_fresh` judges a cached answer.
    pub async fn ask(
        self: &Arc<Self>,
        call: SourceCall,
        deadline: Instant,
        is_fresh: impl FnOnce(TimestampMs, &Json) -> bool,
    ) -> Result<Json, &'static str> {
        let key = ContentHash::of(format!("{call:?}").as_bytes()).0;
        if let Some((at, body)) = self.cache.get(&key)
            && let Ok(answer) = serde_json::from_slice(&body)
            && is_fresh(at, &answer)
        {
            return Ok(answer);
        }
        let source = Arc::clone(self);
        let asking = async move {
            let permit = Arc::clone(&source.calls).acquire_owned().await.ok()?;
            source.admit()?;
            // The call goes on after the decision's deadline, so that the breaker and the cache learn of it.
            let calling = spawn::blocking("source", move || {
                let _permit = permit;
                source.judge(source.call(&call, key))
            });
            calling.await.ok()
        };
        let deadline = deadline.min(Instant::now() + self.timeout);
        tokio::time::timeout_at(deadline.into(), asking).await.ok().flatten().unwrap_or(Err(FAILED))
    }

    /// An open breaker admits one call after each pause.
    fn admit(&self) -> Option<()> {
        let (failures, tried) = &mut *self.breaker.lock();
        (*failures < FAILURES_MAX || tried.elapsed() >= PAUSE).then(|| *tried = Instant::now())
    }

    fn judge(
        &self,
        result: Result<Result<Json, &'static str>, String>,
    ) -> Result<Json, &'static str> {
        let failures = &mut self.breaker.lock().0;
        *failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
        result.unwrap_or_else(|cause| {
            tracing::warn!(source = self.name, cause, "a source has failed");
            Err(FAILED)
        })
    }

    /// The outer error is one of the service. A refusal of one request must not open the breaker. Blocking.
    fn call(&self, call: &SourceCall, key: [u8; 32]) -> Result<Result<Json, &'static str>, String> {
        let method = if call.body.is_some() { Method::POST } else { Method::GET };
        let mut request = self.client.request(method, &join(&self.url, &call.path));
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        let response = match &call.body {
            Some(body) => request.header("content-type", "application/json").send(body.as_bytes()),
            None => request.call(),
        };
        let mut response = response.map_err(|error| error.to_string())?;
        match response.status().as_u16() {
            200..300 => {}
            404 => return Ok(Err(NOT_FOUND)),
            status @ (400 | 413 | 414 | 422) => {
                tracing::warn!(source = self.name, status, "a source has refused a call");
                return Ok(Err(FAILED));
            }
            status => return Err(format!("status {status}")),
        }
        let body = response.read(ANSWER_BYTES_MAX).map_err(|error| error.to_string())?;
        let answer = serde_json::from_slice(&body).map_err(|_| "the answer is no JSON")?;
        self.cache.insert(key, (clock::now(), body.into()));
        Ok(Ok(answer))
    }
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
