//! The checks of learning jobs and validations in a change set.

use verdict_config::Faults;

use super::rollout_steps::with_objects;
use crate::catalogue::Catalogue;
use crate::experiments::Replaced;
use crate::learning::check_commit;

/// Returns the faults of a change set whose values and references are valid.
pub(super) fn check(next: &Catalogue, replaced: Replaced<'_>) -> Faults {
    let before = || with_objects(next, replaced.touched, replaced.before);
    check_commit(before, next, replaced.set, replaced.author)
}
