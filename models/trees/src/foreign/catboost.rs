//! Reader of CatBoost's JSON models.
//!
//! CatBoost rounds values to 32 bits and sends `value > border` right. A symmetric tree has one split
//! for each level, and is expanded here. The hash of a category needs more than a 32-bit float, so
//! the forest has double precision, and its thresholds include the rounding.

mod features;

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{CATBOOST_TESTED, ForeignModel, Name, json, unsupported_objective, warn_if_newer};
use crate::error::{TreeError, ensure};
use crate::forest::{Forest, ForestParts, Link, Node, Precision, Tree};
use features::{CountTable, Features, FeaturesInfo, Split};

/// CatBoost's own limit for the depth of a symmetric tree.
const DEPTH_MAX: usize = 16;

/// `model_info` describes the training, and belongs to the user.
const KEYS: &json::KnownKeys = &[
    ("file", "ctr_data features_info model_info oblivious_trees scale_and_bias trees"),
    ("ctr_data", "*"),
    ("*", "counter_denominator hash_map hash_stride"),
    (
        "features_info",
        "cat_features_hash categorical_features ctrs embedding_features float_features \
         text_features",
    ),
    (
        "float_features categorical_features",
        "borders feature_id feature_index feature_name flat_feature_index has_nans \
         nan_value_treatment values",
    ),
    (
        "ctrs",
        "borders ctr_type elements identifier prior_denomerator prior_numerator scale shift \
         target_border_idx",
    ),
    (
        "elements split splits",
        "border cat_feature_index combination_element ctr_target_border_idx float_feature_index \
         split_index split_type value",
    ),
    ("oblivious_trees", "leaf_values leaf_weights splits"),
    ("trees left right", "left right split value weight"),
];

#[derive(Deserialize)]
struct File {
    features_info: FeaturesInfo,
    model_info: ModelInfo,
    #[serde(default)]
    ctr_data: BTreeMap<String, CountTable>,
    #[serde(default)]
    oblivious_trees: Vec<SymmetricTree>,
    #[serde(default)]
    trees: Vec<NestedNode>,
    scale_and_bias: (f64, Numbers),
}

#[derive(Deserialize)]
struct ModelInfo {
    params: Option<Parameters>,
    class_params: Option<Classes>,
    binclass_probability_threshold: Option<IgnoredAny>,
    #[serde(default)]
    catboost_version_info: String,
}

#[derive(Deserialize)]
struct Parameters {
    loss_function: Option<Loss>,
}

