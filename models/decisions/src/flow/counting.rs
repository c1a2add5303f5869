//! The moment from which other requests count a decision in each window of its flow.

use std::sync::Arc;

use verdict_rules::WindowRead;

use super::CompiledFlow;

/// The way in which a window counts a decision that is still running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Counting {
    /// Its event is unknown before the decision, or does not enter the window that it reads.
    AfterRecord,
    /// It reserves its event in the step that reads the window: on its node, or in Valkey.
    Reserved,
    /// It also reserves its event at the key's home, where the nodes of its region see it.
    Exact,
}

impl CompiledFlow {
    /// Returns how a window of this flow counts running decisions.
    #[must_use]
    pub fn counting_of(&self, read: &WindowRead) -> Counting {
        let position = self.windows.iter().position(|own| own.text == read.text);
        position.map_or(Counting::AfterRecord, |position| self.counting_at(position))
    }

    /// Returns whether decisions of this flow ask the home of a key, where a region has several nodes.
    #[must_use]
    pub fn has_exact_window(&self) -> bool {
        self.counting.contains(&Counting::Exact)
    }

    pub(crate) fn counting_at(&self, position: usize) -> Counting {
        self.counting.get(position).copied().unwrap_or(Counting::AfterRecord)
    }

    /// Chooses the counting of each window. A limit is a rule, so only rules pay for a round trip.
    pub(super) fn choose_counting(&self) -> Vec<Counting> {
        let choose = |(position, read): (usize, &Arc<WindowRead>)| {
            if !read.adds_to_read_series() || read.delay_ms() > 0 || self.counts_outcomes(read) {
                return Counting::AfterRecord;
            }

            let named = self.definition.windows.values().nth(position);
            let chosen = named.and_then(|window| window.exact);
            let is_exact = chosen.unwrap_or(read.exact || self.has_rule_on(position));
            if is_exact && !read.storage.in_valkey { Counting::Exact } else { Counting::Reserved }
        };
        self.windows.iter().enumerate().map(choose).collect()
    }

    fn has_rule_on(&self, position: usize) -> bool {
        let mut sets = self.sets.iter().chain(&self.segments);
        sets.any(|set| set.windows.contains(&position) || set.feature_windows.contains(&position))
    }
}
