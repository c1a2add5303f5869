//! Runner for the tests of whole flows, on a compiled state.
//!
//! It is separate from compilation because flow tests may run models. The caller passes the scorer.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use verdict_decisions::{FlowCoverage, FlowTestReport, TestScorer};

use super::{CatalogueObjects, Compilation, CompileOptions, check_rollouts, compile};
use crate::{ServedFlow, ServingState};

/// Test results of one flow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FlowTests {
    /// The flow.
    pub flow: String,
    /// Results.
    pub report: FlowTestReport,
    /// Whether tests ran without a threshold by which a node abstains.
    #[serde(skip)]
    pub ignore_accuracy: bool,
    /// Parts of the flow that neither these tests nor those of its rule sets reach.
    #[serde(skip)]
    pub unreached: FlowCoverage,
}

/// Checks a catalogue as [`super::check_catalogue`] does, and also runs the flows' tests with
/// models.
#[must_use]
pub fn check_catalogue_with_models(
    objects: &CatalogueObjects,
    previous: Option<&ServingState>,
    limits: verdict_rules::RuleLimits,
    models: &dyn TestScorer,
) -> Compilation {
    let mut compilation = compile(objects, previous, CompileOptions { limits, check: true });
    let report = &mut compilation.report;
    if let Some(state) = &compilation.state {
        report.flow_tests = run_flow_tests(state, None, models);
        let ids = objects.objects.iter().map(|(id, _)| id);
        report.faults.extend(check_rollouts(state, ids, models));
    }
    report.refuse(objects.objects.iter().map(|(id, _)| id));
    compilation
}

/// Runs the tests of a state's flows, except those that `unchanged` shares.
pub fn run_flow_tests(
    state: &ServingState,
    unchanged: Option<&ServingState>,
    models: &dyn TestScorer,
) -> Vec<FlowTests> {
    let nothing = BTreeMap::new();
    let before = unchanged.map_or(&nothing, |state| &*state.flows);
    let shared = |name: &str, served: &Arc<ServedFlow>| {
        before.get(name).is_some_and(|before| Arc::ptr_eq(before, served))
    };
    let flows = state.flows.iter().filter(|(name, served)| !shared(name, served));
    flows.map(|(name, served)| run(name, served, state, models)).collect()
}

fn run(
    name: &str,
    served: &ServedFlow,
    state: &ServingState,
    models: &dyn TestScorer,
) -> FlowTests {
    let report = served.flow.run_tests(&state.flags, models);
    let mut reached = report.reached.clone();
    for tests in served.tests.get().into_iter().flat_map(|tests| tests.iter()) {
        let set = &tests.rule_set;
        reached.rules.extend(tests.report.hit.iter().map(|rule| (set.clone(), rule.clone())));
        reached.rows.extend(tests.report.rows.iter().cloned());
    }
    let unreached = served.flow.coverable(&state.flags).without(&reached);

    let abstains = served.flow.definition().accuracy().is_some_and(|wanted| wanted.abstain);
    let ignore_accuracy = abstains && !report.results.is_empty();
    FlowTests { flow: name.to_owned(), report, ignore_accuracy, unreached }
}
