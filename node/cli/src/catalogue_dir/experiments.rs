//! The comparison of files with objects that the cluster has completed.
//!
//! A file need not have the slices and times of a running experiment, and a flag can keep its
//! experiment inline. Neither is a difference.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use verdict_config::catalogue::{CatalogueText, are_equivalent};
use verdict_config::definition::{ExperimentDefinition, inline_experiment};
use verdict_config::{ObjectId, ObjectKind, ObjectName};

/// Returns whether a put of a value would change nothing. `stored` reads the catalogue.
pub fn is_applied(
    id: &ObjectId,
    wanted: &Json,
    stored: impl Fn(&ObjectId) -> Option<Json>,
) -> bool {
    let Some(mut present) = stored(id) else { return false };
    if id.kind == ObjectKind::Experiment {
        let (present, _) = ExperimentDefinition::from_stored(id.name.as_str(), &present);
        let put = ExperimentDefinition::from_put(id.name.as_str(), wanted, Some(&present));
        return put.is_ok_and(|put| put == present);
    }
    if id.kind == ObjectKind::Flag
        && let Some(rule) =
            inline_experiment(wanted).filter(|rule| present["experiment"] == rule.key)
        && let Some(object) = experiment_id(&rule.key).and_then(|id| stored(&id))
        && ExperimentDefinition::from_stored(&rule.key, &object).0.agrees_with(&rule)
    {
        present["experiment"] = wanted["experiment"].clone();
    }
    are_equivalent(id, &present, wanted)
        || (id.kind == ObjectKind::Rollout
            && are_equivalent(id, &super::exported_value(id, &present, stored), wanted))
}

/// Returns the experiments that the flags of a folder have inline.
pub(super) fn inline_ids(folder: &CatalogueText) -> BTreeSet<ObjectId> {
    let flags = folder.objects.values().filter(|object| object.id.kind == ObjectKind::Flag);
    flags.filter_map(|flag| experiment_id(&inline_experiment(&flag.body)?.key)).collect()
}

pub(crate) fn experiment_id(key: &str) -> Option<ObjectId> {
    let kind = ObjectKind::Experiment;
    Some(ObjectId { kind, name: ObjectName::new(kind, key).ok()? })
}
