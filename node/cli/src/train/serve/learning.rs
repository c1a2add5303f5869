//! The option `--learning`: the learning object of a trained model, and what its flow must allow.
//!
//! It adds what is missing, and never replaces what a user has written.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Value as Json, json};
use verdict_actors::learning::sensitive_inputs;
use verdict_config::ObjectKind;
use verdict_config::catalogue::{read_files, write_files};
use verdict_config::definition::{FlowDefinition, LabelDefinition, keep_days_for_label};
use verdict_config::model::{ModelManifest, ModelTask};
use verdict_config::time::DAY_MS;

use super::{ServingFlow, if_equivalent, object_id};
use crate::{Failure, data, yaml};

/// Jobs need mature records of at least this many days.
const MATURE_DAYS_MIN: i64 = 30;

/// The result of `--learning`.
pub(in crate::train) struct Learning {
    /// The file of the learning object.
    pub file: PathBuf,
    /// What was written or kept, in sentences.
    pub notes: Vec<String>,
}

impl ServingFlow {
    /// Returns whether the flow has a label, and the model no learning object yet.
    pub(in crate::train) fn could_learn(&self, manifest: &ModelManifest) -> bool {
        let id = object_id(ObjectKind::Learning, self.served_name(&manifest.name));
        self.check_learning(manifest).is_ok()
            && id.is_ok_and(|id| !self.text.objects.contains_key(&id))
    }

    /// Checks before the training that a node can retrain the model.
    pub(in crate::train) fn check_learning(&self, manifest: &ModelManifest) -> Result<(), Failure> {
        if manifest.task != ModelTask::Classification {
            return Err(Failure::new("--learning needs a model that learns labels: leave it out"));
        }
        let Some(flow) = &self.existing else {
            return Err(Failure::new(format!(
                "--learning needs a flow with a label, and {} has no flow {} yet: run `verdict \
                 quickstart DIR --data FILE --label COLUMN`, which writes both and trains the model, \
                 or leave --learning out",
                self.dir.display(),
                self.flow
            )));
        };
        if flow.label.is_none() {
            return Err(Failure::new(format!(
                "--learning needs the outcomes of decisions, and the flow {} has no label: write \
                 `label: NAME` in it and the file labels/NAME.yaml, or begin with `verdict init`",
                self.flow
            )));
        }

        let name = self.served_name(&manifest.name);
        let text = object_text(&json!({ "learning": name, "flow": self.flow }));
        read_files(&BTreeMap::from([(format!("learning/{name}.yaml"), text.into_bytes())]))?;
        Ok(())
    }

    /// Writes what the loop needs. The folder must have the trained model and its flow.
    pub(in crate::train) fn write_learning(
        &self,
        manifest: &ModelManifest,
    ) -> Result<Learning, Failure> {
        let folder = Self::open(&self.dir, &self.flow)?;
        let compiled = folder.compile(&manifest.name)?;
        let mut flow = folder.existing.as_ref().unwrap_or(compiled.flow.definition()).clone();

        let name = folder.served_name(&manifest.name);
        let present = folder.text.objects.get(&object_id(ObjectKind::Learning, name)?);
        let path =
            present.map_or_else(|| format!("learning/{name}.yaml"), |object| object.file.clone());
        let file = self.dir.join(path);

        let mut notes = Vec::new();
        notes.extend(allow_fields(&mut flow, sensitive_inputs(&compiled.flow, &manifest.columns)));
        if let Some(label) = compiled.label.as_ref().filter(|_| present.is_none()) {
            notes.extend(check_retention(&flow, label));
        }
        folder.write_flow(&flow)?;

        let proposed = verdict_learning::default_definition(manifest, name, &flow);
        if let Some(present) = present {
            notes.push(describe_kept(&present.body, &proposed));
        } else {
            data::write_bytes(&file, object_text(&proposed).as_bytes())?;
            notes.push(format!(
                "With this object, nodes retrain {name} on a schedule and after a loss, and roll out \
                 each version that passes its gates. Applying it needs the role releaser. \
                 `verdict backtest --learning` shows what it would have done."
            ));
        }
        Ok(Learning { file, notes })
    }

    /// Writes the changes of `training` and `record`, with the file's comments if that is possible.
    fn write_flow(&self, flow: &FlowDefinition) -> Result<(), Failure> {
        let Some(((path, source), before)) = self.source.as_ref().zip(self.existing.as_ref())
        else {
            return Ok(());
        };
        if before == flow {
            return Ok(());
        }

        let body = json!(flow);
        let mut text = source.clone();
        if before.training != flow.training {
            text = yaml::set_entry(&text, "training", &body["training"]);
        }
        if before.record != flow.record {
            text = yaml::set_entry(&text, "record", &body["record"]);
        }

        let id = object_id(ObjectKind::Flow, &self.flow)?;
        let bytes = match if_equivalent(&id, &body, path, text) {
            Some(edited) => edited,
            None if path.ends_with(".json") => format!("{body:#}\n").into_bytes(),
            None => write_files(&BTreeMap::from([(id, body)]))?.into_values().flatten().collect(),
        };
        data::write_bytes(&self.dir.join(path), &bytes)
    }
}

fn object_text(object: &Json) -> String {
    let mut text = "# yaml-language-server: $schema=../schemas/learning.schema.json\n".to_owned();
    for (key, value) in object.as_object().into_iter().flatten() {
        text.push_str(&format!("{key}: {}\n", yaml::inline(value)));
    }
    text
}

fn allow_fields(flow: &mut FlowDefinition, mut fields: Vec<String>) -> Option<String> {
    let allowed = flow.training.as_ref().map_or(&[][..], |training| &training.sensitive);
    fields.retain(|field| !allowed.contains(field));
    if fields.is_empty() {
        return None;
    }

    let names = fields.join(", ");
    flow.training.get_or_insert_default().sensitive.extend(fields);
    Some(format!(
        "The model reads sensitive fields, so the flow's training.sensitive now allows {names} in \
         encrypted training sets."
    ))
}

fn check_retention(flow: &FlowDefinition, label: &LabelDefinition) -> Option<String> {
    let days = flow.record.0.keep_days?;
    let mature_after = label.mature_after;
    let needed = keep_days_for_label(mature_after);

    (i64::from(days) - mature_after.0 / DAY_MS < MATURE_DAYS_MIN).then(|| {
        format!(
            "Labels mature after {mature_after} and records expire after {days} days, so jobs get few \
             rows: set the flow's record.keep_days to {needed}."
        )
    })
}

/// Says that a learning object stays, and what a new one would have had instead.
fn describe_kept(present: &Json, proposed: &Json) -> String {
    let mut note = "The learning object exists, and stays as it is.".to_owned();
    for (key, value) in proposed.as_object().into_iter().flatten() {
        let is_equal = match value.as_object() {
            Some(members) => members.iter().all(|(name, member)| present[key][name] == *member),
            None => present[key] == *value,
        };
        if !is_equal {
            note.push_str(&format!(" A new one would have `{key}: {}`.", yaml::inline(value)));
        }
    }
    note
}
