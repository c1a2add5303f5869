//! Model card: the evidence about one model, as data and as one HTML page.
//!
//! A model folder goes to every node and backup, and no erasure reaches it. The serialised card
//! therefore has only figures over groups of rows, and names single rows by their line. The cells
//! of the worst errors exist only in memory, for a page that the user asks for.

mod chart;
mod detection;
mod explanations;
mod html;
mod page;
mod quality;
mod summary;

use serde::{Deserialize, Serialize};
use verdict_config::model::{ModelScores, ModelTask, sha256_hex};
use verdict_engines::folder::{self, ModelFiles};
use verdict_engines::model::risk_ranking;
use verdict_engines::{Dataset, EvaluationReport, Model, NeuralError};
use verdict_stats::ranking::Ranking;

use crate::trainers::{CurvePoint, ReportTable, Trained};
pub use detection::CardCuts;
use detection::Detection;
use explanations::Explanations;
use quality::Quality;

const DATA_FILE: &str = "card.json";
const PAGE_FILE: &str = "card.html";

/// Evidence about a model. The default has none, and its page shows only the manifest.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ModelCard {
    /// Hash of the measured model's files, without the manifest.
    weights_hash: String,
    /// Sentence about the measured rows.
    source: String,
    warnings: Vec<String>,
    metrics: Option<EvaluationReport>,
    quality: Option<Quality>,
    detection: Option<Detection>,
    explanations: Explanations,
    data: Vec<ReportTable>,
    curve: Vec<CurvePoint>,
    training: Vec<ReportTable>,
}

impl ModelCard {
    /// Names of the card's files in a model folder.
    pub const FILES: [&str; 2] = [DATA_FILE, PAGE_FILE];

    /// Returns the mean absolute contribution of columns to the predicted labels of a sample of
    /// rows, largest first. Columns that contribute nothing are absent.
    #[must_use]
    pub fn importances(
        model: &Model,
        dataset: &Dataset,
        outputs: &[ModelScores],
    ) -> Vec<(String, f64)> {
        Explanations::complete(model, dataset, outputs).columns
    }

    /// Creates the card of a training from its validation rows. `warnings` must quote no cells.
    ///
    /// # Errors
    /// [`NeuralError::Training`] if `dataset` is not that of the training.
    pub fn of_training(
        trained: &Trained,
        dataset: &Dataset,
        warnings: &[String],
    ) -> Result<Self, NeuralError> {
        let Trained { model, report, held_out } = trained;
        let mut card = Self {
            weights_hash: weights_hash(model),
            warnings: warnings.to_vec(),
            metrics: report.validation.clone(),
            data: summary::describe(dataset),
            curve: report.curve.clone(),
            training: report.tables.iter().map(without_timings).collect(),
            ..Self::default()
        };
        if held_out.rows.is_empty() {
            card.source = "Measured on the training rows.".to_owned();
            card.explanations = Explanations::new(model, dataset, &[]);
            return Ok(card);
        }
        card.source = format!(
            "Measured on {} validation rows ({}) of {}, before the model learnt from them. These \
             rows also chose the stopping point and the calibration: confirm on new rows.",
            held_out.rows.len(),
            if dataset.times.is_empty() { "chosen by hash" } else { "the latest" },
            dataset.rows.len()
        );
        card.examine(model, &dataset.subset(&held_out.rows), &held_out.outputs())?;
        Ok(card)
    }

    /// Replaces the measurements by those on other rows, and keeps the record of the training.
    /// `outputs` has the model's scores of each row, and `source` names the rows.
    ///
    /// # Errors
    /// Those of [`Model::measure`], if the rows have labels.
    pub fn measured_on(
        mut self,
        model: &Model,
        dataset: &Dataset,
        outputs: &[ModelScores],
        source: &str,
    ) -> Result<Self, NeuralError> {
        self.source = format!("Measured on the {} rows of {source}.", dataset.rows.len());
        if dataset.sha256.is_some() && dataset.sha256 == model.manifest().training_data_sha256 {
            self.warnings.push(
                "the model was trained on these rows, so the figures are too good".to_owned(),
            );
        }
        self.data = summary::describe(dataset);
        self.examine(model, dataset, outputs)?;
        Ok(self)
    }

