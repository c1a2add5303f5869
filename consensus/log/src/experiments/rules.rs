//! The leader's check of each step in the life cycle, and of what a start freezes.

use serde_json::Value as Json;
use verdict_config::definition::{
    ArmDefinition, ExperimentDefinition, ExperimentState, RolloutDefinition, inline_experiment,
};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind, TimestampMs};

use super::restore::is_final;
use super::start::StartCheck;
use super::{Replaced, flags_of, inline, read_experiment, read_flag, state_fault, under_change};
use crate::catalogue::{Catalogue, Object};

/// The most that the clock of the planning node may be ahead of the leader's, in milliseconds.
const CLOCK_AHEAD_MS_MAX: i64 = 120_000;
/// Members for people. They can always change.
const NOTES: [&str; 4] = ["description", "owner", "purpose", "review_by"];

/// Returns the faults of a change set whose values and references are valid.
pub fn check_rules(next: &Catalogue, replaced: Replaced<'_>) -> Faults {
    let mut faults = Faults::new();
    let mut starts = None;
    for (position, (id, before)) in replaced.iter().enumerate() {
        let after = next.get(id).map(|object| &**object);
        let mut found = Faults::new();
        match (id.kind, after) {
            (ObjectKind::Experiment, Some(after)) => {
                let (before, Ok(after)) = (before.map(read_experiment), after.parse()) else {
                    continue;
                };
                found.extend(check_step(next, replaced, before.as_ref(), &after));
                if found.is_empty() {
                    let starts = starts.get_or_insert_with(|| StartCheck::new(next, replaced));
                    found = starts.check(before.as_ref(), &after);
                }
            }
            (ObjectKind::Experiment, None) if !replaced.is_rollback => {
                found.extend(before.and_then(|before| check_delete(&read_experiment(before))));
            }
            (ObjectKind::Flag, Some(after)) if !replaced.is_rollback => {
                found.extend(check_flag(next, before, after));
                if let Some(key) = attached_experiment(before, after) {
                    let starts = starts.get_or_insert_with(|| StartCheck::new(next, replaced));
                    found.extend(starts.check_attached(&key));
                }
            }
            (ObjectKind::Rollout, Some(after))
                if !replaced.is_rollback
                    && before.is_none_or(|before| before.hash != after.hash) =>
            {
                found.extend(check_challenger(next, after));
            }
            (ObjectKind::Metric | ObjectKind::Label, Some(after))
                if before.is_some_and(|before| !means_the_same(before, after)) =>
            {
                found.extend(check_unused(next, replaced, id));
            }
            _ => {}
        }
        faults.extend(found.into_iter().map(|fault| under_change(position, fault)));
    }
    faults
}

/// Checks that a state can follow that of an experiment.
pub(super) fn check_successor(
    experiment: &ExperimentDefinition,
    state: ExperimentState,
) -> Result<(), Fault> {
    let ExperimentDefinition { experiment: key, state: present, .. } = experiment;
    if present.successors().contains(&state) {
        return Ok(());
    }
    let possible: Vec<_> = present.successors().iter().map(|next| next.as_str()).collect();
    let advice = if possible.is_empty() {
        "create a new experiment".to_owned()
    } else {
        format!("its next state is {}", possible.join(" or "))
    };
    Err(state_fault("state", format!("{key} cannot go from {present} to {state}: {advice}")))
}

fn check_step(
    next: &Catalogue,
    replaced: Replaced<'_>,
    before: Option<&ExperimentDefinition>,
    after: &ExperimentDefinition,
) -> Faults {
    let mut faults = check_members(after);
    let same_run = before.filter(|it| it.started_at.is_some() && it.started_at == after.started_at);
    if let Some(before) = same_run {
        faults.extend(check_assignment(before, after));
    }
    if replaced.is_rollback {
        let undone = same_run.filter(|before| is_final(before.state, after.state));
        faults.extend(undone.and_then(|before| check_successor(before, after.state).err()));
        return faults;
    }
    faults.extend(check_times(before, after, next.at()));
    let Some(before) = before else { return faults };
    if before.salt() != after.salt() && after.forced.iter().any(|it| before.forced.contains(it)) {
        let message = "these hashes have the old salt: remove them, and force the arms again";
        faults.push(Fault::new(Code::ExperimentInvalid, "forced", message));
    }
    let mut flags = flags_of(next, &after.experiment);
    if before.state != after.state {
        if let Err(fault) = check_successor(before, after.state) {
            return vec![fault];
        }
        if after.state == ExperimentState::Shipped
            && let Some(flag) = flags.next()
        {
            let message = format!("{flag} still names the experiment: send `ship` again");
            faults.push(state_fault("state", message));
        }
    }
    if same_run.is_some() {
        faults.extend(check_measurement(before, after));
    } else if before.started_at.is_some()
        && !(inline::can_restart(before) && flags.any(|flag| replaced.touched.contains(flag)))
    {
        faults.push(state_fault("started_at", "the cluster writes this time: remove it"));
    }
    faults
}

