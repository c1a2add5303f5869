//! The interface of the log: propose changes, read the catalogue, and watch it.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::apply::{Applied, DryRun};
use crate::catalogue::{Catalogue, HistoryError, HistoryPage, HistoryQuery};
use crate::command::{Author, ChangeSet};
use crate::error::{ChangeRejected, ProposeError, ReadError};
use crate::members::{Members, NodeId};
use crate::status::ClusterStatus;
pub use crate::status::LogStatus;

/// A future returned by a log.
pub type LogFuture<'log, T> = Pin<Box<dyn Future<Output = T> + Send + 'log>>;

/// The result of [`Log::time_since_contact`] if the node has had no contact since its start. The age of
/// its state is unknown, so this value exceeds every limit.
pub const NO_CONTACT: Duration = Duration::from_secs(u32::MAX as u64);

/// The replicated log of change sets, for a single node or a cluster.
///
/// An [`Applied`] is durable before it is returned. A change set is applied whole or not at all. A
/// retry with the same `request_id` is applied once. `watch` returns catalogues in order of
/// revision.
pub trait Log: Send + Sync {
    /// Proposes a change set. Dropping the future does not cancel the proposal.
    fn propose(
        &self,
        change_set: ChangeSet,
        author: Author,
    ) -> LogFuture<'_, Result<Applied, ProposeError>>;

    /// Computes the effect that a change set would have now.
    ///
    /// # Errors
    /// The reason why the change set would be rejected.
    fn dry_run(&self, change_set: ChangeSet, author: Author) -> Result<DryRun, ChangeRejected>;

    /// Returns whether the log compiles the catalogue before it accepts a change set. If so, the
    /// caller need not compile it first.
    fn compiles(&self) -> bool {
        false
    }

    /// Returns the applied catalogue.
    fn catalogue(&self) -> Arc<Catalogue>;

    /// Returns a watch of the catalogue. A slow watcher misses intermediate catalogues;
    /// [`Catalogue::changes_since`] returns their changes.
    fn watch(&self) -> watch::Receiver<Arc<Catalogue>>;

    /// Returns a page of history.
    ///
    /// # Errors
    /// The errors of [`Catalogue::history`].
    fn history(&self, query: &HistoryQuery) -> Result<HistoryPage, HistoryError> {
        self.catalogue().history(query)
    }

    /// Returns the status of the log.
    fn status(&self) -> LogStatus;

    /// Returns a catalogue with every change that was acknowledged anywhere before this call. On a
    /// single node it is the applied catalogue.
    fn linearizable(&self) -> LogFuture<'_, Result<Arc<Catalogue>, ReadError>> {
        Box::pin(std::future::ready(Ok(self.catalogue())))
    }

    /// Returns the leader known to this node, or `None` without a cluster or a leader.
    fn leader(&self) -> Option<NodeId> {
        None
    }

    /// Returns the members. The list is empty without a cluster.
    fn members(&self) -> Members {
        Members::default()
    }

    /// Returns the cluster status as this node sees it, or `None` without a cluster.
    fn cluster(&self) -> Option<ClusterStatus> {
        None
    }

    /// Returns the cluster's secret key for hashes of units, without a lock. It never changes.
    /// Only a joining node, and a state of e23b5c5 before its migration entry, lack it.
    fn unit_key(&self) -> Option<[u8; 16]>;

    /// Returns a checkpoint as this node has applied it.
    fn checkpoint(&self, _name: &str) -> Option<Arc<[u8]>> {
        None
    }

    /// Returns how long this node may have missed committed changes. That is the time since the
    /// last message of a leader whose commit index it has applied, or as leader since a majority
    /// accepted it. It is [`NO_CONTACT`] if there was none since the start, and zero without a
    /// cluster.
    fn time_since_contact(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns whether expiry may rely on this node's clock.
    fn trusts_clock(&self) -> bool {
        true
    }

    /// Responds to queued proposals, accepts no more, and closes the files.
    fn drain(&self) -> LogFuture<'_, ()>;
}
