//! A head from the titles of codes, which needs no labelled text and gains from each.
//!
//! Titles are shorter and easier than the texts that the model will read. Weights and thresholds that
//! are fitted to them fail on those texts. So the members only measure similarity, and the constants
//! come from descriptions of real firms (see `docs/internals/figures.md`).

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::model::ModelManifest;
use verdict_engines::encoder::pooling::normalise;
use verdict_engines::engine::head::titles::{Correction, DISTANCE_MAX, Titles};
use verdict_engines::engine::head::{
    DenseLayer, Embedder, Head, Members, Novelty, Pool, SampleSpace, SparseLayer,
};
use verdict_engines::features::FeatureSpace;
use verdict_engines::kernel::add_scaled;
use verdict_engines::levels::{self, Grouping, Level, LevelGroups};
use verdict_engines::model::{highest, label_positions};
use verdict_engines::{Dataset, Model, NeuralError};

use super::correction::{Corrector, count_rows_max};
use super::{Embeddings, Examples, FEATURES, Plan, advance, background, references};
use crate::split::row_hash;
use crate::trainers::{HeldOut, ReportTable, TrainHost, TrainOptions, TrainReport, Trained};

/// Weights of a code's mean n-grams, its mean embedding and its nearest titles. Without levels a code
/// may be broad, and then its mean embedding resembles none of its titles.
const FLAT_WEIGHTS: [f32; 3] = [8.0, 0.0, 18.0];
const NESTED_WEIGHTS: [f32; 3] = [15.0, 22.0, 16.0];
/// Exponent of the coarsest groups' probabilities. Similar codes repeat the same evidence, so their
/// sum is too confident.
const GROUP_EXPONENT: f32 = 0.45;
/// Minimum number of numeric codes whose first two digits are taken as a level.
const NESTED_CODES_MIN: usize = 100;
/// The folds that measure a correction, and the fewest labelled rows for which that says anything.
const FOLDS: usize = 5;
const MEASURED_ROWS_MIN: usize = 30;
/// Size and maximum number of the pieces of a long text.
const PIECE_TOKENS: usize = 128;
const PIECES_MAX: usize = 16;

/// Builds a head from rows that each have a code and one of its titles. If the options have the
/// titles, `given` are labelled texts that correct them.
pub fn train(
    given: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    let dataset = options.head.titles.as_deref().unwrap_or(given);
    if dataset.columns.len() != 1 || dataset.columns != given.columns {
        return Err(NeuralError::training(
            "a model from titles reads one text: name it with --text",
        ));
    }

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

    host.stage("fitting the test for unreadable texts");
    let vectors: Vec<&[f32]> = examples.samples.iter().map(|title| &title.embedding[..]).collect();
    let background = Arc::new(background::fit(&vectors, &encoder)?);
    let unit = background.unit;

    let (references, neighbours) = references::select(&examples, dataset, host)?;
    let (ngram_svm, joined_embedding) = average_titles(&examples)?;
    let count = plan.outputs.count();
    // The folder is that of any head. The other members stay empty.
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
    let mut report = TrainReport {
        network: plan.manifest.network.clone(),
        train_rows: rows.len(),
        features: members.space.features.len() + members.space.embedding_width(),
        weights: members.count_weights(),
        ..TrainReport::default()
    };
    let pool = choose_pool(members.outputs.levels.len(), unit);
    let novelty = Novelty { centres: [0.0; 3], weights: [1.0 / unit, 0.0, 0.0] };
    let titles = Titles { background, given: None, learnt: None };
    let mut head = Head {
        encoder,
        members: members.into(),
        pool,
        novelty,
        outlier_label: None,
        titles: Some(titles.clone()),
    };

    // With titles as the reference, all real texts would count as drift.
    let manifest = ModelManifest {
        ood_threshold: Some(DISTANCE_MAX),
        reference_profile: None,
        ..plan.manifest
    };
    if options.head.titles.is_none() {
        return Ok(Trained::new(Model::new(manifest, head), report, HeldOut::default()));
    }

    let (correction, held_out) = correct(&head, &manifest, given, &mut report, host)?;
    head.titles = Some(Titles { given: Some(correction.into()), ..titles });
    let manifest = ModelManifest { training_data_sha256: given.sha256.clone(), ..manifest };
    Ok(Trained::new(Model::new(manifest, head), report, held_out))
}

