//! Training on a sample of the negatives, each of which stands for several.
//!
//! The model learns from the sample as it is, and its odds are then divided by the weight. That
//! works for every network, and no single negative gets a large pull on the loss.

use std::collections::BTreeMap;

use clap::Args;
use verdict_config::csv::CsvText;
use verdict_config::{Code, Fault};
use verdict_engines::dataset::ROWS_MAX;
use verdict_engines::{Dataset, NeuralError};
use verdict_history_files::NegativeSample;
use verdict_stats::calibration::Calibration;
use verdict_tables::TableReader;
use verdict_training::{HeldOut, Network, TrainOptions, Trained};

use crate::Failure;

/// The limit of a class weight.
const SCORECARD_WEIGHT_MAX: f64 = 1e3;

/// The options of the sample.
#[derive(Debug, Args)]
pub struct SampleArgs {
    /// Most rows in memory. Beyond them all positives stay, and a weighted sample of the negatives.
    #[arg(long, default_value_t = ROWS_MAX, value_name = "N", help_heading = "Data and network")]
    #[arg(value_parser = clap::value_parser!(u64).range(100..))]
    rows_max: u64,
    /// For verdict.spark: the number of negatives that each one of the part stands for.
    #[arg(long, hide = true, requires = "part", value_parser = parse_weight)]
    pub(super) negative_weight: Option<f64>,
}

fn parse_weight(text: &str) -> Result<f64, &'static str> {
    let weight = text.parse().ok().filter(|weight| (1.0..=1e9).contains(weight));
    weight.ok_or("write a number from 1 to 1e9")
}

impl SampleArgs {
    pub(super) const fn begin(&self, seed: u64) -> NegativeSample {
        NegativeSample { rows_max: self.rows_max, seed, share: 1.0 }
    }
}

/// The label whose rows are a sample, and the number of rows that each stands for.
pub(super) struct Sampled {
    pub label: String,
    pub weight: f64,
}

/// Reads a table. If it has too many rows and two labels, the commoner label is sampled.
pub(super) fn read_table(
    mut reader: TableReader,
    label: Option<&str>,
    sample: NegativeSample,
) -> Result<(CsvText, Option<Sampled>), Failure> {
    if reader.rows() <= sample.rows_max {
        return Ok((reader.read_all(sample.rows_max)?, None));
    }
    let (table, sampled) = sample_table(&mut reader, label, sample).map_err(|fault| vec![fault])?;
    Ok((table, Some(sampled)))
}

fn sample_table(
    reader: &mut TableReader,
    label: Option<&str>,
    mut sample: NegativeSample,
) -> Result<(CsvText, Sampled), Fault> {
    let message = format!(
        "a training holds at most {} rows (--rows-max), and samples only by a --label with two \
         values and no empty cell: raise it, or give fewer rows",
        sample.rows_max
    );
    let refusal = Fault::new(Code::LimitExceeded, "", message).at(reader.name(), 1, 1);
    let Some(column) = label.and_then(|name| reader.header().find_column(name)) else {
        return Err(refusal);
    };
    let mut lines: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    while let Some(row) = reader.read().transpose()?.filter(|_| lines.len() <= 2) {
        let label = row.cells.get(column).unwrap_or_default().trim();
        lines.entry(label.to_owned()).or_default().push(row.line);
    }
    let has_two = lines.len() == 2;
    let commoner = lines.into_iter().max_by_key(|(_, lines)| lines.len());
    let (label, mut kept) = commoner.filter(|_| has_two).ok_or(refusal)?;
    let negatives = kept.len() as u64;
    let positives = reader.rows().saturating_sub(negatives);
    while positives + kept.len() as u64 > sample.rows_max {
        sample.shrink(positives)?;
        kept.retain(|line| sample.keeps(*line));
    }
    let mut table = reader.empty_table();
    reader.rewind()?;
    while let Some(row) = reader.read().transpose()? {
        if row.cells.get(column).unwrap_or_default().trim() != label || sample.keeps(row.line) {
            table.rows.push(&row.cells);
        }
    }
    Ok((table, Sampled { label, weight: negatives as f64 / kept.len().max(1) as f64 }))
}

