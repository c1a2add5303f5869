//! The times and the ids of a file's rows, as every reader of a history takes them.

use verdict_config::{Code, Fault, TimestampMs};
use verdict_tables::{Progress, Row, TableReader};

use crate::column::{Column, exact_key_of, key_of};
use crate::spread::Spread;
use crate::{ProblemKind, Problems, report};

/// The columns that have the time, and the id, unless an option names another.
pub const TIME_COLUMNS: [&str; 4] = ["as_of", "at", "time", "timestamp"];
/// See [`TIME_COLUMNS`].
pub const ID_COLUMNS: [&str; 3] = ["request_id", "id", "decision_id"];
/// Rows that may correct a time in any file. In a larger one, a fifth of the rows may.
const NEW_TIMES_MAX: usize = 10;

/// A row with an id, in 16 bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Named {
    id: [u16; 5],
    line: u32,
    /// A checksum.
    time: u16,
}

/// What only the whole file shows about a row.
pub struct Chronicle {
    pub(crate) time: Column,
    /// The ascending lines of the rows that later ones replace, and of those in a second hour.
    replaced: Vec<u32>,
    second_hours: Vec<u32>,
    /// The lines of the rows that repeat an earlier id.
    repeats: Vec<u32>,
    pub(crate) spread: Spread,
    /// The fault of the first time that cannot be read.
    pub(crate) unreadable: Option<Fault>,
    /// Whether rows with one id are versions of one decision.
    pub has_ids: bool,
    /// The rows that are not used as they are.
    pub problems: Problems,
}

impl Chronicle {
    /// Reads a table, passes each row with its time to `each`, and rewinds.
    ///
    /// # Errors
    /// A column is absent, or the file cannot be read again.
    pub fn read(
        table: &mut TableReader,
        time: &str,
        id: Option<&str>,
        progress: Progress<'_>,
        each: &mut dyn FnMut(&Row, TimestampMs),
    ) -> Result<Self, Fault> {
        if table.rows() >= u64::from(u32::MAX) {
            let message = format!("one run reads fewer than {} rows: use verdict.spark", u32::MAX);
            return Err(Fault::new(Code::LimitExceeded, "", message).at(table.name(), 1, 1));
        }
        let named = id.map(|id| Column::require(table, id, "the ids")).transpose()?;
        // In an export, two decisions may have one request id.
        let own = Column::find(table, "decision_id").filter(|_| id == Some("request_id"));
        let mut all = Self {
            time: Column::require(table, time, "the times")?,
            replaced: Vec::new(),
            second_hours: Vec::new(),
            repeats: Vec::new(),
            spread: Spread::default(),
            unreadable: None,
            has_ids: named.is_some() && own.is_none(),
            problems: Problems::default(),
        };
        let id = own.or(named);
        let (mut rows, mut before) = (Vec::new(), TimestampMs(i64::MIN));
        table.rewind()?;
        for done in 0..u64::from(u32::MAX) {
            let Some(row) = table.read() else { break };
            report(progress, done, table.rows());
            // The caller meets a faulty row again.
            let Ok(row) = row else { continue };
            let Some(at) = all.note_time(table, &row, before) else { continue };
            before = at;
            each(&row, at);
            let hash = match &id {
                Some(id) => id.id(&row).map(exact_key_of),
                None => Some(key_of(&row.cells.iter().collect::<Vec<_>>().join("\0"))),
            };
            if let Some(hash) = hash {
                let id = std::array::from_fn(|part| (hash >> (16 * part)) as u16);
                rows.push(Named { id, line: row.line, time: (at.0 % 65_521) as u16 });
            }
        }
        if all.problems.0.contains_key(&ProblemKind::OutOfOrder) {
            all.second_hours.clear();
        }
        all.find_repeats(rows, table, id.as_ref());
        table.rewind().map(|()| all)
    }

    fn note_time(
        &mut self,
        table: &TableReader,
        row: &Row,
        before: TimestampMs,
    ) -> Option<TimestampMs> {
        let fault = |message| self.time.fault(table, row, Code::InvalidValue, message);
        let read = self.time.time(row);
        let mut at =
            read.map_err(|reason| self.unreadable.get_or_insert_with(|| fault(reason))).ok()?;
        let later = self.time.spelling.later_time(self.time.text(row)?);
        if let Some(later) = later.filter(|later| *later > at) {
            self.problems
                .add(ProblemKind::RepeatedHour, || fault(format!("it is {at} or {later}")));
            if at < before && before <= later {
                self.second_hours.push(row.line);
                at = later;
            }
        }
        if at < before {
            self.problems.add(ProblemKind::OutOfOrder, || fault(format!("{at} follows {before}")));
        }
        self.spread.add(at);
        Some(at)
    }

    fn find_repeats(&mut self, mut rows: Vec<Named>, table: &TableReader, id: Option<&Column>) {
        rows.sort_unstable();
        let mut pairs: Vec<&[Named]> = rows.windows(2).filter(|it| it[0].id == it[1].id).collect();
        pairs.sort_unstable_by_key(|pair| pair[0].line);
        let new_times = pairs.iter().filter(|pair| pair[0].time != pair[1].time).count();
        let are_ids = new_times <= NEW_TIMES_MAX.max(rows.len() / 5);
        self.has_ids &= are_ids;
        let (kind, column, what) = match id {
            Some(id) if are_ids => (ProblemKind::RepeatedId, id.name.as_str(), "id"),
            Some(id) => (ProblemKind::SharedId, id.name.as_str(), "id"),
            None => (ProblemKind::EqualRow, "", "cells"),
        };
        for pair in pairs {
            let message = || format!("line {} has the same {what}", pair[1].line);
            let fault = || Fault::new(Code::DuplicateName, column, message());
            self.problems.add(kind, || fault().at(table.name(), pair[0].line, 1));
            self.replaced.extend((kind == ProblemKind::RepeatedId).then_some(pair[0].line));
            self.repeats.extend((kind == ProblemKind::RepeatedId).then_some(pair[1].line));
        }
    }

    /// Lets the first row of each id count in place of the last, because the others are its line items.
    pub fn keep_first_rows(&mut self) {
        let Some(problem) = self.problems.0.remove(&ProblemKind::RepeatedId) else { return };
        self.problems.0.insert(ProblemKind::LineItem, problem);
        self.replaced = std::mem::take(&mut self.repeats);
        self.replaced.sort_unstable();
    }

    /// Reads each time of an hour that occurs twice as the first one, whatever the order of the rows.
    pub(crate) fn keep_first_hours(&mut self) {
        self.second_hours.clear();
    }

    /// Returns whether a later row replaces the row of a line.
    #[must_use]
    pub fn is_replaced(&self, line: u32) -> bool {
        self.replaced.binary_search(&line).is_ok()
    }

    /// Returns the time of the row of a line.
    ///
    /// # Errors
    /// The cell is no time.
    pub fn time_at(&self, line: u32, cell: &str) -> Result<TimestampMs, String> {
        let spelling = &self.time.spelling;
        let second = self.second_hours.binary_search(&line).ok();
        second.and_then(|_| spelling.later_time(cell)).map_or_else(|| spelling.time(cell), Ok)
    }

    pub(crate) fn time_of(&self, row: &Row) -> Result<TimestampMs, String> {
        self.time_at(row.line, self.time.text(row).ok_or("the row has no time")?)
    }
}
