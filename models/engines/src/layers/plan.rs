//! Shapes of a network for given data, and the limits of its memory and work.
//!
//! A plan holds only sizes. Training and the reader of folders take memory after it has passed.

use verdict_config::Fault;
use verdict_stats::random::SeededRandom;

use super::description::{Activation, Cell, Layer, NetworkFile, Pooling};
use crate::dataset::LABELS_MAX;

/// Maximum number of weights: 128 MiB to serve, and about 1.5 GiB to train.
const WEIGHTS_MAX: u64 = 1 << 25;
/// Maximum number of multiplications for the longest row.
const WORK_MAX: u64 = 1 << 32;
/// Maximum number of intermediate values of one forward pass.
const VALUES_MAX: u64 = 1 << 25;
/// Maximum number of tokens of a row.
pub const TOKENS_MAX: usize = 1_024;
/// Number that a norm adds to the variance.
pub const NORM_EPSILON: f32 = 1e-5;
/// Purpose number of the random sequence of the initial weights.
const PURPOSE_INITIAL: u64 = 420;

/// Sizes of the data that a network reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataSizes {
    /// Number of tokens in the vocabulary; 0 for data without text.
    pub vocabulary: usize,
    /// Maximum number of tokens of a row, 1 to 1024.
    pub tokens: usize,
    /// Number of features of the number and category columns.
    pub features: usize,
    /// Number of labels, 2 to 8192.
    pub labels: usize,
}

/// Use of a matrix of weights.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartKind {
    /// One row for each id, without a bias.
    Table,
    /// `x W + b`.
    Linear,
    /// Scale (one row) and shift of a norm.
    Norm,
}

/// A matrix `[inputs, outputs]` with its bias `[outputs]`.
#[derive(Debug, Clone)]
pub struct Part {
    /// Prefix of the names of its tensors in a folder.
    pub name: String,
    pub kind: PartKind,
    pub inputs: usize,
    pub outputs: usize,
}

impl Part {
    /// Returns the number of weights.
    pub fn weights(&self) -> u64 {
        (self.inputs as u64 + u64::from(self.kind != PartKind::Table)) * self.outputs as u64
    }
}

/// Values of a [`Part`], row-major. The bias of a table is empty.
#[derive(Debug, Clone)]
pub struct PartWeights {
    pub weight: Vec<f32>,
    pub bias: Vec<f32>,
}

/// A layer with its shape.
#[derive(Debug, Clone)]
pub struct Step {
    pub layer: Layer,
    /// Its positions in [`Plan::parts`].
    pub parts: std::ops::Range<usize>,
    /// Width of its output.
    pub width: usize,
    /// Whether its output is one vector for each token, and not one for the row.
    pub per_token: bool,
}

/// A checked network. The last step is the dense layer that gives the logits.
#[derive(Debug, Clone)]
pub struct Plan {
    pub sizes: DataSizes,
    pub steps: Vec<Step>,
    pub parts: Vec<Part>,
    /// Number of multiplications for the longest row.
    work: u64,
    /// Number of intermediate values for a row, and in addition for each of its tokens.
    row_values: u64,
    token_values: u64,
}

impl NetworkFile {
    /// Checks the shapes of the layers for data of some sizes, and returns the number of weights.
    ///
    /// # Errors
    /// The first line whose layer does not fit its input, or exceeds a limit of memory or work.
    pub fn count_weights(&self, sizes: DataSizes) -> Result<usize, Fault> {
        Plan::new(self, sizes).map(|plan| plan.weights())
    }
}

