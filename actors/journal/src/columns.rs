//! Searchable columns of a segment: one row per record, with flows and reasons as numbers.

use std::collections::HashMap;

use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_experiments::event::UnitId;

use super::policy::{Marks, Policy};
use super::query::{Hit, IMPORT_PREFIX, Rank};
use super::{DecisionId, head::RecordHead};

/// Number of a name that did not fit into the segment's list of names.
const UNLISTED: u16 = u16::MAX;
/// Maximum searchable reasons per record.
const REASONS_MAX: usize = 256;
/// Maximum rules and models of a record that are searchable. A response lists fewer.
const TAGS_MAX: usize = 4_096;
/// Clients choose the currencies. From this number on, the names are left to flows, reasons and rules.
const CURRENCY_NUMBER_MAX: u16 = UNLISTED / 2;
/// The first tag of a record whose unit is erased.
pub const ERASED_TAG: &str = "\0erased";

/// Searchable data of one record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Row {
    pub id: u128,
    pub at_ms: i64,
    /// Hash of flow and request id, or the [`import_key`]; 0 if there is no request id.
    pub request: u128,
    /// Hash of the request's body.
    pub body: u128,
    pub offset: u32,
    pub reasons_start: u32,
    pub flow: u16,
    pub reasons: u16,
    pub outcome: u8,
    pub test: bool,
    /// The number of tags, which follow the reasons.
    pub tags: u16,
    pub score: Option<i32>,
    /// The money in parts of [`crate::AMOUNT_SCALE`]; 0 without any.
    pub amount: i64,
    /// The [`Policy::mark`] of its facts; 0 while it has none.
    pub mark: u32,
}

/// What searches find of a record beyond its head.
#[derive(Debug, Default)]
pub struct Facts {
    pub tags: Vec<String>,
    pub terms: Vec<u64>,
    pub score: Option<i32>,
    pub amount: i64,
    pub unit: Option<UnitId>,
}

/// A fact that many records share. It is stored like a reason, under a name that no reason has.
#[derive(Debug, Clone, Copy)]
pub enum Tag {
    Rule,
    Model,
    Revision,
    Currency,
    ShadowOutcome,
    Imported,
}

impl Tag {
    pub fn name(self, value: &str) -> String {
        let mut name = String::with_capacity(2 + value.len());
        name.extend(['\0', char::from(b'0' + self as u8)]);
        name + value
    }

    pub fn value(self, name: &str) -> Option<&str> {
        name.strip_prefix('\0')?.strip_prefix(char::from(b'0' + self as u8))
    }

    /// Returns whether every count reads a tag, so that even a coarse summary must keep it.
    pub fn is_counted(name: &str) -> bool {
        let counted = [Self::Currency, Self::ShadowOutcome, Self::Imported];
        name == ERASED_TAG || counted.iter().any(|tag| tag.value(name).is_some())
    }

    pub fn is_tag(name: &str) -> bool {
        name.starts_with('\0')
    }
}

/// What a term stands for. A term is a fact that few records share: 54 bits of a hash, and its kind.
#[derive(Debug, Clone, Copy)]
pub enum TermKind {
    Request,
    Open,
    Sensitive,
    Unit,
}

impl TermKind {
    pub const fn is_of(self, term: u64) -> bool {
        term & 3 == self as u64
    }
}

pub const fn term(hash: u128, kind: TermKind) -> u64 {
    (hash as u64) >> 10 << 2 | kind as u64
}

/// Compares terms without their kinds, because a field may become sensitive.
pub const fn is_same_term(left: u64, right: u64) -> bool {
    left >> 2 == right >> 2
}

/// Returns the key of an imported event in the index of requests: the part of its record's id that
/// is a keyed hash of the client's id. It is less than any hash of a request.
pub const fn import_key(id: u128) -> u128 {
    id & u64::MAX as u128
}

/// Returns a record's key in the index of requests, and the hash of its body.
pub fn request_of(head: &RecordHead<'_>) -> Option<(u128, u128)> {
    head.request.or_else(|| head.flow.starts_with(IMPORT_PREFIX).then(|| (import_key(head.id), 0)))
}

/// Rows in file order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Columns {
    pub rows: Vec<Row>,
    /// Reasons and tags as numbers, one run per row.
    pub reasons: Vec<u16>,
    /// Names of flows and reasons, by number.
    pub names: Vec<String>,
    /// Terms with the offsets of their records. A compacted segment looks them up on the disk.
    pub terms: Vec<(u64, u32)>,
}

/// Numbers of names, needed while a segment is written.
#[derive(Debug, Default)]
pub struct Numbers(HashMap<String, u16>);

impl Numbers {
    pub fn of(columns: &Columns) -> Self {
        Self(columns.names.iter().cloned().zip(0..).collect())
    }
}

impl Columns {
    pub fn push(&mut self, numbers: &mut Numbers, head: &RecordHead<'_>, offset: u32) {
        let reasons_start = u32::try_from(self.reasons.len()).unwrap_or(u32::MAX);
        let flow = self.number(numbers, &head.flow);
        for reason in head.reasons.iter().take(REASONS_MAX) {
            let number = self.number(numbers, reason);
            self.reasons.push(number);
        }
        let (request, body) = request_of(head).unwrap_or_default();
        self.terms.extend((request != 0).then(|| (term(request, TermKind::Request), offset)));
        self.rows.push(Row {
            id: head.id,
            at_ms: head.at_ms,
            request,
            body,
            offset,
            reasons_start,
            flow,
            reasons: u16::try_from(head.reasons.len().min(REASONS_MAX)).unwrap_or(0),
            outcome: outcome_number(head.outcome),
            test: head.test,
            tags: 0,
            score: None,
            amount: 0,
            mark: 0,
        });
    }

