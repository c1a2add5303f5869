//! Readers of the model files of XGBoost, LightGBM and CatBoost.
//!
//! Each reader reproduces the probabilities of its library, or refuses the file. Files are untrusted:
//! no count in a file decides how much memory is taken before it is checked.

mod catboost;
mod json;
mod lightgbm;
mod xgboost;

use serde_json::Value;

use crate::error::{TreeError, ensure};
use crate::forest::Forest;
use crate::inputs::{Encoding, Inputs};

/// Maximum size of a model file in bytes.
pub const FILE_BYTES_MAX: usize = 256 << 20;
/// Maximum number of JSON values or category codes in a file. They take more memory than bytes.
const VALUES_MAX: usize = 1 << 25;

/// Format of a model file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// XGBoost's `save_model("model.json")`.
    XgboostJson,
    /// XGBoost's `save_model("model.ubj")`.
    XgboostUbjson,
    /// LightGBM's `save_model("model.txt")`.
    Lightgbm,
    /// CatBoost's `save_model("model.json", format="json")`.
    Catboost,
}

impl Format {
    /// Recognises a format by content, also that of a truncated file.
    #[must_use]
    pub fn detect(bytes: &[u8]) -> Option<Self> {
        let has = |key: &str| bytes.windows(key.len()).any(|window| window == key.as_bytes());
        match bytes.trim_ascii_start() {
            [b't', b'r', b'e', b'e', b'\n' | b'\r', ..] => Some(Self::Lightgbm),
            [b'{', b'L' | b'l' | b'I' | b'i' | b'U' | b'#', ..] => Some(Self::XgboostUbjson),
            [b'{', ..] if has("\"features_info\":") || has("\"ctr_data\":") => Some(Self::Catboost),
            [b'{', ..] if has("\"learner\"") => Some(Self::XgboostJson),
            _ => None,
        }
    }

    /// Returns the name of the library.
    #[must_use]
    pub const fn library(self) -> &'static str {
        match self {
            Self::XgboostJson | Self::XgboostUbjson => "XGBoost",
            Self::Lightgbm => "LightGBM",
            Self::Catboost => "CatBoost",
        }
    }

    /// Reads a classifier in this format.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] for a corrupted or too large file. [`TreeError::Unsupported`] for a
    /// model that gives no probabilities, or has parts other than trees with constant leaves.
    pub fn read(self, bytes: &[u8]) -> Result<ForeignModel, TreeError> {
        ensure!(bytes.len() <= FILE_BYTES_MAX, "the file has more than {FILE_BYTES_MAX} bytes");
        let model = match self {
            Self::XgboostJson => xgboost::read(&json::replace_non_finite(bytes)),
            Self::XgboostUbjson => xgboost::read(&json::from_ubjson(bytes)?),
            Self::Lightgbm => lightgbm::read(bytes),
            Self::Catboost => catboost::read(bytes),
        }?;
        model.inputs.check()?;
        let (names, columns) = (model.names.len(), model.inputs.columns.len());
        ensure!(names == 0 || names == columns, "it has {names} names for {columns} inputs");
        Ok(model)
    }
}

/// Model of another library.
#[derive(Debug, Clone)]
pub struct ForeignModel {
    /// The trees.
    pub forest: Forest,
    /// Conversion from columns to the features of the trees.
    pub inputs: Inputs,
    /// Names of the columns; empty if the file has none.
    pub names: Vec<String>,
    /// Names of the labels; empty if the file has none.
    pub labels: Vec<String>,
    /// Columns that hold category codes whose names are not in the file.
    pub unnamed_codes: Vec<usize>,
    /// Number of columns whose category names the library stored in a way that cannot be used. The
    /// user must supply them.
    pub lost_categories: usize,
    /// Assumptions of the reader, as sentences without a full stop.
    pub notes: Vec<String>,
}

impl ForeignModel {
    /// Creates a model without names whose columns are all numbers.
    #[must_use]
    pub fn new(forest: Forest) -> Self {
        let columns = vec![Encoding::Number; forest.parts().features];
        Self {
            forest,
            inputs: Inputs { columns, ..Inputs::default() },
            names: Vec::new(),
            labels: Vec::new(),
            unnamed_codes: Vec::new(),
            lost_categories: 0,
            notes: Vec::new(),
        }
    }
}

fn unsupported_objective(name: &str, supported: &str) -> TreeError {
    TreeError::Unsupported(format!(
        "the objective `{name:.60}` gives no probabilities of classes: train with {supported}"
    ))
}

/// Name of a category or a label: a JSON text, number or bool.
#[derive(serde::Deserialize)]
#[serde(try_from = "Box<serde_json::value::RawValue>")]
struct Name {
    text: String,
    number: Option<f64>,
}

impl TryFrom<Box<serde_json::value::RawValue>> for Name {
    type Error = &'static str;

    fn try_from(raw: Box<serde_json::value::RawValue>) -> Result<Self, Self::Error> {
        let text = raw.get().to_owned();
        let scalar = (!text.starts_with(['[', '{'])).then(|| serde_json::from_str(&text).ok());
        match scalar.flatten() {
            Some(Value::String(text)) => Ok(Self { text, number: None }),
            Some(Value::Bool(value)) => Ok(Self { text, number: Some(f64::from(value)) }),
            Some(Value::Number(number)) => Ok(Self { text, number: number.as_f64() }),
            _ => Err("a name must be a text or a number"),
        }
    }
}

/// Returns the encoding of a pandas categorical. Numbers stay numbers, so that `1` equals `1.0`,
/// unless they are too long for 64-bit floats.
fn encode_categories(names: Vec<Name>) -> Encoding {
    let numbers = names.iter().zip(0..).map(|(name, code)| {
        let number = name.number.filter(|number| number.abs() < 2_f64.powi(53))?;
        Some(((number + 0.0).to_string(), code))
    });
    match numbers.collect() {
        Some(codes) => Encoding::NumberCodes(codes),
        None => Encoding::Codes(names.into_iter().map(|name| name.text).zip(0..).collect()),
    }
}
