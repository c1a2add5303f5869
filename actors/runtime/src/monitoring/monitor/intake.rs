//! The part of monitoring that runs in a request: exact counts, and the draw for the sample.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use verdict_config::TimestampMs;
use verdict_config::flags::{EvaluationContext, FlagSet};
use verdict_config::model::{ModelRow, ModelValue};
use verdict_config::settings::MonitoringSettings;
use verdict_decisions::record::StoredCall;
use verdict_decisions::{CompiledFlow, ModelFailure, ModelInterface};
use verdict_inference::{InferenceError, TimedOutput};
use verdict_monitoring::{Counts, DIRECT_CALLS, FlagEvaluation, Merge, ModelKey, Name, Sampler};

use crate::observation::Observation;

/// The most cost that waits for a batch. A sample costs 1, and 1 more for each KiB of its input.
const QUEUED_COST_MAX: u32 = 16_384;
/// The most entries of each map of counts between two batches.
const PENDING_MAX: usize = 65_536;
/// The flags of a bulk request that cost as much as one decision.
const FLAGS_PER_COST: usize = 8;

/// The exact counts of one compiled flow in one window.
pub(super) struct FlowBatch {
    pub flow: Arc<CompiledFlow>,
    pub first_at: TimestampMs,
    pub last_decision: Option<TimestampMs>,
    pub counts: Counts,
    pub models: Vec<(ModelKey, Counts)>,
    /// Hits, overrides and the last hit, by rule.
    pub rules: BTreeMap<Name, (u64, u64, TimestampMs)>,
}

/// A request of the sample.
pub(super) enum Sampled {
    Decision(Arc<Observation>),
    DirectCall { model: ModelKey, row: ModelRow, output: TimedOutput, at: TimestampMs },
}

/// Everything since the last batch. Each key begins with the number of the window.
#[derive(Default)]
pub(super) struct Batch {
    /// By the address of the compiled flow, which the value keeps alive.
    pub flows: BTreeMap<(i64, usize), FlowBatch>,
    pub direct: BTreeMap<(i64, ModelKey), (Counts, TimestampMs)>,
    pub flags: BTreeMap<(i64, FlagEvaluation), (u64, TimestampMs)>,
    pub last_bulk: Option<TimestampMs>,
    /// With their weights.
    pub samples: Vec<(Sampled, u32)>,
    queued_cost: u32,
    pub samples_dropped: u64,
    pub counts_dropped: u64,
}

#[derive(Default)]
struct Pending {
    batch: Batch,
    samplers: BTreeMap<Name, Sampler>,
}

/// The entrance of monitoring. No method waits for anything but one short lock.
pub struct Intake {
    window_ms: i64,
    budget: u32,
    pending: Mutex<Pending>,
    /// Asks for an early batch.
    pub(super) filling: Notify,
}

impl Intake {
    pub(super) fn new(settings: &MonitoringSettings) -> Self {
        Self {
            window_ms: i64::try_from(settings.window_ms.max(1)).unwrap_or(i64::MAX),
            budget: settings.samples_per_second,
            pending: Mutex::default(),
            filling: Notify::new(),
        }
    }

    pub(super) fn take(&self) -> Batch {
        std::mem::take(&mut self.pending.lock().batch)
    }

    /// Shares the budget equally among the streams, so that a busy flow does not hide a quiet one.
    pub(super) fn renew_samplers(&self) {
        let samplers = &mut self.pending.lock().samplers;
        let active = samplers.values().filter(|sampler| sampler.is_active()).count().max(1);
        let share = self.budget / u32::try_from(active).unwrap_or(u32::MAX);
        samplers.retain(|_, sampler| {
            let was_active = sampler.is_active();
            sampler.renew(share);
            was_active || !sampler.is_rested()
        });
    }

    fn draw(&self, pending: &mut Pending, stream: &str, cost: u32) -> Option<u32> {
        let sampler = match pending.samplers.get_mut(stream) {
            Some(sampler) => sampler,
            None => pending.samplers.entry(stream.into()).or_insert(Sampler::new(self.budget)),
        };
        sampler.draw(cost, rand::random())
    }

