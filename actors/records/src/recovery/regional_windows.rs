//! The windows of flows that a restore in another region has left in the store. Every function blocks.
//!
//! Each member that served a flow has the counts of all the others. So one journal brings them all.

use std::collections::BTreeSet;
use std::path::Path;

use verdict_actors::journals::INHERITED_FOLDER;
use verdict_config::settings::Settings;
use verdict_consensus::peers::StoredIdentity;
use verdict_journal::{JournalId, JournalRole, files};
use verdict_supervision::clock::now;
use verdict_windows::{RestoredParts, Scope};

use crate::backups::places::{Manifest, Places, Step};
use crate::backups::unpacking::open_journal;

const WINDOW_FILES: &str = "windows.";

/// Returns the flows that no restored region serves, and whose counts come with this journal.
fn flows_of(journal: JournalId, manifest: &Manifest, restored: &BTreeSet<String>) -> Vec<Scope> {
    let mut scopes = Vec::new();
    for (flow, regions) in manifest.journals().flat_map(|part| &part.limited) {
        let members = manifest.members.iter().filter(|member| regions.contains(&member.region));
        let first = members.flat_map(|member| &member.journals).find(|part| part.has_windows);

        let is_restored = regions.iter().any(|region| restored.contains(region));
        if !is_restored && first.is_some_and(|part| part.id == journal) {
            scopes.push(Scope::of_flow(flow));
        }
    }
    scopes
}

/// Adds such counts to a stopped node that has just taken a journal from a backup.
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
    let scopes = flows_of(journal, &manifest, &origin.regions);
    if scopes.is_empty() || !folder.exists() {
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

    // The members of another store bring their own counts.
    let stores = manifest.elsewhere.iter();
    let other_members: Vec<u64> = stores.flat_map(|store| store.members.iter().copied()).collect();
    parts.limit_to(&scopes, &other_members);

    let node = u16::try_from(identity.node_id)?;
    let own_folder = data_dir.join("journal");
    let (own, _) = open_journal(&places, settings, &own_folder, node, JournalRole::Own)?;
    // Under another key, a backfill counts the whole journal.
    if own.window_key() == window_key {
        parts.merge_into(own.windows(), now());
        own.checkpoint_windows()?;
    }
    Ok(())
}
