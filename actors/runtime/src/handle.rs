//! The handle: the crate's whole interface to the node, as plain async functions.
//!
//! The crate exposes no actor, channel or session.

mod archive;
mod batch;
mod changes;
mod experiments;
mod growth;
mod health;
pub mod job_access;
mod journals;
mod models;
mod outcomes;
mod parts;
mod records;
mod redelivery;
mod regions;
mod rollouts;
mod windows;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use ractor::rpc::CallResult;
use verdict_config::definition::RecordMode;
use verdict_consensus::{Log, ProposeError};
use verdict_decisions::request::parse_body;
use verdict_decisions::{DecideRequest, RequestRejected};
use verdict_supervision::admission::AdmittedRequest;
use verdict_supervision::spawn::TaskError;
use verdict_supervision::supervisor::{ChildSpec, SupervisorMessage, TreeNode};

use crate::core::RuntimeCore;
use crate::decide::{Timing, catch_panic, decide, supply_ahead};
use crate::error::RuntimeError;
use crate::monitoring::monitor::Monitor;
use crate::observation::Subscription;
use crate::recording::DecisionResponse;
use crate::serving::ServingState;

use batch::{BatchOrder, StartQueue};
pub use changes::plan::{apply_offline, prepare_lists};
pub use changes::{Proposal, Proposed, Rollback};
pub use experiments::export::{EventPage, EventQuery};
pub use experiments::exposures::ExposurePage;
pub use growth::{SENTINELS_ALERT, VALKEY_ALERT, YOUNG_WINDOWS_ALERT};
pub use health::{Readiness, RuntimeStatus};
pub(crate) use journals::{apply_policy, retention_child};
pub use models::infer::{Inferred, RowError};
pub use models::inventory::NodeBlobs;
pub use models::staging::NodeReadiness;
pub use outcomes::{
    Fingerprint, IdMatch, IdQuery, NOTE_CHARS_MAX, NewOutcomeInput, OUTCOMES_MAX, OwnId,
    PreparedOutcome, too_many_outcomes,
};
pub use parts::{
    Changes, Experiments, Health, Journals, Models, Outcomes, Records, Regions, Rollouts, Windows,
};
pub use records::replay::{Explained, ModelContributions, ReplayReport, Snapshot};
pub use records::units::{UnitPage, UnitRecord};
pub use records::{events, links, reviews, samples, screening, search, unit_files};
pub use regions::HomesOfDecisions;
pub(crate) use windows::backfill::backfill_child;
pub use windows::imports::history::{HistoryImport, KnownRows, PastRequest, RowResult};
pub use windows::imports::{
    Elsewhere, EventImport, EventMark, ImportResult, KnownEvents, PastEvent,
};

/// Options of a decision request.
#[derive(Debug, Clone, Copy)]
pub struct DecideOptions {
    /// Arrival time and deadline.
    pub timing: Timing,
    /// Minimum revision for the decision. The request waits for it, within limits.
    pub min_revision: Option<u64>,
}

impl DecideOptions {
    /// Creates options for a request that arrives now and may take `limit`.
    #[must_use]
    pub fn within(limit: Duration) -> Self {
        Self { timing: Timing::starting_now(limit), min_revision: None }
    }
}

/// A request with the state whose flow has read it, and must therefore decide it.
pub struct ParsedRequest<'a> {
    /// The request.
    pub request: DecideRequest,
    flow: &'a str,
    state: Arc<ServingState>,
}

/// Handle to a running node's runtime. Clones share it.
#[derive(Clone)]
pub struct Handle {
    core: Arc<RuntimeCore>,
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Handle(revision {})", self.core.serving.state().revision)
    }
}

impl Handle {
    pub(crate) const fn new(core: Arc<RuntimeCore>) -> Self {
        Self { core }
    }

