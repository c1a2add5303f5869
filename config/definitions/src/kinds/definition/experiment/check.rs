//! The kind `experiment`: the checks of one value, and its references.

use serde_json::Value as Json;

use super::{
    ARMS_MAX, ArmDefinition, DEFAULT_GUARDRAILS, ExperimentDefinition, ExperimentState, Holdout,
    METRICS_MAX, SEGMENTS_MAX, SLICES_MAX,
};
use crate::flags::{EXTENSION_ITEMS_MAX, POSITIONS, Percent, validate_condition};
use crate::kinds::definition::requirements::Requirements;
use crate::kinds::definition::{
    AnalysisMethod, AutomaticAllocation, ModelChoice, RuleSetDefinition,
};
use crate::kinds::{
    CompiledInto, FileFormat, FileSpelling, FlowScope, Kind, PartsOf, Properties, Reference,
};
use crate::name::is_flag_key;
use crate::{Faults, ObjectKind};

/// The most holdouts. A decision hashes its unit once for each.
const HOLDOUTS_MAX: usize = 8;
/// The most testers with a forced arm.
const FORCED_MAX: usize = 100;
/// The largest sum of weights, as in flags.
const WEIGHTS_TOTAL_MAX: u64 = i32::MAX as u64;
/// The most steps of an automatic allocation. The remaining slices are for people.
const STEPS_MAX: u32 = 100;

impl Kind for ExperimentDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Experiments",
        flow: FlowScope::Key,
        has_regions: true,
        has_exact_numbers: true,
        compiled_into: CompiledInto::Flows,
        refers_to: &[
            ObjectKind::Metric,
            ObjectKind::Segment,
            ObjectKind::Flow,
            ObjectKind::RuleSet,
            ObjectKind::Model,
            ObjectKind::Alias,
        ],
        creation_order: 5,
        file: Some(FileSpelling { folder: "experiments", format: FileFormat::Yaml }),
        example: (
            "new-checkout",
            r#"{"experiment":"new-checkout","arms":[{"name":"old","weight":50,"variant":"off"},{"name":"new","weight":50,"variant":"on"}],"metrics":["paid"]}"#,
        ),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut check = Requirements::of_object(name, &self.experiment, "experiment");
        // A draft may have no arms yet.
        if self.state != ExperimentState::Draft || !self.arms.is_empty() {
            check_arms(self, &mut check);
        }
        check_slices(self, &mut check);
        check_eligibility(self, &mut check);
        check_forced(self, &mut check);
        check_metrics(self, &mut check);
        check_plan(self, &mut check);
        if let Some(automatic) = &self.automatic {
            check_automatic(self, automatic, &mut check);
        }
        check.finish()
    }

    /// An experiment that has ended needs only its metrics, so the model of a losing arm can go.
    fn references(&self, _: &PartsOf<'_>) -> Vec<Reference> {
        let mut references = Vec::new();
        let metric = |name: &str, path: String| Reference::new(&[ObjectKind::Metric], name, path);
        for (position, name) in self.metrics.iter().enumerate() {
            references.push(metric(name, format!("metrics[{position}]")));
        }
        for (position, guardrail) in self.guardrails.iter().enumerate() {
            references.push(metric(&guardrail.metric, format!("guardrails[{position}].metric")));
        }
        if self.state.has_ended() {
            return references;
        }
        for (path, condition) in conditions(self) {
            add_segment_references(condition, &path, &mut references);
        }
        let Some(flow) = &self.flow else { return references };
        references.push(Reference::new(&[ObjectKind::Flow], flow, "flow"));
        for (position, arm) in self.arms.iter().enumerate() {
            for (key, model) in &arm.models {
                let path = format!("arms[{position}].models.{key}");
                ModelChoice::Name(model.clone()).add_references(&path, &mut references);
            }
            for (key, rules) in &arm.rules {
                let path = format!("arms[{position}].rules.{key}");
                references.push(Reference::new(&[ObjectKind::RuleSet], rules, path));
            }
            for (index, change) in arm.changes.iter().enumerate() {
                let path = format!("arms[{position}].changes[{index}].name");
                references.push(Reference::new(&[ObjectKind::RuleSet], &change.name, path));
            }
        }
        references
    }
}

/// Returns the targeting and the segments, each with its path.
fn conditions(experiment: &ExperimentDefinition) -> impl Iterator<Item = (String, &Json)> {
    let targeting =
        experiment.targeting.iter().map(|condition| ("targeting".to_owned(), condition));
    let segments = experiment.segments.iter().take(SEGMENTS_MAX);
    targeting.chain(segments.map(|(name, condition)| (format!("segments.{name}"), condition)))
}

fn add_segment_references(condition: &Json, path: &str, references: &mut Vec<Reference>) {
    let mut waiting = vec![condition];
    while let Some(value) = waiting.pop() {
        if let Some(name) = value["$ref"].as_str() {
            references.push(Reference::new(&[ObjectKind::Segment], name, path));
        }
        waiting.extend(value.as_array().into_iter().flatten());
        waiting.extend(value.as_object().into_iter().flat_map(serde_json::Map::values));
    }
}

