//! A head from the titles of codes, for the time before anybody has labelled a text.
//!
//! Titles are shorter and easier than the texts that the model will read. Weights and thresholds that
//! are fitted to them fail on those texts. So the members only measure similarity, and the constants
//! come from descriptions of real firms (see `docs/figures.md`).

use std::collections::BTreeMap;

use verdict_config::model::ModelManifest;
use verdict_engines::encoder::TextEncoder;
use verdict_engines::encoder::pooling::normalise;
use verdict_engines::engine::head::{
    DenseLayer, Head, Members, Novelty, Pool, SampleSpace, SparseLayer,
};
use verdict_engines::features::FeatureSpace;
use verdict_engines::kernel::add_scaled;
use verdict_engines::levels::{self, Grouping, Level, LevelGroups};
use verdict_engines::{Dataset, Model, NeuralError};

use super::{Embeddings, Examples, FEATURES, Plan, references};
use crate::trainers::{HeldOut, TrainHost, TrainOptions, TrainReport, Trained};

/// Weights of a code's mean n-grams, its mean embedding and its nearest titles. Without levels a code
/// may be broad, and then its mean embedding resembles none of its titles.
const FLAT_WEIGHTS: [f32; 3] = [8.0, 0.0, 18.0];
const NESTED_WEIGHTS: [f32; 3] = [15.0, 22.0, 16.0];
/// Exponent of the coarsest groups' probabilities. Similar codes repeat the same evidence, so their
/// sum is too confident.
const GROUP_EXPONENT: f32 = 0.45;
/// Minimum number of numeric codes whose first two digits are taken as a level.
const NESTED_CODES_MIN: usize = 100;
/// Maximum distance of a text from its nearest title. Unrelated texts have a distance of about 1.
const DISTANCE_MAX: f64 = 0.9;
/// Texts that give this unit of distance. Their cosine with a title depends on the encoder.
const UNRELATED: [&str; 3] =
    ["It was raining when she woke up.", "Seven is a prime number.", "Why did you say that?"];
/// Size and maximum number of the pieces of a long text.
const PIECE_TOKENS: usize = 128;
const PIECES_MAX: usize = 16;

/// Builds a head from rows that each have a code and one of its titles.
pub fn train(
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    let mut plan = Plan::new(dataset, options)?;
    if plan.outputs.levels.is_empty() {
        plan.outputs.levels = guess_levels(&plan.manifest.labels);
    }
    let encoder = read_in_pieces(plan.encoder)?;
    let embeddings = Embeddings::new(dataset, &encoder, host)?;
    let features = FeatureSpace::fit(&dataset.columns, &Vec::from_iter(&dataset.rows), FEATURES);
    let space = SampleSpace::new(features, &encoder);
    let rows = Vec::from_iter(0..dataset.rows.len());
    let examples = plan.examples(&rows, &space, &embeddings);
    let unit = measure_unrelated_distance(&examples, &encoder)?;
    let (references, neighbours) = references::select(&examples, dataset, host)?;
    let (ngram_svm, joined_embedding) = average_titles(&examples)?;
    let count = plan.outputs.count();
    // The folder is that of any head, so every node serves it. The other members stay empty.
    let empty = |outputs, inputs| DenseLayer::new(vec![0.0; outputs * inputs], vec![0.0; outputs]);
    let members = Members {
        ngram_svm,
        joined_ngrams: SparseLayer::new(space.features.len(), &[], vec![0.0; count]),
        joined_embedding,
        hidden: empty(1, space.dense_width())?,
        output: empty(count, 1)?,
        centre: vec![0.0; space.pools_width()],
        centroids: empty(count, space.pools_width())?,
        references,
        neighbours,
        space,
        outputs: plan.outputs,
    };
    let report = TrainReport {
        network: plan.manifest.network.clone(),
        train_rows: rows.len(),
        features: members.space.features.len() + members.space.embedding_width(),
        weights: members.count_weights(),
        ..TrainReport::default()
    };
    let pool = choose_pool(members.outputs.levels.len(), unit);
    let novelty = Novelty { centres: [0.0; 3], weights: [1.0 / unit, 0.0, 0.0] };
    let head = Head { encoder, members, pool, novelty, outlier_label: None };
    // With titles as the reference, all real texts would count as drift.
    let manifest = ModelManifest {
        ood_threshold: Some(DISTANCE_MAX),
        reference_profile: None,
        ..plan.manifest
    };
    Ok(Trained::new(Model::new(manifest, head), report, HeldOut::default()))
}

