//! The journals of other nodes, which the cluster passes in.

use futures::future::BoxFuture;
use verdict_actors::RuntimeError;
use verdict_config::TimestampMs;

use crate::pages::{Page, PageQuery};

/// The journals besides this node's own. Each has a key whose low 16 bits are the node that decided.
pub trait Peers: Send + Sync + 'static {
    /// Returns the keys of the journals in some regions. No region stands for all.
    fn nodes(&self, regions: &[String]) -> Vec<u64>;

    /// Returns the member that is away, if a journal is its copy.
    fn absent_owner(&self, _key: u64) -> Option<u64> {
        None
    }

    /// Returns the nodes that were removed with their journals from a time on.
    fn removed_since(&self, since: TimestampMs) -> Vec<u64>;

    /// Reads a page of a journal.
    fn read_page(&self, key: u64, query: PageQuery) -> BoxFuture<'_, Result<Page, RuntimeError>>;
}
