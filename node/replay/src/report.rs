//! The report of a replay: what the loop did, and its results beside those of the frozen model.

mod page;
mod tables;

use serde::Serialize;
use verdict_config::TimestampMs;
use verdict_config::definition::{GateResult, LearningDefinition, Outcome};
use verdict_config::time::DAY_MS;
use verdict_history::backtest::{BacktestReport, Compared};
use verdict_labels::fate::Truth;

/// The most events of a timeline. A daily job with its rollout has about ten.
const EVENTS_MAX: usize = 20_000;
/// The most days with results of their own. Later decisions count in the last one.
const DAYS_MAX: usize = 20_000;
/// The fewest frauds on which the two sides can differ by more than chance.
const POSITIVES_MIN: u64 = 20;

/// The result of a replay.
#[derive(Serialize)]
pub struct ReplayReport {
    /// The usual report. Its base is the frozen model, and its draft is the loop.
    #[serde(flatten)]
    pub backtest: BacktestReport,
    learning: LoopReport,
}

/// What the loop did.
#[derive(Serialize)]
pub(crate) struct LoopReport {
    model: String,
    definition: LearningDefinition,
    since: TimestampMs,
    pub imported: u64,
    pub jobs: u64,
    pub promotions: u64,
    pub rollbacks: u64,
    events: Vec<Event>,
    events_left_out: u64,
    total: Comparison,
    /// The champions, each with the decisions until the next one.
    versions: Vec<Champion>,
    days: Vec<Day>,
    /// The reasons not to trust the comparison.
    pub warnings: Vec<String>,
}

/// One line of the timeline.
#[derive(Serialize)]
pub(crate) struct Event {
    pub at: TimestampMs,
    /// `job`, `rollout` or `alert`.
    pub kind: &'static str,
    pub subject: String,
    pub state: String,
    pub reason: String,
    /// The checks and gates of a job that has ended its work.
    pub gates: Vec<GateResult>,
    pub notes: Vec<String>,
}

#[derive(Serialize)]
struct Champion {
    version: String,
    from: TimestampMs,
    thresholds: serde_json::Value,
    results: Comparison,
}

#[derive(Serialize)]
struct Day {
    from: TimestampMs,
    results: Comparison,
}

/// The results of both sides on the same decisions, by all labels of the history.
#[derive(Default, Serialize)]
struct Comparison {
    decisions: u64,
    positives: u64,
    frozen: Results,
    #[serde(rename = "loop")]
    learning: Results,
}

#[derive(Default, Serialize)]
struct Results {
    missed: u64,
    amount_missed: f64,
    /// With the challenges.
    reviews: u64,
    declines: u64,
    /// The declines that are good, or undisputed so far.
    false_declines: u64,
    /// Those of them that are not mature, and may still turn out to be fraud.
    young_declines: u64,
    brier: Option<f64>,
    #[serde(skip)]
    scored: u64,
}

impl Event {
    pub fn new(
        at: TimestampMs,
        kind: &'static str,
        subject: &str,
        state: &str,
        reason: &str,
    ) -> Self {
        Self {
            at,
            kind,
            subject: subject.to_owned(),
            state: state.to_owned(),
            reason: reason.to_owned(),
            gates: Vec::new(),
            notes: Vec::new(),
        }
    }
}

impl LoopReport {
    pub fn new(definition: &LearningDefinition, since: TimestampMs) -> Self {
        Self {
            model: definition.learning.clone(),
            definition: definition.clone(),
            since,
            imported: 0,
            jobs: 0,
            promotions: 0,
            rollbacks: 0,
            events: Vec::new(),
            events_left_out: 0,
            total: Comparison::default(),
            versions: Vec::new(),
            days: Vec::new(),
            warnings: Vec::new(),
        }
    }

    pub fn add_event(&mut self, event: Event) {
        if self.events.len() < EVENTS_MAX {
            self.events.push(event);
        } else {
            self.events_left_out += 1;
        }
    }