fn check_arms(experiment: &ExperimentDefinition, check: &mut Requirements) {
    let arms = &experiment.arms;
    check.require(arms.len() >= 2, "arms", "write a control and at least one more arm");
    check.limit("arms", arms.len(), ARMS_MAX);
    check.require_distinct("arms", arms.iter().map(|arm| &arm.name));
    let total = u64::from(experiment.weights_total);
    let message = format!("write 1 to {WEIGHTS_TOTAL_MAX}");
    check.require((1..=WEIGHTS_TOTAL_MAX).contains(&total), "weights_total", &message);
    let sum: u64 = arms.iter().map(|arm| u64::from(arm.weight)).sum();
    let message = format!("the weights sum to {sum}, not {total}: correct them or `weights_total`");
    check.require(sum == total, "arms", &message);
    for (position, arm) in arms.iter().enumerate() {
        let path = |key: &str| format!("arms[{position}].{key}");
        check.require(is_flag_key(&arm.name), &path("name"), "write 1 to 256 bytes on one line");
        check.limit(&path("models"), arm.models.len(), EXTENSION_ITEMS_MAX);
        check.limit(&path("rules"), arm.rules.len(), EXTENSION_ITEMS_MAX);
        check_changes(arm, &path("changes"), check);
        if let Some(levels) = arm.levels {
            let ascends = [0, levels.medium, levels.high, levels.critical, 1_000].is_sorted();
            check.require(ascends, &path("levels"), "write ascending thresholds from 0 to 1000");
        }
    }
    let has_flow = experiment.flow.is_some() || !arms.iter().any(ArmDefinition::changes_flow);
    check.require(has_flow, "flow", "name the flow whose models, rules or levels the arms set");
    let is_known = experiment.shipped_arm.as_ref().is_none_or(|arm| experiment.arm(arm).is_some());
    check.require(is_known, "shipped_arm", &list_arms(experiment));
}

fn check_changes(arm: &ArmDefinition, path: &str, check: &mut Requirements) {
    check.limit(path, arm.changes.len(), EXTENSION_ITEMS_MAX);
    let names = arm.changes.iter().map(|change| &change.name);
    check.require_distinct(path, names.chain(arm.rules.keys()));

    for (position, change) in arm.changes.iter().enumerate().take(EXTENSION_ITEMS_MAX) {
        if change.kind != ObjectKind::RuleSet {
            let message = "write rule_set: an arm sets `models` and `levels` directly, and other \
                           objects need a rollout";
            check.require(false, &format!("{path}[{position}].kind"), message);
        } else if let Err(faults) = RuleSetDefinition::parse(&change.name, &change.body) {
            let path = format!("{path}[{position}].body");
            check.0.extend(faults.into_iter().map(|fault| fault.under(&path)));
        }
    }
}

fn list_arms(experiment: &ExperimentDefinition) -> String {
    let names: Vec<_> = experiment.arms.iter().take(ARMS_MAX).map(|arm| &*arm.name).collect();
    format!("there is no such arm: name one of {}", names.join(", "))
}

pub(super) fn check_slices(experiment: &ExperimentDefinition, check: &mut Requirements) {
    check.limit("slices", experiment.slices.len(), SLICES_MAX);
    let mut start = 0;
    for (position, slice) in experiment.slices.iter().enumerate() {
        let path = format!("slices[{position}]");
        let end = slice.until.positions();
        check.require(end > start, &path, "a slice must end after the one before it");
        let sum: u64 = slice.weights.iter().copied().map(u64::from).sum();
        let fits =
            slice.weights.len() == experiment.arms.len() && (1..=WEIGHTS_TOTAL_MAX).contains(&sum);
        check.require(fits, &path, "a slice needs one weight for each arm, and a sum above 0");
        start = end;
    }
}

pub(super) fn check_holdouts(holdouts: &[Holdout], check: &mut Requirements) {
    check.limit("holdouts", holdouts.len(), HOLDOUTS_MAX);
    check.require_distinct("holdouts", holdouts.iter().map(|holdout| &holdout.name));
    for (position, holdout) in holdouts.iter().enumerate() {
        check.require_name(&format!("holdouts[{position}].name"), Some(&holdout.name));
        let is_part = holdout.share.positions() > 0 && holdout.share < Percent::ALL;
        let path = format!("holdouts[{position}].share");
        check.require(is_part, &path, "write a share between 0 and 100 percent");
    }
}

