//! Test suites in the catalogue: which model faces which suite, and where its result is.
//!
//! The name of a result follows from the hashes of the model, its champion, and the suite with its
//! data. So a result never counts for anything that was not tested.

mod replacement;
mod scorer;

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_compiler::{CatalogueObjects, ObjectFinding};
use verdict_config::definition::{RolloutPhase, RolloutState, SuiteDefinition, TestResultValue};
use verdict_config::model::sha256_hex;
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::{Catalogue, Change, Object, rollouts};
use verdict_suites::{suite_hash, summary};

use replacement::{Objects, find, occupant, replacements, resolve};

pub use replacement::ModelVersion;
pub use scorer::ModelScorer;

/// A suite with a model to test.
#[derive(Debug, Clone)]
pub struct SuiteRun {
    /// The object of the suite.
    pub suite: Arc<Object>,
    /// The model under test.
    pub model: ModelVersion,
    /// The model that it would replace.
    pub champion: Option<ModelVersion>,
    pub(crate) definition: SuiteDefinition,
    pub(crate) tables: BTreeMap<String, Arc<Object>>,
    pub(crate) suite_hash: String,
    /// The reason for the run, for the result's `by`.
    pub(crate) purpose: String,
}

impl SuiteRun {
    fn new(
        objects: &Objects,
        suite: &str,
        model: &ModelVersion,
        champion: Option<&ModelVersion>,
    ) -> Option<Self> {
        let object = find(objects, ObjectKind::Suite, suite)?;
        let definition: SuiteDefinition = object.parse().ok()?;
        let tables = definition.tables().into_iter().filter_map(|name| {
            Some((name.to_owned(), Arc::clone(find(objects, ObjectKind::Table, name)?)))
        });
        let tables: BTreeMap<String, Arc<Object>> = tables.collect();
        Some(Self {
            suite: Arc::clone(object),
            model: model.clone(),
            champion: champion.filter(|champion| champion.hash != model.hash).cloned(),
            suite_hash: suite_hash(&definition, |name| Some(tables.get(name)?.hash.to_hex())),
            purpose: format!("suite/{suite} of revision {}", object.revision),
            definition,
            tables,
        })
    }

    /// Returns the name of the result's object. It begins like the model's content hash.
    #[must_use]
    pub fn result_name(&self) -> String {
        let champion = self.champion.as_ref().map_or("", |champion| &champion.hash);
        let parts = [&self.model.hash, champion, self.suite.id.name.as_str(), &self.suite_hash];
        format!("{:.12}.{:.48}", self.model.hash, sha256_hex(parts.join(" ").as_bytes()))
    }

    /// Returns the stored result with its revision.
    fn stored(&self, objects: &Objects) -> Option<(TestResultValue, u64)> {
        let object = find(objects, ObjectKind::TestResult, &self.result_name())?;
        Some((object.parse().ok()?, object.revision))
    }

    /// Judges the stored result. A failure from before the revision `since` gets another run, because
    /// a busy machine can fail a test of time.
    fn judge(&self, objects: &Objects, since: u64) -> SuiteGate {
        match self.stored(objects) {
            Some((result, _)) if result.passed => SuiteGate::Passed,
            Some((result, revision)) if revision > since => SuiteGate::Failed(summary(&result)),
            _ => SuiteGate::Pending(format!(
                "the model {} has no result of the suite {} yet",
                self.model.name, self.suite.id.name
            )),
        }
    }
}

/// The state of the tests of a challenger, from best to worst.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum SuiteGate {
    /// No suite applies.
    NoSuite,
    /// Every suite has a passing result.
    Passed,
    /// A result is missing, as the sentence says.
    Pending(String),
    /// A suite did not pass, as the sentence says.
    Failed(String),
}

/// Returns the runs that changes need, each with the changed object. Suites and their tables come from
/// before the changes, so that a challenger cannot bring an easier one. A new suite tests a model that
/// replaces another in the same changes.
fn runs_of_changes(catalogue: &Catalogue, changes: &[Change]) -> Vec<(ObjectId, SuiteRun)> {
    let mut runs = Vec::new();
    let adds_suite = changes.iter().any(|change| change.kind == ObjectKind::Suite);
    if !adds_suite && catalogue.of_kind(ObjectKind::Suite).next().is_none() {
        return runs;
    }
    let before = catalogue.objects_by_id();
    let after = CatalogueObjects::from(catalogue).changed(changes).objects;
    for id in changes.iter().filter_map(|change| change.object().ok()) {
        for found in replacements(before, &after, &id) {
            let champion = found.old.as_ref();
            let run = |name: &String| {
                let of_new_suite = || SuiteRun::new(&after, name, &found.new, Some(champion?));
                SuiteRun::new(before, name, &found.new, champion).or_else(of_new_suite)
            };
            runs.extend(found.names.iter().filter_map(run).map(|run| (id.clone(), run)));
        }
    }
    runs
}

