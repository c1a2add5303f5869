//! The columns with the time of a row: a date, perhaps with a time of day and a zone beside it.

use verdict_config::cell::{DateOrder, split_name};
use verdict_tables::Reading;

use super::{DISPUTE_WORDS, Sample};
use crate::TIME_COLUMNS;
use crate::names::{has_word, is_among};

/// Words that do not say which event a time belongs to.
const PLAIN_WORDS: &str =
    "date time timestamp datetime ts at on utc created creation datum uhrzeit fecha hora heure";
const DECISION_WORDS: &str = "transaction trans tx txn payment purchase order charge event";
const OUTCOME_WORDS: &str = "dispute disputed chargeback record case filing reported received";

/// Returns whether a name has only plain words, and those of some events.
fn is_time_of(name: &str, events: &str) -> bool {
    split_name(name).iter().all(|word| is_among(word, PLAIN_WORDS) || is_among(word, events))
}

fn is_clock(cell: &str) -> bool {
    cell.split_once(':').is_some_and(|(hour, _)| hour.parse::<u8>().is_ok_and(|hour| hour < 24))
}

impl Sample<'_> {
    /// Returns the columns that have a time in most rows.
    pub(super) fn time_columns(&self) -> Vec<&str> {
        let mut names = self.names();
        names.retain(|name| {
            let spelling = self.table.spelling(name);
            let may_be_number = has_word(name, PLAIN_WORDS);
            let is_time = |cell: &str| {
                (may_be_number || cell.parse::<f64>().is_err())
                    && (spelling.time(cell).is_ok() || spelling.has_two_dates(cell))
            };
            self.cells(name).len() * 2 > self.rows.len() && self.are_most(name, &is_time)
        });
        names
    }

    /// Returns `None` if several columns are equally likely.
    pub(super) fn find_decision_time(&self) -> Option<String> {
        let usual = self.table.find_name(&TIME_COLUMNS);
        if let Some(usual) = usual.filter(|name| !self.are_most(name, &is_clock)) {
            return Some(usual.to_owned());
        }

        let times = self.time_columns();
        let named = times.iter().find(|name| is_time_of(name, DECISION_WORDS));
        named.or(times.first().filter(|_| times.len() == 1)).map(|name| (*name).to_owned())
    }

    /// A file of disputes often has the time of the payment too, so that of the dispute goes first.
    pub(super) fn find_outcome_time(&self, of_decisions: &[String]) -> Option<String> {
        let times = self.time_columns();
        let find = |passes: &dyn Fn(&str) -> bool| times.iter().copied().find(|name| passes(name));

        let found = find(&|name| has_word(name, OUTCOME_WORDS) && is_time_of(name, OUTCOME_WORDS))
            .or_else(|| self.table.find_name(&[of_decisions.first()?.as_str()]))
            .or_else(|| find(&|name| is_time_of(name, "")))
            .or_else(|| find(&|_| times.len() == 1));
        found.map(str::to_owned)
    }

    /// Returns the columns with the reason and the time of a dispute, if the payments have them.
    pub(super) fn find_disputes(&self) -> Option<[String; 2]> {
        let mut names = self.names();
        names.retain(|name| has_word(name, DISPUTE_WORDS));

        let reason = names.iter().find(|name| has_word(name, "reason"))?;
        let time = names
            .iter()
            .find(|name| has_word(name, PLAIN_WORDS) && is_time_of(name, DISPUTE_WORDS))?;
        Some([reason, time].map(|name| (*name).to_owned()))
    }

    /// Adds the time of day and the zone to a date. Returns a warning for a column that does not fit.
    pub(super) fn complete_time(&self, time: &mut Vec<String>) -> Option<String> {
        let [date] = &time.clone()[..] else { return None };
        let position = self.table.header().find_column(date)?;
        let names = self.names();

        if self.are_most(date, &|cell| !cell.contains(':') || cell.contains("00:00:00")) {
            let events = format!("{DECISION_WORDS} {}", split_name(date).join(" "));
            let named = names.iter().filter(|name| is_time_of(name, &events));
            let mut clocks = names.get(position + 1).into_iter().chain(named);
            let clock = clocks.find(|name| self.are_most(name, &is_clock))?;
            if !self.add_part(time, clock) {
                return Some(format!(
                    "{clock:?} is not read as the time of day, because it does not fit {date:?}."
                ));
            }
        }

        // A zone elsewhere in the row may be that of the customer.
        let zone = names.get(self.table.header().find_column(time.last()?)? + 1)?;
        let events = format!("zone timezone tz zeitzone {}", split_name(date).join(" "));
        let is_zone = has_word(zone, "timezone tz zeitzone") && is_time_of(zone, &events);
        let lacks_zone = time.len() > 1 || self.table.evidence(date).lacks_zone;
        let is_needed = lacks_zone && self.table.spelling(date).zone.is_none();
        (is_zone && is_needed && !self.add_part(time, zone)).then(|| {
            format!("The column {zone:?} is not read, so times count as UTC: give its zone with --time-zone.")
        })
    }

    /// Adds a column to the parts of a time, if nearly all rows can then be read.
    fn add_part(&self, time: &mut Vec<String>, part: &str) -> bool {
        let names = time.iter().map(String::as_str).chain([part]);
        let columns = names.filter_map(|name| self.table.header().find_column(name)).collect();
        let reading = Reading { columns, ..Reading::default() };

        let mut spelling = self.table.spelling(&time[0]);
        spelling.date_order.get_or_insert(DateOrder::DayFirst);
        let invalid =
            self.rows.iter().filter(|row| spelling.time(&reading.text(&row.cells)).is_err());

        let fits = invalid.count() * 20 <= self.rows.len();
        time.extend(fits.then(|| part.to_owned()));
        fits
    }
}