    /// Notes the champion, which may be the same as before.
    pub fn set_champion(
        &mut self,
        version: &str,
        thresholds: serde_json::Value,
        from: TimestampMs,
    ) {
        if self.versions.last().is_none_or(|last| last.version != version) {
            let results = Comparison::default();
            self.versions.push(Champion { version: version.to_owned(), from, thresholds, results });
        }
    }

    /// Counts a decision. `stage` is the position of the model's score.
    pub fn add_decision(
        &mut self,
        at: TimestampMs,
        compared: &Compared,
        truth: Truth,
        stage: usize,
    ) {
        let from = TimestampMs(at.0.saturating_sub(at.0.rem_euclid(DAY_MS)));
        if self.days.len() < DAYS_MAX && self.days.last().is_none_or(|day| day.from < from) {
            self.days.push(Day { from, results: Comparison::default() });
        }

        let day = self.days.last_mut().map(|day| &mut day.results);
        let version = self.versions.last_mut().map(|version| &mut version.results);
        for comparison in [Some(&mut self.total), day, version].into_iter().flatten() {
            comparison.add(compared, truth, stage);
        }
    }

    pub fn finish(mut self, mut backtest: BacktestReport) -> ReplayReport {
        if self.total.positives < POSITIVES_MIN {
            let warning = "These are too few frauds for a comparison: train the first model on \
                           earlier rows with `verdict train --until TIME`, and replay from there.";
            self.warnings.push(warning.to_owned());
        }
        if self.events_left_out > 0 {
            backtest.notes.push(format!(
                "The timeline ends after {EVENTS_MAX} events, and leaves out {}.",
                self.events_left_out
            ));
        }

        if backtest.mixes_currencies {
            self.remove_sums();
        }

        // These compare one version with the history, or search a threshold for one version.
        backtest.proof = None;
        backtest.curve.clear();
        backtest.best_threshold = None;
        ReplayReport { backtest, learning: self }
    }

    /// Sets the money to 0, as the backtest does with its own sums over several currencies.
    fn remove_sums(&mut self) {
        let versions = self.versions.iter_mut().map(|version| &mut version.results);
        let days = self.days.iter_mut().map(|day| &mut day.results);
        for comparison in versions.chain(days).chain([&mut self.total]) {
            comparison.frozen.amount_missed = 0.0;
            comparison.learning.amount_missed = 0.0;
        }
    }
}

impl Comparison {
    fn add(&mut self, compared: &Compared, truth: Truth, stage: usize) {
        self.decisions += 1;
        self.positives += u64::from(truth == Truth::Fraud);

        let sides = [(&mut self.frozen, &compared.base), (&mut self.learning, &compared.draft)];
        for (results, decided) in sides {
            if let Some(Ok(decided)) = decided {
                let score = decided.scores.get(stage).copied().flatten();
                results.add(decided.outcome, score, truth, compared.amount.unwrap_or(0.0));
            }
        }
    }
}

impl Results {
    fn add(&mut self, outcome: Outcome, score: Option<f64>, truth: Truth, amount: f64) {
        match outcome {
            Outcome::Approve if truth == Truth::Fraud => {
                self.missed += 1;
                self.amount_missed += amount;
            }
            Outcome::Approve => {}
            Outcome::Challenge | Outcome::Review => self.reviews += 1,
            Outcome::Decline | Outcome::Block => {
                self.declines += 1;
                self.false_declines += u64::from(matches!(truth, Truth::Good | Truth::Undisputed));
                self.young_declines += u64::from(truth == Truth::Undisputed);
            }
        }

        if let Some(score) = score.filter(|_| truth != Truth::Unknowable) {
            let error = (score - f64::from(truth == Truth::Fraud)).powi(2);
            self.scored += 1;
            let mean = self.brier.get_or_insert(0.0);
            *mean += (error - *mean) / self.scored as f64;
        }
    }
}
