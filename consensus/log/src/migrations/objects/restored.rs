//! The migration of the values that a rollback takes from the history of an earlier release.

use verdict_config::definition::{ExperimentDefinition, inline_experiment};
use verdict_config::flags::ExperimentRule;
use verdict_config::{FromText, ObjectKind, TimestampMs};

use super::{position, put_experiment, rule_set_of, typed_rollout};
use crate::catalogue::Catalogue;
use crate::command::Change;
use crate::experiments::inline::{InlineRules, check_key, convert};
use crate::experiments::{find_experiment, read_flag};
use crate::migrations::defaults;

/// Brings the changes of a rollback into today's form, so that no rollback undoes the migration.
pub(crate) fn migrate_restored(catalogue: &Catalogue, changes: &mut Vec<Change>) {
    changes.retain(|change| !is_working_copy(change));

    for change in changes.iter_mut().filter(|change| change.kind == ObjectKind::Rollout) {
        let typed = change.body.as_deref().and_then(|text| typed_rollout(&change.name, text));
        change.body = typed.or(change.body.take());
    }

    for index in 0..changes.len() {
        name_experiment(catalogue, changes, index);
    }

    defaults::migrate_restored(catalogue, changes);

    changes.retain(|change| {
        let present = catalogue.find(change.kind, &change.name);
        present.is_none_or(|present| change.body.as_deref() != Some(&*present.body))
    });
}

fn is_working_copy(change: &Change) -> bool {
    let text = change.body.as_deref().filter(|_| change.kind == ObjectKind::Setting);
    let value = text.and_then(|text| serde_json::from_slice(text).ok());
    value.is_some_and(|value| rule_set_of(&change.name, &value).is_some())
}

/// Replaces the inline experiment of a restored flag by its key, and plans the experiment's object.
fn name_experiment(catalogue: &Catalogue, changes: &mut Vec<Change>, index: usize) -> Option<()> {
    let change = changes.get(index).filter(|change| change.kind == ObjectKind::Flag)?;
    let mut flag = read_flag(change.body.as_deref()?);
    let rule = inline_experiment(&flag)?;
    check_key(&rule, &InlineRules::new()).ok()?;

    let planned = position(changes, ObjectKind::Experiment, &rule.key);
    let run = plan_run(catalogue, &rule, planned.and_then(|planned| changes.get(planned)))?;
    let present = catalogue.find(ObjectKind::Experiment, &rule.key);
    let put = put_experiment(&run).expecting(present.map_or(0, |present| present.revision));
    match planned {
        Some(planned) => *changes.get_mut(planned)? = put,
        None => changes.push(put),
    }

    flag["experiment"] = rule.key.into();
    changes.get_mut(index)?.body = Some(flag.to_string().into_bytes());
    Some(())
}

/// Returns the object of an inline experiment after the rollback, or `None` if another experiment
/// keeps its key. `planned` is what the rollback would do to that key.
fn plan_run(
    catalogue: &Catalogue,
    rule: &ExperimentRule,
    planned: Option<&Change>,
) -> Option<ExperimentDefinition> {
    let restored =
        planned.and_then(|change| ExperimentDefinition::from_text(change.body.as_deref()?).ok());
    if let Some(restored) = restored.filter(|restored| !restored.arms.is_empty()) {
        return restored.agrees_with(rule).then_some(restored);
    }

    match find_experiment(catalogue, &rule.key) {
        // The run goes on, with its rows. No rollback undoes a stop.
        Some(mut run) if run.started_at.is_some() && run.has_arms_of(rule) => {
            if planned.is_some() && run.state.is_active() {
                run.take_eligibility(rule);
            }
            Some(run)
        }
        Some(_) if planned.is_none() => None,
        replaced => {
            // The time of the start identifies the run.
            let last = replaced.as_ref().and_then(|run| run.started_at).unwrap_or_default();
            let started_at = catalogue.at().max(TimestampMs(last.0.saturating_add(1)));
            Some(convert(rule, replaced, started_at))
        }
    }
}
