//! A member's part of a backup, and the topic by which the leader asks for it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Read};
use std::path::Path;

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::journals::JOURNALS_SINCE;
use verdict_actors::outbox::OutboxEntry;
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{OlderForm, Senders, Topic};
use verdict_config::Code;
use verdict_journal::{FileKind, Journal, JournalFile, JournalId, JournalRole, Place};
use verdict_store::journal_object;

use super::places::{Item, JournalPart, MemberPart, Places, Step, hash_file, path_in, time_of};
use super::shared::blocking;
use crate::Records;
use crate::handle::Incoming;

const CHECKPOINT: &str = "windows.checkpoint";
/// The erasures that a copy has and its owner may have missed.
const COPY_ERASURES: &str = "erasures";
/// Attempts to link a journal's files while its upkeep replaces them.
const ATTEMPTS_MAX: usize = 8;

/// The request for a part of a backup. The response says whether the part is in the store.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PartRequest {
    pub id: String,
    /// The journals to write. Without any, the member writes its rows and its outbox.
    pub journals: Vec<JournalId>,
}

impl PartRequest {
    /// Returns the object with the [`MemberPart`] of a member.
    pub fn object(&self, member: u64) -> String {
        let part = if self.journals.is_empty() { "rows" } else { "journals" };
        format!("backups/{}/members/{member}/{part}.json", self.id)
    }
}

impl OlderForm for PartRequest {}

impl Topic for PartRequest {
    type Feature = Records;
    const NAME: &'static str = "backup_parts";
    const VERSION: u16 = 1;
    const SINCE: u16 = JOURNALS_SINCE;
    type Response = bool;

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<bool, ClusterError> {
        incoming.cluster.poll_part(incoming.runtime, &self)
    }
}

impl Records {
    /// Begins a part unless another one is being written. Returns whether it is done.
    pub(crate) fn poll_part(
        &self,
        runtime: &Handle,
        request: &PartRequest,
    ) -> Result<bool, ClusterError> {
        let failed = |detail: &str| ClusterError::new(Code::StorageFailed, detail, false);
        time_of(&request.id).ok_or_else(|| failed("the id of the backup is invalid"))?;
        let (object, mut task) = (request.object(self.node_id()), self.backups.part.lock());
        match &*task {
            Some((_, None)) => return Ok(false),
            Some((known, Some(result))) if *known == object => {
                return result.as_ref().map(|()| true).map_err(|detail| failed(detail));
            }
            _ => *task = Some((object.clone(), None)),
        }
        let (cluster, handle, request) = (self.clone(), runtime.clone(), request.clone());
        runtime.spawn_background("backup", async move {
            let result = write_part(&cluster, &handle, request).await;
            let result = Some(result.map_err(|error| error.to_string()));
            *cluster.backups.part.lock() = Some((object, result));
        });
        Ok(false)
    }
}

async fn write_part(cluster: &Records, runtime: &Handle, request: PartRequest) -> Step<()> {
    let mut journals = Vec::new();
    for journal in &request.journals {
        journals.push(runtime.journals().open(*journal).await?.journals().current());
    }
    let node = cluster.clone();
    let writing = blocking(move || {
        let (backups, id, node_id) = (&node.backups, &request.id, node.node_id());
        let places = backups.places()?;
        let mut part = MemberPart { node_id, journals: Vec::new(), rows: Vec::new(), outbox: None };
        if !journals.is_empty() {
            // First, so that an outcome that is being delivered is not missing in both.
            part.outbox = write_outbox(&node, id)?;
        }
        for journal in &journals {
            part.journals.push(write_journal(places, id, journal, &backups.scratch()?.0)?);
        }
        if journals.is_empty() {
            let scratch = backups.scratch()?;
            for (folder, home) in node.experiments.homes_with_rows() {
                let path = scratch.0.join("rows");
                home.export_rows(&mut BufWriter::new(File::create(&path)?))?;
                let object = format!("backups/{id}/members/{node_id}/{folder}.rows");
                part.rows.push(places.put_file(&folder, object, &path)?);
            }
        }
        Ok(places.data.put(&request.object(node_id), &serde_json::to_vec(&part)?)?)
    });
    writing.await?;
    // The rows come after all journals, so they have every event of these.
    cluster.experiments.deliver_rows(runtime).await;
    Ok(())
}

/// Stores the waiting outcomes. Waiting erasures have their notes.
fn write_outbox(cluster: &Records, id: &str) -> Step<Option<Item>> {
    let mut waiting = BTreeMap::new();
    for node_id in cluster.outbox().nodes() {
        let entries = cluster.outbox().next(node_id, usize::MAX, u64::MAX)?;
        let entries = entries.into_iter().map(|(_, entry)| entry);
        let outcomes = entries.filter(|entry| matches!(entry, OutboxEntry::Outcome(_)));
        waiting.insert(node_id, outcomes.collect::<Vec<_>>());
    }
    if waiting.values().all(Vec::is_empty) {
        return Ok(None);
    }
    let name = format!("members/{}/outbox", cluster.node_id());
    cluster.backups.places()?.put_sealed(id, &name, serde_json::to_vec(&waiting)?).map(Some)
}

