//! Decisions from the ledgers of several nodes: what to move, and which copy to read.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use verdict_actors::placement::rank_for_shard;
use verdict_consensus::NodeId;
use verdict_journal::EventCursor;

use super::{Ledger, ShardCopy, holders};

/// The ledgers of the members that responded.
pub(crate) type Ledgers = BTreeMap<NodeId, Ledger>;

/// The next step of a node for one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Merges another node's copy.
    Merge { from: NodeId, source: ShardCopy },
    /// Gives up on gaps.
    WriteOff(Vec<(NodeId, EventCursor)>),
    /// Drops the copy if it still has this stamp.
    Drop(Option<u64>),
    /// Waits for other nodes.
    Wait,
}

fn copies(ledgers: &Ledgers, shard: u16) -> impl Iterator<Item = (NodeId, &ShardCopy)> {
    ledgers.iter().filter_map(move |(id, ledger)| Some((*id, ledger.copies.get(&shard)?)))
}

/// Returns a node's copy if the node regards itself as a holder. Such a node drops nothing before
/// others have merged a newer stamp, so two nodes never rely on each other.
fn held_copy(ledgers: &Ledgers, node_id: NodeId, shard: u16) -> Option<&ShardCopy> {
    ledgers.get(&node_id).filter(|ledger| ledger.held.contains(shard))?.copies.get(&shard)
}

/// Returns the next step for a shard, or `None` if it is settled. `own` must be older than
/// `ledgers`: otherwise a floor could be newer than the marks that reach it.
pub(crate) fn next_step(own: &Ledger, ledgers: &Ledgers, shard: u16) -> Option<Step> {
    let copy = own.copies.get(&shard)?;
    let holders = holders(own.hosts(), shard);
    if !own.held.contains(shard) {
        let has_it = |holder: &NodeId| {
            held_copy(ledgers, *holder, shard)
                .is_some_and(|held| held.has_merged(own.node_id, copy))
        };
        let is_spare = !holders.is_empty() && holders.iter().all(has_it);
        return Some(if is_spare { Step::Drop(copy.stamp) } else { Step::Wait });
    }
    let gaps = own.gaps(copy);
    let holders_respond = holders.iter().all(|holder| ledgers.contains_key(holder));
    let is_needed = |(from, source): &(NodeId, &ShardCopy)| {
        // A copy without marks stands in for a holder, and grows until that holder is back.
        let is_ready = holders_respond || !source.marks.is_empty();
        let closes_gap = gaps.iter().any(|(origin, floor)| source.cursor(*origin) >= Some(*floor));
        *from != own.node_id && (closes_gap || (is_ready && !copy.has_merged(*from, source)))
    };
    if let Some((from, source)) = copies(ledgers, shard).find(is_needed) {
        return Some(Step::Merge { from, source: source.clone() });
    }
    if gaps.is_empty() {
        return None;
    }
    let agrees =
        |id: &NodeId| ledgers.get(id).is_some_and(|other| own.agrees_with(*id, other, shard));
    Some(if own.members.iter().all(agrees) { Step::WriteOff(gaps) } else { Step::Wait })
}

/// Returns the number of shards that would lose rows with a node.
pub(crate) fn count_sole_copies(leaving: &Ledger, ledgers: &Ledgers) -> usize {
    let is_sole = |(shard, copy): &(&u16, &ShardCopy)| {
        let others = ledgers.keys().filter(|node_id| **node_id != leaving.node_id);
        !others
            .filter_map(|node_id| held_copy(ledgers, *node_id, **shard))
            .any(|other| other.has_merged(leaving.node_id, copy) && leaving.gaps(other).is_empty())
    };
    leaving.copies.iter().filter(is_sole).count()
}

/// The copy of a shard that a summary reads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Choice<'a> {
    pub(crate) node_id: NodeId,
    pub(crate) copy: &'a ShardCopy,
    /// Whether it lacks nothing but the newest events of members.
    pub(crate) is_whole: bool,
}

/// Returns the copies of a shard, the best one first. `own` is the reader's ledger, from before
/// `ledgers`. `ends` are the ends of the journals of the members that responded.
pub(crate) fn rank_copies<'a>(
    own: &Ledger,
    ledgers: &'a Ledgers,
    ends: &BTreeMap<NodeId, EventCursor>,
    shard: u16,
) -> Vec<Choice<'a>> {
    let mut wanted: BTreeMap<NodeId, EventCursor> = BTreeMap::new();
    for (origin, mark) in copies(ledgers, shard).flat_map(|(_, copy)| &copy.marks) {
        let cursor = wanted.entry(*origin).or_default();
        *cursor = mark.cursor.max(*cursor);
    }
    wanted.extend(ends);
    let views_agree = ledgers.iter().all(|(id, ledger)| own.agrees_with(*id, ledger, shard));
    let judge = |node_id: NodeId| {
        let ledger = ledgers.get(&node_id)?;
        let copy = ledger.copies.get(&shard).filter(|copy| !copy.marks.is_empty())?;
        let has_no_gap = ledger.gaps(copy).is_empty()
            && own.gaps(copy).is_empty()
            && ends.keys().all(|origin| copy.marks.contains_key(origin));
        let has_merged_all = copies(ledgers, shard)
            .all(|(other, source)| other == node_id || copy.has_merged(other, source));
        let current = wanted.iter().filter(|(id, end)| copy.cursor(**id) >= Some(**end)).count();
        let is_whole = has_no_gap && has_merged_all && views_agree;
        Some((Reverse((is_whole, has_no_gap, current)), Choice { node_id, copy, is_whole }))
    };
    let mut ranked: Vec<_> =
        rank_for_shard(&own.members, shard).into_iter().filter_map(judge).collect();
    ranked.sort_by_key(|(quality, _)| *quality);
    ranked.into_iter().map(|(_, choice)| choice).collect()
}
