//! The backtests of this node, with the limits of their number and their rows.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Map, Value as Json};
use tokio_util::sync::CancellationToken;
use verdict_actors::RuntimeError;
use verdict_actors::backtests::{Grant, refusal};
use verdict_config::{Code, TimestampMs};
use verdict_experiments::event::UnitId;
use verdict_history::{BacktestJob, BacktestProgress, BacktestRows, BacktestState};
use verdict_journal::{DecisionId, Journal};

/// The most jobs that run or wait.
const OPEN_MAX: usize = 4;
/// The most jobs that have ended and are kept.
const ENDED_MAX: usize = 32;
/// The most bytes of rows, of one job and of all kept jobs.
const ROW_BYTES_MAX: usize = 256 << 20;
/// A page ends with the row that makes it larger than this many bytes.
const PAGE_BYTES: usize = 512 << 10;

/// The jobs of this node, oldest first.
#[derive(Default)]
pub(crate) struct Board {
    jobs: Mutex<VecDeque<Arc<Job>>>,
    /// Held by the one job that runs.
    pub(super) turn: tokio::sync::Mutex<()>,
}

fn check_room(jobs: &VecDeque<Arc<Job>>) -> Result<(), RuntimeError> {
    let open = jobs.iter().filter(|job| !job.has_ended()).count();
    (open < OPEN_MAX).then_some(()).ok_or(RuntimeError::Overloaded("the backtests of this node"))
}

impl Board {
    pub(super) fn check_room(&self) -> Result<(), RuntimeError> {
        check_room(&self.jobs.lock())
    }

    pub(super) fn add(&self, job: Arc<Job>) -> Result<(), RuntimeError> {
        let mut jobs = self.jobs.lock();
        check_room(&jobs)?;
        jobs.push_back(job);
        Ok(())
    }

    pub(super) fn find(&self, id: &str) -> Result<Arc<Job>, RuntimeError> {
        let found = self.jobs.lock().iter().find(|job| job.shared.lock().status.id == id).cloned();
        found.ok_or_else(|| {
            refusal(Code::BacktestNotFound, format!("there is no backtest \"{id:.64}\""))
        })
    }

    /// Drops the oldest jobs that have ended, until the rest keeps the limits.
    pub(super) fn trim(&self) {
        let (mut jobs, mut count, mut bytes) = (self.jobs.lock(), 0, 0);
        for position in (0..jobs.len()).rev() {
            if jobs[position].has_ended() {
                count += 1;
                let own = jobs[position].shared.lock().rows.as_ref().map_or(0, |rows| rows.bytes);
                bytes += own;
                if count > ENDED_MAX || (own > 0 && bytes > ROW_BYTES_MAX) {
                    jobs.remove(position);
                }
            }
        }
    }
}

/// What a person needs to read a job.
#[derive(Debug, Clone, Default)]
pub(super) struct Needs {
    pub flows: BTreeSet<String>,
    pub is_sensitive: bool,
    /// The fields whose values the result can show. A flow may mark them later.
    pub fields: BTreeSet<String>,
}

impl Needs {
    pub fn of_flow(flow: String) -> Self {
        Self { flows: [flow].into(), ..Self::default() }
    }
}

/// The unit whose erasure takes a row, and the time of the row's decision.
#[derive(Clone, Copy)]
pub(super) struct Owner {
    pub unit: UnitId,
    pub at: TimestampMs,
}

struct Line {
    /// A JSON array of the columns' values.
    json: Box<str>,
    owner: Option<Owner>,
}

/// The rows of a job.
pub(super) struct Rows {
    columns: Vec<String>,
    lines: Vec<Line>,
    bytes: usize,
}

impl Rows {
    pub const fn new(columns: Vec<String>) -> Self {
        Self { columns, lines: Vec::new(), bytes: 0 }
    }

