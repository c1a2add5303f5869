//! The design of an experiment: its object, with the metrics and labels that it names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::definition::{
    DEFAULT_GUARDRAILS, DecisionValue, Direction, ExperimentDefinition, LabelDefinition,
    LabelValue, MetricDefinition, MetricSource, MetricType,
};
use verdict_config::{Code, Fault, Faults};

/// An experiment with everything that its result depends on.
#[derive(Debug, Clone, PartialEq)]
pub struct Design {
    /// The experiment.
    pub experiment: ExperimentDefinition,
    /// Its metrics, then those of its own and default guardrails, each once. Summaries have the same order.
    /// Every run counts the defaults, because a flow can begin to read its flag at any time.
    pub metrics: Vec<MetricDefinition>,
    /// The labels that the metrics read, by name.
    pub labels: BTreeMap<String, LabelDefinition>,
    /// The names of the metrics that mean "the class was right". Each is a plain binary metric here.
    pub class_metrics: BTreeSet<String>,
}

impl Design {
    /// Joins an experiment with its metrics and labels. It omits those that do not exist, and
    /// [`Design::unresolved`] reports them.
    #[must_use]
    pub fn resolve(
        experiment: ExperimentDefinition,
        all_metrics: &BTreeMap<String, Arc<MetricDefinition>>,
        all_labels: &BTreeMap<String, Arc<LabelDefinition>>,
    ) -> Self {
        let mut metrics: Vec<MetricDefinition> = Vec::new();
        for (_, name) in named_metrics(&experiment) {
            if metrics.iter().all(|known| known.metric != *name) {
                metrics.extend(all_metrics.get(name).map(|metric| (**metric).clone()));
            }
        }
        for name in experiment.default_guardrails() {
            if metrics.iter().all(|known| known.metric != name) {
                metrics.extend(default_metric(name));
            }
        }
        let labels =
            metrics.iter().flat_map(MetricDefinition::sources).filter_map(|(_, source)| {
                let (name, label) = all_labels.get_key_value(source.label.as_ref()?)?;
                Some((name.clone(), (**label).clone()))
            });
        let labels = labels.collect();

        let design = Self { experiment, metrics, labels, class_metrics: BTreeSet::new() };
        design.with_class_labels(&BTreeSet::new())
    }

    /// Marks the metrics of classes. `of_classifiers` are the labels that classifying flows name.
    #[must_use]
    pub fn with_class_labels(mut self, of_classifiers: &BTreeSet<&str>) -> Self {
        for metric in &mut self.metrics {
            let label = metric.source.label.as_ref().and_then(|name| self.labels.get(name));
            let Some(label) = label.filter(|_| is_share_of_decisions(metric)) else { continue };

            // A classifying flow may also have the label of a risk, of which nobody wants more.
            let mut positives =
                label.outcomes.iter().filter(|rule| rule.means == LabelValue::Positive);
            let is_class_of_flow = of_classifiers.contains(label.label.as_str())
                && metric.direction == Direction::Increase
                && positives.all(|rule| rule.may_name_classes());

            if is_class_of_flow || !label.has_negatives() {
                self.class_metrics.insert(metric.metric.clone());
                *metric = plain_binary(metric.clone());
            }
        }
        self
    }

    /// Returns a fault for each metric and label that the design lacks, with its path in the
    /// experiment.
    #[must_use]
    pub fn unresolved(&self) -> Faults {
        let check = |(path, name): (String, &String)| {
            let message = match self.metrics.iter().find(|metric| metric.metric == *name) {
                None => format!("there is no metric {name}: create it, or correct the name"),
                Some(metric) => {
                    let mut labels =
                        metric.sources().filter_map(|(_, source)| source.label.as_ref());
                    let label = labels.find(|label| !self.labels.contains_key(*label))?;
                    format!(
                        "metric {name} reads the label {label}, which does not exist: create it"
                    )
                }
            };
            Some(Fault::new(Code::UnknownReference, path, message))
        };
        named_metrics(&self.experiment).filter_map(check).collect()
    }
}

/// Returns whether a metric asks for the share of the decisions that its source selects.
fn is_share_of_decisions(metric: &MetricDefinition) -> bool {
    let decisions =
        MetricSource { decision: Some(DecisionValue::Outcome), ..MetricSource::default() };
    matches!(metric.r#type, MetricType::Binary | MetricType::Mean)
        || metric.denominator == Some(decisions)
}

/// Returns a metric as a binary one, without the options that change or select values.
fn plain_binary(metric: MetricDefinition) -> MetricDefinition {
    MetricDefinition {
        r#type: MetricType::Binary,
        denominator: None,
        cap: None,
        winsorize: None,
        events_min: None,
        covariate: None,
        ..metric
    }
}

/// Returns the metric of a default guardrail: the share of a unit's decisions with some outcomes.
fn default_metric(name: &str) -> Option<MetricDefinition> {
    let (_, outcomes) = DEFAULT_GUARDRAILS.into_iter().find(|(known, _)| *known == name)?;
    let source = MetricSource {
        decision: Some(DecisionValue::Outcome),
        outcomes: outcomes.to_vec(),
        ..MetricSource::default()
    };
    Some(MetricDefinition {
        metric: name.to_owned(),
        description: None,
        owner: None,
        purpose: None,
        review_by: None,
        r#type: MetricType::Mean,
        source,
        denominator: None,
        quantile: None,
        direction: Direction::Decrease,
        window: None,
        cap: None,
        winsorize: None,
        events_min: None,
        covariate: None,
    })
}

/// Returns the path and the name of each metric and guardrail.
fn named_metrics(experiment: &ExperimentDefinition) -> impl Iterator<Item = (String, &String)> {
    let metrics = experiment.metrics.iter().enumerate();
    let guardrails = experiment.guardrails.iter().map(|guardrail| &guardrail.metric).enumerate();
    metrics
        .map(|(position, name)| (format!("metrics[{position}]"), name))
        .chain(guardrails.map(|(position, name)| (format!("guardrails[{position}].metric"), name)))
}
