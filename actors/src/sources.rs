//! The services that flows ask, each with its deadline, its cache, its limit and its breaker.

mod endpoint;
mod health;
mod slots;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::Shared;
use moka::sync::Cache;
use parking_lot::Mutex;
use serde_json::Value as Json;
use verdict_config::definition::FlowDefinition;
use verdict_config::settings::SourceSettings;
use verdict_config::{Fault, TimestampMs};
use verdict_consensus::ContentHash;
use verdict_decisions::sources::{FAILED, NOT_FOUND, SourceCall};
use verdict_supervision::{clock, spawn};

use endpoint::{Endpoint, Reply};
use health::{Breaker, CallKey, Outage};
use slots::{Slot, Slots};

const CACHE_BYTES_MAX: u64 = 32 << 20;
const CACHE_TIME_MAX: Duration = Duration::from_secs(86_400);
/// The shortest time between two log lines about a source's failures.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The JSON of an answer, or the state without one.
type Answer = Result<Arc<[u8]>, &'static str>;
type PendingAnswer = Shared<oneshot::Receiver<Answer>>;

/// The sources of the settings.
pub(crate) struct Sources(BTreeMap<String, Arc<Source>>);

pub(crate) struct Source {
    name: Arc<str>,
    sensitive_fields: BTreeSet<String>,
    timeout: Duration,
    calls_max: usize,
    endpoint: Endpoint,
    slots: Slots,
    state: Mutex<State>,
    cache: Cache<CallKey, (TimestampMs, Answer)>,
}

#[derive(Default)]
struct State {
    breaker: Breaker,
    outage: Outage,
    /// The calls under way. Each has a slot, which bounds their number.
    running: BTreeMap<CallKey, PendingAnswer>,
    logged_at: Option<Instant>,
}

/// The terms on which a decision asks a source.
#[derive(Clone, Copy)]
pub(crate) struct AskOptions {
    pub deadline: Instant,
    /// Whether the decision is one of a batch, which limits its own rows and so may wait for a slot.
    pub is_batch: bool,
    /// Whether the answer to an equal call that is under way will do.
    pub may_join: bool,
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

    /// Returns the name of each source that keeps failing, with the text of its alert.
    pub fn failing(&self) -> impl Iterator<Item = (&str, String)> {
        self.0.iter().filter_map(|(name, source)| {
            let outage = source.state.lock().outage.describe(Instant::now())?;
            Some((name.as_str(), format!("decisions lack the source {name}: {outage}")))
        })
    }
}

impl Source {
    fn new(name: &str, settings: &SourceSettings) -> Result<Self, Fault> {
        let weigh = |_: &CallKey, (_, answer): &(TimestampMs, Answer)| {
            256 + answer.as_ref().map_or(0, |body| body.len() as u32)
        };
        let cache = Cache::builder().max_capacity(CACHE_BYTES_MAX).time_to_live(CACHE_TIME_MAX);
        metrics::gauge!("verdict_source_calls_max", "source" => name.to_owned())
            .set(settings.calls_max as f64);
        // Prometheus sees the first increase only of a series that existed before.
        for result in ["ok", "failed", "over_limit"] {
            metrics::counter!("verdict_source_calls_total", "source" => name.to_owned(), "result" => result).increment(0);
        }

        Ok(Self {
            name: name.into(),
            sensitive_fields: settings.sensitive_fields.clone(),
            timeout: Duration::from_millis(settings.timeout_ms),
            calls_max: settings.calls_max,
            endpoint: Endpoint::new(name, settings)?,
            slots: Slots::new(settings.calls_max),
            state: Mutex::default(),
            cache: cache.weigher(weigh).build(),
        })
    }

    /// Returns the answer, or the state without one. `is_fresh` judges a cached answer, which is
    /// `None` if the service had found nothing.
    pub async fn ask(
        self: &Arc<Self>,
        call: SourceCall,
        options: AskOptions,
        is_fresh: impl FnOnce(TimestampMs, Option<&Json>) -> bool,
    ) -> Result<Json, &'static str> {
        let key = ContentHash::of(format!("{call:?}").as_bytes()).0;
        if let Some((at, answer)) = self.cache.get(&key) {
            let answer = parse(answer);
            if is_fresh(at, answer.as_ref().ok()) {
                self.count("cached");
                return answer;
            }
        }

        let joined = self.join(&self.state.lock(), key, options);
        let pending = match joined {
            Some(pending) => pending,
            None => self.start(call, key, options).await.ok_or(FAILED)?,
        };

