//! Journals that two members own, because `recover --journal` ran on both. Both may have counted them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use verdict_actors::Handle;
use verdict_actors::journals::{INHERITED_FOLDER, JournalInfo};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Listings;
use verdict_config::TimestampMs;
use verdict_journal::JournalRole;

use super::ledger::Entry;
use super::{Loss, LossKind};

/// The beginning of the text of such a loss. It is part of the loss's id.
const RECOVERED_COUNTS: &str = "window counts of a recovered journal";

/// Returns a loss for each owner of a journal beyond the first.
pub(super) fn find_second_owners(listings: &Listings, now: TimestampMs) -> Vec<Loss> {
    let journals = listings.values().flatten().flat_map(|listing| &listing.journals);
    let mut owned: Vec<&JournalInfo> =
        journals.filter(|info| info.role != JournalRole::Copy).collect();
    // The writer keeps the journal, or else the owner that has the most of it.
    owned.sort_by_key(|info| (info.role != JournalRole::Own, Reverse(info.end), info.owner));

    let mut keepers = BTreeMap::new();
    let mut losses = Vec::new();
    for &JournalInfo { id, role, owner, .. } in owned {
        let keeper = *keepers.entry(id).or_insert(owner);
        if keeper != owner && role == JournalRole::Inherited {
            let cause = format!(
                "nodes {keeper} and {owner} both own the journal, so its events may count twice. First \
                 stop node {owner}, move {INHERITED_FOLDER}/{id} out of its state folder, and start it"
            );
            let loss = Loss::new(id, format!("{RECOVERED_COUNTS} on node {owner}"), cause);
            losses.push(Loss {
                kind: LossKind::RecoveredCounts,
                is_certain: false,
                until: Some(now),
                ..loss
            });
        }
    }
    losses
}

/// Marks this node's windows while such a loss is open.
pub(super) async fn mark_recovered(runtime: &Handle, losses: &[Entry]) -> Result<(), ClusterError> {
    let open = losses.iter().filter(|entry| is_recovered(entry) && entry.is_open());
    if let Some(until) = open.filter_map(|entry| entry.loss.until).max() {
        runtime.windows().record_lost_events(until).await?;
    }
    Ok(())
}

pub(super) fn is_recovered(entry: &Entry) -> bool {
    entry.loss.kind == LossKind::RecoveredCounts
}

#[cfg(test)]
mod tests {
    use verdict_cluster::journals::Listing;
    use verdict_journal::{JournalId, Place};

    use super::*;
    use crate::losses::ledger::Ledger;

    const ID: JournalId = JournalId(9);
    const NOW: TimestampMs = TimestampMs(1_000);

    fn find_among(roles: [JournalRole; 2]) -> Vec<Loss> {
        let mut listings = Listings::new();
        for (owner, role) in (1..).zip(roles) {
            let info = JournalInfo { id: ID, role, owner, end: Place(0), is_complete: true };
            listings.insert(owner, Some(Listing { journals: vec![info], troubles: Vec::new() }));
        }
        find_second_owners(&listings, NOW)
    }

    #[test]
    fn a_second_owner_is_a_loss_that_opens_again_while_both_remain() {
        assert!(find_among([JournalRole::Inherited, JournalRole::Copy]).is_empty());
        let beside_writer = find_among([JournalRole::Inherited, JournalRole::Own]);
        assert!(beside_writer[0].cause.contains("stop node 1"));

        let loss = find_among([JournalRole::Inherited; 2]).remove(0);
        let mut ledger = Ledger::default();
        ledger.keep_open(loss.clone(), NOW);
        let id = ledger.entries[0].id.clone();
        ledger.accept(&[id], "alice").unwrap();

        ledger.keep_open(loss.clone(), NOW);
        assert!(ledger.has(&loss) && !ledger.has_accepted(&loss));
    }
}
