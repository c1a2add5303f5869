//! The merge of a flag's inline experiment.
//!
//! The cluster makes an object of it, and leaves only the key in the flag. People then edit that object.

use serde_json::{Value as Json, json};
use verdict_config::definition::{
    ArmDefinition, ExperimentDefinition, ExperimentState, inline_experiment,
};
use verdict_config::flags::{ArmRule, ExperimentRule};
use verdict_config::{ObjectId, ObjectKind};

use super::{FolderSide, Merged, matches};
use crate::catalogue_dir::experiment_id;

/// Returns what a flag can say about an experiment, in one spelling.
pub(crate) fn inline_form(experiment: &ExperimentDefinition) -> Json {
    let convert = |arm: &ArmDefinition| ArmRule {
        variant: arm.variant.clone().unwrap_or_default(),
        weight: arm.weight,
        arm: Some(arm.name.clone()).filter(|name| Some(name) != arm.variant.as_ref()),
    };

    json!(ExperimentRule {
        key: experiment.experiment.clone(),
        share: experiment.allocation,
        arms: experiment.arms.iter().map(convert).collect(),
        salt: experiment.salt.clone().filter(|salt| *salt != experiment.experiment),
        by: experiment.unit.clone(),
        from: experiment.from,
        until: experiment.until,
        regions: experiment.regions.clone(),
    })
}

/// Returns a flag whose inline experiment has the spelling of [`inline_form`].
pub(super) fn normalise_flag(flag: &Json) -> Option<Json> {
    let experiment = ExperimentDefinition::from_inline(&inline_experiment(flag)?);
    let mut normal = flag.clone();
    normal["experiment"] = inline_form(&experiment);
    Some(normal)
}

impl FolderSide<'_> {
    /// Like [`Self::merge`], and includes the object of an inline experiment. `stored` reads the catalogue.
    #[must_use]
    pub fn merge_with(
        &self,
        present: Option<&Json>,
        stored: impl Fn(&ObjectId) -> Option<Json>,
    ) -> Merged {
        let Some(expanded) = present.and_then(|flag| self.expand(flag, stored)) else {
            return self.merge(present);
        };

        let mut merged = self.merge(Some(&expanded));
        if let Some(flag) = &mut merged.value
            && flag["experiment"] == expanded["experiment"]
        {
            flag["experiment"] = expanded["experiment"]["key"].clone();
        }
        merged
    }

    /// Returns the cluster's flag with its experiment inline, if the folder or its base has that form.
    fn expand(&self, flag: &Json, stored: impl Fn(&ObjectId) -> Option<Json>) -> Option<Json> {
        let key = flag["experiment"].as_str().filter(|_| self.id.kind == ObjectKind::Flag)?;
        let (experiment, _) =
            ExperimentDefinition::from_stored(key, &stored(&experiment_id(key)?)?);
        let mut inline = inline_form(&experiment);

        let own = self.value.and_then(inline_experiment).filter(|rule| rule.key == key);
        let base = self.base.and_then(|base| base.get("experiment"));
        if own.is_none() && !matches(base, Some(&inline)) {
            return None;
        }

        // A put with another inline experiment would also end a pause.
        let differs = own.is_some_and(|rule| !experiment.agrees_with(&rule));
        if differs && experiment.state != ExperimentState::Running {
            inline["state"] = json!(experiment.state);
        }

        let mut expanded = flag.clone();
        expanded["experiment"] = inline;
        Some(expanded)
    }
}