        let deadline = options.deadline.min(Instant::now() + self.timeout);
        match tokio::time::timeout_at(deadline.into(), pending).await {
            Ok(Ok(answer)) => parse(answer),
            _ => Err(FAILED),
        }
    }

    fn join(&self, state: &State, key: CallKey, options: AskOptions) -> Option<PendingAnswer> {
        let pending = state.running.get(&key).filter(|_| options.may_join)?;
        self.count("joined");
        Some(pending.clone())
    }

    /// Starts a call, unless the limit or the breaker refuses it.
    async fn start(
        self: &Arc<Self>,
        call: SourceCall,
        key: CallKey,
        options: AskOptions,
    ) -> Option<PendingAnswer> {
        let slot = self.slots.take(options.deadline, options.is_batch).await;

        let mut state = self.state.lock();
        if let Some(pending) = self.join(&state, key, options) {
            return Some(pending);
        }
        let Some(slot) = slot else {
            let Self { name, calls_max, .. } = &**self;
            let cause = format!("{calls_max} calls are under way: raise sources.{name}.calls_max");
            self.note_failure(&mut state, "over_limit", &cause);
            return None;
        };
        if !state.breaker.admit(key, Instant::now()) {
            state.outage.note_failure(None, Instant::now());
            self.count("paused");
            return None;
        }

        let (sender, receiver) = oneshot::channel();
        let pending = receiver.shared();
        state.running.insert(key, pending.clone());
        drop(state);

        // The call goes on after the decision's deadline, so that the breaker and the cache learn of it.
        let running = RunningCall::new(self, key, slot);
        drop(spawn::blocking("source", move || {
            let answer = running.source.call(&call, key, options.deadline);
            drop(running);
            let _ = sender.send(answer);
        }));
        Some(pending)
    }

    /// Makes a call, and notes its result. Blocking.
    fn call(&self, call: &SourceCall, key: CallKey, deadline: Instant) -> Answer {
        let started = Instant::now();
        let reply = self.endpoint.call(call);
        let ended = Instant::now();

        self.slots.note_time(ended - started);
        metrics::histogram!("verdict_source_call_seconds", "source" => Arc::clone(&self.name))
            .record((ended - started).as_secs_f64());

        let mut state = self.state.lock();
        let answer = match reply {
            Reply::Found(body) => Ok(body),
            Reply::NotFound => Err(NOT_FOUND),
            Reply::Refused(status) => {
                state.breaker.note_response();
                self.note_failure(&mut state, "refused", &format!("status {status}"));
                return Err(FAILED);
            }
            Reply::Failed { mut cause, pause } => {
                state.breaker.note_failure(key, pause, ended);
                cause.extend(pause.map(|pause| format!(", retry after {} s", pause.as_secs())));
                self.note_failure(&mut state, "failed", &cause);
                return Err(FAILED);
            }
        };

        state.breaker.note_response();
        if ended > deadline {
            let cause = "the answer came too late for its decision: raise http.request_timeout_ms";
            self.note_failure(&mut state, "late", cause);
        } else {
            state.outage.note_answer();
            self.count(if answer.is_ok() { "ok" } else { "not_found" });
        }
        drop(state);

        self.cache.insert(key, (clock::now(), answer.clone()));
        answer
    }

    fn note_failure(&self, state: &mut State, result: &'static str, cause: &str) {
        let now = Instant::now();
        state.outage.note_failure(Some(cause), now);
        self.count(result);

        if state.logged_at.is_none_or(|at| now - at >= LOG_INTERVAL) {
            state.logged_at = Some(now);
            tracing::warn!(source = &*self.name, result, cause, "a source has failed");
        }
    }

    fn count(&self, result: &'static str) {
        let source = Arc::clone(&self.name);
        metrics::counter!("verdict_source_calls_total", "source" => source, "result" => result)
            .increment(1);
    }
}

fn parse(answer: Answer) -> Result<Json, &'static str> {
    serde_json::from_slice(&answer?).map_err(|_| FAILED)
}

/// A call under way. Its end frees the slot and stops others from joining it, also after a panic.
struct RunningCall {
    source: Arc<Source>,
    key: CallKey,
    gauge: metrics::Gauge,
    _slot: Slot,
}

impl RunningCall {
    fn new(source: &Arc<Source>, key: CallKey, slot: Slot) -> Self {
        let name = Arc::clone(&source.name);
        let gauge = metrics::gauge!("verdict_source_calls_running", "source" => name);
        gauge.increment(1.0);
        Self { source: Arc::clone(source), key, gauge, _slot: slot }
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        self.source.state.lock().running.remove(&self.key);
        self.gauge.decrement(1.0);
    }
}
