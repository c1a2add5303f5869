//! Training of a head over a frozen encoder.
//!
//! The encoder reads each text once. The members learn from the training part, and the validation
//! part gives the weights of their pool and the out-of-distribution threshold. Then the members
//! learn again from all rows.

mod background;
mod centroids;
pub(crate) mod correction;
mod embeddings;
mod network;
mod pooling;
mod references;
mod svm;
pub(crate) mod titles;

use std::sync::Arc;

use verdict_config::model::{ColumnKind, ModelManifest};
use verdict_engines::engine::head::{
    DenseLayer, Embedder, Head, Members, OUTPUTS_MAX, Outputs, SCORED_AT_ONCE, Sample, SampleSpace,
    TEXTS_MAX,
};
use verdict_engines::features::{FeatureOptions, FeatureSpace};
use verdict_engines::levels::{self, Level};
use verdict_engines::{Dataset, Model, NeuralError};

use super::{
    CurvePoint, HeldOut, Network, Progress, ReportTable, ScopedHost, Split, TrainHost,
    TrainOptions, TrainReport, Trained, label_weights,
};
use embeddings::Embeddings;
use pooling::Validation;

const FEATURES: FeatureOptions =
    FeatureOptions { documents_min: 1, ngrams_max: 1 << 18, bins_max: 8 };
/// Default of [`HeadOptions::in_scope_share`], as for the bag networks.
const IN_SCOPE_SHARE: f64 = 0.99;
/// Maximum memory for the rows of a training in bytes.
const ROW_BYTES_MAX: f64 = 8e9;

/// Options of a head over a frozen encoder.
#[derive(Debug, Clone, Default)]
pub struct HeadOptions {
    /// The encoder. The other options need it.
    pub encoder: Option<Embedder>,
    /// Whether the encoder is trained too.
    pub fine_tune: bool,
    /// Whether the model starts from titles of the labels. One title a label is enough.
    pub from_titles: bool,
    /// The titles, if the rows of the training are labelled texts. Otherwise those rows are the titles.
    pub titles: Option<Arc<Dataset>>,
    /// Whether the nearest training rows vote. The model then contains their texts.
    pub neighbours: bool,
    /// Levels above the labels, in any order.
    pub levels: Vec<Level>,
    /// Label of rows that are examples of what is out of scope. It is no label of the model.
    pub outlier_label: Option<String>,
    /// Share of the rows in scope that stay within the out-of-distribution threshold, 0.8 to 1;
    /// 0.99 if `None`.
    pub in_scope_share: Option<f64>,
}

impl HeadOptions {
    /// Returns the first option beside the encoder that is set.
    pub(super) fn first_given(&self) -> Option<&'static str> {
        let given = [
            ("--fine-tune", self.fine_tune),
            ("--from-titles", self.from_titles),
            ("--neighbours", self.neighbours),
            ("--level", !self.levels.is_empty()),
            ("--outlier-label", self.outlier_label.is_some()),
            ("--in-scope-share", self.in_scope_share.is_some()),
        ];
        given.into_iter().find_map(|(name, is_given)| is_given.then_some(name))
    }
}

/// Checked inputs of a training.
pub(super) struct Plan<'a> {
    dataset: &'a Dataset,
    options: &'a TrainOptions,
    pub encoder: &'a Embedder,
    pub manifest: ModelManifest,
    outputs: Outputs,
    /// Position of each row's label in the manifest; `None` for rows that are out of scope.
    labels: Vec<Option<u32>>,
}

/// Rows as the members learn from them. The lists have one entry per row.
struct Examples<'a> {
    options: &'a TrainOptions,
    space: &'a SampleSpace,
    outputs: &'a Outputs,
    /// Positions in the data set.
    rows: &'a [usize],
    samples: Vec<Sample>,
    labels: Vec<Option<u32>>,
    /// The true outputs.
    targets: Vec<Vec<usize>>,
    weights: Vec<f32>,
}

/// Returns the rows in scope without the outlier label, and the label of every row among them.
fn remove_outliers(
    dataset: &Dataset,
    options: &TrainOptions,
) -> Result<(Dataset, Vec<Option<u32>>), NeuralError> {
    let Some(name) = &options.head.outlier_label else {
        return Ok((dataset.clone(), dataset.labels.iter().copied().map(Some).collect()));
    };
    let Some(outlier) = dataset.label_names.iter().position(|label| label == name) else {
        let detail =
            format!("no row has the label `{name}`: correct --outlier-label, or leave it out");
        return Err(NeuralError::training(detail));
    };
    if dataset.label_names.len() < 3 || options.positive_label.as_ref() == Some(name) {
        return Err(NeuralError::training(format!(
            "`{name}` marks rows that are out of scope, so the model needs two other labels and \
             another positive label: add rows, or leave --outlier-label out"
        )));
    }
    let shift = |label: u32| {
        (label as usize != outlier).then(|| label - u32::from(label as usize > outlier))
    };
    let labels: Vec<Option<u32>> = dataset.labels.iter().copied().map(shift).collect();
    let mut in_scope = dataset.filter(|row, _| labels[row].is_some());
    in_scope.label_names.remove(outlier);
    in_scope.labels = labels.iter().flatten().copied().collect();
    Ok((in_scope, labels))
}

