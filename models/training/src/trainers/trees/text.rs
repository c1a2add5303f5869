//! Scores of text columns, out of fold (Wolpert 1992).
//!
//! A linear classifier of n-grams is nearly perfect on its own training rows, and trees would trust it
//! too much. So each training row gets its score from a classifier that has not seen the row. New rows
//! get the mean of these classifiers.

use verdict_config::model::ModelRow;
use verdict_engines::engine::trees::TextScorer;
use verdict_engines::features::{EncodedRow, FeatureOptions, FeatureSpace};
use verdict_engines::kernel::add_scaled;
use verdict_engines::{Dataset, NeuralError};
use verdict_trees::{Column, Table};

use crate::split::row_hash;
use crate::trainers::linear::{LinearOptions, LinearPath};
use crate::trainers::{Progress, Split, TrainHost};

const FOLDS: u64 = 5;
/// Maximum number of n-grams.
const NGRAMS_MAX: usize = 1 << 17;
/// Maximum of n-grams times labels.
const WEIGHTS_MAX: usize = 1 << 22;
/// Cost of a violated margin.
const COST: f32 = 1.0;

/// Appends the scores of the text columns to a table. Returns `None` if there is no text.
pub fn add_scores(
    table: &mut Table,
    dataset: &Dataset,
    split: &Split,
    seed: u64,
    host: &mut dyn TrainHost,
) -> Result<Option<TextScorer>, NeuralError> {
    let (columns, text_columns) = TextScorer::find_columns(&dataset.columns);
    if columns.is_empty() {
        return Ok(None);
    }
    host.stage("scoring texts");
    let labels = dataset.label_names.len();
    let outputs = if labels == 2 { 1 } else { labels };
    let select = |row: &ModelRow| columns.iter().map(|column| row[*column].clone()).collect();
    let texts: Vec<ModelRow> = dataset.rows.iter().map(select).collect();
    let known: Vec<&ModelRow> = split.train.iter().map(|row| &texts[*row]).collect();
    let ngrams_max = NGRAMS_MAX.min(WEIGHTS_MAX / labels);
    let options = FeatureOptions { documents_min: 2, ngrams_max, bins_max: 0 };
    let space = FeatureSpace::fit(&text_columns, &known, options);
    let encoded: Vec<EncodedRow> = texts.iter().map(|row| space.encode(row, false)).collect();
    let (weights, bias) = (vec![0.0; space.len() * outputs], vec![0.0; columns.len() * outputs]);
    let mut mean = TextScorer { columns, space, weights, bias };
    let mut scores = vec![Vec::new(); encoded.len()];
    for fold in 0..FOLDS {
        if host.should_stop() {
            return Err(NeuralError::Interrupted);
        }
        let (held, fitted): (Vec<usize>, Vec<usize>) = split
            .train
            .iter()
            .partition(|row| row_hash(&dataset.rows[**row], !seed) % FOLDS == fold);
        let (rows, truth): (Vec<_>, Vec<_>) =
            fitted.iter().map(|row| (encoded[*row].clone(), dataset.labels[*row])).unzip();
        let scorer = fit(&mean, &rows, &truth, labels, seed);
        held.iter().for_each(|row| scores[*row] = scorer.score(&encoded[*row]));
        add_scaled(&mut mean.weights, 1.0 / FOLDS as f32, &scorer.weights);
        add_scaled(&mut mean.bias, 1.0 / FOLDS as f32, &scorer.bias);
        host.progress(Progress { step: fold + 1, steps_max: FOLDS, ..Progress::default() });
    }
    split.validation.iter().for_each(|row| scores[*row] = mean.score(&encoded[*row]));
    let column = |index: usize| scores.iter().map(|scores| f64::from(scores[index])).collect();
    table.columns.extend((0..mean.bias.len()).map(column).map(Column::numbers));
    Ok(Some(mean))
}

/// Trains a scorer of the same shape as `like`.
fn fit(
    like: &TextScorer,
    rows: &[EncodedRow],
    truth: &[u32],
    labels: usize,
    seed: u64,
) -> TextScorer {
    let mut scorer = TextScorer { weights: Vec::new(), bias: Vec::new(), ..like.clone() };
    // With two labels, the first score only mirrors the second.
    let first = usize::from(labels == 2);
    for range in like.space.text_ranges() {
        let options = LinearOptions {
            features: like.space.len(),
            labels,
            ranges: std::slice::from_ref(&range),
            cost: COST,
            label_weights: &vec![1.0; labels],
            seed,
        };
        let path = LinearPath::fit(&options, rows, truth);
        let own = path.table[range.start * labels..range.end * labels].chunks(labels);
        scorer.weights.extend(own.flat_map(|weights| &weights[first..]));
        scorer.bias.extend(&path.bias[first..]);
    }
    scorer
}
