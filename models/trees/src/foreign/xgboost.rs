//! Reader of XGBoost's models.
//!
//! XGBoost rounds values to 32 bits and sends `value < threshold` left. The listed categories of a
//! split go right. The base score of a logistic model is a probability, that of a softmax a margin.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{ForeignModel, Name, encode_categories, json, unsupported_objective};
use crate::error::{TreeError, ensure};
use crate::forest::{Forest, ForestParts, Link, Node, Precision, Test, Tree};
use crate::inputs::Encoding;

#[derive(Deserialize)]
struct File {
    learner: Learner,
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
}

#[derive(Deserialize)]
struct Categories {
    enc: Vec<CategoryNames>,
}

/// Numbers, or the bytes of texts with the start of each.
#[derive(Deserialize)]
struct CategoryNames {
    offsets: Option<Vec<usize>>,
    values: Vec<i64>,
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
    let File { learner } = json::parse(bytes)?;
    let features = learner.learner_model_param.count("num_feature")?.unwrap_or(0);
    let (link, base) = read_link(&learner, features)?;
    let Booster { name, model, gbtree, weight_drop } = learner.gradient_booster;
    if !matches!(name.as_str(), "gbtree" | "dart") {
        return Err(TreeError::Unsupported(format!(
            "the booster `{name:.60}` has no trees: train with gbtree or dart"
        )));
    }
    let model = model.or_else(|| gbtree?.model).unwrap_or_default();
    let count = model.trees.len();
    let weights = weight_drop.unwrap_or_else(|| vec![1.0; count]);
    ensure!(
        model.gbtree_model_param.count("num_trees")? == Some(count)
            && model.tree_info.len() == count
            && weights.len() == count,
        "corrupted: `num_trees`, `tree_info` or `weight_drop` does not fit its {count} trees"
    );
    let nodes = model.trees.iter().map(|tree| tree.left_children.len()).sum();
    Forest::check_size(features, base.len(), nodes)?;
    let mut notes = Vec::new();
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
    let stored = model.cats.map_or_else(Vec::new, |categories| categories.enc);
    let types = learner.feature_types.iter().take(features).enumerate();
    for (column, _) in types.filter(|(_, kind)| *kind == "c") {
        let names = stored.get(column).filter(|names| !names.values.is_empty());
        match names.and_then(CategoryNames::encoding) {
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
        other => return Err(unsupported_objective(other, "binary:logistic or multi:softprob")),
    };
    if parameters.count("num_target")?.is_some_and(|targets| targets > 1) {
        let detail = "the model has several targets: train one model for each";
        return Err(TreeError::Unsupported(detail.to_owned()));
    }
    Forest::check_size(features, outputs, 0)?;
    let scores = parameters.0.get("base_score").map_or("", |text| text.trim_matches(['[', ']']));
    let to_margin = |text: &str| {
        let score = text.trim().parse::<f32>().map_or(f64::NAN, f64::from);
        if link == Link::Logistic { (score / (1.0 - score)).ln() } else { score }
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
            "training stopped early: the best {best} of {all} trees are used, as in `predict_proba`"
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
    /// Returns `None` for texts beyond ASCII. XGBoost 3.2 counts their characters as bytes, which
    /// shifts and cuts the names.
    fn encoding(&self) -> Option<Encoding> {
        let Some(offsets) = &self.offsets else {
            let name = |value: &i64| Name { text: value.to_string(), number: Some(*value as f64) };
            return Some(encode_categories(self.values.iter().map(name).collect()));
        };
        let to_ascii = |byte: &i64| u8::try_from(*byte).ok().filter(u8::is_ascii).map(char::from);
        let text: String = self.values.iter().map(to_ascii).collect::<Option<_>>()?;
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
