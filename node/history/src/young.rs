//! The weights of rows whose labels are not mature. They show the newest fraud, but only a part of it.

use verdict_config::definition::LabelValue;
use verdict_experiments::label::LabelState;
use verdict_labels::delays::{Arrival, Delays};

use crate::{History, HistoryRow};

/// Without times of labels, the youngest rows need so many positives to show that they are labelled.
const POSITIVES_MIN: f64 = 5.0;
/// They also need this share of the mature rows' rate of positives.
const RATE_SHARE_MIN: f64 = 0.7;

#[derive(Default, Clone, Copy)]
struct Tally {
    rows: f64,
    positives: f64,
}

impl Tally {
    fn add(&mut self, is_positive: bool) {
        self.rows += 1.0;
        self.positives += f64::from(is_positive);
    }

    fn is_as_labelled_as(self, mature: Self) -> bool {
        let expected = self.rows * mature.positives / mature.rows;
        self.positives >= POSITIVES_MIN && self.positives >= RATE_SHARE_MIN * expected
    }
}

/// What the rows of a history show about the arrival of their labels.
#[derive(Default)]
pub(crate) struct Arrivals {
    timed: Vec<Arrival>,
    mature: Tally,
    /// The rows in the first and in the second half of the time to maturity.
    young: [Tally; 2],
}

impl Arrivals {
    /// Takes a row into account, and returns whether it is positive so far.
    pub fn add(&mut self, row: &HistoryRow, history: &History) -> bool {
        let Some(past) = &row.past else { return false };
        let age_ms = history.newest.0.saturating_sub(past.as_of.0);
        let fate = row.facts.fate();
        let arrival = past.labels.iter().find(|(value, _)| *value == LabelValue::Positive);

        if history.has_arrivals() {
            if let Some((_, at)) = arrival.filter(|(_, at)| fate.is_loss() && *at <= history.newest)
            {
                self.timed.push(Arrival { delay_ms: at.0.saturating_sub(past.as_of.0), age_ms });
            }
            return fate.label() == Some(LabelValue::Positive);
        }

        match row.label {
            LabelState::Immature => self.young[half_of(age_ms, history)].add(arrival.is_some()),
            LabelState::Known(_) | LabelState::Unknown => self.mature.add(arrival.is_some()),
        }
        arrival.is_some()
    }

    /// Returns the weight of a negative at each time, or `None` if no row of that time can be used.
    pub fn weights(&self, times: &[f64], history: &History) -> Vec<Option<f64>> {
        let delays = Delays::fit(&self.timed, history.definition.mature_after_ms());

        // If the youngest rows have their labels, older ones have them too.
        let is_labelled = |half: usize| {
            self.young[..=half].iter().any(|rows| rows.is_as_labelled_as(self.mature))
        };
        let weight = |at: &f64| {
            let age_ms = history.newest.0.checked_sub(*at as i64).filter(|age_ms| *age_ms >= 0)?;
            if is_labelled(half_of(age_ms, history)) {
                Some(1.0)
            } else {
                delays.silent_weight(age_ms)
            }
        };
        times.iter().map(weight).collect()
    }
}

fn half_of(age_ms: i64, history: &History) -> usize {
    usize::from(age_ms > history.definition.mature_after_ms() / 2)
}
