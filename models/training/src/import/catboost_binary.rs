//! Conversion of CatBoost's binary file to its JSON, because MLflow stores the binary one.
//!
//! The file is a header and a FlatBuffer. The constants below are positions of fields in its tables.

use std::cell::Cell;

use serde_json::{Map, Value as Json, json};
use verdict_engines::NeuralError;

/// First bytes of a file.
pub const MAGIC: &[u8] = b"CBM1";
/// Maximum size of the lists in a file. Their JSON takes about twenty times the memory.
const LIST_BYTES_MAX: usize = 16 << 20;
/// Maximum number of features, of trees, and of splits.
const PARTS_MAX: usize = 1 << 18;

const CORE_TREES: usize = 1;
const CORE_INFO: usize = 2;
const TREES_DIMENSION: usize = 0;
const TREES_SPLITS: usize = 1;
const TREES_DEPTHS: usize = 2;
const TREES_CATEGORIES: usize = 4;
const TREES_FLOAT_FEATURES: usize = 5;
const TREES_ONE_HOT: usize = 6;
const TREES_STATISTICS: usize = 7;
const TREES_LEAF_VALUES: usize = 8;
const TREES_LEAF_WEIGHTS: usize = 9;
const TREES_SCALE: usize = 14;
const TREES_BIAS: usize = 15;
const TREES_BIASES: usize = 16;
/// Asymmetric trees, texts, estimated features and embeddings.
const TREES_UNSUPPORTED: [usize; 4] = [10, 12, 13, 18];
/// Fields that a later version of CatBoost could add.
const TREES_UNKNOWN: std::ops::Range<usize> = 19..64;
const FEATURE_COLUMN: usize = 2;
const FEATURE_BORDERS: usize = 3;
const FEATURE_NAME: usize = 4;
const FEATURE_NAN_TREATMENT: usize = 5;

/// Table of a FlatBuffer. Its methods return `None` if the buffer is corrupted.
#[derive(Clone, Copy)]
struct Table<'a> {
    buffer: &'a [u8],
    start: usize,
    /// Bytes of lists that may still be read. Many tables can point to the same long list.
    bytes_left: &'a Cell<usize>,
}

impl<'a> Table<'a> {
    fn read<const N: usize>(self, at: usize) -> Option<[u8; N]> {
        self.buffer.get(at..)?.first_chunk().copied()
    }

    fn follow(self, at: usize) -> Option<Self> {
        Some(Self { start: at + u32::from_le_bytes(self.read(at)?) as usize, ..self })
    }

    /// Returns the position of a field, or `None` if it has its default.
    fn locate(self, field: usize) -> Option<usize> {
        let distance = i32::from_le_bytes(self.read(self.start)?) as isize;
        let index = self.start.checked_add_signed(-distance)?;
        let entry = |at: usize| self.read(index + at).map(u16::from_le_bytes).map(usize::from);
        let (length, at) = (entry(0)?, 4 + 2 * field);
        entry(at).filter(|offset| *offset != 0 && at < length).map(|offset| self.start + offset)
    }

    fn scalar<const N: usize>(self, field: usize) -> Option<[u8; N]> {
        self.read(self.locate(field)?)
    }

    fn count(self, field: usize) -> usize {
        self.scalar(field).as_ref().map_or(0, number)
    }

    fn choice(self, field: usize, names: &[&'static str]) -> Option<&'static str> {
        names.get(self.scalar(field).map_or(0, |[code]| usize::from(code))).copied()
    }

    fn child(self, field: usize) -> Option<Self> {
        self.follow(self.locate(field)?)
    }

    fn spend(self, bytes: usize) -> Option<()> {
        self.bytes_left.get().checked_sub(bytes).map(|left| self.bytes_left.set(left))
    }

    fn list<const N: usize>(self, field: usize) -> Option<&'a [[u8; N]]> {
        let Some(at) = self.locate(field) else { return Some(&[]) };
        let start = self.follow(at)?.start;
        let bytes = N * u32::from_le_bytes(self.read(start)?) as usize;
        self.spend(bytes)?;
        Some(self.buffer.get(start + 4..start + 4 + bytes)?.as_chunks().0)
    }

    fn text(self, field: usize) -> Option<&'a str> {
        std::str::from_utf8(self.list::<1>(field)?.as_flattened()).ok()
    }

    fn tables(self, field: usize) -> Option<Vec<Self>> {
        let count = self.list::<4>(field).filter(|list| list.len() <= PARTS_MAX)?.len();
        self.spend(64 * count)?;
        (1..=count).map(|index| self.follow(self.child(field)?.start + 4 * index)).collect()
    }
}