/// Checks that the members which the cluster writes fit the state.
fn check_members(experiment: &ExperimentDefinition) -> Faults {
    let state = experiment.state;
    let is_draft = state == ExperimentState::Draft;
    let is_open = experiment.allocation.positions() <= experiment.open_positions();
    let has_arm = experiment.shipped_arm.is_some();
    let requirements = [
        ("started_at", experiment.started_at.is_none() == is_draft),
        ("own_homes", !(is_draft && experiment.own_homes)),
        ("stopped_at", experiment.stopped_at.is_some() == state.has_ended()),
        ("slices", if is_draft { experiment.slices.is_empty() } else { is_open }),
        (
            "shipped_arm",
            state == ExperimentState::Archived || has_arm == (state == ExperimentState::Shipped),
        ),
    ];
    unmet(requirements, &format!("the cluster writes this, and it does not fit the state {state}"))
}

fn unmet<const N: usize>(requirements: [(&str, bool); N], message: &str) -> Faults {
    let failed = requirements.into_iter().filter(|(_, holds)| !holds);
    failed.map(|(path, _)| state_fault(path, message)).collect()
}

fn check_times(
    before: Option<&ExperimentDefinition>,
    after: &ExperimentDefinition,
    now: TimestampMs,
) -> Faults {
    let started_at = before.and_then(|before| before.started_at);
    let stopped_at = before.and_then(|before| before.stopped_at);
    // A reset of the log's time can leave stored times in the future.
    let latest =
        Some(TimestampMs(now.0.saturating_add(CLOCK_AHEAD_MS_MAX))).max(started_at).max(stopped_at);
    let is_in_order = |at| (after.started_at..=latest).contains(&Some(at));
    let requirements = [
        ("started_at", after.started_at <= latest),
        ("stopped_at", after.stopped_at.is_none_or(is_in_order)),
    ];
    unmet(
        requirements,
        &format!("this time cannot be right at {now}: remove it, or check the clocks"),
    )
}

/// Checks that no unit of a run can change its arm, its treatment or its segments.
fn check_assignment(before: &ExperimentDefinition, after: &ExperimentDefinition) -> Faults {
    let treatment = |arm: &ArmDefinition| ArmDefinition { weight: 0, ..arm.clone() };
    let requirements = [
        ("flow", before.flow == after.flow),
        ("unit", before.unit == after.unit),
        ("salt", before.salt() == after.salt()),
        ("arms", before.arms.iter().map(treatment).eq(after.arms.iter().map(treatment))),
        ("slices", after.slices.starts_with(&before.slices)),
        ("own_homes", before.own_homes == after.own_homes),
        ("rule_bases", before.rule_bases == after.rule_bases),
        ("layer", before.layer == after.layer),
        ("holdouts", before.holdouts == after.holdouts),
        // Exposures store the positions of segments, and the equality of maps ignores the order.
        ("segments", before.segments.iter().eq(&after.segments)),
    ];
    unmet(requirements, "this is fixed since the start: undo the edit, or create a new experiment")
}

/// Checks that the test of a run is not chosen after its data, and that each edit has an effect.
fn check_measurement(before: &ExperimentDefinition, after: &ExperimentDefinition) -> Faults {
    let gets_first_metric = before.metric_names().is_empty() && !after.metrics.is_empty();
    let plan = [
        ("analysis", before.analysis == after.analysis || gets_first_metric),
        ("metrics", after.metrics.starts_with(&before.metrics)),
        ("guardrails", after.guardrails.starts_with(&before.guardrails)),
    ];
    let mut faults =
        unmet(plan, "the plan is fixed since the start: only append metrics or guardrails");
    let has_same_weights =
        before.arms.iter().zip(&after.arms).all(|(old, new)| old.weight == new.weight);
    if before.state.has_ended() {
        let has_same_arm = before.shipped_arm == after.shipped_arm
            || (before.state, after.state) == (ExperimentState::Stopped, ExperimentState::Shipped);
        let has_rows = before.state != ExperimentState::Archived;
        let ended = [
            ("arms", has_same_weights),
            (
                "allocation",
                (before.allocation, &before.slices) == (after.allocation, &after.slices),
            ),
            ("targeting", before.targeting == after.targeting),
            ("regions", before.regions == after.regions),
            ("from", before.from == after.from),
            ("until", before.until == after.until),
            ("automatic", before.automatic == after.automatic),
            ("forced", after.forced.iter().all(|forced| before.forced.contains(forced))),
            ("metrics", has_rows || before.metric_names() == after.metric_names()),
            ("stopped_at", before.stopped_at == after.stopped_at),
            ("shipped_arm", has_same_arm),
        ];
        faults.extend(unmet(ended, "the experiment has ended: undo the edit, or create a new one"));
    } else if !has_same_weights && before.open_positions() == verdict_config::flags::POSITIONS {
        let message = "weights apply to slices that are not open yet, and all are open: create a new \
                       experiment";
        faults.push(state_fault("arms", message));
    }
    faults
}

