//! The result of a comparison. Every number in it is finite, and what does not apply is null.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::model::ColumnKind;

/// The comparison of current rows with reference rows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DriftReport {
    /// The input columns, by severity and then by drift times importance.
    pub features: Vec<FeatureDrift>,
    /// The share of the features that have drifted.
    pub drifted_share: f64,
    /// The highest severity of the inputs. Outputs and labels do not count.
    pub severity: Severity,
    /// Number of reference rows.
    pub rows_reference: u64,
    /// Number of current rows.
    pub rows_current: u64,
    /// Everything but single columns: words, embeddings, dependence, outputs and labels.
    pub signals: Vec<FeatureDrift>,
    /// The domain classifier, for files.
    pub joint: Option<JointTest>,
    /// Problems of data quality, serious ones first.
    pub quality: Vec<Finding>,
    /// The share of live rows with a new category or a number outside the reference's range.
    pub outside_share: Option<f64>,
    /// A model's performance on the reference file and on the current file.
    pub performance: [Option<Baseline>; 2],
    /// The false discovery rate at which adjusted p-values are significant.
    pub level: f64,
    /// Everything that the comparison left out, and why.
    pub notes: Vec<String>,
}

/// The comparison of one column or signal.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FeatureDrift {
    /// The name.
    pub name: String,
    /// The type of values.
    pub kind: FeatureKind,
    /// Number of compared reference values, without missing ones.
    pub n_reference: u64,
    /// Number of compared current values, without missing ones.
    pub n_current: u64,
    /// The population stability index over categories or the reference's deciles.
    pub psi: Option<f64>,
    /// The PSI that samples of these sizes exceed by chance in 5 percent of cases.
    pub psi_threshold: Option<f64>,
    /// The Jensen-Shannon divergence over the same bins, 0 to 1.
    pub js_divergence_bits: Option<f64>,
    /// Its threshold at 5 percent.
    pub js_threshold_bits: Option<f64>,
    /// The largest difference of a bin's shares.
    pub l_infinity: Option<f64>,
    /// Its threshold at 5 percent or less.
    pub l_infinity_threshold: Option<f64>,
    /// The Kolmogorov-Smirnov test, for numbers.
    pub ks: Option<Statistic>,
    /// The threshold of its statistic at 5 percent, plus the error of sketches.
    pub ks_threshold: Option<f64>,
    /// The Wasserstein distance over the reference's population standard deviation, unless that is 0.
    pub wasserstein: Option<f64>,
    /// Its threshold at about 5 percent.
    pub wasserstein_threshold: Option<f64>,
    /// Pearson's test without continuity correction, for categories.
    pub chi_square: Option<Statistic>,
    /// Measures for comparisons with other tools; only for files.
    pub further: Option<FurtherMeasures>,
    /// The share of reference rows without a value.
    pub missing_reference: f64,
    /// The share of current rows without a value.
    pub missing_current: f64,
    /// The p-value that decides. It stays valid with ties, rare categories and sketches.
    pub p_value: Option<f64>,
    /// That p-value after the Benjamini-Hochberg correction over the report.
    pub adjusted_p_value: Option<f64>,
    /// The size of the change in multiples of the effect floor. Drift needs more than 1.
    pub effect: f64,
    /// The size of the change from 0 to 1: the larger of KS and total variation for a column.
    pub distance: f64,
    /// The column's share of the model's explanations, 0 to 1.
    pub importance: Option<f64>,
    /// Distance times importance; the distance alone without a model.
    pub priority: f64,
    /// Whether the severity is `drift`.
    pub drifted: bool,
    /// The judgement.
    pub severity: Severity,
    /// At most 12 bins for a picture.
    pub bins: Vec<Bin>,
}

/// The type of a column or signal.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FeatureKind {
    /// A number.
    #[default]
    Number,
    /// A category.
    Category,
    /// A text, measured by its length in characters.
    Text,
    /// The rates of frequent words in a text column.
    Words,
    /// The share of each text's words that are not frequent in the reference.
    UnknownWords,
    /// The mean embedding.
    Embedding,
    /// The dependence between pairs of columns.
    Dependence,
    /// All columns together, by the domain classifier.
    Joint,
    /// A model's output.
    Output,
    /// The true label.
    Label,
}

impl FeatureKind {
    /// Returns whether the values describe a model's inputs.
    #[must_use]
    pub const fn is_input(self) -> bool {
        !matches!(self, Self::Output | Self::Label)
    }
}

impl From<ColumnKind> for FeatureKind {
    fn from(kind: ColumnKind) -> Self {
        match kind {
            ColumnKind::Number => Self::Number,
            ColumnKind::Category => Self::Category,
            ColumnKind::Text => Self::Text,
        }
    }
}

