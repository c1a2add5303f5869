//! The leader's commands for the audit.

use std::sync::Arc;

use super::super::entry::EntryCommand;
use super::RaftLog;
use crate::catalogue::audit::AuditCommand;
use crate::error::ProposeError;
use crate::log::LogFuture;

impl RaftLog {
    /// Appends a command. On success it is committed, and this node has applied it.
    ///
    /// # Errors
    /// [`ProposeError::NoLeader`] unless this node leads, or
    /// [`ProposeError::OutcomeUnknown`].
    pub fn write_audit(&self, command: AuditCommand) -> LogFuture<'_, Result<(), ProposeError>> {
        let core = Arc::clone(&self.core);
        let writing = async move {
            // A leadership transfer closes the gate for a bounded time.
            let _open = core.write_gate.read().await;
            if core.leading_term().is_none() {
                return Err(ProposeError::NoLeader);
            }
            let payload = EntryCommand::Audit(command).encode();
            let payload = payload.map_err(|error| ProposeError::Storage(error.to_string()))?;
            let write = tokio::time::timeout(core.options.timeout, core.raft.client_write(payload));
            match write.await {
                Ok(Ok(_)) => Ok(()),
                _ => {
                    Err(core.failure().map_or(ProposeError::OutcomeUnknown, ProposeError::Storage))
                }
            }
        };
        let work = self.on_own_threads(Box::pin(writing));
        Box::pin(async move { work.await.unwrap_or(Err(ProposeError::OutcomeUnknown)) })
    }
}
