//! The models of a replay: those of the folder, and the challengers of its jobs.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::model::ModelScores;
use verdict_decisions::{ModelCall, TestScorer};
use verdict_engines::Model;

pub(crate) struct Models<'a> {
    /// Loads a model of the folder by its name.
    pub folder: &'a dyn Fn(&str) -> Result<Arc<Model>, String>,
    /// By content hash, because a promoted challenger may have the name of the folder's model.
    pub trained: BTreeMap<String, Arc<Model>>,
}

impl Models<'_> {
    pub fn find(&self, name: &str, content_hash: &str) -> Result<Arc<Model>, String> {
        self.trained.get(content_hash).cloned().map_or_else(|| (self.folder)(name), Ok)
    }
}

impl TestScorer for Models<'_> {
    fn score(&self, call: &ModelCall) -> Result<ModelScores, String> {
        let model = self.find(&call.model, &call.content_hash)?;
        let outputs = model.predict(std::slice::from_ref(&call.row));
        let outputs = outputs.map_err(|error| error.to_string())?;
        outputs.into_iter().next().ok_or_else(|| "the model gave no output".to_owned())
    }
}
