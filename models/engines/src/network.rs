//! Network as a burn module: a bag of feature rows below an ensemble of small perceptrons.
//!
//! ```text
//! features of a row (positions, weights)
//!        |  weighted sum of the table's rows ("bag")
//!        v
//! [ member 1 | member 2 | ... | linear path ]        members * hidden + labels wide
//!      |           |                 |
//!    relu        relu                |
//!      |           |                 |
//!   layers       layers              |
//!      \           /                 |
//!       mean logits  <----- plus ----+
//! ```
//!
//! Members share only the linear path. They are trained together, each on its own loss (as in
//! Gorishniy, Kotelnikov and Babenko 2024, "TabM", without shared weights). Because of the linear
//! path, training gives at worst a linear classifier, which is hard to beat on text alone.
//!
//! The module is the reference: training differentiates [`Head`], and other devices run
//! [`BagNetwork`]. Serving on a CPU uses the crate's kernel. It computes the same function from the
//! same [`NetworkWeights`] and reads only the rows for the features of the text.

use burn::module::{Module, Param};
use burn::tensor::{Device, Tensor, TensorData, activation};

/// One layer of all members.
#[derive(Module, Debug)]
pub struct MemberLayer {
    /// `[members, inputs, outputs]`.
    weight: Param<Tensor<3>>,
    /// `[members, 1, outputs]`.
    bias: Param<Tensor<3>>,
}

/// Everything above the bag.
#[derive(Module, Debug)]
pub struct Head {
    /// Bias of the bag, `[1, members * hidden + linear path]`.
    bias: Param<Tensor<2>>,
    /// Layers of the members; the last one gives logits.
    layers: Vec<MemberLayer>,
}

/// The whole network.
#[derive(Module, Debug)]
pub struct BagNetwork {
    /// `[features, members * hidden + linear path]`.
    table: Param<Tensor<2>>,
    head: Head,
}

/// Sizes of a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkShape {
    /// Number of rows in the table.
    pub features: usize,
    /// Number of independent perceptrons.
    pub members: usize,
    /// Width of a member's bag and inner layers.
    pub hidden: usize,
    /// Number of layers of a member above its bag, at least 1.
    pub depth: usize,
    /// Whether the network has a linear path in addition to the members.
    pub linear: bool,
    /// Number of labels.
    pub labels: usize,
}

/// Maximum number of weights of a network; 1 GiB of memory.
pub const WEIGHTS_MAX: usize = 1 << 28;

impl NetworkShape {
    /// Returns the width of the bag.
    #[must_use]
    pub fn width(&self) -> usize {
        self.members * self.hidden + if self.linear { self.labels } else { 0 }
    }

    /// Returns `(inputs, outputs)` of each layer.
    #[must_use]
    pub fn layers(&self) -> Vec<(usize, usize)> {
        let output = |layer| if layer + 1 == self.depth { self.labels } else { self.hidden };
        (0..self.depth).map(|layer| (self.hidden, output(layer))).collect()
    }

    /// Returns the number of weights.
    #[must_use]
    pub fn weights(&self) -> usize {
        let layers: usize =
            self.layers().iter().map(|(inputs, outputs)| (inputs + 1) * outputs).sum();
        (self.features + 1) * self.width() + self.members * layers
    }

    /// Returns whether all sizes are within their limits.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let small = self.features <= 1 << 24
            && (1..=64).contains(&self.members)
            && (1..=4_096).contains(&self.hidden)
            && (1..=4).contains(&self.depth)
            && (2..=8_192).contains(&self.labels);
        small && self.weights() <= WEIGHTS_MAX
    }
}

/// The weights of one layer of all members, row-major as in [`MemberLayer`].
#[derive(Debug, Clone, PartialEq)]
pub struct LayerWeights {
    /// `members * inputs * outputs`.
    pub weight: Vec<f32>,
    /// `members * outputs`.
    pub bias: Vec<f32>,
}

