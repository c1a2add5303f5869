//! Reader of XGBoost's models.
//!
//! XGBoost rounds values to 32 bits and sends `value < threshold` left. The listed categories of a
//! split go right. The base score of a logistic model is a probability, that of a softmax a margin,
//! and that of a regression a value.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{
    ForeignModel, Name, XGBOOST_TESTED, encode_categories, json, unsupported_objective,
    warn_if_newer,
};
use crate::error::{TreeError, ensure};
use crate::forest::{Forest, ForestParts, Link, Node, Precision, Test, Tree};
use crate::inputs::Encoding;

/// First version that counts the bytes of category names. Earlier ones count characters, which
/// shifts and cuts names beyond ASCII.
const UTF8_NAMES_SINCE: [u32; 2] = [3, 4];

/// The parameters of an objective affect only training, and `attributes` belong to the user.
const KEYS: &json::KnownKeys = &[
    ("file", "learner version"),
    (
        "learner",
        "attributes feature_names feature_types gradient_booster learner_model_param objective",
    ),
    ("learner_model_param", "base_score boost_from_average num_class num_feature num_target"),
    (
        "objective",
        "name reg_loss_param softmax_multiclass_param poisson_regression_param pseudo_huber_param \
         quantile_loss_param tweedie_regression_param",
    ),
    ("gradient_booster", "name model gbtree weight_drop"),
    ("gbtree", "name model"),
    ("model", "cats gbtree_model_param iteration_indptr tree_info trees weight_drop"),
    ("gbtree_model_param", "num_parallel_tree num_trees size_leaf_vector"),
    ("cats", "enc feature_segments sorted_idx is_ref sorted"),
    ("enc", "offsets type values"),
    (
        "trees",
        "base_weights categories categories_nodes categories_segments categories_sizes \
         default_left id leaf_child_counts leaf_weights left_children loss_changes parents \
         right_children split_conditions split_indices split_type sum_hessian tree_param",
    ),
    ("tree_param", "num_deleted num_feature num_nodes size_leaf_vector"),
];

#[derive(Deserialize)]
struct File {
    learner: Learner,
    #[serde(default)]
    version: [u32; 3],
}

#[derive(Deserialize)]
struct Learner {
    #[serde(default)]
    attributes: Parameters,
    #[serde(default)]
    feature_names: Vec<String>,
    #[serde(default)]
    feature_types: Vec<String>,
    gradient_booster: Booster,
    learner_model_param: Parameters,
    objective: Objective,
}

#[derive(Deserialize, Default)]
struct Parameters(BTreeMap<String, String>);

impl Parameters {
    fn count(&self, key: &str) -> Result<Option<usize>, TreeError> {
        let count = self.0.get(key).map(|text| text.parse::<u32>().map(|count| count as usize));
        count.transpose().map_err(|_| TreeError::invalid(format!("`{key}` is no possible count")))
    }
}

#[derive(Deserialize)]
struct Objective {
    name: String,
}

