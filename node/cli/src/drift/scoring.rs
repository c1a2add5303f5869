//! A model's view of rows: scores, embeddings, importances and performance.

use std::collections::BTreeSet;

use verdict_config::csv::CsvText;
use verdict_config::model::{
    ColumnKind, ModelColumn, ModelOutput, ModelRow, ModelScores, ModelValue,
};
use verdict_drift::Baseline;
use verdict_drift::files::{CellReader, match_spellings};
use verdict_engines::{Dataset, Lane, Model};
use verdict_stats::random::SeededRandom;
use verdict_training::ModelCard;

use crate::output::Output;

/// The reading of cells for a model.
pub const READER: CellReader = CellReader { has_truth_values: true };
/// The most rows that a small model scores, and that any other model does.
const ROWS_MAX: [usize; 2] = [100_000, 1_000];
/// The most rows that the encoder inside a classifier embeds.
const EMBEDDED_MAX: usize = 256;
const BATCH_ROWS: usize = 32;

/// The outputs for a sample of rows.
#[derive(Default)]
pub struct Scored {
    /// The position of the row of each score, ascending.
    pub positions: Vec<usize>,
    pub scores: Vec<ModelScores>,
    pub embeddings: Vec<Vec<f32>>,
    /// What the model left out.
    pub notes: Vec<String>,
}

/// Returns the cells of a label column.
pub fn labels(table: &CsvText, name: &str, model: Option<&Model>) -> Vec<ModelValue> {
    let column = ModelColumn { name: name.to_owned(), kind: ColumnKind::Category };
    let mut labels = READER.rows(table, &[column]).concat();
    let known = model.iter().flat_map(|model| model.manifest().labels.iter().cloned());
    match_spellings(Vec::from_iter(known.map(ModelValue::Text)).iter(), labels.iter_mut());
    labels
}

pub fn label_name(cell: &ModelValue) -> Option<&String> {
    if let ModelValue::Text(name) = cell { Some(name) } else { None }
}

fn sample(rows: usize, most: usize) -> Vec<usize> {
    let mut positions = SeededRandom::new(0, 0).sample(rows, most);
    positions.sort_unstable();
    positions
}

/// Embeds the first text of some rows with the encoder inside a model, if there is one.
pub fn inner_embeddings(model: &Model, rows: &[ModelRow]) -> Vec<Vec<f32>> {
    let Some(encoder) = model.encoder() else { return Vec::new() };
    let embed = |at: usize| {
        let prepared = model.prepare(&rows[at]).ok()?;
        encoder.embed(model.tokens(&prepared).get(..1)?).ok()?.pop()
    };
    sample(rows.len(), EMBEDDED_MAX).into_iter().filter_map(embed).collect()
}

impl Scored {
    pub fn new(model: &Model, rows: &[ModelRow], output: &Output) -> Self {
        let chosen = sample(rows.len(), ROWS_MAX[usize::from(model.lane() != Lane::Small)]);
        let bar = output.progress(chosen.len() as u64, "running the model");
        let (mut scored, mut errors) = (Self::default(), Vec::new());
        for batch in chosen.chunks(BATCH_ROWS) {
            // One invalid row fails its batch.
            if scored.run(model, rows, batch).is_err() {
                errors.extend(batch.chunks(1).filter_map(|one| scored.run(model, rows, one).err()));
            }
            bar.inc(batch.len() as u64);
        }
        if scored.embeddings.is_empty() {
            scored.embeddings = inner_embeddings(model, rows);
        }
        bar.finish_and_clear();
        if chosen.len() < rows.len() {
            scored.notes.push(format!(
                "the model ran on a random {} of {} rows",
                chosen.len(),
                rows.len()
            ));
        }
        if let Some(first) = errors.first() {
            scored
                .notes
                .push(format!("the model has no output for {} rows ({first})", errors.len()));
        }
        scored
    }

    fn run(&mut self, model: &Model, rows: &[ModelRow], batch: &[usize]) -> Result<(), String> {
        let rows: Vec<ModelRow> = batch.iter().map(|at| rows[*at].clone()).collect();
        for (at, output) in batch.iter().zip(model.outputs(&rows).map_err(|it| it.to_string())?) {
            match output {
                ModelOutput::Embedding(embedding) => self.embeddings.push(embedding.values),
                ModelOutput::Scores(scores) => {
                    self.positions.push(*at);
                    self.scores.push(scores);
                }
            }
        }
        Ok(())
    }

    /// Returns the weight of each column in the explanations of scored rows.
    pub fn importances(&self, model: &Model, rows: &[ModelRow]) -> Vec<(String, f64)> {
        let columns = model.manifest().columns.clone();
        if let [only] = &columns[..] {
            return vec![(only.name.clone(), 1.0)];
        }
        let rows = self.positions.iter().map(|at| rows[*at].clone()).collect();
        ModelCard::importances(
            model,
            &Dataset { columns, rows, ..Dataset::default() },
            &self.scores,
        )
    }

    /// Measures the scored rows that have a label. If that is impossible, it adds a note.
    pub fn performance(&mut self, model: &Model, labels: &[ModelValue]) -> Option<Baseline> {
        let pairs = self.positions.iter().zip(&self.scores);
        let pairs =
            pairs.filter_map(|(at, scores)| Some((label_name(labels.get(*at)?)?, scores.clone())));
        let (truth, scores): (Vec<_>, Vec<_>) = pairs.unzip();
        let names: Vec<String> =
            BTreeSet::from_iter(truth.iter().copied()).into_iter().cloned().collect();
        let known = &model.manifest().labels;
        let unknown =
            truth.iter().filter(|name| !known.is_empty() && !known.contains(name)).count();
        if unknown > 0 {
            self.notes.push(format!(
                "{unknown} rows have a label that the model lacks, and count as wrong"
            ));
        }
        let dataset = Dataset {
            rows: vec![Vec::new(); truth.len()],
            labels: truth
                .iter()
                .map(|name| names.partition_point(|it| it < *name) as u32)
                .collect(),
            label_names: names,
            ..Dataset::default()
        };
        let measured = model.measure(&dataset, &scores);
        let report =
            measured.map_err(|error| self.notes.push(format!("no performance: {error}"))).ok()?;
        Some(Baseline {
            rows: report.n as u64,
            accuracy: Some(report.accuracy),
            macro_f1: Some(report.macro_f1),
            auc: report.auc,
            average_precision: report.average_precision,
            brier: report.brier,
        })
    }
}