/// Returns a head from titles of an earlier release in the form that labels can correct, with the
/// same probabilities. Returns `None` for any other model.
///
/// # Errors
/// Those of the model's encoder.
pub fn upgrade_titles(model: &Model) -> Result<Option<Model>, NeuralError> {
    // Only a head from titles has a placeholder for its network.
    let is_earlier = |head: &&Head| {
        head.titles.is_none()
            && head.members.hidden.outputs() == 1
            && model.manifest().columns.len() == 1
    };
    let Some(head) = model.engine_as::<Head>().filter(is_earlier) else { return Ok(None) };

    let stored = head.members.references.weights();
    let vectors: Vec<&[f32]> = stored.chunks(head.encoder.width()).collect();
    let background = Arc::new(background::fit(&vectors, &head.encoder)?);

    let titles = Some(Titles { background, given: None, learnt: None });
    Ok(Some(Model::new(model.manifest().clone(), Head { titles, ..head.clone() })))
}

/// Returns the correction by all labelled rows, and each row's probabilities from the other folds.
fn correct(
    head: &Head,
    manifest: &ModelManifest,
    dataset: &Dataset,
    report: &mut TrainReport,
    host: &mut dyn TrainHost,
) -> Result<(Correction, HeldOut), NeuralError> {
    let count = dataset.rows.len();
    let labels = label_positions(manifest, dataset);
    if labels.len() != count || labels.iter().any(|label| *label as usize >= manifest.labels.len())
    {
        return Err(NeuralError::training(
            "a labelled row has no code of the titles: add its title",
        ));
    }
    let rows_max = count_rows_max(head);
    if count > rows_max {
        return Err(NeuralError::training(format!(
            "at most {rows_max} rows can correct these titles: give a sample, or leave --from-titles out"
        )));
    }

    let mapped = Dataset { labels: labels.clone(), ..dataset.clone() };
    let corrector = Corrector::new(head, mapped, &[], host)?;
    let correction = corrector.fit(&|_| true)?;
    report.train_rows += count;
    if count < MEASURED_ROWS_MIN {
        host.note(format!(
            "the accuracy is not measured: that needs {MEASURED_ROWS_MIN} labelled rows"
        ));
        return Ok((correction, HeldOut::default()));
    }

    let hashes = dataset.rows.iter().map(|row| row_hash(row, manifest.seed));
    let folds: Vec<usize> = hashes.map(|hash| (hash % FOLDS as u64) as usize).collect();
    let mut scores = vec![Vec::new(); count];
    let mut right_before = 0_u32;
    let mut right_after = 0_u32;
    for fold in 0..FOLDS {
        advance(host, fold, FOLDS)?;
        let of_others = corrector.fit(&|row| folds[row] != fold)?;
        for row in (0..count).filter(|row| folds[*row] == fold) {
            scores[row] = corrector.score(row, Some(&of_others))?;
            right_before +=
                u32::from(highest(&corrector.score(row, None)?) == labels[row] as usize);
            right_after += u32::from(highest(&scores[row]) == labels[row] as usize);
        }
    }

    if right_after < right_before {
        host.note(format!(
            "the titles alone get {right_before} of {count} rows right, and with labels only \
             {right_after}: check the codes, or add more rows"
        ));
    }

    let shares =
        [right_before, right_after].map(|right| format!("{:.4}", f64::from(right) / count as f64));
    report.validation_rows = count;
    report.tables.push(ReportTable::new(
        "Accuracy on the labelled rows, cross-validated",
        &["titles alone", "with labels"],
        vec![shares.to_vec()],
    ));
    Ok((correction, HeldOut { rows: (0..count).collect(), scores }))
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

/// Returns the encoder with windows, unless its import has chosen some. A graph has none.
fn read_in_pieces(embedder: &Embedder) -> Result<Embedder, NeuralError> {
    let native = embedder.native().filter(|encoder| encoder.settings.windows == 1);
    let Some(mut encoder) = native.cloned() else { return Ok(embedder.clone()) };
    encoder.settings.max_tokens = encoder.settings.max_tokens.min(PIECE_TOKENS);
    encoder.settings.windows = PIECES_MAX;
    Embedder::from_files(&encoder.files())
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
