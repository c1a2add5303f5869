//! Tree ensembles of `ai.onnx.ml`, as a [`Forest`].

use std::collections::{BTreeMap, HashMap};

use verdict_trees::{Forest, ForestParts, Link, Node as TreeNode, Precision, Test, Tree};

use super::classifiers::{classify, read_labels, read_link, read_row};
use super::{Data, ElementType, Node, Operator, Result, Tensor};

/// Maximum number of leaf values for each node and weight of the file. Leaves are stored densely.
const SPARSITY_MAX: usize = 16;
const UNEQUAL_LISTS: &str = "the lengths of its attributes do not match";

/// Value that a leaf adds to an output.
struct Weight {
    node: i64,
    output: usize,
    value: f64,
}

/// Parts of one tree.
#[derive(Default)]
struct Members {
    /// Positions in the lists of nodes. The first is the root.
    nodes: Vec<usize>,
    weights: Vec<Weight>,
}

/// The attributes with an entry for each node.
struct NodeLists<'a> {
    ids: &'a [i64],
    features: &'a [i64],
    yes: &'a [i64],
    no: &'a [i64],
    missing_is_yes: &'a [i64],
    modes: &'a [&'a str],
    thresholds: Vec<f64>,
}

/// Compiles a classifier or a regressor, and adds its size to `bytes`.
pub fn compile(node: &Node<'_>, bytes: &mut usize) -> Result<Operator> {
    let labels = node.operator.ends_with("Classifier").then(|| read_labels(node)).transpose()?;
    let (mut link, mut base) = (read_link(node)?, node.numbers("base_values")?);
    let (prefix, mut outputs) = match &labels {
        Some(labels) => ("class", labels.len()),
        None => ("target", node.integer("n_targets").unwrap_or(1) as usize),
    };
    ensure!(outputs <= Forest::OUTPUTS_MAX, "it has more than {} outputs", Forest::OUTPUTS_MAX);
    let is_sum = node.text("aggregate_function").unwrap_or("SUM") == "SUM";
    ensure!(
        is_sum && (labels.is_some() || link.is_none()),
        "only a plain sum of trees is supported"
    );
    let mut members = group_by_tree(node, prefix, outputs)?;
    let has_one_class = node.integers("class_ids").windows(2).all(|pair| pair[0] == pair[1]);
    if labels.is_some() && outputs == 2 && has_one_class {
        // The one sum belongs to the second label. Without negative weights it is a probability.
        let mut is_probability = true;
        for weight in members.values_mut().flat_map(|tree| &mut tree.weights) {
            weight.output = 0;
            is_probability &= weight.value >= 0.0;
        }
        link = link.or(is_probability.then_some(Link::Identity));
        base = base.pop().into_iter().collect();
        outputs = 1;
    }
    ensure!(base.is_empty() || base.len() == outputs, "{UNEQUAL_LISTS}");
    base.resize(outputs, 0.0);
    let lists = NodeLists::read(node)?;
    let trees = members.iter().map(|(id, members)| {
        lists.build_tree(members).map_err(|detail| format!("tree {id}: {detail}"))
    });
    let trees = trees.collect::<Result<_>>()?;
    let features = lists.features.iter().copied().fold(0, i64::max) as usize + 1;
    let parts =
        ForestParts { features, base, trees, link: Link::Identity, precision: Precision::Double };
    let forest = Forest::new(parts).map_err(|error| error.to_string())?;
    *bytes += forest.bytes();
    Ok(Box::new(move |call| {
        let row = read_row(call)?;
        ensure!(row.len() >= features, "it gets {} values, and reads {features}", row.len());
        call.reserve(outputs)?;
        call.spend(forest.steps().saturating_mul(16))?;
        let margins = forest.margins(&[&row[..features]]).map_err(|error| error.to_string())?;
        if let Some(labels) = &labels {
            return classify(labels, link, &margins);
        }
        Ok(vec![Tensor::new(vec![1, outputs], Data::from_numbers(margins, ElementType::Float))?])
    }))
}

