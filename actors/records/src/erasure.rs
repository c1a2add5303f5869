//! An erasure that this node has to perform.

use verdict_actors::{Handle, RuntimeError};
use verdict_config::TimestampMs;

use crate::Records;

/// An erasure for this node to perform.
pub(crate) struct Erasure {
    pub(crate) unit: String,
    /// Time of the order.
    pub(crate) issued_ms: i64,
}

impl Erasure {
    /// Destroys the key of the unit, unless the key is newer than the order.
    ///
    /// # Errors
    /// An error of the journal.
    pub(crate) async fn perform(
        &self,
        cluster: &Records,
        runtime: &Handle,
    ) -> Result<bool, RuntimeError> {
        cluster.erase_with_notes(runtime, (&self.unit, Some(TimestampMs(self.issued_ms)))).await
    }
}
