//! The parts of a node that jobs in higher crates need, such as backtests and training sets.
//!
//! They read records, labels and imported events by the same functions as the node's own windows and
//! monitors, so that all agree. The reads block: run them by [`JobAccess::blocking`].

use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use verdict_compiler::ServingState;
use verdict_consensus::Log;
use verdict_decisions::{CompiledFlow, DecisionRecord, OpenRecord};
use verdict_inference::Inference;
use verdict_journal::{Journal, StoredRecord};
use verdict_rules::RuleLimits;
use verdict_supervision::admission::AdmittedRequest;

pub use super::changes::NodeModels;
pub use super::parts::JobAccess;
use super::records::recorded_flow::flow_of;
use crate::error::RuntimeError;
use crate::labels::OutcomeReader;
pub use crate::recording::record_error;
pub use verdict_window_counts::backfill::imported::{
    ImportedRow, import_flow, imported_label_events,
};
pub use verdict_window_counts::backfill::is_decided_again;
pub use verdict_window_counts::labels::{
    LabelEvents, TimedOutcome, arrivals, label_events, stored_outcomes,
};

impl<'a> JobAccess<'a> {
    /// Returns the id of this node.
    #[must_use]
    pub fn node_id(self) -> u16 {
        self.core.options.node_id
    }

    /// Returns the log of change sets.
    #[must_use]
    pub fn log(self) -> &'a dyn Log {
        &*self.core.log
    }

    /// Returns the serving state.
    #[must_use]
    pub fn serving(self) -> Arc<ServingState> {
        self.core.serving.state()
    }

    /// Returns the limits with which this node compiles rules.
    #[must_use]
    pub fn rule_limits(self) -> RuleLimits {
        self.core.options.limits
    }

    /// Returns the models of this node.
    #[must_use]
    pub fn inference(self) -> &'a Inference {
        &self.core.inference
    }

    /// Returns a scorer that calls loaded models on the caller's thread.
    #[must_use]
    pub fn scorer(self) -> NodeModels<'a> {
        NodeModels(self.inference())
    }

    /// Returns the handle's journal: the node's own, or one from [`crate::Journals::open`].
    #[must_use]
    pub fn journal(self) -> &'a Journal {
        &self.core.recording.journal
    }

    /// Returns a reader of the outcomes of the journal's decisions.
    #[must_use]
    pub fn outcomes(self) -> OutcomeReader<'a> {
        OutcomeReader::beside(self.journal(), &self.core.journals.own)
    }

    /// Decodes the record of a decision.
    ///
    /// # Errors
    /// The record is no decision, or is corrupted.
    pub fn decode(self, stored: &StoredRecord) -> Result<DecisionRecord, RuntimeError> {
        self.core.recording.decode(stored)
    }

    /// Returns the flow that made a decision. `stored` is the hash that a compact record names.
    ///
    /// # Errors
    /// Neither the journal nor the catalogue's history has the flow.
    pub fn flow_of(
        self,
        record: &OpenRecord,
        stored: Option<[u8; 32]>,
    ) -> Result<Arc<CompiledFlow>, RuntimeError> {
        flow_of(self.core, record, stored)
    }

    /// Returns this node's one value of a type, which the first call creates. All handles share it.
    #[must_use]
    pub fn state<T: Default + Send + Sync + 'static>(self) -> Arc<T> {
        let mut states = self.core.job_states.lock();
        let found = states.iter().find_map(|state| Arc::clone(state).downcast().ok());
        found.unwrap_or_else(|| {
            let state = Arc::new(T::default());
            states.push(state.clone());
            state
        })
    }

    /// Returns a token that the node cancels when it stops. Cancelling it does not stop the node.
    #[must_use]
    pub fn stop_token(self) -> CancellationToken {
        self.core.spawner.stop().child_token()
    }

    /// Counts a request as running until the result is dropped, so that a drain waits for it.
    ///
    /// # Errors
    /// `Draining`.
    pub fn admit(self) -> Result<AdmittedRequest, RuntimeError> {
        self.handle.admit()
    }

    /// Runs work on a blocking thread.
    ///
    /// # Errors
    /// That of the work, or `Internal` after a panic.
    pub async fn blocking<T: Send + 'static>(
        self,
        name: &'static str,
        work: impl FnOnce(JobAccess<'_>) -> Result<T, RuntimeError> + Send + 'static,
    ) -> Result<T, RuntimeError> {
        let handle = self.handle.clone();
        self.handle.blocking(name, move |_| work(handle.job_access())).await
    }
}
