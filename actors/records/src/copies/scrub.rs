//! The duty that compares every file of this node's journals and copies with its checksums, slowly.

use std::collections::BTreeMap;
use std::time::Duration;

use verdict_actors::RuntimeError;
use verdict_actors::journals::{Copies, CopyInfo};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next, report_failed_step};
use verdict_journal::{CopyFolder, Journal, JournalId, JournalPart};
use verdict_time::CalendarInstant;

use super::blocking;
use crate::handle::Agent;

/// The bytes that the duty reads in a second, and that a file counts at least.
const BYTES_PER_SECOND: u64 = 8 << 20;
const FILE_BYTES_MIN: u64 = 32 << 10;
/// The bytes of a round that earn a second of rest after it, so that a small node stays idle.
const BYTES_PER_SECOND_OF_REST: u64 = 128 << 10;
const REST_MIN: Duration = Duration::from_secs(20);
const REST_MAX: Duration = Duration::from_secs(86_400);

/// One check.
enum Task {
    Part(Journal, JournalPart),
    CopiedFile(JournalId, String),
}

impl Task {
    /// Returns the bytes that it read. Blocking.
    fn run(&self, copies: &Copies) -> Result<u64, RuntimeError> {
        match self {
            Self::Part(journal, part) => Ok(journal.check(part)?),
            Self::CopiedFile(id, name) => copies.check(*id, name),
        }
    }
}

/// A check that could not read its file.
struct Failure {
    task: Task,
    error: ClusterError,
}

/// The pass over one journal or copy.
struct Round {
    /// The remaining checks, the next one last.
    tasks: Vec<Task>,
    bytes: u64,
    /// The earliest start of the next round.
    next_at: CalendarInstant,
    failure: Option<Failure>,
}

pub(crate) struct Scrub {
    /// The rounds by journal, and by whether this node owns it.
    rounds: BTreeMap<(JournalId, bool), Round>,
}

impl Duty for Scrub {
    type Feature = crate::Records;
    const NAME: &'static str = "scrub";
    const PERIOD: Duration = Duration::from_secs(5);

    fn new(_: &Agent) -> Self {
        Self { rounds: BTreeMap::new() }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let (owned, copies) = (agent.runtime.journals().owned(), agent.runtime.journals().copies());
        let mut rounds = std::mem::take(&mut self.rounds);
        let step = blocking(move || {
            let (mut kept, mut bytes) = (BTreeMap::new(), 0);
            let mut advance = |key: (JournalId, bool), list: &dyn Fn() -> Vec<Task>| {
                let new = || Round {
                    tasks: Vec::new(),
                    bytes: 0,
                    next_at: CalendarInstant::now(),
                    failure: None,
                };
                let mut round = rounds.remove(&key).unwrap_or_else(new);
                bytes += round.advance(&copies, list);
                kept.insert(key, round);
            };
            for journal in &owned {
                let task = |part| Task::Part(journal.clone(), part);
                advance((journal.id(), true), &|| journal.parts().into_iter().map(task).collect());
            }
            for copy in copies.list() {
                advance((copy.id, false), &|| tasks_of(&copies, &copy));
            }
            Ok((kept, bytes))
        });
        let (rounds, bytes) = step.await?;
        self.rounds = rounds;

        for failure in self.rounds.values().filter_map(|round| round.failure.as_ref()) {
            report_failed_step("checking a file", &failure.error);
        }

        let pause = Duration::from_millis(bytes * 1_000 / BYTES_PER_SECOND);
        Ok(if bytes == 0 { Next::Period } else { Next::After(pause) })
    }
}

fn tasks_of(copies: &Copies, copy: &CopyInfo) -> Vec<Task> {
    let names = copies.read(copy.id, &copy.owner, CopyFolder::checked_names).unwrap_or_default();
    names.into_iter().map(|name| Task::CopiedFile(copy.id, name)).collect()
}

impl Round {
    /// Does the next check, if one is due. Returns the bytes that it counts for. Blocking.
    fn advance(&mut self, copies: &Copies, list: &dyn Fn() -> Vec<Task>) -> u64 {
        if self.tasks.is_empty() && self.next_at <= CalendarInstant::now() {
            self.tasks = list();
            self.bytes = 0;
            self.failure = None;
        }

        // Rounds may be a day apart, so only a retry shows whether a failure lasts.
        self.failure.take_if(|failure| failure.task.run(copies).is_ok());

        let Some(task) = self.tasks.pop() else { return 0 };
        let bytes = task.run(copies).unwrap_or_else(|error| {
            self.failure = Some(Failure { task, error: error.into() });
            0
        });

        self.bytes += bytes;
        let rest = Duration::from_secs(self.bytes / BYTES_PER_SECOND_OF_REST);
        self.next_at = CalendarInstant::now() + rest.clamp(REST_MIN, REST_MAX);
        metrics::counter!("verdict_journal_scrubbed_bytes_total").increment(bytes);
        bytes.max(FILE_BYTES_MIN)
    }
}
