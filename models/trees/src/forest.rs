//! Checked sum of decision trees, the common form of trained and imported models.

mod file;
mod masks;
mod packed;
mod shap;
mod tree;

use crate::error::{TreeError, ensure};
use masks::Masks;
use packed::Packed;
use tree::VALUE_MAX;
pub use tree::{Node, Test, Tree};

/// Function from margins to the probabilities of labels, or to the value of a regression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// The logistic function of each margin. A single margin gives `[1 - p, p]`.
    Logistic,
    /// The softmax of two or more margins.
    Softmax,
    /// Margins are probabilities, and are clamped to 0 to 1. A single margin gives `[1 - p, p]`.
    Identity,
    /// The single margin is the value of a regression.
    Value,
    /// The single margin is the logarithm of the value of a regression.
    Exponential,
}

impl Link {
    /// Returns whether the result is one number of any size.
    #[must_use]
    pub const fn is_regression(self) -> bool {
        matches!(self, Self::Value | Self::Exponential)
    }

    /// Returns the probability of each label, or the value of a regression.
    #[must_use]
    pub fn probabilities(self, margins: &[f64]) -> Vec<f64> {
        let logistic = |margin: f64| 1.0 / (1.0 + (-margin).exp());
        match (self, margins) {
            (Self::Logistic, [margin]) => vec![logistic(-margin), logistic(*margin)],
            (Self::Logistic, _) => margins.iter().copied().map(logistic).collect(),
            (Self::Identity, [margin]) => self.probabilities(&[1.0 - margin, *margin]),
            (Self::Identity, _) => margins.iter().map(|margin| margin.clamp(0.0, 1.0)).collect(),
            (Self::Value, _) => margins.to_vec(),
            (Self::Exponential, _) => margins.iter().map(|margin| margin.exp()).collect(),
            (Self::Softmax, _) => {
                let highest = margins.iter().copied().fold(f64::MIN, f64::max);
                let mut shares: Vec<f64> =
                    margins.iter().map(|margin| (margin - highest).exp()).collect();
                let sum: f64 = shares.iter().sum();
                shares.iter_mut().for_each(|share| *share /= sum);
                shares
            }
        }
    }
}

/// Precision in which trees see the values of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precision {
    /// Values are first rounded to 32 bits, as in XGBoost and CatBoost.
    Single,
    /// Values keep their 64 bits.
    Double,
}

impl Precision {
    /// Returns a value as the trees see it.
    #[must_use]
    pub fn round(self, value: f64) -> f64 {
        match self {
            Self::Single => f64::from(value as f32),
            Self::Double => value,
        }
    }
}

/// Unchecked description of a [`Forest`].
#[derive(Debug, Clone, PartialEq)]
pub struct ForestParts {
    /// Number of values in a row.
    pub features: usize,
    /// Value of each margin before the first tree.
    pub base: Vec<f64>,
    /// The trees. Their leaves are summed, so weights and averages belong in the leaf values.
    pub trees: Vec<Tree>,
    /// Function from margins to probabilities.
    pub link: Link,
    /// Precision of the values of a row.
    pub precision: Precision,
}

/// Sum of decision trees. A row is one `f64` per feature, and NaN means missing.
#[derive(Debug, Clone)]
pub struct Forest {
    parts: ForestParts,
    layout: Layout,
    depth: usize,
}

/// Form of the trees for scoring. Both give the same bits.
#[derive(Debug, Clone)]
enum Layout {
    Masks(Masks),
    Walk(Packed),
}

impl Forest {
    /// Maximum number of nodes in all trees.
    pub const NODES_MAX: usize = 1 << 22;
    /// Maximum number of features.
    pub const FEATURES_MAX: usize = 1 << 16;
    /// Maximum number of margins.
    pub const OUTPUTS_MAX: usize = 8_192;