/// Returns the runs of a rollout's challenger, each with its state.
fn runs_of_rollout(catalogue: &Catalogue, key: &str) -> Vec<(SuiteRun, SuiteGate)> {
    let objects = catalogue.objects_by_id();
    let is_challenging = |phase: RolloutPhase| !phase.is_terminal() && !phase.is_promoted();

    // A rollout can embed a model, so the state decides first whether to parse it.
    let state = find(objects, ObjectKind::RolloutState, key);
    let state = state.and_then(|object| object.parse::<RolloutState>().ok());
    if !state.is_some_and(|state| is_challenging(state.phase)) {
        return Vec::new();
    }

    let rollout = rollouts::read(catalogue, key);
    let changes = rollout.and_then(|rollout| rollout.overlay(objects)).unwrap_or_default();
    let since = find(objects, ObjectKind::Rollout, key).map_or(0, |object| object.revision);
    let runs = runs_of_changes(catalogue, &changes).into_iter().map(|(_, run)| {
        let gate = run.judge(objects, since);
        (SuiteRun { purpose: format!("rollout/{key} of revision {since}"), ..run }, gate)
    });
    runs.collect()
}

/// Returns the state of the tests of a rollout that is live and not yet promoted.
#[must_use]
pub fn gate(catalogue: &Catalogue, rollout_key: &str) -> SuiteGate {
    let gates = runs_of_rollout(catalogue, rollout_key).into_iter().map(|(_, gate)| gate);
    gates.max().unwrap_or(SuiteGate::NoSuite)
}

/// Returns every run whose result the catalogue should have, and whether it is due. Rollouts come
/// first, then each suite's candidates and its present model.
#[must_use]
pub fn wanted_runs(catalogue: &Catalogue) -> Vec<(SuiteRun, bool)> {
    let (objects, mut runs) = (catalogue.objects_by_id(), Vec::new());
    for rollout in catalogue.of_kind(ObjectKind::Rollout) {
        let found = runs_of_rollout(catalogue, rollout.id.name.as_str()).into_iter();
        runs.extend(found.map(|(run, gate)| (run, matches!(gate, SuiteGate::Pending(_)))));
    }
    for suite in catalogue.of_kind(ObjectKind::Suite) {
        let Ok(definition) = suite.parse::<SuiteDefinition>() else { continue };
        let name = suite.id.name.as_str();
        let present = occupant(objects, name);
        // Each change of the suite's object requests a new run of its candidates.
        let candidates = (definition.candidates.iter())
            .filter_map(|candidate| Some((resolve(objects, candidate)?, suite.revision)));
        for (model, since) in candidates.chain(present.clone().map(|model| (model, 0))) {
            let Some(run) = SuiteRun::new(objects, name, &model, present.as_ref()) else {
                continue;
            };
            let is_due = run.stored(objects).is_none_or(|(_, revision)| revision < since);
            runs.push((run, is_due));
        }
    }
    runs
}

/// Returns the runs that changes need, each with the changed object and its stored state.
pub(crate) fn gates_of_changes(
    catalogue: &Catalogue,
    changes: &[Change],
) -> Vec<(ObjectId, SuiteRun, SuiteGate)> {
    let gates = runs_of_changes(catalogue, changes).into_iter().map(|(id, run)| {
        let gate = run.judge(catalogue.objects_by_id(), 0);
        (id, run, gate)
    });
    gates.collect()
}

/// Returns the finding for a model that a change of an object activates without a passing result.
pub(crate) fn describe_gate(
    id: ObjectId,
    run: &SuiteRun,
    gate: SuiteGate,
) -> Option<ObjectFinding> {
    let (kind, problem) = match gate {
        SuiteGate::NoSuite | SuiteGate::Passed => return None,
        SuiteGate::Pending(problem) => ("model_untested", problem),
        SuiteGate::Failed(problem) => ("model_failed_tests", problem),
    };
    let suite = &run.suite.id.name;
    let model = &run.model.name;
    let message = format!("{problem}; see `verdict model suite run {suite} {model}`");
    Some(ObjectFinding::new(id, kind, String::new(), message))
}
