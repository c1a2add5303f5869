//! The audit's files across the cluster: reading, fetching, checking, and backups.

use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::join_all;
use verdict_api::{AuditCheck, MemberAudit};
use verdict_config::Code;
use verdict_consensus::audit::{Chain, Entry};
use verdict_consensus::peers::PEER_FRAME_BYTES_MAX;
use verdict_consensus::{BackupInfo, Catalogue, ContentHash, HistoryPage, HistoryQuery, Log};

use super::{AuditRequest, AuditResponse, chain, chain_with, disk_error, on_disk};
use crate::audit_store::{
    AuditStore, FILE_ENTRIES, corrupted_line, file_name, file_start, file_starts, start_of_name,
    write_file,
};
use crate::{Cluster, ClusterError};

/// The most entries that one request checks, so that it ends within its timeout.
pub(super) const CHECKED_MAX: u64 = 32 * FILE_ENTRIES;
/// The entries after which a search of the history returns a page.
const SCANNED_MAX: usize = 10_000;

pub(super) fn members(cluster: &Cluster) -> Vec<u64> {
    cluster.log().members().members.iter().map(|member| member.node_id).collect()
}

fn lost(start: u64) -> ClusterError {
    let detail = format!(
        "this node has no intact audit/{} yet, and gets none from the others: run `verdict admin log \
         --verify`",
        file_name(start)
    );
    ClusterError::new(Code::StateDamaged, detail, true)
}

/// Gets a file from the first member that has it with the last hash `head`.
async fn fetch(
    cluster: &Cluster,
    start: u64,
    head: Option<ContentHash>,
) -> Result<Vec<u8>, ClusterError> {
    let head = head.ok_or_else(|| lost(start))?;
    for member in members(cluster).into_iter().filter(|member| *member != cluster.node_id()) {
        if let Ok(AuditResponse::File(bytes)) =
            cluster.request(member, &AuditRequest::File(start)).await
            && corrupted_line(&bytes, Some(head)).is_none()
        {
            return Ok(bytes.into_vec());
        }
    }
    Err(lost(start))
}

/// Brings this node's files up to the chain. It fetches the missing ones of `wanted` positions, newest
/// first, because each file proves the one before it. A file that nobody has stays missing.
pub(super) async fn complete(
    cluster: &Cluster,
    chain: &Chain,
    wanted: Range<u64>,
) -> Result<(), ClusterError> {
    let known = chain.clone();
    let missing = on_disk(cluster, move |store| store.update(&known)).await?.map_err(disk_error)?;
    for start in missing.into_iter().filter(|start| wanted.contains(start)) {
        let known = chain.clone();
        let head = on_disk(cluster, move |store| store.head_of(&known, start)).await?;
        if let Ok(bytes) = fetch(cluster, start, head).await {
            on_disk(cluster, move |store| store.write(start, &bytes)).await?.map_err(disk_error)?;
        }
    }
    Ok(())
}

/// Returns the entries before `end` that are in the same file as the last of them, oldest first. The
/// file of another member stands in for a corrupted one.
///
/// # Errors
/// No member has the file intact.
pub async fn entries_before(
    cluster: &Cluster,
    chain: &Chain,
    end: u64,
) -> Result<Vec<Entry>, ClusterError> {
    let start = file_start(end.saturating_sub(1));
    let bytes = if start >= chain.stored() {
        chain.lines(start..end).into_bytes()
    } else {
        let known = chain.clone();
        let read = move |store: &AuditStore| {
            let head = store.head_of(&known, start);
            store.read(start).ok().filter(|it| corrupted_line(it, head).is_none()).ok_or(head)
        };
        match on_disk(cluster, read).await? {
            Ok(bytes) => bytes,
            Err(head) => fetch(cluster, start, head).await?,
        }
    };
    let parse = move |_: &AuditStore| {
        let entries = serde_json::Deserializer::from_slice(&bytes).into_iter::<Entry>();
        entries.take((end - start) as usize).collect::<Result<Vec<_>, _>>()
    };
    on_disk(cluster, parse).await?.map_err(|_| lost(start))
}

/// Continues the last page of the history with the changes that only the audit has.
///
/// # Errors
/// A file is lost, and the page would not advance without it.
pub async fn older_history(
    cluster: &Cluster,
    catalogue: &Catalogue,
    query: &HistoryQuery,
    page: &mut HistoryPage,
) -> Result<(), ClusterError> {
    let Some((chain, oldest)) = catalogue.audit().zip(catalogue.history_start(query.kind)) else {
        return Ok(());
    };
    // Before that place the history lacks blocks, so the audit supplies the entries.
    let next = HistoryQuery { cursor: page.next.clone(), ..HistoryQuery::default() }.before();
    if next.is_none_or(|next| next < oldest) {
        page.entries.retain(|entry| entry.head.revision >= oldest.0);
        page.next = None;
    }
    // The history is complete if it begins with the first revision.
    if page.next.is_some() || oldest == (1, 0) {
        return Ok(());
    }
    let mut last = query.before().map_or(oldest, |before| before.min(oldest));
    let searching = async {
        let mut end = end_before(cluster, chain, last).await?;
        let mut scanned = 0;
        while end > chain.first {
            for entry in entries_before(cluster, chain, end).await?.iter().rev() {
                scanned += 1;
                let Some(change) = entry.to_change().filter(|_| entry.key() < last) else {
                    continue;
                };
                if page.entries.len() >= query.limit {
                    return Ok(true);
                }
                last = entry.key();
                if query.matches(&change) {
                    let with_values = catalogue.history_entry(last).cloned();
                    page.entries.push(with_values.unwrap_or_else(|| Arc::new(change)));
                }
                if scanned >= SCANNED_MAX {
                    return Ok(true);
                }
            }
            end = file_start(end - 1);
        }
        Ok::<_, ClusterError>(false)
    };
    let searched = searching.await;
    // The caller gets what was found, and the error with the next page.
    let has_more = searched.or_else(|error| match query.before() == Some(last) {
        true => Err(error),
        false => Ok(true),
    })?;
    page.next = has_more.then(|| HistoryQuery::cursor_of(last));
    Ok(())
}

