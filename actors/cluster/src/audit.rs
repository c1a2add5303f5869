//! The audit of the cluster: accesses on their way into the chain, and the chain in the members' files.
//!
//! ```text
//!   access ─> waits on the node ─> leader ─┐
//!   change ────────────────────────────────┴─> chain in the state ─> files on every member
//! ```

mod files;
pub(crate) mod upkeep;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::time::Instant;
use verdict_actors::Handle;
use verdict_api::MemberAudit;
use verdict_config::Code;
use verdict_consensus::audit::{AuditCommand, Chain, ReportedAccess};
use verdict_consensus::{Author, Log, ProposeError};
use verdict_supervision::{clock, spawn};

pub use files::{backup_files, check_members, entries_before, older_history, restore_file};

use crate::audit_store::AuditStore;
use crate::keys::Caller;
use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError};

/// The time in which equal accesses, such as the pages of an export, share one entry.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
const RECENT_MAX: usize = 1_024;
/// The most accesses that wait on a node, and the most entries in the state before they must wait.
const WAITING_MAX: usize = 100_000;
const REPORT_ACCESSES_MAX: usize = 500;
const TEXT_CHARS_MAX: usize = 256;

/// An access that the audit keeps. A subject never has a unit or a sensitive value in clear text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    /// A read that may show sensitive values.
    SensitiveRead {
        /// What was read.
        subject: String,
    },
    /// An export.
    Export {
        /// What was exported.
        subject: String,
    },
    /// A backup.
    Backup {
        /// What the backup has, or where it goes.
        subject: String,
    },
    /// The erasure of a unit.
    Erasure {
        /// The unit by its keyed hash.
        subject: String,
    },
    /// An operator's acceptance of lost records.
    LossAccepted {
        /// The loss, and the operator's reason.
        subject: String,
    },
    /// A hit was dismissed, a dismissal was taken back, or the monitoring of a unit was ended.
    Screening {
        /// The step, with its case or the hash of its unit.
        subject: String,
    },
}

/// Records the access of a person. It needs no leader: the access waits on this node's disk.
///
/// # Errors
/// Too many accesses wait. The caller must then refuse the access.
pub async fn record_access(
    cluster: Option<&Cluster>,
    runtime: &Handle,
    caller: &Caller,
    access: Access,
) -> Result<(), ClusterError> {
    let Some(cluster) = cluster else { return Ok(()) };
    record(cluster, runtime, caller.author(), access).await
}

/// Records an access that this node makes by itself.
///
/// # Errors
/// Those of [`record_access`].
pub async fn record_own_access(
    cluster: &Cluster,
    runtime: &Handle,
    access: Access,
) -> Result<(), ClusterError> {
    record(cluster, runtime, Author::named(format!("node:{}", cluster.node_id())), access).await
}

async fn record(
    cluster: &Cluster,
    runtime: &Handle,
    author: Author,
    access: Access,
) -> Result<(), ClusterError> {
    let (op, subject, has_pages) = match access {
        Access::SensitiveRead { subject } => ("sensitive_read", subject, true),
        Access::Export { subject } => ("export", subject, true),
        Access::Backup { subject } => ("backup", subject, false),
        Access::Erasure { subject } => ("erasure", subject, false),
        Access::Screening { subject } => ("screening", subject, false),
        Access::LossAccepted { subject } => ("loss_accepted", subject, false),
    };
    let (store, Author { name, address, .. }) = (&cluster.inner.audit, author);
    let repeated = format!("{name:?} {address:?} {op} {subject}");
    let last = store.recent.lock().get(&repeated).copied();
    if has_pages && last.is_some_and(|at| at.elapsed() < REPEAT_INTERVAL) {
        return Ok(());
    }
    let id = ulid::Ulid::generate().to_string();
    let access =
        ReportedAccess { id, at: clock::now(), author: name, address, op: op.to_owned(), subject };
    let add = move |store: &AuditStore| {
        let has_room = store.waiting.lock().len() < WAITING_MAX;
        has_room.then(|| store.add_waiting(shortened(access)))
    };
    let Some(written) = on_disk(cluster, add).await? else {
        let detail =
            format!("{WAITING_MAX} accesses wait for the audit: give the cluster a leader");
        return Err(ClusterError::new(Code::Overloaded, detail, true));
    };
    // A full disk must not stop reads. The access still reaches the log from memory.
    let trouble = written.err().map(|error| format!("accesses wait in memory only: {error}"));
    runtime.journals().set_trouble("audit_unwritten", trouble);
    store.accessed.notify_one();
    let mut recent = store.recent.lock();
    if recent.len() >= RECENT_MAX {
        recent.clear();
    }
    recent.insert(repeated, Instant::now());
    Ok(())
}

