//! Training: options, progress and the two phases.
//!
//! Phase one fits features and weights on most rows. The remaining rows, selected by a hash of the
//! row so that copies stay together, determine the number of epochs, calibrate the temperature and
//! give the metrics. Phase two trains again on all rows for the best number of epochs. The final
//! model thus also learns from the validation rows, and the metrics stay an honest (slightly
//! pessimistic) estimate.

mod auto;
pub(crate) mod bag_loop;
pub(crate) mod burn_loop;
mod data_checks;
mod distillation;
pub(crate) mod ensemble;
mod fine_tuning;
mod finish;
mod forest;
pub(crate) mod head;
mod host;
pub(crate) mod layers;
mod linear;
mod options;
mod phases;
mod recipe;
mod schedule;
mod split;
mod state;
mod table;
pub(crate) mod trees;
mod usage;

use indexmap::IndexMap;
use verdict_config::model::{ModelManifest, ModelTask};
use verdict_engines::model::reference_profile;
use verdict_engines::{Dataset, EvaluationReport, NeuralError};

use forest::train_forest;

pub use data_checks::{Leak, check_data, check_decisions, find_leaks};
pub use distillation::{DistillationReport, Teacher};
pub use host::{ScopedHost, Store, TrainHost};
pub use layers::LayerOptions;
pub use options::{
    CurvePoint, HeldOut, Network, Progress, ReportTable, TrainOptions, TrainReport, Trained,
};
pub use recipe::Recipe;
pub use schedule::Schedule;
pub use split::{Split, label_weights};
pub use trees::TreeOptions;

/// Minimum number of rows for training.
pub const ROWS_MIN: usize = 8;

/// Trains a model. The result is deterministic for the same data, options and seed on the same
/// processor.
///
/// # Errors
/// [`NeuralError::Training`] if data or options cannot be used.
pub fn train(
    dataset: &Dataset,
    options: &TrainOptions,
    progress: &mut dyn FnMut(Progress),
) -> Result<Trained, NeuralError> {
    train_with(dataset, options, &mut host::ProgressHost(progress))
}

/// Trains and calibrates a model, with a host that shows progress and stores checkpoints.
///
/// # Errors
/// Those of [`train`], and [`NeuralError::Interrupted`] if the host stops the training.
pub fn train_with(
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    let network = chosen_network(dataset, options);
    check(dataset, network, options)?;
    let trained = match network {
        Network::EncoderHead if options.head.from_titles => {
            head::titles::train(dataset, options, host)
        }
        Network::EncoderHead if options.head.fine_tune => {
            fine_tuning::train(dataset, options, host)
        }
        Network::EncoderHead => head::train(dataset, options, host),
        Network::Ensemble => ensemble::train(dataset, options, host),
        Network::IsolationForest => train_forest(dataset, options),
        Network::Trees => trees::train(dataset, options, host),
        Network::Scorecard => trees::train_scorecard(dataset, options, host),
        Network::Bag | Network::NgramMlp | Network::TabularMlp | Network::JoinedMlp => {
            phases::train(dataset, options, host)
        }
        Network::Cnn | Network::Lstm | Network::Gru | Network::Transformer | Network::Layers => {
            layers::train(dataset, options, host)
        }
        Network::Auto => return auto::train(dataset, options, host),
    }?;
    let mut trained = finish::finish(trained, dataset, options)?;
    distillation::compare(&mut trained, dataset, options, host)?;
    Ok(trained)
}

/// Returns the network of the options, or the bag network that fits the columns.
fn chosen_network(dataset: &Dataset, options: &TrainOptions) -> Network {
    match options.network {
        None if !options.ensemble.members.is_empty() => Network::Ensemble,
        None if options.head.encoder.is_some() => Network::EncoderHead,
        None | Some(Network::Bag) => Network::for_dataset(dataset),
        Some(network) => network,
    }
}

/// Returns the manifest that training with this data and these options would produce, without the
/// results of training (temperature, metrics, distances). The function is cheap, so callers can use
/// it to check their arguments before training.
///
/// # Errors
/// The errors that [`train`] returns before it starts.
pub fn planned_manifest(
    dataset: &Dataset,
    options: &TrainOptions,
) -> Result<ModelManifest, NeuralError> {
    let network = chosen_network(dataset, options);
    check(dataset, network, options)?;
    let dataset = options.head.titles.as_deref().unwrap_or(dataset);
    let mut planned = match network {
        Network::EncoderHead => head::Plan::new(dataset, options)?.manifest,
        Network::Ensemble => ensemble::Plan::new(dataset, options)?.manifest,
        _ => manifest(dataset, options, network),
    };
    if network == Network::IsolationForest {
        planned.task = ModelTask::Anomaly;
        planned.labels = Vec::new();
    }
    Ok(planned)
}

