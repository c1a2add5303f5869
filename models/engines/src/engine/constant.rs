//! Engine that gives the same vector for every row. It shows all that a new engine needs: this
//! module and its row in the table.

use std::sync::Arc;

use verdict_config::model::{Embedding, ModelManifest, ModelOutput, ModelRow, ModelValue};

use super::{Engine, EngineEntry, Lane, RowCost};
use crate::{ModelFiles, NeuralError};

pub const ENTRY: EngineEntry = EngineEntry {
    networks: &["constant"],
    read: |_, files| {
        let bytes = files.get("value").ok_or_else(|| NeuralError::folder("value", "is missing"))?;
        Ok(Arc::new(Constant(bytes.len() as f32)))
    },
};

#[derive(Debug)]
struct Constant(f32);

impl Engine for Constant {
    /// The number of characters of the row's text.
    type Input = u32;

    fn name(&self) -> &'static str {
        "constant"
    }

    fn prepare(&self, _: &ModelManifest, row: &ModelRow) -> Result<u32, NeuralError> {
        match row.first() {
            Some(ModelValue::Text(text)) => Ok(text.len() as u32),
            _ => Err(NeuralError::input("the row has no text")),
        }
    }

    fn cost(&self, length: &u32) -> RowCost {
        let padded = length.next_multiple_of(16);
        RowCost { units: padded, bucket: padded }
    }

    fn run(&self, _: &ModelManifest, inputs: &[&u32]) -> Result<Vec<ModelOutput>, NeuralError> {
        let output = |_: &&u32| {
            let kernel = self.name().to_owned();
            ModelOutput::Embedding(Embedding { values: vec![self.0], kernel })
        };
        Ok(inputs.iter().map(output).collect())
    }

    fn bytes(&self) -> usize {
        4
    }

    fn lane(&self) -> Lane {
        Lane::Encoder
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Model;

    fn folder(network: &str) -> ModelFiles {
        let manifest = serde_json::json!({
            "format": 1, "name": "constant", "version": "1", "task": "classification",
            "network": network, "labels": ["a", "b"], "columns": [{"name": "text", "kind": "text"}],
            "temperature": 1.0, "metrics": {}, "seed": 0
        });
        ModelFiles::from([
            ("model.json".to_owned(), manifest.to_string().into_bytes()),
            ("value".to_owned(), vec![0; 7]),
        ])
    }

    #[test]
    fn a_new_engine_is_a_module_and_a_row() {
        let model = Model::from_files(&folder("constant")).unwrap();
        assert_eq!((model.engine(), model.lane(), model.bytes()), ("constant", Lane::Encoder, 4));
        let row = vec![ModelValue::Text("twenty characters, t".to_owned())];
        let prepared = model.prepare(&row).unwrap();
        assert_eq!(prepared.cost(), RowCost { units: 32, bucket: 32 });
        let outputs = model.run(&[&prepared, &prepared]).unwrap();
        assert_eq!(outputs.len(), 2);
        assert!(matches!(&outputs[0], ModelOutput::Embedding(vector) if vector.values == [7.0]));
        assert!(model.predict(&[row]).is_err(), "an embedding has no scores");
        assert!(model.prepare(&vec![]).is_err());
    }

    #[test]
    fn a_folder_of_an_unknown_network_is_rejected() {
        let error = Model::from_files(&folder("quantum")).unwrap_err().to_string();
        assert!(error.contains("quantum") && error.contains("ngram_mlp"), "{error}");
    }
}