/// Returns the level of the first two digits for codes such as those of NAICS, SIC and MCC.
fn guess_levels(codes: &[String]) -> Vec<LevelGroups> {
    let is_numeric = |code: &String| code.bytes().take(2).all(|byte| byte.is_ascii_digit());
    if codes.len() < NESTED_CODES_MIN || !codes.iter().all(is_numeric) {
        return Vec::new();
    }
    let level = Level { name: "group".to_owned(), grouping: Grouping::Prefix(2) };
    levels::resolve(&[level], codes).unwrap_or_default()
}

/// Returns the encoder with windows, unless its import has chosen some.
fn read_in_pieces(encoder: &TextEncoder) -> Result<TextEncoder, NeuralError> {
    let mut encoder = encoder.clone();
    if encoder.settings.windows > 1 {
        return Ok(encoder);
    }
    encoder.settings.max_tokens = encoder.settings.max_tokens.min(PIECE_TOKENS);
    encoder.settings.windows = PIECES_MAX;
    TextEncoder::from_files(&encoder.files())
}

/// Returns the mean cosine distance between the titles and unrelated texts.
fn measure_unrelated_distance(
    examples: &Examples<'_>,
    encoder: &TextEncoder,
) -> Result<f32, NeuralError> {
    let mut sum = 0.0;
    for text in UNRELATED {
        let mut embedding = encoder.layer_means(&[&encoder.tokenize(text, None)?], 1)?.concat();
        normalise(&mut embedding);
        let titles = examples.samples.iter();
        sum += titles.map(|title| super::centroids::dot(&title.embedding, &embedding)).sum::<f32>();
    }
    Ok((1.0 - sum / (UNRELATED.len() * examples.samples.len()) as f32).max(0.05))
}

/// Returns layers whose outputs are the cosines with each code's mean n-grams and mean embedding.
fn average_titles(examples: &Examples<'_>) -> Result<(SparseLayer, DenseLayer), NeuralError> {
    let count = examples.outputs.count();
    let mut ngrams = vec![BTreeMap::<u32, f32>::new(); count];
    let mut embeddings = vec![vec![0.0; examples.space.embedding_width()]; count];
    for (title, targets) in examples.samples.iter().zip(&examples.targets) {
        let code = targets[0];
        add_scaled(&mut embeddings[code], 1.0, &title.embedding);
        for (feature, weight) in title.sparse.features.iter().zip(&title.sparse.weights) {
            *ngrams[code].entry(*feature).or_default() += weight;
        }
    }
    embeddings.iter_mut().for_each(|sum| normalise(sum));
    let to_entries = |sums: BTreeMap<u32, f32>| {
        let mut weights: Vec<f32> = sums.values().copied().collect();
        normalise(&mut weights);
        sums.into_keys().zip(weights).collect()
    };
    let entries: Vec<_> = ngrams.into_iter().map(to_entries).collect();
    let sparse = SparseLayer::new(examples.space.features.len(), &entries, vec![0.0; count]);
    Ok((sparse, DenseLayer::new(embeddings.concat(), vec![0.0; count])?))
}

fn choose_pool(levels: usize, unit: f32) -> Pool {
    let [ngrams, mean, nearest] = if levels == 0 { FLAT_WEIGHTS } else { NESTED_WEIGHTS };
    let labels = vec![ngrams, mean / unit, 0.0, 0.0, nearest / unit, 0.0];
    let weigh_level = |level: usize| {
        let mut weights = vec![0.0; labels.len()];
        weights.push(if level == levels { GROUP_EXPONENT } else { 1.0 });
        weights
    };
    Pool { levels: (1..=levels).map(weigh_level).collect(), labels }
}