fn has_rows(state: ExperimentState) -> bool {
    !matches!(state, ExperimentState::Draft | ExperimentState::Archived)
}

fn check_delete(experiment: &ExperimentDefinition) -> Option<Fault> {
    let ExperimentDefinition { experiment: key, state, .. } = experiment;
    let steps = if state.is_active() { "stop and archive" } else { "archive" };
    has_rows(*state)
        .then(|| state_fault("", format!("{key} is {state}: {steps} it before you delete it")))
}

/// Checks that a flag has no experiment that these rules would miss.
fn check_flag(next: &Catalogue, before: Option<&Object>, after: &Object) -> Option<Fault> {
    let flag = read_flag(&after.body);
    if let Some(key) = flag["experiment"].as_str() {
        let message = "the flag has a key twice: keep one of the two";
        let is_indexed = flags_of(next, key).any(|id| *id == after.id);
        return (!is_indexed).then(|| Fault::new(Code::DuplicateName, "", message));
    }
    let rule = inline_experiment(&flag)?;
    let stored = before.and_then(|before| inline_experiment(&read_flag(&before.body)));
    let message = "the node did not convert the inline experiment: send the change again";
    (stored != Some(rule)).then(|| state_fault("experiment", message))
}

/// Refuses a challenger with a new inline experiment. It would run without an object, and so
/// without results, and the promotion would fail.
fn check_challenger(next: &Catalogue, rollout: &Object) -> Option<Fault> {
    let rollout: RolloutDefinition = rollout.parse().ok()?;
    let position = rollout.changes.iter().position(|change| {
        let flag = next.find(change.kind, &change.name).filter(|_| change.kind == ObjectKind::Flag);
        let stored = flag.and_then(|flag| inline_experiment(&read_flag(&flag.body)));
        let wanted = inline_experiment(&change.body).filter(|_| change.kind == ObjectKind::Flag);
        wanted.is_some() && wanted != stored
    })?;

    let message =
        "a rollout starts no experiment: apply the experiment first, and name its key here";
    Some(state_fault(&format!("changes[{position}].body.experiment"), message))
}

/// Returns the experiment that a flag names from this change on.
fn attached_experiment(before: Option<&Object>, after: &Object) -> Option<String> {
    let named = |flag: &Object| read_flag(&flag.body)["experiment"].as_str().map(str::to_owned);
    named(after).filter(|key| before.and_then(named).as_ref() != Some(key))
}

fn means_the_same(before: &Object, after: &Object) -> bool {
    let meaning = |object: &Object| {
        let mut members: serde_json::Map<String, Json> = object.parse().ok()?;
        members.retain(|key, _| !NOTES.contains(&key.as_str()));
        object.id.parse(&members.into()).ok()
    };
    meaning(before).is_some_and(|before| Some(before) == meaning(after))
}

/// Checks that no run has measured by a metric or a label and goes on doing so.
fn check_unused(next: &Catalogue, replaced: Replaced<'_>, id: &ObjectId) -> Option<Fault> {
    let metrics = next.referrers_of(id).chain([id]).filter(|it| it.kind == ObjectKind::Metric);
    let mut uses =
        metrics.flat_map(|metric| next.referrers_of(metric).map(move |user| (metric, user)));
    uses.find_map(|(metric, user)| {
        let before = read_experiment(replaced.former(next, user)?);
        let after = read_experiment(next.get(user)?);
        let is_frozen = has_rows(after.state)
            && before.started_at == after.started_at
            && before.metric_names().contains(&metric.name.as_str());
        let message = format!(
            "the result of {user} depends on {id}: give the new definition a new name, or archive the \
             experiment first"
        );
        is_frozen.then(|| state_fault("", message))
    })
}
