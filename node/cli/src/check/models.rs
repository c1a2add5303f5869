//! Models of a catalogue folder, each loaded when a flow's test first needs it, and the findings
//! about their files.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use verdict_compiler::{ObjectFault, ObjectFinding};
use verdict_config::catalogue::CatalogueText;
use verdict_config::model::ModelScores;
use verdict_config::{Code, Fault, ObjectId, ObjectKind, ObjectName};
use verdict_decisions::{ModelCall, TestScorer};
use verdict_engines::Model;
use verdict_training::import::find_outdated;

use crate::catalogue_dir::model_files;

/// A loaded model, or the reason that it cannot run.
type LoadedModel = Result<Arc<Model>, String>;

/// The models in a catalogue folder.
pub struct FolderModels {
    files: BTreeMap<String, Vec<u8>>,
    loaded: Mutex<BTreeMap<String, LoadedModel>>,
}

impl FolderModels {
    /// Creates the models from a folder's files, keyed by path.
    pub fn new(mut files: BTreeMap<String, Vec<u8>>) -> Self {
        files.retain(|path, _| path.starts_with("models/"));
        Self { files, loaded: Mutex::default() }
    }

    /// Returns a finding for each imported folder that a new import would score otherwise.
    pub fn find_outdated(&self) -> Vec<ObjectFinding> {
        let paths = self.files.keys();
        let names = paths.filter_map(|it| it.strip_prefix("models/")?.strip_suffix("/model.json"));
        let kind = ObjectKind::Model;
        let find = |name: &str| {
            let id = ObjectId { kind, name: ObjectName::new(kind, name).ok()? };
            let reasons = find_outdated(&model_files(&self.files, name));
            let message = format!(
                "a new import of the model {name} can score otherwise, because {}: import the \
                 original again",
                reasons.join(", and ")
            );
            let path = "manifest.verified".to_owned();
            (!reasons.is_empty()).then(|| ObjectFinding::new(id, "model_outdated", path, message))
        };
        names.filter_map(find).collect()
    }

    /// Returns a fault for each model that cannot be loaded, because a node refuses it too.
    pub fn find_unloadable(&self, text: &CatalogueText) -> Vec<ObjectFault> {
        let load = |id: &ObjectId| {
            let loaded = self.model(id.name.as_str());
            // One model at a time is in memory.
            self.loaded.lock().remove(id.name.as_str());
            let message = format!("the model cannot be loaded: {}", loaded.err()?);
            let fault = Fault::new(Code::ModelInvalid, "", message);
            Some(ObjectFault { object: id.clone(), fault })
        };
        text.objects.keys().filter(|id| id.kind == ObjectKind::Model).filter_map(load).collect()
    }

    pub(crate) fn model(&self, name: &str) -> LoadedModel {
        let mut loaded = self.loaded.lock();
        if let Some(known) = loaded.get(name) {
            return known.clone();
        }
        let files = model_files(&self.files, name);
        let model = if files.is_empty() {
            Err(format!("the folder models/{name} is not here"))
        } else {
            Model::from_files(&files).map(Arc::new).map_err(|error| error.to_string())
        };
        loaded.insert(name.to_owned(), model.clone());
        model
    }
}

impl TestScorer for FolderModels {
    fn score(&self, call: &ModelCall) -> Result<ModelScores, String> {
        let model = self.model(&call.model)?;
        let outputs = model.predict(std::slice::from_ref(&call.row));
        let outputs = outputs.map_err(|error| error.to_string())?;
        outputs.into_iter().next().ok_or_else(|| "the model gave no output".to_owned())
    }
}
