//! The time to maturity, and the start of the rows that a backtest gets.

use verdict_config::TimestampMs;
use verdict_config::time::{DAY_MS, DurationMs, HOUR_MS};

use super::Design;

/// The time to maturity if nothing shows it.
pub const USUAL: DurationMs = DurationMs(7 * DAY_MS);
/// An assumed time is too long if it hides more of the positives. The rows show that labels come sooner.
const HIDDEN_PERCENT_MAX: usize = 30;
/// It is then shortened until it hides this share.
const HIDDEN_PERCENT: usize = 5;
/// Fewer positives show nothing.
const POSITIVES_MIN: usize = 20;
/// Units to which times are rounded.
const UNITS_MS: [i64; 4] = [DAY_MS, HOUR_MS, 60_000, 1_000];

impl Design {
    pub(super) fn set_maturity(&mut self, given: Option<DurationMs>) {
        let positives = self.rows.iter().filter(|row| row.label == Some(true));
        let arrived =
            positives.filter_map(|row| Some(row.arrival.filter(|at| *at <= self.newest)? - row.at));
        let mut delays: Vec<i64> = arrived.collect();
        delays.sort_unstable();
        let measured = delays.get(delays.len().saturating_sub(1) * 99 / 100);
        let measured = measured.map(|ms| DurationMs(((ms - 1) / DAY_MS + 1).min(365) * DAY_MS));
        let wanted = given.or(measured).unwrap_or(USUAL);
        self.mature_after = wanted;
        // A guess may cost fewer rows than a measured time.
        let immature_percent = if given.or(measured).is_some() { 70 } else { 15 };
        let rows = self.rows.iter().rev().filter(|row| row.is_selected && row.label.is_some());
        let Some(row) = rows.clone().nth(rows.count() * immature_percent / 100) else { return };
        let mut room = (self.newest - row.at).max(1_000);
        if given.or(measured).is_none() {
            room = self.room_for_positives(room.min(wanted.0)).unwrap_or(room);
        }
        let source = match measured {
            Some(_) => format!("99 % of the outcomes arrived within {wanted}"),
            None => format!("The files do not say when labels arrive, so {wanted} is assumed"),
        };
        if given.is_some() {
            let text =
                format!("With --mature-after {wanted}, few labels are mature for a training.");
            self.warnings.extend((wanted.0 > room).then_some(text));
        } else if wanted.0 > room {
            let unit = UNITS_MS.into_iter().find(|unit| *unit <= room).unwrap_or(1);
            self.mature_after = DurationMs(room / unit * unit);
            self.warnings.push(format!(
                "{source}. The time to maturity is shortened to {}, to leave rows to train on. If labels \
                 take longer, figures are too good: --mature-after gives the real time.",
                self.mature_after
            ));
        } else if measured.is_none() {
            self.warnings.push(format!("{source}: --mature-after gives the real time."));
        }
    }

    /// Returns a shorter time to maturity, if the assumed one would hide many positives.
    fn room_for_positives(&self, assumed_ms: i64) -> Option<i64> {
        let positives =
            self.rows.iter().rev().filter(|row| row.is_selected && row.label == Some(true));
        let ages: Vec<i64> = positives.map(|row| self.newest - row.at).collect();
        let age = |percent: usize| ages[ages.len() * percent / 100];

        let hides_many = ages.len() >= POSITIVES_MIN && age(HIDDEN_PERCENT_MAX) < assumed_ms;
        hides_many.then(|| age(HIDDEN_PERCENT).max(HOUR_MS).min(assumed_ms))
    }

    /// Returns a round time from which a fifth of the labelled rows, or a little more, is left for a backtest.
    #[must_use]
    pub fn test_from(&self) -> Option<TimestampMs> {
        let count = self.labelled().count();
        let time =
            |percent: usize| Some(self.rows[self.labelled().nth(count * percent / 100)?.0].at);
        let (first, earliest, latest) = (time(0)?, time(70)?, time(80)?);
        let mut round = UNITS_MS.into_iter().map(|unit| latest.div_euclid(unit) * unit);
        round.find(|at| *at >= earliest && *at > first).map(TimestampMs)
    }
}
