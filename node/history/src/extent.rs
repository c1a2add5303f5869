//! The facts on which all parts of a history must agree: its times, and the reading of its cells.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use verdict_config::cell::DecimalMark;
use verdict_config::{Code, Fault, FieldType, TimestampMs};
use verdict_tables::TableReader;

use crate::spread::Spread;

/// The times and the readings of a history, or of some of its parts.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Extent {
    pub decisions: Spread,
    /// The times of decisions and of labels.
    pub all: Spread,
    /// By a description of the cells.
    pub readings: BTreeMap<String, Reading>,
}

/// A choice that the reader makes from the other cells of a column.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Reading {
    choices: BTreeSet<String>,
    has_effect: bool,
}

impl Extent {
    /// Returns the time at which labels are taken.
    pub fn newest(&self) -> TimestampMs {
        let spans = self.all.span().into_iter().chain(self.decisions.span());
        spans.map(|[_, last]| last).max().unwrap_or(TimestampMs(i64::MIN))
    }

    /// Notes how this part reads a column.
    pub fn note_column(&mut self, table: &TableReader, name: &str, kind: FieldType, is_key: bool) {
        let mut note = |cells: &str, choice: &dyn std::fmt::Debug, has_effect: bool| {
            let reading = self.readings.entry(format!("{cells} in `{name}`")).or_default();
            reading.choices.insert(format!("{choice:?}"));
            reading.has_effect |= has_effect;
        };
        let spelling = table.spelling(name);
        if kind.is_number() {
            note("commas", &(spelling.decimal == Some(DecimalMark::Comma)), true);
            note("durations", &spelling.has_durations, true);
        } else if kind == FieldType::Time {
            let has_order = table.evidence(name).date_order().is_some();
            note("days and months", &spelling.date_order, has_order);
            note("compact times", &spelling.has_compact_times, spelling.steps.is_none());
        } else if is_key {
            let mut evidence = table.evidence(name);
            note("keys such as 1.0", &evidence.key("1.0"), evidence.has_float_keys());
            let is_code = evidence.key("NA").is_some();
            // Beside a longer text, an `NA` of this part shows as a missing key.
            evidence.add("text");
            note("the key NA", &is_code, evidence.has_missing_keys());
        }
    }

    /// Adds a part, and refuses one that reads its cells otherwise than the others.
    pub fn merge(&mut self, other: Self) -> Result<(), Fault> {
        self.decisions.merge(&other.decisions);
        self.all.merge(&other.all);
        for (cells, added) in other.readings {
            let reading = self.readings.entry(cells.clone()).or_default();
            reading.choices.extend(added.choices);
            reading.has_effect |= added.has_effect;
            if reading.has_effect && reading.choices.len() > 1 {
                let message = format!(
                    "the parts of the history read {cells} differently: give the column its type, \
                     or one spelling"
                );
                return Err(Fault::new(Code::InvalidValue, "", message));
            }
        }
        Ok(())
    }
}