/// Writes the waiting accesses again, because a full disk has left some in memory only.
///
/// # Errors
/// The disk refuses.
pub async fn save_waiting(cluster: &Cluster) -> Result<(), ClusterError> {
    on_disk(cluster, |store| store.remove_waiting(0)).await?.map_err(disk_error)
}

/// Bounds the texts of an access, and keeps them from controlling a terminal.
fn shortened(mut access: ReportedAccess) -> ReportedAccess {
    let ReportedAccess { id, author, address, op, subject, .. } = &mut access;
    for text in [id, author, op, subject].into_iter().chain(address) {
        *text = text.chars().filter(|it| !it.is_control()).take(TEXT_CHARS_MAX).collect();
    }
    access
}

async fn on_disk<T: Send + 'static>(
    cluster: &Cluster,
    work: impl FnOnce(&AuditStore) -> T + Send + 'static,
) -> Result<T, ClusterError> {
    let store = Arc::clone(&cluster.inner.audit);
    let done = spawn::blocking("audit", move || work(&store)).await;
    done.map_err(|error| ClusterError::new(Code::Internal, error.to_string(), true))
}

fn disk_error(error: std::io::Error) -> ClusterError {
    ClusterError::new(Code::StorageFailed, format!("the audit cannot be written: {error}"), true)
}

/// Returns the chain. It waits briefly for the leader of a new cluster to begin it.
///
/// # Errors
/// No leader has begun it.
pub async fn chain(cluster: &Cluster) -> Result<Chain, ClusterError> {
    chain_with(cluster, 0).await.ok_or_else(|| ProposeError::NoLeader.into())
}

/// Returns the chain once it has `end` entries, or as it is after two seconds.
async fn chain_with(cluster: &Cluster, end: u64) -> Option<Chain> {
    let deadline = Instant::now() + Duration::from_secs(2);
    loop {
        let chain = cluster.log().catalogue().audit().cloned();
        if chain.as_ref().is_some_and(|chain| chain.end >= end) || Instant::now() >= deadline {
            return chain;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The requests about the audit. Every member has the same entries, so they need no proof of a person.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum AuditRequest {
    /// Appends the sender's oldest waiting accesses. Only the leader can.
    Report(Vec<ReportedAccess>),
    /// Returns the complete file that begins at a position.
    File(u64),
    /// Returns how far the files reach, and for how long the member wants to keep them.
    Status,
    /// Checks the files of the positions `from..to`, and returns the head at `end` entries.
    Check { from: u64, to: u64, end: u64 },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum AuditResponse {
    Done,
    File(ByteBuf),
    Status { stored: u64, keep_days: u64 },
    Checked(MemberAudit),
}

impl Topic for AuditRequest {
    type Feature = Cluster;
    const NAME: &'static str = "audit";
    type Response = AuditResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<AuditResponse, ClusterError> {
        self.serve(incoming.cluster, incoming.from).await
    }
}

impl AuditRequest {
    /// Sends the request to a member, which may be this node.
    async fn send(self, cluster: &Cluster, member: u64) -> Result<AuditResponse, ClusterError> {
        if member == cluster.node_id() {
            return self.serve(cluster, member).await;
        }
        cluster.request(member, &self).await
    }

    async fn serve(self, cluster: &Cluster, sender: u64) -> Result<AuditResponse, ClusterError> {
        match self {
            Self::Report(accesses) => {
                let catalogue = cluster.log().catalogue();
                let held = catalogue.audit().map_or(0, |chain| chain.end - chain.stored());
                if accesses.len() > REPORT_ACCESSES_MAX || held > WAITING_MAX as u64 {
                    let detail = "the audit takes no more accesses now";
                    return Err(ClusterError::new(Code::Overloaded, detail, true));
                }
                // A time in the future would keep a file from expiring.
                let now = clock::now();
                let bounded =
                    |it: ReportedAccess| shortened(ReportedAccess { at: it.at.min(now), ..it });
                let accesses = accesses.into_iter().map(bounded).collect();
                cluster.log().write_audit(AuditCommand::Accesses(sender, accesses)).await?;
                Ok(AuditResponse::Done)
            }
            Self::File(start) => {
                let read = on_disk(cluster, move |store| store.read(start)).await?;
                let lacking = |_| ClusterError::new(Code::StateDamaged, "no such file", true);
                Ok(AuditResponse::File(ByteBuf::from(read.map_err(lacking)?)))
            }
            Self::Status => files::status(cluster).await,
            Self::Check { from, to, end } => files::check(cluster, from..to, end).await,
        }
    }
}
