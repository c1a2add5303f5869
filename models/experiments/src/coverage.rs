//! The coverage of a summary: which events it includes, and which are late or lost.
//!
//! Late events make a result incomplete until they arrive. Lost events never arrive, so a result
//! lists them for as long as it exists.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use crate::event::SHARDS;

/// Maximum losses in one coverage. The newest ones stay.
pub const LOSSES_MAX: usize = 64;

/// The events that a summary includes. The default is complete and names no node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Coverage {
    /// Time at which the gathering began.
    pub at: TimestampMs,
    /// Every member, by node id.
    pub nodes: Vec<NodeCoverage>,
    /// Shards that no node reported. The summary lacks their units.
    pub missing_shards: Vec<u16>,
    /// Shards whose holder still merges other copies. The summary may lack some of their events.
    pub moving_shards: Vec<u16>,
    /// Units of the experiment in each shard.
    pub shard_units: Vec<u64>,
    /// What lost disks may have cost, oldest first.
    pub losses: Vec<Loss>,
}

/// The share of one member in a summary.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeCoverage {
    /// The member.
    pub node_id: u64,
    /// Whether it responded.
    pub reported: bool,
    /// The summary has all that this node recorded until this time, by the node's clock. Null if
    /// some shard has nothing from it yet.
    pub as_of: Option<TimestampMs>,
    /// Whether the summary lacks events that the node recorded before the gathering began.
    pub behind: bool,
    /// Outcomes and erasures that wait in its outbox for other nodes.
    pub backlog: u64,
    /// The number of shards that the summary takes from this node.
    pub shards: u16,
}

/// Events or rows that may be lost for good.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Loss {
    /// The cause.
    pub kind: LossKind,
    /// The node whose events are affected, if it is one node.
    pub node_id: Option<u64>,
    /// The shards whose rows are affected.
    pub shards: Vec<u16>,
    /// Events until this time are not affected.
    pub since: Option<TimestampMs>,
    /// Time at which the cluster detected the loss.
    pub at: TimestampMs,
    /// Units that the shards had at the last checkpoint before the loss; null without one.
    pub units: Option<u64>,
    /// Events of all experiments. For a removed node this is an estimate: its last rate of events
    /// for the whole time from `since` to `at`.
    pub events: Option<u64>,
}

/// The cause of a loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LossKind {
    /// A node was removed, and may have had events that it had not forwarded.
    NodeRemoved,
    /// Every copy of some shards was lost.
    ShardsLost,
    /// The cluster was restored from a backup, which has no rows.
    Restored,
    /// A journal dropped records before every holder had their events.
    JournalDropped,
    /// The experiment left the catalogue, and a rollback brought it back.
    ExperimentRemoved,
}

impl Loss {
    /// Creates a loss without details.
    #[must_use]
    pub const fn new(kind: LossKind, at: TimestampMs) -> Self {
        Self { kind, node_id: None, shards: Vec::new(), since: None, at, units: None, events: None }
    }
}

impl std::fmt::Display for Loss {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (node, shards) = (self.node_id.unwrap_or_default(), self.shards.len());
        match self.kind {
            LossKind::NodeRemoved => {
                write!(formatter, "node {node} was removed and may not have forwarded its events")
            }
            LossKind::ShardsLost => write!(formatter, "{shards} of {SHARDS} shards lost rows"),
            LossKind::Restored => write!(formatter, "the cluster was restored without its rows"),
            LossKind::ExperimentRemoved => {
                write!(formatter, "the experiment was removed for a time and may have lost rows")
            }
            LossKind::JournalDropped => {
                write!(formatter, "node {node} dropped records before it had forwarded them")
            }
        }?;
        if let Some(since) = self.since {
            write!(formatter, " after {since}")?;
        }
        match (self.units, self.events) {
            (Some(units), _) => write!(formatter, " ({units} units at the last checkpoint)"),
            (None, Some(events)) => write!(formatter, " (up to about {events} events)"),
            (None, None) => Ok(()),
        }
    }
}

