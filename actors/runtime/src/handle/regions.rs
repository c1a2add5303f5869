//! The limits of regions on this node's data: who may read a record, and which homes get an event.

mod findings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use verdict_compiler::ObjectFinding;
use verdict_config::definition::{ExperimentDefinition, allows_region};
use verdict_config::{Code, ObjectId, ObjectKind};
use verdict_decisions::OpenRecord;
use verdict_experiments::event::{Event, EventKind, TextHash};
use verdict_experiments::export::ExposureRecord;
use verdict_journal::{DecisionId, EventFrame};

pub(super) use findings::{concerned_regions, region_findings};

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::experiments::export::first_relevant_ms;
use crate::handle::parts::Regions;
use crate::handle::records::recorded_flow::flow_of;
use crate::placement::{RowRouting, is_within};
use crate::serving::{FINDINGS_MAX, ServingState};

/// The most that the clock of a node may be behind the one that started a run, in milliseconds.
const CLOCK_BEHIND_MS_MAX: i64 = 3_600_000;

/// The homes that have the exposures of decisions whose records are not on this node. Homes are named
/// by their run, and `None` names the shared ones.
pub type HomesOfDecisions = BTreeMap<u128, BTreeSet<Option<u64>>>;

/// The routing of events, together with the flows that this node's journal has for them.
pub(super) struct Router<'a> {
    core: &'a RuntimeCore,
    state: Arc<ServingState>,
    known_runs: BTreeSet<u64>,
    routing: RowRouting,
}

impl<'a> Router<'a> {
    pub fn new(core: &'a RuntimeCore, known_runs: BTreeSet<u64>) -> Self {
        let state = core.serving.state();
        let routing = RowRouting::new(&state, known_runs.clone());
        Self { core, state, known_runs, routing }
    }

    /// Returns the time before which some homes need no event.
    pub fn first_relevant_ms(&self, homes: Option<u64>) -> Result<i64, RuntimeError> {
        let Some(run) = homes else { return Ok(i64::MIN) };
        let mut designs = self.state.experiments.designs.values();
        let design = designs.find(|it| it.experiment.own_homes && it.experiment.run_id() == run);
        Ok(first_relevant_ms(design.ok_or_else(unknown_run)?).saturating_sub(CLOCK_BEHIND_MS_MAX))
    }

    /// Returns the events of a frame that some homes may have, by the newest state.
    pub fn route_frame(
        &mut self,
        homes: Option<u64>,
        frame: EventFrame<'_>,
    ) -> Result<Vec<Event>, RuntimeError> {
        if self.core.serving.state().revision != self.state.revision {
            *self = Self::new(self.core, std::mem::take(&mut self.known_runs));
        }
        if homes.is_none() && self.routing.is_unlimited() {
            return Ok(frame.events);
        }
        let flow = self.flow_of_frame(&frame);
        let events = frame.events.into_iter();
        events.filter_map(|event| self.route(homes, event, flow.as_deref()).transpose()).collect()
    }

    /// Returns the flow of a frame, if it is a record and its flow can matter.
    pub fn flow_of_frame(&self, frame: &EventFrame<'_>) -> Option<String> {
        self.routing.has_limited_flows().then(|| frame.flow()).flatten()
    }

    /// Returns the part of an event that some homes may have. Without `flow`, it reads the record.
    pub fn route(
        &self,
        homes: Option<u64>,
        event: Event,
        flow: Option<&str>,
    ) -> Result<Option<Event>, RuntimeError> {
        let regions = self.routing.regions_of(homes).ok_or_else(unknown_run)?;
        let Some(event) = self.routing.select(homes, event) else { return Ok(None) };
        let Some(id) = decision_of(&event).filter(|_| self.routing.has_limited_flows()) else {
            return Ok(Some(event));
        };
        let allows = |flow: &str| {
            self.state.regions_of_flow(flow).is_none_or(|allowed| is_within(regions, allowed))
        };
        let is_allowed = match flow {
            Some(flow) => allows(flow),
            None => match self.core.recording.journal.get(DecisionId(id)) {
                Ok(Some(record)) => allows(&record.flow),
                Err(error) if error.code() != Code::StateDamaged => return Err(error.into()),
                // Without the record, the decision may be of any flow of this region.
                Ok(None) | Err(_) => {
                    let region = self.core.region_in(&self.state).unwrap_or_default();
                    self.state.flows_in(region, true).all(|flow| allows(flow))
                }
            },
        };
        if !is_allowed && matches!(event.kind, EventKind::Decision(_)) {
            metrics::counter!("verdict_rows_withheld_total").increment(1);
        }
        Ok(is_allowed.then_some(event))
    }
}

