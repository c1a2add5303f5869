//! Model manifests (`model.json`) and the rows that models read.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use crate::{Date, TimestampMs};

/// Kind of output that a model gives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ModelTask {
    /// Probabilities of several labels.
    Classification,
    /// A score of how unusual a row is.
    Anomaly,
    /// A vector whose distance to others measures likeness.
    Embedding,
    /// One number of any size, such as an expected loss.
    Regression,
}

/// Device that computes models, written `auto`, `cpu`, `ndarray` or `gpu:N`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum DeviceChoice {
    /// A GPU if the program and the machine have one, else the CPU.
    #[default]
    Auto,
    /// The CPU.
    Cpu,
    /// The GPU with this number, from 0.
    Gpu(u16),
    /// The CPU through burn-ndarray.
    Ndarray,
}

impl std::str::FromStr for DeviceChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let gpu = text.strip_prefix("gpu:").and_then(|number| number.parse().ok());
        match (text, gpu) {
            ("auto", _) => Ok(Self::Auto),
            ("cpu", _) => Ok(Self::Cpu),
            ("ndarray", _) => Ok(Self::Ndarray),
            (_, Some(number)) => Ok(Self::Gpu(number)),
            (_, None) => Err(format!("{text:?} is no device: write auto, cpu, ndarray or gpu:0")),
        }
    }
}

impl std::fmt::Display for DeviceChoice {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Auto => formatter.write_str("auto"),
            Self::Cpu => formatter.write_str("cpu"),
            Self::Ndarray => formatter.write_str("ndarray"),
            Self::Gpu(number) => write!(formatter, "gpu:{number}"),
        }
    }
}

impl TryFrom<String> for DeviceChoice {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<DeviceChoice> for String {
    fn from(device: DeviceChoice) -> Self {
        device.to_string()
    }
}

/// End of the name of a kernel that ran on the CPU because its GPU was lost.
pub const FALLBACK_KERNEL_SUFFIX: &str = "+fallback";
/// Start of the name of a kernel that read only a part of a text. Records of every format store the
/// name, so a replay reports the cut, too.
pub const CUT_KERNEL_PREFIX: &str = "cut+";

/// Data type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ColumnKind {
    /// Free text.
    Text,
    /// A number; absent is allowed.
    Number,
    /// One of a set of texts; unknown ones are allowed.
    Category,
}

/// One input column of a model. In a flow its value comes from the field of the same name, or from
/// the one named in `field`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct ModelColumn {
    /// The column's name in the training data.
    pub name: String,
    /// Data type of the column.
    pub kind: ColumnKind,
}

/// `model.json`: the description and origin of a model version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct ModelManifest {
    /// Format of the folder; 1.
    pub format: u32,
    /// The model's name.
    pub name: String,
    /// The version, for people; the folder's content hash identifies it.
    pub version: String,
    /// Kind of output.
    pub task: ModelTask,
    /// The network, which selects the engine: for example `ngram_mlp`, `trees` or `bert`.
    pub network: String,
    /// Labels in the order of scores; empty for anomaly and regression models (one score).
    pub labels: Vec<String>,
    /// The label whose probability is the risk score, for two-class models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub positive_label: Option<String>,
    /// Input columns, in the order of a row.
    pub columns: Vec<ModelColumn>,
    /// Calibration: temperature of the softmax.
    pub temperature: f64,
    /// Distance from the training data above which a row is out of distribution.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ood_threshold: Option<f64>,
    /// Metrics on the validation part (`accuracy`, `macro_f1`, `auc`, `brier`, `ece`, `n`).
    pub metrics: IndexMap<String, f64>,
    /// SHA-256 of the training data file, hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub training_data_sha256: Option<String>,
    /// Seed of the training run.
    pub seed: u64,
    /// Content hash of the previous version that this one is derived from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Licence of the weights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub licence: Option<String>,
    /// Input distributions at training time, open JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference_profile: Option<serde_json::Value>,
    /// Whether the import reproduced golden rows of the original model. Models that were trained
    /// here have no value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified: Option<bool>,
    /// The definition of each window and feature that the model learnt from, by column.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub definitions: IndexMap<String, String>,
    /// The times of the first and the last row of the history from which it learnt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub training_period: Option<[TimestampMs; 2]>,
    /// The probabilities for the levels medium, high and critical that its validation suggests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub levels: Option<[f64; 3]>,
}

/// The metric with the time of the newest decision that a learning job has seen, in milliseconds.
pub const DECISIONS_UNTIL_KEY: &str = "decisions_until_ms";
/// The prefix of the metrics from a learning job's test. The others come from a random part of the
/// training rows, with drawn labels for declines, and look better.
pub const TEST_PREFIX: &str = "test.";

/// Returns some of a manifest's metrics on rows that the model had not learnt.
#[must_use]
pub fn held_out_metrics(metrics: &IndexMap<String, f64>, names: &[&str]) -> BTreeMap<String, f64> {
    let is_tested = metrics.keys().any(|key| key.starts_with(TEST_PREFIX));
    let prefix = if is_tested { TEST_PREFIX } else { "" };

    let read = |name: &&str| Some(((*name).to_owned(), *metrics.get(&format!("{prefix}{name}"))?));
    names.iter().filter_map(read).collect()
}