    fn flow_batch<'a>(
        &self,
        batch: &'a mut Batch,
        flow: &Arc<CompiledFlow>,
        at: TimestampMs,
    ) -> Option<&'a mut FlowBatch> {
        let key = (at.0 / self.window_ms, Arc::as_ptr(flow).addr());
        batch.has_room(batch.flows.len()).then_some(())?;
        Some(batch.flows.entry(key).or_insert_with(|| FlowBatch {
            flow: Arc::clone(flow),
            first_at: at,
            last_decision: None,
            counts: Counts::default(),
            models: Vec::new(),
            rules: BTreeMap::new(),
        }))
    }

    /// Counts a decision. Returns its weight if the caller should pass it to [`Self::add_sample`].
    pub(crate) fn count_decision(&self, observation: &Observation) -> Option<u32> {
        if observation.decision.test {
            return None;
        }
        let flow = observation.features.flow();
        let mut pending = self.pending.lock();
        if !observation.is_shadow() {
            self.flow_batch(&mut pending.batch, flow, observation.received_at)?.count(observation);
        }
        self.draw(&mut pending, flow.name(), cost_of(observation.features.input_bytes()))
    }

    pub(crate) fn add_sample(&self, observation: Arc<Observation>, weight: u32) {
        let cost = cost_of(observation.features.input_bytes());
        self.enqueue(Sampled::Decision(observation), weight, cost);
    }

    fn enqueue(&self, sample: Sampled, weight: u32, cost: u32) {
        let batch = &mut self.pending.lock().batch;
        if batch.queued_cost >= QUEUED_COST_MAX {
            batch.samples_dropped += 1;
            return;
        }
        batch.queued_cost = batch.queued_cost.saturating_add(cost);
        batch.samples.push((sample, weight));
        if batch.queued_cost >= QUEUED_COST_MAX / 16 {
            self.filling.notify_one();
        }
    }

    /// Counts a request that got no decision.
    pub(crate) fn count_failure(&self, flow: &Arc<CompiledFlow>, at: TimestampMs) {
        if let Some(batch) = self.flow_batch(&mut self.pending.lock().batch, flow, at) {
            batch.counts.merge(&Counts { requests: 1, errors: 1, ..Counts::default() });
        }
    }

    /// Runs and counts one row of a direct call of a model.
    pub(crate) async fn watch_call<Call: Future<Output = Result<TimedOutput, InferenceError>>>(
        &self,
        model: &ModelInterface,
        row: ModelRow,
        at: TimestampMs,
        call: impl FnOnce(ModelRow) -> Call,
    ) -> Result<TimedOutput, InferenceError> {
        let bytes =
            |cell: &ModelValue| if let ModelValue::Text(text) = cell { text.len() } else { 8 };
        let cost = cost_of(row.iter().map(bytes).sum());
        let weight = self.draw(&mut self.pending.lock(), DIRECT_CALLS, cost);
        let sampled = weight.map(|weight| (row.clone(), weight));
        let (result, model) = (call(row).await, key_of_model(model));
        if let (Some((row, weight)), Ok(output)) = (sampled, &result) {
            let (model, output) = (model.clone(), output.clone());
            self.enqueue(Sampled::DirectCall { model, row, output, at }, weight, cost);
        }
        let is_nan = matches!(&result, Err(InferenceError::Failed(error)) if error.is_non_finite());
        let batch = &mut self.pending.lock().batch;
        if batch.has_room(batch.direct.len()) {
            let entry = batch.direct.entry((at.0 / self.window_ms, model));
            entry.or_insert((Counts::default(), at)).0.merge(&Counts {
                requests: 1,
                errors: result.is_err().into(),
                nan: is_nan.into(),
                cache_hits: result.as_ref().is_ok_and(TimedOutput::is_cached).into(),
                ..Counts::default()
            });
        }
        result
    }

    /// Counts the evaluation of one flag that exists, for the API key of this name.
    pub fn count_flag(&self, flag: &str, variant: Option<&str>, api_key: &str, at: TimestampMs) {
        let (caller, variant) = (["key:", api_key].concat().into(), variant.map(Name::from));
        self.add_evaluation(FlagEvaluation { flag: flag.into(), caller, variant }, 1, at);
    }

    /// Counts a request for all flags. The response may have been a 304 without any evaluation, so
    /// a request of the sample evaluates the flags here.
    pub fn count_all_flags(
        &self,
        flags: &FlagSet,
        context: &EvaluationContext<'_>,
        api_key: &str,
        at: TimestampMs,
    ) {
        let cost = u32::try_from(1 + flags.len() / FLAGS_PER_COST).unwrap_or(u32::MAX);
        let mut pending = self.pending.lock();
        pending.batch.last_bulk = pending.batch.last_bulk.max(Some(at));
        let Some(weight) = self.draw(&mut pending, ":bulk", cost) else { return };
        drop(pending);
        let caller = Name::from(format!("bulk:{api_key}"));
        for flag in flags.keys() {
            let variant = flags.evaluate(flag, context, at).variant.map(Name::from);
            let evaluation = FlagEvaluation { flag: flag.into(), caller: caller.clone(), variant };
            self.add_evaluation(evaluation, weight, at);
        }
    }

    fn add_evaluation(&self, evaluation: FlagEvaluation, weight: u32, at: TimestampMs) {
        let batch = &mut self.pending.lock().batch;
        if batch.has_room(batch.flags.len()) {
            let (count, last) = batch.flags.entry((at.0 / self.window_ms, evaluation)).or_default();
            (*count, *last) = (*count + u64::from(weight), at.max(*last));
        }
    }
}

