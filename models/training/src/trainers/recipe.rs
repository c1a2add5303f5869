//! Default sizes and training parameters of a network.

use verdict_engines::features::FeatureOptions;
use verdict_engines::network::NetworkShape;

use crate::trainers::Network;

/// Sizes and rates of one training run. [`Recipe::choose`] returns values that were measured on
/// real data sets (see `docs/internals/figures.md`). Callers may change any of them.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Recipe {
    /// Number of independent perceptrons.
    pub members: usize,
    /// Width of each perceptron.
    pub hidden: usize,
    /// Number of layers of each perceptron above its bag.
    pub depth: usize,
    /// Whether the network has a linear path over text.
    pub linear: bool,
    /// Cost of a violated margin in the linear path.
    pub cost: f32,
    /// Maximum number of passes over the data.
    pub epochs_max: u32,
    /// Number of epochs without improvement on the validation part after which training stops.
    pub patience: u32,
    /// Number of rows per step.
    pub batch_size: usize,
    /// Maximum learning rate of the layers.
    pub rate: f64,
    /// Maximum learning rate of the table rows for text and categories.
    pub rate_sparse: f64,
    /// Decoupled weight decay.
    pub weight_decay: f32,
    /// Share of text features dropped in a step.
    pub dropout_features: f32,
    /// Share of hidden units dropped in a step.
    pub dropout_hidden: f32,
    /// Probability mass spread over all labels.
    pub label_smoothing: f32,
    /// Standard deviation of a unit's input at initialisation.
    pub gain: f32,
    /// Minimum number of texts that contain an n-gram.
    pub documents_min: u32,
    /// Maximum number of n-grams.
    pub ngrams_max: usize,
    /// Maximum number of bins per number.
    pub bins_max: usize,
}

/// Maximum number of weights in the first layer: 40 MB on disk at two bytes each.
const TABLE_WEIGHTS_MAX: usize = 19_000_000;
/// Maximum number of labels for a linear path.
const LINEAR_LABELS_MAX: usize = 100;

impl Recipe {
    /// Returns the recipe for a network and a number of labels and rows.
    #[must_use]
    pub fn choose(network: Network, labels: usize, rows: usize) -> Self {
        let mut recipe = match network {
            Network::NgramMlp => Self::ngram(),
            Network::JoinedMlp => Self::joined(),
            _ => Self::tabular(),
        };
        if labels > LINEAR_LABELS_MAX {
            // With many labels a linear path would be most of the folder. Wider members replace it.
            recipe.linear = false;
            recipe.members = 1;
            recipe.hidden = 256;
        }
        // Few rows need small batches, although they cost more time.
        recipe.batch_size = recipe.batch_size.min((rows / 16).clamp(4, 512));
        recipe.fit_table(labels);
        recipe
    }

    /// Limits the vocabulary so that the first layer does not exceed its size limit.
    pub(crate) fn fit_table(&mut self, labels: usize) {
        let width = self.members * self.hidden + if self.linear { labels } else { 0 };
        self.ngrams_max = self.ngrams_max.min(TABLE_WEIGHTS_MAX / width.max(1));
    }

    const fn ngram() -> Self {
        Self {
            members: 4,
            hidden: 32,
            depth: 1,
            linear: true,
            cost: 1.0,
            epochs_max: 20,
            patience: 5,
            batch_size: 64,
            rate: 2e-3,
            rate_sparse: 5e-3,
            weight_decay: 0.01,
            dropout_features: 0.1,
            dropout_hidden: 0.2,
            label_smoothing: 0.0,
            gain: 0.5,
            documents_min: 1,
            ngrams_max: 1 << 17,
            bins_max: 32,
        }
    }

    const fn tabular() -> Self {
        Self {
            members: 8,
            hidden: 64,
            depth: 2,
            linear: false,
            cost: 1.0,
            epochs_max: 30,
            patience: 6,
            batch_size: 256,
            rate: 1e-3,
            rate_sparse: 1e-3,
            weight_decay: 0.05,
            dropout_features: 0.0,
            dropout_hidden: 0.2,
            label_smoothing: 0.0,
            gain: 1.0,
            documents_min: 1,
            ngrams_max: 1 << 17,
            bins_max: 32,
        }
    }

    const fn joined() -> Self {
        let tabular = Self::tabular();
        Self {
            members: 4,
            hidden: 48,
            rate_sparse: 5e-3,
            batch_size: 128,
            dropout_features: 0.1,
            linear: true,
            ..tabular
        }
    }

    pub(crate) const fn features(&self) -> FeatureOptions {
        FeatureOptions {
            documents_min: self.documents_min,
            ngrams_max: self.ngrams_max,
            bins_max: self.bins_max,
        }
    }

    /// Returns the shape of the members, without the linear path.
    pub(crate) const fn shape(&self, features: usize, labels: usize) -> NetworkShape {
        NetworkShape {
            features,
            members: self.members,
            hidden: self.hidden,
            depth: self.depth,
            linear: false,
            labels,
        }
    }
}