impl Sampled {
    /// Returns the note for the user and the card.
    pub(super) fn describe(&self) -> String {
        let Self { label, weight } = self;
        format!(
            "the rows with the label `{label}` are a sample, and each has the weight {weight:.2}. \
             Probabilities and levels hold for all rows, and the validation measures the same \
             share of both labels"
        )
    }

    /// Refuses a training that cannot use the weight.
    pub(super) fn prepare(
        &self,
        dataset: &Dataset,
        options: &mut TrainOptions,
    ) -> Result<(), Failure> {
        // Each of these can take its odds from elsewhere than the shares of the labels.
        let has_own_odds = options.balanced
            || options.teacher.is_some()
            || !options.ensemble.members.is_empty()
            || options.network == Some(Network::IsolationForest);
        if has_own_odds || !dataset.label_names.contains(&self.label) {
            return Err(Failure::new(
                "there are more rows than --rows-max, and a sample of the negatives needs two labels, \
                 and no --balanced, --teacher, --ensemble or forest: raise it, or give fewer rows",
            ));
        }
        if options.network == Some(Network::Scorecard) {
            if self.weight > SCORECARD_WEIGHT_MAX {
                return Err(Failure::new(format!(
                    "a scorecard needs one in {SCORECARD_WEIGHT_MAX} negatives: raise --rows-max"
                )));
            }
            // The points alone must determine the odds, so the loss takes the weight.
            *options.class_weights.entry(self.label.clone()).or_insert(1.0) *= self.weight as f32;
        }
        Ok(())
    }

    /// Moves the probabilities from the sample to all rows.
    pub(super) fn correct(&self, mut trained: Trained, options: &TrainOptions) -> Trained {
        if options.network == Some(Network::Scorecard) {
            return trained;
        }
        // A calibration maps the log-odds of the second label.
        let is_first = trained.model.manifest().labels.first() == Some(&self.label);
        let shift = if is_first { -self.weight.ln() } else { self.weight.ln() };
        let line =
            |slope, intercept: f64| Calibration::Platt { slope, intercept: intercept + shift };
        let calibration = match trained.model.calibration() {
            Calibration::Identity => line(1.0, 0.0),
            Calibration::Temperature { temperature } => line(1.0 / temperature, 0.0),
            Calibration::Platt { slope, intercept } => line(*slope, *intercept),
            Calibration::Isotonic { points } => Calibration::Isotonic {
                points: points.iter().map(|[from, to]| [*from, to + shift]).collect(),
            },
        };
        trained.model = trained.model.with_calibration(calibration);
        trained.held_out.scores.iter_mut().for_each(|scores| line(1.0, 0.0).apply(scores));
        trained
    }

    /// Returns the rows with the same share of the positives, and measures the model on them. The
    /// card and the reference for drift have no weights, and must describe real traffic.
    pub(super) fn thin(
        &self,
        dataset: &Dataset,
        trained: &mut Trained,
    ) -> Result<Dataset, NeuralError> {
        let all = &trained.held_out;
        let scores: BTreeMap<usize, _> = all.rows.iter().copied().zip(&all.scores).collect();
        let mut kept = Vec::new();
        let mut held_out = HeldOut { rows: Vec::new(), scores: Vec::new() };
        // The positives that are still to be skipped, in training and in validation.
        let mut skips = [0.0; 2];
        for (row, label) in dataset.labels.iter().enumerate() {
            let scores = scores.get(&row).copied();
            if dataset.label_names[*label as usize] != self.label {
                let skip = &mut skips[usize::from(scores.is_some())];
                *skip -= 1.0;
                if *skip >= 0.0 {
                    continue;
                }
                *skip += self.weight;
            }
            if let Some(scores) = scores {
                held_out.rows.push(kept.len());
                held_out.scores.push(scores.clone());
            }
            kept.push(row);
        }
        let thinned = dataset.subset(&kept);
        let validation = thinned.subset(&held_out.rows);
        let report = trained.model.measure(&validation, &held_out.outputs())?;
        let metrics = report.metrics().into_iter().map(|(name, value)| (name.to_owned(), value));
        trained.model.manifest_mut().metrics = metrics.collect();
        trained.report.validation = Some(report);
        trained.held_out = held_out;
        Ok(thinned)
    }
}
