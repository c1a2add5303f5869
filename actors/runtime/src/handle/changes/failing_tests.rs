//! The tests of rules and flows that fail because a list has moved on.
//!
//! A test may name a party that the publisher has delisted. That must hold up neither the edition nor
//! the blocks and rollbacks after it, so the leader raises an alert instead.

use verdict_compiler::{
    CatalogueObjects, CheckReport, ObjectFault, ObjectFinding, check_catalogue_with_models,
};
use verdict_config::ObjectKind;
use verdict_consensus::lists::is_edition;
use verdict_consensus::{Catalogue, Change, ChangeSet, Op};

use super::{NodeModels, affects_tests};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Changes;

impl Changes<'_> {
    /// Runs the tests of the present catalogue, and returns their failures.
    ///
    /// # Errors
    /// The node is stopping.
    pub async fn find_failing_tests(self) -> Result<Vec<ObjectFault>, RuntimeError> {
        self.handle.blocking("check", |core: &RuntimeCore| Ok(run_tests(core))).await
    }
}

fn run_tests(core: &RuntimeCore) -> Vec<ObjectFault> {
    let objects = CatalogueObjects::from(&*core.log.catalogue());
    let serving = core.serving.state();
    let models = NodeModels(&core.inference);

    let mut report =
        check_catalogue_with_models(&objects, Some(&serving), core.options.limits, &models).report;
    report.faults.clear();
    report.blocking()
}

/// Turns failed tests into warnings if the change set is not to blame for any of them.
pub(super) fn excuse(
    core: &RuntimeCore,
    set: &ChangeSet,
    next: &CatalogueObjects,
    report: &mut CheckReport,
) {
    if !report.faults.is_empty() || report.tests_failed() == 0 {
        return;
    }

    let failures = report.blocking();
    let catalogue = core.log.catalogue();
    let is_excused = has_only_editions(&catalogue, set, next)
        || meets_later_lists(&catalogue, set)
        || failed_before(core, set, &failures);
    if !is_excused {
        return;
    }

    report.tests.retain(|tests| tests.report.passed() == tests.report.results.len());
    report.flow_tests.retain(|tests| tests.report.passed() == tests.report.results.len());
    for ObjectFault { object, fault } in failures {
        let message = format!("a test of {object} fails with the present lists: {}", fault.message);
        report.findings.push(ObjectFinding::new(object, "tests_failing", fault.path, message));
    }
}

fn has_only_editions(catalogue: &Catalogue, set: &ChangeSet, next: &CatalogueObjects) -> bool {
    let brings_edition = |change: &Change| {
        let Ok(id) = change.object() else { return false };
        let before = catalogue.get(&id).map(|object| &**object);
        id.kind == ObjectKind::List
            && change.op == Op::Put
            && next.objects.get(&id).is_some_and(|after| is_edition(set, before, after))
    };
    set.changes.iter().filter(|change| affects_tests(change)).all(brings_edition)
}

/// Returns whether a rollback goes back past the work of a publisher or of reviewers.
fn meets_later_lists(catalogue: &Catalogue, set: &ChangeSet) -> bool {
    let Some(restores) = &set.restores else { return false };
    let lists = catalogue.of_kind(ObjectKind::List);
    let mut later = lists.filter(|object| catalogue.last_change_of(object) > restores.to_revision);

    later.any(|object| {
        let has_editions = object
            .list()
            .is_ok_and(|list| list.outside_maintainer().is_some() || list.published.is_some());
        has_editions || catalogue.rows_of(object.id.name.as_str()).revision() > restores.to_revision
    })
}

/// Returns whether all these tests fail already, and the change set edits none of their objects.
fn failed_before(core: &RuntimeCore, set: &ChangeSet, failures: &[ObjectFault]) -> bool {
    let edited: Vec<_> = set.changes.iter().flat_map(Change::object).collect();
    if set.restores.is_none() && failures.iter().any(|failure| edited.contains(&failure.object)) {
        return false;
    }

    let known = run_tests(core);
    failures.iter().all(|failure| {
        known.iter().any(|old| old.object == failure.object && old.fault.path == failure.fault.path)
    })
}
