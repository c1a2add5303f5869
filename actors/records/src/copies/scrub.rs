//! The duty that compares every file of this node's journals and copies with its checksums, slowly.

use std::collections::BTreeMap;
use std::time::Duration;

use verdict_actors::RuntimeError;
use verdict_actors::journals::{Copies, CopyInfo};
use verdict_cluster::duty::{Duty, DutyResult, Next};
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

/// The pass over one journal or copy.
struct Round {
    /// The remaining checks, the next one last.
    tasks: Vec<Task>,
    bytes: u64,
    /// The earliest start of the next round.
    next_at: CalendarInstant,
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
                let new = || Round { tasks: Vec::new(), bytes: 0, next_at: CalendarInstant::now() };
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
            (self.tasks, self.bytes) = (list(), 0);
        }
        let checked = match self.tasks.pop() {
            Some(Task::Part(journal, part)) => journal.check(&part).map_err(RuntimeError::from),
            Some(Task::CopiedFile(id, name)) => copies.check(id, &name),
            None => return 0,
        };
        let bytes = checked.unwrap_or_else(|error| {
            tracing::debug!(%error, "a file is left for the next round of checks");
            0
        });
        self.bytes += bytes;
        let rest = Duration::from_secs(self.bytes / BYTES_PER_SECOND_OF_REST);
        self.next_at = CalendarInstant::now() + rest.clamp(REST_MIN, REST_MAX);
        metrics::counter!("verdict_journal_scrubbed_bytes_total").increment(bytes);
        bytes.max(FILE_BYTES_MIN)
    }
}
