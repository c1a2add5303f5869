//! Search for the best network within a time limit.
//!
//! Every candidate is a complete training with the same rows, split and seed, so the winner equals
//! the model of its own command. Log loss decides, because it uses every probability: on a few
//! hundred validation rows accuracy mostly ties or differs by chance.

pub(super) mod candidates;
mod deadline;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_engines::{Dataset, Model, ModelFiles, NeuralError};

use super::state::{StateReader, StateWriter};
use super::{
    Network, ReportTable, ScopedHost, Store, TrainHost, TrainOptions, Trained, train_with,
};
use candidates::Candidate;
use deadline::{DeadlineHost, Limit};

const TIME_LIMIT: Duration = Duration::from_secs(600);
const CHECKPOINT: &str = "auto";
/// Lowest probability in the log loss, so that one row cannot decide.
const PROBABILITY_MIN: f64 = 1e-7;

/// Result of one candidate.
#[derive(Default, Serialize, Deserialize)]
struct Attempt {
    name: String,
    result: String,
    loss: Option<f64>,
    accuracy: Option<f64>,
    auc: Option<f64>,
    seconds: Option<f64>,
}

/// State of the search beside its best model.
#[derive(Default, Serialize, Deserialize)]
struct Ledger {
    attempts: Vec<Attempt>,
    /// Position of the best attempt.
    winner: usize,
    /// Time spent, including that before an interruption.
    spent: Duration,
    /// Number of epochs of the current candidate, if it had to be shortened.
    shortened: Option<u32>,
}

#[derive(Default)]
struct Search {
    ledger: Ledger,
    best: Option<Trained>,
}

/// Trains the candidates in turn and returns the best, already calibrated.
pub(super) fn train(
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    let limit = options.time_limit.unwrap_or(TIME_LIMIT);
    let candidates = candidates::list(dataset, options);
    let saved = host.load(Store::Checkpoint, CHECKPOINT);
    let mut search = saved.and_then(|bytes| Search::read(&bytes)).unwrap_or_default();
    while let Some(candidate) = candidates.get(search.ledger.attempts.len()) {
        let left = limit.saturating_sub(search.ledger.spent);
        if left.is_zero() && search.best.is_some() {
            let result = "skipped for lack of time".to_owned();
            search.ledger.attempts.push(Attempt {
                name: candidate.name.clone(),
                result,
                ..Attempt::default()
            });
            continue;
        }
        let outcome = search.attempt(candidate.clone(), dataset, left, host);
        host.save(Store::Checkpoint, CHECKPOINT, &search.write());
        outcome?;
    }
    let table = search.ledger.table();
    let mut best = search.best.ok_or_else(|| {
        let attempts = search.ledger.attempts.iter();
        let reasons: Vec<String> =
            attempts.map(|one| format!("{} {}", one.name, one.result)).collect();
        NeuralError::training(format!("no network could be trained: {}", reasons.join("; ")))
    })?;
    best.report.tables.push(table);
    Ok(best)
}

