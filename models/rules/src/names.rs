//! Fuzzy matching of names against lists of names.
//!
//! ```text
//! query ─ fold ─▶ words ─ index ─▶ at most 48 candidates ─ score ─▶ best ─ qualifiers ─▶ 0..1
//!         scripts, marks,  equal, one edit away,     word by word,        country, identifier
//!         look-alikes,     same sound, same grams    joined, split
//!         legal forms
//! ```
//!
//! Constants bound the work of a look-up, however long the list is. Words, index keys, postings,
//! candidates and comparisons all have a limit, and rare words come first (`names/budget.rs`). A
//! look-up that a limit cuts short has a gap ([`NameGap::Cut`]). Two limits cause no gap: the
//! choice of the [`CANDIDATES_MAX`] best candidates, and a word that many companies share in more
//! than [`POSTINGS_MAX`] entries.
//!
//! Scores follow explainable rules, not a trained model. A score from [`MATCH_FROM`] on is a match,
//! and a flow decides on a hit alone only far above it. Equal qualifiers raise a score, different
//! ones lower it, and unknown ones change nothing (`names/particulars.rs`). Rare words count
//! more than common ones (`names/rarity.rs`).
//!
//! A name that cannot be compared with every entry has a score that is only a lower bound
//! ([`NameScore::gap`]). A rule is then unknown unless the bound decides it.
//!
//! [`EvaluationVersion::V1`] keeps the matcher of the previous version unchanged (`names/v1.rs`).

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use verdict_config::definition::ListDefinition;
use verdict_config::party::{Party, PartyType};
use verdict_config::{EvaluationVersion, Faults, TimestampMs};

mod affixes;
mod budget;
mod folded_name;
mod index;
mod list;
mod numbers;
mod pairs;
mod particulars;
mod qualifiers;
mod rarity;
mod refinement;
mod score;
mod script;
mod v1;
mod vocabulary;
mod words;

pub use numbers::{SHARED_CODES, is_bic, is_wallet};
pub use particulars::link_dismissals;

/// Minimum score of a match.
pub const MATCH_FROM: f64 = 0.70;
/// Maximum number of entries of a name list.
pub const NAMES_MAX: usize = 500_000;
/// Maximum length of an entry's name in bytes.
pub const NAME_BYTES_MAX: usize = 512;
/// Maximum number of candidates that a look-up scores.
pub const CANDIDATES_MAX: usize = 48;
/// Maximum number of word postings that a look-up visits.
pub const POSTINGS_MAX: usize = 20_000;

/// A list of names compiled for fuzzy look-ups. It reads the qualifiers `country`, `identifier` and
/// `aliases` of its entries. Each may hold several values, separated by `;` or `|`.
#[derive(Debug, Clone)]
pub struct NameList {
    matcher: Matcher,
}

#[derive(Debug, Clone)]
enum Matcher {
    V1(Box<v1::NameList>),
    V2(Box<list::NameList>),
}

/// A name to look up.
#[derive(Debug, Clone, Copy, Default)]
pub struct NameQuery<'q> {
    /// The name as received.
    pub name: &'q str,
    /// Country code, if known.
    pub country: Option<&'q str>,
    /// A registration, passport or tax number, if known.
    pub identifier: Option<&'q str>,
    /// Further countries, from evaluation version 5 on.
    pub countries: &'q [String],
    /// Further numbers, from evaluation version 5 on.
    pub identifiers: &'q [String],
    /// The type, if known.
    pub party_type: Option<PartyType>,
    /// The birth, if known.
    pub born: Option<&'q str>,
    /// The name of the list, which is a part of the key of each hit.
    pub list: &'q str,
    /// The keys of the hits that do not count.
    pub dismissed: &'q [Box<str>],
}

