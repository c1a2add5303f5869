//! Catalogue files of a flow that serves a trained model.
//!
//! All checks run before the training. The plan reads the catalogue, takes column kinds from the
//! fields of an existing flow, and compiles the flow with a model of the same columns and labels.
//! The files written after the training are the checked ones.

mod compile;
mod learning;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::json;
use verdict_compiler::{CatalogueObjects, check_catalogue};
use verdict_config::catalogue::{
    CatalogueText, FOLDER_FILE, are_equivalent, read_files, write_files,
};
use verdict_config::definition::{ClassifyDefinition, FlowDefinition, ModelChoice};
use verdict_config::model::{
    ColumnKind, ModelFile, ModelManifest, ModelObject, ModelTask, content_hash,
};
use verdict_config::{Code, Fault, Field, FieldType, ObjectId, ObjectKind, ObjectName};
use verdict_engines::ModelFiles;
use verdict_rules::RuleLimits;
use verdict_tables::field_name;

use super::{risk, write_model};
use crate::merge::FolderSettings;
use crate::{Failure, catalogue_dir, data, error_text};

pub(super) use learning::Learning;

/// Returns the positive label of the catalogue's present model of this name. The new model keeps
/// it. The default is the rarer label, so new data could otherwise invert the risk score of a flow.
pub(super) fn read_positive_label(catalogue: &Path, model: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Manifest {
        positive_label: Option<String>,
    }
    let path = catalogue.join("models").join(model).join("model.json");
    serde_json::from_slice::<Manifest>(&data::read_bytes(&path).ok()?).ok()?.positive_label
}

/// A catalogue folder and the flow that will serve a model.
pub(super) struct ServingFlow {
    dir: PathBuf,
    flow: String,
    text: CatalogueText,
    /// The current definition of the flow, if it exists.
    existing: Option<FlowDefinition>,
    /// The path and text of the flow's file.
    source: Option<(String, String)>,
}

impl ServingFlow {
    /// Reads the catalogue folder, which need not exist yet.
    pub(super) fn open(dir: &Path, flow: &str) -> Result<Self, Failure> {
        data::check_out_dir(dir)?;
        let files = match dir.is_dir() {
            true => {
                catalogue_dir::read_dir(dir).map_err(|error| Failure::new(error.to_string()))?
            }
            false => BTreeMap::new(),
        };
        let text = read_files(&files).map_err(Failure::Faults)?;
        let id = object_id(ObjectKind::Flow, flow)?;
        let source = text.objects.get(&id).and_then(|object| {
            let bytes = files.get(&object.file)?;
            Some((object.file.clone(), String::from_utf8(bytes.clone()).ok()?))
        });
        let existing = match text.objects.get(&id) {
            Some(object) => {
                let read = serde_json::from_value(object.body.clone());
                Some(read.map_err(|error| {
                    let file = dir.join(&object.file);
                    Failure::new(format!("{}: {}", file.display(), error_text::json(&error)))
                })?)
            }
            None => None,
        };
        Ok(Self { dir: dir.to_owned(), flow: flow.to_owned(), text, existing, source })
    }

    /// Returns the fields of the flow, if it exists.
    pub(super) fn fields(&self) -> Option<&indexmap::IndexMap<String, Field>> {
        self.existing.as_ref().map(|flow| &flow.fields)
    }

