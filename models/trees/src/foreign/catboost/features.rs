//! Features of a CatBoost model: numbers, categories and statistics of categories.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::error::{TreeError, ensure};
use crate::foreign::Name;
use crate::forest::{Node, Test};
use crate::inputs::statistics::{KeyPart, Ratio};
use crate::inputs::{Encoding, Inputs, Statistics};

#[derive(Deserialize, Default)]
#[serde(default)]
pub struct FeaturesInfo {
    float_features: Vec<ColumnInfo>,
    categorical_features: Vec<ColumnInfo>,
    ctrs: Vec<StatisticInfo>,
    text_features: Vec<IgnoredAny>,
    embedding_features: Vec<IgnoredAny>,
}

#[derive(Deserialize)]
struct ColumnInfo {
    flat_feature_index: usize,
    feature_id: Option<String>,
    nan_value_treatment: Option<NanTreatment>,
    borders: Option<Vec<IgnoredAny>>,
    /// Categories that splits test one by one.
    values: Option<Vec<IgnoredAny>>,
}

/// Result of a split for a missing number.
#[derive(Deserialize, PartialEq)]
enum NanTreatment {
    #[serde(rename = "AsIs", alias = "AsFalse")]
    Below,
    #[serde(rename = "AsTrue")]
    Above,
}

#[derive(Deserialize)]
struct StatisticInfo {
    identifier: String,
    ctr_type: String,
    elements: Vec<Split>,
    borders: Vec<IgnoredAny>,
    target_border_idx: u16,
    prior_numerator: f32,
    #[serde(rename = "prior_denomerator")]
    prior_denominator: f32,
    shift: f32,
    scale: f32,
}

#[derive(Deserialize)]
pub struct CountTable {
    /// For each key its hash, then its counts.
    hash_map: Vec<Name>,
    hash_stride: usize,
    counter_denominator: f32,
}

/// Split of a tree, or part of the key of a statistic.
#[derive(Deserialize)]
pub struct Split {
    #[serde(alias = "combination_element")]
    split_type: String,
    float_feature_index: Option<usize>,
    cat_feature_index: Option<usize>,
    border: Option<f32>,
    value: Option<i64>,
    /// Position among the borders and single categories of all features.
    split_index: Option<usize>,
}

pub struct Features<'a> {
    pub inputs: Inputs,
    pub names: Vec<String>,
    info: &'a FeaturesInfo,
    /// The first `split_index` of each statistic, then the end of the last.
    statistic_starts: Vec<usize>,
}

impl<'a> Features<'a> {
    pub fn new(
        info: &'a FeaturesInfo,
        mut tables: BTreeMap<String, CountTable>,
    ) -> Result<Self, TreeError> {
        if !info.text_features.is_empty() || !info.embedding_features.is_empty() {
            let detail = "the model has text or embedding features: train without them";
            return Err(TreeError::Unsupported(detail.to_owned()));
        }
        let numbers = info.float_features.iter().map(|column| (column, Encoding::Number));
        let hashed =
            info.categorical_features.iter().map(|column| (column, Encoding::CatBoostHash));
        let mut columns: Vec<_> = numbers.chain(hashed).collect();
        columns.sort_by_key(|(column, _)| column.flat_feature_index);
        let (mut inputs, mut names, mut start) = (Inputs::default(), Vec::new(), 0);
        for (index, (column, encoding)) in columns.into_iter().enumerate() {
            ensure!(column.flat_feature_index == index, "`features_info` lacks feature {index}");
            inputs.columns.push(encoding);
            names.extend(column.feature_id.clone().filter(|name| !name.is_empty()));
            start += column.borders.iter().chain(&column.values).map(Vec::len).sum::<usize>();
        }
        let mut statistic_starts = vec![start];
        for statistic in &info.ctrs {
            start += statistic.borders.len();
            statistic_starts.push(start);
        }
        for group in info.ctrs.chunk_by(|left, right| left.identifier == right.identifier) {
            let table = tables.remove(&group[0].identifier);
            let statistics = table.and_then(|table| info.read_statistics(group, &table));
            inputs.statistics.push(statistics.ok_or_else(|| {
                TreeError::invalid(format!(
                    "`ctr_data` has no readable counts for {:.200}",
                    group[0].identifier
                ))
            })?);
        }
        Ok(Self { inputs, names, info, statistic_starts })
    }

