//! Reasons why an import may be wrong. Only golden rows can settle them.

use std::collections::BTreeSet;

use verdict_engines::NeuralError;

/// The doubts of one import, as sentences without a full stop.
#[derive(Debug, Default)]
pub struct Doubts(Vec<String>);

impl Doubts {
    pub fn add(&mut self, doubt: impl Into<String>) {
        self.0.push(doubt.into());
    }

    pub fn add_unknown_keys(&mut self, keys: &BTreeSet<String>) {
        if !keys.is_empty() {
            let keys: Vec<String> = keys.iter().map(|key| format!("`{key}`")).collect();
            let keys = keys.join(", ");
            self.add(format!("the file has unknown keys that may change its predictions: {keys}"));
        }
    }

    /// Returns an error if there is a doubt.
    pub fn refuse(self) -> Result<(), NeuralError> {
        if self.0.is_empty() {
            return Ok(());
        }
        super::refuse(format!(
            "{}. With --golden FILE.csv the import accepts the model if it reproduces the outputs of \
             the original",
            self.0.join("; ")
        ))
    }

    pub fn into_notes(self) -> impl Iterator<Item = String> {
        self.0.into_iter().map(|doubt| format!("the golden rows must cover this: {doubt}"))
    }
}
