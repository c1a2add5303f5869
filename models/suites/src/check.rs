//! A builder of checks.

use verdict_config::definition::{TestCheck, TestStatus};

/// The fewest rows of a measurement, unless the suite names another number.
pub const ROWS_MIN: u32 = 30;
/// The level of intervals, unless the suite names another one.
pub const ALPHA: f64 = 0.05;
/// The longest name or detail, in bytes. Both can quote cells.
const TEXT_BYTES_MAX: usize = 240;

/// The checks of one test, or the reason why it cannot run.
pub type Checks = Result<Vec<Check>, String>;

/// A check whose name lacks that of its test.
pub struct Check(TestCheck);

impl Check {
    fn new(measure: &str, status: TestStatus, rows: usize, value: Option<f64>) -> Self {
        let (name, rows, detail) = (measure.to_owned(), rows as u64, String::new());
        Self(TestCheck { name, status, rows, value, interval: None, p_value: None, detail })
    }

    /// Creates a check without a limit.
    pub fn measured(measure: &str, rows: usize, value: impl Into<Option<f64>>) -> Self {
        Self::new(measure, TestStatus::Info, rows, value.into().filter(|value| value.is_finite()))
    }

    pub fn not_run(measure: &str, reason: &str) -> Self {
        Self::new(measure, TestStatus::NotRun, 0, None).note(reason)
    }

    /// Creates a check of the share of failed rows. `failed` has their positions, from 0.
    pub fn failures(measure: &str, rows: usize, failed: &[usize], share_max: f64) -> Self {
        let share = failed.len() as f64 / rows as f64;
        let check = Self::measured(measure, rows, share).at_most(Some(share_max));
        let first: Vec<String> = failed.iter().take(5).map(|row| (row + 1).to_string()).collect();
        match failed.len() {
            0 => check,
            count => check.note(&format!("{count} failed, first in row {}", first.join(", "))),
        }
    }

    pub fn at_least(self, limit: Option<f64>) -> Self {
        let Some(limit) = limit else { return self };
        let holds = self.0.value.map(|value| value >= limit);
        self.require(holds, &format!("at least {limit}"))
    }

    pub fn at_most(self, limit: Option<f64>) -> Self {
        let Some(limit) = limit else { return self };
        let holds = self.0.value.map(|value| value <= limit);
        self.require(holds, &format!("at most {limit}"))
    }

    /// Judges the check. Without a judgement it has not run.
    pub fn require(mut self, holds: Option<bool>, requirement: &str) -> Self {
        let (status, note) = match holds {
            Some(true) => (TestStatus::Passed, requirement),
            Some(false) => (TestStatus::Failed, requirement),
            None => (TestStatus::NotRun, "the measure is undefined for this model or these rows"),
        };
        self.0.status = status;
        self.note(note)
    }

    pub fn interval(mut self, interval: Option<[f64; 2]>) -> Self {
        self.0.interval = interval.filter(|ends| ends.iter().all(|end| end.is_finite()));
        self
    }

    pub fn p_value(mut self, p_value: Option<f64>) -> Self {
        self.0.p_value = p_value;
        self
    }

    pub fn note(mut self, note: &str) -> Self {
        let separator = if self.0.detail.is_empty() { "" } else { "; " };
        self.0.detail.extend([separator, note]);
        self
    }

    /// Returns whether the check has neither a value nor a judgement.
    pub fn is_empty(&self) -> bool {
        self.0.value.is_none() && self.0.status == TestStatus::Info
    }

    pub fn finish(self, test: &str) -> TestCheck {
        let tidy = |text: &str| {
            text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, " ")
        };
        let dot = if self.0.name.is_empty() { "" } else { "." };
        let name = tidy(&format!("{test}{dot}{}", self.0.name));
        TestCheck { name, detail: tidy(&self.0.detail), ..self.0 }
    }
}

/// Checks that a measurement has enough rows.
pub fn require_rows(rows: usize, rows_min: Option<u32>) -> Result<(), String> {
    let needed = rows_min.unwrap_or(ROWS_MIN).max(1);
    if rows < needed as usize {
        return Err(format!("there are {rows} rows, and the test needs {needed}: add rows"));
    }
    Ok(())
}