impl<'q> From<&'q Party> for NameQuery<'q> {
    fn from(party: &'q Party) -> Self {
        Self {
            name: &party.name,
            country: party.country.as_deref(),
            identifier: party.identifier.as_deref(),
            countries: &party.countries,
            identifiers: &party.identifiers,
            party_type: party.party_type,
            born: party.born.as_deref(),
            ..Self::default()
        }
    }
}

/// Buffers that look-ups reuse.
#[derive(Debug, Clone, Default)]
pub struct NameScratch {
    v1: v1::NameScratch,
    v2: list::NameScratch,
}

/// Similarity of a name to the best entry of a list.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct NameScore {
    /// Score from 0 to 1, a match from [`MATCH_FROM`] on. With a gap it is a lower bound.
    pub score: f64,
    /// Reason why the name was not compared with every entry, so that the true score may be higher.
    pub gap: Option<NameGap>,
}

/// Reason why a name cannot be compared with every entry of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum NameGap {
    /// The name has no letter and no digit.
    Empty,
    /// The name is in a script that is only read and not folded, and entries are in other scripts.
    Script,
    /// The name is too long or similar to too many entries, so the comparison is incomplete.
    Cut,
}

impl NameGap {
    /// Returns the gap as a stable word.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "name_empty",
            Self::Script => "name_script",
            Self::Cut => "name_cut",
        }
    }

    /// Describes the gap in a sentence, without the name.
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Empty => "the name has no letter and no digit to compare",
            Self::Script => {
                "the name's script cannot be compared with entries in other scripts reliably: the \
                 score is a lower bound"
            }
            Self::Cut => {
                "the name is too long or like too many entries, not all of it was compared: the score \
                 is a lower bound"
            }
        }
    }
}

/// The best entry for a query.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NameMatch {
    /// Position of the entry in the definition.
    pub entry: u32,
    /// Value of the entry.
    pub value: Box<str>,
    /// The spelling of the entry that matched best: its value or one of its aliases.
    pub spelling: Box<str>,
    /// Score from 0 to 1, a match from [`MATCH_FROM`] on.
    pub score: f64,
    /// The steps of the score, in order.
    pub parts: Vec<NamePart>,
    /// A hash of list, query and entry, which changes with each; empty before evaluation version 4.
    pub key: String,
}

/// One step of a score.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NamePart {
    /// Subject of the step: `words`, then `alias`, `rarity`, `country`, `identifier`.
    pub kind: Cow<'static, str>,
    /// Description for people.
    pub detail: String,
    /// The score after this step.
    pub score: f64,
}

/// Finding about an entry that is too long, or that names in other scripts cannot be compared with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameFinding {
    /// Position of the entry in the definition.
    pub entry: u32,
    /// What is wrong and what to write instead, in a sentence.
    pub message: String,
}

/// Returns whether a name is in a script that is only read, and not folded to Latin letters.
pub(crate) fn is_only_read(name: &str) -> bool {
    refinement::refine(name, EvaluationVersion::CURRENT).read.is_some()
}

impl NameList {
    /// Compiles a list for the newest version of evaluation.
    ///
    /// # Errors
    /// Every name that is too long or has no letter and no digit, and a list that is too long.
    /// Paths are `entries[3].value` and `entries[3].qualifiers.aliases`.
    pub fn build(definition: &ListDefinition) -> Result<Self, Faults> {
        Self::build_for(definition, EvaluationVersion::CURRENT)
    }

    /// Compiles a list for a version of evaluation.
    ///
    /// # Errors
    /// As for [`build`](Self::build).
    pub fn build_for(
        definition: &ListDefinition,
        version: EvaluationVersion,
    ) -> Result<Self, Faults> {
        let matcher = match version {
            EvaluationVersion::V1 => Matcher::V1(Box::new(v1::NameList::build(definition)?)),
            EvaluationVersion::V2
            | EvaluationVersion::V3
            | EvaluationVersion::V4
            | EvaluationVersion::V5
            | EvaluationVersion::V6 => {
                Matcher::V2(Box::new(list::NameList::build(definition, version)?))
            }
        };
        Ok(Self { matcher })
    }

