//! Prometheus counters and histograms of decisions. Each is registered once, not for each decision.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use metrics::{Counter, Histogram, counter, histogram};
use parking_lot::RwLock;
use verdict_config::definition::Outcome;

use crate::observation::{Durations, Observation};

/// Maximum flows whose handles are cached. Further flows look theirs up for each decision.
const FLOWS_CACHED_MAX: usize = 4_096;
const STAGES: [&str; 4] = ["windows", "rules", "models", "journal"];

#[derive(Debug)]
pub(super) struct DecisionMetrics {
    /// In the order of [`STAGES`].
    stages: [Histogram; 4],
    flows: RwLock<BTreeMap<Arc<str>, FlowMetrics>>,
}

impl Default for DecisionMetrics {
    fn default() -> Self {
        let stages = STAGES.map(|stage| histogram!("verdict_stage_seconds", "stage" => stage));
        Self { stages, flows: RwLock::default() }
    }
}

impl DecisionMetrics {
    pub(super) fn observe(&self, observation: &Observation) {
        let Durations { windows, rules, models, journal, .. } = observation.durations;
        for (stage, duration) in self.stages.iter().zip([windows, rules, models, Some(journal)]) {
            if let Some(duration) = duration {
                stage.record(duration);
            }
        }
        let flow = &observation.decision.flow;
        if let Some(metrics) = self.flows.read().get(flow) {
            return metrics.observe(observation);
        }
        let metrics = FlowMetrics::register(flow);
        metrics.observe(observation);
        let mut flows = self.flows.write();
        if flows.len() < FLOWS_CACHED_MAX {
            flows.insert(Arc::clone(flow), metrics);
        }
    }
}

#[derive(Debug)]
struct FlowMetrics {
    /// Decisions by outcome, in the order of [`Outcome::ALL`].
    decisions: Vec<Counter>,
    /// Decisions in shadow mode by their shadow outcome. A live flow has no such series.
    shadow_decisions: OnceLock<Vec<Counter>>,
    tests: Counter,
    seconds: Histogram,
}

fn by_outcome(name: &'static str, flow: &Arc<str>) -> Vec<Counter> {
    let register = |outcome: &Outcome| counter!(name, "flow" => Arc::clone(flow), "outcome" => outcome.as_str());
    Outcome::ALL.iter().map(register).collect()
}

impl FlowMetrics {
    fn register(flow: &Arc<str>) -> Self {
        let decisions = by_outcome("verdict_decisions_total", flow);
        let flow = || Arc::clone(flow);
        Self {
            decisions,
            shadow_decisions: OnceLock::new(),
            tests: counter!("verdict_test_decisions_total", "flow" => flow()),
            seconds: histogram!("verdict_decision_seconds", "flow" => flow()),
        }
    }

    /// Counts a decision. A test decision counts only as a test.
    fn observe(&self, Observation { decision, durations, .. }: &Observation) {
        if decision.test {
            self.tests.increment(1);
        } else if let Some(counter) = self.decisions.get(decision.outcome as usize) {
            counter.increment(1);
        }
        if let Some(outcome) = decision.shadow_outcome.filter(|_| !decision.test) {
            let register = || by_outcome("verdict_shadow_decisions_total", &decision.flow);
            self.shadow_decisions.get_or_init(register)[outcome as usize].increment(1);
        }
        self.seconds.record(durations.total);
    }
}
