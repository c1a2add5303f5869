//! The count of each version's rows whose units were erased after its training.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use verdict_cluster::ClusterError;
use verdict_config::definition::Lineage;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::learning::{model_with_hash, put, read_lineages};
use verdict_sets::TrainingSets;

use super::Round;
use crate::learning::lineage::units::Units;
use crate::rollouts::compute;

/// The state of the last complete count.
#[derive(Default)]
pub(super) struct Count {
    /// The erasures, the newest one, and the newest change of a lineage.
    seen: Option<(usize, Option<TimestampMs>, Option<u64>)>,
    /// The time of the oldest set.
    since: TimestampMs,
    /// The erased units that each version's count includes, as far as this node has seen them.
    counted: HashMap<String, HashSet<u128>>,
}

impl Count {
    /// Brings the lineages up to date, if there is a new erasure or a new version.
    pub(super) async fn update(&mut self, round: &Round<'_>) -> Result<(), ClusterError> {
        let changed = round.catalogue().of_kind(ObjectKind::Lineage).map(|it| it.revision).max();
        let state = |erased: &[(u128, TimestampMs)]| {
            Some((erased.len(), erased.iter().map(|(_, at)| *at).max(), changed))
        };
        if changed.is_none()
            || self.seen == state(&TrainingSets::new(round.runtime).erased_since(self.since))
        {
            return Ok(());
        }
        let catalogue = Arc::clone(&round.leader.catalogue);
        let lineages = compute(move || read_lineages(&catalogue).collect::<Vec<_>>()).await?;
        self.since =
            lineages.iter().map(|(_, it)| it.manifest.query.as_of).min().unwrap_or_default();
        let erased = TrainingSets::new(round.runtime).erased_since(self.since);
        self.counted.retain(|hash, _| lineages.iter().any(|(known, _)| known == hash));
        let mut is_complete = true;
        for (hash, lineage) in lineages {
            if erased.iter().all(|(_, at)| *at < lineage.manifest.query.as_of) {
                continue;
            }
            let Ok(units) = Units::read(round.runtime, &hash).await else {
                // The folder of a deleted model is gone for good. Any other one is tried again.
                is_complete &= model_with_hash(round.catalogue(), &hash).is_none();
                continue;
            };
            let hits = find_hits(&lineage, &erased, |unit| units.rows_of(unit));
            let counted = self.counted.entry(hash.clone()).or_default();
            if let Some(next) = count(lineage, &hits, counted) {
                let (model, rows) = (&next.definition.learning, next.erased_rows);
                let why = format!("{model}@{} has lost {rows} rows by erasures", next.number);
                round
                    .commit(vec![put(round.catalogue(), ObjectKind::Lineage, &hash, &next)], why)
                    .await?;
            }
            counted.extend(hits.iter().map(|hit| hit.unit));
        }
        self.seen = state(&erased).filter(|_| is_complete);
        Ok(())
    }
}

/// An erased unit with rows in a version's set.
struct Hit {
    unit: u128,
    rows: u64,
    /// The time of its last erasure.
    at: TimestampMs,
}

fn find_hits(
    lineage: &Lineage,
    erased: &[(u128, TimestampMs)],
    rows_of: impl Fn(u128) -> u64,
) -> Vec<Hit> {
    let later = erased.iter().filter(|(_, at)| *at >= lineage.manifest.query.as_of);
    let hits = later.map(|&(unit, at)| Hit { unit, rows: rows_of(unit), at });
    hits.filter(|hit| hit.rows > 0).collect()
}

/// Returns the lineage with a higher count, if there is one. A leader can lack old erasures, so newer
/// ones add to the stored count. `counted` keeps a unit that is erased again from adding twice.
fn count(lineage: Lineage, hits: &[Hit], counted: &HashSet<u128>) -> Option<Lineage> {
    let known: u64 = hits.iter().map(|hit| hit.rows).sum();
    let is_new = |hit: &&Hit| Some(hit.at) > lineage.erased_at && !counted.contains(&hit.unit);
    let added = hits.iter().filter(is_new).map(|hit| hit.rows).sum();
    let erased_rows =
        lineage.erased_rows.saturating_add(added).min(lineage.manifest.rows).max(known);
    let erased_at = hits.iter().map(|hit| hit.at).max().max(lineage.erased_at);
    (erased_rows > lineage.erased_rows).then_some(Lineage { erased_rows, erased_at, ..lineage })
}

#[cfg(test)]
mod tests {
    use verdict_config::ObjectType;

    use super::*;

    #[test]
    fn each_erased_row_counts_once_whatever_the_leader_remembers() {
        let mut first: Lineage =
            serde_json::from_str(ObjectType::Lineage.properties().example.1).unwrap();
        first.manifest.rows = 100;
        let as_of = first.manifest.query.as_of.0;
        // The unit n has n rows, and each pair is a unit with the time of its erasure.
        let after = |lineage: &Lineage, erased: &[(u128, i64)], counted: &[u128]| {
            let erased = erased.iter().map(|(unit, at)| (*unit, TimestampMs(as_of + at)));
            let hits = find_hits(lineage, &erased.collect::<Vec<_>>(), |unit| unit as u64);
            count(lineage.clone(), &hits, &counted.iter().copied().collect())
        };
        assert_eq!(after(&first, &[(0, 5), (7, -1)], &[]), None);
        let once = after(&first, &[(1, 10), (2, 20)], &[]).unwrap();
        assert_eq!(once.erased_rows, 3);
        assert_eq!(after(&once, &[(1, 10), (2, 20)], &[]), None);
        assert_eq!(after(&once, &[(1, 10), (2, 30)], &[1, 2]), None);
        for erased in [&[(1, 10), (4, 15), (2, 20)][..], &[(2, 20), (4, 30)], &[(4, 30)]] {
            assert_eq!(after(&once, erased, &[]).unwrap().erased_rows, 7, "{erased:?}");
        }
    }
}