    /// Decides one request.
    ///
    /// # Errors
    /// [`RuntimeError`]. A panic in a rule, a model or the decision path is `Internal` and costs
    /// only this request.
    pub async fn decide(
        &self,
        flow: &str,
        request: DecideRequest,
        options: DecideOptions,
    ) -> Result<DecisionResponse, RuntimeError> {
        let _admitted = self.admit()?;
        self.core.fitness.check().map_err(RuntimeError::OutOfService)?;
        let state = self.state_for(options).await?;
        catch_panic(decide(&self.core, &state, flow, request, options.timing, None)).await
    }

    /// Parses the body of a request to a flow, for [`Self::decide_parsed`].
    ///
    /// # Errors
    /// Those of [`parse_body`].
    pub fn parse<'a>(
        &self,
        flow: &'a str,
        body: &[u8],
    ) -> Result<ParsedRequest<'a>, RequestRejected> {
        let state = self.core.serving.state();
        // In a rollout, a second flow reads the same input.
        let served = state.flows.get(flow).filter(|_| state.rollouts.of_flow(flow).is_none());
        let read = served.and_then(|served| served.reader.as_ref()?.read(body));
        let request = read.map_or_else(|| parse_body(body), Ok)?;
        Ok(ParsedRequest { request, flow, state })
    }

    /// Decides a request on the state that has parsed it.
    ///
    /// # Errors
    /// Those of [`Self::decide`].
    pub async fn decide_parsed(
        &self,
        parsed: ParsedRequest<'_>,
        timing: Timing,
    ) -> Result<DecisionResponse, RuntimeError> {
        let _admitted = self.admit()?;
        self.core.fitness.check().map_err(RuntimeError::OutOfService)?;

        // Pinned here, the future is not copied into the one around it.
        let deciding = std::pin::pin!(decide(
            &self.core,
            &parsed.state,
            parsed.flow,
            parsed.request,
            timing,
            None
        ));
        catch_panic(deciding).await
    }

    /// Decides many requests on one state. Each has its own result, in order. Requests that share a
    /// window's key run one after the other, so that each counts those before it. A request that could
    /// not be parsed keeps its error.
    ///
    /// # Errors
    /// Errors of the batch as a whole: draining, an unknown flow, a revision not reached.
    pub async fn decide_batch(
        &self,
        flow: &str,
        requests: Vec<Result<DecideRequest, RequestRejected>>,
        options: DecideOptions,
    ) -> Result<Vec<Result<DecisionResponse, RuntimeError>>, RuntimeError> {
        let _admitted = self.admit()?;
        self.core.fitness.check().map_err(RuntimeError::OutOfService)?;
        let state = self.state_for(options).await?;
        let Some(served) = state.flows.get(flow) else {
            return Err(RuntimeError::FlowNotFound(flow.chars().take(80).collect()));
        };
        self.core.check_serves(&state, served)?;
        let (core, state) = (&self.core, &state);
        let rollout = state.rollouts.of_flow(flow);
        let other = rollout.and_then(|it| it.other_flow());
        let has_sources =
            other.iter().chain([served]).any(|arm| !arm.flow.definition().sources.is_empty());
        let other = other.filter(|it| !served.has_windows_of(it));
        let other = other.as_ref().map(|other| &*other.flow);
        let mut order = BatchOrder::new(&core.recording.journal, &served.flow, other, has_sources);
        let starts = &StartQueue::new(core.options.batch_concurrency);
        let refusal = &OnceLock::<RuntimeError>::new();
        let last_start = options.timing.last_start().filter(|_| has_sources);
        let deciding = requests.into_iter().map(|request| {
            let is_late = last_start.is_some_and(|last| last < std::time::Instant::now());
            let turn = request.as_ref().map(|request| order.add(request)).unwrap_or_default();
            async move {
                // All later items are late too, so none overtakes this one.
                if is_late {
                    return Err(RuntimeError::DeadlineExceeded);
                }

                let timing = Timing { is_patient: true, ..options.timing };
                let ahead = match &request {
                    Ok(request) if turn.asks_ahead && refusal.get().is_none() => {
                        let asking = Box::pin(supply_ahead(core, state, served, request, timing));
                        // The decision meets the same error, and reports it.
                        catch_panic(asking).await.ok().flatten()
                    }
                    _ => None,
                };

                starts.pass().await;
                let _end_signal = turn.wait().await;
                // An item's time lacks the wait for its turn. The deadline applies to the whole batch.
                let now = std::time::Instant::now();
                let received = ahead.as_ref().and_then(|ahead| now.checked_sub(ahead.took));
                let timing = Timing { received: received.unwrap_or(now), ..timing };
                let request = request?;
                // This item would overtake the refused one, and its windows would lack that.
                if let Some(error) = refusal.get() {
                    return Err(error.clone());
                }

                let result = catch_panic(decide(core, state, flow, request, timing, ahead)).await;
                if let Err(error) = &result
                    && timing.is_ordered
                    && error.is_retryable()
                {
                    refusal.get_or_init(|| error.clone());
                }
                result
            }
        });
        let canary = rollout.filter(|it| it.splits()).and_then(|it| it.overlay.get());
        let challengers = canary.into_iter().flat_map(|overlay| &overlay.models);
        let concurrency = state
            .models
            .values()
            .filter_map(|model| {
                let rows = core.inference.rows_at_once(&model.content_hash)?;
                served.flow.calls_model(&model.content_hash, &state.flags).then_some(rows)
            })
            .chain(challengers.filter_map(|hash| core.inference.rows_at_once(hash)))
            .fold(core.options.batch_concurrency, usize::min);
        let mut results: Vec<Result<DecisionResponse, RuntimeError>> =
            futures::stream::iter(deciding).buffered(concurrency).collect().await;

        let journal = &core.recording.journal;
        if served.flow.record_mode() == RecordMode::Durable
            && !core.copying.confirm_durable(journal, Some(options.timing.deadline)).await
        {
            results.iter_mut().flatten().for_each(DecisionResponse::mark_not_replicated);
        }
        Ok(results)
    }

    /// Subscribes to the observations of all later decisions. `name` labels the metric of missed
    /// observations. At most `capacity` of them wait, 1 to [`crate::observation::QUEUED_MAX`].
    ///
    /// # Errors
    /// `Overloaded` beyond [`crate::observation::SUBSCRIBERS_MAX`], or `Draining`.
    pub fn subscribe(
        &self,
        name: &'static str,
        capacity: usize,
    ) -> Result<Subscription, RuntimeError> {
        let _admitted = self.admit()?;
        let subscription = self.core.subscribers.add(name, capacity);
        subscription.ok_or(RuntimeError::Overloaded("the list of subscribers"))
    }

    /// Returns the log of change sets, for reading and watching. Changes go through
    /// [`crate::Changes::propose`].
    #[must_use]
    pub fn log(&self) -> &Arc<dyn Log> {
        &self.core.log
    }

    /// Returns this node's monitoring.
    #[must_use]
    pub fn monitor(&self) -> &Arc<Monitor> {
        &self.core.monitor
    }

    /// Returns the serving state.
    #[must_use]
    pub fn serving(&self) -> Arc<ServingState> {
        self.core.serving.state()
    }

    /// Waits until a revision is served, at most `limit`.
    ///
    /// # Errors
    /// [`RuntimeError::RevisionNotReached`], or `Change` for a revision of the cluster from which
    /// this one was restored.
    pub async fn wait_for_revision(
        &self,
        revision: u64,
        limit: Duration,
    ) -> Result<Arc<ServingState>, RuntimeError> {
        self.check_revision(revision)?;
        let reached = self.core.serving.reached(revision, limit).await;
        let state = self.core.serving.state();
        if state.revision >= revision {
            return Ok(state);
        }
        Err(RuntimeError::RevisionNotReached { wanted: revision, serving: reached })
    }

    fn check_revision(&self, revision: u64) -> Result<(), RuntimeError> {
        let made = self.core.log.catalogue().check_revision_exists(revision);
        made.map_err(|refused| RuntimeError::Change(ProposeError::Refused(refused)))
    }

    /// Returns a watch channel of the served revision.
    #[must_use]
    pub fn watch_revision(&self) -> tokio::sync::watch::Receiver<u64> {
        self.core.serving.watch_revision()
    }

    /// Returns a snapshot of the supervision tree.
    #[must_use]
    pub fn tree(&self) -> TreeNode {
        self.core.tree.snapshot()
    }

    /// Runs background work after a response. A panic in it is counted, and a drain waits for it.
    pub fn spawn_background(
        &self,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        drop(self.core.spawner.spawn(name, work));
    }

    /// Adds a child to the tree's root. It is supervised like the others until the drain.
    ///
    /// # Errors
    /// The child's start failed. The supervisor retries it nevertheless.
    pub async fn supervise(&self, child: ChildSpec) -> Result<(), RuntimeError> {
        let add = |reply| SupervisorMessage::Add(Box::new(child), reply);
        match self.core.root.call(add, Some(ADD_TIMEOUT)).await {
            Ok(CallResult::Success(added)) => added.map_err(RuntimeError::Internal),
            Ok(CallResult::Timeout | CallResult::SenderError) | Err(_) => {
                Err(RuntimeError::Draining)
            }
        }
    }

    /// Rejects new requests, waits for running ones, stores all data and stops the tree. Returns
    /// whether this completed within `limit`. A second call has no effect.
    pub async fn drain(&self, limit: Duration) -> bool {
        let until = tokio::time::Instant::now() + limit;
        let finished = self.core.gate.close(limit).await;
        self.core.subscribers.close();
        let monitor = Arc::clone(&self.core.monitor);
        drop(self.core.spawner.spawn_blocking("monitor", move || monitor.close(finished)));
        let storing = async {
            self.core.log.drain().await;
            for journal in self.core.journals.owned() {
                journal.drain().await;
            }
        };
        let stored = tokio::time::timeout_at(until, storing).await.is_ok();
        let left = until.saturating_duration_since(tokio::time::Instant::now());
        let stopped =
            self.core.root.stop_and_wait(None, Some(left.max(STOP_TIMEOUT_MIN))).await.is_ok();
        let ended = self.core.spawner.close_and_wait(left.max(STOP_TIMEOUT_MIN)).await;
        finished && stored && stopped && ended
    }

    fn admit(&self) -> Result<AdmittedRequest, RuntimeError> {
        self.core.gate.admit().ok_or(RuntimeError::Draining)
    }

    /// Returns the state that a request uses from start to end.
    async fn state_for(&self, options: DecideOptions) -> Result<Arc<ServingState>, RuntimeError> {
        let state = self.core.serving.state();
        if let Some(wanted) = options.min_revision {
            self.check_revision(wanted)?;
        }
        match options.min_revision {
            Some(wanted) if state.revision < wanted => {
                let now = std::time::Instant::now();
                let remaining = options.timing.deadline.saturating_duration_since(now);
                let limit = remaining.min(self.core.options.revision_wait);
                self.wait_for_revision(wanted, limit).await
            }
            _ => Ok(state),
        }
    }

    /// Runs blocking work (disk, compilation) outside the async threads.
    async fn blocking<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce(&RuntimeCore) -> Result<T, RuntimeError> + Send + 'static,
    ) -> Result<T, RuntimeError> {
        let core = Arc::clone(&self.core);
        match self.core.spawner.spawn_blocking(name, move || work(&core)).await {
            Ok(result) => result,
            Err(TaskError::Panicked) => {
                Err(RuntimeError::Internal(format!("a fault of the program ended the task {name}")))
            }
            Err(error) => Err(RuntimeError::internal(error)),
        }
    }
}

/// Timeout for the start of an added child.
const ADD_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum time for stopping the tree, even if the limit has passed.
const STOP_TIMEOUT_MIN: Duration = Duration::from_secs(1);