impl Plan {
    /// Checks a network file as [`NetworkFile::count_weights`] does.
    pub fn new(file: &NetworkFile, sizes: DataSizes) -> Result<Self, Fault> {
        let is_sound = (1..=WEIGHTS_MAX).contains(&(sizes.vocabulary.max(sizes.features) as u64))
            && (1..=TOKENS_MAX).contains(&sizes.tokens)
            && (2..=LABELS_MAX).contains(&sizes.labels);
        if !is_sound {
            return Err(file.fault(
                1,
                1,
                "the number of tokens, features or labels is out of range",
            ));
        }
        let (steps, parts) = (Vec::new(), Vec::new());
        let mut plan = Self { sizes, steps, parts, work: 0, row_values: 0, token_values: 0 };
        let mut last = 1;
        for (line, layer) in &file.layers {
            plan.push(layer).map_err(|detail| file.fault(*line, 1, detail))?;
            last = *line;
        }
        if plan.output().1 {
            let detail = "the last layer gives a vector for each token: add `pooling` after it";
            return Err(file.fault(last, 1, detail));
        }
        let logits = Layer::Dense { width: sizes.labels, activation: Activation::None };
        plan.push(&logits).map_err(|detail| file.fault(last, 1, detail))?;
        Ok(plan)
    }

    /// Returns the number of weights.
    pub fn weights(&self) -> usize {
        self.parts.iter().map(Part::weights).sum::<u64>() as usize
    }

    /// Returns the number of tokens whose intermediate values fit into one forward pass.
    pub fn pass_tokens_max(&self) -> usize {
        (VALUES_MAX / (self.row_values + self.token_values).max(1)) as usize
    }

    /// Returns an upper bound of the multiplications for a row of some tokens.
    pub fn work(&self, tokens: usize) -> u64 {
        let dense = self.steps.iter().filter(|step| !step.per_token);
        let once: u64 =
            dense.flat_map(|step| &self.parts[step.parts.clone()]).map(Part::weights).sum();
        once + self.work * tokens as u64 / self.sizes.tokens as u64
    }

    /// Returns the width of the last output, and whether each token has one.
    fn output(&self) -> (usize, bool) {
        self.steps.last().map_or((self.sizes.features, false), |step| (step.width, step.per_token))
    }

    fn push(&mut self, layer: &Layer) -> Result<(), String> {
        self.check_input(layer)?;
        let first = self.parts.len();
        let width = self.add_parts(layer);
        self.count(0, width);
        let per_token = matches!(layer, Layer::Embedding { .. })
            || (self.output().1 && !matches!(layer, Layer::Pooling(_)));
        let parts = first..self.parts.len();
        self.steps.push(Step { layer: layer.clone(), parts, width, per_token });
        let values = self.row_values + self.token_values * self.sizes.tokens as u64;
        let limits = [
            (self.weights() as u64, WEIGHTS_MAX, "weights", "--vocabulary-size"),
            (self.work, WORK_MAX, "multiplications for a row", "--tokens"),
            (values, VALUES_MAX, "intermediate values for a row", "--tokens"),
        ];
        match limits.into_iter().find(|(needed, limit, ..)| needed > limit) {
            None => Ok(()),
            Some((needed, limit, unit, option)) => Err(format!(
                "up to here the network needs {needed} {unit}, and the limit is {limit}: use fewer \
                 or narrower layers, or lower {option}"
            )),
        }
    }

    fn check_input(&self, layer: &Layer) -> Result<(), String> {
        let (width, per_token) = self.output();
        let (name, has_text) = (layer.name(), self.sizes.vocabulary > 0);
        let is_embedding = matches!(layer, Layer::Embedding { .. });
        let reads_text =
            !matches!(layer, Layer::Dense { .. } | Layer::Norm | Layer::Dropout { .. });
        if reads_text && !has_text {
            Err(format!("`{name}` reads text, and the data has none: name a column with --text"))
        } else if has_text && self.steps.is_empty() && !is_embedding {
            Err(format!("the data has text, so `embedding` must come before `{name}`"))
        } else if is_embedding && !self.steps.is_empty() {
            Err("only the first layer can be `embedding`: remove this one".to_owned())
        } else if reads_text && !is_embedding && !per_token {
            Err(format!(
                "`{name}` needs a vector for each token, but an earlier `pooling` has left one for \
                 the row: move or remove this line"
            ))
        } else if let Layer::Attention { heads, .. } = layer
            && !width.is_multiple_of(*heads)
        {
            Err(format!("{heads} heads do not divide the input's width of {width}: change either"))
        } else {
            Ok(())
        }
    }

