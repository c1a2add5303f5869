//! Training of the networks of layers.
//!
//! There is one phase. A second one on all rows would double a training that already takes minutes,
//! so the model that is written is the one that was validated.

mod presets;

use burn::tensor::{Device, Tensor};
use sha2::{Digest, Sha256};
use verdict_config::model::{ColumnKind, ModelManifest, ModelRow};
use verdict_engines::dropout::Dropout;
use verdict_engines::engine::{Distance, LayerModel, energy};
use verdict_engines::layers::description::NetworkFile;
use verdict_engines::layers::inputs::{InputSpace, LayerInput, count_texts, fit_features};
use verdict_engines::layers::kernel::LayerKernel;
use verdict_engines::layers::module::LayerNetwork;
use verdict_engines::layers::plan::{Part, Plan, Step, TOKENS_MAX};
use verdict_engines::layers::vocabulary::{TokenVocabulary, VOCABULARY_MAX, VocabularyKind};
use verdict_engines::{Dataset, Model, NeuralError, features};
use verdict_stats::calibration::{fit_temperature, softmax};

use super::distillation::TrainingSet;
use super::{HeldOut, Network, ReportTable, TrainHost, TrainOptions, TrainReport, Trained};
use crate::trainers::burn_loop::{Examples, FitOptions, Fitting, Learner};

const DEFAULT_EPOCHS: u32 = 12;
const DEFAULT_RATE: f64 = 5e-3;
const DEFAULT_LABEL_SMOOTHING: f32 = 0.1;
const DEFAULT_TOKENS: usize = 128;
const DEFAULT_VOCABULARY_SIZE: usize = 8_000;

/// Options of the networks `cnn`, `lstm`, `gru`, `transformer` and `layers`.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct LayerOptions {
    /// The layers of the network `layers`.
    pub file: Option<NetworkFile>,
    /// Kind of the vocabulary; WordPiece if `None`.
    pub vocabulary: Option<VocabularyKind>,
    /// Maximum number of tokens in the vocabulary, 16 to 100,000; 8,000 if `None`.
    pub vocabulary_size: Option<usize>,
    /// Maximum number of tokens of a row, from 2 for each text column to 1,024; 128 if `None`.
    pub tokens_max: Option<usize>,
}

/// Returns whether this module trains a network.
pub(crate) const fn trains(network: Network) -> bool {
    matches!(
        network,
        Network::Cnn | Network::Lstm | Network::Gru | Network::Transformer | Network::Layers
    )
}

/// Refuses options that are out of range, or that the network would ignore.
pub(super) fn check(
    dataset: &Dataset,
    network: Network,
    options: &TrainOptions,
) -> Result<(), NeuralError> {
    let LayerOptions { file, vocabulary, vocabulary_size, tokens_max } = &options.layers;
    let texts = count_texts(&dataset.columns);
    let reads_tokens = texts > 0 && (trains(network) || network == Network::Auto);
    let sets_tokens = vocabulary.is_some() || vocabulary_size.is_some() || tokens_max.is_some();
    let tokens = 2 * texts..=TOKENS_MAX;
    let detail = if file.is_some() != (network == Network::Layers) {
        "--network layers and --network-file FILE need each other: give both or neither".to_owned()
    } else if file.is_some() && options.dropout.is_some() {
        "a network file sets its own dropout: remove --dropout".to_owned()
    } else if trains(network) && file.is_none() && texts == 0 {
        format!("`{}` reads text: name a column with --text", network.as_str())
    } else if sets_tokens && !reads_tokens {
        "--vocabulary, --vocabulary-size and --tokens need a text column and --network cnn, lstm, \
         gru, transformer or layers"
            .to_owned()
    } else if vocabulary_size.is_some_and(|size| !(16..=VOCABULARY_MAX).contains(&size)) {
        format!("--vocabulary-size is out of its range: give 16 to {VOCABULARY_MAX}")
    } else if trains(network) && !tokens.contains(&tokens_max.unwrap_or(DEFAULT_TOKENS)) {
        format!("--tokens is out of its range: give {} to {TOKENS_MAX}", tokens.start())
    } else {
        return Ok(());
    };
    Err(NeuralError::training(detail))
}

