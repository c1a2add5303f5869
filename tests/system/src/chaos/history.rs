//! History of an episode, ordered by one monotonic clock: every call with its start and end, every
//! event that a watcher received, and every fault. Its file has one JSON object per line.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::backups::{Backup, Verified};
use super::records::{Kept, Sought, Visit};
use super::regions::{Ending, Payment, Report};
use super::retries::Retried;
use super::windows::Charge;

/// Kind of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// `POST /v1/changes`.
    Change,
    /// `POST /v1/rollback`.
    Rollback,
    /// `POST /v1/decisions/{flow}`.
    Decision,
    /// `POST /ofrep/v1/evaluate/flags`.
    Flags,
    /// A linearizable read of an object.
    Read,
    /// `GET /v1/status`.
    Status,
}

/// Result of a call.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum Reply {
    /// A success.
    Ok {
        /// `X-Verdict-Revision`.
        revision: Option<u64>,
        /// The body.
        body: Json,
    },
    /// A rejection by the node.
    Refused {
        /// The HTTP status.
        status: u16,
        /// The problem's code.
        code: String,
        /// `X-Verdict-Revision`.
        revision: Option<u64>,
        /// Whether the request may have been executed nevertheless.
        unknown: bool,
    },
    /// No response. The request may have been executed.
    Unknown {
        /// The reason.
        detail: String,
    },
}

/// One call, from sending to its response.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Call {
    /// Name of the client.
    pub client: String,
    /// The node that received the call.
    pub node: u64,
    /// Kind of the call.
    pub kind: Kind,
    /// The request's body; for a read, its path.
    pub request: Json,
    /// The minimum revision that was requested.
    #[serde(default)]
    pub min_revision: Option<u64>,
    /// Whether the response's header marks it as stale.
    #[serde(default)]
    pub stale: bool,
    /// Time of sending, in microseconds.
    pub begin_us: u64,
    /// Time of the response.
    pub end_us: u64,
    /// The result.
    pub reply: Reply,
}

impl Call {
    /// Returns the revision that the response reports.
    #[must_use]
    pub fn revision(&self) -> Option<u64> {
        match &self.reply {
            Reply::Ok { revision, .. } | Reply::Refused { revision, .. } => *revision,
            Reply::Unknown { .. } => None,
        }
    }

    /// Returns the body of a successful response.
    #[must_use]
    pub const fn body(&self) -> Option<&Json> {
        match &self.reply {
            Reply::Ok { body, .. } => Some(body),
            Reply::Refused { .. } | Reply::Unknown { .. } => None,
        }
    }

    /// Returns the request's id.
    #[must_use]
    pub fn request_id(&self) -> &str {
        self.request["request_id"].as_str().unwrap_or_default()
    }
}

/// The places that name a loss of records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Naming {
    /// Whether a search has `missing`.
    pub by_search: bool,
    /// Whether the alert fires.
    pub by_alert: bool,
    /// Whether `doctor` prints it.
    pub by_doctor: bool,
}

impl Naming {
    /// A loss that all of them name.
    pub const EVERYWHERE: Self = Self { by_search: true, by_alert: true, by_doctor: true };
}

