//! The kind `rollout`: the checks of one value.
//!
//! A rollout has no entries in the index of references. It must never block the deletion of a model
//! or a rollback of the catalogue, so the leader checks its names at the put and at the start.

use super::{ExternalGate, Measure, RollbackStrategy, RolloutDefinition, RolloutStep};
use crate::flags::{POSITIONS, validate_condition};
use crate::kinds::definition::requirements::Requirements;
use crate::kinds::{FileFormat, FileSpelling, FlowScope, Kind, Properties, Restoration};
use crate::name::is_plain_name;
use crate::settings::Role;
use crate::{Code, Faults, ObjectKind, ObjectName, ObjectType};

/// The most steps of a rollout.
pub const ROLLOUT_STEPS_MAX: usize = 16;
/// The most guardrails of a rollout.
pub const ROLLOUT_GUARDRAILS_MAX: usize = 8;
/// The most segments of a rollout.
pub const ROLLOUT_SEGMENTS_MAX: usize = 8;
/// The most items of other lists. It keeps the state small enough for the log itself.
const ITEMS_MAX: usize = 32;
/// The most gates of a step.
const GATES_MAX: usize = 4;
/// The objects that a challenger can have.
const CHALLENGER_TYPES: [ObjectType; 10] = [
    ObjectType::Flag,
    ObjectType::Segment,
    ObjectType::List,
    ObjectType::Table,
    ObjectType::RuleSet,
    ObjectType::Flow,
    ObjectType::Model,
    ObjectType::Alias,
    ObjectType::Profile,
    ObjectType::Monitor,
];

impl Kind for RolloutDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Rollouts",
        role: Role::Releaser,
        flow: FlowScope::Key,
        has_regions: true,
        has_exact_numbers: true,
        creation_order: 9,
        file: Some(FileSpelling { folder: "rollouts", format: FileFormat::Yaml }),
        restoration: Restoration::Never(
            "is not rolled back: to end it, use `verdict admin rollout abort`",
        ),
        example: (
            "risk-2",
            r#"{"rollout":"risk-2","draft":true,"flow":"payment","aliases":{"champion":"risk-2"}}"#,
        ),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut check = Requirements::of_object(name, &self.rollout, "rollout");
        check_challenger(self, &mut check);
        check_steps(self, &mut check);
        check_guardrails(self, &mut check);
        check_rollback(self, &mut check);
        check_regions("regions", &self.regions, &mut check);
        check.limit("other_flows", self.other_flows.len(), ITEMS_MAX);
        check.limit("windows", self.windows.len(), ITEMS_MAX);
        for (position, window) in self.windows.iter().enumerate().take(ITEMS_MAX) {
            window.check(&format!("windows[{position}]"), &mut check);
        }
        let mut faults = check.finish();
        for fault in &mut faults {
            if matches!(fault.code, Code::ExperimentInvalid | Code::ExperimentLimit) {
                fault.code = Code::RolloutInvalid;
            }
        }
        faults
    }
}

