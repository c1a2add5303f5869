//! Status and readiness of the node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use verdict_blobs::BlobCounts;
use verdict_config::Code;
use verdict_consensus::LogStatus;
use verdict_inference::InferenceStatus;
use verdict_journal::JournalStatus;
use verdict_supervision::supervisor::TreeNode;

use crate::error::RuntimeError;
use crate::fitness::{Cause, FitnessLimits, Unfit};
use crate::handle::parts::Health;
use crate::monitoring::counts::FlowCounts;
use crate::serving::PublisherStatus;

/// Readiness of the node for requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Readiness {
    /// Whether the node is ready.
    pub ready: bool,
    /// Reasons against it, each in a sentence.
    pub reasons: Vec<String>,
    /// Faults that do not stop the node from serving, each in a sentence.
    pub details: Vec<String>,
}

/// Complete status of the node.
#[derive(Debug, Clone, Serialize)]
pub struct RuntimeStatus {
    /// Readiness for requests.
    pub readiness: Readiness,
    /// Problems that an operator should correct, each in a sentence. The node serves nevertheless.
    pub warnings: Vec<String>,
    /// Running requests.
    pub requests_running: usize,
    /// Status of the publisher.
    pub publisher: PublisherStatus,
    /// Status of the log of change sets.
    pub log: LogStatus,
    /// Status of the journal.
    pub journal: JournalStatus,
    /// Counts of fetched and corrupted blobs.
    pub blobs: BlobCounts,
    /// Status of inference.
    pub inference: InferenceStatus,
    /// Decisions of the last hour, by flow.
    pub flows: BTreeMap<String, FlowCounts>,
    /// The supervision tree.
    pub tree: TreeNode,
}