fn group_by_tree(node: &Node<'_>, prefix: &str, outputs: usize) -> Result<BTreeMap<i64, Members>> {
    let mut members = BTreeMap::<i64, Members>::new();
    let owners = node.integers("nodes_treeids");
    let most = Forest::NODES_MAX;
    ensure!((1..=most).contains(&owners.len()), "it must have 1 to {most} nodes");
    for (position, tree) in owners.iter().enumerate() {
        members.entry(*tree).or_default().nodes.push(position);
    }
    let [trees, nodes, ids] =
        ["treeids", "nodeids", "ids"].map(|name| node.integers(&format!("{prefix}_{name}")));
    let values = node.numbers(&format!("{prefix}_weights"))?;
    ensure!([trees.len(), nodes.len(), ids.len()] == [values.len(); 3], "{UNEQUAL_LISTS}");
    for (index, value) in values.into_iter().enumerate() {
        let output = ids[index] as usize;
        ensure!(output < outputs, "a weight belongs to no class");
        let tree = members.get_mut(&trees[index]).ok_or("a weight belongs to no tree")?;
        tree.weights.push(Weight { node: nodes[index], output, value });
    }
    Ok(members)
}

impl<'a> NodeLists<'a> {
    fn read(node: &'a Node<'a>) -> Result<Self> {
        let lists = ["treeids", "nodeids", "featureids", "truenodeids", "falsenodeids"]
            .map(|name| node.integers(&format!("nodes_{name}")));
        let (modes, thresholds) = (node.texts("nodes_modes"), node.numbers("nodes_values")?);
        let missing_is_yes = node.integers("nodes_missing_value_tracks_true");
        let fits = lists.iter().all(|list| list.len() == modes.len())
            && thresholds.len() == modes.len()
            && [0, modes.len()].contains(&missing_is_yes.len());
        ensure!(fits, "{UNEQUAL_LISTS}");
        let [_, ids, features, yes, no] = lists;
        Ok(Self { ids, features, yes, no, missing_is_yes, modes, thresholds })
    }

    fn build_tree(&self, Members { nodes, weights }: &Members) -> Result<Tree> {
        let positions: HashMap<i64, u32> = nodes.iter().map(|at| self.ids[*at]).zip(0..).collect();
        ensure!(positions.len() == nodes.len(), "two nodes have the same id");
        let find = |id: i64| positions.get(&id).copied().ok_or_else(|| format!("no node {id}"));
        let output = weights.iter().map(|weight| weight.output).min().unwrap_or(0);
        let width = weights.iter().map(|weight| weight.output - output).max().unwrap_or(0) + 1;
        let is_dense = nodes.len() * width <= SPARSITY_MAX * (nodes.len() + weights.len());
        ensure!(is_dense, "its leaves have weights for too few classes");
        let nodes = nodes.iter().map(|at| match self.modes[*at] {
            "LEAF" => Ok(TreeNode::Leaf { values: vec![0.0; width], cover: 1.0 }),
            _ => self.build_split(*at, find(self.yes[*at])?, find(self.no[*at])?),
        });
        let mut nodes: Vec<TreeNode> = nodes.collect::<Result<_>>()?;
        for weight in weights {
            if let TreeNode::Leaf { values, .. } = &mut nodes[find(weight.node)? as usize] {
                values[weight.output - output] += weight.value;
            }
        }
        Ok(Tree { output: output as u32, nodes })
    }

    fn build_split(&self, at: usize, yes: u32, no: u32) -> Result<TreeNode> {
        // An infinite threshold separates missing values from all others.
        let threshold = self.thresholds[at].clamp(-1e300, 1e300);
        let (test, is_negated) = match self.modes[at] {
            "BRANCH_LEQ" => (Test::AtMost(threshold), false),
            "BRANCH_GT" => (Test::AtMost(threshold), true),
            "BRANCH_LT" => (Test::AtMost(threshold.next_down()), false),
            "BRANCH_GTE" => (Test::AtMost(threshold.next_down()), true),
            "BRANCH_EQ" => (Test::Equal(threshold), false),
            "BRANCH_NEQ" => (Test::Equal(threshold), true),
            other => return Err(format!("the mode `{other}` is unknown")),
        };
        let missing_is_yes =
            self.missing_is_yes.get(at) == Some(&1) || self.modes[at] == "BRANCH_NEQ";
        let (left, right) = if is_negated { (no, yes) } else { (yes, no) };
        let feature = u32::try_from(self.features[at]).map_err(|_| "a feature is out of range")?;
        let missing_left = missing_is_yes != is_negated;
        Ok(TreeNode::Split { feature, test, missing_left, left, right, cover: 1.0 })
    }
}
