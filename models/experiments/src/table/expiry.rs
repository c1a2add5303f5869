//! The recurring work of a table: maturity, and the deletion of data that no result needs.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Change, Designs, Remainder, Table};
use crate::event::UnitId;
use crate::metric::NEVER;
use crate::row::Row;

/// A scan waits for this part of the grace after the first expiry, so that it finds many.
const SCANS_IN_GRACE: i64 = 8;
/// The bytes of rows with deferred events that one round reads. A summary reads the rest.
const CLOSE_BYTES_MAX: usize = 128 << 10;

impl Table {
    /// Brings the summaries to `now_ms`, and deletes what no result needs:
    ///
    /// - exposures of deleted runs, and of runs that have had no design for `grace_ms`
    /// - outcomes that precede any exposure by more than the longest covariate window and `grace_ms`
    ///
    /// The change has the start of each new grace, so that a restart does not extend it.
    pub fn maintain(&mut self, now_ms: i64, grace_ms: i64) -> Option<Change> {
        self.close_some(CLOSE_BYTES_MAX);
        self.refresh(now_ms);
        let mut noted = Remainder::default();
        let ended = self.find_ended_runs(now_ms, grace_ms, &mut noted);
        self.remainder.add(&noted);
        let retention_ms = self.designs.covariate_window_ms().saturating_add(grace_ms);
        let age_ms = now_ms.saturating_sub(self.oldest_unexposed_ms);
        if !ended.is_empty() || age_ms > retention_ms.saturating_add(grace_ms / SCANS_IN_GRACE) {
            self.sweep(&ended, now_ms, retention_ms);
        }
        let tallies = self.runs.values().filter_map(|run| run.tally.as_ref());
        self.summary_bytes = tallies.map(|tally| tally.summary.memory_bytes()).sum();
        (!noted.runs.is_empty()).then_some(Change::Removed(noted))
    }

    fn find_ended_runs(
        &mut self,
        now_ms: i64,
        grace_ms: i64,
        noted: &mut Remainder,
    ) -> BTreeSet<u64> {
        let mut runs: BTreeSet<u64> =
            self.runs.keys().chain(self.remainder.runs.keys()).copied().collect();
        runs.retain(|run| {
            let since_ms = self.remainder.runs.get_mut(run).map(|run| &mut run.unknown_since_ms);
            if self.designs.get(*run).is_some() {
                // A stored start of a grace must not outlive the grace.
                self.has_deleted |= since_ms.and_then(Option::take).is_some();
                return false;
            }
            match since_ms {
                _ if self.designs.is_deleted(*run) => true,
                Some(Some(since_ms)) => now_ms.saturating_sub(*since_ms) > grace_ms,
                _ => {
                    noted.runs.entry(*run).or_default().unknown_since_ms = Some(now_ms);
                    false
                }
            }
        });
        runs
    }

    fn sweep(&mut self, ended: &BTreeSet<u64>, now_ms: i64, retention_ms: i64) {
        let designs = Arc::clone(&self.designs);
        let (mut has_deleted, mut oldest_ms) = (!ended.is_empty(), NEVER);
        for unit in self.packed.keys().copied().collect::<Vec<UnitId>>() {
            self.edit(unit, |row| {
                let changed =
                    delete_runs(row, ended, &designs) | expire_outcomes(row, now_ms, retention_ms);
                oldest_ms = oldest_ms.min(oldest_unexposed_ms(row));
                has_deleted |= changed;
                changed
            });
        }
        self.close_all();
        self.runs.retain(|run, _| !ended.contains(run));
        self.remainder.runs.retain(|run, _| !ended.contains(run));
        self.due.retain(|entry| self.packed.contains_key(&entry.0.1));
        self.oldest_unexposed_ms = oldest_ms;
        self.has_deleted |= has_deleted;
    }

    pub(super) fn note_unexposed(&mut self, row: &Row) {
        self.oldest_unexposed_ms = self.oldest_unexposed_ms.min(oldest_unexposed_ms(row));
    }
}

/// Returns the time of the oldest outcome of a row without exposures, as expiry counts it.
fn oldest_unexposed_ms(row: &Row) -> i64 {
    let outcomes = row.outcomes.values().take_while(|_| row.decisions.is_empty());
    outcomes.map(|(at_ms, outcome)| outcome.received_ms.max(*at_ms)).min().unwrap_or(NEVER)
}

fn delete_runs(row: &mut Row, runs: &BTreeSet<u64>, designs: &Designs) -> bool {
    if !row.runs().iter().any(|run| runs.contains(run)) {
        return false;
    }
    row.decisions.retain(|_, (_, decision)| {
        decision.exposures.retain(|exposed| !runs.contains(&exposed.run));
        !decision.exposures.is_empty()
    });
    if row.decisions.is_empty() {
        // Another experiment may need an outcome as a covariate, or its exposure may be on its way.
        row.outcomes.retain(|_, (_, outcome)| designs.readers(outcome.name).next().is_some());
    }
    true
}

fn expire_outcomes(row: &mut Row, now_ms: i64, retention_ms: i64) -> bool {
    let first_ms = row.decisions.values().fold(now_ms, |first, (at_ms, _)| first.min(*at_ms));
    let (needed_ms, before) = (first_ms.saturating_sub(retention_ms), row.outcomes.len());
    row.outcomes.retain(|_, (at_ms, outcome)| outcome.received_ms.max(*at_ms) >= needed_ms);
    row.outcomes.len() < before
}