#[derive(Deserialize)]
struct Booster {
    name: String,
    model: Option<Trees>,
    /// The booster inside `dart`.
    gbtree: Option<Box<Booster>>,
    weight_drop: Option<Vec<f32>>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Trees {
    gbtree_model_param: Parameters,
    trees: Vec<TreeArrays>,
    tree_info: Vec<u32>,
    iteration_indptr: Vec<usize>,
    cats: Option<Categories>,
    /// Newer versions keep the weights of `dart` here.
    weight_drop: Option<Vec<f32>>,
}

#[derive(Deserialize)]
struct Categories {
    enc: Vec<CategoryNames>,
}

/// Numbers, or the bytes of texts with the start of each.
#[derive(Deserialize)]
struct CategoryNames {
    offsets: Option<Vec<usize>>,
    /// XGBoost's number for the type of the array.
    r#type: Option<u8>,
    values: Vec<i128>,
}

/// Old versions write bools, new ones numbers.
#[derive(Deserialize)]
#[serde(from = "Name")]
struct Flag(bool);

impl From<Name> for Flag {
    fn from(name: Name) -> Self {
        Self(name.number != Some(0.0))
    }
}

#[derive(Deserialize)]
struct TreeArrays {
    tree_param: Parameters,
    left_children: Vec<i32>,
    right_children: Vec<i32>,
    split_indices: Vec<u32>,
    split_conditions: Vec<Option<f32>>,
    default_left: Vec<Flag>,
    base_weights: Vec<Option<f32>>,
    leaf_weights: Option<Vec<Option<f32>>>,
    sum_hessian: Option<Vec<f32>>,
    split_type: Option<Vec<u8>>,
    #[serde(default)]
    categories: Vec<u32>,
    #[serde(default)]
    categories_nodes: Vec<usize>,
    #[serde(default)]
    categories_sizes: Vec<usize>,
}

pub fn read(bytes: &[u8]) -> Result<ForeignModel, TreeError> {
    let File { learner, version: [major, minor, patch] } = json::parse(bytes)?;
    let features = learner.learner_model_param.count("num_feature")?.unwrap_or(0);
    let (link, base) = read_link(&learner, features)?;
    let Booster { name, model, gbtree, weight_drop } = learner.gradient_booster;
    if !matches!(name.as_str(), "gbtree" | "dart") {
        return Err(TreeError::Unsupported(format!(
            "the booster `{name:.60}` has no trees: train with gbtree or dart"
        )));
    }
    let mut model = model.or_else(|| gbtree?.model).unwrap_or_default();
    let count = model.trees.len();
    let weight_drop = weight_drop.or(model.weight_drop.take());
    ensure!(name != "dart" || weight_drop.is_some(), "the booster `dart` has no `weight_drop`");
    let weights = weight_drop.unwrap_or_else(|| vec![1.0; count]);
    ensure!(
        model.gbtree_model_param.count("num_trees")? == Some(count)
            && model.tree_info.len() == count
            && weights.len() == count,
        "corrupted: `num_trees`, `tree_info` or `weight_drop` does not fit its {count} trees"
    );
    let nodes = model.trees.iter().map(|tree| tree.left_children.len()).sum();
    Forest::check_size(features, base.len(), nodes)?;
    let version = format!("{major}.{minor}.{patch}");
    let mut notes = Vec::from_iter(warn_if_newer("XGBoost", &version, XGBOOST_TESTED));
    let used = count_used_trees(&learner.attributes, &model, base.len(), &mut notes)?;
    let mut trees = Vec::with_capacity(used);
    for (index, arrays) in model.trees.iter().take(used).enumerate() {
        let nodes =
            arrays.nodes(weights[index]).map_err(|error| error.at(format!("tree {index}")))?;
        trees.push(Tree { output: model.tree_info[index], nodes });
    }
    if model.trees.iter().any(|tree| tree.sum_hessian.is_none()) {
        notes.push("the file has no weights of nodes, so explanations assume even splits".into());
    }
    let parts = ForestParts { features, base, trees, link, precision: Precision::Single };
    let names = learner.feature_names;
    let mut foreign = ForeignModel { names, notes, ..ForeignModel::new(Forest::new(parts)?) };
    foreign.unknown_keys = json::find_unknown_keys(bytes, KEYS);
    let has_utf8 = [major, minor] >= UTF8_NAMES_SINCE;
    let stored = model.cats.map_or_else(Vec::new, |categories| categories.enc);
    let types = learner.feature_types.iter().take(features).enumerate();
    for (column, _) in types.filter(|(_, kind)| *kind == "c") {
        let names = stored.get(column).filter(|names| !names.values.is_empty());
        match names.and_then(|names| names.encoding(has_utf8)) {
            Some(encoding) => foreign.inputs.columns[column] = encoding,
            None => {
                foreign.unnamed_codes.push(column);
                foreign.lost_categories += usize::from(names.is_some());
            }
        }
    }
    Ok(foreign)
}

/// Returns the link and the base margins.
fn read_link(learner: &Learner, features: usize) -> Result<(Link, Vec<f64>), TreeError> {
    let parameters = &learner.learner_model_param;
    let (link, outputs) = match learner.objective.name.as_str() {
        "binary:logistic" | "reg:logistic" => (Link::Logistic, 1),
        "multi:softprob" | "multi:softmax" => {
            (Link::Softmax, parameters.count("num_class")?.unwrap_or(0))
        }
        "reg:squarederror"
        | "reg:linear"
        | "reg:squaredlogerror"
        | "reg:pseudohubererror"
        | "reg:absoluteerror"
        | "reg:quantileerror" => (Link::Value, 1),
        "count:poisson" | "reg:gamma" | "reg:tweedie" => (Link::Exponential, 1),
        other => {
            let supported = "binary:logistic, multi:softprob or reg:squarederror";
            return Err(unsupported_objective(other, supported));
        }
    };
    if parameters.count("num_target")?.is_some_and(|targets| targets > 1) {
        let detail = "the model has several targets: train one model for each";
        return Err(TreeError::Unsupported(detail.to_owned()));
    }
    Forest::check_size(features, outputs, 0)?;
    let scores = parameters.0.get("base_score").map_or("", |text| text.trim_matches(['[', ']']));
    let to_margin = |text: &str| {
        let score = text.trim().parse::<f32>().map_or(f64::NAN, f64::from);
        match link {
            Link::Logistic => (score / (1.0 - score)).ln(),
            Link::Exponential => score.ln(),
            Link::Softmax | Link::Identity | Link::Value => score,
        }
    };
    let base: Vec<f64> = scores.split(',').take(outputs + 1).map(to_margin).collect();
    ensure!(base.len() == 1 || base.len() == outputs, "`base_score` does not fit the classes");
    Ok((link, base.repeat(outputs / base.len())))
}

/// After early stopping, `XGBClassifier` predicts with the best round and `Booster` with all. The
/// reader follows the one that saved the file.
fn count_used_trees(
    attributes: &Parameters,
    model: &Trees,
    outputs: usize,
    notes: &mut Vec<String>,
) -> Result<usize, TreeError> {
    let all = model.trees.len();
    let Some(rounds) = attributes.count("best_iteration")?.map(|best| best + 1) else {
        return Ok(all);
    };
    let parallel = model.gbtree_model_param.count("num_parallel_tree")?.unwrap_or(1);
    let best = model.iteration_indptr.get(rounds).copied();
    let best = best.unwrap_or_else(|| rounds.saturating_mul(parallel * outputs));
    if best >= all {
        return Ok(all);
    }
    if attributes.0.contains_key("scikit_learn") {
        notes.push(format!(
            "training stopped early: the best {best} of {all} trees are used, as in `predict`"
        ));
        return Ok(best);
    }
    notes.push(format!(
        "training stopped early, but all {all} trees are used, as in `Booster.predict`. For the \
         best round, save `booster[:{rounds}]`"
    ));
    Ok(all)
}

impl CategoryNames {
    /// Returns `None` for names that the file does not store whole.
    fn encoding(&self, has_utf8: bool) -> Option<Encoding> {
        let Some(offsets) = &self.offsets else {
            // UBJSON has no unsigned integers above 8 bits, so only the declared type shows them.
            let mask = match self.r#type {
                Some(10) => u8::MAX.into(),
                Some(12) => u16::MAX.into(),
                Some(14) => u32::MAX.into(),
                Some(16) => u64::MAX.into(),
                Some(9 | 11 | 13 | 15) | None => -1,
                Some(_) => return None,
            };
            let values = self.values.iter().map(|value| value & mask);
            let name = |value: i128| Name { text: value.to_string(), number: Some(value as f64) };
            return Some(encode_categories(values.map(name).collect()));
        };
        let text = String::from_utf8(self.values.iter().map(|byte| *byte as u8).collect());
        let text = text.ok().filter(|text| has_utf8 || text.is_ascii())?;
        let names = offsets.windows(2).map(|ends| text.get(ends[0]..ends[1]).map(str::to_owned));
        Some(Encoding::from_names(&names.collect::<Option<Vec<_>>>()?))
    }
}

