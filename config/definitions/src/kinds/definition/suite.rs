//! Test suites of models.
//!
//! A suite has the name of an alias, a flag or a model. Every version in this place faces the
//! same tests, so a challenger cannot bring easier ones.

mod check;
mod detection;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::kinds::{FileFormat, FileSpelling, Kind, PartsOf, Properties, Reference};
use crate::settings::Role;
use crate::{Date, Faults, ObjectKind};
pub use detection::DetectionLimits;

/// The tests of a model; the file is `suites/NAME.yaml`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SuiteDefinition {
    /// Who answers for the object: a person or a team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// Further models that the cluster tests, before a promotion by hand.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub candidates: Vec<String>,
    /// The table of test rows. It has the columns of the model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
    /// The column of `data` with the true label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Content hashes by table. Editors can change tables, and a pinned table then fails the suite.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pins: BTreeMap<String, String>,
    /// The risk score above which a row counts as positive; 0.5 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub threshold: Option<f64>,
    /// Limits over all rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quality: Option<QualityLimits>,
    /// Single rows with their expected outputs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub golden: Vec<GoldenTest>,
    /// Limits over parts of the rows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub slices: Vec<SliceTest>,
    /// Changes of a text that must not change the output.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub invariance: Vec<InvarianceTest>,
    /// Changes of a number that may move the risk in one direction only.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub direction: Vec<DirectionTest>,
    /// Comparisons between groups of people.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupTest>,
    /// The comparison with the champion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub champion: Option<ChampionTest>,
    /// Limit of the 99th percentile of the time for a single row, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_ms_max: Option<f64>,
    /// Limit of the size of the model's files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_max: Option<u64>,
}

impl SuiteDefinition {
    /// Returns the names of the tables that the suite reads.
    #[must_use]
    pub fn tables(&self) -> BTreeSet<&str> {
        let of_groups = self.groups.iter().map(|group| group.table.as_str());
        self.data.as_deref().into_iter().chain(of_groups).collect()
    }
}

impl Kind for SuiteDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Suites",
        first_text: Some("bytes_max: 1000000\n"),
        role: Role::Releaser,
        refers_to: &[ObjectKind::Table],
        creation_order: 2,
        file: Some(FileSpelling { folder: "suites", format: FileFormat::Yaml }),
        example: ("champion", r#"{"bytes_max":1000000}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, _: &str) -> Faults {
        check::validate(self)
    }

    fn references(&self, _: &PartsOf<'_>) -> Vec<Reference> {
        let table = |name: &str, path: String, parts: Vec<String>| Reference {
            parts,
            ..Reference::new(&[ObjectKind::Table], name, path)
        };
        let limits = self.quality.iter().chain(self.slices.iter().map(|slice| &slice.quality));
        let columns = (self.label.iter())
            .chain(limits.filter_map(|limits| limits.detection.as_ref()?.amount.as_ref()))
            .chain(self.slices.iter().map(|slice| &slice.column))
            .chain(self.invariance.iter().map(|test| &test.column))
            .chain(self.direction.iter().map(|test| &test.column))
            .chain(self.groups.iter().map(|group| &group.key));
        let data =
            self.data.as_ref().map(|name| table(name, "data".into(), columns.cloned().collect()));
        let groups = self.groups.iter().enumerate().map(|(position, group)| {
            let parts = vec![group.key.clone(), group.column.clone()];
            table(&group.table, format!("groups[{position}].table"), parts)
        });
        data.into_iter().chain(groups).collect()
    }
}

/// Limits of the metrics that `verdict eval` reports.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct QualityLimits {
    /// The fewest rows; 30 by default.
    pub rows_min: Option<u32>,
    /// The lowest accuracy.
    pub accuracy_min: Option<f64>,
    /// The lowest macro F1.
    pub macro_f1_min: Option<f64>,
    /// The lowest area under the ROC curve of the risk score.
    pub auc_min: Option<f64>,
    /// The highest Brier score.
    pub brier_max: Option<f64>,
    /// The highest expected calibration error.
    pub ece_max: Option<f64>,
    /// Limits of average precision, precision, recall and money.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detection: Option<DetectionLimits>,
}

/// A row with its expected output.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GoldenTest {
    /// Values by column. Other columns are missing.
    pub given: BTreeMap<String, Json>,
    /// The expected label.
    pub label: Option<String>,
    /// The lowest risk score. For a model without one, the probability of the predicted label.
    pub score_min: Option<f64>,
    /// The highest such score.
    pub score_max: Option<f64>,
}

/// Limits over the rows that meet all given conditions on one column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SliceTest {
    /// The name in reports.
    pub name: String,
    /// A column of `data`. The model need not read it.
    pub column: String,
    /// The cell is one of these texts.
    #[serde(default)]
    pub values: Vec<String>,
    /// The cell is at least this number.
    pub from: Option<f64>,
    /// The cell is below this number.
    pub below: Option<f64>,
    /// The limits.
    pub quality: QualityLimits,
}

/// A change of a text that must not change the predicted label.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InvarianceTest {
    /// The column.
    pub column: String,
    /// The change.
    pub change: TextChange,
    /// The words that `names` swaps.
    #[serde(default)]
    pub names: Vec<String>,
    /// If present, a row also fails when any score moves by more than this.
    pub tolerance: Option<f64>,
    /// The largest share of rows that may fail.
    #[serde(default)]
    pub failures_max: f64,
}

/// A change of a text that keeps its meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TextChange {
    /// Two adjacent letters change places.
    Typos,
    /// The text becomes upper case, or lower case if it is upper case already.
    Case,
    /// Each word of `names` becomes the next one of that list.
    Names,
}

/// A change of a number that may move the risk score in one direction only.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DirectionTest {
    /// The column.
    pub column: String,
    /// The amount that the test adds to each number.
    pub add: f64,
    /// The expected effect.
    pub risk: RiskDirection,
    /// The largest move in the wrong direction that does not count.
    #[serde(default)]
    pub tolerance: f64,
    /// The largest share of rows that may fail.
    #[serde(default)]
    pub failures_max: f64,
}

/// The expected effect of a change on the risk score.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RiskDirection {
    /// The score stays or rises.
    NotLower,
    /// The score stays or falls.
    NotHigher,
}

/// A comparison between groups. The model never gets a cell of their table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupTest {
    /// The table with the group of each row.
    pub table: String,
    /// The column that identifies a row, in this table and in `data`.
    pub key: String,
    /// The column with the group.
    pub column: String,
    /// The groups to compare. If empty, all of them.
    #[serde(default)]
    pub values: Vec<String>,
    /// The fewest rows of a group; 30 by default.
    pub rows_min: Option<u32>,
    /// The lowest approval rate of a group, as a share of the highest one; 0.8 by default.
    pub approval_ratio_min: Option<f64>,
    /// The largest difference between groups in the false positive or the false negative rate.
    pub error_gap_max: Option<f64>,
}

/// A paired comparison with the champion in accuracy, macro F1, AUC and, for a rare label,
/// average precision.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChampionTest {
    /// The two-sided level of each test and interval; 0.05 by default.
    pub alpha: Option<f64>,
    /// If present, each interval must exclude a larger loss. Otherwise only a significant loss fails.
    pub loss_max: Option<f64>,
    /// The lowest share of rows with the champion's label, as for a quantized version.
    pub agreement_min: Option<f64>,
    /// Limit of the 99th percentile of the time for a row, as a multiple of the champion's.
    pub p99_ratio_max: Option<f64>,
}
