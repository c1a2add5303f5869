//! Options and result of an import, which all importers share.

use std::collections::BTreeMap;

use serde::Deserialize;
use verdict_engines::{EncoderOptions, Model, NeuralError};

/// Purpose of an imported model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImportTask {
    /// Probabilities of labels for one text or row.
    Classification,
    /// A vector for one text or row.
    Embedding,
    /// Probabilities of labels for two texts.
    Pair,
}

/// Mapping from the columns of a table to the inputs of a model: the file of `--columns`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ColumnMapping {
    /// Columns in the order of the model's inputs. If empty, the model's own names apply.
    pub columns: Vec<String>,
    /// Columns of each named input.
    pub inputs: BTreeMap<String, Vec<String>>,
    /// Values of each column that the model reads as a code. A value's position is its code.
    pub categories: BTreeMap<String, Vec<String>>,
}

/// Choices of an import. With the defaults, the model's files decide everything.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ImportOptions {
    /// Purpose of the model.
    pub task: Option<ImportTask>,
    /// Labels in the order of the model's outputs.
    pub labels: Vec<String>,
    /// With two labels, the one whose probability is the risk score; by default the last one.
    pub positive_label: Option<String>,
    /// Mapping from columns to inputs.
    pub columns: ColumnMapping,
    /// Number that meant a missing value in training.
    pub missing: Option<f64>,
    /// Choices for a Hugging Face folder.
    pub encoder: EncoderOptions,
}

impl ImportOptions {
    /// Returns the labels of a model with `count` classes: the given ones, else the model's `own`
    /// if it has one for each class, else `0`, `1` and so on.
    ///
    /// # Errors
    /// [`NeuralError::Folder`] if the number of given labels is not `count`, or if one of them is
    /// the model's name of another class. Golden rows compare by position, and would miss that.
    pub fn labels_for(&self, count: usize, own: Vec<String>) -> Result<Vec<String>, NeuralError> {
        for (class, name) in own.iter().enumerate() {
            // A class that only has its number has no name to contradict.
            let is_named = *name != class.to_string();
            let given = self.labels.iter().position(|label| label == name);
            if is_named && own.len() == self.labels.len() && given.is_some_and(|at| at != class) {
                let detail = format!(
                    "--labels gives `{name}` to another class than the model does: keep the order \
                     {}, and name the risk with --positive-label",
                    own.join(",")
                );
                return Err(NeuralError::folder("", detail));
            }
        }
        match self.labels.len() {
            0 if own.len() == count => Ok(own),
            0 => Ok((0..count).map(|class| class.to_string()).collect()),
            given if given == count => Ok(self.labels.clone()),
            given => Err(NeuralError::folder(
                "",
                format!(
                    "--labels names {given} labels, but the model has {count} classes: name each \
                     class, in the order of the model's outputs"
                ),
            )),
        }
    }
}

/// An imported model.
#[derive(Debug, Clone)]
pub struct Imported {
    /// The model. [`Model::to_files`] returns its folder.
    pub model: Model,
    /// Assumptions of the importer and parts that it ignored, as sentences without a full stop.
    pub notes: Vec<String>,
}
