//! Training from the start, and new heads. Both use the trainers of `verdict train`.

use verdict_config::kinds::definition::MethodOptions;
use verdict_config::model::ModelManifest;
use verdict_engines::engine::scorecard::ScorecardModel;
use verdict_engines::engine::trees::TreeModel;
use verdict_engines::engine::{Classifier, LINEAR, LayerModel};
use verdict_engines::layers::inputs::count_texts;
use verdict_engines::model::ensemble::{Ensemble, Member};
use verdict_engines::{Embedder, Model, NeuralError};

use super::method::can_get_head;
use super::rows::{empty_dataset, replicate};
use super::{Challenger, Job, LabelledRows, Retraining, combiner, online, titles};
use crate::{Network, Recipe, ScopedHost, StoredOptions, TrainHost, TrainOptions, train_with};

/// Trains the network of the options, or else the champion's.
pub(super) fn train(
    job: &mut Job<'_>,
    host: &mut dyn TrainHost,
) -> Result<Challenger, NeuralError> {
    let champion = job.task.champion.manifest();
    job.unread.network = None;
    let name = job.task.options.network.as_ref().unwrap_or(&champion.network);
    if name == LINEAR {
        return online::start(job, host);
    }
    let network = Network::from_name(name).unwrap_or_else(|| replace_import(job));
    let model = match network {
        Network::EncoderHead => return train_head(job, host),
        Network::Ensemble => train_ensemble(job, host)?,
        _ => train_network(job, network, host)?,
    };
    Ok(model.into())
}

/// Trains the champion's network in place of another method, whose options would not suit it.
pub(super) fn train_with_defaults(
    job: &mut Job<'_>,
    host: &mut dyn TrainHost,
) -> Result<Challenger, NeuralError> {
    let options = &MethodOptions::default();
    let mut plain = Job::new(Retraining { options, ..job.task }, &job.manifest);
    let challenger = train(&mut plain, host)?;
    job.notes.append(&mut plain.notes);
    job.unread = job.task.options.clone();
    Ok(challenger)
}

/// Trains a new head on the champion's encoder, or corrects the champion's titles.
pub(super) fn train_head(
    job: &mut Job<'_>,
    host: &mut dyn TrainHost,
) -> Result<Challenger, NeuralError> {
    // A member of an ensemble may have other labels than its job.
    let champion = job.task.champion;
    if champion.has_titles() && champion.manifest().labels == job.manifest.labels {
        return titles::correct(job, host);
    }
    train_network(job, Network::EncoderHead, host).map(Challenger::from)
}

/// Returns the network that replaces one that this program can only serve.
fn replace_import(job: &mut Job<'_>) -> Network {
    let champion = job.task.champion.manifest();
    let suits_trees = count_texts(&champion.columns) == 0
        && job.manifest.labels.len() <= verdict_trees::boosting::LABELS_MAX;
    let network = match (can_get_head(champion), suits_trees) {
        (true, _) => Network::EncoderHead,
        (false, true) => Network::Trees,
        (false, false) => Network::Bag,
    };
    job.notes.push(format!(
        "this program cannot train the network `{}`, so `{}` replaces it; the option `network` \
         selects another",
        champion.network,
        network.as_str()
    ));
    network
}

fn train_network(
    job: &mut Job<'_>,
    network: Network,
    host: &mut dyn TrainHost,
) -> Result<Model, NeuralError> {
    let Retraining { train, calibration, .. } = job.task;
    let mut dataset = empty_dataset(&job.manifest);
    let (learnt, validating) = (replicate(&train.weights), replicate(&calibration.weights));
    train.append_to(&mut dataset, &learnt);
    calibration.append_to(&mut dataset, &validating);
    // With only two times, a trainer divides the rows between them, whatever its share is.
    dataset.times = [vec![0.0; learnt.len()], vec![1.0; validating.len()]].concat();
    let share = validating.len() as f64 / dataset.rows.len() as f64;
    let mut options = options_for(job, network);
    options.validation_share = share.clamp(0.05, 0.5);
    match network {
        Network::EncoderHead => set_head(job, &mut options)?,
        Network::Bag | Network::NgramMlp | Network::TabularMlp | Network::JoinedMlp => {
            let recipe = Recipe::choose(
                Network::for_dataset(&dataset),
                dataset.label_names.len(),
                dataset.rows.len(),
            );
            options.recipe = Some(with_champion_shape(recipe, job.task.champion));
        }
        _ if crate::trainers::layers::trains(network) => set_layers(job, &mut options),
        _ => {}
    }
    let mut model = train_with(&dataset, &options, host)?.model;
    if network == Network::EncoderHead {
        model.manifest_mut().verified = job.task.champion.manifest().verified.filter(|is| !is);
    }
    Ok(model)
}