    /// Checks before the training that the flow can serve the model, and returns the files to
    /// write. `manifest` is complete except for the results of the training.
    /// With `is_risk`, a classifier becomes the stage `risk`.
    /// It gets the model's levels if it has none of the user's, or with `sets_levels`.
    pub(super) fn plan(
        &self,
        manifest: &ModelManifest,
        is_risk: bool,
        sets_levels: bool,
    ) -> Result<Plan, Failure> {
        let is_risk = is_risk && manifest.task == ModelTask::Classification;
        let mut definition = match &self.existing {
            Some(existing) => self.extended(existing, manifest, is_risk)?,
            None => Some(new_flow(&self.flow, manifest)),
        };
        let flow = definition.as_ref().or(self.existing.as_ref());
        let flow = flow
            .filter(|flow| is_risk && risk::takes_levels(flow, self.served_name(&manifest.name)));
        if sets_levels && flow.is_none() {
            return Err(Failure::new(
                "--review-share and --cost-false-decline need a flow whose only model is the stage `risk`, \
                 with levels as probabilities: leave them out, and take the levels from the report",
            ));
        }
        if let Some((flow, [medium, high, critical])) = flow.zip(manifest.levels)
            && (sets_levels || !self.has_own_levels())
        {
            let levels =
                serde_json::json!({ "medium": medium, "high": high, "critical": critical });
            definition.insert(flow.clone()).score.levels =
                serde_json::from_value(levels).map_err(anyhow::Error::from)?;
        }
        let mut objects = CatalogueObjects::from(&self.text);
        objects.at_ms = verdict_supervision::clock::now().0;
        let model = object_id(ObjectKind::Model, &manifest.name)?;
        objects.put(model.clone(), to_json(&untrained_model_object(manifest))?);
        let flow = object_id(ObjectKind::Flow, &self.flow)?;
        let mut files = BTreeMap::new();
        if let Some(definition) = &definition {
            let body = serde_json::to_value(definition).map_err(anyhow::Error::from)?;
            objects.put(flow.clone(), body.to_string().into_bytes());
            files = write_files(&BTreeMap::from([(flow.clone(), body.clone())]))
                .map_err(|faults| Failure::Faults(with_advice(faults)))?;
            for (path, bytes) in &mut files {
                let short = without_score(&String::from_utf8_lossy(bytes));
                if let Some(short) = if_equivalent(&flow, &body, path, short) {
                    *bytes = short;
                }
            }
            // Names such as `null` or `1e3` must be unchanged when the text is read again.
            let reread =
                read_files(&files).map_err(|faults| Failure::Faults(with_advice(faults)))?;
            if reread
                .objects
                .get(&flow)
                .is_none_or(|object| !are_equivalent(&flow, &object.body, &body))
            {
                return Err(Failure::new(format!(
                    "the flow {:?} cannot be written as a file: rename it or its columns",
                    self.flow
                )));
            }
            if let Some(((path, source), existing)) =
                self.source.as_ref().zip(self.existing.as_ref())
            {
                let edited = match is_risk {
                    true => {
                        if_equivalent(&flow, &body, path, risk::edit(source, existing, definition))
                    }
                    false => append_block(&flow, &body, path, source, &files),
                };
                if let Some(edited) = edited {
                    files = BTreeMap::from([(path.clone(), edited)]);
                }
            }
        }
        let report = check_catalogue(&objects, None, RuleLimits::default());
        let own_faults =
            report.faults.into_iter().filter(|fault| [&model, &flow].contains(&&fault.object));
        let faults: Vec<Fault> = own_faults.map(|found| found.fault).collect();
        if !faults.is_empty() {
            return Err(Failure::Faults(with_advice(faults)));
        }
        let definition = definition.or_else(|| self.existing.clone());
        Ok(Plan { dir: self.dir.clone(), flow: self.flow.clone(), files, definition })
    }

    /// Returns the alias through which the stage `risk` calls a model, or else the model's name.
    fn served_name<'a>(&'a self, model: &'a str) -> &'a str {
        let stage = self.existing.as_ref().and_then(|flow| flow.models.get(risk::STAGE));
        match stage.map(|stage| &stage.model) {
            Some(ModelChoice::Name(alias)) if self.alias_target(alias) == Some(model) => alias,
            _ => model,
        }
    }

    fn alias_target(&self, alias: &str) -> Option<&str> {
        self.text.objects.get(&object_id(ObjectKind::Alias, alias).ok()?)?.body["model"].as_str()
    }

    /// Returns whether the flow has other levels than those that came with its model.
    fn has_own_levels(&self) -> bool {
        let Some(flow) = &self.existing else { return false };
        let suggested = || {
            let ModelChoice::Name(name) = &flow.models.get(risk::STAGE)?.model else { return None };
            let name = self.alias_target(name).unwrap_or(name);
            let model = self.text.objects.get(&object_id(ObjectKind::Model, name).ok()?)?;
            <[f64; 3]>::deserialize(&model.body["manifest"]["levels"]).ok()
        };
        flow.score.levels.probabilities().is_some_and(|levels| Some(levels) != suggested())
    }