impl Batch {
    /// Returns whether a map of this length may grow. If not, it counts the loss.
    fn has_room(&mut self, length: usize) -> bool {
        self.counts_dropped += u64::from(length >= PENDING_MAX);
        length < PENDING_MAX
    }
}

impl FlowBatch {
    fn count(&mut self, observation: &Observation) {
        let at = observation.received_at;
        self.last_decision = self.last_decision.max(Some(at));
        self.counts.merge(&counts_of_decision(observation));
        for (position, call) in observation.models.iter().enumerate() {
            let counts = counts_of_call(observation, position, call);
            match self.models.iter_mut().find(|(model, _)| model.label == call.model) {
                Some((_, sum)) => sum.merge(&counts),
                None => self.models.push((key_of_call(call), counts)),
            }
        }
        for (rule, is_overridden) in observation.rules.hits(&observation.features) {
            let (hits, overrides, last) = self.rules.entry(Arc::clone(rule)).or_default();
            *hits += 1;
            *overrides += u64::from(is_overridden);
            *last = at.max(*last);
        }
    }
}

fn cost_of(input_bytes: usize) -> u32 {
    u32::try_from(1 + (input_bytes >> 10)).unwrap_or(u32::MAX)
}

pub(super) fn key_of_call(call: &StoredCall) -> ModelKey {
    ModelKey { label: Arc::clone(&call.model), content_hash: Arc::clone(&call.content_hash) }
}

pub(super) fn key_of_model(model: &ModelInterface) -> ModelKey {
    let label = format!("{}@{}", model.name, model.version).into();
    ModelKey { label, content_hash: Arc::clone(&model.content_hash) }
}

fn is_nan(call: &StoredCall) -> bool {
    matches!(call.result, Err(ModelFailure::NonFinite))
}

pub(super) fn counts_of_decision(
    Observation { decision, models, durations, .. }: &Observation,
) -> Counts {
    Counts {
        requests: 1,
        errors: 0,
        nan: models.iter().filter(|call| is_nan(call)).count() as u64,
        cache_hits: durations.calls.cache_hits(),
        degraded: decision.is_degraded().into(),
        outcomes: std::array::from_fn(|position| (position == decision.outcome as usize).into()),
    }
}

pub(super) fn counts_of_call(
    observation: &Observation,
    position: usize,
    call: &StoredCall,
) -> Counts {
    Counts {
        errors: call.result.is_err().into(),
        nan: is_nan(call).into(),
        cache_hits: observation.durations.calls.is_cached(position).into(),
        ..counts_of_decision(observation)
    }
}
