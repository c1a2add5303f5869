//! The way of decisions and their labels into monitoring and into the tallies of rollouts.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_actors::labels::{LabelledDecision, PositiveLabel, Truth};
use verdict_actors::monitoring::monitor::OfflineMonitor;
use verdict_actors::observation::{Durations, Observation};
use verdict_config::{Code, Fault, TimestampMs};
use verdict_decisions::OpenRecord;
use verdict_decisions::record::RecordError;
use verdict_journal::RolloutSample;
use verdict_rules::Scratch;

use crate::labels::{Arrivals, Labelling};
use crate::rollouts::Rollouts;
use crate::spool::Spool;
use crate::traffic::Decided;

pub(crate) struct Feedback {
    pub monitor: OfflineMonitor,
    pub rollouts: Rollouts,
    records: Spool,
    /// The time of each future change of a label, with the offset of its record.
    due: BinaryHeap<Reverse<(TimestampMs, u64)>>,
    scratch: Scratch,
}

/// A decision that waits for its label.
#[derive(Serialize, Deserialize)]
struct Waiting {
    record: serde_bytes::ByteBuf,
    unit: Option<u128>,
    arrivals: Arrivals,
    sample: Option<RolloutSample>,
}

/// The parts of a response that a brief decision lacks.
pub(crate) struct Response {
    /// The version that gave the score, as `NAME@VERSION`.
    pub served_by: Option<Arc<str>>,
    pub control_weight: Option<f64>,
}

impl Feedback {
    pub fn new(monitor: OfflineMonitor) -> Result<Self, Fault> {
        Ok(Self {
            monitor,
            rollouts: Rollouts::default(),
            records: Spool::create()?,
            due: BinaryHeap::new(),
            scratch: Scratch::new(),
        })
    }

    /// Records a decision. `stage` is the key of the model's score.
    pub fn record(
        &mut self,
        decided: &Decided,
        arrivals: &Arrivals,
        labelling: &Labelling,
        stage: &str,
    ) -> Result<Response, Fault> {
        let concluded = decided.session.clone().conclude(&mut self.scratch);
        let sealed = concluded.seal(0, false).map_err(record_fault)?;

        let mut models = sealed.decision.models.iter();
        let used = models.find(|used| used.stage.strip_prefix("scores.") == Some(stage));
        let response = Response {
            served_by: used.map(|used| Arc::clone(&used.model)),
            control_weight: sealed
                .decision
                .control_group
                .as_ref()
                .map(|group| 100.0 / group.percent),
        };

        let offset = self.records.append(&Waiting {
            record: sealed.record.encode_open().map_err(record_fault)?.into(),
            unit: decided.unit_hash(),
            arrivals: arrivals.clone(),
            sample: decided.sample.clone(),
        })?;
        let times = labelling.change_times(arrivals).into_iter();
        self.due.extend(times.map(|at| Reverse((at, offset))));

        if let Some(sample) = &decided.sample {
            let unlabelled = labelling.read(arrivals, just_before(arrivals.decided_at));
            self.rollouts.count(sample, None, &unlabelled);
        }
        self.monitor.add_decision(&Observation {
            decision: sealed.decision,
            flow_hash: sealed.record.open.flow_hash,
            received_at: arrivals.decided_at,
            features: decided.session.features(),
            rules: sealed.rules,
            models: sealed.record.open.calls,
            durations: Durations::default(),
            rollout: None,
        });
        Ok(response)
    }

    /// Delivers the labels that have arrived or matured by `now`.
    pub fn deliver(&mut self, labelling: &Labelling, now: TimestampMs) -> Result<(), Fault> {
        while let Some(&Reverse((at, offset))) = self.due.peek()
            && at <= now
        {
            self.due.pop();
            let waiting = self.records.scan(offset)?.read::<Waiting>()?;
            if let Some(waiting) = waiting {
                self.change_label(&waiting, labelling, at)?;
            }
        }
        Ok(())
    }

    fn change_label(
        &mut self,
        waiting: &Waiting,
        labelling: &Labelling,
        at: TimestampMs,
    ) -> Result<(), Fault> {
        let arrivals = &waiting.arrivals;
        let before = labelling.read(arrivals, just_before(at));
        let after = labelling.read(arrivals, at);
        if let Some(sample) = &waiting.sample {
            self.rollouts.count(sample, Some(&before), &after);
        }

        let record = OpenRecord::decode(&waiting.record).map_err(record_fault)?;
        let is_positive = |truth: Option<Truth>| truth.is_some_and(|truth| truth.positive);
        let was_positive = is_positive(before.reading.truth);
        if was_positive != is_positive(after.reading.truth) {
            let positive = PositiveLabel {
                record: record.clone(),
                unit: waiting.unit,
                is_withdrawn: was_positive,
            };
            self.monitor.add_positive(&positive, at);
        }

        if before.mature_truth() != after.mature_truth() {
            let labelled_at = arrivals.labelled_at(at).unwrap_or(at);
            let labelled = LabelledDecision {
                record,
                before: before.mature_truth(),
                after: after.mature_truth(),
                delay_ms: labelled_at.0.abs_diff(arrivals.decided_at.0),
                weight: 1,
            };
            self.monitor.add_labelled(&labelled, at);
        }
        Ok(())
    }
}

const fn just_before(at: TimestampMs) -> TimestampMs {
    TimestampMs(at.0.saturating_sub(1))
}

fn record_fault(error: RecordError) -> Fault {
    Fault::new(Code::Internal, "", format!("a decision cannot be recorded: {error}"))
}