    /// Returns an existing flow extended by the model, or `None` if it already refers to the model.
    fn extended(
        &self,
        existing: &FlowDefinition,
        manifest: &ModelManifest,
        is_risk: bool,
    ) -> Result<Option<FlowDefinition>, Failure> {
        if self.refers_to_model(existing, self.served_name(&manifest.name)) {
            return Ok(None);
        }
        if is_risk && let Some(definition) = risk::put_model(existing, &manifest.name)? {
            return Ok(Some(definition));
        }
        let mut definition = existing.clone();
        let has_no_model = match &definition.classify {
            Some(classify) => classify.model.is_none(),
            None => definition.models.is_empty(),
        };
        if is_risk || !has_no_model {
            return Err(Failure::new(format!(
                "the flow {flow} names other models than {model}, so that it would not be served: \
                 name one of the flow's models with --name, put {model} into {place} first, or \
                 train without --catalogue",
                flow = self.flow,
                model = manifest.name,
                place = self.dir.join("flows").join(format!("{}.yaml", self.flow)).display(),
            )));
        }
        match (&mut definition.classify, manifest.task) {
            (Some(classify), ModelTask::Classification) => {
                classify.model = Some(ModelChoice::Name(manifest.name.clone()));
            }
            _ => put_model(&mut definition, manifest),
        }
        Ok(Some(definition))
    }

    /// Returns whether a flow refers to a model, directly or through a flag.
    fn refers_to_model(&self, flow: &FlowDefinition, model: &str) -> bool {
        let classify = flow.classify.iter().filter_map(|classify| classify.model.as_ref());
        let scores = flow.models.values().map(|score| &score.model);
        let mut choices = classify.chain(scores);
        choices.any(|choice| match choice {
            ModelChoice::Flag { flag } => {
                self.choices_of_flag(flag).iter().any(|variant| variant.names_model(model))
            }
            direct => direct.names_model(model),
        })
    }

    /// Returns the variants of a flag that select models.
    fn choices_of_flag(&self, key: &str) -> Vec<ModelChoice> {
        #[derive(Deserialize)]
        struct Flag {
            variants: BTreeMap<String, serde_json::Value>,
        }
        let object =
            object_id(ObjectKind::Flag, key).ok().and_then(|id| self.text.objects.get(&id));
        let flag = object.and_then(|object| Flag::deserialize(&object.body).ok());
        let variants = flag.into_iter().flat_map(|flag| flag.variants.into_values());
        variants.filter_map(|variant| serde_json::from_value(variant).ok()).collect()
    }
}

/// Removes `score` from a generated flow. Where it has only defaults, a user can then add their own.
fn without_score(text: &str) -> String {
    let mut kept = String::new();
    let mut is_score = false;
    for line in text.split_inclusive('\n') {
        is_score = line.starts_with("score:") || (is_score && line.starts_with(' '));
        if !is_score {
            kept.push_str(line);
        }
    }
    kept
}

/// Appends the model's part to the text of a flow's file, so that comments and order are preserved.
/// Returns `None` if the resulting text does not represent the flow.
fn append_block(
    flow: &ObjectId,
    body: &serde_json::Value,
    path: &str,
    source: &str,
    written: &BTreeMap<String, Vec<u8>>,
) -> Option<Vec<u8>> {
    let whole = std::str::from_utf8(written.values().next()?).ok()?;
    ["classify:", "models:"].into_iter().find_map(|key| {
        let mut lines = whole.lines().skip_while(|line| !line.starts_with(key));
        let mut block = vec![lines.next()?];
        block.extend(lines.take_while(|line| line.starts_with([' ', '-'])));
        let end = if source.contains("\r\n") { "\r\n" } else { "\n" };
        let text = format!("{}{end}{}{end}", source.trim_end(), block.join(end));
        if_equivalent(flow, body, path, text)
    })
}

/// Returns the text of a flow's file, if it represents `body`.
fn if_equivalent(
    flow: &ObjectId,
    body: &serde_json::Value,
    path: &str,
    text: String,
) -> Option<Vec<u8>> {
    let read = read_files(&BTreeMap::from([(path.to_owned(), text.clone().into_bytes())])).ok()?;
    are_equivalent(flow, &read.objects.get(flow)?.body, body).then(|| text.into_bytes())
}

