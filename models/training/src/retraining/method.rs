//! Choice of a method, from the champion's manifest alone.

use verdict_config::kinds::definition::{LearningMethod, MethodOptions};
use verdict_config::model::{ModelManifest, ModelTask};
use verdict_engines::Model;
use verdict_engines::engine::LINEAR;
use verdict_engines::engine::head::TEXTS_MAX;
use verdict_engines::layers::inputs::count_texts;

use crate::Network;

/// Returns the method that a retraining uses, which is never `auto`. `incremental_trees` becomes
/// `full` later if the forest cannot grow.
///
/// # Errors
/// A sentence that names what fits instead: if the champion is no classifier, or if the method or
/// `options.network` does not fit it. Also for an option that is out of its range.
pub fn resolve_method(
    champion: &ModelManifest,
    method: LearningMethod,
    options: &MethodOptions,
) -> Result<LearningMethod, String> {
    let name = &champion.name;
    let refuse = |kind: &str| {
        Err(format!(
            "`{name}` is {kind}, and every method of retraining needs a classifier: train a new \
             version yourself, and push it"
        ))
    };
    match champion.task {
        ModelTask::Classification => {}
        ModelTask::Anomaly => return refuse("an anomaly model"),
        ModelTask::Embedding => return refuse("an embedding model"),
        ModelTask::Regression => return refuse("a regression model"),
    }
    if let Some(fault) = options.faults().first() {
        return Err(format!("the option `{}` is out of range: {}", fault.path, fault.message));
    }
    let fitting = fitting_methods(champion);
    let method = if method == LearningMethod::Auto { fitting[0] } else { method };
    if !fitting.contains(&method) {
        let names: Vec<&str> = fitting.iter().map(|method| method.as_str()).collect();
        return Err(format!(
            "the method `{}` does not fit the network `{}` of `{name}`: write one of auto, {}",
            method.as_str(),
            champion.network,
            names.join(", ")
        ));
    }
    let Some(network) = options.network.as_deref().filter(|_| method == LearningMethod::Full)
    else {
        return Ok(method);
    };
    let fitting = fitting_networks(champion);
    if !fitting.contains(&Network::from_name(network).map_or(network, |known| known.as_str())) {
        return Err(format!(
            "the network `{network}` cannot replace `{name}`: write one of {}",
            fitting.join(", ")
        ));
    }
    Ok(method)
}

/// Returns whether a resolved method corrects the champion's titles, and does not replace them.
#[must_use]
pub fn keeps_titles(champion: &Model, method: LearningMethod, options: &MethodOptions) -> bool {
    let is_head = |name: &str| Network::from_name(name) == Some(Network::EncoderHead);
    let trains_head = method == LearningMethod::Head
        || (method == LearningMethod::Full && options.network.as_deref().is_none_or(is_head));
    trains_head && champion.has_titles()
}

/// Returns whether a model has a pretrained encoder that can carry a new head.
pub(super) fn can_get_head(model: &ModelManifest) -> bool {
    let network = model.network.as_str();
    (network == "encoder_head" || verdict_engines::engine::encoder::NETWORKS.contains(&network))
        && (1..=TEXTS_MAX).contains(&count_texts(&model.columns))
}

/// Returns the methods that fit a classifier. The first is the one that `auto` selects.
fn fitting_methods(champion: &ModelManifest) -> &'static [LearningMethod] {
    use LearningMethod::{Full, Head, IncrementalTrees, Online, Restack, Reweight, WarmStart};
    match champion.network.as_str() {
        "ngram_mlp" | "tabular_mlp" | "joined_mlp" => &[WarmStart, Online, Full],
        "cnn" | "lstm" | "gru" | "transformer" | "layers" => &[WarmStart, Online, Full],
        LINEAR => &[Online, WarmStart, Full],
        "trees" => &[IncrementalTrees, Online, Full],
        "ensemble" => &[Reweight, Restack, Online, Full],
        _ if can_get_head(champion) => &[Head, Online, Full],
        _ => &[Full, Online],
    }
}

/// Returns the networks that can learn the champion's columns and labels. `auto` is none of them,
/// because its result depends on the clock.
fn fitting_networks(champion: &ModelManifest) -> Vec<&'static str> {
    let (texts, labels) = (count_texts(&champion.columns), champion.labels.len());
    let fits = |network: &Network| match network {
        Network::Bag => true,
        Network::TabularMlp => texts == 0,
        Network::NgramMlp => texts == champion.columns.len(),
        Network::JoinedMlp => texts > 0 && texts < champion.columns.len(),
        Network::Cnn | Network::Lstm | Network::Gru | Network::Transformer => texts > 0,
        Network::Trees => labels <= verdict_trees::boosting::LABELS_MAX,
        Network::Scorecard => texts == 0 && labels == 2,
        Network::EncoderHead => can_get_head(champion),
        Network::Layers | Network::Ensemble => champion.network == network.as_str(),
        Network::IsolationForest | Network::Auto => false,
    };
    Network::ALL.into_iter().filter(fits).map(Network::as_str).chain([LINEAR]).collect()
}