impl TreeArrays {
    fn nodes(&self, weight: f32) -> Result<Vec<Node>, TreeError> {
        let count = self.left_children.len();
        for (name, length) in [
            ("num_nodes", self.tree_param.count("num_nodes")?.unwrap_or(0)),
            ("right_children", self.right_children.len()),
            ("split_indices", self.split_indices.len()),
            ("split_conditions", self.split_conditions.len()),
            ("default_left", self.default_left.len()),
            ("sum_hessian", self.sum_hessian.as_ref().map_or(count, Vec::len)),
            ("split_type", self.split_type.as_ref().map_or(count, Vec::len)),
        ] {
            ensure!(length == count, "`{name}` gives {length} nodes, `left_children` {count}");
        }
        let width = self.tree_param.count("size_leaf_vector")?.unwrap_or(1).max(1);
        ensure!(count * width <= self.base_weights.len(), "`base_weights` is too short");
        let mut categories = self.categories_by_node();
        let mut read_node = |index: usize| {
            let cover = self.sum_hessian.as_ref().map_or(1.0, |covers| f64::from(covers[index]));
            if self.left_children[index] == -1 {
                let values = self.leaf_values(index, width)?.iter();
                let values = values.map(|value| Some(f64::from((*value)? * weight)));
                return Some(Node::Leaf { values: values.collect::<Option<_>>()?, cover });
            }
            let left = u32::try_from(self.left_children[index]).ok()?;
            let right = u32::try_from(self.right_children[index]).ok()?;
            let Flag(missing_left) = self.default_left[index];
            let (test, missing_left, left, right) =
                if self.split_type.as_ref().is_some_and(|types| types[index] != 0) {
                    (Test::OneOf(categories.remove(&index)?.to_vec()), !missing_left, right, left)
                } else {
                    let threshold = f64::from(self.split_conditions[index]?).next_down();
                    (Test::AtMost(threshold), missing_left, left, right)
                };
            let feature = self.split_indices[index];
            Some(Node::Split { feature, test, missing_left, left, right, cover })
        };
        let refuse = |index| TreeError::invalid(format!("node {index} lacks a number or a child"));
        (0..count).map(|index| read_node(index).ok_or_else(|| refuse(index))).collect()
    }

    fn leaf_values(&self, index: usize, width: usize) -> Option<&[Option<f32>]> {
        let (values, position) = match &self.leaf_weights {
            _ if width == 1 => (&self.split_conditions, index),
            Some(values) => (values, usize::try_from(self.right_children[index]).ok()?),
            None => (&self.base_weights, index),
        };
        values.chunks_exact(width).nth(position)
    }

    /// Returns the categories of the splits, which follow each other in one array.
    fn categories_by_node(&self) -> BTreeMap<usize, &[u32]> {
        let mut rest = self.categories.as_slice();
        let sizes = self.categories_nodes.iter().zip(&self.categories_sizes);
        sizes.map_while(|(node, size)| Some((*node, rest.split_off(..*size)?))).collect()
    }
}