/// The files to write after the training.
pub(super) struct Plan {
    dir: PathBuf,
    flow: String,
    files: BTreeMap<String, Vec<u8>>,
    /// The flow as it will be.
    pub definition: Option<FlowDefinition>,
}

impl Plan {
    /// Writes the model and the flow, and returns the path of the flow's file.
    pub(super) fn write(
        &self,
        manifest: &ModelManifest,
        files: &ModelFiles,
    ) -> Result<PathBuf, Failure> {
        let settings = self.dir.join(FOLDER_FILE);
        if !self.dir.join("flows").exists() && !settings.exists() {
            data::write_bytes(&settings, FolderSettings::version_text().as_bytes())?;
        }
        write_model(&self.dir.join("models").join(&manifest.name), files)?;
        crate::objects::write_schemas(&self.dir)?;
        let mut flow_file = self.dir.join("flows").join(format!("{}.yaml", self.flow));
        for (path, bytes) in &self.files {
            flow_file = self.dir.join(path);
            data::write_bytes(&flow_file, bytes)?;
        }
        Ok(flow_file)
    }
}

/// Adds advice about the data's columns to the faults of a generated flow.
fn with_advice(mut faults: Vec<Fault>) -> Vec<Fault> {
    for fault in &mut faults {
        let Some(column) = fault.path.strip_prefix("fields.") else { continue };
        let plain = field_name(column);
        let action = if plain == column {
            format!("rename the column {column:?} in the data")
        } else {
            format!("rename the column {column:?} in the data, for example to {plain}")
        };
        fault.message = format!(
            "{}. A column becomes a field of the flow: {action}, or train without --catalogue",
            fault.message.trim_end_matches('.')
        );
        fault.code = match fault.code {
            Code::DuplicateName => Code::DuplicateName,
            _ => Code::TrainingData,
        };
        // The fault refers to a file that does not exist.
        (fault.file, fault.line, fault.column) = (None, None, None);
    }
    faults
}

fn object_id(kind: ObjectKind, name: &str) -> Result<ObjectId, Failure> {
    let name = ObjectName::new(kind, name).map_err(|fault| Failure::Faults(vec![fault]))?;
    Ok(ObjectId { kind, name })
}

fn to_json(object: &ModelObject) -> Result<Vec<u8>, Failure> {
    Ok(serde_json::to_vec(object).map_err(anyhow::Error::from)?)
}

/// Returns the object of a model that is not trained yet. Its columns are known, but its files are
/// not.
fn untrained_model_object(manifest: &ModelManifest) -> ModelObject {
    let text = serde_json::to_vec(manifest).unwrap_or_default();
    let file = ModelFile {
        path: "model.json".to_owned(),
        sha256: verdict_config::model::sha256_hex(&text),
        size: text.len() as u64,
    };
    let files = vec![file];
    let content_hash = content_hash(&files);
    ModelObject::new(manifest.clone(), files, content_hash)
}

/// Returns the column kind for a field's type, or `None` if no model can read it.
pub(super) const fn kind_of(field: FieldType) -> Option<ColumnKind> {
    match field {
        FieldType::Bool | FieldType::Int | FieldType::Decimal | FieldType::Float => {
            Some(ColumnKind::Number)
        }
        FieldType::Symbol => Some(ColumnKind::Category),
        FieldType::String => Some(ColumnKind::Text),
        FieldType::Time | FieldType::Set | FieldType::Parties => None,
    }
}

/// Returns a new flow whose fields are the model's columns.
fn new_flow(flow: &str, manifest: &ModelManifest) -> FlowDefinition {
    let mut definition: FlowDefinition = FlowDefinition {
        flow: flow.to_owned(),
        description: Some(format!("Served by the model {}.", manifest.name)),
        ..empty_flow()
    };
    for column in &manifest.columns {
        let field_type = match column.kind {
            ColumnKind::Text => FieldType::String,
            ColumnKind::Number => FieldType::Float,
            ColumnKind::Category => FieldType::Symbol,
        };
        definition.fields.insert(column.name.clone(), Field::plain(field_type));
    }
    put_model(&mut definition, manifest);
    definition
}

