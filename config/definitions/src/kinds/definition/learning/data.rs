//! The choice of rows for a training set.

use serde::{Deserialize, Serialize};

use crate::time::{DAY_MS, DurationMs};
use crate::{Code, Fault, Faults, ObjectKind, ObjectName};

/// The most rows of any training set.
pub const SET_ROWS_MAX: u64 = 2_000_000;
/// The most tables that one set uses.
const FILES_MAX: usize = 8;

/// The rows of a training set.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DataPlan {
    /// How far the set reaches back from the newest time at which a decision can be mature.
    pub window: DurationMs,
    /// The most rows of the set, 1 to 2,000,000. The set has the newest ones.
    pub rows_max: u64,
    /// How many of the newest rows are recent. The others are old. Without it a job counts positives.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recent_rows: Option<u64>,
    /// The share of old rows in the training part, 0.2 to 0.5; default 0.3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay: Option<f64>,
    /// Tables of the catalogue that add columns or old rows; at most 8.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<DataFile>,
    /// Whether imported events are rows. Without it they are if the model reads a window or a feature.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub imported: Option<bool>,
}

impl Default for DataPlan {
    fn default() -> Self {
        Self {
            window: DurationMs(90 * DAY_MS),
            rows_max: 100_000,
            recent_rows: None,
            replay: None,
            files: Vec::new(),
            imported: None,
        }
    }
}

impl DataPlan {
    /// Returns the faults, with paths relative to the plan.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let mut faults = Faults::new();
        let mut require = |holds: bool, path: &str, message: &str| {
            faults.extend((!holds).then(|| Fault::new(Code::LearningInvalid, path, message)));
        };
        require(self.window.0 > 0, "window", "write a duration above 0, such as 90d");
        let message = format!("write a number from 1 to {SET_ROWS_MAX}");
        require((1..=SET_ROWS_MAX).contains(&self.rows_max), "rows_max", &message);
        let recent_rows = self.recent_rows.unwrap_or(self.rows_max);
        let message = format!("got {recent_rows}: write a number from 1 to rows_max");
        let fits = self.recent_rows != Some(0) && recent_rows <= self.rows_max;
        require(fits, "recent_rows", &message);
        let is_share = self.replay.is_none_or(|share| (0.2..=0.5).contains(&share));
        require(is_share, "replay", "write a share from 0.2 to 0.5");
        let message = format!("list at most {FILES_MAX} tables");
        require(self.files.len() <= FILES_MAX, "files", &message);
        for (position, file) in self.files.iter().enumerate().take(FILES_MAX) {
            let is_name = ObjectName::new(ObjectKind::Table, &file.table).is_ok();
            let message = "write the name of a table: NAME for the file tables/NAME.csv";
            require(is_name, &format!("files[{position}].table"), message);
            let is_repeat = self.files[..position].iter().any(|other| other.table == file.table);
            let message = "the table is listed twice: keep one of the two";
            require(!is_repeat, &format!("files[{position}].table"), message);
            let message = "write `key` to add columns or `label` to add rows, one of the two";
            let has_one_use = file.key.is_some() != file.label.is_some();
            require(has_one_use, &format!("files[{position}]"), message);
        }
        faults
    }
}

/// A table of the catalogue that adds columns or old rows to a set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DataFile {
    /// The table; the file is `tables/NAME.csv`.
    pub table: String,
    /// For further columns: the field, and the table's column of the same name, that select a line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// For old rows: the table's column with the label, as the model names it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
}

/// What a flow allows for training sets: its key `training`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlowTraining {
    /// Whether a set has only the newest labelled decision of each unit.
    #[serde(default)]
    pub one_row_per_unit: bool,
    /// The sensitive fields that a set may have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sensitive: Vec<String>,
    /// Whether the erasure of a unit asks for a retraining of the versions that learnt from it.
    #[serde(default)]
    pub retrain_on_erasure: bool,
    /// The share of declined units that the flow lets through, in percent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control_group: Option<f64>,
}