    /// Checks the parts and packs them for scoring.
    ///
    /// # Errors
    /// [`TreeError::Invalid`], with tree and node, for a circle, a position out of range, a number
    /// that is not finite, more than 256 levels, or a size beyond the limits of this type.
    pub fn new(mut parts: ForestParts) -> Result<Self, TreeError> {
        let outputs = parts.base.len();
        let nodes = parts.trees.iter().map(|tree| tree.nodes.len()).sum();
        Self::check_size(parts.features, outputs, nodes)?;
        ensure!(parts.link != Link::Softmax || outputs > 1, "a softmax needs two or more outputs");
        ensure!(!parts.link.is_regression() || outputs == 1, "a regression needs one output");
        ensure!(
            parts.base.iter().all(|base| base.abs() <= VALUE_MAX),
            "the base score is not a number of at most {VALUE_MAX:e}"
        );
        let mut depths = Vec::with_capacity(parts.trees.len());
        for (index, tree) in parts.trees.iter_mut().enumerate() {
            let depth = tree.normalise(parts.features, outputs);
            depths.push(depth.map_err(|error| error.at(format!("tree {index}")))?);
        }
        let layout = match Masks::new(&parts, &depths) {
            Some(masks) => Layout::Masks(masks),
            None => Layout::Walk(Packed::new(&parts.trees, &depths)),
        };
        Ok(Self { parts, layout, depth: depths.into_iter().max().unwrap_or(0) })
    }

    /// Checks sizes, so that a reader can refuse a file before it takes memory.
    pub(crate) fn check_size(
        features: usize,
        outputs: usize,
        nodes: usize,
    ) -> Result<(), TreeError> {
        for (name, count, least, most) in [
            ("inputs", features, 1, Self::FEATURES_MAX),
            ("outputs", outputs, 1, Self::OUTPUTS_MAX),
            ("nodes", nodes, 0, Self::NODES_MAX),
        ] {
            ensure!(
                (least..=most).contains(&count),
                "the model has {count} {name}; {least} to {most} are possible"
            );
        }
        Ok(())
    }

    /// Returns the parts, with the nodes of each tree in breadth-first order.
    #[must_use]
    pub fn parts(&self) -> &ForestParts {
        &self.parts
    }

    /// Returns the number of labels: that of the margins, two for a single margin, and none for a
    /// regression.
    #[must_use]
    pub fn labels(&self) -> usize {
        if self.parts.link.is_regression() { 0 } else { self.parts.base.len().max(2) }
    }

    /// Returns the largest number of nodes that scoring a row can visit.
    #[must_use]
    pub fn steps(&self) -> usize {
        self.parts.trees.len() * (self.depth + 1)
    }

    /// Returns the memory size in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let nodes = self.parts.trees.iter().flat_map(|tree| &tree.nodes);
        let nodes: usize = nodes.map(|node| size_of::<Node>() + node.heap_bytes()).sum();
        let layout = match &self.layout {
            Layout::Masks(masks) => masks.bytes(),
            Layout::Walk(packed) => packed.bytes(),
        };
        nodes + size_of_val(self.parts.trees.as_slice()) + layout
    }

    /// Returns the margins of rows, `[rows, outputs]`. Leaves are added in the order of the trees,
    /// so the bits of a row do not depend on the other rows.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] if a row has not one value per feature.
    pub fn margins(&self, rows: &[&[f64]]) -> Result<Vec<f64>, TreeError> {
        rows.iter().try_for_each(|row| self.check_row(row))?;
        Ok(match &self.layout {
            Layout::Masks(masks) => masks.margins(&self.parts, rows),
            Layout::Walk(packed) => packed.margins(&self.parts, rows),
        })
    }

    /// Returns the probability of each label for one row.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] if the row has not one value per feature.
    pub fn probabilities(&self, row: &[f64]) -> Result<Vec<f64>, TreeError> {
        Ok(self.parts.link.probabilities(&self.margins(&[row])?))
    }

    /// Returns the exact path-dependent SHAP value of each feature for one margin (Lundberg, Erion
    /// and Lee 2018). Their sum is the row's margin minus the mean margin of the training rows.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] if the row has not one value per feature, or there is no such margin.
    pub fn shap_values(&self, row: &[f64], output: usize) -> Result<Vec<f64>, TreeError> {
        self.check_row(row)?;
        ensure!(output < self.parts.base.len(), "the model has no output {output}");
        let row: Vec<f64> = row.iter().map(|value| self.parts.precision.round(*value)).collect();
        Ok(shap::values(&self.parts.trees, self.depth, &row, output))
    }

    fn check_row(&self, row: &[f64]) -> Result<(), TreeError> {
        let features = self.parts.features;
        ensure!(row.len() == features, "{} values, the model reads {features}", row.len());
        Ok(())
    }
}
