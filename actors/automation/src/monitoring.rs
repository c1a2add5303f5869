//! Monitoring reports of the whole cluster. Any node gathers them, also without a leader.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::monitoring::monitor::Monitor;
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::definition::{ProfileSource, ProfileValue};
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName};
use verdict_monitoring::report::{FlowMonitoring, ModelMonitoring, MonitoringOverview};
use verdict_monitoring::{Gathered, Query, ReportScope, ReportedModel, Subject, Summary};
use verdict_supervision::clock;
use verdict_supervision::spawn;

use crate::Automation;
use crate::handle::Incoming;

/// Time after which a member counts as missing, well below the timeout of an HTTP request.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(4);
/// Time that a member waits for the reader's revision, which decides the reference for drift.
const REVISION_WAIT: Duration = Duration::from_secs(1);

/// The requests of monitoring.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum MonitoringRequest {
    /// Returns the node's sums. They have IDs of decisions, but no input and no sensitive value.
    Summary { query: Query, revision: u64 },
}

impl Topic for MonitoringRequest {
    type Feature = Automation;
    const NAME: &'static str = "monitoring";
    type Response = Summary;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Summary, ClusterError> {
        self.summarise(incoming.runtime).await
    }
}

impl MonitoringRequest {
    async fn summarise(self, runtime: &Handle) -> Result<Summary, ClusterError> {
        let Self::Summary { query, revision } = self;
        let reached = runtime.wait_for_revision(revision, REVISION_WAIT).await;
        let state = reached.unwrap_or_else(|_| runtime.serving());
        let region = runtime.regions().region_in(&state).map(str::to_owned);
        let summary = blocking(runtime, move |monitor| monitor.summary(&query, region.as_deref()));
        summary
            .await?
            .ok_or_else(|| ClusterError::refused("its setting monitoring.enabled is false"))
    }
}

async fn blocking<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce(&Monitor) -> T + Send + 'static,
) -> Result<T, ClusterError> {
    let monitor = Arc::clone(runtime.monitor());
    let turn = monitor.reader_turn().await;
    let running = spawn::blocking("monitoring report", move || {
        // The thread goes on when the client disconnects, so it holds the turn.
        let _turn = turn;
        work(&monitor)
    });
    running.await.ok().ok_or_else(|| {
        ClusterError::new(Code::Internal, "The report failed: report the log of the node.", false)
    })
}

async fn find_model(runtime: &Handle, name: &str) -> Result<Arc<ReportedModel>, ClusterError> {
    let wanted = name.to_owned();
    blocking(runtime, move |monitor| monitor.model(&wanted)).await?.ok_or_else(|| {
        let detail = format!("There is no model or alias {name:?}.");
        ClusterError::new(Code::ModelNotFound, detail, false)
    })
}

