//! The commands `list` and `show`.

use serde_json::json;
use verdict_api::Object;
use verdict_config::ObjectKind;
use verdict_config::definition::{ArmDefinition, ExperimentDefinition, ExperimentState};
use verdict_config::flags::Percent;

use crate::admin::changes;
use crate::client::Client;
use crate::output::{FAINT, GOOD, Output, WARN};
use crate::{CommandResult, EXIT_OK};

pub(super) fn list(client: &mut dyn Client, output: &Output) -> CommandResult {
    let objects = changes::list(client, ObjectKind::Experiment)?;
    if output.is_json() {
        output.json(&json!({ "experiments": objects }));
        return Ok(EXIT_OK);
    }
    if objects.is_empty() {
        output.print("There is no experiment. `verdict admin experiment create FILE` makes one.");
        return Ok(EXIT_OK);
    }
    let rows = objects.iter().map(|object| {
        let experiment = read(object);
        vec![
            object.name.clone(),
            describe_state(&experiment, output),
            experiment.flow.unwrap_or_default(),
            percent(experiment.allocation),
            join(experiment.arms.iter().map(|arm| arm.name.clone())),
            experiment.metrics.first().cloned().unwrap_or_default(),
            join(experiment.started_at),
        ]
    });
    let head = ["experiment", "state", "flow", "allocation", "arms", "primary metric", "started"];
    output.table(&head, rows.collect());
    Ok(EXIT_OK)
}

pub(super) fn show(key: &str, client: &mut dyn Client, output: &Output) -> CommandResult {
    if output.is_json() {
        return changes::show_object(client, ObjectKind::Experiment, key, output);
    }
    let object = changes::read(client, ObjectKind::Experiment, key)?;
    let experiment = read(&object);
    let state = describe_state(&experiment, output);
    output.print(format!("Experiment {key}: {state}, revision {}", object.revision));
    for (name, value) in facts(&experiment).into_iter().filter(|(_, value)| !value.is_empty()) {
        output.print(format!("  {} {value}", output.styled(FAINT, &format!("{name:<12}"))));
    }
    let arms = experiment.arms.iter().map(|arm| {
        let testers = experiment.forced.iter().filter(|forced| forced.arm == arm.name).count();
        vec![arm.name.clone(), arm.weight.to_string(), testers.to_string(), describe_arm(arm)]
    });
    output.table(&["arm", "weight", "testers", "sets"], arms.collect());
    if !experiment.slices.is_empty() {
        let slices = experiment.slices.iter();
        let rows = slices.map(|slice| vec![percent(slice.until), join(&slice.weights)]);
        output.table(&["slice until", "weights"], rows.collect());
    }
    Ok(EXIT_OK)
}

fn read(object: &Object) -> ExperimentDefinition {
    ExperimentDefinition::from_stored(&object.name, &object.body).0
}

fn facts(experiment: &ExperimentDefinition) -> Vec<(&'static str, String)> {
    let layer = experiment.layer.iter();
    let layer =
        layer.map(|it| format!("{}, {} to {}", it.name, percent(it.from), percent(it.until)));
    let holdouts =
        experiment.holdouts.iter().map(|it| format!("{} {}", it.name, percent(it.share)));
    let automatic = experiment.automatic.iter();
    let automatic = automatic.map(|it| format!("{} every {}", percent(it.step), it.every));
    vec![
        ("description", join(&experiment.description)),
        ("owner", join(&experiment.owner)),
        ("flow", join(&experiment.flow)),
        ("unit", join(&experiment.unit)),
        ("allocation", percent(experiment.allocation)),
        ("automatic", join(automatic)),
        ("layer", join(layer)),
        ("holdouts", join(holdouts)),
        ("targeting", join(&experiment.targeting)),
        ("regions", join(&experiment.regions)),
        ("from", join(experiment.from)),
        ("until", join(experiment.until)),
        ("metrics", join(&experiment.metrics)),
        ("guardrails", list_guardrails(experiment)),
        ("segments", join(experiment.segments.keys())),
        ("planned", join(experiment.analysis.units.map(|units| format!("{units} units")))),
        ("started", join(experiment.started_at)),
        ("stopped", join(experiment.stopped_at)),
    ]
}

fn describe_state(experiment: &ExperimentDefinition, output: &Output) -> String {
    let style = match experiment.state {
        ExperimentState::Running | ExperimentState::Shipped => GOOD,
        ExperimentState::Paused | ExperimentState::Stopped => WARN,
        ExperimentState::Draft | ExperimentState::Archived => FAINT,
    };
    let arm = join(experiment.shipped_arm.iter().map(|arm| format!(" ({arm})")));
    output.styled(style, experiment.state.as_str()) + &arm
}

fn list_guardrails(experiment: &ExperimentDefinition) -> String {
    let listed = experiment.guardrails.iter().map(|guardrail| guardrail.metric.clone());
    // Without `flow`, only the result shows whether a flow takes part.
    let defaults = experiment.default_guardrails().filter(|_| experiment.flow.is_some());
    join(listed.chain(defaults.map(str::to_owned)))
}

fn describe_arm(arm: &ArmDefinition) -> String {
    let variant = arm.variant.iter().map(|variant| format!("variant {variant}"));
    let models = arm.models.iter().map(|(key, model)| format!("model {model} for {key}"));
    let rules = arm.rules.iter().map(|(old, new)| format!("rules {new} for {old}"));
    let edits = arm.changes.iter().map(|change| format!("edits of {}", change.name));
    let levels = arm.levels.map(|it| format!("levels {}/{}/{}", it.medium, it.high, it.critical));
    join(variant.chain(models).chain(rules).chain(edits).chain(levels))
}

fn percent(share: Percent) -> String {
    format!("{} %", f64::from(share.positions()) / 1_000.0)
}

fn join(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}
