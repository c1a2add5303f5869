//! Periods with a broken input or with missing labels.
//!
//! A period that reaches the present holds the job, and one that has ended is left out. Every job
//! finds the periods again in its own set, so the cluster stores nothing about them.

mod feed;
mod inputs;
mod rhythm;
mod shape;
mod shortfall;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use verdict_config::TimestampMs;
use verdict_config::definition::{GateResult, INPUTS_CHECK, LABEL_FEED_CHECK};
use verdict_config::model::ModelManifest;
use verdict_config::time::DAY_MS;

use crate::pace;
use crate::report::result;
use crate::set::{SetRow, TrainingSet};

/// A change that nobody repairs within this time counts as intended.
const HOLD_MS_MAX: i64 = 14 * DAY_MS;
/// The most periods that one check names.
const NAMED_MAX: usize = 4;
/// The checks that more labels make pass.
const COUNTING_CHECKS: [&str; 3] = ["labels", "class_labels", "split"];

/// A span of decisions with one problem.
struct Period {
    /// The problem. It names no value of a row, because it is also the text of an alert.
    problem: String,
    since: TimestampMs,
    state: State,
}

impl Period {
    /// Returns whether it leaves out all rows that another period does.
    fn covers(&self, other: &Self) -> bool {
        let (State::Repaired(until), State::Repaired(other_until)) = (self.state, other.state)
        else {
            return false;
        };
        self.since <= other.since && other_until <= until
    }
}

#[derive(Clone, Copy)]
enum State {
    /// It reaches the newest rows.
    Open,
    /// It ended at this time.
    Repaired(TimestampMs),
    /// It has lasted so long that it is the new normal.
    Lasting,
}

/// A set after the checks for bad data.
pub struct Screened<'a> {
    /// The set without the periods that have ended.
    pub set: Cow<'a, TrainingSet>,
    /// The results, from which the leader takes the time of the next job.
    pub checks: Vec<GateResult>,
    /// The reasons to hold the job.
    pub holds: Vec<String>,
    pub notes: Vec<String>,
    /// The failed check for a period that has just ended, in case the other rows are too few.
    recent_repair: Option<GateResult>,
}

/// Checks the inputs and the labels. With `is_released`, an operator has accepted open periods.
pub fn screen<'a>(
    set: &'a TrainingSet,
    champion: &ModelManifest,
    is_released: bool,
) -> Screened<'a> {
    let query = &set.manifest.query;
    let positive = query.label.as_ref().and_then(|label| label.positive.as_deref());
    let risk = positive.filter(|_| query.stage.is_some());
    let mut screened = Screened::unchecked(set);

    let broken = inputs::find(set, champion, risk);
    screened.apply(INPUTS_CHECK, "No input is broken now.", &broken, is_released);

    // The scores of a broken input predict nothing.
    if let Some(risk) = risk.filter(|_| screened.holds.is_empty()) {
        let gaps = feed::find(&screened.set, set, risk);
        screened.apply(LABEL_FEED_CHECK, "No label feed has stopped.", &gaps, is_released);
    }

    screened.checks.push(pace::describe(set, positive));
    screened
}

impl<'a> Screened<'a> {
    /// Returns the set as it is.
    pub const fn unchecked(set: &'a TrainingSet) -> Self {
        Self {
            set: Cow::Borrowed(set),
            checks: Vec::new(),
            holds: Vec::new(),
            notes: Vec::new(),
            recent_repair: None,
        }
    }

    /// Returns a further hold if the set has too few labels right after a repair, and marks it in the
    /// job's checks. Without a schedule, no job would follow a rejection.
    pub fn wait_for_labels(&self, checks: &mut [GateResult]) -> Option<String> {
        let lacks_labels = checks
            .iter()
            .any(|check| !check.passed && COUNTING_CHECKS.contains(&check.name.as_str()));
        let waiting =
            self.recent_repair.as_ref().filter(|_| lacks_labels && self.holds.is_empty())?;

        checks.iter_mut().find(|check| check.name == waiting.name)?.clone_from(waiting);
        Some(waiting.detail.clone())
    }

    fn apply(&mut self, check: &str, all_clear: &str, periods: &[Period], is_released: bool) {
        let mut open = Vec::new();
        for Period { problem, since, state } in periods {
            let sentence = format!("Since about {since}, {problem}.");
            match *state {
                State::Open if is_released => {
                    self.notes.push(format!("An operator has accepted this: {sentence}"));
                }
                State::Open => open.push(sentence),
                State::Lasting => {
                    self.notes.push(format!("{sentence} The change lasts, so the job learns it."));
                }
                State::Repaired(until) => {
                    let rows = self.leave_out(*since, until);
                    let count = if rows > 0 { rows.to_string() } else { "The".to_owned() };
                    self.notes.push(format!(
                        "{count} rows from {since} to {until} are left out: {problem}."
                    ));

                    let query = &self.set.manifest.query;
                    let mature_ms = until.0.saturating_add(query.mature_after_ms());
                    if !is_released && query.as_of.0.saturating_sub(mature_ms) < HOLD_MS_MAX {
                        let detail = format!(
                            "Until {until}, {problem}. The other rows have too few labels so far."
                        );
                        self.recent_repair = Some(result(check, false, detail));
                    }
                }
            }
        }

        if open.is_empty() {
            self.checks.push(result(check, true, all_clear));
            return;
        }
        if open.len() > NAMED_MAX {
            let more = open.drain(NAMED_MAX..).count();
            open.push(format!("{more} more inputs are broken."));
        }

        let detail = open.join(" ");
        self.holds.push(format!(
            "{detail} After the repair the job goes on by itself, without that period. If the data \
             is right, release the job."
        ));
        self.checks.push(result(check, false, detail));
    }

    /// Removes the rows of a period, and returns their number.
    fn leave_out(&mut self, since: TimestampMs, until: TimestampMs) -> usize {
        let set = self.set.to_mut();
        let before = set.rows.len() + set.unlabelled.len();

        let is_outside = |row: &SetRow| row.at < since || row.at > until;
        set.rows.retain(is_outside);
        set.unlabelled.retain(is_outside);
        before - set.rows.len() - set.unlabelled.len()
    }
}
