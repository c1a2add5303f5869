//! Models of a catalogue folder, each loaded when a flow's test first needs it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use verdict_config::model::ModelScores;
use verdict_decisions::{ModelCall, TestScorer};
use verdict_engines::Model;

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

    fn model(&self, name: &str) -> LoadedModel {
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