fn check_eligibility(experiment: &ExperimentDefinition, check: &mut Requirements) {
    check_holdouts(&experiment.holdouts, check);
    check.limit("regions", experiment.regions.len(), EXTENSION_ITEMS_MAX);
    for (key, text) in [("unit", &experiment.unit), ("salt", &experiment.salt)] {
        let fits = text.as_deref().is_none_or(is_flag_key);
        check.require(fits, key, "write 1 to 256 bytes on one line");
    }
    if let Some(layer) = &experiment.layer {
        check.require_name("layer.name", Some(&layer.name));
        check.require(layer.from < layer.until, "layer.until", "write a number above `from`");
    }
    let period = experiment.from.zip(experiment.until);
    let is_ordered = period.is_none_or(|(from, until)| from < until);
    check.require(is_ordered, "until", "write a time after `from`");
    check.limit("segments", experiment.segments.len(), SEGMENTS_MAX);
    for name in experiment.segments.keys() {
        check.require_name("segments", Some(name));
    }
    for (path, condition) in conditions(experiment) {
        check.0.extend(validate_condition(condition, &path));
    }
}

fn check_forced(experiment: &ExperimentDefinition, check: &mut Requirements) {
    check.limit("forced", experiment.forced.len(), FORCED_MAX);
    check.require_distinct("forced", experiment.forced.iter().map(|forced| &forced.unit_hash));
    let arms = list_arms(experiment);
    for (position, forced) in experiment.forced.iter().enumerate().take(FORCED_MAX) {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let is_hash = forced.unit_hash.len() == 64 && forced.unit_hash.bytes().all(is_digit);
        let message =
            "expected 64 hexadecimal digits: `verdict admin experiment force` writes them";
        check.require(is_hash, &format!("forced[{position}].unit_hash"), message);
        let is_known = experiment.arm(&forced.arm).is_some();
        check.require(is_known, &format!("forced[{position}].arm"), &arms);
    }
}

fn check_metrics(experiment: &ExperimentDefinition, check: &mut Requirements) {
    let ExperimentDefinition { metrics, guardrails, analysis, .. } = experiment;
    check.limit("metrics", experiment.metric_names().len(), METRICS_MAX);
    check.require_distinct("metrics", metrics.iter());
    check.require_distinct("guardrails", guardrails.iter().map(|guardrail| &guardrail.metric));
    let is_default = |name: &String| DEFAULT_GUARDRAILS.iter().any(|(known, _)| known == name);
    let are_defaults = experiment.without_guardrails.iter().all(is_default);
    check.require(are_defaults, "without_guardrails", "list only decline_rate and review_rate");
    for (position, guardrail) in guardrails.iter().enumerate() {
        check.require_positive(&format!("guardrails[{position}].margin"), guardrail.margin);
        let fits = match guardrail.method {
            AnalysisMethod::AlwaysValid => true,
            AnalysisMethod::Fixed => analysis.units.is_some(),
            AnalysisMethod::GroupSequential => false,
        };
        let message = "write `always_valid`, or `fixed` together with `analysis.units`";
        check.require(fits, &format!("guardrails[{position}].method"), message);
    }
}

fn check_plan(experiment: &ExperimentDefinition, check: &mut Requirements) {
    let plan = &experiment.analysis;
    let is_rate = plan.alpha > 0.0 && plan.alpha <= 0.5;
    check.require(is_rate, "analysis.alpha", "write a rate above 0 and at most 0.5");
    let is_rate = (0.5..1.0).contains(&plan.power);
    check.require(is_rate, "analysis.power", "write a rate from 0.5 and below 1");
    check.require((1..=20).contains(&plan.looks), "analysis.looks", "write 1 to 20");
    let has_units = match plan.units {
        Some(units) => units >= 2 * experiment.arms.len() as u64,
        None => plan.method.is_none_or(|method| method == AnalysisMethod::AlwaysValid),
    };
    check.require(has_units, "analysis.units", "plan at least 2 units for each arm");
    check.require_positive("analysis.standard_deviation", plan.standard_deviation);
    check.require_positive("analysis.margin", plan.margin);
    let has_effect = plan.effect != Some(0.0) || plan.margin.is_some();
    check.require(has_effect, "analysis.effect", "no test detects an effect of 0: write another");
}

fn check_automatic(
    experiment: &ExperimentDefinition,
    automatic: &AutomaticAllocation,
    check: &mut Requirements,
) {
    let message = "an automatic allocation follows the primary metric: name one";
    check.require(!experiment.metrics.is_empty(), "metrics", message);
    check.require(automatic.every.0 > 0, "automatic.every", "write a time that is longer than 0s");
    let (step, until) = (automatic.step.positions(), automatic.until.positions());
    let message = format!("write a step that reaches `until` in at most {STEPS_MAX} updates");
    check.require(step > 0 && step * STEPS_MAX >= until, "automatic.step", &message);
    let floors = u64::from(automatic.floor.positions()) * experiment.arms.len().max(1) as u64;
    let message = "write a share above 0 that every arm can have at the same time";
    check.require((1..=u64::from(POSITIONS)).contains(&floors), "automatic.floor", message);
    let first = experiment.slices.first().map_or(experiment.allocation, |slice| slice.until);
    let message = "no slice is left to open: begin with an `allocation` below this share";
    check.require(first < automatic.until, "automatic.until", message);
}
