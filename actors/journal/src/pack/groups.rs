//! The summary that counts read in place of a segment's rows: the totals of like rows in each hour.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::time::HOUR_MS;

use crate::columns::{Columns, Row, Tag};

/// Groups keep their reasons and tags while they have this many rows on average, or are few.
const ROWS_OF_A_GROUP_MIN: usize = 16;
const FEW_GROUPS: usize = 64;

/// What the rows of a group share.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Key {
    hour: i64,
    flow: u16,
    outcome: u8,
    test: bool,
    /// How many of the names are reasons.
    reasons: u16,
    names: Vec<u16>,
}

#[derive(Serialize, Deserialize)]
pub struct Total {
    pub count: u64,
    amount: i64,
    pub first_ms: i64,
    pub last_ms: i64,
}

#[derive(Serialize, Deserialize)]
pub struct Groups {
    /// Whether groups have all reasons and tags. Otherwise they have only the tags that every count reads.
    pub has_names: bool,
    totals: BTreeMap<Key, Total>,
}

impl Groups {
    /// Groups the rows of a segment. Returns `None` if that saves little, or a sum could overflow.
    pub fn of(columns: &Columns) -> Option<Self> {
        let mut amounts = columns.rows.iter().map(|row| row.amount.unsigned_abs());
        amounts.try_fold(0, i64::checked_add_unsigned)?;
        Self::collect(columns, true).or_else(|| Self::collect(columns, false))
    }

    fn collect(columns: &Columns, has_names: bool) -> Option<Self> {
        let mut groups = Self { has_names, totals: BTreeMap::new() };
        for row in &columns.rows {
            let empty = Total { count: 0, amount: 0, first_ms: row.at_ms, last_ms: row.at_ms };
            let key = groups.key_of(columns, row);
            let total = groups.totals.entry(key).or_insert(empty);
            total.count += 1;
            total.amount += row.amount;
            total.first_ms = total.first_ms.min(row.at_ms);
            total.last_ms = total.last_ms.max(row.at_ms);
            if groups.totals.len() > FEW_GROUPS.max(columns.rows.len() / ROWS_OF_A_GROUP_MIN) {
                return None;
            }
        }
        Some(groups)
    }

    fn key_of(&self, columns: &Columns, row: &Row) -> Key {
        let all = columns.names_of(row);
        let (reasons, names) = if self.has_names {
            (row.reasons, all.to_vec())
        } else {
            let is_counted = |number: &u16| {
                columns.names.get(usize::from(*number)).is_some_and(|name| Tag::is_counted(name))
            };
            (0, all.iter().copied().filter(is_counted).collect())
        };
        let hour = row.at_ms.div_euclid(HOUR_MS);
        Key { hour, flow: row.flow, outcome: row.outcome, test: row.test, reasons, names }
    }

    /// Returns the flow and the total of each group.
    pub fn totals(&self) -> impl Iterator<Item = (u16, &Total)> {
        self.totals.iter().map(|(key, total)| (key.flow, total))
    }

    /// Returns a row and a count for each group, less some rows of the segment. The offset of such a
    /// row is the position of its count, and its id is 0.
    pub fn without(mut self, singles: &Columns) -> (Columns, Vec<u64>) {
        for row in &singles.rows {
            let key = self.key_of(singles, row);
            if let Some(total) = self.totals.get_mut(&key) {
                total.count = total.count.saturating_sub(1);
                total.amount = total.amount.saturating_sub(row.amount);
            }
        }
        let mut columns = Columns { names: singles.names.clone(), ..Columns::default() };
        let mut counts = Vec::new();
        for (key, total) in self.totals.into_iter().filter(|(_, total)| total.count > 0) {
            columns.rows.push(Row {
                at_ms: total.first_ms,
                offset: counts.len() as u32,
                reasons_start: columns.reasons.len() as u32,
                flow: key.flow,
                reasons: key.reasons,
                outcome: key.outcome,
                test: key.test,
                tags: (key.names.len() as u16).saturating_sub(key.reasons),
                amount: total.amount,
                // The row has its facts.
                mark: 1,
                ..Row::default()
            });
            columns.reasons.extend(key.names);
            counts.push(total.count);
        }
        (columns, counts)
    }
}
