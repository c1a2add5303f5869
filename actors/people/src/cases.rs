//! Cases, which the leader keeps in checkpoints.
//!
//! ```text
//!  journals ──intake──> book <──leases, reviews── people at any node
//!                        └──> outcomes, entries of lists, webhooks, the stream
//! ```
//!
//! The book has ids and hashes only. A node in the flow's regions joins it with the records.

pub(crate) mod accuracy;
mod closing;
mod context;
pub(crate) mod delivery;
pub(crate) mod differences;
mod entries;
pub(crate) mod events;
pub(crate) mod intake;
mod listing;
mod reopening;
mod reports;
pub(crate) mod requests;
pub(crate) mod screening;
pub(crate) mod terminations;
pub(crate) mod upkeep;

use std::sync::Arc;

use verdict_actors::Handle;
use verdict_cluster::{ClusterError, holds};
use verdict_config::definition::{FlowDefinition, QueueDefinition};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::{Catalogue, ProposeError};
use verdict_supervision::spawn;

use crate::People;
use crate::case_book::{Book, has_content};

/// A restored cluster goes on at a multiple of this, because the old one may have used more numbers.
const ID_STEP: u64 = 1_000_000;

/// Returns the queue for the hits that monitoring finds. They need a person despite `queue: none`.
pub(crate) fn queue_for_hits(flow: &FlowDefinition) -> &str {
    flow.queue().unwrap_or(&flow.flow)
}

/// Returns the rules of a queue. An implicit queue and a deleted one have the default rules.
pub(crate) fn queue_of(catalogue: &Catalogue, name: &str) -> QueueDefinition {
    let stored = catalogue.find(ObjectKind::Queue, name).and_then(|object| object.parse().ok());
    stored.unwrap_or_else(|| QueueDefinition { queue: name.to_owned(), ..Default::default() })
}

/// Runs work that may take long beside the async threads.
pub(crate) async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ClusterError> {
    let result = spawn::blocking("people", work).await;
    result.map_err(|error| ClusterError::new(Code::Internal, error.to_string(), false))
}

impl People {
    /// Checks that an erasure would delete no unresolved sanctions hit. Call [`holds::check_erasure`]
    /// first, which brings this node's book up to date.
    ///
    /// # Errors
    /// [`Code::UnitHeld`], with the case to resolve or the decision that waits for its case.
    pub async fn check_erasure(&self, runtime: &Handle, unit: &str) -> Result<(), ClusterError> {
        let Ok(unit_hash) = holds::unit_hash(runtime, unit) else { return Ok(()) };
        let book = self.book().await?;
        let carrier = if let Some(case) = book.find_unresolved_hit(&unit_hash) {
            format!("Case {} in the queue {}", case.id, case.queue)
        } else if let Some(id) = intake::find_waiting_hit(self, runtime, &book, &unit_hash).await? {
            format!("The decision {id}, whose case is about to open,")
        } else {
            return Ok(());
        };

        let detail = format!(
            "{carrier} has an unresolved sanctions hit of the unit. Nothing is erased. \
             Resolve the case, and send the erasure again."
        );
        Err(ClusterError::new(Code::UnitHeld, detail, false))
    }

    /// Returns whether the book has more than cursors, so that its duties have work.
    pub(crate) fn has_cases(&self) -> bool {
        has_content(self.log().checkpoints().cases().0)
    }

    /// Returns the book as this node has applied it.
    pub(crate) async fn book(&self) -> Result<Book, ClusterError> {
        let (book, log) = (Arc::clone(&self.cases.book), Arc::clone(self.log()));
        compute(move || {
            let mut book = book.lock();
            book.follow(log.checkpoints().cases());
            book.clone()
        })
        .await
    }

    /// Changes the book as the leader of this handle's term, whole or not at all.
    pub(crate) async fn change_book<T>(
        &self,
        change: impl FnOnce(&mut Book) -> Result<T, ClusterError>,
    ) -> Result<T, ClusterError> {
        let term = self.term().ok_or(ProposeError::NoLeader)?;
        let _writing = self.cases.writing.lock().await;
        let mut book = self.book().await?;
        let before = book.stored_head().cloned();
        if book.head.cluster_id != self.log().cluster_id() {
            book.head.cluster_id = self.log().cluster_id().to_owned();
            book.head.last_id = book.head.last_id.next_multiple_of(ID_STEP);
        }
        book.head.unmarked_until.get_or_insert(book.head.last_id);
        let result = change(&mut book)?;
        let Some(writes) = book.into_writes() else { return Ok(result) };
        match self.log().write_checkpoints(term, before.as_deref(), writes).await {
            // A write that timed out has been committed meanwhile.
            Err(error) if is_stale(&error) => Err(ProposeError::NoLeader.into()),
            written => Ok(written.map(|()| result)?),
        }
    }
}

fn is_stale(error: &ProposeError) -> bool {
    use verdict_consensus::ChangeRejected::Invalid;
    matches!(error, ProposeError::Refused(Invalid(faults)) if faults.iter().any(|it| it.code == Code::ChangeConflict))
}