fn unknown_run() -> RuntimeError {
    RuntimeError::Invalid("the run has no homes of its own at this revision".to_owned())
}

fn decision_of(event: &Event) -> Option<u128> {
    match &event.kind {
        EventKind::Decision(decision) => Some(decision.id),
        EventKind::Outcome(outcome) => outcome.decision,
        EventKind::Erasure => None,
    }
}

/// Returns the owner of a record for messages, and its regions. `None` if there is no such record.
fn limit_of_record(
    core: &RuntimeCore,
    id: DecisionId,
) -> Result<Option<(String, Vec<String>)>, RuntimeError> {
    let Some(stored) = core.recording.journal.get(id)? else { return Ok(None) };
    let state = core.serving.state();
    if stored.is_exposure() {
        let record: ExposureRecord =
            serde_json::from_slice(&stored.open).map_err(RuntimeError::internal)?;
        let design = state.experiments.designs.get(&record.experiment);
        let regions = design.map(|design| state.regions_of_experiment(&design.experiment));
        return Ok(regions.map(|it| (format!("the experiment {}", record.experiment), it)));
    }
    let regions = match state.regions_of_flow(&stored.flow) {
        Some(regions) => regions.to_vec(),
        // The deletion of a flow does not release its records.
        None => {
            let (_, record) = core.recording.read(&id.to_string())?;
            let flow = flow_of(core, &record.open, OpenRecord::stored_flow(&stored.open))?;
            flow.definition().regions.clone()
        }
    };
    Ok(Some((format!("the flow {}", stored.flow), regions)))
}

