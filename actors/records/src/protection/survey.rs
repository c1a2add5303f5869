//! The listings of all members over a short time, and which journals have two whole copies in them.

use std::collections::{BTreeMap, BTreeSet};

use verdict_actors::journals::JournalInfo;
use verdict_cluster::journals::{Listings, Sources};
use verdict_journal::{JournalId, JournalRole, Place};

/// The newest listings, with the ends of the first ones.
#[derive(Default)]
pub(super) struct Survey {
    pub listings: Listings,
    /// A journal that grows is always ahead of its copy, so a copy counts once it has this end.
    first_ends: BTreeMap<(u64, JournalId), Place>,
}

/// How many journals have all the copies that they can have.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    pub journals: usize,
    /// What each of the other journals waits for.
    pub waiting: Vec<String>,
}

impl Survey {
    pub fn update(&mut self, listings: Listings) {
        for (member, listing) in &listings {
            for info in listing.iter().flat_map(|it| &it.journals) {
                self.first_ends.entry((*member, info.id)).or_insert(info.end);
            }
        }
        self.listings = listings;
    }

    pub fn responds(&self, member: u64) -> bool {
        self.listings.get(&member).is_some_and(Option::is_some)
    }

    pub fn journals_at(&self, member: u64) -> impl Iterator<Item = &JournalInfo> {
        self.listings.get(&member).into_iter().flatten().flat_map(|it| &it.journals)
    }

    /// Returns whether another member has all that this one had of a journal at the first listing.
    pub fn is_whole_elsewhere(&self, member: u64, id: JournalId) -> bool {
        let end = self.first_ends.get(&(member, id)).copied().unwrap_or_default();
        let others = self.listings.keys().filter(|other| **other != member);
        let mut journals = others.flat_map(|other| self.journals_at(*other));
        journals.any(|it| it.id == id && it.is_complete && it.end >= end)
    }

    /// Finds the journals that lack a copy. `alone` are the members whose copies no live member may hold.
    /// Without `has_heirs`, a silent member delays the inheritance of journals.
    pub fn progress(&self, alone: &BTreeSet<u64>, has_heirs: bool) -> Progress {
        let (found, mut waiting) = (Sources::of(&self.listings).found, Vec::new());
        for source in &found {
            let (id, member) = (source.journal, source.member);
            if source.role == JournalRole::Copy {
                waiting.extend(has_heirs.then(|| format!("{id} has no heir yet")));
            } else if !alone.contains(&member) && !self.is_whole_elsewhere(member, id) {
                waiting.push(format!("{id} is being copied from node {member}"));
            }
        }
        Progress { journals: found.len(), waiting }
    }
}

#[cfg(test)]
mod tests {
    use verdict_cluster::journals::Listing;

    use super::*;

    /// Returns the listings of an owner and a holder of one journal.
    fn listings(owner_end: u64, copy_end: u64, is_complete: bool) -> Listings {
        let listing = |role, end, is_complete| {
            let info =
                JournalInfo { id: JournalId(1), role, owner: 1, end: Place(end), is_complete };
            Some(Listing { journals: vec![info], troubles: Vec::new() })
        };
        let own = listing(JournalRole::Own, owner_end, true);
        Listings::from([(1, own), (2, listing(JournalRole::Copy, copy_end, is_complete))])
    }

    #[test]
    fn a_copy_counts_once_it_is_complete_and_has_the_first_end() {
        let (mut survey, nobody) = (Survey::default(), BTreeSet::new());
        for (copy_end, is_complete, waiting) in [(5, true, 1), (10, false, 1), (10, true, 0)] {
            survey.update(listings(copy_end + 5, copy_end, is_complete));
            assert_eq!(survey.progress(&nobody, true).waiting.len(), waiting);
            assert!(survey.progress(&BTreeSet::from([1]), true).waiting.is_empty());
        }
    }

    #[test]
    fn a_copy_without_an_owner_waits_for_its_heir_and_is_the_only_one() {
        let (mut survey, mut listings) = (Survey::default(), listings(5, 5, true));
        listings.remove(&1);
        survey.update(listings);
        assert_eq!(survey.progress(&BTreeSet::new(), true).waiting.len(), 1);
        assert!(survey.progress(&BTreeSet::new(), false).waiting.is_empty());
        assert!(!survey.is_whole_elsewhere(2, JournalId(1)));
    }
}