impl<'a> Plan<'a> {
    /// Checks the data and the options of a head.
    pub fn new(dataset: &'a Dataset, options: &'a TrainOptions) -> Result<Self, NeuralError> {
        let refuse = |detail: &str| Err(NeuralError::training(detail));
        let Some(encoder) = &options.head.encoder else {
            return refuse("a head needs an encoder: name its folder with --encoder");
        };
        let texts = dataset.columns.iter().filter(|column| column.kind == ColumnKind::Text).count();
        if !(1..=TEXTS_MAX).contains(&texts) {
            return refuse(&format!(
                "the data has {texts} text columns for the encoder: name 1 to {TEXTS_MAX} with --text"
            ));
        }
        if options.head.in_scope_share.is_some_and(|share| !(0.8..=1.0).contains(&share)) {
            return refuse("--in-scope-share is out of its range: give 0.8 to 1");
        }
        let (in_scope, labels) = remove_outliers(dataset, options)?;
        let manifest = super::manifest(&in_scope, options, Network::EncoderHead);
        let levels = levels::resolve(&options.head.levels, &manifest.labels);
        let outputs = Outputs {
            labels: manifest.labels.len(),
            levels: levels.map_err(NeuralError::training)?,
            has_outliers: options.head.outlier_label.is_some(),
        };
        if outputs.count() > OUTPUTS_MAX {
            return refuse("the levels have too many groups: leave one out");
        }
        // A row has its mean pools twice. A validation row has the scores of all members twice.
        let row_bytes = (32 * texts * encoder.width()) as f64
            + (48 * outputs.count()) as f64 * options.validation_share;
        let rows_max = (ROW_BYTES_MAX / row_bytes) as usize;
        if dataset.rows.len() > rows_max {
            return refuse(&format!(
                "this head learns from at most {rows_max} rows: give a sample"
            ));
        }
        Ok(Self { dataset, options, encoder, manifest, outputs, labels })
    }

    fn examples<'e>(
        &'e self,
        rows: &'e [usize],
        space: &'e SampleSpace,
        embeddings: &Embeddings,
    ) -> Examples<'e> {
        let Self { dataset, options, outputs, .. } = self;
        let sample = |row: &usize| {
            space.join(space.encode(&dataset.rows[*row]), &embeddings.pools(dataset, *row))
        };
        let weights = label_weights(dataset, rows, options);
        Examples {
            options,
            space,
            outputs,
            rows,
            samples: rows.iter().map(sample).collect(),
            labels: rows.iter().map(|row| self.labels[*row]).collect(),
            targets: rows.iter().map(|row| outputs.targets(self.labels[*row])).collect(),
            weights: rows.iter().map(|row| weights[dataset.labels[*row] as usize]).collect(),
        }
    }

    /// Trains all members on `rows`. The validation rows only give the network's learning curve.
    fn fit_members(
        &self,
        rows: &[usize],
        validation: Option<&[usize]>,
        embeddings: &Embeddings,
        host: &mut dyn TrainHost,
    ) -> Result<(Members, Vec<CurvePoint>), NeuralError> {
        host.stage("n-gram SVM");
        let cells: Vec<_> = rows.iter().map(|row| &self.dataset.rows[*row]).collect();
        let features = FeatureSpace::fit(&self.dataset.columns, &cells, FEATURES);
        let space = SampleSpace::new(features, self.encoder);
        let examples = self.examples(rows, &space, embeddings);
        let (ngram_svm, _) = svm::fit(&examples, 0, host)?;
        host.stage("joined SVM");
        let (joined_ngrams, weights) = svm::fit(&examples, space.embedding_width(), host)?;
        let joined_embedding = DenseLayer::new(weights, vec![0.0; self.outputs.count()])?;
        host.stage("centroids");
        let (centre, centroids) = centroids::fit(&examples, host)?;
        host.stage("network");
        let validation = validation.map(|rows| self.examples(rows, &space, embeddings));
        let ([hidden, output], curve) = network::fit(&examples, validation.as_ref(), host)?;
        let (references, neighbours) = references::select(&examples, self.dataset, host)?;
        let outputs = self.outputs.clone();
        let members = Members {
            space,
            outputs,
            ngram_svm,
            joined_ngrams,
            joined_embedding,
            hidden,
            output,
            centre,
            centroids,
            references,
            neighbours,
        };
        Ok((members, curve))
    }

    fn score_validation(
        &self,
        rows: &[usize],
        members: &Members,
        embeddings: &Embeddings,
        host: &mut dyn TrainHost,
    ) -> Result<Validation, NeuralError> {
        host.stage("pooling");
        let mut validation = Validation::default();
        for chunk in rows.chunks(SCORED_AT_ONCE) {
            advance(host, validation.rows.len(), rows.len())?;
            let examples = self.examples(chunk, &members.space, embeddings);
            for (scores, label) in
                members.score(&examples.samples, None)?.into_iter().zip(examples.labels)
            {
                validation.labels.extend(label);
                match label {
                    Some(_) => validation.rows.push(scores),
                    None => validation.outliers.push(scores),
                }
            }
        }
        Ok(validation)
    }
}

