//! Limits on how well a model finds its positive label. Suites and retraining gates share them.

use serde::{Deserialize, Serialize};

/// Limits of the measures for a rare label.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DetectionLimits {
    /// The risk score above which a row is flagged; by default that of the suite, or 0.5.
    pub threshold: Option<f64>,
    /// The number of rows with the highest scores, for the measures at k.
    pub k: Option<u32>,
    /// The column with the amount of money. A row without one counts as 0.
    pub amount: Option<String>,
    /// The lowest average precision.
    pub average_precision_min: Option<f64>,
    /// The lowest share of positives among the flagged rows.
    pub precision_min: Option<f64>,
    /// The lowest share of flagged rows among the positives.
    pub recall_min: Option<f64>,
    /// The lowest precision of the first k rows.
    pub precision_at_k_min: Option<f64>,
    /// The lowest recall of the first k rows.
    pub recall_at_k_min: Option<f64>,
    /// The lowest amount of the flagged positives.
    pub amount_caught_min: Option<f64>,
    /// The highest amount of the other positives.
    pub amount_missed_max: Option<f64>,
    /// The highest amount of the flagged negatives.
    pub amount_false_alarms_max: Option<f64>,
    /// The lowest flagged share of the positives' amount.
    pub amount_recall_min: Option<f64>,
}

impl DetectionLimits {
    fn all(&self) -> [(&'static str, Option<f64>); 9] {
        [
            ("average_precision_min", self.average_precision_min),
            ("precision_min", self.precision_min),
            ("recall_min", self.recall_min),
            ("precision_at_k_min", self.precision_at_k_min),
            ("recall_at_k_min", self.recall_at_k_min),
            ("amount_caught_min", self.amount_caught_min),
            ("amount_missed_max", self.amount_missed_max),
            ("amount_false_alarms_max", self.amount_false_alarms_max),
            ("amount_recall_min", self.amount_recall_min),
        ]
    }

    /// Returns the lowest and the highest allowed value of a measure.
    #[must_use]
    pub fn bounds(&self, measure: &str) -> [Option<f64>; 2] {
        ["_min", "_max"].map(|ending| {
            let mut all = self.all().into_iter();
            all.find(|(key, _)| key.strip_suffix(ending) == Some(measure))?.1
        })
    }

    /// Returns each invalid key with what to write.
    pub(crate) fn invalid_keys(&self) -> Vec<(&'static str, &'static str)> {
        let check = |(key, value): (&'static str, Option<f64>)| {
            let (value, is_money) = (value?, key.starts_with("amount_"));
            let is_share = !is_money || key == "amount_recall_min";
            let advice = if is_share && !(0.0..=1.0).contains(&value) {
                "write a number from 0 to 1"
            } else if is_money && self.amount.is_none() {
                "name the column of amounts in `detection.amount`"
            } else if key.contains("_at_k") && self.k.is_none() {
                "write the number of rows in `detection.k`"
            } else {
                return None;
            };
            Some((key, advice))
        };
        let numbers = self.all().into_iter().chain([("threshold", self.threshold)]);
        let k = (self.k == Some(0)).then_some(("k", "write a number above 0"));
        numbers.filter_map(check).chain(k).collect()
    }
}