    /// Returns the node of a split, given its children for "false" and "true".
    pub fn node(
        &self,
        split: &Split,
        children: [usize; 2],
        nodes: &[Node],
    ) -> Result<Node, TreeError> {
        let cover = children.iter().map(|child| nodes[*child].cover()).sum();
        let [no, yes] = children.map(|child| child as u32);
        let part = self.statistic_split(split).or_else(|| self.info.key_part(split));
        let (column, test, missing_left, left, right) = match part {
            Some(KeyPart::Above { column, threshold, missing_left }) => {
                (column, Test::AtMost(threshold), missing_left, no, yes)
            }
            Some(KeyPart::Equal { column, hash }) => {
                (column, Test::Equal(f64::from(hash)), false, yes, no)
            }
            Some(KeyPart::Category { .. }) | None => {
                return Err(TreeError::invalid(format!(
                    "a split of the type `{:.40}` does not fit the features of the model",
                    split.split_type
                )));
            }
        };
        Ok(Node::Split { feature: column as u32, test, missing_left, left, right, cover })
    }

    fn statistic_split(&self, split: &Split) -> Option<KeyPart> {
        let index = split.split_index.filter(|_| split.split_type == "OnlineCtr")?;
        let begun = self.statistic_starts.partition_point(|start| *start <= index);
        let column = self.inputs.columns.len() + begun.checked_sub(1)?;
        Some(KeyPart::Above { column, threshold: f64::from(split.border?), missing_left: true })
    }
}

impl FeaturesInfo {
    fn key_part(&self, split: &Split) -> Option<KeyPart> {
        let category =
            || Some(self.categorical_features.get(split.cat_feature_index?)?.flat_feature_index);
        match split.split_type.as_str() {
            "FloatFeature" | "float_feature" => {
                let column = self.float_features.get(split.float_feature_index?)?;
                Some(KeyPart::Above {
                    column: column.flat_feature_index,
                    threshold: widen(split.border?),
                    missing_left: column.nan_value_treatment != Some(NanTreatment::Above),
                })
            }
            "OneHotFeature" | "cat_feature_exact_value" => {
                Some(KeyPart::Equal { column: category()?, hash: split.value? as u32 })
            }
            "cat_feature_value" => Some(KeyPart::Category { column: category()? }),
            _ => None,
        }
    }

    /// Reads the statistics that share a table.
    fn read_statistics(&self, group: &[StatisticInfo], table: &CountTable) -> Option<Statistics> {
        let width = table.hash_stride.checked_sub(1)?;
        let entries = table.hash_map.chunks(table.hash_stride);
        let entries = entries.map(|entry| Some((entry[0].text.parse().ok()?, &entry[1..])));
        let entries: BTreeMap<u64, &[Name]> = entries.collect::<Option<_>>()?;
        let counts = entries.values().copied().flatten().map(|count| Some(count.number? as f32));
        let read_ratio = |info: &StatisticInfo| {
            let class = usize::from(info.target_border_idx);
            let (part, whole, constant) = match info.ctr_type.as_str() {
                "Borders" => (class + 1..width, 0..width, 0.0),
                "Buckets" => (class..class + 1, 0..width, 0.0),
                "BinarizedTargetMeanValue" | "FloatTargetMeanValue" => (0..1, 1..2, 0.0),
                "Counter" | "FeatureFreq" => (0..1, 0..0, table.counter_denominator),
                _ => return None,
            };
            let (part_prior, whole_prior) =
                (info.prior_numerator, constant + info.prior_denominator);
            Some(Ratio {
                part,
                whole,
                part_prior,
                whole_prior,
                shift: info.shift,
                scale: info.scale,
            })
        };
        Some(Statistics {
            key: group[0].elements.iter().map(|part| self.key_part(part)).collect::<Option<_>>()?,
            hashes: entries.keys().copied().collect(),
            counts: counts.collect::<Option<_>>()?,
            width,
            features: group.iter().map(read_ratio).collect::<Option<_>>()?,
        })
    }
}

/// Returns the largest 64-bit number that rounds to at most a 32-bit border.
fn widen(border: f32) -> f64 {
    let middle = f64::from(border).midpoint(f64::from(border.next_up().min(f32::MAX)));
    if middle as f32 > border { middle.next_down() } else { middle }
}
