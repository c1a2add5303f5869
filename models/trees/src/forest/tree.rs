//! Decision trees as plain data, and the check that makes them safe to walk.

use crate::error::{TreeError, ensure};

/// Maximum number of splits from a root to a leaf. It bounds the stack of an explanation.
pub const DEPTH_MAX: usize = 256;
/// Maximum magnitude of a leaf value or a cover. Sums of them stay finite, also in 32 bits.
pub const VALUE_MAX: f64 = 1e30;
/// Largest magnitude that LightGBM counts as zero.
const ZERO_MAX: f64 = 1e-35_f32 as f64;

/// Condition on a value that is not missing. A row that meets it goes left.
#[derive(Debug, Clone, PartialEq)]
pub enum Test {
    /// `value <= threshold`. For `value < threshold` use `threshold.next_down()`.
    AtMost(f64),
    /// As `AtMost`, but zero counts as missing (LightGBM's `zero_as_missing`).
    NonZeroAtMost(f64),
    /// `value == number`.
    Equal(f64),
    /// The whole part of the value is one of these category codes.
    OneOf(Vec<u32>),
}

impl Test {
    /// Returns whether a value goes left. NaN is missing. The codes of `OneOf` must be sorted.
    pub(crate) fn goes_left(&self, value: f64, missing_left: bool) -> bool {
        match self {
            _ if value.is_nan() => missing_left,
            Self::NonZeroAtMost(_) if value.abs() <= ZERO_MAX => missing_left,
            Self::AtMost(threshold) | Self::NonZeroAtMost(threshold) => value <= *threshold,
            Self::Equal(number) => value == *number,
            Self::OneOf(codes) => {
                u32::try_from(value as i64).is_ok_and(|code| codes.binary_search(&code).is_ok())
            }
        }
    }
}

/// Node of a tree.
///
/// A *cover* is the weight of the training rows that reached a node, 0 or more. SHAP values use the
/// ratio of the covers of two siblings. If a file has no covers, give 1 to every node.
#[derive(Debug, Clone, PartialEq)]
pub enum Node {
    /// End of a path.
    Leaf {
        /// Values to add to consecutive margins, from [`Tree::output`] on. All leaves of a tree have
        /// as many, usually one.
        values: Vec<f64>,
        /// Weight of the training rows.
        cover: f64,
    },
    /// Choice between two nodes.
    Split {
        /// Position of the tested value in a row.
        feature: u32,
        /// Condition for going left.
        test: Test,
        /// Whether a missing value goes left.
        missing_left: bool,
        /// Position of the left child in [`Tree::nodes`].
        left: u32,
        /// Position of the right child.
        right: u32,
        /// Weight of the training rows.
        cover: f64,
    },
}

impl Node {
    pub(crate) fn cover(&self) -> f64 {
        let (Self::Leaf { cover, .. } | Self::Split { cover, .. }) = self;
        *cover
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Leaf { values, .. } => size_of_val(values.as_slice()),
            Self::Split { test: Test::OneOf(codes), .. } => size_of_val(codes.as_slice()),
            Self::Split { .. } => 0,
        }
    }

    /// Checks the numbers of the node and sorts its category codes.
    fn normalise(&mut self, features: usize) -> Result<(), TreeError> {
        let cover = self.cover();
        ensure!((0.0..=VALUE_MAX).contains(&cover), "{cover:e} is no weight of training rows");
        match self {
            Self::Leaf { values, .. } => ensure!(
                values.iter().all(|value| value.abs() <= VALUE_MAX),
                "a leaf value is not a number of at most {VALUE_MAX:e}"
            ),
            Self::Split { feature, test, .. } => {
                ensure!(
                    (*feature as usize) < features,
                    "it reads input {feature} (from 0), and the model has {features} inputs"
                );
                match test {
                    Test::AtMost(number) | Test::NonZeroAtMost(number) | Test::Equal(number) => {
                        ensure!(!number.is_nan(), "the threshold is not a number");
                    }
                    Test::OneOf(codes) => codes.sort_unstable(),
                }
            }
        }
        Ok(())
    }
}

/// Decision tree.
#[derive(Debug, Clone, PartialEq)]
pub struct Tree {
    /// The first margin to which a leaf adds.
    pub output: u32,
    /// The root, then the other nodes in any order.
    pub nodes: Vec<Node>,
}

impl Tree {
    /// Checks the tree and returns its depth. Afterwards the nodes are in breadth-first order, so
    /// siblings are adjacent. Nodes that no path reaches are dropped: XGBoost keeps pruned ones.
    pub(super) fn normalise(
        &mut self,
        features: usize,
        outputs: usize,
    ) -> Result<usize, TreeError> {
        let mut unvisited: Vec<Option<Node>> = self.nodes.drain(..).map(Some).collect();
        let count = unvisited.len();
        let mut queue = vec![(0_u32, 0_usize)];
        let mut width = None;
        while let Some(&(position, depth)) = queue.get(self.nodes.len()) {
            ensure!((position as usize) < count, "node {position} is not among its {count} nodes");
            ensure!(depth <= DEPTH_MAX, "it is deeper than {DEPTH_MAX} levels: limit the depth");
            let mut node = unvisited[position as usize].take().ok_or_else(|| {
                TreeError::invalid(format!(
                    "the tree points to itself: more than one path leads to node {position}"
                ))
            })?;
            node.normalise(features).map_err(|error| error.at(format!("node {position}")))?;
            match &mut node {
                Node::Leaf { values, .. } => ensure!(
                    !values.is_empty()
                        && values.len() == *width.get_or_insert(values.len())
                        && self.output as usize + values.len() <= outputs,
                    "node {position}: its values do not fit the model's {outputs} outputs"
                ),
                Node::Split { left, right, .. } => {
                    for child in [left, right] {
                        queue.push((*child, depth + 1));
                        *child = queue.len() as u32 - 1;
                    }
                }
            }
            self.nodes.push(node);
        }
        self.nodes.shrink_to_fit();
        Ok(queue.last().map_or(0, |(_, depth)| *depth))
    }

    /// Returns the number of values in a leaf of a normalised tree, whose last node is a leaf.
    pub(super) fn width(&self) -> usize {
        match self.nodes.last() {
            Some(Node::Leaf { values, .. }) => values.len(),
            Some(Node::Split { .. }) | None => 0,
        }
    }
}
