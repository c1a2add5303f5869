//! The window counts that `recover --journal` can get wrong: on two nodes, or in a run that is killed.
//!
//! The command runs on a stopped node and cannot ask the cluster. So the running cluster names both cases.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use verdict_actors::Handle;
use verdict_actors::journals::{INHERITED_FOLDER, JournalInfo};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Listings;
use verdict_config::{Code, TimestampMs};
use verdict_journal::{JournalId, JournalRole};
use verdict_supervision::spawn;

use super::ledger::Entry;
use super::{Loss, LossKind};
use crate::Records;
use crate::backups::places::Step;
use crate::unfinished_recovery;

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

/// Marks this node's windows while such a loss is open. Returns the losses that the list still lacks.
pub(super) async fn mark_recovered(
    cluster: &Records,
    runtime: &Handle,
    losses: &[Entry],
) -> Result<Vec<Loss>, ClusterError> {
    let unlisted = find_unfinished(cluster, runtime, losses).await?;

    let open = losses.iter().filter(|entry| is_recovered(entry) && entry.is_open());
    let times = open.map(|entry| entry.loss.until).chain(unlisted.iter().map(|loss| loss.until));
    let until = times.flatten().max();
    if let Some(until) = until {
        runtime.windows().record_lost_events(until).await?;
    }
    Ok(unlisted)
}

pub(super) fn is_recovered(entry: &Entry) -> bool {
    entry.loss.kind == LossKind::RecoveredCounts
}

async fn find_unfinished(
    cluster: &Records,
    runtime: &Handle,
    losses: &[Entry],
) -> Result<Vec<Loss>, ClusterError> {
    if runtime.journals().owned().len() == 1 {
        return Ok(Vec::new());
    }

    let data_dir = PathBuf::from(&cluster.backups.settings.node.data_dir);
    let listed: Vec<String> = losses.iter().map(|entry| entry.loss.part.clone()).collect();
    let reading = spawn::blocking("recovery", move || {
        read_unfinished(&data_dir, &listed).map_err(disk_error)
    });
    reading.await.map_err(disk_error)?
}

fn disk_error(error: impl std::fmt::Display) -> ClusterError {
    let detail = format!("the notes of `recover --journal` cannot be read: {error}");
    ClusterError::new(Code::Internal, detail, false)
}

/// Returns the losses of unfinished runs, and removes the notes that are no longer needed. Blocking.
fn read_unfinished(data_dir: &Path, listed_parts: &[String]) -> Step<Vec<Loss>> {
    let mut losses = Vec::new();
    for (journal, at) in unfinished_recovery::list(data_dir)? {
        let loss = loss_of_unfinished(journal, at);
        let is_taken = data_dir.join(INHERITED_FOLDER).join(journal.to_string()).exists();
        if is_taken && !listed_parts.contains(&loss.part) {
            losses.push(loss);
        } else {
            unfinished_recovery::clear(data_dir, journal)?;
        }
    }
    Ok(losses)
}

fn loss_of_unfinished(journal: JournalId, at: TimestampMs) -> Loss {
    let cause = "`verdict recover --journal` took the records and did not finish, so windows may lack \
                 their events. Another `over` or `where` counts a window anew";
    let loss = Loss::new(journal, format!("{RECOVERED_COUNTS} until {at}"), cause);
    Loss { kind: LossKind::RecoveredCounts, is_certain: false, until: Some(at), ..loss }
}

#[cfg(test)]
mod tests {
    use verdict_cluster::journals::Listing;
    use verdict_journal::Place;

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

    #[test]
    fn a_run_that_ends_after_taking_the_journal_is_a_loss_until_it_is_listed() {
        let folder = tempfile::tempdir().unwrap();
        let data_dir = folder.path();
        unfinished_recovery::note(data_dir, ID, NOW).unwrap();
        assert!(read_unfinished(data_dir, &[]).unwrap().is_empty());

        unfinished_recovery::note(data_dir, ID, NOW).unwrap();
        std::fs::create_dir_all(data_dir.join(INHERITED_FOLDER).join(ID.to_string())).unwrap();
        let loss = read_unfinished(data_dir, &[]).unwrap().remove(0);
        assert_eq!(loss.until, Some(NOW));

        assert!(read_unfinished(data_dir, &[loss.part]).unwrap().is_empty());
        assert!(unfinished_recovery::list(data_dir).unwrap().is_empty());
    }
}
