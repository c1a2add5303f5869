//! Source of the models that run.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use verdict_blobs::{BlobStore, Files};
use verdict_config::Code;
use verdict_config::model::{ModelFile, ModelManifest, content_hash};
use verdict_engines::{Model, NeuralError};

/// Error of loading or running a model.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct ModelError {
    /// The stable error code.
    pub code: Code,
    /// Description of the problem, in a sentence.
    pub detail: String,
}

impl ModelError {
    /// Returns whether the model's output was NaN or infinite.
    #[must_use]
    pub fn is_non_finite(&self) -> bool {
        self.code == Code::ModelInput && self.detail.starts_with(NeuralError::NOT_FINITE)
    }
}

impl From<NeuralError> for ModelError {
    fn from(error: NeuralError) -> Self {
        let code = error.code();
        // The position in a batch means nothing to the caller of one row.
        let detail = match error {
            NeuralError::Input { detail, .. } => detail,
            error => error.to_string(),
        };
        Self { code, detail }
    }
}

/// Source of loaded models.
pub trait ModelLoader: Send + Sync {
    /// Loads the model with this content hash. Blocking; called on blocking threads.
    ///
    /// # Errors
    /// The model is absent, corrupted or of an unknown kind.
    fn load(&self, content_hash: &str) -> Result<Arc<Model>, ModelError>;
}

/// Loader of the model folders in a blob store. It verifies each folder's hash.
///
/// Folders that differ only in the model's name and version share one loaded model.
#[derive(Debug, Clone)]
pub struct BlobLoader {
    store: BlobStore,
    /// Models in memory, by [`sharing_key`].
    loaded: Arc<Mutex<HashMap<String, Weak<Model>>>>,
}

impl BlobLoader {
    /// Creates a loader for a store.
    #[must_use]
    pub fn new(store: BlobStore) -> Self {
        Self { store, loaded: Arc::default() }
    }
}

impl ModelLoader for BlobLoader {
    fn load(&self, content_hash: &str) -> Result<Arc<Model>, ModelError> {
        let files = self
            .store
            .read_or_fetch(content_hash)
            .map_err(|error| ModelError { code: error.code(), detail: error.to_string() })?;
        let key = sharing_key(&files);
        if let Some(model) = key.as_ref().and_then(|key| self.loaded.lock().get(key)?.upgrade()) {
            return Ok(model);
        }
        let model = Arc::new(Model::from_files(&files)?);
        let mut loaded = self.loaded.lock();
        loaded.retain(|_, model| model.strong_count() > 0);
        loaded.extend(key.map(|key| (key, Arc::downgrade(&model))));
        Ok(model)
    }
}

/// Returns the content hash that a folder would have without its model's name and version.
fn sharing_key(files: &Files) -> Option<String> {
    const MANIFEST: &str = "model.json";
    let manifest: ModelManifest = serde_json::from_slice(files.get(MANIFEST)?).ok()?;
    let unnamed = ModelManifest { name: String::new(), version: String::new(), ..manifest };
    let unnamed = serde_json::to_vec(&unnamed).ok()?;
    let hashed = files.iter().map(|(path, bytes)| {
        ModelFile::describe(path, if path == MANIFEST { &unnamed } else { bytes })
    });
    Some(content_hash(&hashed.collect::<Vec<_>>()))
}