/// Returns the options of the learning object, and else those of the champion's training.
pub(super) fn options_for(job: &mut Job<'_>, network: Network) -> TrainOptions {
    let stored = StoredOptions::read_for(job.task.champion.manifest(), network.as_str());
    let mut options = TrainOptions {
        name: job.manifest.name.clone(),
        version: job.manifest.version.clone(),
        network: Some(network),
        seed: job.task.seed,
        refit: false,
        positive_label: job.manifest.positive_label.clone(),
        trees: stored.trees.for_network(network),
        ..TrainOptions::default()
    };

    match network {
        Network::Trees => set_trees(job, &stored, &mut options),
        Network::Scorecard => set_scorecard(job, &mut options),
        _ => {
            options.epochs_max = job.read_epochs().or(stored.epochs);
            options.learning_rate = job.read_learning_rate().or(stored.learning_rate);
            options.batch_size = stored.batch_size;
            options.patience = stored.patience;
        }
    }
    options
}

fn with_champion_shape(recipe: Recipe, champion: &Model) -> Recipe {
    let classifier =
        champion.engine_as::<Classifier>().filter(|_| champion.manifest().network != LINEAR);
    let Some(shape) = classifier.map(|own| own.trained_weights().shape) else { return recipe };
    Recipe { members: shape.members, hidden: shape.hidden, depth: shape.depth, ..recipe }
}

fn set_trees(job: &mut Job<'_>, stored: &StoredOptions, options: &mut TrainOptions) {
    let labels = job.manifest.labels.len();
    let rounds = job.read_rounds(if labels == 2 { 1 } else { labels });
    options.trees.rounds = rounds.or(stored.trees.rounds).or(stored.epochs);
    options.learning_rate = job.read_learning_rate().or(stored.learning_rate);
    options.patience = stored.patience;
    let champion = job.task.champion.engine_as::<TreeModel>();
    options.trees.derive = champion.is_some_and(|trees| !trees.inputs.derived.is_empty());
}

fn set_scorecard(job: &mut Job<'_>, options: &mut TrainOptions) {
    let Some(champion) = job.task.champion.engine_as::<ScorecardModel>() else { return };
    let scale = champion.scale.scale;
    options.positive_label = Some(champion.scale.risky_label.clone());
    options.trees.base_points = Some(scale.points);
    options.trees.base_odds = Some(scale.odds);
    options.trees.points_to_double = Some(scale.points_to_double);
    job.notes.push("the scorecard has new bins and points, without edits by hand".to_owned());
}

fn set_layers(job: &Job<'_>, options: &mut TrainOptions) {
    let Some(champion) = job.task.champion.engine_as::<LayerModel>() else { return };
    if options.network == Some(Network::Layers) {
        options.layers.file = Some(champion.file.clone());
    }
    if let Some(vocabulary) = &champion.space.vocabulary {
        options.layers.vocabulary = Some(vocabulary.file.kind);
        options.layers.tokens_max = Some(champion.space.tokens_max);
    }
}

fn set_head(job: &mut Job<'_>, options: &mut TrainOptions) -> Result<(), NeuralError> {
    let champion = job.task.champion;
    let of_head = champion.head().map(|head| head.encoder.clone());
    let encoder = of_head.or_else(|| champion.encoder().cloned().map(Embedder::from));
    options.head.encoder = Some(encoder.ok_or_else(|| job.wrong_engine())?);
    options.head.levels = champion.levels().into_iter().map(|groups| groups.level).collect();
    if champion.has_neighbours() {
        job.notes.push(
            "the new head has no neighbours, because an erasure cannot remove texts from a model"
                .to_owned(),
        );
    }
    if let Some(label) = champion.outlier_label() {
        job.notes
            .push(format!("the new head has learnt no examples of the outlier label `{label}`"));
    }
    Ok(())
}

/// Trains each member on its own columns, and fits the champion's rule to the calibration rows.
fn train_ensemble(job: &mut Job<'_>, host: &mut dyn TrainHost) -> Result<Model, NeuralError> {
    let task = job.task;
    let ensemble = task.champion.engine_as::<Ensemble>().ok_or_else(|| job.wrong_engine())?;
    let options = &MethodOptions { network: None, ..task.options.clone() };
    let mut members = Vec::new();
    for (number, member) in (1u64..).zip(&ensemble.members) {
        let project = |part: &LabelledRows| LabelledRows {
            rows: part.rows.iter().map(|row| member.project(row)).collect(),
            labels: part.labels.clone(),
            weights: part.weights.clone(),
        };
        let (own, rows, calibration) =
            (member.model.manifest(), &project(task.train), &project(task.calibration));
        let like = ModelManifest {
            name: own.name.clone(),
            network: own.network.clone(),
            columns: own.columns.clone(),
            ..job.manifest.clone()
        };
        let (champion, seed) = (&member.model, task.seed.wrapping_add(number));
        let task = Retraining { champion, options, seed, train: rows, calibration, ..task };
        let mut inner = Job { unread: job.unread.clone(), ..Job::new(task, &like) };
        let trained = train(&mut inner, &mut ScopedHost::new(host, &format!("member {number}")))?;
        members.push(Member::new(trained.model, &job.manifest).map_err(NeuralError::training)?);
        job.notes.extend(inner.notes.iter().map(|note| format!("member {number}: {note}")));
        job.unread = inner.unread;
    }
    combiner::join(job, members, &ensemble.combination, host)
}
