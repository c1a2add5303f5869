//! Training rows that a head stores, for the distance from the training data and as neighbours.

use verdict_engines::engine::head::{DenseLayer, Neighbours, SparseLayer, texts_of};
use verdict_engines::{Dataset, NeuralError};

use super::{Examples, keep_largest};
use crate::split::row_hash;
use crate::trainers::TrainHost;

/// Maximum number of rows that serve only the distance. Every prediction reads all of them.
const REFERENCES_MAX: usize = 4_096;
/// Maximum number of rows that vote as neighbours.
const NEIGHBOURS_MAX: usize = 32_768;
/// Maximum number of features of a neighbour.
const FEATURES_MAX: usize = 256;
/// Maximum length of a neighbour's text in bytes.
const TEXT_BYTES_MAX: usize = 200;

/// Selects the rows in scope to store. If there are too many, the labels take turns, so that rare
/// labels keep all their rows.
pub fn select(
    examples: &Examples<'_>,
    dataset: &Dataset,
    host: &mut dyn TrainHost,
) -> Result<(DenseLayer, Option<Neighbours>), NeuralError> {
    let row_of = |example: usize| &dataset.rows[examples.rows[example]];
    let labelled =
        examples.labels.iter().enumerate().filter_map(|(at, label)| Some((at, (*label)?)));
    let mut labelled: Vec<(usize, u32)> = labelled.collect();
    labelled.sort_by_cached_key(|(at, label)| (*label, row_hash(row_of(*at), 0)));
    let by_label = labelled.chunk_by(|left, right| left.1 == right.1);
    let mut turns: Vec<_> = by_label.flat_map(|rows| rows.iter().enumerate()).collect();
    turns.sort_unstable();
    let votes = examples.options.head.neighbours || examples.options.head.from_titles;
    if votes && turns.len() > NEIGHBOURS_MAX {
        host.note(format!(
            "the model keeps {NEIGHBOURS_MAX} of {} rows as neighbours",
            turns.len()
        ));
    }
    turns.truncate(if votes { NEIGHBOURS_MAX } else { REFERENCES_MAX });
    let (chosen, labels): (Vec<usize>, Vec<u32>) = turns.into_iter().map(|(_, row)| *row).unzip();
    let samples = chosen.iter().map(|at| &examples.samples[*at]);
    let embeddings = samples.clone().flat_map(|sample| &sample.embedding).copied().collect();
    let zeros = vec![0.0; chosen.len()];
    let neighbours = votes.then(|| {
        let entries = samples.map(|sample| {
            let entries = sample.sparse.features.iter().zip(&sample.sparse.weights);
            keep_largest(
                entries.map(|(feature, weight)| (*feature, *weight)).collect(),
                FEATURES_MAX,
            )
        });
        let features = examples.space.features.len();
        let ngrams = SparseLayer::new(features, &entries.collect::<Vec<_>>(), zeros.clone());
        let texts = chosen.iter().map(|at| {
            let text = texts_of(&dataset.columns, row_of(*at)).collect::<Vec<_>>().join(" / ");
            text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, " ")
        });
        Neighbours { ngrams, labels, texts: texts.collect() }
    });
    Ok((DenseLayer::new(embeddings, zeros)?, neighbours))
}
