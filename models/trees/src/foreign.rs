//! Readers of the model files of XGBoost, LightGBM and CatBoost.
//!
//! Each reader reproduces the predictions of its library, or refuses the file. It knows every key
//! of the parts that compute, and reports any other as a doubt. Files are untrusted: no count in a
//! file decides how much memory is taken before it is checked.

mod catboost;
mod json;
mod lightgbm;
mod xgboost;

use std::collections::BTreeSet;

use serde_json::Value;

use crate::error::{TreeError, ensure};
use crate::forest::Forest;
use crate::inputs::{Encoding, Inputs};

/// Maximum size of a model file in bytes.
pub const FILE_BYTES_MAX: usize = 256 << 20;
/// Newest release of XGBoost that `scripts/verify-imports` has passed.
pub const XGBOOST_TESTED: &str = "3.4";
/// Newest such release of LightGBM.
pub const LIGHTGBM_TESTED: &str = "4.7";
/// Newest such release of CatBoost.
pub const CATBOOST_TESTED: &str = "1.2.10";
/// Maximum number of unknown keys that a reader reports.
const UNKNOWN_KEYS_MAX: usize = 10;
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

    /// Reads a model in this format.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] for a corrupted or too large file. [`TreeError::Unsupported`] for a
    /// model with an unknown objective, or with parts other than trees with constant leaves.
    pub fn read(self, bytes: &[u8]) -> Result<ForeignModel, TreeError> {
        ensure!(bytes.len() <= FILE_BYTES_MAX, "the file has more than {FILE_BYTES_MAX} bytes");
        let mut model = match self {
            Self::XgboostJson => xgboost::read(&json::replace_non_finite(bytes)),
            Self::XgboostUbjson => xgboost::read(&json::from_ubjson(bytes)?),
            Self::Lightgbm => lightgbm::read(bytes),
            Self::Catboost => catboost::read(bytes),
        }?;
        model.inputs.check()?;
        model.inputs.synonyms = model.inputs.find_synonyms(&model.forest);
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
    /// Whether the lists of categories in the file could also belong to other columns.
    pub has_guessed_categories: bool,
    /// Keys that this reader does not know, in parts that compute. They may change the predictions.
    pub unknown_keys: BTreeSet<String>,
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
            has_guessed_categories: false,
            unknown_keys: BTreeSet::new(),
            notes: Vec::new(),
        }
    }
}

fn unsupported_objective(name: &str, supported: &str) -> TreeError {
    TreeError::Unsupported(format!(
        "the objective `{name:.60}` is not supported: train with {supported}"
    ))
}

/// Returns a warning if a library is newer than the tested version. Only as many parts of the
/// version count as `tested` has.
#[must_use]
pub fn warn_if_newer(library: &str, version: &str, tested: &str) -> Option<String> {
    let parts = |text: &str| -> Vec<u32> {
        let parts = text.split('.').take(tested.split('.').count());
        let digits = parts.filter_map(|part| part.split(|it: char| !it.is_ascii_digit()).next());
        digits.map_while(|part| part.parse().ok()).collect()
    };
    (parts(version) > parts(tested)).then(|| {
        format!(
            "warning: the file is from {library} {version:.20}, which is newer than the tested \
             version {tested}. Compare it with the original by --golden"
        )
    })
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
