//! Duty of the leader: to turn monitoring into alerts and records of retraining triggers.
//!
//! The duty writes only checkpoints. It cannot change the catalogue, so drift never rolls back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use verdict_actors::Handle;
use verdict_alerts::Alert;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next, report_failed_step};
use verdict_config::definition::TriggerDefinition;
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::{Log, rollouts};
use verdict_experiment_runs::results::GatheredRun;
use verdict_experiments::result::RecommendedAction;
use verdict_monitoring::ReportScope;
use verdict_monitoring::triggers::{Situation, TriggerState, is_loss};
use verdict_time::CalendarInstant;

use crate::handle::{Agent, Leader};
use crate::learning::triggers::{self, PREFIX};

/// The longest time between two rounds. Each asks every member about every model.
const INTERVAL_MAX: Duration = Duration::from_secs(300);
/// The shortest time between two looks at the newest rows. A look can only begin a round, so an alert
/// begins at once and ends with a regular round.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// From this interval on, the rare runs of a duty that waits for a change are punctual enough.
const POLLED_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The interval while a model cannot be judged, so that one failure does not look like a lasting one.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const REVISION_TIMEOUT: Duration = Duration::from_secs(5);

/// Judges each model that an object refers to, or that has a `trigger` object.
pub(crate) struct JudgeModels {
    runtime: Handle,
    /// The errors of the last round, by model.
    failures: BTreeMap<String, ClusterError>,
    /// The end and the occasion of the last round.
    last: Option<(CalendarInstant, Occasion)>,
    look: Look,
}

/// The last look at the newest rows.
struct Look {
    at: CalendarInstant,
    /// The recent requests, by `NAME@VERSION`.
    requests: BTreeMap<String, u64>,
    /// The alerts that did not fire yet.
    new_alerts: Vec<Alert>,
}

/// The term, the freeze and the triggers. A change of these begins a round at once.
type Occasion = (u64, bool, BTreeMap<String, TriggerDefinition>);

impl LeaderDuty for JudgeModels {
    type Feature = crate::Automation;
    const NAME: &'static str = "model_health";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        let look =
            Look { at: CalendarInstant::now(), requests: BTreeMap::new(), new_alerts: Vec::new() };
        Self { runtime: agent.runtime.clone(), last: None, failures: BTreeMap::new(), look }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (log, catalogue) = (leader.cluster.log(), &leader.catalogue);
        if !log.trusts_clock() {
            return Ok(Next::Period);
        }
        let window = Duration::from_millis(self.runtime.monitor().settings().window_ms);
        let interval = (window / 4).min(INTERVAL_MAX);
        let interval =
            if self.failures.is_empty() { interval } else { interval.min(RETRY_INTERVAL) };
        let occasion =
            (leader.term, rollouts::is_frozen(catalogue), triggers::definitions(catalogue).0);
        let is_due = (self.last.as_ref())
            .is_none_or(|(at, last)| at.elapsed() >= interval || *last != occasion);
        let is_look_due = interval > LOOK_INTERVAL && self.look.at.elapsed() >= LOOK_INTERVAL;
        if is_due || (is_look_due && self.look_at_inputs(leader, &occasion.2).await?) {
            self.judge_all(leader, &occasion.2).await?;
            self.last = Some((CalendarInstant::now(), occasion));
        }

        for (subject, error) in &self.failures {
            report_failed_step(&format!("judging {subject}"), error);
        }

        Ok(if interval < POLLED_INTERVAL_MAX { Next::Period } else { Next::Change })
    }
}

/// Returns whether the duty judges a model.
fn is_judged(
    leader: &Leader,
    model: &ObjectId,
    definitions: &BTreeMap<String, TriggerDefinition>,
) -> bool {
    leader.catalogue.referrers_of(model).next().is_some()
        || definitions.contains_key(model.name.as_str())
}

impl JudgeModels {
    /// Returns whether the newest rows of a model have a new problem. It asks for only two windows,
    /// and only about models with new requests, so it is much cheaper than a round.
    async fn look_at_inputs(
        &mut self,
        leader: &Leader,
        definitions: &BTreeMap<String, TriggerDefinition>,
    ) -> Result<bool, ClusterError> {
        let models = leader.catalogue.of_kind(ObjectKind::Model).map(|model| &model.id);
        let judged: BTreeSet<&str> = models
            .filter(|id| is_judged(leader, id, definitions))
            .map(|id| id.name.as_str())
            .collect();
        if judged.is_empty() {
            self.look.at = CalendarInstant::now();
            return Ok(false);
        }

        let last_ms = i64::try_from(self.runtime.monitor().settings().window_ms).ok();
        let scope = &ReportScope { last_ms, ..ReportScope::default() };
        let overview = leader.cluster.monitor_all(&self.runtime, scope, None).await?;
        let firing = leader.cluster.firing_alerts(Self::NAME);

        let mut requests = BTreeMap::new();
        let mut new_alerts = Vec::new();
        for (version, measures) in overview.models {
            let name = version.split_once('@').map_or(version.as_str(), |(name, _)| name);
            let has_new_rows = self.look.requests.get(&version) != Some(&measures.requests);
            // A round reports the failure of a model.
            if has_new_rows
                && judged.contains(name)
                && let Ok(report) = leader.cluster.monitor_model(&self.runtime, name, scope).await
            {
                new_alerts.extend(triggers::input_alerts(&report, &firing));
            }
            requests.insert(version, measures.requests);
        }
        new_alerts.retain(|alert| !firing.contains(alert));

        // An alert that the last round could not raise must not begin a round at every look.
        let has_news = new_alerts.iter().any(|alert| !self.look.new_alerts.contains(alert));
        self.look = Look { at: CalendarInstant::now(), requests, new_alerts };
        Ok(has_news)
    }