impl<'a> Health<'a> {
    /// Returns the limits that growth reaches.
    #[must_use]
    pub fn growth(self) -> &'a crate::limits::Limits {
        &self.core.limits
    }

    /// Returns whether the node is ready for requests. It is not while it drains, while the log or
    /// journal accepts no writes, while a catalogue cannot be served, or while it is out of service.
    #[must_use]
    pub fn readiness(self) -> Readiness {
        let mut reasons = Vec::new();
        if self.core.gate.is_closed() {
            reasons.push("the node is shutting down".to_owned());
        }
        if let Some(failed) = self.core.recording.journal.failure() {
            reasons.push(format!("the journal takes no more: {failed}"));
        }
        let (log, mut marked) = (self.core.log.status(), Vec::new());
        if log.removed {
            let (code, advice) = (Code::NodeRemoved, Code::NodeRemoved.advice());
            let reason = match log.distrusted {
                true => {
                    "the voters do not share this node's certificate authority: this node was removed \
                     from the cluster, or has other files of certificates"
                }
                false => "this node was removed from the cluster",
            };
            // Any process at the address of the only other voter can cause the distrust.
            let has_left = self.causes().iter().any(|unfit| unfit.cause == Cause::Retired);
            let list = if log.distrusted && !has_left { &mut marked } else { &mut reasons };
            list.push(format!("{code} {reason}. {advice}"));
        }
        if let Some(leader) = log.unknown_leader {
            let (code, advice) = (Code::LeaderUnknown, Code::LeaderUnknown.advice());
            reasons.push(format!(
                "{code} node {leader} leads, and the voters that this node knows do not confirm it. \
                 {advice}"
            ));
        }
        if let Some(failed) = log.failed {
            reasons.push(format!("the log takes no more: {failed}"));
        }
        if let Some(waits_for) = log.missing_blob {
            reasons.push(format!("what was agreed cannot be applied yet: {waits_for}"));
        }
        for Unfit { cause, detail, has_left, .. } in self.causes() {
            match cause {
                // The statuses of the log and the journal have named these above.
                Cause::Retired | Cause::LogStopped | Cause::JournalStopped => {}
                _ if has_left => reasons.push(format!("{} {detail}", cause.code())),
                _ => marked.push(detail),
            }
        }
        let publisher = self.core.serving.status();
        if let Some(fault) = publisher.faults.first() {
            reasons.push(format!(
                "revision {} is not served, {} is: {} {}",
                publisher.catalogue_revision, publisher.serving_revision, fault.object, fault.fault
            ));
        }
        let restarted = self.handle.tree().restarted().into_iter().map(|(path, restarts)| {
            format!(
                "{path} failed and was restarted, {restarts} times since the start: see \
                 `verdict admin actors`"
            )
        });
        let loss = self.core.recording.journal.loss();
        let details =
            marked.into_iter().chain(log.forwarding).chain(loss).chain(restarted).collect();
        Readiness { ready: reasons.is_empty(), reasons, details }
    }

    /// Takes the node out of service until [`Self::end_cause`]: it is not ready and refuses
    /// decisions. `detail` says what the node found and what helps, without a full stop at the end.
    pub fn leave_service(self, cause: Cause, detail: String) {
        self.core.fitness.set(cause, detail, true);
    }

    /// Reports a cause for which the node stays in service. For a stalled disk or a wrong clock it
    /// marks each decision.
    pub fn mark_decisions(self, cause: Cause, detail: String) {
        self.core.fitness.set(cause, detail, false);
    }

    /// Ends a cause, if it holds.
    pub fn end_cause(self, cause: Cause) {
        self.core.fitness.clear(cause);
    }

    /// Returns the causes for which the node refuses or marks decisions.
    #[must_use]
    pub fn causes(self) -> Vec<Unfit> {
        let mut causes = self.core.fitness.causes();
        if let Some(failure) = self.core.recording.journal.failure() {
            causes.push(self.core.fitness.describe_stopped_journal(&failure));
        }
        causes
    }

    /// Checks that the node has not left the service.
    ///
    /// # Errors
    /// [`RuntimeError::OutOfService`], with the cause.
    pub fn check_in_service(self) -> Result<(), RuntimeError> {
        self.core.fitness.check().map_err(RuntimeError::OutOfService)
    }

    /// Returns the limits beyond which the node leaves the service.
    #[must_use]
    pub fn limits(self) -> FitnessLimits {
        self.core.options.fitness
    }

    /// Returns the number of the journal's finished syncs, while records wait for the next one.
    #[must_use]
    pub fn pending_sync(self) -> Option<u64> {
        let journal = self.core.recording.journal.status();
        (journal.unsynced_bytes > 0 && journal.failed.is_none()).then_some(journal.syncs)
    }

    /// Returns why the log or the journal accepts no writes until the next restart, if so.
    #[must_use]
    pub fn storage_failure(self) -> Option<String> {
        let log = self.core.log.status().failed;
        log.or_else(|| self.core.recording.journal.failure())
    }

    /// Returns whether the node has been disconnected from its cluster for longer than the settings
    /// allow, or does not serve the revision of its return yet. Its responses may then be stale.
    #[must_use]
    pub fn is_stale(self) -> bool {
        self.is_stale_at(self.handle.serving().revision)
    }

    /// Like [`Self::is_stale`], for a response from a revision that was served earlier.
    #[must_use]
    pub fn is_stale_at(self, revision: u64) -> bool {
        self.core.is_stale_at(revision)
    }

    /// Returns the publisher's status.
    #[must_use]
    pub fn publisher(self) -> Arc<PublisherStatus> {
        self.core.serving.status()
    }

    /// Returns counts of decisions in the last `span` (at most an hour), by flow.
    #[must_use]
    pub fn counts(self, span: Duration) -> BTreeMap<String, FlowCounts> {
        self.core.monitoring.counts(verdict_supervision::clock::now(), span)
    }

    /// Returns each flow and field that this node has ignored in the last ten minutes.
    #[must_use]
    pub fn ignored_fields(self) -> Vec<(String, String)> {
        self.core.monitoring.ignored_fields(verdict_supervision::clock::now())
    }

    /// Returns each model of a flow whose windows are far younger than in its training, and the time
    /// at which that ends.
    #[must_use]
    pub fn young_models(
        self,
        flow: &verdict_decisions::CompiledFlow,
    ) -> Vec<(String, verdict_config::TimestampMs)> {
        self.core.windows.backfill.first_events.young_models(&self.handle.serving(), flow)
    }

    /// Returns the complete status of the node.
    #[must_use]
    pub fn status(self) -> RuntimeStatus {
        let journal = self.core.recording.journal.status();
        let of_windows = self.core.windows.report().warnings(&self.handle.serving());
        let of_growth = super::growth::troubles(self.core).into_iter().map(|(_, text)| text);
        RuntimeStatus {
            readiness: self.readiness(),
            warnings: journal
                .short_retention()
                .into_iter()
                .chain(of_growth)
                .chain(of_windows)
                .chain(super::growth::awaited_members(self.core))
                .collect(),
            requests_running: self.core.gate.running(),
            publisher: (*self.core.serving.status()).clone(),
            log: self.core.log.status(),
            journal,
            blobs: self.core.blobs.counts(),
            inference: self.core.inference.status(),
            flows: self.counts(Duration::from_secs(3_600)),
            tree: self.handle.tree(),
        }
    }
}
