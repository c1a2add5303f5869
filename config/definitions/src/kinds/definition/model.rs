//! Models, as a row of the table of kinds.

use crate::kinds::{CompiledInto, FileFormat, FileSpelling, Kind, Properties, parse_stored};
use crate::model::ModelObject;
use crate::{Code, Fault, Faults};

/// The version of a model whose author has chosen none. The cluster replaces it by the next number.
pub const DEFAULT_MODEL_VERSION: &str = "1";
/// The file that marks a model whose author has chosen [`DEFAULT_MODEL_VERSION`] on purpose.
pub const EXPLICIT_VERSION_FILE: &str = "version.txt";

impl Kind for ModelObject {
    const PROPERTIES: Properties = Properties {
        title: "Models",
        compiled_into: CompiledInto::Flows,
        creation_order: 1,
        file: Some(FileSpelling { folder: "models", format: FileFormat::ModelFolder }),
        example: (
            "risk",
            r#"{"manifest":{"format":1,"name":"risk","version":"1","task":"classification","network":"ngram_mlp","labels":["no","yes"],"columns":[{"name":"note","kind":"text"}],"temperature":1.0,"metrics":{},"seed":1},"files":[{"path":"model.json","sha256":"0000000000000000000000000000000000000000000000000000000000000001","size":3}],"content_hash":"0000000000000000000000000000000000000000000000000000000000000002"}"#,
        ),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut faults = Faults::new();
        let is_hash = |text: &str| {
            text.len() == 64
                && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
        };
        let mut hash = |path: String, text: &str| {
            if !is_hash(text) {
                let message =
                    format!("expected a SHA-256 as 64 hexadecimal digits for model/{name}");
                faults.push(Fault::new(Code::InvalidValue, path, message));
            }
        };
        hash("content_hash".to_owned(), &self.content_hash);
        for (position, file) in self.files.iter().enumerate() {
            hash(format!("files[{position}].sha256"), &file.sha256);
        }
        for (position, file) in self.files.iter().enumerate() {
            let inside = !file.path.is_empty()
                && !file.path.contains(['\\', '\0'])
                && file.path.split('/').all(|part| !part.is_empty() && part != "." && part != "..");
            if !inside {
                let message = format!("{:?} is no path inside the model's folder", file.path);
                let path = format!("files[{position}].path");
                faults.push(Fault::new(Code::InvalidValue, path, message));
            }
        }
        faults
    }

    /// The columns and labels of the model.
    fn interface_in_text(text: &[u8]) -> Option<Vec<Vec<u8>>> {
        let model = parse_stored::<Self>(text)?.manifest;
        let mut parts = Vec::new();
        for column in &model.columns {
            parts.push(column.name.clone().into_bytes());
            parts.push(serde_json::to_vec(&column.kind).ok()?);
        }
        parts.push((model.labels.len() as u64).to_le_bytes().to_vec());
        parts.extend(model.labels.into_iter().map(String::into_bytes));
        parts.push(model.positive_label.unwrap_or_default().into_bytes());
        Some(parts)
    }
}
