//! The look-up of a name in a list's value and in the names that people have added.

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{ListDefinition, ListEntry};

use super::ListEdits;
use super::indexes::EditedList;
use crate::names::{NameGap, NameList, NameMatch, NameQuery, NameScore, NameScratch, is_only_read};

/// A list's value as it is written, and as it is compiled.
pub(super) type NamesOfValue<'a> = (&'a ListDefinition, &'a NameList);

/// The result for one name. Records store it as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NameResult {
    /// The reason why the name was not compared with every entry.
    pub gap: Option<NameGap>,
    /// The best entry, and then all others from the least score that was asked for.
    pub similar: Vec<(ListEntry, NameMatch)>,
    /// With a gap, the hits of [`NameList::uncompared`]. One without an entry stands for the gap.
    pub uncompared: Vec<(Option<ListEntry>, NameMatch)>,
}

impl NameResult {
    /// Returns the value of `name_match`.
    #[must_use]
    pub fn score(&self) -> NameScore {
        let score = self.similar.first().map_or(0.0, |(_, best)| best.score);
        NameScore { score, gap: self.gap }
    }
}

impl ListEdits {
    /// Looks up a name with people's entries, or returns `None` if they do not change the result.
    #[must_use]
    pub fn search_names(
        &self,
        list: &str,
        value: NamesOfValue<'_>,
        query: &NameQuery<'_>,
        bounds: (f64, TimestampMs),
        scratch: &mut NameScratch,
    ) -> Option<NameResult> {
        self.get(list)?.search_names(value, query, bounds, scratch)
    }
}

impl EditedList {
    pub fn search_names(
        &self,
        (definition, names): NamesOfValue<'_>,
        query: &NameQuery<'_>,
        (from, as_of): (f64, TimestampMs),
        scratch: &mut NameScratch,
    ) -> Option<NameResult> {
        let added = self.names();
        let added_names = added.names.as_ref()?;
        let of_value = names.score(query, as_of, scratch);
        let of_people = added_names.score(query, as_of, scratch);

        let has_gap = of_value.gap.or(of_people.gap).is_some();
        let is_closer = of_people.score >= from || of_people.score > of_value.score;
        if !has_gap && !is_closer && !added.has_removals {
            return None;
        }

        // If people have removed the best entry of the value, the next one counts.
        let best = of_value.score.max(of_people.score);
        let least = if added.has_removals { 0.0 } else { from.min(best) };
        let bounds = (least.max(f64::MIN_POSITIVE), as_of);
        let mut similar = with_entries(definition, names.search(query, bounds, scratch).1);
        let has_lost = similar.iter().any(|(entry, _)| self.rows.hides(&entry.value));
        if !has_gap && !is_closer && !has_lost {
            return None;
        }

        similar.retain(|(entry, _)| !self.rows.hides(&entry.value));
        let matches = added_names.search(query, bounds, scratch).1;
        for (entry, found) in with_entries(&added.definition, matches) {
            // Two people may add one name, and the value may have it too.
            if similar.iter().all(|(_, known)| known.key != found.key) {
                similar.push((entry, found));
            }
        }
        similar.sort_by(|(_, one), (_, other)| other.score.total_cmp(&one.score));
        let hits = similar.iter().filter(|(_, found)| found.score >= from).count();
        similar.truncate(hits.max(1));

        // A name in Latin letters has no gap of scripts if any entry of either part has such letters.
        let gaps = [of_value.gap, of_people.gap];
        let is_comparable = !names.is_empty()
            && !added_names.is_empty()
            && gaps != [Some(NameGap::Script); 2]
            && !is_only_read(query.name);
        let gap = gaps.into_iter().flatten().find(|gap| *gap != NameGap::Script || !is_comparable);
        let gap = gap.filter(|_| similar.first().is_none_or(|(_, found)| found.score < 1.0));

        let mut uncompared = Vec::new();
        if let Some(gap) = gap {
            for found in names.uncompared(query, gap, as_of) {
                let entry = definition.entries.get(found.entry as usize);
                if entry.as_ref().is_none_or(|entry| !self.rows.hides(&entry.value)) {
                    uncompared.push((entry, found));
                }
            }
            for found in added_names.uncompared(query, gap, as_of) {
                uncompared.push((added.definition.entries.get(found.entry as usize), found));
            }
        }
        if uncompared.iter().any(|(entry, _)| entry.is_some()) {
            uncompared.retain(|(entry, _)| entry.is_some());
        } else {
            uncompared.truncate(1);
        }
        Some(NameResult { gap, similar, uncompared })
    }
}

/// Puts the entry of each match beside it.
#[must_use]
pub fn with_entries(list: &ListDefinition, matches: Vec<NameMatch>) -> Vec<(ListEntry, NameMatch)> {
    let with_entry = |found: NameMatch| Some((list.entries.get(found.entry as usize)?, found));
    matches.into_iter().filter_map(with_entry).collect()
}
