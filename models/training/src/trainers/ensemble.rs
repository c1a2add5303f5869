//! Fitting of an ensemble.
//!
//! The training part is divided into folds, and every member scores each fold after learning from
//! the others. These probabilities give the weights. The validation part, which neither members nor
//! weights have seen, selects the method and calibrates the result.

mod members;
mod options;
pub(crate) mod weights;

use std::collections::BTreeSet;

use verdict_config::model::{ColumnKind, ModelManifest};
use verdict_engines::model::ensemble::{Combination, Ensemble, MEMBERS_MAX};
use verdict_engines::model::label_positions;
use verdict_engines::{Dataset, Model, NeuralError};

pub use options::{EnsembleMember, EnsembleMethod, EnsembleOptions};

use super::head::advance;
use super::{
    HeldOut, Network, ReportTable, ScopedHost, Split, TrainHost, TrainOptions, TrainReport, Trained,
};
use crate::split::row_hash;
use members::{Scored, Source};
use weights::ScoredRows;

/// Default of [`EnsembleOptions::folds`].
const FOLDS: usize = 3;
/// Maximum number of probabilities of all members for all rows. They take 8 bytes each.
const PROBABILITIES_MAX: usize = 1 << 29;

/// Rows that a member scores after it has learnt from other rows.
struct Fold {
    learnt: Vec<usize>,
    scored: Vec<usize>,
}

/// Checked inputs of a fit.
pub(super) struct Plan<'a> {
    dataset: &'a Dataset,
    options: &'a TrainOptions,
    pub manifest: ModelManifest,
    sources: Vec<Source>,
    /// Position of the segment column.
    segment: Option<usize>,
    folds: Vec<Fold>,
    validation: Fold,
}

/// Divides rows by their hash. Rows with times are divided into periods instead, and each period
/// but the first is scored after learning from the earlier ones only.
fn divide(dataset: &Dataset, rows: &[usize], count: usize, seed: u64) -> Vec<Fold> {
    let mut times: Vec<f64> =
        rows.iter().filter_map(|row| dataset.times.get(*row).copied()).collect();
    times.sort_by(f64::total_cmp);
    let part_of = |row: &usize| match dataset.times.get(*row) {
        Some(time) => times.partition_point(|other| other < time) * (count + 1) / times.len(),
        None => 1 + (row_hash(&dataset.rows[*row], seed) % count as u64) as usize,
    };
    let parts: Vec<usize> = rows.iter().map(part_of).collect();
    let select = |keep: &dyn Fn(usize) -> bool| {
        rows.iter().zip(&parts).filter(|(_, part)| keep(**part)).map(|(row, _)| *row).collect()
    };
    let folds = (1..=count).map(|fold| Fold {
        learnt: select(&|part| part < fold || (part > fold && times.is_empty())),
        scored: select(&|part| part == fold),
    });
    folds.filter(|fold| !fold.learnt.is_empty() && !fold.scored.is_empty()).collect()
}

fn find_segment(
    dataset: &Dataset,
    options: &EnsembleOptions,
) -> Result<Option<usize>, NeuralError> {
    let Some(name) = &options.segment else { return Ok(None) };
    if options.method.is_some_and(|method| method != EnsembleMethod::BestSingle) {
        let detail =
            "only the method best_single has segments: leave out --segment or --ensemble-method";
        return Err(NeuralError::training(detail));
    }
    let mut columns = dataset.columns.iter();
    let found =
        columns.position(|column| column.name == *name && column.kind == ColumnKind::Category);
    found.map(Some).ok_or_else(|| {
        NeuralError::training(format!(
            "`{name}` is not read as a category: name another column with --segment"
        ))
    })
}

fn refuse_member(member: &EnsembleMember, detail: &str) -> NeuralError {
    NeuralError::training(format!("member `{}` of the ensemble: {detail}", member.name()))
}