fn check(dataset: &Dataset, network: Network, options: &TrainOptions) -> Result<(), NeuralError> {
    let refuse = |detail: String| Err(NeuralError::Training { detail });
    // Any number of labelled rows can correct titles.
    let dataset = options.head.titles.as_deref().unwrap_or(dataset);
    let rows_min = if options.head.from_titles { 2 } else { ROWS_MIN };
    if dataset.columns.is_empty() || dataset.rows.len() < rows_min {
        return refuse(format!(
            "the data has {} rows and {} input columns; training needs at least {rows_min} rows and \
             one column",
            dataset.rows.len(),
            dataset.columns.len()
        ));
    }
    if dataset.label_names.iter().any(verdict_config::personal::is_in_text) {
        return refuse(
            "a label is an e-mail address or a card number, which the model would store in clear: \
             replace such labels by names"
                .to_owned(),
        );
    }
    trees::check(dataset, network, options)?;
    // An ensemble checks each member with its own options.
    if network != Network::Ensemble {
        layers::check(dataset, network, options)?;
    }
    usage::check(dataset, network, options)?;
    distillation::check(dataset, network, options)?;
    if network == Network::IsolationForest {
        return forest::check(dataset);
    }
    if dataset.labels.len() != dataset.rows.len() {
        return refuse("the rows have no labels: name the label column with --label".to_owned());
    }
    if dataset.label_names.len() < 2 {
        return refuse(
            "the label column has one value in all rows: a model needs rows of at least two"
                .to_owned(),
        );
    }
    let fitting = Network::for_dataset(dataset);
    if network != fitting && matches!(network, Network::NgramMlp | Network::TabularMlp) {
        return refuse(format!(
            "`{}` cannot read these columns; `{}` can",
            network.as_str(),
            fitting.as_str()
        ));
    }
    let share = options.validation_share;
    let within = [
        ("the share for validation", (0.05..=0.5).contains(&share), "0.05 to 0.5"),
        (
            "the label smoothing",
            options.label_smoothing.is_none_or(|value| (0.0..=0.5).contains(&value)),
            "0 to 0.5",
        ),
        ("the dropout", options.dropout.is_none_or(|v| (0.0..=0.9).contains(&v)), "0 to 0.9"),
        (
            "the learning rate",
            options.learning_rate.is_none_or(|value| value > 0.0 && value <= 1.0),
            "above 0 and at most 1",
        ),
        (
            "the number of epochs",
            options.epochs_max.is_none_or(|value| (1..=1_000).contains(&value)),
            "1 to 1000",
        ),
        (
            "the batch size",
            options.batch_size.is_none_or(|value| (1..=65_536).contains(&value)),
            "1 to 65536",
        ),
        ("--patience", options.patience != Some(0), "1 or more"),
        (
            "a class weight",
            options.class_weights.values().all(|weight| (1e-3..=1e3).contains(weight)),
            "0.001 to 1000",
        ),
    ];
    if let Some((name, _, range)) = within.iter().find(|(_, fits, _)| !fits) {
        return refuse(format!("{name} is out of its range: give {range}"));
    }
    let mut named = options.positive_label.iter().chain(options.class_weights.keys());
    if let Some(label) = named.find(|label| !dataset.label_names.contains(label)) {
        let known: Vec<&str> = dataset.label_names.iter().take(20).map(String::as_str).collect();
        return refuse(format!("no row has the label `{label}`; there are {}", known.join(", ")));
    }
    Ok(())
}

fn recipe(dataset: &Dataset, options: &TrainOptions, network: Network) -> Recipe {
    let labels = dataset.label_names.len();
    let chosen =
        options.recipe.unwrap_or_else(|| Recipe::choose(network, labels, dataset.rows.len()));
    let scale = options.learning_rate.map_or(1.0, |rate| rate / chosen.rate);
    let mut recipe = Recipe {
        epochs_max: options.epochs_max.unwrap_or(chosen.epochs_max),
        patience: options.patience.unwrap_or(chosen.patience),
        batch_size: options.batch_size.unwrap_or(chosen.batch_size),
        rate: chosen.rate * scale,
        rate_sparse: chosen.rate_sparse * scale,
        label_smoothing: options.label_smoothing.unwrap_or(chosen.label_smoothing),
        dropout_hidden: options.dropout.unwrap_or(chosen.dropout_hidden),
        ..chosen
    };
    recipe.fit_table(labels);
    recipe
}

pub(crate) fn set_metrics(metrics: &mut IndexMap<String, f64>, report: &EvaluationReport) {
    *metrics = report.metrics().into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
}

fn manifest(dataset: &Dataset, options: &TrainOptions, network: Network) -> ModelManifest {
    let two = dataset.label_names.len() == 2 && dataset.labels.len() == dataset.rows.len();
    let rarer_name =
        || two.then(|| dataset.label_names[verdict_engines::model::rarer_label(dataset)].clone());
    ModelManifest {
        format: 1,
        name: options.name.clone(),
        version: options.version.clone(),
        task: ModelTask::Classification,
        network: network.as_str().to_owned(),
        labels: dataset.label_names.clone(),
        positive_label: options.positive_label.clone().or_else(rarer_name),
        columns: dataset.columns.clone(),
        temperature: 1.0,
        ood_threshold: None,
        metrics: IndexMap::new(),
        training_data_sha256: dataset.sha256.clone(),
        seed: options.seed,
        parent: options.parent.clone(),
        licence: options.licence.clone(),
        reference_profile: Some(reference_profile(dataset)),
        training_period: None,
        levels: None,
        verified: None,
        definitions: Default::default(),
    }
}