impl ModelManifest {
    /// Creates the manifest of an uncalibrated model named `model`, without labels and metrics.
    #[must_use]
    pub fn new(task: ModelTask, network: &str, columns: Vec<ModelColumn>) -> Self {
        Self {
            format: 1,
            name: "model".to_owned(),
            version: "1".to_owned(),
            task,
            network: network.to_owned(),
            labels: Vec::new(),
            positive_label: None,
            columns,
            temperature: 1.0,
            ood_threshold: None,
            metrics: IndexMap::new(),
            training_data_sha256: None,
            seed: 0,
            parent: None,
            licence: None,
            reference_profile: None,
            verified: None,
            definitions: IndexMap::new(),
            training_period: None,
            levels: None,
        }
    }
}

/// One cell of a row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ModelValue {
    /// Absent.
    Missing,
    /// Text or category.
    Text(String),
    /// Number.
    Number(f64),
}

/// One row, with one cell per column of the manifest.
pub type ModelRow = Vec<ModelValue>;

/// Output of a model for one row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ModelOutput {
    /// Scores of labels, or one anomaly score.
    Scores(ModelScores),
    /// A vector whose distance to others measures likeness.
    Embedding(Embedding),
}

impl ModelOutput {
    /// Returns the kernel that computed the output.
    #[must_use]
    pub fn kernel(&self) -> &str {
        match self {
            Self::Scores(scores) => &scores.kernel,
            Self::Embedding(embedding) => &embedding.kernel,
        }
    }

    /// Marks the output of a row whose text the model did not read to its end.
    pub fn mark_cut(&mut self) {
        let (Self::Scores(ModelScores { kernel, .. }) | Self::Embedding(Embedding { kernel, .. })) =
            self;
        kernel.insert_str(0, CUT_KERNEL_PREFIX);
    }
}

/// Vector of a row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Embedding {
    /// The values. Every row of a model has as many.
    pub values: Vec<f32>,
    /// The kernel that computed the vector.
    pub kernel: String,
}

/// Scores of a model for one row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ModelScores {
    /// Calibrated probability of each label; one anomaly score in 0 to 1 for anomaly models; the
    /// predicted number for regression models.
    pub scores: Vec<f32>,
    /// Distance from the training data, if the model supports it.
    pub ood_distance: Option<f32>,
    /// The kernel that computed the output (`flex`, `isolation_forest`), for replay.
    pub kernel: String,
}

/// Contribution of one part of a row to a label.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Contribution {
    /// The column.
    pub column: String,
    /// The word (text), category or number.
    pub feature: String,
    /// Decrease of the label's log-odds without the word, or with a typical value instead of this
    /// one. For anomaly models, the share of the shortened path.
    pub value: f32,
    /// Start and end of the word in the original text, in Unicode characters from 0. The end is
    /// exclusive. Numbers and categories have no span.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub span: Option<[u32; 2]>,
}

/// One file of a model folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModelFile {
    /// Path inside the folder, with `/`.
    pub path: String,
    /// SHA-256 of its bytes, 64 hex digits.
    pub sha256: String,
    /// Size in bytes.
    pub size: u64,
}

impl ModelFile {
    /// Hashes the bytes of a file.
    #[must_use]
    pub fn describe(path: &str, bytes: &[u8]) -> Self {
        Self { path: path.to_owned(), sha256: sha256_hex(bytes), size: bytes.len() as u64 }
    }
}

/// Catalogue object of one model version. It contains the hashes of the files, never their bytes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModelObject {
    /// The content of the folder's `model.json`.
    pub manifest: ModelManifest,
    /// The folder's files, sorted by path.
    pub files: Vec<ModelFile>,
    /// [`content_hash`] of the files. Every store uses it as the name of the folder.
    pub content_hash: String,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
}

impl ModelObject {
    /// Creates the object of a model that nobody owns yet.
    #[must_use]
    pub const fn new(manifest: ModelManifest, files: Vec<ModelFile>, content_hash: String) -> Self {
        Self { manifest, files, content_hash, owner: None, purpose: None, review_by: None }
    }

    /// Creates the object for a folder from its files.
    ///
    /// # Errors
    /// A message if `model.json` is missing or invalid.
    pub fn describe(files: &std::collections::BTreeMap<String, Vec<u8>>) -> Result<Self, String> {
        let hashed = files.iter().map(|(path, bytes)| ModelFile::describe(path, bytes)).collect();
        Self::from_hashes(files.get("model.json").map(Vec::as_slice), hashed)
    }

    /// Creates the object for a folder from its `model.json` and the hashes of all its files.
    pub fn from_hashes(manifest: Option<&[u8]>, mut files: Vec<ModelFile>) -> Result<Self, String> {
        let manifest =
            manifest.ok_or("the folder has no model.json; `verdict model import` writes one")?;
        let manifest =
            serde_json::from_slice(manifest).map_err(|error| format!("model.json: {error}"))?;
        files.sort_by(|a, b| a.path.cmp(&b.path));
        let content_hash = content_hash(&files);
        Ok(Self::new(manifest, files, content_hash))
    }
}

/// Returns the SHA-256 over the lines `SHA256  PATH\n` of the files sorted by path, 64 hex digits
/// (the output of `sha256sum * | sha256sum` in a sorted folder).
#[must_use]
pub fn content_hash(files: &[ModelFile]) -> String {
    let mut sorted: Vec<&ModelFile> = files.iter().collect();
    sorted.sort_by(|a, b| a.path.cmp(&b.path));
    let text: String =
        sorted.iter().map(|file| format!("{}  {}\n", file.sha256, file.path)).collect();
    sha256_hex(text.as_bytes())
}

/// Returns the SHA-256 in lower-case hex.
#[must_use]
pub fn sha256_hex(bytes: &[u8]) -> String {
    use sha2::Digest;
    hex::encode(sha2::Sha256::digest(bytes))
}