impl<'a> Plan<'a> {
    /// Checks the data, the options and every member.
    pub fn new(dataset: &'a Dataset, options: &'a TrainOptions) -> Result<Self, NeuralError> {
        let refuse = |detail: &str| Err(NeuralError::training(detail));
        let members = &options.ensemble.members;
        if !(2..=MEMBERS_MAX).contains(&members.len()) {
            return refuse(&format!(
                "an ensemble has 2 to {MEMBERS_MAX} members: write --ensemble A,B"
            ));
        }
        let folds = options.ensemble.folds.unwrap_or(FOLDS);
        if !(2..=10).contains(&folds) {
            return refuse("--folds is out of its range: give 2 to 10");
        }
        if options.head.outlier_label.is_some() {
            return refuse("--outlier-label is for one head: train it first, and name its folder");
        }
        let mut manifest = super::manifest(dataset, options, Network::Ensemble);
        let mut labels = BTreeSet::from_iter(&dataset.label_names);
        for member in members {
            if let EnsembleMember::Model(model) = member {
                labels.extend(&model.manifest().labels);
            }
        }
        manifest.labels = labels.into_iter().cloned().collect();
        if manifest.labels.len() > 2 {
            manifest.positive_label.clone_from(&options.positive_label);
        }
        let rows_max = PROBABILITIES_MAX / (manifest.labels.len() * members.len());
        if dataset.rows.len() > rows_max {
            return refuse(&format!(
                "this ensemble is fitted on at most {rows_max} rows: give a sample"
            ));
        }
        let segment = find_segment(dataset, &options.ensemble)?;
        let sources = members.iter().enumerate().map(|(position, member)| {
            Source::new(position, dataset, options, &manifest)
                .map_err(|detail| refuse_member(member, &detail))
        });
        let sources = sources.collect::<Result<Vec<_>, _>>()?;
        let Split { train, validation } = Split::new(dataset, options)?;
        let folds = divide(dataset, &train, folds, options.seed);
        if folds.is_empty() {
            return refuse("the data has too few distinct rows or times for folds: add rows");
        }
        let validation = Fold { learnt: train, scored: validation };
        Ok(Self { dataset, options, manifest, sources, segment, folds, validation })
    }

    fn score_members(&self, host: &mut dyn TrainHost) -> Result<Vec<Scored>, NeuralError> {
        for (at, column) in self.dataset.columns.iter().enumerate() {
            if self.segment != Some(at) && !self.sources.iter().any(|s| s.columns().contains(&at)) {
                host.note(format!("no member of the ensemble reads the column `{}`", column.name));
            }
        }
        let members = (1..).zip(&self.options.ensemble.members).zip(&self.sources);
        let scored = members.map(|((number, member), source)| {
            let name = member.name();
            if matches!(source, Source::Copied(..)) {
                host.note(format!(
                    "`{name}` was trained on this file, so its weight and the metrics come from \
                     copies of its network, trained out of fold with default options"
                ));
            }
            let host = &mut ScopedHost::new(host, &format!("member {number} ({name})"));
            source.score(self, host).map_err(|error| match error {
                NeuralError::Training { detail } => refuse_member(member, &detail),
                error => error,
            })
        });
        scored.collect()
    }

    fn join<'s>(&'s self, folds: &[Fold], members: Vec<&'s [f32]>) -> ScoredRows<'s> {
        let truth = label_positions(&self.manifest, self.dataset);
        let rows = folds.iter().flat_map(|fold| &fold.scored);
        let (rows, truth) = rows.map(|row| (&self.dataset.rows[*row], truth[*row])).unzip();
        ScoredRows { rows, truth, labels: self.manifest.labels.len(), members }
    }

    /// Fits the methods that the options allow, and returns the best on validation with its
    /// probabilities.
    fn choose(
        &self,
        fitted_on: &ScoredRows<'_>,
        validation: &ScoredRows<'_>,
        host: &mut dyn TrainHost,
    ) -> Result<(Combination, Vec<f32>, ReportTable), NeuralError> {
        host.stage("fitting the weights");
        let methods =
            match self.options.ensemble.method.or(self.segment.map(|_| EnsembleMethod::BestSingle))
            {
                Some(method) => vec![method],
                // Votes give no graded probabilities. They would win only by luck on few rows.
                None => EnsembleMethod::ALL
                    .into_iter()
                    .filter(|m| *m != EnsembleMethod::Voting)
                    .collect(),
            };
        let mut results = Vec::new();
        for (done, method) in methods.iter().enumerate() {
            advance(host, done, methods.len())?;
            let Some(combination) = fitted_on.fit(*method, self.segment) else { continue };
            results.extend(
                validation.combine(&combination).map(|scores| (*method, combination, scores)),
            );
        }
        let best =
            results.iter().min_by(|a, b| validation.loss(&a.2).total_cmp(&validation.loss(&b.2)));
        let (chosen, combination, scores) = best.cloned().ok_or_else(|| {
            NeuralError::training(
                "the members give no finite probabilities: check each with `verdict eval`",
            )
        })?;
        let rows = results.iter().map(|(method, _, scores)| {
            let result = if *method == chosen { "chosen" } else { "" };
            describe(method.as_str(), validation, scores, result.to_owned())
        });
        let header = ["method", "accuracy", "log loss", "result"];
        Ok((
            combination,
            scores,
            ReportTable::new("Methods on validation", &header, rows.collect()),
        ))
    }
}