    pub fn push(
        &mut self,
        owner: Option<Owner>,
        values: impl IntoIterator<Item = Json>,
    ) -> Result<(), RuntimeError> {
        let json = Json::from_iter(values).to_string();
        self.bytes += json.len() + size_of::<Line>();
        if self.bytes > ROW_BYTES_MAX {
            let detail =
                format!("the rows need more than {} MiB: shorten the period", ROW_BYTES_MAX >> 20);
            return Err(refusal(Code::BacktestLimit, detail));
        }
        self.lines.push(Line { json: json.into(), owner });
        Ok(())
    }
}

/// The part of a job that its thread writes.
pub(super) struct Shared {
    pub status: BacktestJob,
    pub needs: Needs,
    pub rows: Option<Rows>,
}

pub(super) struct Job {
    /// The rights of the person who started it.
    pub grant: Grant,
    pub stop: CancellationToken,
    pub shared: Mutex<Shared>,
}

/// Returns the status of a new job.
pub(super) fn queued(id: DecisionId, flow: String, revision: u64) -> BacktestJob {
    BacktestJob {
        id: id.to_string(),
        flow,
        revision,
        state: BacktestState::Queued,
        progress: BacktestProgress::default(),
        report: None,
        blame: None,
        recall: None,
        error: None,
        draft: None,
    }
}

impl Job {
    pub const fn new(
        status: BacktestJob,
        grant: Grant,
        needs: Needs,
        stop: CancellationToken,
    ) -> Self {
        Self { grant, stop, shared: Mutex::new(Shared { status, needs, rows: None }) }
    }

    pub fn status(&self) -> BacktestJob {
        self.shared.lock().status.clone()
    }

    pub fn needs(&self) -> Needs {
        self.shared.lock().needs.clone()
    }

    fn has_ended(&self) -> bool {
        self.shared.lock().status.state.has_ended()
    }

    /// Changes a job that has not ended.
    pub fn update(&self, change: impl FnOnce(&mut Shared)) {
        let mut shared = self.shared.lock();
        if !shared.status.state.has_ended() {
            change(&mut shared);
        }
    }

    pub fn cancel(&self) {
        self.update(|shared| shared.status.state = BacktestState::Cancelled);
        self.stop.cancel();
    }

    pub fn end(&self, result: Result<(), RuntimeError>) {
        self.update(|Shared { status, .. }| {
            status.error = result.err().map(|error| format!("{} {error}", error.code()));
            status.state =
                if status.error.is_some() { BacktestState::Failed } else { BacktestState::Done };
        });
    }

    /// Returns a page of rows, without those of units that were erased since.
    pub fn page(&self, offset: u64, journal: &Journal) -> Result<BacktestRows, RuntimeError> {
        let shared = self.shared.lock();
        let rows = shared.rows.as_ref().ok_or_else(|| {
            let detail =
                "the backtest has no rows: start it with `rows`, and wait until it is done";
            RuntimeError::Invalid(detail.to_owned())
        })?;
        let mut page = BacktestRows { columns: rows.columns.clone(), rows: Vec::new(), next: None };
        let mut bytes = 0;
        let names: usize = rows.columns.iter().map(String::len).sum();
        let skipped = usize::try_from(offset).unwrap_or(usize::MAX);
        for (position, Line { json, owner }) in rows.lines.iter().enumerate().skip(skipped) {
            if bytes > PAGE_BYTES {
                page.next = Some(position as u64);
                break;
            }
            if owner.is_some_and(|owner| journal.is_erased(owner.unit, owner.at)) {
                continue;
            }

            bytes += json.len() + names;
            let values: Vec<Json> = serde_json::from_str(json).map_err(RuntimeError::internal)?;
            page.rows.push(rows.columns.iter().cloned().zip(values).collect::<Map<_, _>>());
        }
        Ok(page)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_beyond_the_limit_fail_the_job() {
        let mut rows = Rows { bytes: ROW_BYTES_MAX - 100, ..Rows::new(Vec::new()) };
        rows.push(None, [Json::from("short")]).unwrap();
        let refused = rows.push(None, [Json::from("long".repeat(25))]).unwrap_err();
        assert_eq!((refused.code(), rows.lines.len()), (Code::BacktestLimit, 1));
    }
}
