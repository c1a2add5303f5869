//! A cluster that forms and heals by itself, from `cluster.peers` and a shared secret.
//!
//! ```text
//!  empty node ─ greets its peers ─┬─ one is a member ─> token from the leader ─> join
//!                                 ├─ `expect` are empty, and it has the first name ─> pledges ─> found
//!                                 └─ otherwise: not ready, with the cause
//! ```
//!
//! docs/internals/decisions/079-a-cluster-forms-by-pledges.md says why this founds one cluster only.

mod admission;
mod empty_node;
mod place;
mod split;

use std::time::Duration;

use tokio::sync::watch;
use verdict_config::Code;

pub(crate) use empty_node::{EmptyNode, Entry};
pub(crate) use place::find_place;
pub use split::{check_for_split, keep_checking_for_split};

/// The pause between two looks at the peers.
const PAUSE: Duration = Duration::from_millis(250);
/// The cause for an empty node whose cluster can admit nobody.
const NO_MAJORITY: &str = "the cluster has no leader with a majority: start a majority of its \
    voters. If their state is lost, stop a survivor and run `verdict recover` on it";

/// A sign of an earlier cluster. A node that has one joins, and helps nobody to found.
pub(crate) type Objection = watch::Sender<Option<String>>;

/// The reason that a node which starts is not ready, for `/readyz`.
pub type Obstacle = watch::Sender<Option<String>>;

/// Shows and logs why this node has no cluster yet.
pub(crate) fn report(obstacle: &Obstacle, cause: &str) {
    let text = Some(format!("{} {cause}", Code::ClusterForming));
    if obstacle.send_replace(text.clone()) != text {
        tracing::info!(cause, "this node waits for its cluster");
    }
}