/// Links the files of one instant into a folder, where no upkeep deletes them.
fn link_files(journal: &Journal, folder: &Path) -> Step<(Place, Vec<JournalFile>)> {
    let link = |name: &str| -> Step<()> {
        let (from, to) = (journal.folder().join(name), path_in(folder, name)?);
        let _ = std::fs::remove_file(&to);
        Ok(std::fs::hard_link(&from, &to).or_else(|_| std::fs::copy(&from, &to).map(drop))?)
    };
    let read_position = |folder: &Path| -> Step<Vec<u8>> {
        let mut head = Vec::new();
        File::open(folder.join(CHECKPOINT))?.take(48).read_to_end(&mut head)?;
        Ok(head)
    };
    let is_own = journal.role() == JournalRole::Own;
    if is_own {
        journal.checkpoint_windows()?;
        link(CHECKPOINT)?;
    }
    let mut end = journal.places().end;
    if journal.role() == JournalRole::Copy {
        // Its last segment is the overlay.
        end = Place::new(end.segment(), 0);
    }
    let mut files = journal.files(end)?;
    files.retain(|file| file.kind != FileKind::Growing || file.bytes > 0);
    if journal.folder().join(COPY_ERASURES).exists() {
        let name = COPY_ERASURES.to_owned();
        files.push(JournalFile { name, bytes: 0, kind: FileKind::State });
    }
    // A compaction drops window events, and first writes a checkpoint that has them.
    if is_own && read_position(folder)? != read_position(journal.folder())? {
        return Err("the windows change too fast".into());
    }
    files.iter().filter(|it| it.kind != FileKind::Evicted).try_for_each(|it| link(&it.name))?;
    if is_own {
        files.push(JournalFile { name: CHECKPOINT.to_owned(), bytes: 0, kind: FileKind::State });
    }
    Ok((end, files))
}

fn write_journal(places: &Places, id: &str, journal: &Journal, folder: &Path) -> Step<JournalPart> {
    let mut linked = link_files(journal, folder);
    for _ in 1..ATTEMPTS_MAX {
        linked = linked.or_else(|_| link_files(journal, folder));
    }
    let ((end, files), journal_id) = (linked?, journal.id());
    let shared = files.iter().filter(|it| matches!(it.kind, FileKind::Fixed | FileKind::Evicted));
    let pin: String = shared.flat_map(|file| [&file.name, "\n"]).collect();
    places.data.put(&format!("pins/{journal_id}/{id}"), pin.as_bytes())?;
    let stored = places.data.list(&journal_object(journal_id, ""))?;
    let stored: BTreeMap<_, _> = stored.into_iter().map(|it| (it.name, it.bytes)).collect();
    let (mut keys, mut items, mut evicted) = (Vec::new(), Vec::new(), Vec::new());
    for JournalFile { name, bytes, kind } in files {
        let (path, object) = (folder.join(&name), journal_object(journal_id, &name));
        let is_stored = stored.get(&object) == Some(&bytes);
        let item = Item { name: name.clone(), object, bytes, sha256: None, key: None };
        match kind {
            FileKind::Evicted if is_stored => evicted.push(item),
            FileKind::Evicted => return Err(format!("the store lacks {}", item.object).into()),
            FileKind::Fixed if is_stored => {
                items.push(Item { sha256: Some(hash_file(&path)?), ..item });
            }
            FileKind::Fixed => items.push(places.put_file(&name, item.object, &path)?),
            FileKind::Key => {
                let object = format!("keys/{id}/{journal_id}/{}", name.trim_start_matches("keys/"));
                let stored = places.put_file(&name, object, &path)?;
                let is_units = name == "keys/units";
                keys.push(if is_units { Item { bytes, sha256: None, ..stored } } else { stored });
            }
            FileKind::State | FileKind::Growing => {
                let length = if kind == FileKind::Growing { bytes } else { u64::MAX };
                let mut content = Vec::new();
                File::open(&path)?.take(length).read_to_end(&mut content)?;
                let object = format!("backups/{id}/journals/{journal_id}/{name}");
                items.push(places.put(&name, object, &content)?);
            }
        }
    }
    // A compaction may delete an index during the count. Expiry only lowers the count.
    let count = || journal.inspect(end, false);
    Ok(JournalPart {
        id: journal_id,
        end,
        contents: count().or_else(|_| count()).or_else(|_| count())?,
        has_windows: journal.role() == JournalRole::Own,
        limited: journal.limited_flows(),
        keys,
        files: items,
        evicted,
    })
}