#[derive(Deserialize)]
struct Loss {
    r#type: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Classes {
    class_names: Vec<Name>,
    /// For each output, its position in `class_names`.
    class_to_label: Vec<f64>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Numbers {
    One(f64),
    Many(Vec<f64>),
}

impl Numbers {
    fn as_slice(&self) -> &[f64] {
        match self {
            Self::One(number) => std::slice::from_ref(number),
            Self::Many(numbers) => numbers,
        }
    }
}

#[derive(Deserialize)]
struct SymmetricTree {
    /// From the last level to the root.
    splits: Option<Vec<Split>>,
    leaf_values: Vec<f64>,
    #[serde(default)]
    leaf_weights: Vec<f64>,
}

/// Node of a tree that is not symmetric. The JSON parser bounds the nesting.
#[derive(Deserialize)]
struct NestedNode {
    split: Option<Box<Split>>,
    left: Option<Box<NestedNode>>,
    right: Option<Box<NestedNode>>,
    value: Option<Numbers>,
    weight: Option<f64>,
}

pub fn read(bytes: &[u8]) -> Result<ForeignModel, TreeError> {
    let file: File = json::parse(bytes)?;
    let (scale, base) = (file.scale_and_bias.0, file.scale_and_bias.1.as_slice().to_vec());
    let loss = file.model_info.params.and_then(|parameters| parameters.loss_function);
    let (link, is_single) = match loss.as_ref().map_or("unknown", |loss| &loss.r#type) {
        "Logloss" | "CrossEntropy" | "Focal" => (Link::Logistic, true),
        "MultiClass" => (Link::Softmax, false),
        "MultiClassOneVsAll" => (Link::Logistic, false),
        "RMSE" | "MAE" | "MAPE" | "Quantile" | "Expectile" | "Huber" | "Lq" | "LogCosh" => {
            (Link::Value, true)
        }
        "Poisson" | "Tweedie" => (Link::Exponential, true),
        other => return Err(unsupported_objective(other, "Logloss, MultiClass or RMSE")),
    };
    ensure!(is_single == (base.len() == 1), "`scale_and_bias` does not fit the loss function");
    let features = Features::new(&file.features_info, file.ctr_data)?;
    let values: usize = file.oblivious_trees.iter().map(|tree| tree.leaf_values.len()).sum();
    let count = features.inputs.features();
    Forest::check_size(count, base.len(), 2 * values / base.len().max(1))?;
    let reader = TreeReader { features: &features, scale, outputs: base.len() };
    let symmetric = file.oblivious_trees.iter().map(|tree| reader.expand(tree));
    let nested = file.trees.iter().map(|root| {
        let mut nodes = Vec::new();
        reader.flatten(root, &mut nodes).map(|_| nodes)
    });
    let mut trees = Vec::new();
    for (index, nodes) in symmetric.chain(nested).enumerate() {
        let nodes = nodes.map_err(|error| error.at(format!("tree {index}")))?;
        trees.push(Tree { output: 0, nodes });
    }
    ensure!(!trees.is_empty(), "it has no trees");
    let parts = ForestParts { features: count, base, trees, link, precision: Precision::Double };
    let mut model = ForeignModel::new(Forest::new(parts)?);
    (model.inputs, model.names) = (features.inputs, features.names);
    model.unknown_keys = json::find_unknown_keys(bytes, KEYS);
    let release = file.model_info.catboost_version_info.split_once("tags/v");
    let version = release.and_then(|(_, rest)| rest.split_whitespace().next()).unwrap_or_default();
    model.notes.extend(warn_if_newer("CatBoost", version, CATBOOST_TESTED));
    let Classes { mut class_names, class_to_label } =
        file.model_info.class_params.unwrap_or_default();
    let take_name = |class: f64| match class_names.get_mut(class as usize) {
        Some(name) => std::mem::take(&mut name.text),
        None => class.to_string(),
    };
    model.labels = class_to_label.into_iter().take(Forest::OUTPUTS_MAX).map(take_name).collect();
    if link == Link::Logistic && !is_single {
        model.notes.push("the probabilities of `MultiClassOneVsAll` do not add up to 1".to_owned());
    }
    if file.model_info.binclass_probability_threshold.is_some() {
        model.notes.push("the model's probability threshold is ignored: set it in the flow".into());
    }
    Ok(model)
}

struct TreeReader<'a> {
    features: &'a Features<'a>,
    scale: f64,
    outputs: usize,
}

impl TreeReader<'_> {
    fn leaf(&self, values: &[f64], cover: Option<f64>) -> Node {
        let values = values.iter().map(|value| value * self.scale).collect();
        Node::Leaf { values, cover: cover.unwrap_or(1.0) }
    }

    /// Returns the nodes of a symmetric tree. The children of node `n` are `2n + 1` and `2n + 2`.
    fn expand(&self, tree: &SymmetricTree) -> Result<Vec<Node>, TreeError> {
        let splits = tree.splits.as_deref().unwrap_or_default();
        let (depth, values) = (splits.len(), tree.leaf_values.len());
        ensure!(
            depth <= DEPTH_MAX && values == self.outputs << depth,
            "{values} leaf values do not fit {depth} splits and {} outputs",
            self.outputs
        );
        let inner = (1_usize << depth) - 1;
        let mut nodes = vec![self.leaf(&[], None); inner];
        for (index, values) in tree.leaf_values.chunks(self.outputs).enumerate() {
            nodes.push(self.leaf(values, tree.leaf_weights.get(index).copied()));
        }
        for index in (0..inner).rev() {
            let split = &splits[depth - 1 - (index + 1).ilog2() as usize];
            nodes[index] = self.features.node(split, [2 * index + 1, 2 * index + 2], &nodes)?;
        }
        Ok(nodes)
    }

    /// Appends a subtree, and returns the position of its root.
    fn flatten(&self, node: &NestedNode, nodes: &mut Vec<Node>) -> Result<usize, TreeError> {
        let position = nodes.len();
        let values = node.value.as_ref().map_or(&[][..], Numbers::as_slice);
        nodes.push(self.leaf(values, node.weight));
        if let (Some(split), Some(left), Some(right)) = (&node.split, &node.left, &node.right) {
            let children = [self.flatten(left, nodes)?, self.flatten(right, nodes)?];
            nodes[position] = self.features.node(split, children, nodes)?;
        } else {
            ensure!(values.len() == self.outputs, "node {position} is neither a split nor a leaf");
        }
        Ok(position)
    }
}
