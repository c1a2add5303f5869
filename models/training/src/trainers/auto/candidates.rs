//! The networks that a search tries, in the order of their expected gain for their time.

use verdict_config::model::ColumnKind;
use verdict_engines::Dataset;

use crate::trainers::{Network, TrainOptions, trees};

/// Number of labels above which trees come last. Each round grows one tree per label.
const QUICK_TREE_LABELS_MAX: usize = 20;

#[derive(Clone)]
pub(in crate::trainers) struct Candidate {
    /// The arguments after `--network` that train it alone.
    pub name: String,
    pub options: TrainOptions,
}

/// Returns the candidates that can read the data.
pub(in crate::trainers) fn list(dataset: &Dataset, options: &TrainOptions) -> Vec<Candidate> {
    let count = |kind| dataset.columns.iter().filter(|column| column.kind == kind).count();
    let has_text = count(ColumnKind::Text) > 0;
    let are_trees_quick = dataset.label_names.len() <= QUICK_TREE_LABELS_MAX;
    let may_derive = count(ColumnKind::Number) > 1 && !options.trees.derive;
    let plain = |network: Network| Candidate {
        name: network.as_str().to_owned(),
        options: options.for_network(network),
    };
    let mut derived = plain(Network::Trees);
    derived.name += " --derive";
    derived.options.trees.derive = true;
    let all = [
        (
            plain(Network::Scorecard),
            options.for_network(Network::Scorecard).calibration == options.calibration,
        ),
        (plain(Network::Trees), are_trees_quick && !has_text),
        (plain(Network::Bag), true),
        (plain(Network::EncoderHead), options.head.encoder.is_some()),
        (plain(Network::Trees), are_trees_quick && has_text),
        (derived, are_trees_quick && may_derive),
        (plain(Network::Cnn), has_text),
        (plain(Network::Gru), has_text),
        (plain(Network::Transformer), has_text),
        (plain(Network::Lstm), has_text),
        (plain(Network::Trees), !are_trees_quick),
    ];
    let can_read = |Candidate { options, .. }: &Candidate| {
        options.network.is_some_and(|network| trees::check(dataset, network, options).is_ok())
    };
    all.into_iter()
        .filter_map(|(candidate, applies)| applies.then_some(candidate))
        .filter(can_read)
        .collect()
}