/// Trains a head.
pub(super) fn train(
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    let plan = Plan::new(dataset, options)?;
    let split = Split::new(dataset, options)?;
    let is_in_scope = |row: &usize| plan.labels[*row].is_some();
    let rows: Vec<usize> = split.validation.iter().copied().filter(is_in_scope).collect();
    if rows.is_empty() || !split.train.iter().any(is_in_scope) {
        let detail = "too few rows are in scope for training and validation: add rows";
        return Err(NeuralError::training(detail));
    }
    let kept = options.head.in_scope_share.unwrap_or(IN_SCOPE_SHARE);
    if kept < 1.0 && (rows.len() + 1) as f64 * kept > rows.len() as f64 {
        host.note(format!(
            "with {0} validation rows, about one in {0} ordinary rows will count as out of \
             distribution: add rows, or raise --validation-share",
            rows.len()
        ));
    }
    let embeddings = Embeddings::new(dataset, plan.encoder, host)?;
    let (mut members, curve) =
        plan.fit_members(&split.train, Some(&split.validation), &embeddings, host)?;
    let validation = plan.score_validation(&split.validation, &members, &embeddings, host)?;
    let outputs = &plan.outputs;
    let (pool, pool_table) = validation.fit_pool(members.count(), outputs);
    let novelty = validation.fit_novelty(&pool, outputs);
    let (threshold, threshold_table) =
        validation.fit_threshold(kept, |row| novelty.distance(pool.novelty_signals(row, outputs)));
    let scores = validation.rows.into_iter().map(|row| pool.combine(&row, outputs)).collect();
    if options.refit {
        let all: Vec<usize> = (0..dataset.rows.len()).collect();
        let host = &mut ScopedHost::new(host, "all rows");
        (members, _) = plan.fit_members(&all, None, &embeddings, host)?;
    }
    let counts = [embeddings.computed, embeddings.count() - embeddings.computed];
    let counts = vec![counts.map(|count| count.to_string()).to_vec()];
    let cache_table = ReportTable::new("Texts", &["embedded", "from the cache"], counts);
    let report = TrainReport {
        network: plan.manifest.network.clone(),
        train_rows: split.train.len(),
        validation_rows: split.validation.len(),
        features: members.space.features.len() + members.space.pools_width(),
        weights: members.count_weights(),
        best_epoch: curve.len() as u32,
        curve,
        tables: vec![cache_table, pool_table, threshold_table],
        ..TrainReport::default()
    };
    let outlier_label = options.head.outlier_label.clone();
    let head = Head {
        encoder: plan.encoder.clone(),
        members: members.into(),
        pool,
        novelty,
        outlier_label,
        titles: None,
    };
    let manifest = ModelManifest { ood_threshold: Some(threshold), ..plan.manifest };
    Ok(Trained::new(Model::new(manifest, head), report, HeldOut { rows, scores }))
}

/// Reports the progress of a stage, and ends the training if the host asks for it.
pub(crate) fn advance(
    host: &mut dyn TrainHost,
    done: usize,
    total: usize,
) -> Result<(), NeuralError> {
    host.progress(Progress { step: done as u64, steps_max: total as u64, ..Progress::default() });
    if host.should_stop() { Err(NeuralError::Interrupted) } else { Ok(()) }
}

/// Returns the `count` features with the largest absolute weights, in any order.
fn keep_largest(mut entries: Vec<(u32, f32)>, count: usize) -> Vec<(u32, f32)> {
    if count < entries.len() {
        entries.select_nth_unstable_by(count, |left, right| {
            right.1.abs().total_cmp(&left.1.abs()).then(left.0.cmp(&right.0))
        });
        entries.truncate(count);
    }
    entries.shrink_to_fit();
    entries
}
