//! Options that only some networks use. A member of an ensemble gets those of its network, and an
//! option that no network of a training uses is refused.

use verdict_engines::{Dataset, NeuralError};
use verdict_stats::calibration::CalibrationMethod;

use super::ensemble::{EnsembleMember, EnsembleOptions};
use super::head::HeadOptions;
use super::{LayerOptions, Network, Schedule, TrainOptions, auto, layers};

impl TrainOptions {
    /// Returns the options for one network, without those that it does not use.
    pub(super) fn for_network(&self, network: Network) -> Self {
        let mut own =
            Self { network: Some(network), ensemble: EnsembleOptions::default(), ..self.clone() };
        if network == Network::EncoderHead {
            own.patience.take_if(|_| !self.head.fine_tune);
        } else {
            own.head = HeadOptions::default();
        }
        if !layers::trains(network) {
            own.layers = LayerOptions::default();
        }
        if network != Network::Layers {
            own.layers.file = None;
        }
        own.trees = self.trees.for_network(network);
        own.time_limit = None;
        if matches!(network, Network::Trees | Network::Scorecard | Network::IsolationForest) {
            (own.batch_size, own.schedule) = (None, Schedule::default());
        }
        if matches!(network, Network::Scorecard | Network::IsolationForest) {
            (own.epochs_max, own.learning_rate, own.patience) = (None, None, None);
            own.calibration.take_if(|method| *method != CalibrationMethod::Identity);
        }
        if network == Network::IsolationForest {
            (own.balanced, own.refit) = (false, true);
            own.validation_share = Self::default().validation_share;
            own.class_weights.clear();
        }
        own
    }

    /// Returns the command line's names of the options that are set.
    fn given(&self) -> Vec<&'static str> {
        let options = [
            ("--encoder", self.head.encoder.is_some()),
            ("--epochs", self.epochs_max.is_some()),
            ("--batch-size", self.batch_size.is_some()),
            ("--learning-rate", self.learning_rate.is_some()),
            ("--patience", self.patience.is_some()),
            ("--schedule", self.schedule != Schedule::default()),
            ("--minutes", self.time_limit.is_some()),
            ("--calibration", self.calibration.is_some()),
            ("--validation-share", self.validation_share != Self::default().validation_share),
            ("--no-refit", !self.refit),
            ("--balanced", self.balanced),
            ("--class-weight", !self.class_weights.is_empty()),
            ("--network-file", self.layers.file.is_some()),
            ("--vocabulary", self.layers.vocabulary.is_some()),
            ("--vocabulary-size", self.layers.vocabulary_size.is_some()),
            ("--tokens", self.layers.tokens_max.is_some()),
        ];
        let given = options.into_iter().filter_map(|(name, is_set)| is_set.then_some(name));
        given.chain(self.head.first_given()).chain(self.trees.names()).collect()
    }
}

/// Refuses an option that neither the network nor one of its members uses.
pub(super) fn check(
    dataset: &Dataset,
    network: Network,
    options: &TrainOptions,
) -> Result<(), NeuralError> {
    let (used, mut given): (Vec<&str>, _) = match network {
        Network::Ensemble => {
            let used = options.ensemble.members.iter().flat_map(|member| match member {
                EnsembleMember::Network(network) => options.for_network(*network).given(),
                EnsembleMember::Model(_) => Vec::new(),
            });
            (
                used.chain(["--calibration", "--validation-share", "--no-refit"]).collect(),
                options.given(),
            )
        }
        Network::Auto => {
            let candidates = auto::candidates::list(dataset, options);
            let used = candidates.iter().flat_map(|candidate| candidate.options.given());
            // These options change the task for one candidate, so the results would not compare.
            let tasks = [
                ("--outlier-label", options.head.outlier_label.is_some()),
                ("--level", !options.head.levels.is_empty()),
            ];
            if let Some((name, _)) = tasks.into_iter().find(|(_, is_set)| *is_set) {
                return Err(NeuralError::training(format!(
                    "only the head over an encoder uses {name}: remove it, or --network auto"
                )));
            }
            (used.chain(["--minutes"]).collect(), options.given())
        }
        _ => (options.for_network(network).given(), options.given()),
    };
    given.extend(options.ensemble.first_given().filter(|_| network != Network::Ensemble));
    given.extend(
        (network == Network::IsolationForest && !dataset.times.is_empty()).then_some("--time"),
    );
    let Some(name) = given.into_iter().find(|name| !used.contains(name)) else { return Ok(()) };
    Err(NeuralError::training(match network {
        _ if name == "--minutes" => "--minutes needs --network auto: add it".to_owned(),
        Network::Ensemble => {
            format!("no member of the ensemble uses {name}: remove it, or add such a member")
        }
        _ => format!("`{}` does not use {name}: remove it, or change --network", network.as_str()),
    }))
}