/// Returns the end of the newest file that has an entry before a place of the history.
async fn end_before(
    cluster: &Cluster,
    chain: &Chain,
    key: (u64, u32),
) -> Result<u64, ClusterError> {
    let (mut low, mut high) = (chain.first / FILE_ENTRIES, chain.end.div_ceil(FILE_ENTRIES));
    while low < high {
        let middle = low.midpoint(high);
        // A lost file counts as older, so that only a search that reaches it fails.
        let first = entries_before(cluster, chain, middle * FILE_ENTRIES + 1).await;
        if first.unwrap_or_default().iter().all(|entry| entry.key() < key) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(chain.end.min(low * FILE_ENTRIES))
}

pub(super) async fn status(cluster: &Cluster) -> Result<AuditResponse, ClusterError> {
    let chain = chain(cluster).await?;
    let find = move |store: &AuditStore| {
        let open = file_start(chain.end);
        let mut starts = file_starts(chain.stored(), open);
        let stored = starts.find(|start| store.check(&chain, *start).is_some()).unwrap_or(open);
        AuditResponse::Status { stored, keep_days: store.settings.keep_days }
    };
    on_disk(cluster, find).await
}

/// Checks this node's files that begin in a range of positions.
pub(super) async fn check(
    cluster: &Cluster,
    range: Range<u64>,
    end: u64,
) -> Result<AuditResponse, ClusterError> {
    let chain = chain_with(cluster, end).await.unwrap_or_default();
    let from = range.start.max(chain.first).max(range.end.saturating_sub(CHECKED_MAX));
    // Entries that came after the request began may have moved the newest file.
    let newest = (range.end > end).then_some(file_start(chain.end));
    let to = range.end.min(file_start(chain.end));
    // A file that cannot be written is reported as missing.
    let _ = complete(cluster, &chain, file_start(from)..to).await;
    let node_id = cluster.node_id();
    let check = move |store: &AuditStore| {
        let starts = file_starts(from, to).chain(newest);
        let faults = starts.filter_map(|start| store.check(&chain, start)).collect();
        let head = chain.head_at(end).map(|head| head.to_hex());
        MemberAudit { node_id, head, faults, not_checked: None }
    };
    Ok(AuditResponse::Checked(on_disk(cluster, check).await?))
}

/// Lets every member check a page of its files, from the newest or from a position on backwards.
///
/// # Errors
/// Those of [`chain`].
pub async fn check_members(
    cluster: &Cluster,
    before: Option<u64>,
) -> Result<AuditCheck, ClusterError> {
    let Chain { first, end, head, .. } = chain(cluster).await?;
    let newest = file_start(end) + FILE_ENTRIES;
    let to = before.map_or(newest, |before| file_start(before).min(newest));
    let from = to.saturating_sub(CHECKED_MAX).max(first);
    let asking = members(cluster).into_iter().map(|node_id| async move {
        let error = match (AuditRequest::Check { from, to, end }).send(cluster, node_id).await {
            Ok(AuditResponse::Checked(found)) => return MemberAudit { node_id, ..found },
            Ok(_) => ClusterError::unexpected_response(),
            Err(error) => error,
        };
        MemberAudit { node_id, head: None, faults: Vec::new(), not_checked: Some(error.detail) }
    });
    let (members, next) = (join_all(asking).await, (from > first).then_some(from));
    Ok(AuditCheck { first, end, head: head.to_hex(), members, next })
}

/// Lists the files that a backup needs beside its state, each with its name for [`restore_file`].
/// They never change. The state has the newer entries.
///
/// # Errors
/// The disk failed.
pub async fn backup_files(
    cluster: &Cluster,
    state: &BackupInfo,
) -> Result<Vec<(String, PathBuf)>, ClusterError> {
    let Some(chain) = cluster.log().catalogue().audit().cloned() else { return Ok(Vec::new()) };
    let (first, end) = (chain.first, state.audit_stored);
    if first >= end {
        return Ok(Vec::new());
    }
    complete(cluster, &chain, first..end).await?;
    let list = move |store: &AuditStore| {
        let file = |start| (file_name(start), store.folder.join(file_name(start)));
        let (files, missing): (Vec<_>, Vec<_>) =
            file_starts(first, end).map(file).partition(|(_, path)| path.exists());
        if let Some((file, _)) = missing.first() {
            tracing::error!(file, files = missing.len(), "a backup lacks lost files of the audit");
        }
        files
    };
    on_disk(cluster, list).await
}

/// Puts a file of [`backup_files`] into a new state folder. This call blocks.
///
/// # Errors
/// The name is not that of such a file, or the disk failed.
pub fn restore_file(data_dir: &Path, name: &str, content: &mut dyn Read) -> io::Result<()> {
    let (mut bytes, limit) = (Vec::new(), 64 * PEER_FRAME_BYTES_MAX as u64);
    start_of_name(name).ok_or_else(|| io::Error::other(format!("{name:?} is no audit file")))?;
    content.take(limit).read_to_end(&mut bytes)?;
    write_file(&data_dir.join("audit"), name, &bytes)
}