fn describe(name: &str, rows: &ScoredRows<'_>, scores: &[f32], last: String) -> Vec<String> {
    let (accuracy, loss) = (rows.accuracy(scores), rows.loss(scores));
    vec![name.to_owned(), format!("{accuracy:.4}"), format!("{loss:.4}"), last]
}

/// Returns a member's weight (the mean over labels), or the segments that it decides.
fn describe_part(combination: &Combination, member: usize, labels: usize) -> String {
    if let Combination::BestSingle { members, otherwise, .. } = combination {
        let own = members.iter().filter(|(_, chosen)| **chosen == member);
        let rest = if members.is_empty() { "all rows" } else { "other rows" };
        let names =
            own.map(|(value, _)| value.as_str()).chain((*otherwise == member).then_some(rest));
        return names.collect::<Vec<_>>().join(", ");
    }
    let sum: f64 = (0..labels).map(|label| combination.influence(member, label, None)).sum();
    format!("{:.3}", sum / labels as f64)
}

/// Fits an ensemble.
pub(super) fn train(
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    let plan = Plan::new(dataset, options)?;
    let scored = plan.score_members(host)?;
    let fitted_on = plan.join(&plan.folds, scored.iter().map(|s| &s.out_of_fold[..]).collect());
    let members = scored.iter().map(|scored| &scored.validation[..]).collect();
    let validation = plan.join(std::slice::from_ref(&plan.validation), members);
    let (combination, scores, methods) = plan.choose(&fitted_on, &validation, host)?;
    let labels = validation.labels;
    let rows = options.ensemble.members.iter().enumerate().map(|(at, member)| {
        describe(
            member.name(),
            &validation,
            validation.members[at],
            describe_part(&combination, at, labels),
        )
    });
    let header = ["member", "accuracy", "log loss", "weight or segments"];
    let report = TrainReport {
        network: plan.manifest.network.clone(),
        train_rows: plan.validation.learnt.len(),
        validation_rows: plan.validation.scored.len(),
        features: scored.len() * labels,
        weights: match combination {
            Combination::Stacking { .. } => (scored.len() + 1) * labels,
            _ => scored.len(),
        },
        tables: vec![ReportTable::new("Members on validation", &header, rows.collect()), methods],
        ..TrainReport::default()
    };
    let members: Vec<_> = scored.into_iter().map(|scored| scored.member).collect();
    let has_distance = members.iter().any(|member| member.model.manifest().ood_threshold.is_some());
    let is_unverified =
        members.iter().any(|member| member.model.manifest().verified == Some(false));
    // If members have learnt a column differently, no definition of a flow fits the ensemble.
    let mut definitions = plan.manifest.definitions.clone();
    for (name, text) in members.iter().flat_map(|member| &member.model.manifest().definitions) {
        let known = definitions.entry(name.clone()).or_insert_with(|| text.clone());
        if known != text {
            *known = format!("{known} or {text}");
        }
    }
    let manifest = ModelManifest {
        definitions,
        ood_threshold: has_distance.then_some(1.0),
        verified: is_unverified.then_some(false),
        ..plan.manifest
    };
    let scores = scores.chunks_exact(labels).map(<[f32]>::to_vec).collect();
    let held_out = HeldOut { rows: plan.validation.scored, scores };
    Ok(Trained::new(Model::new(manifest, Ensemble { members, combination }), report, held_out))
}
