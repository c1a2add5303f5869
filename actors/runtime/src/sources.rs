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
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value as Json;
use verdict_config::definition::FlowDefinition;
use verdict_config::settings::SourceSettings;
use verdict_config::{Fault, TimestampMs};
use verdict_consensus::ContentHash;
use verdict_decisions::CompiledFlow;
use verdict_decisions::sources::{ANSWERED, FAILED, NOT_FOUND, SourceCall};
use verdict_supervision::{clock, spawn};

use endpoint::{Endpoint, Reply};
use health::{Breaker, CallKey, Failure, Outages};
use slots::{Slot, Slots};

const CACHE_BYTES_MAX: u64 = 32 << 20;
const CACHE_TIME_MAX: Duration = Duration::from_secs(86_400);
/// The shortest time between two log lines about a source's failures of one kind.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
const LATE_CAUSE: &str = "a decision had too little time for the answer: raise http.request_timeout_ms, or send smaller batches";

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
    outages: Outages,
    /// The calls under way. Each has a slot, which bounds their number.
    running: BTreeMap<CallKey, PendingAnswer>,
    logged_at: [Option<Instant>; Failure::ALL.len()],
}

/// The terms on which a decision asks a source.
#[derive(Clone, Copy)]
pub(crate) struct AskOptions<'a> {
    /// The flow that reads the answer.
    pub flow: &'a Arc<CompiledFlow>,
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

    /// Returns `SOURCE/KIND` for each lasting kind of failure, with the text of its alert.
    pub fn failing(&self) -> impl Iterator<Item = (String, String)> {
        let mut failing = Vec::new();
        for (name, source) in &self.0 {
            for kind in Failure::ALL {
                let outage = source.state.lock().outages.describe(kind, Instant::now());
                if let Some(outage) = outage {
                    let text = format!("decisions lack the source {name}: {outage}");
                    failing.push((format!("{name}/{}", kind.name()), text));
                }
            }
        }
        failing.into_iter()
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
        for result in Failure::ALL.map(Failure::name).into_iter().chain(["ok"]) {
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
        options: AskOptions<'_>,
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

    fn join(&self, state: &State, key: CallKey, options: AskOptions<'_>) -> Option<PendingAnswer> {
        let pending = state.running.get(&key).filter(|_| options.may_join)?;
        self.count("joined");
        Some(pending.clone())
    }

    /// Starts a call, unless it is too late, or the limit or the breaker refuses it.
    async fn start(
        self: &Arc<Self>,
        call: SourceCall,
        key: CallKey,
        options: AskOptions<'_>,
    ) -> Option<PendingAnswer> {
        let deadline = options.deadline;
        let now = Instant::now();
        if deadline <= now {
            return None;
        }
        if options.is_batch && self.slots.is_too_late(deadline, now) {
            self.note_failure(&mut self.state.lock(), Failure::Late, LATE_CAUSE);
            return None;
        }

        let slot = self.slots.take(deadline, options.is_batch).await;

        // During a pause, no call would find new credentials.
        let is_paused = self.state.lock().breaker.stops(key, Instant::now());
        if is_paused && slot.is_some() && self.endpoint.is_reading_due() {
            let source = Arc::clone(self);
            let reading = spawn::blocking("source", move || source.endpoint.read_files());
            let _ = tokio::time::timeout_at(deadline.into(), reading).await;
        }

        let mut state = self.lock_state();
        if let Some(pending) = self.join(&state, key, options) {
            return Some(pending);
        }
        let Some(slot) = slot else {
            let Self { name, calls_max, .. } = &**self;
            let cause = format!("{calls_max} calls are under way: raise sources.{name}.calls_max");
            self.note_failure(&mut state, Failure::OverLimit, &cause);
            return None;
        };
        if !state.breaker.admit(key, Instant::now()) {
            state.outages.note_failure(Failure::Failed, None, Instant::now());
            self.count("paused");
            return None;
        }

        let (sender, receiver) = oneshot::channel();
        let pending = receiver.shared();
        state.running.insert(key, pending.clone());
        drop(state);

        // The call goes on after the decision's deadline, so that the breaker and the cache learn of it.
        let running = RunningCall::new(self, key, slot);
        let flow = Arc::clone(options.flow);
        drop(spawn::blocking("source", move || {
            let answer = running.source.call(&call, key, &flow, deadline);
            drop(running);
            let _ = sender.send(answer);
        }));
        Some(pending)
    }

    /// Locks the state. New credentials end the pauses that the earlier ones have caused.
    fn lock_state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if self.endpoint.take_rotation() {
            state.breaker = Breaker::default();
        }
        state
    }

    /// Makes a call, and notes its result. Blocking.
    fn call(
        &self,
        call: &SourceCall,
        key: CallKey,
        flow: &CompiledFlow,
        deadline: Instant,
    ) -> Answer {
        let started = Instant::now();
        let reply = self.endpoint.call(call);
        let ended = Instant::now();

        self.slots.note_time(ended - started, ended);
        metrics::histogram!("verdict_source_call_seconds", "source" => Arc::clone(&self.name))
            .record((ended - started).as_secs_f64());

        let result = match &reply {
            Reply::Found(body) => self.check_answer(flow, body),
            _ => Ok(NOT_FOUND),
        };

        let mut state = self.lock_state();
        let answer = match reply {
            Reply::Found(body) => Ok(body),
            Reply::NotFound => Err(NOT_FOUND),
            Reply::Refused(status) => {
                state.breaker.note_response();
                self.note_failure(&mut state, Failure::Refused, &format!("status {status}"));
                return Err(FAILED);
            }
            Reply::Failed { mut cause, pause } => {
                state.breaker.note_failure(key, pause, ended);
                cause.extend(pause.map(|pause| format!(", retry after {} s", pause.as_secs())));
                self.note_failure(&mut state, Failure::Failed, &cause);
                return Err(FAILED);
            }
        };

        state.breaker.note_response();
        match result {
            Err(cause) => self.note_failure(&mut state, Failure::Invalid, &cause),
            Ok(_) if ended > deadline => self.note_failure(&mut state, Failure::Late, LATE_CAUSE),
            Ok(result) => {
                state.outages.note_answer();
                self.count(result);
            }
        }
        drop(state);

        self.cache.insert(key, (clock::now(), answer.clone()));
        answer
    }

    /// Returns the state that a flow reads in an answer, or why the answer is invalid. The cause
    /// has no value of the answer, because alerts leave the cluster.
    fn check_answer(&self, flow: &CompiledFlow, body: &[u8]) -> Result<&'static str, String> {
        let name = &*self.name;
        let answer: Json =
            serde_json::from_slice(body).map_err(|_| "the answer is unreadable".to_owned())?;
        let fields = flow.read_answer(name, Ok(&answer));

        match fields.get(&format!("sources.{name}")).and_then(Json::as_str) {
            Some(ANSWERED) => return Ok(ANSWERED),
            Some(NOT_FOUND) => return Ok(NOT_FOUND),
            _ => {}
        }

        let written = flow.definition().sources.get(name);
        let parts = written.into_iter().flat_map(|source| source.fields.keys());
        let mut unread: Vec<_> = parts.map(|part| format!("sources.{name}.{part}")).collect();
        unread.retain(|field| !fields.contains_key(field));
        Err(format!(
            "the answer has no valid value for {} of flow {}",
            unread.join(", "),
            flow.name()
        ))
    }

    fn note_failure(&self, state: &mut State, kind: Failure, cause: &str) {
        let now = Instant::now();
        let result = kind.name();
        state.outages.note_failure(kind, Some(cause), now);
        self.count(result);

        let logged_at = &mut state.logged_at[kind as usize];
        if logged_at.is_none_or(|at| now - at >= LOG_INTERVAL) {
            *logged_at = Some(now);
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
