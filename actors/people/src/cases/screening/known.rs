//! The records that hold a unit's last known values.
//!
//! A request may leave a field out, and a source may fail. So each field counts from the newest
//! record that has it.

use std::cmp::Reverse;

use verdict_actors::Handle;
use verdict_actors::screening::Sighting;
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Sources;
use verdict_decisions::CompiledFlow;
use verdict_experiments::event::UnitId;
use verdict_journal::DecisionId;

use super::{Question, ask_page};
use crate::People;

/// A record, with the position of its journal among the sources.
pub(super) type Seen = (Sighting, usize);

/// A unit's newest record, and the older ones with a field that all newer ones lack.
pub(super) struct Known {
    pub(super) newest: Seen,
    pub(super) older: Vec<Seen>,
}

impl Known {
    pub(super) const fn new(newest: Seen) -> Self {
        Self { newest, older: Vec::new() }
    }

    /// Returns the newest record.
    pub const fn newest(&self) -> Sighting {
        self.newest.0
    }

    /// Iterates over the records, newest first.
    pub(super) fn records(&self) -> impl Iterator<Item = Seen> {
        std::iter::once(self.newest).chain(self.older.iter().copied())
    }

    /// Adds a record, in any order. Returns the records that are no longer needed.
    pub(super) fn add(&mut self, seen: Seen) -> Vec<Seen> {
        if self.records().any(|(record, _)| record.id == seen.0.id) {
            return Vec::new();
        }

        // A client's newer input goes before a later decision of its older one.
        let mut all: Vec<Seen> = self.records().chain([seen]).collect();
        all.sort_unstable_by_key(|(record, _)| Reverse((record.origin, record.id)));
        self.newest = all.remove(0);

        let mut covered = self.newest.0.fields;
        let (needed, unneeded) = all.into_iter().partition(|(record, _)| {
            let adds_field = record.fields & !covered != 0;
            covered |= record.fields;
            adds_field
        });
        self.older = needed;
        unneeded
    }

    /// Returns each kept field that has a value, with the decision that has its last known one.
    pub fn fields(&self, flow: &CompiledFlow) -> Vec<(String, DecisionId)> {
        let locate = |(position, name): (u32, &str)| {
            // A field beyond the mask counts from the newest record.
            let bit = 1_u64.checked_shl(position);
            let (record, _) = self
                .records()
                .find(|(record, _)| bit.is_none_or(|bit| record.fields & bit != 0))?;
            Some((name.to_owned(), DecisionId(record.id)))
        };
        (0..).zip(flow.kept_fields()).filter_map(locate).collect()
    }
}

/// Reads a unit's records in some journals. Also returns what may be missing, each in a sentence.
pub(super) async fn read_known(
    cluster: &People,
    runtime: &Handle,
    sources: &Sources,
    flow: &CompiledFlow,
    unit_hash: &str,
) -> Result<(Option<Known>, Vec<String>), ClusterError> {
    let unit = hex::decode(unit_hash).ok().and_then(|bytes| bytes.try_into().ok()).map(UnitId);
    let unit = unit.ok_or_else(ClusterError::unexpected_response)?;

    let mut known: Option<Known> = None;
    let mut missing: Vec<String> =
        sources.uncovered.iter().map(|node| format!("The records of node {node}.")).collect();
    for (position, source) in sources.found.iter().enumerate() {
        let question = Question::UnitRecords(flow.name().to_string(), unit);
        let page = ask_page(cluster, runtime, *source, question).await?;

        missing.extend(page.unreadable.iter().map(|id| format!("The record {}.", DecisionId(*id))));
        for record in page.records {
            known.get_or_insert_with(|| Known::new((record, position))).add((record, position));
        }
    }
    Ok((known, missing))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_stays_while_it_has_a_field_that_newer_ones_lack() {
        let seen = |id, origin, fields| (Sighting { id, origin, fields, ..Sighting::default() }, 0);
        // The last one is monitoring's late decision of the oldest input.
        let mut records = [seen(1, 1, 0b11), seen(2, 2, 0b01), seen(3, 3, 0), seen(4, 1, 0b11)];

        for _ in 0..records.len() {
            records.rotate_left(1);
            let mut known = Known::new(records[0]);
            let dropped: Vec<Seen> = records.iter().flat_map(|seen| known.add(*seen)).collect();

            assert_eq!(known.records().map(|seen| seen.0.id).collect::<Vec<_>>(), [3, 2, 4]);
            assert_eq!(dropped.iter().map(|seen| seen.0.id).collect::<Vec<_>>(), [1]);
        }
    }
}