    /// Replaces the figures on finding the positive label, to add cuts or money.
    pub fn set_detection(&mut self, ranking: &Ranking, cuts: CardCuts) {
        self.detection = Detection::new(ranking, cuts);
    }

    fn examine(
        &mut self,
        model: &Model,
        dataset: &Dataset,
        outputs: &[ModelScores],
    ) -> Result<(), NeuralError> {
        let has_labels = !dataset.labels.is_empty();
        self.metrics = has_labels.then(|| model.measure(dataset, outputs)).transpose()?;
        let classifies = has_labels && model.manifest().task == ModelTask::Classification;
        self.quality = classifies.then(|| Quality::new(model, dataset, outputs));
        let ranking = risk_ranking(model.manifest(), outputs, dataset, &[]);
        self.set_detection(&ranking.unwrap_or_default(), CardCuts::default());
        self.explanations = Explanations::new(model, dataset, outputs);
        Ok(())
    }

    /// Reads the card in the folder of `model`. The card is empty if the folder has none, and has
    /// only a warning if the weights have changed since.
    ///
    /// # Errors
    /// [`NeuralError::Folder`] if `card.json` is corrupted.
    pub fn from_files(files: &ModelFiles, model: &Model) -> Result<Self, NeuralError> {
        if !files.contains_key(DATA_FILE) {
            return Ok(Self::default());
        }
        let card: Self = folder::read_json(files, DATA_FILE)?;
        if card.weights_hash == weights_hash(model) {
            return Ok(card);
        }
        let warning = "the model's files have changed since its training, so the figures of the \
                       training no longer apply";
        Ok(Self { warnings: vec![warning.to_owned()], ..Self::default() })
    }

    /// Returns the card's files for the folder of `model`. They show no cells of single rows.
    #[must_use]
    pub fn to_files(&self, model: &Model) -> ModelFiles {
        let mut card = self.clone();
        for error in card.quality.iter_mut().flat_map(|quality| &mut quality.errors) {
            error.details = None;
        }
        ModelFiles::from([
            (DATA_FILE.to_owned(), serde_json::to_vec(&card).unwrap_or_default()),
            (PAGE_FILE.to_owned(), card.to_html(model).into_bytes()),
        ])
    }

    /// Returns the page. It has no scripts and loads nothing. It shows the cells of the worst
    /// errors, unless the card comes from a folder.
    #[must_use]
    pub fn to_html(&self, model: &Model) -> String {
        page::render(self, model)
    }

    /// Returns the metrics, if the card has measured rows with labels.
    #[must_use]
    pub const fn metrics(&self) -> Option<&EvaluationReport> {
        self.metrics.as_ref()
    }

    /// Returns the warnings, as sentences without a full stop.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }
}

/// Leaves out the manifest, because a new name does not change what was measured. Stored
/// cards have this hash, so its form stays.
fn weights_hash(model: &Model) -> String {
    let mut files = model.to_files();
    files.remove("model.json");
    let line = |(path, bytes): (&String, &Vec<u8>)| format!("{path} {}\n", sha256_hex(bytes));
    sha256_hex(files.iter().map(line).collect::<String>().as_bytes())
}

/// Removes the column `seconds`, so that equal trainings give equal folders.
fn without_timings(table: &ReportTable) -> ReportTable {
    let keep = |cells: &Vec<String>| {
        let named = cells.iter().zip(&table.header);
        named.filter(|(_, name)| *name != "seconds").map(|(cell, _)| cell.clone()).collect()
    };
    ReportTable {
        title: table.title.clone(),
        header: keep(&table.header),
        rows: table.rows.iter().map(keep).collect(),
    }
}