/// Adds the stage that calls the model: `classify` for a classifier, a score for an anomaly model.
fn put_model(definition: &mut FlowDefinition, manifest: &ModelManifest) {
    match manifest.task {
        ModelTask::Classification => {
            definition.classify = Some(ClassifyDefinition {
                scheme: definition.flow.clone(),
                rules: Vec::new(),
                model: Some(ModelChoice::Name(manifest.name.clone())),
                accept_from: 0.9,
                delta: 0.05,
                min_confidence: 0.0,
                alternatives: 3,
                codes: None,
                levels: Vec::new(),
                accuracy: None,
            });
        }
        ModelTask::Embedding | ModelTask::Regression => {}
        ModelTask::Anomaly => {
            let risk =
                json!({ "model": manifest.name, "points_per_logit": 100.0, "reason": "UNUSUAL" });
            if let Ok(risk) = serde_json::from_value(risk) {
                definition.models.insert("anomaly".to_owned(), risk);
            }
        }
    }
}

fn empty_flow() -> FlowDefinition {
    FlowDefinition {
        training: None,
        flow: String::new(),
        description: None,
        owner: None,
        purpose: None,
        review_by: None,
        unit: None,
        regions: Vec::new(),
        label: None,
        review: None,
        fields: indexmap::IndexMap::new(),
        unknown_fields: None,
        raw_rows: None,
        mode: None,
        window_store: None,
        sources: Default::default(),
        windows: indexmap::IndexMap::new(),
        features: indexmap::IndexMap::new(),
        rules: Vec::new(),
        classify: None,
        models: indexmap::IndexMap::new(),
        score: Default::default(),
        abstain: Default::default(),
        principal_reasons: None,
        on_failure: Default::default(),
        switches: Default::default(),
        record: Default::default(),
        cost_units_max: None,
        tests: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_positive_label_of_a_present_model_is_read() {
        let catalogue = tempfile::tempdir().unwrap();
        assert_eq!(read_positive_label(catalogue.path(), "risk"), None);
        let model = catalogue.path().join("models/risk");
        std::fs::create_dir_all(&model).unwrap();
        std::fs::write(model.join("model.json"), r#"{"positive_label":"bad"}"#).unwrap();
        assert_eq!(read_positive_label(catalogue.path(), "risk").as_deref(), Some("bad"));
    }

    #[test]
    fn the_text_of_an_existing_flow_is_preserved() {
        let flow = object_id(ObjectKind::Flow, "loan").unwrap();
        let read = |text: &str| {
            let files = BTreeMap::from([("flows/loan.yaml".to_owned(), text.as_bytes().to_vec())]);
            let object = &read_files(&files).unwrap().objects[&flow];
            serde_json::from_value::<FlowDefinition>(object.body.clone()).unwrap()
        };
        let extended = |text: &str| {
            let mut definition = read(text);
            let classify = ClassifyDefinition {
                scheme: "loan".to_owned(),
                rules: Vec::new(),
                model: Some(ModelChoice::Name("m".to_owned())),
                accept_from: 0.9,
                delta: 0.05,
                min_confidence: 0.0,
                alternatives: 3,
                codes: None,
                levels: Vec::new(),
                accuracy: None,
            };
            definition.classify = Some(classify);
            let body = serde_json::to_value(&definition).unwrap();
            let written = write_files(&BTreeMap::from([(flow.clone(), body.clone())])).unwrap();
            let appended = append_block(&flow, &body, "flows/loan.yaml", text, &written)?;
            let appended = String::from_utf8(appended).unwrap();
            assert_eq!(read(&appended), definition, "{appended}");
            Some(appended)
        };
        let source = "flow: loan\n# Agreed with the branches.\nfields: { amount: { type: decimal } }\n\
                      rules: []\n\n";
        let appended = extended(source).unwrap();
        assert!(appended.starts_with(source.trim_end()), "{appended}");
        let windows = source.replace('\n', "\r\n");
        assert!(extended(&windows).unwrap().starts_with(windows.trim_end()));
        // Text after the end of a YAML document would be ignored.
        assert_eq!(extended(&format!("{source}...\n")), None);
    }

    #[test]
    fn column_names_are_converted_to_field_names() {
        for (column, expected) in [
            ("Annual Income (k$)", "annual_income_k"),
            ("2nd score", "n_2nd_score"),
            ("名前", "mingqian"),
            ("%", "column_1"),
            ("amount", "amount"),
        ] {
            assert_eq!(field_name(column), expected);
        }
    }
}
