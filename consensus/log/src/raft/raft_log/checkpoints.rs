//! Reads and writes of [`Checkpoints`].

use std::sync::Arc;

use verdict_config::{Code, Fault};

use super::super::core::RaftCore;
use super::super::entry::EntryCommand;
use super::super::types::EntryReply;
use super::RaftLog;
use crate::checkpoints::{CheckpointWrites, Checkpoints};
use crate::digest::ContentHash;
use crate::error::{ChangeRejected, ProposeError};
use crate::log::LogFuture;

impl RaftLog {
    /// Returns the applied checkpoints. They are at least as new as a catalogue that was read
    /// before.
    #[must_use]
    pub fn checkpoints(&self) -> Checkpoints {
        self.core.shared.checkpoints()
    }

    /// Writes a checkpoint, or deletes it with `None`. The write applies only if this node appends
    /// it as the leader of `term`, and if the checkpoint still has the value `before`.
    /// On success it is committed, and this node has applied it.
    ///
    /// # Errors
    /// [`ProposeError::NoLeader`] outside the term, [`ProposeError::OutcomeUnknown`], or a refusal
    /// for another value or beyond a limit.
    pub fn write_checkpoint(
        &self,
        term: u64,
        name: String,
        before: Option<&[u8]>,
        value: Option<Vec<u8>>,
    ) -> LogFuture<'_, Result<(), ProposeError>> {
        self.write_checkpoints(term, before, vec![(name, value.map(Arc::from))])
    }

    /// Writes checkpoints together, if the first one still has the value `before`.
    ///
    /// # Errors
    /// Those of [`Self::write_checkpoint`].
    pub fn write_checkpoints(
        &self,
        term: u64,
        before: Option<&[u8]>,
        writes: CheckpointWrites,
    ) -> LogFuture<'_, Result<(), ProposeError>> {
        let writing = write(Arc::clone(&self.core), term, before.map(ContentHash::of), writes);
        let work = self.on_own_threads(Box::pin(writing));
        Box::pin(async move { work.await.unwrap_or(Err(ProposeError::OutcomeUnknown)) })
    }
}

async fn write(
    core: Arc<RaftCore>,
    term: u64,
    before: Option<ContentHash>,
    writes: CheckpointWrites,
) -> Result<(), ProposeError> {
    let refusal = |code, detail: String| {
        ProposeError::from(ChangeRejected::Invalid(vec![Fault::new(code, "", detail)]))
    };
    // A leadership transfer closes the gate for a bounded time.
    let _open = core.write_gate.read().await;
    if core.leading_term() != Some(term) {
        return Err(ProposeError::NoLeader);
    }
    // An entry that every node would refuse stays out of the log.
    let checked = core.shared.checkpoints().with(&writes);
    checked.map_err(|detail| refusal(Code::LimitExceeded, detail))?;
    let payload = EntryCommand::Checkpoints { term, before, writes }.encode();
    let payload = payload.map_err(|error| refusal(Code::Internal, error.to_string()))?;
    match tokio::time::timeout(core.options.timeout, core.raft.client_write(payload)).await {
        Ok(Ok(response)) => match response.data {
            EntryReply::Refused { detail } => Err(refusal(Code::LimitExceeded, detail)),
            EntryReply::Stale { .. } => Err(refusal(
                Code::ChangeConflict,
                "the checkpoint or the leader changed".to_owned(),
            )),
            _ => Ok(()),
        },
        _ => Err(core.failure().map_or(ProposeError::OutcomeUnknown, ProposeError::Storage)),
    }
}
