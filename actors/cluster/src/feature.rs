//! Features: the crates above this one, such as records and people.
//!
//! A feature has a handle, which is a [`Cluster`] with the feature's own state. Its duties and topics
//! get that handle, so a new feature adds no field to the cluster.

use crate::Cluster;

/// The handle of a feature. Cheap to clone.
pub trait Feature: Clone + Send + Sync + 'static {
    /// Returns the cluster.
    fn cluster(&self) -> &Cluster;

    /// Returns a handle whose changes apply only while this node leads in a term.
    #[must_use]
    fn in_term(&self, term: u64) -> Self;
}

impl Feature for Cluster {
    fn cluster(&self) -> &Cluster {
        self
    }

    fn in_term(&self, term: u64) -> Self {
        Self { term: Some(term), ..self.clone() }
    }
}
