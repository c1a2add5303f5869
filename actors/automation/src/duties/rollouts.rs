//! Duty of the leader: to move rollouts forward and back.
//!
//! ```text
//!  catalogue ─> rollouts ─┬─> one controller for each: polls ─> guard ─> rollback
//!                         │                                       └────> confirm ─> any other step
//!                         └─> alerts
//! ```
//!
//! All these loops run side by side until the term ends, and no loop waits for another. A controller
//! starts again with each new state. So a new leader is no special case: it reads the catalogue.

mod commit;
mod controller;
mod rest;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next, report_failed_step, watch_step};
use verdict_config::definition::RolloutDefinition;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::rollouts::{Rollout, begin, is_frozen, is_timely, read};
use verdict_consensus::{Catalogue, Log};
use verdict_supervision::clock;

use crate::Automation;
use crate::handle::{Agent, Leader};
use crate::rollouts::alerts::{Condition, Conditions, SCOPE};
use crate::rollouts::compute;
use crate::rollouts::facts::LiveRun;

/// The pause after a step that was not committed.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The failures in a row from which a rollout counts as blocked.
const FAILURES_MAX: u32 = 3;

/// The parsed rollouts by key. A value keeps its address while its objects are unchanged.
type Rollouts = BTreeMap<String, Arc<Rollout>>;

/// Controls all rollouts for as long as the term lasts.
pub(crate) struct ControlRollouts {
    runtime: Handle,
}

/// What the loops of one term share.
struct Context {
    /// Its changes apply in this term only.
    cluster: Automation,
    runtime: Handle,
    rollouts: watch::Sender<Rollouts>,
    conditions: Conditions,
}

impl LeaderDuty for ControlRollouts {
    type Feature = Automation;
    const NAME: &'static str = "rollouts";
    const PERIOD: Duration = Duration::from_millis(100);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let context = Context {
            cluster: leader.cluster.clone(),
            runtime: self.runtime.clone(),
            rollouts: watch::Sender::default(),
            conditions: Conditions::inherit(&leader.cluster),
        };
        context.read_changed(Arc::clone(&leader.catalogue), 0).await?;
        tokio::select! {
            ended = context.follow_catalogue(leader.catalogue.revision()) => ended?,
            () = context.control_all() => {}
            () = context.report_alerts() => {}
        }
        Ok(Next::Period)
    }
}

impl Context {
    async fn follow_catalogue(&self, mut revision: u64) -> Result<(), ClusterError> {
        let mut catalogues = self.cluster.log().watch();
        while catalogues.wait_for(|catalogue| catalogue.revision() > revision).await.is_ok() {
            let catalogue = Arc::clone(&catalogues.borrow());
            let before = std::mem::replace(&mut revision, catalogue.revision());
            watch_step(self.read_changed(catalogue, before)).await?;
        }
        Ok(())
    }

    /// Parses the rollouts that have changed after a revision.
    async fn read_changed(
        &self,
        catalogue: Arc<Catalogue>,
        after: u64,
    ) -> Result<(), ClusterError> {
        let names = |kind, after| {
            let newer = catalogue.of_kind(kind).filter(move |object| object.revision > after);
            newer.map(|object| object.id.name.to_string()).collect::<BTreeSet<_>>()
        };
        let present = names(ObjectKind::Rollout, 0);
        let changed = &names(ObjectKind::Rollout, after) | &names(ObjectKind::RolloutState, after);
        if changed.is_empty() && self.rollouts.borrow().keys().all(|key| present.contains(key)) {
            return Ok(());
        }
        let parse = move |key: String| read(&catalogue, &key).map(|found| (key, Arc::new(found)));
        let parsed: Rollouts = compute(|| changed.into_iter().filter_map(parse).collect()).await?;
        let moved = parsed.values().filter(|rollout| after > 0 && rollout.state_revision > after);
        moved.for_each(|rollout| log_transition(rollout));
        self.rollouts.send_modify(|rollouts| {
            rollouts.retain(|key, _| present.contains(key));
            rollouts.extend(parsed);
        });
        Ok(())
    }

