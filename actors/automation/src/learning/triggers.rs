//! The stored state of retraining triggers: one checkpoint for each model. Jobs and alerts follow
//! from it.

use std::collections::BTreeMap;

use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::ClusterError;
use verdict_config::definition::{
    AliasDefinition, LearningDefinition, LearningJob, TriggerDefinition,
};
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName, TimestampMs};
use verdict_consensus::learning::{Cause, automatic_start, champion, read_definitions};
use verdict_consensus::{Catalogue, Checkpoints};
use verdict_monitoring::report::{ModelMonitoring, Retraining};
use verdict_monitoring::triggers::TriggerState;

/// The beginning of the checkpoints' names. The model's name follows.
pub(crate) const PREFIX: &str = "triggers/";

/// Parses a checkpoint. An unreadable one must stay as it is, because it holds records.
pub(crate) fn parse(bytes: &[u8]) -> Result<TriggerState, ClusterError> {
    serde_json::from_slice(bytes).map_err(|error| {
        let detail =
            format!("The records of triggers cannot be read ({error}): upgrade this node.");
        ClusterError::new(Code::StateVersion, detail, false)
    })
}

/// Returns the state of a model, or `None` before its first evaluation.
///
/// # Errors
/// [`Code::StateVersion`] if this program cannot read it.
pub fn read(checkpoints: &Checkpoints, model: &str) -> Result<Option<Retraining>, ClusterError> {
    let stored = checkpoints.get(&format!("{PREFIX}{model}"));
    stored.map(|bytes| Ok(parse(bytes)?.retraining)).transpose()
}

/// Returns the `trigger` object of each model that has one, and the names of objects without effect.
/// A model's own object outranks those of its aliases.
#[must_use]
pub fn definitions(catalogue: &Catalogue) -> (BTreeMap<String, TriggerDefinition>, Vec<String>) {
    let find = |kind, name: &str| {
        catalogue.get(&ObjectId { kind, name: ObjectName::new(kind, name).ok()? })
    };
    let (mut definitions, mut unused) = (BTreeMap::new(), Vec::new());
    for object in catalogue.of_kind(ObjectKind::Trigger) {
        let name = object.id.name.as_str();
        let model = find(ObjectKind::Model, name).map(|_| name.to_owned()).or_else(|| {
            let model = find(ObjectKind::Alias, name)?.parse::<AliasDefinition>().ok()?.model;
            let is_taken =
                find(ObjectKind::Trigger, &model).is_some() || definitions.contains_key(&model);
            (!is_taken).then_some(model)
        });
        match model.zip(object.parse().ok()) {
            Some(entry) => definitions.extend([entry]),
            None => unused.push(name.to_owned()),
        }
    }
    (definitions, unused)
}

/// Returns whether a model is the classifier of a flow, and a learning object retrains it.
#[must_use]
pub fn learns_classes(catalogue: &Catalogue, model: &str) -> bool {
    read_definitions(catalogue).any(|definition| {
        champion(catalogue, &definition.learning).is_some_and(|(name, object)| {
            name == model
                && verdict_actors::learning::retrains_classifier(
                    catalogue,
                    &definition,
                    &object.manifest,
                )
        })
    })
}

/// Returns the job that starts now, or the held one that checks its data again. `retraining` is the
/// state of the champion's triggers. A job that a live one or the budget holds stays due.
#[must_use]
pub fn due_job(
    catalogue: &Catalogue,
    jobs: &[LearningJob],
    definition: &LearningDefinition,
    retraining: Option<&Retraining>,
    now: TimestampMs,
) -> Option<LearningJob> {
    let recommending = retraining.filter(|state| state.recommended);
    let causes = recommending.iter().flat_map(|state| &state.records).map(|record| Cause {
        at: record.at,
        content_hash: record.content_hash.clone(),
        triggers: record.reasons.iter().map(|reason| reason.trigger).collect(),
        text: record.to_string(),
    });

    automatic_start(catalogue, jobs, definition, &causes.collect::<Vec<_>>(), now).ok()?
}

/// Returns the alerts about the newest inputs of a model.
pub(crate) fn input_alerts(report: &ModelMonitoring, known: &[Alert]) -> Vec<Alert> {
    let subject = format!("model/{}", report.model);

    let mut alerts = Vec::new();
    for condition in report.health.input_conditions() {
        let before = known.iter().find(|it| it.name == condition.name && it.subject == subject);
        let summary = condition.summary(before.map(|alert| alert.summary.as_str()));
        alerts.extend(match summary {
            Some(text) => {
                Some(Alert::new(condition.name, subject.clone(), AlertSeverity::Warning, text))
            }
            // A silent node resolves nothing.
            None => before.filter(|_| !report.coverage.missing_nodes.is_empty()).cloned(),
        });
    }
    alerts
}

/// Returns the alerts of a model. They name columns but no values, because they leave the cluster.
#[must_use]
pub fn alerts(
    report: &ModelMonitoring,
    definition: &TriggerDefinition,
    retraining: &Retraining,
    known: &[Alert],
) -> Vec<Alert> {
    use AlertSeverity::{Critical, Info, Warning};
    let health = &report.health;
    let find = |name: &str| known.iter().find(|alert| alert.name == name).cloned();
    let loss = |name, is_realised| {
        let mut losses = health.losses.iter().filter(|loss| loss.is_realised() == is_realised);
        losses
            .find(|loss| loss.exceeds(definition.loss, find(name).is_some()))
            .map(ToString::to_string)
    };
    let unreliable = health.pessimistic_accuracy.map(|accuracy| {
        format!("many rows are outside the reference: if the model guesses on them, the accuracy is {accuracy:.3}")
    });
    let record = retraining.records.last().filter(|_| retraining.recommended);
    let conditions = [
        ("performance_loss", Critical, loss("performance_loss", true)),
        ("estimated_loss", Warning, loss("estimated_loss", false)),
        ("estimate_unreliable", Warning, unreliable),
        ("retrain_recommended", Info, record.map(ToString::to_string)),
    ];
    let alerts = conditions.into_iter().filter_map(|(name, severity, summary)| match summary {
        // The first text stays, because each new figure would be a write to the log.
        Some(summary) => find(name).or_else(|| {
            Some(Alert::new(name, format!("model/{}", report.model), severity, summary))
        }),
        // A silent node resolves nothing.
        None => find(name).filter(|_| !report.coverage.missing_nodes.is_empty()),
    });
    input_alerts(report, known).into_iter().chain(alerts).collect()
}