    /// Returns the score of the best entry, or 0 if no entry has anything in common with the name.
    /// It is the value of `name_match`.
    #[must_use]
    pub fn score(
        &self,
        query: &NameQuery<'_>,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> NameScore {
        match &self.matcher {
            Matcher::V1(list) => {
                NameScore { score: list.score(query, as_of, &mut scratch.v1), gap: None }
            }
            Matcher::V2(list) => list.score(query, as_of, &mut scratch.v2),
        }
    }

    /// Returns the best entry with its explanation; the first of equally good ones.
    #[must_use]
    pub fn find(
        &self,
        query: &NameQuery<'_>,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Option<NameMatch> {
        match &self.matcher {
            Matcher::V1(list) => list.find(query, as_of, &mut scratch.v1),
            Matcher::V2(list) => list.find(query, as_of, &mut scratch.v2),
        }
    }

    /// Returns the score, and all entries from the score `from` on, the best first. Versions of
    /// evaluation before 4 give no entries.
    #[must_use]
    pub fn search(
        &self,
        query: &NameQuery<'_>,
        (from, as_of): (f64, TimestampMs),
        scratch: &mut NameScratch,
    ) -> (NameScore, Vec<NameMatch>) {
        match &self.matcher {
            Matcher::V2(list) if list.is_refined => {
                list.search(query, (from, as_of), &mut scratch.v2)
            }
            _ => (self.score(query, as_of, scratch), Vec::new()),
        }
    }

    /// Returns the hits of a name that cannot be compared: the entries with its birth and no other
    /// country, or else one hit that is named after the gap and has no entry. Their score is 0.
    #[must_use]
    pub fn uncompared(
        &self,
        query: &NameQuery<'_>,
        gap: NameGap,
        as_of: TimestampMs,
    ) -> Vec<NameMatch> {
        match &self.matcher {
            Matcher::V1(_) => Vec::new(),
            Matcher::V2(list) => list.uncompared(query, gap, as_of),
        }
    }

    /// Returns the worst-case cost of a look-up in cost units, for names of at most `name_bytes`
    /// bytes.
    #[must_use]
    pub fn cost_units(&self, name_bytes: u64) -> u64 {
        match &self.matcher {
            Matcher::V1(list) => list.cost_units(),
            Matcher::V2(list) => list.cost_units(name_bytes),
        }
    }

    /// Returns the first version of evaluation that has the list's matcher.
    pub(crate) fn evaluation(&self) -> EvaluationVersion {
        match &self.matcher {
            Matcher::V1(_) => EvaluationVersion::V1,
            Matcher::V2(_) => EvaluationVersion::V2,
        }
    }

    /// Checks whether a set counts a look-up once, however often its rules mention it.
    pub(crate) fn is_counted_once(&self) -> bool {
        self.evaluation() >= EvaluationVersion::V2
    }

    /// Returns the cost of the last look-up in cost units, which never exceeds
    /// [`cost_units`](Self::cost_units).
    #[must_use]
    pub fn spent_units(&self, scratch: &NameScratch) -> u64 {
        match &self.matcher {
            Matcher::V1(list) => list.cost_units(),
            Matcher::V2(_) => scratch.v2.spent(),
        }
    }

    /// Returns findings about entries that cannot be compared completely, at most 20.
    #[must_use]
    pub fn findings(&self) -> &[NameFinding] {
        match &self.matcher {
            Matcher::V1(_) => &[],
            Matcher::V2(list) => list.findings(),
        }
    }

    /// Returns the number of entries, expired ones included.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.matcher {
            Matcher::V1(list) => list.len(),
            Matcher::V2(list) => list.len(),
        }
    }

    /// Checks whether the list is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod quality;
#[cfg(test)]
mod real_lists;
#[cfg(test)]
mod tests;