impl Coverage {
    /// Returns whether every member responded and every shard is whole. Losses do not count,
    /// because no wait repairs them.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.missing_shards.is_empty()
            && self.moving_shards.is_empty()
            && self.nodes.iter().all(|node| node.reported)
    }

    /// Returns whether the summary is complete and has all that was acknowledged before it.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.is_complete() && self.nodes.iter().all(|node| !node.behind && node.backlog == 0)
    }

    /// Limits the times that members reported to the years 1970 to 9999, which JSON can store.
    pub fn clamp_times(&mut self) {
        let of_nodes = self.nodes.iter_mut().flat_map(|node| &mut node.as_of);
        let of_losses =
            self.losses.iter_mut().flat_map(|loss| loss.since.iter_mut().chain([&mut loss.at]));
        for time in of_nodes.chain(of_losses) {
            *time = (*time).clamp(TimestampMs(0), TimestampMs::FOR_EVER);
        }
    }

    /// Adds what only the last checkpoint of the same run shows: its losses, and the units of shards
    /// that were lost since.
    pub fn carry_over(&mut self, previous: &Self) {
        let units_before =
            |shard: &u16| previous.shard_units.get(usize::from(*shard)).copied().unwrap_or(0);
        let mut losses = previous.losses.clone();
        for mut loss in std::mem::take(&mut self.losses) {
            let same = |known: &Loss| {
                (known.kind, known.node_id) == (loss.kind, loss.node_id)
                    && loss.kind != LossKind::Restored
            };
            let known = losses.iter().position(same).map(|position| losses.remove(position));
            let (shards, units) =
                known.map(|known| (known.shards, known.units)).unwrap_or_default();
            loss.shards.retain(|shard| !shards.contains(shard));
            let counts = loss.shards.iter().map(units_before).chain(units);
            loss.units = counts.reduce(u64::saturating_add);
            loss.shards.extend(shards);
            loss.shards.sort_unstable();
            losses.push(loss);
        }
        losses.sort_by_key(|loss| loss.at);
        self.losses = losses.split_off(losses.len().saturating_sub(LOSSES_MAX));
        // These shards may turn out to be lost, and then their last full count matters.
        for shard in self.missing_shards.iter().chain(&self.moving_shards) {
            if let Some(units) = self.shard_units.get_mut(usize::from(*shard)) {
                *units = units_before(shard).max(*units);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn coverage(units: u64, lost: &[u16]) -> Coverage {
        let loss =
            Loss { shards: lost.to_vec(), ..Loss::new(LossKind::ShardsLost, TimestampMs(5)) };
        Coverage {
            shard_units: vec![units; usize::from(SHARDS)],
            losses: if lost.is_empty() { Vec::new() } else { vec![loss] },
            ..Coverage::default()
        }
    }

    #[test]
    fn a_lost_shard_counts_once_with_its_last_full_count() {
        let mut silent = Coverage { missing_shards: vec![1, 2], ..coverage(0, &[]) };
        silent.carry_over(&coverage(10, &[]));
        let mut lost = coverage(3, &[1, 2]);
        lost.carry_over(&silent);
        assert_eq!(lost.losses[0].units, Some(20));
        let mut more = coverage(4, &[0, 1, 2]);
        more.carry_over(&lost);
        let texts: Vec<String> = more.losses.iter().map(Loss::to_string).collect();
        assert_eq!(texts, ["3 of 64 shards lost rows (23 units at the last checkpoint)"]);
    }

    #[test]
    fn a_restore_stays_in_later_coverages() {
        let loss = Loss { units: Some(640), ..Loss::new(LossKind::Restored, TimestampMs(1)) };
        let restored = Coverage { losses: vec![loss], ..Coverage::default() };
        let mut later = coverage(50, &[]);
        later.carry_over(&restored);
        let found: Vec<_> = later.losses.iter().map(|loss| (loss.kind, loss.units)).collect();
        assert_eq!(found, [(LossKind::Restored, Some(640))]);
    }
}