fn check_challenger(rollout: &RolloutDefinition, check: &mut Requirements) {
    let targets = rollout.targets();
    check.limit("changes", targets.len(), ITEMS_MAX);
    let message = "name the challenger in `aliases`, `flags`, `levels`, `changes` or `experiment`";
    check.require(rollout.draft || !targets.is_empty(), "changes", message);
    let ids: Vec<_> = targets.iter().map(|(kind, name)| format!("{kind}/{name}")).collect();
    check.require_distinct("changes", ids.iter());
    if rollout.experiment.is_some() {
        let message = "a ramp has the arms, guardrails, segments and regions of its experiment: \
                       remove those of the rollout";
        let is_alone = targets.len() == 1
            && rollout.levels.is_none()
            && rollout.guardrails.is_empty()
            && rollout.segments.is_empty()
            && rollout.steps.iter().all(|step| !step.shadow && step.regions.is_empty());
        check.require(is_alone, "experiment", message);
    } else if rollout.flow.is_none() {
        let is_flag = |kind| matches!(kind, ObjectKind::Flag | ObjectKind::Segment);
        let is_timed = rollout.steps().iter().all(|step| step.samples_min == 0 && !step.shadow);
        let needs_none = targets.iter().all(|(kind, _)| is_flag(*kind) && is_timed)
            && rollout.levels.is_none()
            && rollout.guardrails.is_empty();
        let message = "name the flow whose decisions are judged; only flags go without one, by \
                       steps with `samples_min: 0`";
        check.require(needs_none, "flow", message);
    }
    for (position, change) in rollout.changes.iter().enumerate().take(ITEMS_MAX) {
        let path = format!("changes[{position}]");
        let object_type = ObjectType::of(change.kind, &change.name);
        if let Err(fault) = ObjectName::new(change.kind, &change.name) {
            check.0.push(fault.under(&path));
        } else if !CHALLENGER_TYPES.contains(&object_type) {
            let kinds = CHALLENGER_TYPES.map(|known| known.kind().as_str()).join(", ");
            check.require(false, &format!("{path}.kind"), &format!("write one of {kinds}"));
        } else if !change.body.is_null() {
            let faults = object_type.parse(&change.name, &change.body).err().unwrap_or_default();
            check.0.extend(faults.into_iter().map(|fault| fault.under(&format!("{path}.body"))));
        }
    }
}

fn check_regions(path: &str, regions: &[String], check: &mut Requirements) {
    check.limit(path, regions.len(), ITEMS_MAX);
    regions.iter().for_each(|region| check.require_name(path, Some(region)));
}

fn check_steps(rollout: &RolloutDefinition, check: &mut Requirements) {
    check.limit("steps", rollout.steps.len(), ROLLOUT_STEPS_MAX);
    let mut canary: Option<&RolloutStep> = None;
    for (position, step) in rollout.steps.iter().enumerate().take(ROLLOUT_STEPS_MAX) {
        let path = |key: &str| format!("steps[{position}].{key}");
        let share = step.share.positions();
        let has_control = step.shadow || rollout.experiment.is_some() || share <= POSITIONS / 2;
        let grows =
            canary.is_none_or(|last| last.share <= step.share || last.regions != step.regions);
        let is_inside = rollout.regions.is_empty()
            || step.regions.iter().all(|region| rollout.regions.contains(region));
        for (holds, key, message) in [
            (share > 0, "share", "write a share above 0"),
            (has_control, "share", "write at most 50: the promotion follows the last step"),
            (grows, "share", "write at least the share of the step before"),
            (!step.shadow || canary.is_none(), "shadow", "put shadow before the canary steps"),
            (is_inside, "regions", "list only regions of the rollout"),
            (step.duration_max > step.duration_min, "duration_max", "write more than duration_min"),
            (step.approval.is_none_or(|age| age.0 > 0), "approval", "write a duration above 0"),
        ] {
            check.require(holds, &path(key), message);
        }
        check_regions(&path("regions"), &step.regions, check);
        check.limit(&path("gates"), step.gates.len(), GATES_MAX);
        check.require_distinct(&path("gates"), step.gates.iter().map(|gate| &gate.name));
        for (position, gate) in step.gates.iter().enumerate().take(GATES_MAX) {
            check_gate(&path(&format!("gates[{position}]")), gate, check);
        }
        canary = Some(step).filter(|step| !step.shadow).or(canary);
    }
}