    /// Returns the offsets of the rows that lack the facts of a policy.
    pub fn stale_offsets(&self, policy: &Policy) -> Vec<u32> {
        let (mut marks, mut stale) = (Marks::new(policy), Vec::new());
        for run in self.rows.chunk_by(|left, right| left.flow == right.flow) {
            let mark = marks.of(run[0].flow, &self.names);
            stale.extend(run.iter().filter(|row| row.mark != mark).map(|row| row.offset));
        }
        stale
    }

    /// Sets the facts of the rows at some offsets.
    pub fn set_facts(
        &mut self,
        numbers: &mut Numbers,
        facts: impl IntoIterator<Item = (u32, Facts)>,
        marks: &mut Marks<'_>,
    ) {
        for (offset, Facts { mut tags, terms, score, amount, .. }) in facts {
            let found = match self.rows.last() {
                Some(last) if last.offset == offset => Ok(self.rows.len() - 1),
                _ => self.rows.binary_search_by_key(&offset, |row| row.offset),
            };
            let Ok(at) = found else { continue };
            let mut row = Row { score, amount, ..self.rows[at] };
            if self.is_erased(&row) && tags.first().is_none_or(|tag| tag != ERASED_TAG) {
                tags.insert(0, ERASED_TAG.to_owned());
            }
            // Only an erasure or another currency field changes the tags, so few runs become unused.
            if self.lacks_tags(&row, &tags) {
                let start = row.reasons_start as usize;
                row.tags = 0;
                row.reasons_start = u32::try_from(self.reasons.len()).unwrap_or(u32::MAX);
                self.reasons.extend_from_within(start..start + usize::from(row.reasons));
                for tag in tags.iter().take(TAGS_MAX) {
                    let number = self.number(numbers, tag);
                    self.reasons.push(number);
                    row.tags += 1;
                }
            }
            row.mark = marks.of(row.flow, &self.names);
            self.rows[at] = row;
            self.terms.extend(terms.into_iter().map(|term| (term, offset)));
        }
    }

    fn lacks_tags(&self, row: &Row, tags: &[String]) -> bool {
        let mut known = self.names_of(row).iter().skip(usize::from(row.reasons));
        let mut next_name = || self.names.get(usize::from(*known.next()?));
        tags.iter().take(TAGS_MAX).any(|tag| next_name() != Some(tag))
    }

    pub fn forget_facts(&mut self) {
        self.rows.iter_mut().for_each(|row| row.mark = 0);
        self.terms.retain(|(term, _)| TermKind::Request.is_of(*term));
    }

    fn number(&mut self, numbers: &mut Numbers, name: &str) -> u16 {
        if let Some(number) = numbers.0.get(name) {
            return *number;
        }
        let number = u16::try_from(self.names.len()).unwrap_or(UNLISTED);
        if number >= CURRENCY_NUMBER_MAX && Tag::Currency.value(name).is_some() {
            return UNLISTED;
        }
        if number < UNLISTED {
            self.names.push(name.to_owned());
            numbers.0.insert(name.to_owned(), number);
        }
        number
    }

    pub fn number_of(&self, name: &str) -> Option<u16> {
        let place = self.names.iter().position(|known| known == name)?;
        u16::try_from(place).ok()
    }

    pub fn name(&self, number: u16) -> String {
        self.names.get(usize::from(number)).cloned().unwrap_or_default()
    }

    pub fn row_at(&self, offset: u32) -> Option<&Row> {
        self.rows.get(self.rows.binary_search_by_key(&offset, |row| row.offset).ok()?)
    }

    /// Returns the reasons and the tags of a row.
    pub fn names_of(&self, row: &Row) -> &[u16] {
        let start = row.reasons_start as usize;
        let count = usize::from(row.reasons) + usize::from(row.tags);
        self.reasons.get(start..start + count).unwrap_or_default()
    }

    pub fn is_erased(&self, row: &Row) -> bool {
        let first_tag = self.names_of(row).get(usize::from(row.reasons));
        first_tag.and_then(|it| self.names.get(usize::from(*it))).is_some_and(|it| it == ERASED_TAG)
    }

    fn reasons_of(&self, row: &Row) -> &[u16] {
        let start = row.reasons_start as usize;
        self.reasons.get(start..start + usize::from(row.reasons)).unwrap_or_default()
    }

    pub fn hit(&self, row: &Row, rank: Rank) -> Hit {
        Hit {
            rank,
            id: DecisionId(row.id),
            at: TimestampMs(row.at_ms),
            flow: self.name(row.flow),
            outcome: outcome_of(row.outcome),
            reasons: self.reasons_of(row).iter().map(|number| self.name(*number)).collect(),
            test: row.test,
        }
    }
}

pub fn outcome_number(outcome: Outcome) -> u8 {
    let place = Outcome::ALL.iter().position(|known| *known == outcome);
    place.and_then(|place| u8::try_from(place).ok()).unwrap_or(u8::MAX)
}

pub fn outcome_of(number: u8) -> Outcome {
    Outcome::ALL.get(usize::from(number)).copied().unwrap_or(Outcome::Review)
}
