//! The checks of `regions`: experiments against their flows.

use verdict_config::definition::{ExperimentDefinition, ExperimentState, allows_region};
use verdict_config::{Code, Fault, Faults, ObjectKind};

use crate::catalogue::{Catalogue, Object};
use crate::experiments::{Replaced, read_experiment};
use crate::regions::{regions_in, regions_of_flow};

/// Returns the faults of the flows and experiments that a change set puts.
pub(super) fn check(next: &Catalogue, replaced: Replaced<'_>) -> Faults {
    let fault = |(position, id)| {
        let object = next.get(id)?;
        // An emergency may require a rollback. Nodes then withhold what must not leave a region.
        let is_checked = !replaced.is_rollback;
        let fault = match object.id.kind {
            ObjectKind::Flow if is_checked => check_flow(next, replaced, position, object),
            ObjectKind::Experiment if is_checked => {
                check_experiment(next, replaced, position, object)
            }
            _ => None,
        };
        Some(fault?.under(&format!("changes[{position}].body")))
    };
    replaced.touched.iter().enumerate().filter_map(fault).collect()
}

fn former<'a>(replaced: Replaced<'a>, position: usize) -> Option<&'a Object> {
    replaced.before.get(position)?.as_deref()
}

fn check_flow(
    next: &Catalogue,
    replaced: Replaced<'_>,
    position: usize,
    flow: &Object,
) -> Option<Fault> {
    let regions = regions_in(flow);
    if regions.is_empty() || former(replaced, position).is_some_and(|it| regions_in(it) == regions)
    {
        return None;
    }
    let experiments = next.of_kind(ObjectKind::Experiment).map(|object| read_experiment(object));
    let mut own = experiments.filter(|it| it.flow.as_deref() == Some(flow.id.name.as_str()));
    own.find_map(|experiment| find_conflict(&experiment, &regions))
}

fn check_experiment(
    next: &Catalogue,
    replaced: Replaced<'_>,
    position: usize,
    object: &Object,
) -> Option<Fault> {
    let after = read_experiment(object);
    let regions = regions_of_flow(next, after.flow.as_ref()?)?;
    let before = former(replaced, position).map(read_experiment);
    // A conflict that a rollback made must not block a pause or a stop.
    let is_known = before.is_some_and(|before| {
        (before.started_at, &before.flow, &before.regions)
            == (after.started_at, &after.flow, &after.regions)
    });
    if is_known { None } else { find_conflict(&after, &regions) }
}

/// Returns why an experiment does not fit the regions of its flow.
fn find_conflict(experiment: &ExperimentDefinition, regions: &[String]) -> Option<Fault> {
    let ExperimentDefinition { experiment: key, state, .. } = experiment;
    let has_rows = !matches!(state, ExperimentState::Draft | ExperimentState::Archived);
    if has_rows && !experiment.own_homes && !regions.is_empty() {
        let message = format!(
            "the experiment {key} started without regions, so all members may hold its rows: stop \
             and archive it before you limit its flow"
        );
        return Some(Fault::new(Code::ExperimentState, "regions", message));
    }
    let outside = experiment.regions.iter().find(|region| !allows_region(regions, region));
    let outside = outside.filter(|_| !state.has_ended())?;
    let message = format!(
        "the experiment {key} names the region {outside}, but its flow has only {}: remove the \
         region from the experiment, or add it to the flow",
        regions.join(", ")
    );
    Some(Fault::new(Code::ExperimentInvalid, "regions", message))
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;

    use super::*;
    use crate::command::{Author, Change, ChangeSet, Command, Propose};
    use crate::regions::check_move;
    use crate::validate::DefinitionValidator;

    const FLOW: &str = r#"{"flow":"pay","fields":{},"regions":["eu"]}"#;

    fn put(catalogue: &Catalogue, kind: ObjectKind, name: &str, body: &str) -> Option<Catalogue> {
        let change_set = ChangeSet::new(name, "w", vec![Change::put(kind, name, body)]);
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
        let (command, index) = (Command::Propose(propose), catalogue.revision() + 1);
        Some(crate::apply(catalogue, &command, index, &DefinitionValidator).ok()?.catalogue)
    }

    #[test]
    fn only_an_operator_moves_a_member_once_a_flow_has_regions() {
        let open = Catalogue::default();
        assert!(check_move(&open, 4, "us", "eu").is_ok());
        let limited = put(&open, ObjectKind::Flow, "pay", FLOW).unwrap();
        assert!(check_move(&limited, 4, "us", "eu").is_err());
        assert!(check_move(&limited, 4, "us", "us").is_ok());
        let assigned = put(&limited, ObjectKind::Member, "node-4", r#"{"region":"eu"}"#).unwrap();
        assert!(check_move(&assigned, 4, "us", "eu").is_ok());
    }
}
