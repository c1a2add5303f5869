//! The ids by which a file of outcomes names a node's records.
//!
//! A node tells `7.0` from `7`, but a spreadsheet may write one for the other. So an outcome names
//! the record with exactly its id, and only without such a record does its id get the clean-up.

use std::collections::HashSet;

use verdict_config::Fault;
use verdict_config::cell::without_point_zero;
use verdict_tables::{Row, TableReader};

use crate::column::{Column, exact_key_of};

/// The keys of the outcomes' ids that a record has, and that the clean-up would change.
#[derive(Default)]
pub struct RecordedIds(HashSet<u128>);

impl RecordedIds {
    /// Compares the columns of ids of both tables. The caller rewinds the tables.
    pub fn find(
        outcomes: &mut TableReader,
        outcome_id: &Column,
        decisions: &mut TableReader,
        decision_id: &Column,
    ) -> Result<Self, Fault> {
        let mut found = Self::default();
        if !decisions.is_recorded() {
            return Ok(found);
        }

        let mut unusual = HashSet::new();
        outcomes.rewind()?;
        while let Some(row) = outcomes.read().transpose()? {
            let exact = outcome_id.exact_text(&row);
            if exact != outcome_id.value(&row).map(without_point_zero) {
                unusual.extend(exact.map(exact_key_of));
            }
        }

        decisions.rewind()?;
        while !unusual.is_empty() {
            let Some(row) = decisions.read().transpose()? else { break };
            let key = decision_id.id(&row).map(exact_key_of);
            found.0.extend(key.filter(|key| unusual.remove(key)));
        }
        Ok(found)
    }

    /// Returns the id of an outcome, if it must skip the clean-up.
    pub fn exact_id<'r>(&self, column: &Column, row: &'r Row) -> Option<&'r str> {
        column.exact_text(row).filter(|id| !self.0.is_empty() && self.0.contains(&exact_key_of(id)))
    }
}