/// Trains a network of layers.
pub(super) fn train(
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    let network = super::chosen_network(dataset, options);
    let split = super::Split::new(dataset, options)?;
    let file = choose_file(dataset, network, options)?;
    let space = fit_space(dataset, &split.train, &options.layers)?;
    let plan = Plan::new(&file, space.sizes(dataset.label_names.len()))
        .map_err(|fault| NeuralError::Data(vec![fault]))?;
    let set = TrainingSet::new(dataset, &split.train, options, host)?;
    let inputs = space.encode_all(&dataset.columns, &set.dataset.rows)?;
    let truncated = inputs[..dataset.rows.len()].iter().filter(|row| row.is_truncated).count();
    if truncated > 0 {
        host.note(format!(
            "the network reads {} tokens of a row and ignores the rest in {truncated} of {} rows; \
             --tokens raises the limit",
            space.tokens_max,
            dataset.rows.len()
        ));
    }
    let device = verdict_engines::backend::training_device();
    let fitted = Fitting {
        learner: &LayerLearner { plan: &plan, inputs: &inputs },
        examples: Examples {
            train: &set.train,
            validation: &split.validation,
            labels: &set.dataset.labels,
            label_weights: &super::label_weights(dataset, &split.train, options),
            row_weights: &[],
            soft_targets: set.targets.as_deref(),
        },
        options: &fit_options(options, &file, &plan, set.train.len()),
        device: &device,
        consolidation: None,
    }
    .run(LayerNetwork::new(&plan, plan.initial_weights(options.seed), &device), host)?;
    let report = TrainReport {
        network: network.as_str().to_owned(),
        train_rows: split.train.len(),
        validation_rows: split.validation.len(),
        features: plan.sizes.vocabulary + plan.sizes.features,
        weights: plan.weights(),
        best_epoch: fitted.best_epoch,
        curve: fitted.curve,
        tables: vec![describe_layers(&plan)],
        ..TrainReport::default()
    };
    let kernel = LayerKernel::new(plan, fitted.network.weights())
        .map_err(|error| NeuralError::training(error.to_string()))?;
    let mut model = LayerModel { file, space, kernel, distance: Distance::fit(&mut [], &mut []) };
    let mut manifest = super::manifest(dataset, options, network);
    let validation = split.validation.iter().map(|row| (&inputs[*row], dataset.labels[*row]));
    let scores = calibrate(&mut model, &mut manifest, validation)?;
    let held_out = HeldOut { rows: split.validation, scores };
    Ok(Trained::new(Model::new(manifest, model), report, held_out))
}

fn choose_file(
    dataset: &Dataset,
    network: Network,
    options: &TrainOptions,
) -> Result<NetworkFile, NeuralError> {
    if let Some(file) = &options.layers.file {
        return Ok(file.clone());
    }
    let has_others = count_texts(&dataset.columns) < dataset.columns.len();
    let text = presets::network_text(network, has_others, options.dropout);
    NetworkFile::parse(network.as_str(), text.as_bytes()).map_err(NeuralError::Data)
}

/// Learns the vocabulary and the features from the training rows.
fn fit_space(
    dataset: &Dataset,
    train: &[usize],
    options: &LayerOptions,
) -> Result<InputSpace, NeuralError> {
    let columns = &dataset.columns;
    let rows: Vec<&ModelRow> = train.iter().map(|row| &dataset.rows[*row]).collect();
    let cells = rows.iter().flat_map(|row| row.iter().zip(columns));
    let texts = cells.filter(|(_, column)| column.kind == ColumnKind::Text);
    let texts = texts.filter_map(|(cell, _)| features::text(cell));
    let size = options.vocabulary_size.unwrap_or(DEFAULT_VOCABULARY_SIZE);
    let vocabulary = (count_texts(columns) > 0)
        .then(|| TokenVocabulary::fit(texts, options.vocabulary.unwrap_or_default(), size))
        .transpose()
        .map_err(|error| NeuralError::training(format!("the texts give no vocabulary: {error}")))?;
    let tokens_max = options.tokens_max.unwrap_or(DEFAULT_TOKENS);
    Ok(InputSpace::new(columns, vocabulary, tokens_max, fit_features(columns, &rows)))
}

