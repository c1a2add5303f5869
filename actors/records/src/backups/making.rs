//! The leader's work on a new backup: the state, the parts of all members, and the manifest.

use std::collections::BTreeMap;
use std::io::{BufWriter, Write};
use std::time::Duration;

use futures::future::try_join_all;
use verdict_actors::Handle;
use verdict_actors::journals::JOURNALS_SINCE;
use verdict_cluster::journals::sources;
use verdict_config::model::sha256_hex;
use verdict_consensus::Log;
use verdict_journal::{JournalId, JournalRole};
use verdict_store::StoreError;
use verdict_supervision::clock::now;

use super::newest::{Found, Listed, Newest};
use super::part::PartRequest;
use super::places::{FORMAT, Manifest, MemberPart, Step, manifest_object, model_object};
use super::places::{hash_file, time_of};
use super::shared::blocking;
use crate::Records;
use crate::recovery::PreparedBackup;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time after which the part of a member counts as stuck.
const PART_TIMEOUT: Duration = Duration::from_secs(12 * 3_600);
/// Failed polls in a row after which a member counts as away.
const FAILURES_MAX: u32 = 5;

/// Returns a fingerprint of the key of units, which a restore keeps.
pub(crate) fn lineage(cluster: &Records) -> String {
    let key = cluster.log().unit_key().unwrap_or_default();
    sha256_hex(&[b"backup lineage", &key[..]].concat())
}

/// Makes a backup, and deletes the oldest ones.
pub(crate) async fn make(cluster: &Records, runtime: &Handle, id: &str) -> Step<()> {
    let backups = &cluster.backups;
    if cluster.log().command_version() < JOURNALS_SINCE {
        let text = format!("a backup to the store needs version {JOURNALS_SINCE} of the cluster");
        return Err(format!("{text}: finish the upgrade, or name a FILE").into());
    }
    let mut sources = sources(Some(cluster), runtime).await;
    // The part of an owner that responds waits for its repairs.
    let copies = || sources.found.iter().filter(|source| source.role == JournalRole::Copy);
    sources.uncovered.retain(|node| {
        sources.silent.contains(node) || copies().any(|it| it.owner == *node && !it.is_complete)
    });
    if !sources.uncovered.is_empty() {
        let text = format!("the nodes {:?} are away without a whole copy", sources.uncovered);
        return Err(format!("{text}: start them, or remove them from the cluster").into());
    }
    let known_losses = cluster.list_losses().losses;
    rotate(cluster, id).await?;
    backups.set_step("writing the state and the models");
    let prepared = cluster.prepare_backup(&backups.data_dir(), runtime.models().blobs()).await?;
    let (leader, own_id) = (cluster.clone(), id.to_owned());
    let mut manifest = blocking(move || write_state(&leader, own_id, prepared)).await?;

    let mut journals: BTreeMap<u64, Vec<JournalId>> = BTreeMap::new();
    sources.found.iter().for_each(|it| journals.entry(it.member).or_default().push(it.journal));
    let rows = journals.keys().map(|member| (*member, Vec::new())).collect();
    for (step, parts) in [("writing the journals", journals), ("writing the rows", rows)] {
        backups.set_step(step);
        let mut asking = Vec::new();
        for (member, journals) in parts {
            asking.push(fetch_part(
                cluster,
                runtime,
                member,
                PartRequest { id: id.into(), journals },
            ));
        }
        manifest.members.extend(try_join_all(asking).await?);
    }
    manifest.members.sort_by_key(|member| member.node_id != cluster.node_id());
    // Rotation would take this backup for one from before the loss.
    let mut losses = cluster.list_losses().losses.into_iter().filter(|loss| loss.certain);
    if let Some(loss) = losses.find(|loss| known_losses.iter().all(|known| known.id != loss.id)) {
        let text = format!("node {} has lost records ({})", loss.node_id, loss.part);
        return Err(format!("{text}: see `verdict admin losses`, and try again").into());
    }

    let leader = cluster.clone();
    let finishing = blocking(move || {
        let places = leader.backups.places()?;
        let keys = places.keys.list(&format!("keys/{}/", manifest.id))?;
        // A rotation by another cluster would have deleted the key of the state first.
        let of_journals = manifest.journals().flat_map(|journal| &journal.keys);
        let mut needed = of_journals.chain(manifest.state.key.as_deref());
        if let Some(key) = needed.find(|key| !keys.iter().any(|it| it.name == key.object)) {
            return Err(format!("{} is absent: give all nodes one backup.keys", key.object).into());
        }
        Ok(places.data.put(&manifest_object(&manifest.id), &serde_json::to_vec(&manifest)?)?)
    });
    finishing.await?;
    if let Err(error) = rotate(cluster, id).await {
        tracing::warn!(%error, "old backups are not deleted yet: check the store");
    }
    // After a failure, the next look finds the backup.
    let _ = look(cluster).await;
    Ok(())
}

