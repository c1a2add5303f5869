//! The windows of flows that a restore in another region has left in the store. Every function blocks.
//!
//! Each member that served a flow has the counts of all the others. So each store brings only its share:
//! the counts of its own members. Those of removed members come with one of the stores.

use std::collections::BTreeSet;
use std::path::Path;

use verdict_actors::journals::INHERITED_FOLDER;
use verdict_actors::{has_counts_of, note_recovered};
use verdict_config::settings::Settings;
use verdict_consensus::peers::StoredIdentity;
use verdict_journal::{JournalId, JournalRole, files};
use verdict_supervision::clock::now;
use verdict_windows::{RestoredParts, Scope};

use crate::backups::places::{Manifest, Places, Step};
use crate::backups::unpacking::open_journal;

const WINDOW_FILES: &str = "windows.";

/// The members of a backup, as one of its stores sees them.
struct Members {
    own: Vec<u64>,
    elsewhere: Vec<u64>,
    /// Those of all stores that the restore has left out.
    left_out: Vec<u64>,
}

impl Members {
    fn new(manifest: &Manifest, restored: &BTreeSet<String>) -> Self {
        let own: Vec<u64> = manifest.members.iter().map(|member| member.node_id).collect();
        let mut members = Self { left_out: own.clone(), own, elsewhere: Vec::new() };
        for store in &manifest.elsewhere {
            members.elsewhere.extend(&store.members);
            if !restored.contains(&store.region) {
                members.left_out.extend(&store.members);
            }
        }
        members
    }

    /// Keeps the store's share of some flows. The store of a flow's first member with events also
    /// brings the members that were removed or away.
    fn keep_share(&self, parts: &mut RestoredParts, flows: &[Scope]) {
        let mut led = flows.to_vec();
        led.retain(|flow| {
            parts.first_origin(*flow, &self.left_out).is_none_or(|first| self.own.contains(&first))
        });

        parts.retain(|flow, origin| match self.own.contains(&origin) {
            true => flows.contains(&flow),
            false => led.contains(&flow) && !self.elsewhere.contains(&origin),
        });
    }
}

/// Returns the flows that no restored region serves, and whose counts come with this journal.
fn flows_of(journal: JournalId, manifest: &Manifest, restored: &BTreeSet<String>) -> Vec<Scope> {
    let mut scopes = Vec::new();
    for (flow, regions) in manifest.journals().flat_map(|part| &part.limited) {
        let members = manifest.members.iter().filter(|member| regions.contains(&member.region));
        // The flow may have left this store's region since its records.
        let members = members.chain(&manifest.members);
        let first = members.flat_map(|member| &member.journals).find(|part| part.has_windows);

        let is_restored = regions.iter().any(|region| restored.contains(region));
        if !is_restored && first.is_some_and(|part| part.id == journal) {
            scopes.push(Scope::of_flow(flow));
        }
    }
    scopes
}

/// Adds such counts to a stopped node that has just taken a journal from a backup. The coverages come
/// too, so that a window which is newer than the backup gets a backfill.
pub(super) fn restore_windows(
    settings: &Settings,
    identity: &StoredIdentity,
    backup: &str,
    journal: JournalId,
) -> Step<()> {
    let places = Places::require(settings)?;
    let manifest = places.manifest(backup)??;
    if manifest.elsewhere.is_empty() || manifest.cluster_id == identity.cluster_id {
        return Ok(());
    }

    let owners = places.owners()?;
    let unknown = "the store lacks this cluster's origin, which a node writes within a minute";
    let origin = owners.origin(&identity.cluster_id).ok_or(unknown)?;
    if origin.regions.is_empty() || origin.ancestors.last() != Some(&manifest.cluster_id) {
        return Ok(());
    }

    let data_dir = Path::new(&settings.node.data_dir);
    let folder = data_dir.join(INHERITED_FOLDER).join(journal.to_string());
    let has_windows = manifest.journals().any(|part| part.id == journal && part.has_windows);
    if !has_windows || !folder.exists() {
        return Ok(());
    }

    let items = manifest.journals().filter(|part| part.id == journal).flat_map(|part| &part.files);
    for item in items.filter(|item| item.name.starts_with(WINDOW_FILES)) {
        places.get_into(item, &folder)?;
    }
    // Only its writer's role counts the frames after the checkpoint.
    let (old, _) = open_journal(&places, settings, &folder, journal.node(), JournalRole::Own)?;
    let window_key = old.window_key();
    let mut parts = RestoredParts::default();
    parts.add(journal.node().into(), old.windows());
    drop(old);
    for name in files::names(&folder)?.iter().filter(|name| name.starts_with(WINDOW_FILES)) {
        std::fs::remove_file(folder.join(name))?;
    }

    let node = u16::try_from(identity.node_id)?;
    let own_folder = data_dir.join("journal");
    let (own, _) = open_journal(&places, settings, &own_folder, node, JournalRole::Own)?;
    if own.window_key().is_none() && window_key.is_some() {
        return Err(
            "the node lacks the window key, which it gets some seconds after it joins".into()
        );
    }

    // Under another key, a backfill counts the whole journal.
    if own.window_key() == window_key {
        // An earlier `recover` may have brought the counts, which outlast their journal.
        let mut flows = flows_of(journal, &manifest, &origin.regions);
        flows.retain(|flow| !has_counts_of(&own, journal, *flow));
        if !flows.is_empty() {
            note_recovered(&own, journal, &mut parts);
        }

        Members::new(&manifest, &origin.regions).keep_share(&mut parts, &flows);
        parts.merge_into(own.windows(), now());
        own.checkpoint_windows()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use verdict_windows::{Change, Event, StoreOptions, WindowStore};

    use super::*;

    #[test]
    fn only_one_of_two_stores_brings_a_removed_member() {
        const REMOVED: u64 = 1;
        let scope = Scope::of_flow("pay");
        let event = Event {
            series: 7,
            measure: serde_json::from_value("events".into()).unwrap(),
            span: 3_600_000_u64.try_into().unwrap(),
            at: now(),
            value: None,
            settled: None,
            in_valkey: false,
        };
        let options =
            StoreOptions { series_max: 1_000, bytes_max: 1 << 24, requests_max: 1, request_ms: 1 };
        let store = WindowStore::new(options, 1);
        store.record(&Change { scope, events: &[event], request: None }, now());

        for (own, other, first) in [(2, 3, REMOVED), (3, 2, 3)] {
            let mut parts = RestoredParts::default();
            for origin in [REMOVED, 2, 3] {
                parts.add(origin, &store);
            }

            let members = Members { own: vec![own], elsewhere: vec![other], left_out: vec![2, 3] };
            members.keep_share(&mut parts, &[scope]);
            assert_eq!(parts.first_origin(scope, &[REMOVED, own]), Some(first));
            assert_eq!(parts.first_origin(scope, &[other]), None);
        }
    }
}