pub(crate) fn fit_options(
    options: &TrainOptions,
    file: &NetworkFile,
    plan: &Plan,
    rows: usize,
) -> FitOptions {
    let common = FitOptions::new(options, DEFAULT_EPOCHS, DEFAULT_RATE);
    // The targets of a teacher are smooth already.
    let smoothing = if options.teacher.is_some() { 0.0 } else { DEFAULT_LABEL_SMOOTHING };
    FitOptions {
        identity: file.text.clone(),
        // Few rows need small batches to get enough steps.
        batch_size: options.batch_size.unwrap_or((rows / 32).clamp(4, 64)),
        pass_tokens_max: plan.pass_tokens_max().min(4_096),
        label_smoothing: options.label_smoothing.unwrap_or(smoothing),
        ..common
    }
}

/// Fits the temperature and the distance on validation rows, and returns their probabilities.
pub(crate) fn calibrate<'a>(
    model: &mut LayerModel,
    manifest: &mut ModelManifest,
    validation: impl Iterator<Item = (&'a LayerInput, u32)>,
) -> Result<Vec<Vec<f32>>, NeuralError> {
    let (inputs, truth): (Vec<&LayerInput>, Vec<u32>) = validation.unzip();
    let logits = inputs.iter().map(|input| model.logits(input));
    let mut scores: Vec<Vec<f32>> = logits.collect::<Result<_, _>>()?;
    let unseen: Vec<f32> = inputs.iter().map(|input| input.unseen).collect();
    let energies: Vec<f32> = scores.iter().map(|logits| energy(logits)).collect();
    model.distance = Distance::fit(&mut unseen.clone(), &mut energies.clone());
    manifest.ood_threshold = Some(f64::from(model.distance.threshold(&unseen, &energies)));
    manifest.temperature = fit_temperature(&scores.concat(), manifest.labels.len(), &truth);
    scores.iter_mut().for_each(|logits| softmax(logits, manifest.temperature));
    Ok(scores)
}

fn describe_layers(plan: &Plan) -> ReportTable {
    let describe = |step: &Step| {
        let weights: u64 = plan.parts[step.parts.clone()].iter().map(Part::weights).sum();
        let output = format!("{}{}", if step.per_token { "tokens x " } else { "" }, step.width);
        vec![step.layer.name().to_owned(), output, weights.to_string()]
    };
    let rows = plan.steps.iter().map(describe).collect();
    ReportTable::new("Layers", &["layer", "output", "weights"], rows)
}

/// The inputs of all rows, for the training loop.
pub(crate) struct LayerLearner<'a> {
    pub plan: &'a Plan,
    pub inputs: &'a [LayerInput],
}

impl Learner for LayerLearner<'_> {
    type Network = LayerNetwork;

    fn length(&self, row: usize) -> usize {
        self.inputs[row].tokens.len()
    }

    fn hash_row(&self, row: usize, hash: &mut Sha256) {
        hash.update(format!("{:?}", self.inputs[row]));
    }

    fn logits(
        &self,
        network: &LayerNetwork,
        rows: &[usize],
        dropout: &mut Dropout,
        device: &Device,
    ) -> Tensor<2> {
        let rows: Vec<&LayerInput> = rows.iter().map(|row| &self.inputs[*row]).collect();
        network.forward(self.plan, &rows, dropout, device)
    }
}