/// Converts a model of symmetric trees over numbers and categories.
pub fn to_json(name: &str, bytes: &[u8]) -> Result<Vec<u8>, NeuralError> {
    let refuse = |reason: &str| {
        let advice = "save the model with `format=\"json\"`";
        NeuralError::folder(name, format!("{reason}: {advice}"))
    };
    let corrupted = || refuse("the file is corrupted or too large");
    let bytes_left = Cell::new(LIST_BYTES_MAX);
    let header = Table { buffer: bytes, start: 0, bytes_left: &bytes_left };
    let length = header.read(4).map(|length| u32::from_le_bytes(length) as usize + 8);
    let core = header.follow(8).filter(|_| length <= Some(bytes.len())).ok_or_else(corrupted)?;
    let trees = core.child(CORE_TREES).ok_or_else(corrupted)?;
    for field in TREES_UNSUPPORTED {
        if !trees.list::<1>(field).ok_or_else(corrupted)?.is_empty() {
            return Err(refuse(
                "from a binary file Verdict reads only symmetric trees without texts",
            ));
        }
    }
    Ok(convert(core, trees).ok_or_else(corrupted)?.to_string().into_bytes())
}

const fn number(bytes: &[u8; 4]) -> usize {
    u32::from_le_bytes(*bytes) as usize
}

fn float(bytes: &[u8; 4]) -> f64 {
    f32::from_le_bytes(*bytes).into()
}

fn doubles(list: &[[u8; 8]]) -> Vec<f64> {
    list.iter().copied().map(f64::from_le_bytes).collect()
}

fn convert(core: Table<'_>, trees: Table<'_>) -> Option<Json> {
    let mut info = Map::new();
    for entry in core.tables(CORE_INFO)? {
        if let key @ ("params" | "class_params" | "binclass_probability_threshold") =
            entry.text(0)?
        {
            let text = entry.text(1).filter(|text| text.len() <= 1 << 20)?;
            info.insert(key.to_owned(), serde_json::from_str(text).ok()?);
        } else if let key @ "catboost_version_info" = entry.text(0)? {
            info.insert(key.to_owned(), entry.text(1)?.into());
        }
    }
    let mut splits = Vec::new();
    let features = json!({
        "float_features": convert_numbers(trees, &mut splits)?,
        "categorical_features": convert_categories(trees, &mut splits)?,
        "ctrs": convert_statistics(trees, &mut splits)?,
    });
    let mut biases = doubles(trees.list(TREES_BIASES)?);
    if biases.is_empty() {
        biases.push(trees.scalar(TREES_BIAS).map_or(0.0, f64::from_le_bytes));
    }
    let scale = trees.scalar(TREES_SCALE).map_or(1.0, f64::from_le_bytes);
    let mut model = json!({
        "model_info": info, "features_info": features,
        "scale_and_bias": [scale, biases],
    });
    model["oblivious_trees"] = convert_trees(trees, &splits)?;
    model["ctr_data"] = convert_counts(core)?;
    // The reader of JSON reports these keys as unknown.
    for field in TREES_UNKNOWN.filter(|field| trees.locate(*field).is_some()) {
        model[format!("field_{field}")] = Json::Null;
    }
    Some(model)
}

fn convert_trees(trees: Table<'_>, all_splits: &[Split]) -> Option<Json> {
    let dimension = number(&trees.scalar(TREES_DIMENSION)?);
    let mut splits = trees.list(TREES_SPLITS).filter(|list| list.len() <= PARTS_MAX)?;
    let (mut values, mut weights) =
        (trees.list(TREES_LEAF_VALUES)?, trees.list(TREES_LEAF_WEIGHTS)?);
    let convert_split = |split: &[u8; 4]| {
        let mut converted = all_splits.get(number(split))?.to_json("split_type");
        converted["split_index"] = number(split).into();
        Some(converted)
    };
    let convert_tree = |depth: usize| {
        let leaves: usize = (depth <= 16).then(|| 1 << depth)?;
        let own: Vec<Json> =
            splits.split_off(..depth)?.iter().map(convert_split).collect::<Option<_>>()?;
        Some(json!({
            "splits": own, "leaf_values": doubles(values.split_off(..leaves * dimension)?),
            "leaf_weights": doubles(weights.split_off(..leaves)?),
        }))
    };
    let depths = trees.list(TREES_DEPTHS).filter(|list| list.len() <= PARTS_MAX)?;
    depths.iter().map(number).map(convert_tree).collect()
}

/// A possible split. Trees name it by its position: numbers, then categories, then statistics.
enum Split {
    Number { feature: usize, border: f64 },
    Category { feature: usize, hash: usize },
    Statistic { border: f64 },
}

impl Split {
    fn to_json(&self, key: &str) -> Json {
        match self {
            Self::Number { feature, border } => {
                json!({ key: "FloatFeature", "float_feature_index": feature, "border": border })
            }
            Self::Category { feature, hash } => {
                json!({ key: "OneHotFeature", "cat_feature_index": feature, "value": hash })
            }
            Self::Statistic { border } => json!({ key: "OnlineCtr", "border": border }),
        }
    }
}