    async fn control_all(&self) {
        let mut rollouts = self.rollouts.subscribe();
        let (mut keys, mut controllers) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            for (key, rollout) in rollouts.borrow_and_update().iter() {
                if is_active(rollout) && keys.insert(key.clone()) {
                    controllers.push(self.control(key.clone()));
                }
            }
            tokio::select! {
                _ = rollouts.changed() => {}
                Some(key) = controllers.next() => drop(keys.take(&key)),
            }
        }
    }

    /// Controls one rollout until it ends, and returns its key.
    async fn control(&self, key: String) -> String {
        let (mut rollouts, was_clear) = (self.rollouts.subscribe(), AtomicBool::new(false));
        loop {
            let rollout = rollouts.borrow().get(&key).cloned();
            let Some(rollout) = rollout.filter(|rollout| is_active(rollout)) else { return key };
            let working = async {
                match LiveRun::new(&rollout) {
                    Some(run) => controller::control(self, run, &was_clear).await,
                    None => self.start(&rollout).await,
                }
            };
            let has_changed =
                |all: &Rollouts| all.get(&key).is_none_or(|it| !Arc::ptr_eq(it, &rollout));
            tokio::select! {
                () = working => {}
                _ = rollouts.wait_for(has_changed) => {
                    self.conditions.set(&rollout.definition, Condition::BLOCKED, None);
                }
            }
        }
    }

    async fn start(&self, rollout: &Rollout) {
        let (definition, mut failures) = (&rollout.definition, 0);
        loop {
            if !is_frozen(&self.cluster.log().catalogue()) {
                let began = clock::now();
                let first = |catalogue: &Catalogue, key: &str| begin(catalogue, key, clock::now());
                let result = self.commit(&definition.rollout, rollout.state_revision, first).await;
                self.record_attempt(definition, began, result, &mut failures);
            } else {
                self.conditions.set(definition, Condition::BLOCKED, None);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Raises an alert for as long as the steps of a rollout keep failing.
    fn record_attempt(
        &self,
        definition: &RolloutDefinition,
        began: TimestampMs,
        result: Result<(), commit::StepError>,
        failures: &mut u32,
    ) {
        let Err(error) = result else {
            *failures = 0;
            self.conditions.set(definition, Condition::BLOCKED, None);
            return;
        };

        // The log rejects a plan from before a sleep or a step of the clock. The next plan is new.
        if !is_timely(began, clock::now()) {
            return;
        }

        *failures = failures.saturating_add(1);
        if *failures >= FAILURES_MAX {
            let summary = format!("the next step cannot be committed: {error}");
            self.conditions.set(definition, Condition::BLOCKED, Some(&summary));
        }
    }

    async fn report_alerts(&self) {
        let mut rollouts = self.rollouts.subscribe();
        loop {
            let alerts =
                self.conditions.alerts(rollouts.borrow_and_update().values(), clock::now());
            if let Err(error) = watch_step(self.cluster.set_alerts(SCOPE, alerts)).await {
                report_failed_step("writing the alerts of rollouts", &error);
            }
            let _ = timeout(RETRY_PAUSE, rollouts.changed()).await;
        }
    }
}

fn is_active(rollout: &Rollout) -> bool {
    rollout.is_waiting() || rollout.live_state().is_some()
}

fn log_transition(rollout: &Rollout) {
    let Some(state) = &rollout.state else { return };
    let (action, phase) = (state.last.action.as_str(), state.phase.as_str());
    metrics::counter!("verdict_rollout_transitions_total", "action" => action).increment(1);
    let (revision, rollout) = (rollout.state_revision, &rollout.definition.rollout);
    tracing::info!(rollout, revision, action, phase, reason = state.last.reason, "a rollout moved");
}
