//! Training of the encoder itself, before the head is trained over it.
//!
//! A temporary linear layer classifies the mean of each text's states, and its gradients change the
//! layers of the encoder. That layer starts at zero, so the first steps leave the pretrained features
//! alone. Only the rows for training take part, and the head is calibrated on the others.

use std::sync::Arc;

use burn::module::{Module, Param};
use burn::tensor::{Device, Tensor};
use sha2::{Digest, Sha256};
use verdict_engines::dropout::Dropout;
use verdict_engines::encoder::config::Config;
use verdict_engines::encoder::graph::{Batch, Graph};
use verdict_engines::encoder::packed::Packed;
use verdict_engines::encoder::settings::Settings;
use verdict_engines::encoder::tokens::TokenRows;
use verdict_engines::engine::head::texts_of;
use verdict_engines::{Dataset, Embedder, NeuralError, Pooling, TextEncoder, backend};

use super::{Split, TrainHost, TrainOptions, Trained, head, label_weights};
use crate::trainers::burn_loop::{Examples, FitOptions, Fitted, Fitting, Learner};

const DEFAULT_EPOCHS: u32 = 3;
const DEFAULT_RATE: f64 = 5e-5;
const DEFAULT_DROPOUT: f32 = 0.1;
/// Factor of the logits. It makes the new layer learn that much faster than the pretrained ones.
const LOGIT_SCALE: f32 = 20.0;
/// Maximum number of tokens of a text that train. The gradients of the attention take memory by the
/// square of the length, and ModernBERT reads 8,192 tokens.
const TOKENS_MAX: usize = 512;

#[derive(Module, Debug)]
struct Network {
    graph: Graph,
    /// `[texts * width, labels]`.
    output: Param<Tensor<2>>,
}

struct Texts {
    packed: Arc<Packed>,
    dropout: f32,
    /// The first window of each text of each row.
    rows: Vec<Vec<Vec<TokenRows>>>,
}

impl Learner for Texts {
    type Network = Network;

    fn length(&self, row: usize) -> usize {
        self.rows[row].iter().map(Vec::len).sum()
    }

    fn hash_row(&self, row: usize, hash: &mut Sha256) {
        hash.update(format!("{:?}", self.rows[row]));
    }

    fn logits(
        &self,
        network: &Network,
        rows: &[usize],
        dropout: &mut Dropout,
        device: &Device,
    ) -> Tensor<2> {
        let Config { width, layers, .. } = self.packed.config;
        let mean_of_column = |column: usize| {
            let windows: Vec<_> =
                rows.iter().map(|row| self.rows[*row][column].as_slice()).collect();
            let length = windows.iter().map(|window| window.len()).max().unwrap_or(1);
            let batch = Batch::new(&self.packed, &windows, [rows.len(), length], device);
            let mut thin_out = |states| dropout.apply(states, self.dropout);
            let states = network
                .graph
                .forward(&self.packed.config, &batch, &mut thin_out)
                .remove(layers - 1);
            let shares =
                (batch.mask.clone() / batch.mask.sum_dim(1)).reshape([rows.len(), 1, length]);
            shares.matmul(states.reshape([rows.len(), length, width])).reshape([rows.len(), width])
        };
        let means = Tensor::cat((0..self.rows[0].len()).map(mean_of_column).collect(), 1);
        means.matmul(network.output.val()).mul_scalar(LOGIT_SCALE)
    }
}

/// Trains the encoder with the options' epochs, batch size and rate, and then a head with its defaults.
pub(super) fn train(
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    let Some(encoder) = head::Plan::new(dataset, options)?.encoder.native() else {
        return Err(NeuralError::training("--fine-tune cannot train an ONNX graph: leave it out"));
    };
    if encoder.packed.is_quantized() {
        let detail = "--fine-tune cannot train an encoder in int8: train first, and then quantize";
        return Err(NeuralError::training(detail));
    }
    host.stage("fine-tuning");
    let fitted = fit(encoder, dataset, options, host)?;
    let mut weights = encoder.packed.weights();
    fitted.network.graph.store(&encoder.packed.config, &mut weights);
    // A classification head of the original would not fit the new weights.
    let settings = Settings { classes: 0, ..encoder.settings.clone() };
    let (tuned, _) = TextEncoder::assemble(&encoder.sources, weights, settings)?;
    let mut options = options.clone();
    (options.epochs_max, options.batch_size, options.learning_rate) = (None, None, None);
    options.head.encoder = Some(Embedder::Native { encoder: tuned, pooling: Pooling::Mean });
    let mut trained = head::train(dataset, &options, host)?;
    (trained.report.curve, trained.report.best_epoch) = (fitted.curve, fitted.best_epoch);
    Ok(trained)
}

fn fit(
    encoder: &TextEncoder,
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Fitted<Network>, NeuralError> {
    let first_window = |text| {
        let mut window = encoder.tokenize(text, None)?.windows.swap_remove(0);
        window.truncate(TOKENS_MAX);
        Ok(window)
    };
    let rows =
        dataset.rows.iter().map(|row| texts_of(&dataset.columns, row).map(first_window).collect());
    let texts = Texts {
        packed: Arc::clone(&encoder.packed),
        dropout: options.dropout.unwrap_or(DEFAULT_DROPOUT),
        rows: rows.collect::<Result<_, NeuralError>>()?,
    };
    let (split, device) = (Split::new(dataset, options)?, backend::training_device());
    let shape = [texts.rows[0].len() * encoder.width(), dataset.label_names.len()];
    let network = Network {
        graph: Graph::new(&encoder.packed.config, &encoder.packed.weights(), &device),
        output: Param::from_tensor(Tensor::zeros(shape, &device)),
    };
    let examples = Examples {
        train: &split.train,
        validation: &split.validation,
        labels: &dataset.labels,
        label_weights: &label_weights(dataset, &split.train, options),
        row_weights: &[],
        soft_targets: None,
    };
    let identity = format!("{} {}", encoder.fingerprint(), texts.dropout);
    let options = FitOptions { identity, ..FitOptions::new(options, DEFAULT_EPOCHS, DEFAULT_RATE) };
    Fitting { learner: &texts, examples, options: &options, device: &device, consolidation: None }
        .run(network, host)
}
