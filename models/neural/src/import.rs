//! Import of models that other programs trained.

pub mod hugging_face;
mod options;
pub mod trees;

pub use options::{ColumnMapping, ImportOptions, ImportTask, Imported};

use crate::{ModelFiles, NeuralError};

/// Converts the files of another program's model. A single file is a folder with one entry.
///
/// # Errors
/// [`NeuralError::Folder`] if the format is unknown, or the model is corrupted or does not fit the
/// options.
pub fn import(_files: &ModelFiles, _options: &ImportOptions) -> Result<Imported, NeuralError> {
    Err(NeuralError::folder("", "the format is unknown"))
}