impl<'a> Regions<'a> {
    /// Returns this node's region at the revision of a state.
    #[must_use]
    pub fn region_in(self, state: &'a crate::serving::ServingState) -> Option<&'a str> {
        self.core.region_in(state)
    }

    /// Returns at most 100 findings about the regions of the served flows and experiments. The
    /// removal of a member can cause one, without any change of these objects.
    #[must_use]
    pub fn region_findings(self) -> Vec<ObjectFinding> {
        let state = self.handle.serving();
        let objects = [ObjectKind::Flow, ObjectKind::Experiment].map(|kind| state.objects_of(kind));
        let ids: Vec<ObjectId> = objects.into_iter().flatten().map(|it| it.id.clone()).collect();
        let mut findings = region_findings(&state, &self.core.placement(), &ids);
        findings.truncate(FINDINGS_MAX);
        findings
    }

    /// Notes whether the cluster refuses the region in this node's settings. The node then serves the
    /// flows of the region that the cluster knows.
    pub fn set_misplaced(self, is_misplaced: bool) {
        self.core.is_misplaced.store(is_misplaced, Ordering::Relaxed);
    }

    /// Checks that a member is in one of the regions of `subject`, such as `the flow payment`.
    ///
    /// # Errors
    /// `WrongRegion`, which names members that are.
    pub fn check_receiver(
        self,
        subject: &str,
        regions: &[String],
        node_id: u64,
    ) -> Result<(), RuntimeError> {
        if regions.is_empty() {
            return Ok(());
        }
        let (placement, state) = (self.core.placement(), self.handle.serving());
        // A node without a cluster has no members.
        let is_own = node_id == u64::from(self.core.options.node_id);
        let own = self.core.region_in(&state).filter(|_| is_own);
        let region = placement.region_of(node_id).or(own).unwrap_or_default();
        if allows_region(regions, region) {
            return Ok(());
        }
        if !is_own {
            metrics::counter!("verdict_region_refusals_total").increment(1);
        }
        Err(self.core.wrong_region(subject, regions, (node_id, region)))
    }

    /// Checks that a member may get data of an experiment.
    ///
    /// # Errors
    /// `WrongRegion`.
    pub fn check_experiment_receiver(
        self,
        experiment: &ExperimentDefinition,
        node_id: u64,
    ) -> Result<(), RuntimeError> {
        let regions = self.handle.serving().regions_of_experiment(experiment);
        self.check_receiver(&format!("the experiment {}", experiment.experiment), &regions, node_id)
    }

    /// Checks that a member may get a record of this node. An unknown id passes.
    ///
    /// # Errors
    /// `WrongRegion`, or the record cannot be read.
    pub async fn check_record_receiver(self, id: &str, node_id: u64) -> Result<(), RuntimeError> {
        let Ok(id) = id.parse() else { return Ok(()) };
        let limit =
            self.handle.blocking("read record", move |core| limit_of_record(core, id)).await?;
        limit.map_or(Ok(()), |(owner, regions)| self.check_receiver(&owner, &regions, node_id))
    }

    /// Checks that a node may get the data of a flow.
    ///
    /// # Errors
    /// `WrongRegion`.
    pub fn check_flow_receiver(self, flow: &str, node_id: u64) -> Result<(), RuntimeError> {
        let regions = self.handle.serving().regions_of_flow(flow).unwrap_or_default().to_vec();
        self.check_receiver(&format!("the flow {flow}"), &regions, node_id)
    }

    /// Checks that a member may copy the outcomes of units with these names.
    ///
    /// # Errors
    /// `WrongRegion` if only flows and experiments of other regions read one of them.
    pub fn check_outcome_receiver(
        self,
        names: &BTreeSet<TextHash>,
        node_id: u64,
    ) -> Result<(), RuntimeError> {
        let routing = RowRouting::new(&self.handle.serving(), BTreeSet::new());
        let placement = self.core.placement();
        let region = placement.region_of(node_id).unwrap_or_default();
        if names.iter().all(|name| routing.allows_outcomes(*name, region)) {
            return Ok(());
        }
        metrics::counter!("verdict_region_refusals_total").increment(1);
        let text = format!("node {node_id} is in {region}, where nothing reads these outcomes");
        Err(RuntimeError::WrongRegion(text))
    }

    /// Returns for each of `homes` the groups with those events that it may have. Events of the
    /// decisions in `found` go to the homes that have the decision already.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn route_events(
        self,
        homes: Vec<Option<u64>>,
        known_runs: BTreeSet<u64>,
        found: &HomesOfDecisions,
        groups: &[Vec<Event>],
    ) -> Result<Vec<Vec<Vec<Event>>>, RuntimeError> {
        let groups = groups.to_vec();
        if homes == [None]
            && RowRouting::new(&self.handle.serving(), known_runs.clone()).is_unlimited()
        {
            return Ok(vec![groups]);
        }
        let found = found.clone();
        self.handle
            .blocking("events", move |core| {
                let router = Router::new(core, known_runs);
                let route = |homes: Option<u64>, event: &Event| {
                    // The run may have ended since the caller listed it.
                    router.routing.regions_of(homes)?;
                    match decision_of(event).and_then(|id| found.get(&id)) {
                        Some(holding) => holding.contains(&homes).then(|| Ok(event.clone())),
                        None => router.route(homes, event.clone(), None).transpose(),
                    }
                };
                let route_groups = |homes: Option<u64>| -> Result<Vec<Vec<Event>>, RuntimeError> {
                    let route_group = |group: &Vec<Event>| -> Result<Vec<Event>, RuntimeError> {
                        group.iter().filter_map(|event| route(homes, event)).collect()
                    };
                    groups.iter().map(route_group).collect()
                };
                homes.into_iter().map(route_groups).collect()
            })
            .await
    }
}
