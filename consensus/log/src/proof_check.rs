//! The leader's check of requests that other nodes forward.
//!
//! The leader does not trust the node that forwards a request. It checks the person's proof, and
//! derives the author, the role and the scope from its own catalogue and settings. A request
//! without a proof counts as the node's own. Nodes may make few changes by themselves
//! ([`check_node_change`](crate::permissions::check_node_change)).

use crate::catalogue::Catalogue;
use crate::command::{Author, ChangeSet};
use crate::members::{MemberCommand, Members, NodeId};
use crate::proof::{Denied, Proof};

/// A request that another node forwarded.
#[derive(Debug, Clone, Copy)]
pub struct Forwarded<'a> {
    /// The forwarding node, as proved by its certificate.
    pub from: NodeId,
    /// The person's proof, or `None` if the node acts by itself.
    pub proof: Option<&'a Proof>,
    /// The author that the node claims. It only serves to recognize a duty of the node.
    pub claimed: &'a Author,
    /// The members known to the leader.
    pub members: &'a Members,
    /// The applied catalogue of the leader.
    pub catalogue: &'a Catalogue,
    /// The cluster's secret, under which nodes hash the sensitive values of lists.
    pub unit_key: Option<crate::UnitKey>,
}

/// The leader's check of forwarded requests.
pub trait ProofCheck: Send + Sync {
    /// Checks a change set and returns the author that the proof establishes.
    ///
    /// # Errors
    /// The reason for the rejection.
    fn change(&self, forwarded: &Forwarded<'_>, set: &ChangeSet) -> Result<Author, Denied>;

    /// Checks a change set by the hashes of its blobs, before they are fetched, so that a request
    /// without a valid proof causes no transfer. [`Self::change`] checks the contents later.
    ///
    /// # Errors
    /// The reason for the rejection.
    fn admits(&self, forwarded: &Forwarded<'_>, set: &ChangeSet) -> Result<(), Denied>;

    /// Checks a membership change.
    ///
    /// # Errors
    /// The reason for the rejection.
    fn member(&self, forwarded: &Forwarded<'_>, command: &MemberCommand) -> Result<(), Denied>;
}