fn convert_numbers(trees: Table<'_>, splits: &mut Vec<Split>) -> Option<Json> {
    let convert = |(feature, table): (usize, Table<'_>)| {
        let borders: Vec<f64> = table.list(FEATURE_BORDERS)?.iter().map(float).collect();
        splits.extend(borders.iter().map(|&border| Split::Number { feature, border }));
        let treatment = table.choice(FEATURE_NAN_TREATMENT, &["AsIs", "AsFalse", "AsTrue"])?;
        Some(json!({
            "flat_feature_index": number(&table.scalar(FEATURE_COLUMN)?), "borders": borders,
            "feature_id": table.text(FEATURE_NAME)?, "nan_value_treatment": treatment,
        }))
    };
    trees.tables(TREES_FLOAT_FEATURES)?.into_iter().enumerate().map(convert).collect()
}

fn convert_categories(trees: Table<'_>, splits: &mut Vec<Split>) -> Option<Vec<Json>> {
    let mut features = Vec::new();
    for table in trees.tables(TREES_CATEGORIES)? {
        let (column, name) = (number(&table.scalar(1)?), table.text(2)?);
        features.push(json!({ "flat_feature_index": column, "feature_id": name }));
    }
    for table in trees.tables(TREES_ONE_HOT)? {
        let feature = number(&table.scalar(0)?);
        let hashes: Vec<usize> = table.list(1)?.iter().map(number).collect();
        splits.extend(hashes.iter().map(|&hash| Split::Category { feature, hash }));
        features.get_mut(feature)?["values"] = hashes.into();
    }
    Some(features)
}

fn convert_statistics(trees: Table<'_>, splits: &mut Vec<Split>) -> Option<Json> {
    let convert = |table: Table<'_>| {
        let statistic = table.child(0)?;
        let borders: Vec<f64> = table.list(1)?.iter().map(float).collect();
        splits.extend(borders.iter().map(|&border| Split::Statistic { border }));
        let key = convert_key(statistic.child(0)?)?;
        let value = |field, default| statistic.scalar(field).as_ref().map_or(default, float);
        Some(json!({
            "identifier": key.to_string(), "ctr_type": key["type"], "elements": key["elements"],
            "borders": borders, "target_border_idx": statistic.count(1),
            "prior_numerator": value(2, 0.0), "prior_denomerator": value(3, 1.0),
            "shift": value(4, 0.0), "scale": value(5, 1.0),
        }))
    };
    trees.tables(TREES_STATISTICS)?.into_iter().map(convert).collect()
}

/// Converts the kind of a statistic, and the combination of features that it counts.
fn convert_key(key: Table<'_>) -> Option<Json> {
    const KIND: &str = "combination_element";
    let combination = key.child(0)?;
    let pairs = |field| Some(combination.list::<8>(field)?.iter().map(|it| it.as_chunks::<4>().0));
    let numbers =
        pairs(1)?.map(|it| Split::Number { feature: number(&it[0]), border: float(&it[1]) });
    let values =
        pairs(2)?.map(|it| Split::Category { feature: number(&it[0]), hash: number(&it[1]) });
    let categories = combination.list(0)?.iter();
    // An element is an object in JSON, which is far larger than its bytes.
    key.spend(32 * (categories.len() + numbers.len() + values.len()))?;
    let elements: Json = categories
        .map(|feature| json!({ KIND: "cat_feature_value", "cat_feature_index": number(feature) }))
        .chain(numbers.chain(values).map(|split| split.to_json(KIND)))
        .collect();
    // The two kinds of means have another layout. Without a name, the reader of JSON refuses them.
    let kind = key.choice(1, &["Borders", "Buckets", "", "", "Counter", "FeatureFreq"])?;
    Some(json!({ "type": kind, "elements": elements }))
}

/// Converts the counts of statistics: a list of further FlatBuffers, each after its length.
fn convert_counts(file: Table<'_>) -> Option<Json> {
    let mut at = 12 + number(&file.read(4)?);
    let mut tables = Map::new();
    for _ in 0..file.read(at - 4).as_ref().map_or(0, number).min(PARTS_MAX) {
        let table = file.follow(at + 4)?;
        at += 4 + number(&file.read(at)?);
        let (buckets, _) = table.list::<1>(1)?.as_flattened().as_chunks::<12>();
        let (counts, _) = table.list::<1>(2)?.as_flattened().as_chunks::<4>();
        let (denominator, width) = (table.count(3), table.count(4).max(1));
        let mut entries: Vec<Json> = Vec::new();
        for bucket in buckets {
            let (hash, row) = (u64::from_le_bytes(*bucket.first_chunk()?), bucket.last_chunk()?);
            if hash != u64::MAX {
                table.spend(4 * width)?;
                entries.push(hash.to_string().into());
                entries.extend(
                    counts.chunks(width).nth(number(row))?.iter().map(number).map(Json::from),
                );
            }
        }
        let mut converted = json!({ "hash_stride": width + 1, "counter_denominator": denominator });
        converted["hash_map"] = entries.into();
        tables.insert(convert_key(table.child(0)?)?.to_string(), converted);
    }
    Some(tables.into())
}
