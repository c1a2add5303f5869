//! A champion with further labels and features, as the start of a retraining.
//!
//! The new weights of a bag network are 0, so it keeps what it knew. Other engines are trained anew,
//! and lend only their encoder and their shape.

use verdict_config::kinds::definition::LearningMethod;
use verdict_config::model::ModelRow;
use verdict_engines::engine::Classifier;
use verdict_engines::network::{NetworkShape, NetworkWeights};
use verdict_engines::{Model, levels};

use super::online::growth::grow;

/// Returns whether a resolved method can add a label. Titles and levels must list every label.
#[must_use]
pub fn can_add_label(champion: &Model, method: LearningMethod, label: &str) -> bool {
    let own: Vec<_> = champion.levels().into_iter().map(|groups| groups.level).collect();
    let labels = [&champion.manifest().labels[..], &[label.to_owned()]].concat();

    match method {
        LearningMethod::WarmStart => champion.engine_as::<Classifier>().is_some(),
        LearningMethod::Head | LearningMethod::Full => {
            !champion.has_titles() && levels::resolve(&own, &labels).is_ok()
        }
        _ => false,
    }
}

/// Returns a start with further labels after the champion's. It is for [`super::retrain`] alone.
#[must_use]
pub fn with_labels(champion: &Model, added: &[String]) -> Model {
    let mut manifest = champion.manifest().clone();
    manifest.labels.extend_from_slice(added);

    let Some(classifier) = champion.engine_as::<Classifier>() else {
        let mut start = champion.clone();
        *start.manifest_mut() = manifest;
        return start;
    };
    let weights = add_outputs(classifier.trained_weights(), added.len());
    Model::new(manifest, Classifier::new(classifier.space.clone(), weights, classifier.distance()))
}

/// Returns a bag network that also has the features of some rows, such as the words of a new class.
#[must_use]
pub fn with_features(champion: &Model, rows: &[ModelRow]) -> Option<Model> {
    let classifier = champion.engine_as::<Classifier>()?;
    let old = classifier.trained_weights();
    let (space, moves) = grow(&classifier.space, rows, old.shape.labels);

    let width = old.shape.width();
    let mut table = vec![0.0; space.len() * width];
    for (row, position) in old.table.chunks_exact(width).zip(moves) {
        table.get_mut(position * width..(position + 1) * width)?.copy_from_slice(row);
    }

    let shape = NetworkShape { features: space.len(), ..old.shape };
    let weights = NetworkWeights { shape, table, ..old };
    let grown = Classifier::new(space, weights, classifier.distance());
    Some(Model::new(champion.manifest().clone(), grown))
}

fn add_outputs(mut weights: NetworkWeights, added: usize) -> NetworkWeights {
    let old = weights.shape;
    weights.shape.labels += added;

    // The linear path is the end of each row of the table.
    let width = weights.shape.width();
    weights.table = widen(&weights.table, old.width(), width);
    weights.bias = widen(&weights.bias, old.width(), width);
    if let Some(last) = weights.layers.last_mut() {
        last.weight = widen(&last.weight, old.labels, old.labels + added);
        last.bias = widen(&last.bias, old.labels, old.labels + added);
    }
    weights
}

/// Appends zeros to each row of a matrix.
fn widen(matrix: &[f32], from: usize, to: usize) -> Vec<f32> {
    let rows = matrix.chunks_exact(from.max(1));
    rows.flat_map(|row| row.iter().copied().chain(std::iter::repeat_n(0.0, to - from))).collect()
}