/// The weights of a network in plain memory.
#[derive(Debug, Clone, PartialEq)]
pub struct NetworkWeights {
    /// The sizes.
    pub shape: NetworkShape,
    /// `features * width`, row-major.
    pub table: Vec<f32>,
    /// `width`.
    pub bias: Vec<f32>,
    /// The layers of the members.
    pub layers: Vec<LayerWeights>,
}

impl Head {
    /// Creates the head from weights, on a device.
    #[must_use]
    pub fn from_weights(weights: &NetworkWeights, device: &Device) -> Self {
        let shape = weights.shape;
        let bias = TensorData::new(weights.bias.clone(), [1, shape.width()]);
        let layers = weights.layers.iter().zip(shape.layers()).map(|(layer, (inputs, outputs))| {
            let weight = TensorData::new(layer.weight.clone(), [shape.members, inputs, outputs]);
            let bias = TensorData::new(layer.bias.clone(), [shape.members, 1, outputs]);
            MemberLayer {
                weight: Param::from_data(weight, device),
                bias: Param::from_data(bias, device),
            }
        });
        Self { bias: Param::from_data(bias, device), layers: layers.collect() }
    }

    /// Replaces the random ids of the parameters, by which a saved optimiser finds its state.
    pub fn with_stable_ids(mut self) -> Self {
        self.bias.id = 0u64.into();
        for (number, layer) in (1u64..).zip(&mut self.layers) {
            (layer.weight.id, layer.bias.id) = ((2 * number).into(), (2 * number + 1).into());
        }
        self
    }

    /// Copies the head's weights to plain memory.
    pub fn store(&self, weights: &mut NetworkWeights) {
        weights.bias = tensor_values(self.bias.val());
        for (layer, stored) in self.layers.iter().zip(&mut weights.layers) {
            stored.weight = tensor_values(layer.weight.val());
            stored.bias = tensor_values(layer.bias.val());
        }
    }

    /// Returns the member logits `[members, batch, labels]` of bags `[batch, width]`. `masks`
    /// scales the inputs of every layer (dropout, `[1 or members, batch, hidden]`).
    #[must_use]
    pub fn forward(&self, bag: Tensor<2>, masks: &[Tensor<3>]) -> Tensor<3> {
        let [batch, width] = bag.dims();
        let [members, hidden, _] = self.layers[0].weight.dims();
        let bag = bag + self.bias.val();
        let own = bag.clone().slice([0..batch, 0..members * hidden]);
        let mut state = own.reshape([batch, members, hidden]).swap_dims(0, 1);
        for (index, layer) in self.layers.iter().enumerate() {
            state = activation::relu(state);
            if let Some(mask) = masks.get(index) {
                state = state * mask.clone();
            }
            state = state.matmul(layer.weight.val()) + layer.bias.val();
        }
        if width > members * hidden {
            let linear = bag.slice([0..batch, members * hidden..width]);
            state = state + linear.unsqueeze_dim(0);
        }
        state
    }
}

impl BagNetwork {
    /// Creates the network from weights, on a device.
    #[must_use]
    pub fn from_weights(weights: &NetworkWeights, device: &Device) -> Self {
        let sizes = [weights.shape.features, weights.shape.width()];
        let table = TensorData::new(weights.table.clone(), sizes);
        Self { table: Param::from_data(table, device), head: Head::from_weights(weights, device) }
    }

    /// Returns the logits `[batch, labels]` of dense feature rows `[batch, features]`.
    #[must_use]
    pub fn forward(&self, features: Tensor<2>) -> Tensor<2> {
        let bag = features.matmul(self.table.val());
        self.head.forward(bag, &[]).mean_dim(0).squeeze_dim(0)
    }
}

/// Returns the values of a tensor. The result is empty after an error of the device. The callers'
/// length checks and the training loop's loss check then return a coded error.
pub fn tensor_values<const D: usize>(tensor: Tensor<D>) -> Vec<f32> {
    tensor.into_data().try_into_vec::<f32>().unwrap_or_default()
}
