//! The first and the last step of a backup in one store. The members write their parts between them.

use std::fs::File;
use std::io::{BufWriter, Read, Write};
use std::time::Duration;

use verdict_actors::Handle;
use verdict_config::model::sha256_hex;
use verdict_consensus::Log;
use verdict_store::StoreError;

use super::places::{FORMAT, Manifest, MemberPart, Places, Step, StoreSummary};
use super::places::{manifest_object, model_object, time_of};
use super::shared::blocking;
use crate::Records;
use crate::recovery::PreparedBackup;

/// Attempts of a member to take a state that is as new as the leader's, and the pause between them.
const STATE_ATTEMPTS_MAX: usize = 10;
const STATE_PAUSE: Duration = Duration::from_secs(1);

/// Returns the object with a running backup's manifest, which has no members yet.
fn draft_object(id: &str) -> String {
    format!("backups/{id}/draft.json")
}

/// Returns a fingerprint of the key of units. That of a restored cluster also has its id, so that an
/// earlier release beside it neither counts nor deletes its backups.
fn lineage(cluster: &Records) -> String {
    let key = cluster.log().unit_key().unwrap_or_default();
    let own = cluster.ownership();
    let suffix = if own.origin.ancestors.is_empty() { "" } else { own.cluster_id.as_str() };
    sha256_hex(&[b"backup lineage", &key[..], suffix.as_bytes()].concat())
}

/// Writes the models, and a state with at least this entry of the log. Returns the state's last entry.
pub(super) async fn begin(
    cluster: &Records,
    runtime: &Handle,
    id: &str,
    log_index: u64,
) -> Step<u64> {
    let data_dir = cluster.backups.data_dir();
    for _ in 0..STATE_ATTEMPTS_MAX {
        let prepared = cluster.prepare_backup(&data_dir, runtime.models().blobs()).await?;
        let last_entry = prepared.info.log_index;
        if last_entry < log_index {
            tokio::time::sleep(STATE_PAUSE).await;
            continue;
        }

        let cluster = cluster.clone();
        let id = id.to_owned();
        return blocking(move || write_draft(&cluster, &id, prepared).map(|()| last_entry)).await;
    }
    Err("its log is behind that of the leader".into())
}

fn write_draft(cluster: &Records, id: &str, prepared: PreparedBackup) -> Step<()> {
    let places = cluster.backups.places()?;
    let own = cluster.ownership();
    places.publish(&own)?;
    rotate(cluster, id)?;

    places.mark_owner(id, &own.cluster_id)?;
    let draft = write_state(cluster, id.to_owned(), prepared)?;
    Ok(places.data.put(&draft_object(id), &serde_json::to_vec(&draft)?)?)
}

/// Describes the parts that members have written to this node's store.
pub(super) async fn summarise(cluster: &Records, id: &str) -> Step<StoreSummary> {
    let places = cluster.backups.places()?.clone();
    let id = id.to_owned();
    let parts = blocking(move || read_parts(&places, &id)).await?;

    let mut members: Vec<u64> = parts.iter().map(|part| part.node_id).collect();
    members.dedup();
    let journals = parts.iter().flat_map(|part| &part.journals);
    Ok(StoreSummary {
        region: cluster.backups.settings.node.region.clone(),
        members,
        journals: journals.clone().map(|journal| journal.id).collect(),
        records: journals.map(|journal| journal.contents.records).sum(),
    })
}

fn read_parts(places: &Places, id: &str) -> Step<Vec<MemberPart>> {
    let objects = places.data.list(&format!("backups/{id}/members/"))?;
    let parts = objects.iter().filter(|object| object.name.ends_with(".json"));
    parts.map(|object| places.get_json(&object.name)).collect()
}

/// Writes the manifest, and deletes the oldest backups.
pub(super) async fn finish(cluster: &Records, id: &str, elsewhere: Vec<StoreSummary>) -> Step<()> {
    let cluster = cluster.clone();
    let id = id.to_owned();
    blocking(move || write_manifest(&cluster, &id, elsewhere)).await
}