fn check_gate(path: &str, gate: &ExternalGate, check: &mut Requirements) {
    let has_bounds = gate.min.is_some() || gate.max.is_some();
    let has_one_form = gate.key.is_some() == has_bounds && gate.public_key.is_none() == has_bounds;
    let is_key = |key: &String| hex::decode(key).is_ok_and(|bytes| bytes.len() == 32);
    for (holds, key, message) in [
        (is_plain_name(&gate.name), "name", "write a name of small letters, digits and hyphens"),
        (has_one_form, "key", "write either `public_key`, or `key` with `min` or `max`"),
        (gate.public_key.iter().all(is_key), "public_key", "write 64 hexadecimal digits"),
        (gate.min.is_none_or(|min| gate.accepts(min)), "max", "write at least `min`"),
        (gate.valid_for.0 > 0, "valid_for", "write a duration above 0"),
    ] {
        check.require(holds, &format!("{path}.{key}"), message);
    }
}

fn check_guardrails(rollout: &RolloutDefinition, check: &mut Requirements) {
    check.require((1e-9..=0.2).contains(&rollout.alpha), "alpha", "write 1e-9 to 0.2");
    check.limit("guardrails", rollout.guardrails.len(), ROLLOUT_GUARDRAILS_MAX);
    check.limit("without_guardrails", rollout.without_guardrails.len(), ITEMS_MAX);
    for rates in rollout.predicted.iter().flat_map(|both| [both.champion, both.challenger]) {
        let is_share = |rate: f64| (0.0..=1.0).contains(&rate);
        let are_shares = is_share(rates.review_rate) && is_share(rates.decline_rate);
        check.require(are_shares, "predicted", "write rates from 0 to 1");
    }

    let has_shadow = rollout.steps().iter().any(|step| step.shadow);
    for (position, guardrail) in rollout.guardrails.iter().enumerate() {
        let path = |key: &str| format!("guardrails[{position}].{key}");
        let (tolerance, margin) = (guardrail.tolerance, guardrail.margin);
        check.require(tolerance >= 0.0, &path("tolerance"), "write 0 or more");
        check.require_positive(&path("margin"), margin);
        match &guardrail.measure {
            Measure::Outcome(name) => check.require_name(&path("measure"), Some(name)),
            Measure::Latency => {
                let message = "latency has only a tolerance: remove `margin` and `harm`";
                check.require(
                    margin.is_none() && guardrail.harm.is_none(),
                    &path("measure"),
                    message,
                );
            }
            measure => {
                let message = "write a number below 1: 0.05 means 5 percentage points";
                check.require(tolerance < 1.0, &path("tolerance"), message);
                let is_measured = has_shadow || !measure.needs_shadow();
                check.require(is_measured, &path("measure"), "add a shadow step for this measure");
            }
        }
    }
    check.limit("segments", rollout.segments.len(), ROLLOUT_SEGMENTS_MAX);
    for (name, condition) in rollout.segments.iter().take(ROLLOUT_SEGMENTS_MAX) {
        check.require_name("segments", Some(name));
        check.0.extend(validate_condition(condition, &format!("segments.{name}")));
    }
}

fn check_rollback(rollout: &RolloutDefinition, check: &mut Requirements) {
    let plan = &rollout.rollback;
    check.limit("rollback.flags", plan.flags.len(), ITEMS_MAX);
    check.limit("rollback.stop_experiments", plan.stop_experiments.len(), ITEMS_MAX);
    if let Some(message) = rollout.find_missing_for(plan.strategy) {
        check.require(false, "rollback.strategy", message);
    }
}

impl RolloutDefinition {
    /// Describes what the rollout lacks for a strategy.
    pub(super) fn find_missing_for(&self, strategy: RollbackStrategy) -> Option<&'static str> {
        match strategy {
            RollbackStrategy::Flag if self.rollback.flags.is_empty() && self.flags.is_empty() => {
                Some("this strategy needs `rollback.flags`")
            }
            RollbackStrategy::Fallback if self.rollback.fallback.is_none() => {
                Some("this strategy needs `rollback.fallback`")
            }
            RollbackStrategy::Segment if self.segments.is_empty() => {
                Some("this strategy needs `segments`")
            }
            RollbackStrategy::Region if self.experiment.is_some() => {
                Some("a ramp has no regions: choose another strategy")
            }
            _ => None,
        }
    }
}