/// Looks at the store, and notes what it finds.
pub(crate) async fn look(cluster: &Records) -> Step<()> {
    let cluster = cluster.clone();
    let looking = blocking(move || {
        let (backups, lineage) = (&cluster.backups, lineage(&cluster));
        let (places, mut listed) = (backups.places()?, backups.listed.lock());
        let complete = places.complete_ids()?;
        if complete != listed.complete || lineage != listed.lineage {
            let own = places.manifests()?.into_iter().filter(|it| it.lineage == lineage);
            let own = own.map(|manifest| manifest.id).collect();
            *listed = Listed { complete, own, lineage };
        }
        let results = places.results()?;
        let verification = listed.own.iter().find_map(|id| results.last(id).transpose());
        let verification = verification.transpose()?;
        let mut found = backups.found.lock();
        let newest = listed.own.first().map(|id| {
            let known = found.newest.clone().filter(|known| known.id == *id);
            known.unwrap_or_else(|| Newest::new(id, now()))
        });
        *found = Found { newest, verification };
        Ok(())
    });
    looking.await
}

async fn rotate(cluster: &Records, id: &str) -> Step<()> {
    let (cluster, id) = (cluster.clone(), id.to_owned());
    let rotating = blocking(move || {
        let backups = &cluster.backups;
        let _turn = backups.keys_turn.lock();
        let (keep, journals) = (backups.settings.backup.keep as usize, cluster.journals_to_keep());
        backups.places()?.rotate(&id, &lineage(&cluster), keep, &journals)
    });
    rotating.await
}

/// Stores the state, the audit and the models that the store lacks or has corrupted. Returns the manifest without members.
fn write_state(cluster: &Records, id: String, mut prepared: PreparedBackup) -> Step<Manifest> {
    let backups = &cluster.backups;
    let (places, scratch) = (backups.places()?, backups.scratch()?);
    for hash in &prepared.hashes {
        let (path, stored) = (scratch.0.join("model"), scratch.0.join("stored"));
        let mut file = BufWriter::new(std::fs::File::create(&path)?);
        verdict_cluster::archive::pack_folder(&mut file, &prepared.store.list(hash)?)?;
        file.flush()?;
        let is_stored = match places.data.get_to_file(&model_object(hash), &stored) {
            Err(StoreError::Absent(_)) => false,
            Err(error) => return Err(error.into()),
            Ok(()) => hash_file(&stored)? == hash_file(&path)?,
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
        id,
    })
}

/// Waits until a member has written a part, and reads its description from the leader's store.
async fn fetch_part(
    cluster: &Records,
    runtime: &Handle,
    member: u64,
    request: PartRequest,
) -> Step<MemberPart> {
    let (deadline, mut failures) = (tokio::time::Instant::now() + PART_TIMEOUT, 0);
    loop {
        let polled = match member == cluster.node_id() {
            true => cluster.poll_part(runtime, &request),
            false => cluster.request(member, &request).await,
        };
        match polled {
            Ok(true) => break,
            Ok(false) if tokio::time::Instant::now() < deadline => failures = 0,
            Ok(false) => return Err(format!("node {member} does not finish its part").into()),
            Err(error) if error.retryable && failures < FAILURES_MAX => failures += 1,
            Err(error) => return Err(format!("node {member}: {error}").into()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let store = cluster.backups.places()?.data.clone();
    let reading = blocking(move || match store.get(&request.object(member), None) {
        Err(StoreError::Absent(_)) => {
            Err(format!("node {member} writes to another store: give all nodes one archive").into())
        }
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    });
    reading.await
}