fn write_manifest(cluster: &Records, id: &str, elsewhere: Vec<StoreSummary>) -> Step<()> {
    let places = cluster.backups.places()?;
    let mut manifest: Manifest = places.get_json(&draft_object(id))?;
    manifest.elsewhere = elsewhere;
    manifest.members = read_parts(places, id)?;
    manifest.members.sort_by_key(|member| member.node_id != cluster.node_id());

    // A rotation by another leader would have deleted the key of the state first.
    let stored = places.keys.list(&format!("keys/{id}/"))?;
    let of_journals = manifest.journals().flat_map(|journal| &journal.keys);
    for key in of_journals.chain(manifest.state.key.as_deref()) {
        if !stored.iter().any(|object| object.name == key.object) {
            return Err(format!("{} is absent: give all nodes one backup.keys", key.object).into());
        }
    }
    places.data.put(&manifest_object(id), &serde_json::to_vec(&manifest)?)?;

    if let Err(error) = rotate(cluster, id) {
        tracing::warn!(%error, "old backups are not deleted yet: check the store");
    }
    Ok(())
}

fn rotate(cluster: &Records, id: &str) -> Step<()> {
    let backups = &cluster.backups;
    let _turn = backups.keys_turn.lock();
    let keep = backups.settings.backup.keep as usize;
    backups.places()?.rotate(id, &cluster.ownership(), keep, &cluster.journals_to_keep())
}

/// Stores the state, the audit and the models that the store lacks or has corrupted. Returns the manifest without members.
fn write_state(cluster: &Records, id: String, mut prepared: PreparedBackup) -> Step<Manifest> {
    let backups = &cluster.backups;
    let places = backups.places()?;
    let scratch = backups.scratch()?;

    for hash in &prepared.hashes {
        let path = scratch.0.join("model");
        let mut file = BufWriter::new(File::create(&path)?);
        verdict_cluster::archive::pack_folder(&mut file, &prepared.store.list(hash)?)?;
        file.flush()?;

        let stored = scratch.0.join("stored");
        let is_stored = match places.data.get_to_file(&model_object(hash), &stored) {
            Err(StoreError::Absent(_)) => false,
            Err(error) => return Err(error.into()),
            Ok(()) => is_same_content(File::open(&stored)?, File::open(&path)?)?,
        };
        if !is_stored {
            places.data.put_file(&model_object(hash), &path)?;
        }
    }

    let after_last = places.manifests()?.first().map(|last| last.position().saturating_add(1));
    let mut state = Vec::new();
    std::io::copy(&mut prepared.state, &mut state)?;
    let mut audit = Vec::new();
    for (name, path) in &prepared.audit {
        audit.push(places.put_sealed(&id, &format!("audit/{name}"), std::fs::read(path)?)?);
    }
    Ok(Manifest {
        format: FORMAT,
        order: after_last.max(time_of(&id).map(|date| date.0)),
        cluster_id: prepared.info.cluster_id,
        lineage: lineage(cluster),
        revision: prepared.info.revision,
        // It has the key of units, and lists may name units.
        state: places.put_sealed(&id, "state", state)?,
        audit,
        models: prepared.hashes,
        members: Vec::new(),
        elsewhere: Vec::new(),
        id,
    })
}

/// Compares two streams of any size, which costs far less than their hashes.
fn is_same_content(mut first: impl Read, mut second: impl Read) -> std::io::Result<bool> {
    let next_block = |source: &mut dyn Read| {
        let mut block = Vec::with_capacity(1 << 16);
        Read::take(source, 1 << 16).read_to_end(&mut block)?;
        std::io::Result::Ok(block)
    };

    loop {
        let block = next_block(&mut first)?;
        if block != next_block(&mut second)? {
            return Ok(false);
        }
        if block.is_empty() {
            return Ok(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::is_same_content;

    #[test]
    fn a_changed_or_shorter_or_longer_model_differs() {
        let model = vec![7_u8; 1 << 17];
        let is_same = |other: &[u8]| is_same_content(model.as_slice(), other).unwrap();
        let mut changed = model.clone();
        changed[100_000] = 8;

        assert!(is_same(&model));
        assert!(!is_same(&changed));
        assert!(!is_same(&model[..1 << 16]));
        assert!(!is_same(&model.repeat(2)));
    }
}