/// The judgement of a change.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DriftSeverity")]
pub enum Severity {
    /// Chance explains the change.
    #[default]
    None,
    /// The change is significant, but small.
    Warning,
    /// The change is significant and large.
    Drift,
}

impl Severity {
    /// Returns the name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Warning => "warning",
            Self::Drift => "drift",
        }
    }
}

/// The result of a two-sided test.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DriftStatistic")]
pub struct Statistic {
    /// The statistic.
    pub statistic: f64,
    /// The p-value.
    pub p_value: f64,
}

/// Measures that decide nothing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FurtherMeasures {
    /// The Jensen-Shannon distance in base 2.
    pub js_distance_base_2: f64,
    /// The Jensen-Shannon distance in base e.
    pub js_distance_base_e: f64,
    /// The Hellinger distance over the bins.
    pub hellinger: f64,
    /// The Kullback-Leibler divergence of the reference from the current bins.
    pub kl_divergence_nats: f64,
    /// The likelihood-ratio test over the bins.
    pub g_test: Statistic,
    /// The energy distance, for numbers.
    pub energy: Option<f64>,
    /// The Cramer-von Mises test, for numbers.
    pub cramer_von_mises: Option<Statistic>,
}

/// One pair of bars in a picture.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DriftBin")]
pub struct Bin {
    /// The range, category, word or pair of columns.
    pub label: String,
    /// Its share of the reference.
    pub reference: f64,
    /// Its share of the current rows.
    pub current: f64,
}

/// The attempt of a classifier to distinguish current rows from reference rows.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JointTest {
    /// The area under the ROC curve on held-out rows. Without drift it is near 0.5.
    pub auc: f64,
    /// The one-sided p-value of the rank test on these rows.
    pub p_value: f64,
    /// Number of held-out rows.
    pub rows: u64,
}

/// A problem of data quality.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "QualityFinding")]
pub struct Finding {
    /// The column; empty if the problem concerns whole rows.
    pub column: String,
    /// The type of the problem.
    pub problem: Problem,
    /// The share of current rows with the problem. For new kinds of text it is a lower bound.
    pub share: f64,
    /// Whether the problem is frequent, and chance does not explain it.
    pub serious: bool,
    /// The description for people.
    pub message: String,
    /// IDs of up to five recent decisions whose text has the problem; only in a model's `health`.
    #[serde(default)]
    pub examples: Vec<String>,
}

/// A type of problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "QualityProblem")]
pub enum Problem {
    /// The rate of missing values has changed.
    MissingRate,
    /// There are categories that the reference lacks.
    NewCategories,
    /// There are numbers outside the reference's range.
    OutOfRange,
    /// There are values of another type.
    TypeChange,
    /// Rows repeat more often.
    Duplicates,
    /// Only the reference has the column.
    ColumnAbsent,
    /// Only the current file has the column.
    ColumnNew,
    /// Texts are empty. Only a model's `health` separates them from absent ones.
    Empty,
    /// Texts are truncated, or most of them are shorter.
    Shorter,
    /// There are new kinds of text; only in a model's `health`.
    NewTexts,
}

impl Problem {
    /// Describes the problem without any value of a row.
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::MissingRate => "the share of absent values has changed",
            Self::NewCategories => "there are new categories",
            Self::OutOfRange => "values are outside the known range",
            Self::TypeChange => "values have another type",
            Self::Duplicates => "rows repeat",
            Self::ColumnAbsent => "the column is absent",
            Self::ColumnNew => "the column is new",
            Self::Empty => "texts are empty",
            Self::Shorter => "texts are shorter, as if truncated",
            Self::NewTexts => "there are new kinds of text",
        }
    }
}

/// A model's performance on labelled rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Baseline {
    /// Number of rows.
    pub rows: u64,
    /// The share of right predictions.
    pub accuracy: Option<f64>,
    /// The mean F1 of the labels.
    pub macro_f1: Option<f64>,
    /// The area under the ROC curve.
    pub auc: Option<f64>,
    /// The average precision of the positive label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub average_precision: Option<f64>,
    /// The mean squared error of the probabilities.
    pub brier: Option<f64>,
}

/// Formats a number for people, with four significant digits or all digits before the point.
pub(crate) fn short(number: f64) -> String {
    match number.abs() {
        0.0 => "0".to_owned(),
        1e3..1e15 => format!("{number:.0}"),
        1e-3..1e3 => format!("{number:.3e}").parse().unwrap_or(number).to_string(),
        _ => format!("{number:.1e}"),
    }
}

pub(crate) fn percent(share: f64) -> String {
    format!("{:.1} %", 100.0 * share)
}

/// Shortens an untrusted text, and replaces characters that would control a terminal.
pub(crate) fn excerpt(text: &str, characters: usize) -> String {
    let shown = text.chars().take(characters).map(|it| if it.is_control() { '?' } else { it });
    shown.chain(text.chars().nth(characters).map(|_| '…')).collect()
}