impl Automation {
    /// Asks every member at once, and evaluates the merged summaries on a blocking thread.
    async fn gather_monitoring<T: Send + 'static>(
        &self,
        runtime: &Handle,
        subject: Subject,
        scope: &ReportScope,
        evaluate: impl FnOnce(&Monitor, Gathered) -> T + Send + 'static,
    ) -> Result<T, ClusterError> {
        let query = Query::new(subject, scope.clone(), runtime.monitor().settings(), clock::now());
        let revision = runtime.serving().revision;
        let request = &MonitoringRequest::Summary { query: query.clone(), revision };
        let ask = |node_id| async move {
            let response = if node_id == self.node_id() {
                request.clone().summarise(runtime).await
            } else {
                let response = tokio::time::timeout(MEMBER_TIMEOUT, self.request(node_id, request));
                response
                    .await
                    .unwrap_or_else(|_| Err(ClusterError::refused("it did not respond in time")))
            };
            (node_id, response.map_err(|error| error.detail))
        };
        let responses = join_all(self.member_ids().into_iter().map(ask)).await;
        blocking(runtime, move |monitor| {
            evaluate(monitor, Gathered::new(query, monitor.settings(), responses))
        })
        .await
    }

    /// Returns the report of a model or an alias. It names the members that did not respond.
    ///
    /// # Errors
    /// [`Code::ModelNotFound`].
    pub async fn monitor_model(
        &self,
        runtime: &Handle,
        name: &str,
        scope: &ReportScope,
    ) -> Result<ModelMonitoring, ClusterError> {
        let model = find_model(runtime, name).await?;
        // Records have figures of all flows and regions.
        let is_whole = scope.flows.is_none() && scope.regions.is_none();
        let retraining =
            crate::learning::triggers::read(&self.log().checkpoints(), model.key.split().0)?;
        self.gather_monitoring(runtime, model.subject(), scope, move |monitor, gathered| {
            let mut report = gathered.model(&model);
            report.retraining =
                retraining.filter(|it| is_whole && it.content_hash == report.content_hash);
            let notes = report.by.flow.keys().flat_map(|flow| monitor.notes_of_flow(flow));
            report.coverage.notes.extend(notes);
            report
        })
        .await
    }

    /// Returns a model's live window as a `profile` object: its name and its value.
    ///
    /// # Errors
    /// [`Code::ModelNotFound`], or [`Code::DriftData`] with a missing member or too few rows.
    pub async fn live_profile(
        &self,
        runtime: &Handle,
        name: &str,
        scope: &ReportScope,
    ) -> Result<(String, ProfileValue), ClusterError> {
        let model = find_model(runtime, name).await?;
        self.gather_monitoring(runtime, model.subject(), scope, move |_, gathered| {
            let profile = gathered.profile(&model);
            let profile =
                profile.map_err(|detail| ClusterError::new(Code::DriftData, detail, false))?;
            let value = ProfileValue {
                model: model.key.split().0.to_owned(),
                source: ProfileSource::Live,
                profile: profile.to_json(),
            };
            Ok((model.key.content_hash.to_string(), value))
        })
        .await?
    }

    /// Returns the report of a flow with its rules.
    ///
    /// # Errors
    /// [`Code::FlowNotFound`].
    pub async fn monitor_flow(
        &self,
        runtime: &Handle,
        name: &str,
        scope: &ReportScope,
    ) -> Result<FlowMonitoring, ClusterError> {
        let flow = runtime.serving().flows.get(name).map(|served| Arc::clone(served.flow.name()));
        let flow = flow.ok_or_else(|| {
            ClusterError::new(Code::FlowNotFound, format!("There is no flow {name:?}."), false)
        })?;
        self.gather_monitoring(
            runtime,
            Subject::Flow(Arc::clone(&flow)),
            scope,
            move |monitor, gathered| {
                let mut report = gathered.flow(&flow);
                report.coverage.notes.extend(monitor.notes_of_flow(&flow));
                report
            },
        )
        .await
    }

    /// Returns the overview. `unused_after_ms` replaces the setting of that name.
    ///
    /// # Errors
    /// [`Code::Internal`].
    pub async fn monitor_all(
        &self,
        runtime: &Handle,
        scope: &ReportScope,
        unused_after_ms: Option<u64>,
    ) -> Result<MonitoringOverview, ClusterError> {
        let catalogue = runtime.log().catalogue();
        // The evaluation of a prerequisite is not counted.
        let is_prerequisite = move |flag: &str| {
            let kind = ObjectKind::Flag;
            ObjectName::new(kind, flag).is_ok_and(|name| {
                catalogue.referrers_of(&ObjectId { kind, name }).any(|other| other.kind == kind)
            })
        };
        self.gather_monitoring(runtime, Subject::Overview, scope, move |monitor, gathered| {
            let mut report =
                gathered.overview(unused_after_ms.unwrap_or(monitor.settings().unused_after_ms));
            report.unused.retain(|unused| unused.flow.is_some() || !is_prerequisite(&unused.name));
            report
        })
        .await
    }
}