    async fn judge_all(
        &mut self,
        leader: &Leader,
        definitions: &BTreeMap<String, TriggerDefinition>,
    ) -> Result<(), ClusterError> {
        let (log, catalogue) = (leader.cluster.log(), &leader.catalogue);
        self.runtime.wait_for_revision(catalogue.revision(), REVISION_TIMEOUT).await?;
        let (before, mut firing) = (leader.cluster.firing_alerts(Self::NAME), Vec::new());
        let models: Vec<_> = catalogue.of_kind(ObjectKind::Model).map(|it| it.id.clone()).collect();

        self.failures.clear();
        for id in &models {
            let (name, subject) = (id.name.as_str(), id.to_string());
            if !is_judged(leader, id, definitions) {
                continue;
            }
            let known: Vec<Alert> =
                before.iter().filter(|it| it.subject == subject).cloned().collect();
            // One model must not keep the others from their alerts.
            match self.judge(leader, name, definitions.get(name), &known).await {
                Ok(alerts) => firing.extend(alerts),
                Err(error) => {
                    self.failures.insert(subject, error);
                    firing.extend(known);
                }
            }
        }
        // A firing alert keeps its text. So one that names another problem ends, and begins again.
        let is_outdated = |old: &Alert| {
            (firing.iter())
                .any(|new| new.name == old.name && new.subject == old.subject && new != old)
        };
        if before.iter().any(is_outdated) {
            let unchanged = before.iter().filter(|old| !is_outdated(old)).cloned().collect();
            leader.cluster.set_alerts(Self::NAME, unchanged).await?;
        }
        if !(before.is_empty() && firing.is_empty()) {
            leader.cluster.set_alerts(Self::NAME, firing).await?;
        }
        let names: BTreeSet<&str> = models.iter().map(|id| id.name.as_str()).collect();
        let checkpoints = log.checkpoints();
        for (name, stored) in checkpoints.iter() {
            if name.strip_prefix(PREFIX).is_some_and(|model| !names.contains(model)) {
                log.write_checkpoint(leader.term, name.to_owned(), Some(stored), None).await?;
            }
        }
        Ok(())
    }

    /// Evaluates the triggers of a model, stores their state, and returns the model's alerts.
    async fn judge(
        &self,
        leader: &Leader,
        model: &str,
        own: Option<&TriggerDefinition>,
        known: &[Alert],
    ) -> Result<Vec<Alert>, ClusterError> {
        let (log, name) = (leader.cluster.log(), format!("{PREFIX}{model}"));
        let report =
            &leader.cluster.monitor_model(&self.runtime, model, &ReportScope::default()).await?;
        let stored = log.checkpoints().get(&name).cloned();
        // The name can also be that of an alias for another model.
        if report.model != model
            || (report.first_seen.is_none() && own.is_none() && stored.is_none())
        {
            return Ok(Vec::new());
        }
        let definition = &own.cloned().unwrap_or_default();
        let significant = &self.significant_runs(leader, definition).await?;
        let before: TriggerState =
            stored.as_deref().map(triggers::parse).transpose()?.unwrap_or_default();
        let (mut state, is_frozen) = (before.clone(), rollouts::is_frozen(&log.catalogue()));
        let learns_classes = triggers::learns_classes(&leader.catalogue, model);
        let record =
            state.update(&Situation { definition, report, significant, is_frozen, learns_classes });
        if state != before {
            let value = serde_json::to_vec(&state).unwrap_or_default();
            log.write_checkpoint(leader.term, name, stored.as_deref(), Some(value)).await?;
        }
        for reason in record.iter().flat_map(|record| &record.reasons) {
            let trigger = reason.trigger.as_str();
            tracing::info!(model, trigger, reason = reason.message, "a retraining trigger fires");
            metrics::counter!("verdict_retraining_triggers_total", "trigger" => trigger)
                .increment(1);
        }

        // A routine job starts by itself, so nobody needs its recommendation.
        let mut retraining = state.retraining;
        let mut reasons = retraining.records.last().into_iter().flat_map(|last| &last.reasons);
        let has_loss = reasons.any(|reason| is_loss(reason.trigger));
        retraining.recommended &= has_loss || !learns_classes;
        Ok(triggers::alerts(report, definition, &retraining, known))
    }

    async fn significant_runs(
        &self,
        leader: &Leader,
        definition: &TriggerDefinition,
    ) -> Result<Vec<String>, ClusterError> {
        let (state, mut runs) = (self.runtime.serving(), Vec::new());
        for key in &definition.experiments {
            let Some(design) = state.experiments.designs.get(key.as_str()) else { continue };
            let evaluate = |run: GatheredRun| run.result();
            let result = leader
                .cluster
                .experiments
                .evaluate_run(&self.runtime, Arc::clone(design), evaluate)
                .await?;
            if result.recommendation.action == RecommendedAction::Ship {
                runs.extend(result.started_at.map(|start| format!("{key} of {start}")));
            }
        }
        Ok(runs)
    }
}