    /// Adds the parts of a layer, and returns the width of its output.
    fn add_parts(&mut self, layer: &Layer) -> usize {
        use PartKind::{Linear, Norm, Table};
        let (input, _) = self.output();
        match *layer {
            Layer::Embedding { width, positions, .. } => {
                self.add("tokens", Table, self.sizes.vocabulary, width);
                if positions {
                    self.add("positions", Table, self.sizes.tokens, width);
                }
                self.token_values += width as u64;
                width
            }
            Layer::Convolution { filters, ref windows, .. } => {
                for (index, window) in windows.iter().enumerate() {
                    self.add(&format!("window_{index}"), Linear, window * input, filters);
                }
                filters * windows.len()
            }
            Layer::Recurrent { cell, width, directions } => {
                let gates = width * if cell == Cell::Lstm { 4 } else { 3 };
                for direction in ["forward", "backward"].into_iter().take(directions) {
                    self.add(&format!("{direction}_input"), Linear, input, gates);
                    self.add(&format!("{direction}_state"), Linear, width, gates);
                }
                width * directions
            }
            Layer::Attention { heads, feedforward, .. } => {
                self.add("norm", Norm, 1, input);
                for name in ["query", "key", "value", "output"] {
                    self.add(name, Linear, input, input);
                }
                self.count(2 * self.sizes.tokens * input, 2 * self.sizes.tokens * heads);
                if feedforward > 0 {
                    self.add("feedforward_norm", Norm, 1, input);
                    self.add("expand", Linear, input, feedforward);
                    self.add("reduce", Linear, feedforward, input);
                }
                input
            }
            Layer::Dense { width, .. } => {
                self.add("dense", Linear, input, width);
                width
            }
            Layer::Norm => {
                self.add("norm", Norm, 1, input);
                input
            }
            Layer::Dropout { .. } => input,
            Layer::Pooling(kind) => {
                if kind == Pooling::Attention {
                    self.add("key", Linear, input, input.min(64));
                    self.add("score", Linear, input.min(64), 1);
                }
                input + self.sizes.features
            }
        }
    }

    fn add(&mut self, name: &str, kind: PartKind, inputs: usize, outputs: usize) {
        if kind != PartKind::Table {
            self.count(inputs * outputs, inputs + outputs);
        }
        let name = format!("layers.{}.{name}", self.steps.len());
        self.parts.push(Part { name, kind, inputs, outputs });
    }

    /// Counts the multiplications and values for one input vector of the next layer.
    fn count(&mut self, work: usize, values: usize) {
        if self.output().1 {
            self.work += work as u64 * self.sizes.tokens as u64;
            self.token_values += values as u64;
        } else {
            self.work += work as u64;
            self.row_values += values as u64;
        }
    }

    /// Returns random weights. Linear parts are uniform within `±1 / sqrt(inputs)`, as in PyTorch.
    /// Tables start small, so that a rare token adds little noise.
    pub fn initial_weights(&self, seed: u64) -> Vec<PartWeights> {
        let mut random = SeededRandom::new(seed, PURPOSE_INITIAL);
        let initial = |part: &Part| {
            let (middle, reach, biases) = match part.kind {
                PartKind::Table => (0.0, 0.1, 0),
                PartKind::Linear => (0.0, (part.inputs as f64).sqrt().recip(), part.outputs),
                PartKind::Norm => (1.0, 0.0, part.outputs),
            };
            let draw = |_| (middle + reach * (2.0 * random.unit() - 1.0)) as f32;
            let weight = (0..part.inputs * part.outputs).map(draw).collect();
            PartWeights { weight, bias: vec![0.0; biases] }
        };
        self.parts.iter().map(initial).collect()
    }
}
