//! A log in memory, for tests and for commands that decide without a node.
//!
//! It checks and applies change sets as the log of a cluster does, but stores nothing, so its
//! catalogue ends with the process. A change set is applied in the task that proposes it: nothing
//! is written, so there is nothing to wait for.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use verdict_config::TimestampMs;

use crate::apply::{Applied, DryRun, apply};
use crate::catalogue::Catalogue;
use crate::command::{Author, ChangeSet, Command, Propose};
use crate::error::{ChangeRejected, ProposeError};
use crate::log::{Log, LogFuture, LogStatus};
use crate::validate::DefinitionValidator;

type Clock = Box<dyn Fn() -> TimestampMs + Send + Sync>;

/// A log in memory.
pub struct MemoryLog {
    clock: Clock,
    catalogues: watch::Sender<Arc<Catalogue>>,
    /// Held while a change set is applied, so that each builds on the one before.
    state: Mutex<State>,
}

struct State {
    status: LogStatus,
    draining: bool,
}

impl MemoryLog {
    /// Creates a log that begins with a catalogue. `clock` stamps the changes.
    pub fn new(
        catalogue: impl Into<Arc<Catalogue>>,
        clock: impl Fn() -> TimestampMs + Send + Sync + 'static,
    ) -> Self {
        let catalogue = catalogue.into();
        let status = LogStatus { revision: catalogue.revision(), ..LogStatus::default() };
        Self {
            clock: Box::new(clock),
            catalogues: watch::Sender::new(catalogue),
            state: Mutex::new(State { status, draining: false }),
        }
    }

    fn apply(&self, change_set: ChangeSet, author: Author) -> Result<Applied, ProposeError> {
        let change_set = change_set.normalised().map_err(ChangeRejected::Invalid)?;
        let mut state = self.state.lock();
        if state.draining {
            return Err(ProposeError::Draining);
        }
        let (author, at) = (author.without_proof(), (self.clock)());
        let command = Command::Propose(Propose { change_set, author, at });
        let index = state.status.last_index + 1;
        let applied = apply(&self.catalogue(), &command, index, &DefinitionValidator);
        let transition = applied.inspect_err(|_| state.status.refused += 1)?;
        if !transition.applied.repeated {
            state.status.last_index = index;
            state.status.revision = transition.applied.revision;
            state.status.applied += 1;
            self.catalogues.send_replace(Arc::new(transition.catalogue));
        }
        Ok(transition.applied)
    }
}

impl Log for MemoryLog {
    fn propose(
        &self,
        change_set: ChangeSet,
        author: Author,
    ) -> LogFuture<'_, Result<Applied, ProposeError>> {
        Box::pin(std::future::ready(self.apply(change_set, author)))
    }

    fn dry_run(&self, change_set: ChangeSet, author: Author) -> Result<DryRun, ChangeRejected> {
        let catalogue = self.catalogue();
        crate::apply::dry_run(&catalogue, change_set, author, (self.clock)(), &DefinitionValidator)
    }

    fn catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.catalogues.borrow())
    }

    fn watch(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.catalogues.subscribe()
    }

    fn status(&self) -> LogStatus {
        self.state.lock().status.clone()
    }

    /// A log that stores nothing cannot keep a secret over a restart, so its key is fixed.
    fn unit_key(&self) -> Option<[u8; 16]> {
        Some([0; 16])
    }

    fn drain(&self) -> LogFuture<'_, ()> {
        self.state.lock().draining = true;
        Box::pin(std::future::ready(()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use verdict_config::{Code, ObjectKind};

    use super::*;
    use crate::command::Change;

    fn log() -> MemoryLog {
        let now = AtomicI64::new(1_000);
        MemoryLog::new(Catalogue::default(), move || {
            TimestampMs(now.fetch_add(1, Ordering::Relaxed))
        })
    }

    fn setting(number: u64) -> ChangeSet {
        let name = format!("s{}", number % 50);
        let change = Change::put(ObjectKind::Setting, name, format!(r#"{{"value":{number}}}"#));
        ChangeSet::new(format!("r{number}"), "a test", vec![change])
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn concurrent_proposals_are_each_applied_once() {
        let log = Arc::new(log());
        let mut watch = log.watch();
        let tasks: tokio::task::JoinSet<_> = (0..64)
            .map(|number| {
                let log = Arc::clone(&log);
                async move {
                    let propose = || log.propose(setting(number), Author::named("ann"));
                    let first = propose().await.unwrap();
                    let again = propose().await.unwrap();
                    assert_eq!((again.revision, again.repeated), (first.revision, true));
                    first.revision
                }
            })
            .collect();
        let mut revisions = tasks.join_all().await;
        revisions.sort_unstable();
        assert_eq!(revisions, (1..=64).collect::<Vec<_>>());
        assert_eq!(watch.borrow_and_update().revision(), 64);
        let status = log.status();
        assert_eq!((status.revision, status.last_index, status.applied), (64, 64, 64));
    }

    #[tokio::test]
    async fn a_rejected_change_set_and_one_after_the_drain_change_nothing() {
        let log = log();
        log.propose(setting(1), Author::default()).await.unwrap();
        let mut conflict = setting(51);
        conflict.changes[0] = conflict.changes[0].clone().expecting(7);
        assert!(log.dry_run(conflict.clone(), Author::default()).is_err());
        let refused = log.propose(conflict, Author::default()).await.unwrap_err();
        assert_eq!(refused.code(), Code::ChangeConflict);
        log.drain().await;
        let refused = log.propose(setting(2), Author::default()).await.unwrap_err();
        assert_eq!(refused, ProposeError::Draining);
        assert_eq!((log.catalogue().revision(), log.status().refused), (1, 1));
    }
}
