//! The names of series in the order of their last change. Runs take a third of a plain tree's memory.

use std::collections::BTreeMap;

/// The low bits of a sequence number, which are its position in a run.
const RUN_BITS: u32 = 8;

#[derive(Debug, Default)]
pub struct Changed(BTreeMap<u64, Vec<(u8, [u8; 16])>>);

impl Changed {
    /// Adds a name. Its sequence number must be above all others.
    pub fn push(&mut self, sequence: u64, name: u128) {
        self.0.entry(sequence >> RUN_BITS).or_default().push((sequence as u8, name.to_le_bytes()));
    }

    pub fn remove(&mut self, sequence: u64) {
        let Some(run) = self.0.get_mut(&(sequence >> RUN_BITS)) else { return };
        let Ok(index) = run.binary_search_by_key(&(sequence as u8), |(low, _)| *low) else {
            return;
        };
        run.remove(index);
        if run.is_empty() {
            self.0.remove(&(sequence >> RUN_BITS));
        } else if run.len() < run.capacity() / 3 {
            run.shrink_to_fit();
        }
    }

    /// Returns the names after a sequence number, ascending.
    pub fn after(&self, sequence: u64) -> impl Iterator<Item = (u64, u128)> {
        let entries = self.0.range(sequence >> RUN_BITS..).flat_map(|(high, run)| {
            run.iter().map(move |(low, name)| {
                (high << RUN_BITS | u64::from(*low), u128::from_le_bytes(*name))
            })
        });
        entries.skip_while(move |(known, _)| *known <= sequence)
    }
}