impl Search {
    /// Trains a candidate and records the result, or shortens the candidate for the next call.
    fn attempt(
        &mut self,
        mut candidate: Candidate,
        dataset: &Dataset,
        left: Duration,
        host: &mut dyn TrainHost,
    ) -> Result<(), NeuralError> {
        if let Some(epochs) = self.ledger.shortened {
            candidate.name += &format!(" --epochs {epochs}");
            candidate.options.epochs_max = Some(epochs);
        }
        let limit = match (&self.best, candidate.options.network) {
            (None, Some(Network::Bag)) if self.ledger.shortened.is_none() => Limit::Probe,
            (None, _) => Limit::None,
            (Some(_), Some(Network::Trees | Network::Scorecard)) => Limit::Deadline,
            (Some(_), _) => Limit::Forecast,
        };
        let mut timed = DeadlineHost::new(host, left, limit);
        let outcome = train_with(
            dataset,
            &candidate.options,
            &mut ScopedHost::new(&mut timed, &candidate.name),
        );
        let (spent, epochs) = (timed.spent(), timed.fitting_epochs());
        self.ledger.spent += spent;
        let mut attempt = Attempt {
            name: candidate.name,
            seconds: Some(spent.as_secs_f64()),
            ..Attempt::default()
        };
        attempt.result = match outcome {
            Err(NeuralError::Interrupted) if host.should_stop() => {
                return Err(NeuralError::Interrupted);
            }
            Err(NeuralError::Interrupted) if limit == Limit::Probe => {
                self.ledger.shortened = Some(epochs);
                return Ok(());
            }
            Err(NeuralError::Interrupted) => "started, then skipped for lack of time".to_owned(),
            Err(error) => format!("failed: {error}"),
            Ok(trained) => {
                if self.best.is_none() && spent > left {
                    host.note("the first network alone took longer than --minutes".to_owned());
                }
                self.compare(trained, dataset, &mut attempt);
                "trained".to_owned()
            }
        };
        self.ledger.shortened = None;
        self.ledger.attempts.push(attempt);
        Ok(())
    }

    /// Fills in the figures of an attempt, and keeps its model if it is the best so far.
    fn compare(&mut self, trained: Trained, dataset: &Dataset, attempt: &mut Attempt) {
        let part = dataset.subset(&trained.held_out.rows);
        let truth = verdict_engines::model::label_positions(trained.model.manifest(), &part);
        let losses = trained.held_out.scores.iter().zip(&truth).map(|(scores, label)| {
            let probability = scores.get(*label as usize).copied().map_or(0.0, f64::from);
            probability.max(PROBABILITY_MIN).recip().ln()
        });
        let loss = losses.sum::<f64>() / truth.len() as f64;
        attempt.loss = Some(loss);
        attempt.accuracy = trained.report.validation.as_ref().map(|report| report.accuracy);
        attempt.auc = trained.report.validation.as_ref().and_then(|report| report.auc);
        if self.ledger.attempts.iter().filter_map(|other| other.loss).all(|other| loss < other) {
            (self.ledger.winner, self.best) = (self.ledger.attempts.len(), Some(trained));
        }
    }

    fn write(&self) -> Vec<u8> {
        let mut writer = StateWriter::default();
        writer.json(&self.ledger);
        if let Some(best) = &self.best {
            let files = best.model.to_files();
            writer.json(&(&best.report, &best.held_out, files.keys().collect::<Vec<_>>()));
            files.values().for_each(|bytes| writer.bytes(bytes));
        }
        writer.0
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let mut reader = StateReader(bytes);
        let ledger = reader.json()?;
        if reader.0.is_empty() {
            return Some(Self { ledger, best: None });
        }
        let (report, held_out, names): (_, _, Vec<String>) = reader.json()?;
        let files = names.into_iter().map(|name| Some((name, reader.bytes()?.to_vec())));
        let model = Model::from_files(&files.collect::<Option<ModelFiles>>()?).ok()?;
        Some(Self { ledger, best: Some(Trained::new(model, report, held_out)) })
    }
}

impl Ledger {
    fn table(&self) -> ReportTable {
        let figure = |value: Option<f64>, digits: usize| {
            value.map_or("-".to_owned(), |value| format!("{value:.digits$}"))
        };
        let row = |(index, attempt): (usize, &Attempt)| {
            vec![
                attempt.name.clone(),
                figure(attempt.loss, 4),
                figure(attempt.accuracy, 4),
                figure(attempt.auc, 4),
                figure(attempt.seconds, 1),
                if index == self.winner { "kept".to_owned() } else { attempt.result.clone() },
            ]
        };
        ReportTable::new(
            "Networks tried (the lowest log loss on validation wins)",
            &["network", "log loss", "accuracy", "auc", "seconds", "result"],
            self.attempts.iter().enumerate().map(row).collect(),
        )
    }
}