/// One event of the history.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Record {
    /// A call.
    Call(Call),
    /// A payment in an episode with regions.
    Payment(Payment),
    /// The outcome of such a payment.
    Report(Report),
    /// The windows, outcomes and results at the end of such an episode.
    Ending(Ending),
    /// A customer's decision, with its outcome or its erasure.
    Visit(Visit),
    /// A node was lost with its folder.
    Destroyed {
        /// The node.
        node: u64,
        /// The last time at which it was a running member, in microseconds.
        at_us: u64,
    },
    /// A node reported the lag of its copy, shortly before its loss.
    CopyLag {
        /// The node.
        node: u64,
        /// Time of the request, in microseconds.
        at_us: u64,
        /// The lag.
        lag_ms: u64,
    },
    /// The records of the whole cluster at the end.
    Kept(Box<Kept>),
    /// A payment at one site, with its window.
    Charge(Charge),
    /// A request at one site that got a decision twice.
    Retried(Retried),
    /// A node acknowledged a resolution.
    Resolved {
        /// The case in the response.
        case: Json,
    },
    /// A node acknowledged the assignment of a case to a reviewer who never comes.
    Assigned {
        /// The case in the response.
        case: Json,
    },
    /// A search for an erased unit while its node was away.
    Sought(Sought),
    /// A backup to the store reported success.
    BackedUp(Backup),
    /// The check of a backup at the end.
    Verified(Verified),
    /// A cluster restored from the store.
    RestoredFromStore {
        /// Its backup.
        backup: Backup,
        /// Its records, or the reason why there are none.
        kept: Result<Box<Kept>, String>,
    },
    /// The leader checked a backup that had a damaged object.
    DamagedInStore {
        /// The object.
        object: String,
        /// Whether the check found a fault, or the object was repaired.
        is_reported: bool,
    },
    /// The end of a fault that may lose records.
    Lost {
        /// The fault's name.
        fault: String,
        /// The acknowledged decisions that a search lacks.
        count: usize,
        /// What names the loss.
        before: Naming,
        /// What still names it after an operator has accepted it.
        accepted: Naming,
    },
    /// A node had to leave the service.
    Distrusted {
        /// The fault's name.
        fault: String,
        /// The node.
        node: u64,
        /// What the node did in place of that; `None` if it left.
        failure: Option<String>,
    },
    /// `verdict apply --merge` reported success.
    Merged {
        /// The name of the folder's rule and entry.
        release: String,
    },
    /// The end of the wait for a cluster without marks, alerts and refusals.
    Quiet {
        /// The last fault.
        after: String,
        /// The decisions that read a window without a mark, or what was left at the timeout.
        clean_reads: Result<usize, String>,
    },
    /// An event that a watcher received.
    Watched {
        /// Name of the watcher.
        watcher: String,
        /// The node that sent it.
        node: u64,
        /// The event's id.
        id: u64,
        /// The event's data.
        data: Json,
        /// Time in microseconds.
        at_us: u64,
    },
    /// A watcher started from a revision of its own choice.
    WatchBegan {
        /// Name of the watcher.
        watcher: String,
        /// The last revision that it has seen.
        from: u64,
    },
    /// A fault began.
    Fault {
        /// Its name.
        name: String,
        /// Nodes without a majority that still respond, from now until the repair.
        isolated: Vec<u64>,
        /// Time in microseconds.
        at_us: u64,
    },
    /// The fault was repaired.
    Healed {
        /// Its name.
        name: String,
        /// Time in microseconds.
        at_us: u64,
    },
    /// Result of the wait after a repair. Every node must serve the same revision, accept changes,
    /// and not be stale.
    Converged {
        /// The fault's name.
        name: String,
        /// Time until convergence, or until the timeout.
        took_ms: u64,
        /// Reason of a failure; `None` after a success.
        failure: Option<String>,
    },
    /// The catalogue's whole history from a node at the end, oldest first.
    Catalogue {
        /// The node.
        node: u64,
        /// Its entries.
        entries: Vec<Json>,
    },
    /// The state hash of a node at the end.
    State {
        /// The node.
        node: u64,
        /// Its revision.
        revision: u64,
        /// Its hash.
        hash: String,
    },
    /// The large objects in a node's blob store at the end.
    Stored {
        /// The node.
        node: u64,
        /// Objects.
        bodies: u64,
        /// Names of the corrupted ones.
        damaged: Vec<String>,
    },
    /// A decision with its explanation, read back at the end.
    Explained {
        /// Its id.
        id: String,
        /// Status of the response.
        status: u16,
        /// The explanation.
        body: Json,
    },
    /// A cluster restored from a backup, with its history.
    Restored {
        /// Minimum revision of the backup.
        least: u64,
        /// Its entries, oldest first.
        entries: Vec<Json>,
        /// Reason of a failure; `None` after a success.
        failure: Option<String>,
    },
}

struct Inner {
    start: Instant,
    records: Mutex<Vec<Record>>,
}

/// Recorder of a history. Clones share it.
#[derive(Clone)]
pub struct Recorder {
    inner: Arc<Inner>,
}

impl Default for Recorder {
    fn default() -> Self {
        Self { inner: Arc::new(Inner { start: Instant::now(), records: Mutex::default() }) }
    }
}

impl Recorder {
    /// Returns microseconds since the start.
    #[must_use]
    pub fn now_us(&self) -> u64 {
        u64::try_from(self.inner.start.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Adds a record.
    pub fn add(&self, record: Record) {
        self.inner.records.lock().push(record);
    }

    /// Returns all records so far.
    #[must_use]
    pub fn records(&self) -> Vec<Record> {
        self.inner.records.lock().clone()
    }
}

/// Writes a history to a file.
///
/// # Errors
/// A disk error.
pub fn write(records: &[Record], file: &Path) -> Result<()> {
    let mut out = std::io::BufWriter::new(std::fs::File::create(file)?);
    for record in records {
        serde_json::to_writer(&mut out, record)?;
        out.write_all(b"\n")?;
    }
    Ok(out.flush()?)
}

/// Reads a history from a file.
///
/// # Errors
/// A disk error, or an invalid line.
pub fn read(file: &Path) -> Result<Vec<Record>> {
    let text = std::fs::read_to_string(file)?;
    let lines = text.lines().enumerate();
    lines
        .map(|(number, line)| {
            serde_json::from_str(line).with_context(|| format!("line {}", number + 1))
        })
        .collect()
}
