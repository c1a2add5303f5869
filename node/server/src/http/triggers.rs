//! The route `/v1/triggers`.

use axum::extract::State;
use verdict_api::TriggerList;
use verdict_automation::learning::triggers;
use verdict_config::ObjectKind;
use verdict_consensus::Log;

use super::{Handled, Incoming, SharedServices, json};

/// Lists the state that this node has applied.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<TriggerList> {
    request.check_query()?;
    let log = super::admin::cluster(&services)?.log();
    let (catalogue, checkpoints, mut list) =
        (log.catalogue(), log.checkpoints(), TriggerList::default());
    for name in catalogue.of_kind(ObjectKind::Model).map(|model| model.id.name.to_string()) {
        list.models.extend(triggers::read(&checkpoints, &name)?.map(|state| (name, state)));
    }
    let (definitions, unused) = triggers::definitions(&catalogue);
    list.notes.extend(unused.iter().map(|name| {
        format!("trigger/{name} has no effect: it names no model or alias, or the model has another one.")
    }));
    let exists =
        |key: &str| catalogue.of_kind(ObjectKind::Experiment).any(|it| it.id.name.as_str() == key);
    for (model, definition) in definitions {
        let absent = definition.experiments.iter().filter(|key| !exists(key));
        list.notes.extend(
            absent.map(|key| {
                format!("The triggers of {model} name {key:?}, which is no experiment.")
            }),
        );
    }
    json(&list)
}
