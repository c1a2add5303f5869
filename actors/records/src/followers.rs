//! The followers of journals: the loop that reads all journals from their cursors, and the lags.
//!
//! A follower notes when it begins work and when it has none left. Another duty computes the lag, so
//! a follower that hangs cannot hide it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_cluster::journals::{Source, Sources, sources};
use verdict_journal::{Cursor, JournalRole, Progress};

use crate::Records;
use crate::handle::Agent;
use crate::lags::Behind;

/// The follower that opens cases.
pub const CASES: &str = "cases";
/// The follower that copies segments to the store.
pub(crate) const ARCHIVE: &str = "archive";
/// The lag from which an alert fires.
const LAG_ALERTED: Duration = Duration::from_secs(60);
/// The follower, the name and the text of each alert. Resolutions have theirs from the book of cases.
const ALERTS: [(&str, &str, &str); 2] = [
    (
        CASES,
        "cases_behind",
        "decisions have waited for their cases for over a minute: start the members that are away, \
         and check the disks of the others",
    ),
    (
        ARCHIVE,
        "archive_behind",
        "the archive has been behind for over a minute: check the store, and the way to it",
    ),
];

/// A follower's cursor in each journal, by the journal's id.
pub type Cursors = BTreeMap<u64, Cursor>;

/// The journals that followers can read at one moment.
#[derive(Default)]
pub struct Readable {
    pub(crate) sources: Vec<Source>,
    uncovered: Vec<u64>,
    /// Whether a journal waits for a repair, which may add items behind a cursor.
    pub is_repairing: bool,
}

/// One page of each journal.
pub struct Round<T> {
    /// The pages, each with the id of its journal.
    pub pages: Vec<(u64, T)>,
    /// Whether a journal goes on.
    pub more: bool,
    /// Whether a journal has dropped or lost frames after its cursor.
    pub has_gap: bool,
    /// The members whose items come later.
    pub silent: Vec<u64>,
}

impl Readable {
    /// Reads a page of each journal with `ask`, and moves the cursors past these pages.
    pub async fn read<T, F>(
        &self,
        cursors: &mut Cursors,
        ask: impl Fn(Source, Option<Cursor>) -> F,
    ) -> Round<T>
    where
        F: Future<Output = Result<(T, Progress), ClusterError>>,
    {
        let mut asking = Vec::new();
        for source in &self.sources {
            asking.push(ask(*source, cursors.get(&source.journal.0).copied()));
        }
        let responses = join_all(asking).await;
        let silent = self.uncovered.clone();
        let mut round = Round { pages: Vec::new(), more: false, has_gap: false, silent };
        for (source, response) in self.sources.iter().zip(responses) {
            let (page, progress) = match response {
                Ok(response) => response,
                Err(error) => {
                    tracing::debug!(journal = %source.journal, %error, "a follower waits");
                    round.silent.push(source.owner);
                    continue;
                }
            };
            cursors.insert(source.journal.0, progress.next);
            round.pages.push((source.journal.0, page));
            round.more |= progress.more;
            round.has_gap |= progress.has_gap;
        }
        round
    }
}

impl Records {
    /// Finds the place at which followers read each journal.
    pub async fn readable_journals(&self, runtime: &Handle) -> Readable {
        let Sources { found, mut uncovered, .. } = sources(Some(self), runtime).await;
        let is_owned = |source: &Source| source.role != JournalRole::Copy;
        let is_repairing = found.iter().any(|it| is_owned(it) && !it.is_complete);
        uncovered.retain(|member| !found.iter().any(|it| is_owned(it) && it.owner == *member));
        // A copy that still gets its older records would move the cursor past them.
        let whole = found.into_iter().filter(|it| it.is_complete || is_owned(it));
        Readable { sources: whole.collect(), uncovered, is_repairing }
    }

    /// Notes that a follower begins work. Its lag grows until [`Self::note_current`].
    pub fn note_behind(&self, follower: &str) {
        self.lags.begin(follower, Behind { since: Instant::now(), term: self.term() });
    }

    /// Notes that a follower has no work left.
    pub fn note_current(&self, follower: &str) {
        self.lags.end(follower);
    }
}

/// Returns whether the archive has its own alert, which names the cause of its lag.
fn is_archive_failing(agent: &Agent) -> bool {
    agent.runtime.journals().troubles().iter().any(|(alert, _)| alert == "archive_failing")
}

/// Duty of every member: the metric and the alerts of its followers' lags. It waits for nothing.
pub(crate) struct WatchFollowers;

impl Duty for WatchFollowers {
    type Feature = Records;
    const NAME: &'static str = "followers";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let lags = agent.cluster.lags.at(Instant::now(), agent.cluster.log().leading_term());
        for (follower, lag) in &lags {
            metrics::gauge!("verdict_follower_lag_seconds", "follower" => follower.clone())
                .set(lag.as_secs_f64());
        }
        for (follower, alert, text) in ALERTS {
            let is_behind = lags.get(follower).is_some_and(|lag| *lag > LAG_ALERTED);
            let is_behind = is_behind && !(follower == ARCHIVE && is_archive_failing(agent));
            agent.runtime.journals().set_trouble(alert, is_behind.then(|| text.to_owned()));
        }
        Ok(if lags.is_empty() { Next::Change } else { Next::Period })
    }
}
