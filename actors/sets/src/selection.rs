//! The merge of all journals' rows: the newest ones, and one for each unit where the flow says so.
//!
//! The result does not depend on the order in which rows arrive, and the memory is that of one set.

use std::collections::{BTreeMap, HashMap};

use verdict_config::TimestampMs;
use verdict_config::definition::SetQuery;

use crate::left_out::LeftOut;
use crate::pages::DraftRow;

/// The order of rows: time, then id.
pub(super) type RowKey = (TimestampMs, u128);

pub(super) struct Selection {
    rows_max: u64,
    /// The rows, each with its node. Rows of tables have none.
    pub rows: BTreeMap<RowKey, (Option<u16>, DraftRow)>,
    /// The row of each unit; `None` if a unit may have many.
    by_unit: Option<HashMap<u128, RowKey>>,
    pub left_out: BTreeMap<LeftOut, u64>,
    /// The estimated size of the rows in memory.
    pub bytes: usize,
}

impl Selection {
    pub fn new(query: &SetQuery) -> Self {
        Self {
            rows_max: query.data.rows_max,
            rows: BTreeMap::new(),
            by_unit: query.training.one_row_per_unit.then(HashMap::new),
            left_out: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// Returns the time of the oldest row once the set is full. No older row can enter it.
    pub fn full_from(&self) -> Option<TimestampMs> {
        let (oldest, _) = self.rows.first_key_value()?;
        (self.rows.len() as u64 >= self.rows_max).then_some(oldest.0)
    }

    pub fn count(&mut self, reason: LeftOut, decisions: u64) {
        let count = self.left_out.entry(reason).or_default();
        *count = count.saturating_add(decisions);
    }

    pub fn add(&mut self, node: Option<u16>, draft: DraftRow) {
        let key = (draft.row.at, draft.row.decision);
        // A journal that was restored on another node has the same decisions.
        if self.rows.contains_key(&key) {
            return;
        }
        if let Some((unit, by_unit)) = draft.row.unit.zip(self.by_unit.as_ref()) {
            match by_unit.get(&unit).copied() {
                Some(known) if known > key => return self.count(LeftOut::OlderOfUnit, 1),
                Some(known) => self.remove(known, LeftOut::OlderOfUnit),
                None => {}
            }
        }
        if let Some((unit, by_unit)) = draft.row.unit.zip(self.by_unit.as_mut()) {
            by_unit.insert(unit, key);
        }
        self.bytes += draft.bytes();
        self.rows.insert(key, (node, draft));
        if self.rows.len() as u64 > self.rows_max
            && let Some((&oldest, _)) = self.rows.first_key_value()
        {
            self.remove(oldest, LeftOut::BeyondRowsMax);
        }
    }

    pub fn remove(&mut self, key: RowKey, reason: LeftOut) {
        let Some((_, draft)) = self.rows.remove(&key) else { return };
        self.bytes = self.bytes.saturating_sub(draft.bytes());
        if let Some((unit, by_unit)) = draft.row.unit.zip(self.by_unit.as_mut()) {
            by_unit.remove(&unit);
        }
        self.count(reason, 1);
    }
}
