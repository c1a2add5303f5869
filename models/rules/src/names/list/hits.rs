//! The look-up from evaluation version 4 on, which scores every entry that resembles a name.

use unicode_script::Script;
use verdict_config::party::PartyType;
use verdict_config::{EvaluationVersion, TimestampMs};

use super::{Entry, NameList, NameScratch, Sketch, Words, words_of};
use crate::names::budget::{self, WorkBudget};
use crate::names::pairs::{PairScratch, REFINED};
use crate::names::particulars::{Likeness, Particulars, hash};
use crate::names::rarity::{Rarity, judge};
use crate::names::refinement::refine;
use crate::names::vocabulary::{look_up, restore_carons};
use crate::names::words::WordKind;
use crate::names::{NameGap, NameMatch, NamePart, NameQuery, NameScore, score};

/// Factor on an inexact match of a name in Han signs, where another letter makes another syllable.
const OTHER_SYLLABLE: f64 = 0.8;
/// The share of its rank that a candidate loses for each of its words.
const RANK_PER_WORD: f32 = 0.01;
/// Factor on the rank of a candidate of which the query has every word.
const RANK_CONTAINED: f32 = 4.0;

/// A spelling with its score.
#[derive(Clone, Copy)]
struct Scored {
    spelling: u32,
    likeness: Likeness,
    score: f64,
}

pub(super) fn key_of(query: &NameQuery<'_>, own: &Particulars, entry: &Entry) -> String {
    hex::encode(hash([query.list.as_bytes(), &own.content, &entry.particulars.content_for(own)]))
}

fn has_same_letters(one: &str, other: &str) -> bool {
    let letters = |text: &str| text.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
    letters(one) == letters(other)
}

impl NameList {
    fn entry_of(&self, spelling: u32) -> &Entry {
        &self.entries[self.spellings[spelling as usize].entry as usize]
    }

    /// Returns the best score, and the entries with a score of at least `from`, the best first.
    pub fn search(
        &self,
        query: &NameQuery<'_>,
        (from, as_of): (f64, TimestampMs),
        scratch: &mut NameScratch,
    ) -> (NameScore, Vec<NameMatch>) {
        let folded = refine(query.name, self.version);
        let own = Particulars::of_query(query, as_of, self.version);
        let mut words = words_of(&folded);
        let is_arabic = folded.read == Some(Script::Arabic);
        for word in &mut words {
            (word.skeleton, word.usage) = look_up(word.text, is_arabic, self.version);
        }
        restore_carons(query.name, &mut words, self.version);
        let NameScratch { candidates, pairs, .. } = scratch;
        pairs.work = WorkBudget::new(self.work_max());
        let numbers: Vec<u32> =
            words.iter().filter_map(|word| self.index.number(word.text)).collect();
        let sketch = Sketch::new(&numbers, &own);
        let priority = |spelling: u32| self.prioritise(spelling, &numbers, sketch, &own, as_of);
        let is_whole = self.index.candidates(&words, candidates, &mut pairs.work, priority);
        let numbered = self.find_by_numbers(&own, as_of);
        let mut found = Vec::new();
        for &spelling in numbered.iter().chain(candidates.chosen()) {
            let entry = self.entry_of(spelling);
            let is_dismissed = !query.dismissed.is_empty()
                && query.dismissed.contains(&key_of(query, &own, entry).into());
            if is_dismissed {
                continue;
            }
            let mut likeness = self.compare((query.name, &words), &own, spelling, pairs);
            if folded.read == Some(Script::Han)
                && pairs.chosen.iter().any(|it| it.loss > REFINED.join)
            {
                likeness.score *= OTHER_SYLLABLE;
            }
            if pairs.work.is_cut() {
                break;
            }
            // Of all people, a company matches only the one whose name or number it bears.
            let is_other_type = !own.may_be(&entry.particulars)
                && likeness.rarity.correction.is_none()
                && !own.shares_number_across_types(&entry.particulars);
            if is_other_type {
                continue;
            }
            let score = own.qualify(&entry.particulars, likeness, &mut |_, _, _| {});
            found.push(Scored { spelling, likeness, score });
        }
        found.sort_by(|one, other| {
            other.score.total_cmp(&one.score).then(one.spelling.cmp(&other.spelling))
        });
        let is_cut = !is_whole || pairs.work.is_cut() || folded.is_cut || own.is_cut();
        scratch.spent = self.spent_units(&folded, scratch);
        let score = found.first().map_or(0.0, |best| best.score);
        let gap = self.find_gap(&folded, as_of);
        let has_birth = |it: &Scored| own.has_birth_of(&self.entry_of(it.spelling).particulars);
        let is_ruled_out = || self.births.rule_out(&own) && !found.iter().any(has_birth);
        let gap = gap.filter(|gap| *gap != NameGap::Script || !is_ruled_out());
        let gap = gap.or(is_cut.then_some(NameGap::Cut)).filter(|_| score < 1.0);
        let mut hits: Vec<NameMatch> = Vec::new();
        for scored in found.into_iter().take_while(|scored| scored.score >= from) {
            if hits.iter().all(|hit| hit.entry != self.spellings[scored.spelling as usize].entry) {
                hits.push(self.explain(query, (&words, &own), scored, &mut scratch.pairs));
            }
        }
        (NameScore { score, gap }, hits)
    }

    /// Returns the factor on a spelling's rank as a candidate, or `None` if it cannot match.
    /// `asked` has the numbers of the query's words in the index.
    fn prioritise(
        &self,
        spelling: u32,
        asked: &[u32],
        sketch: Sketch,
        own: &Particulars,
        as_of: TimestampMs,
    ) -> Option<f32> {
        let entry = self.entry_of(spelling);
        if as_of.0 >= entry.expires_ms {
            return None;
        }

        let listed = &entry.particulars;
        if self.version < EvaluationVersion::V5 {
            return own.may_be(listed).then_some(1.0);
        }

        // Hundreds of spellings may share a common name. The right birth and few other words go first.
        let spelling = &self.spellings[spelling as usize];
        let words = u8::try_from(spelling.words.len()).unwrap_or(u8::MAX);
        let is_contained = spelling.sketch.words & !sketch.words == 0
            && spelling.words.iter().all(|word| asked.contains(word));
        let fit =
            if is_contained { RANK_CONTAINED } else { 1.0 - RANK_PER_WORD * f32::from(words) };
        let may_share_year = spelling.sketch.years & sketch.years != 0;
        let factor = if may_share_year { own.rank_birth(listed) * fit } else { fit };

        let is_trader = own.party_type == Some(PartyType::Company)
            && listed.party_type == Some(PartyType::Person)
            && !spelling.is_weak;
        (own.may_be(listed) || is_trader).then_some(factor)
    }

    /// Returns the first spelling of each entry that has one of the party's numbers.
    fn find_by_numbers(&self, own: &Particulars, as_of: TimestampMs) -> Vec<u32> {
        let mut found = Vec::new();
        for number in &own.identifiers {
            found.extend(self.find_by_identifier(Some(&*number.text), as_of));
        }
        let has_kinds = self.version >= EvaluationVersion::V5;
        if has_kinds {
            found.sort_unstable();
            found.dedup();
        }

        // A company may use the wallet of a listed person.
        found.retain(|spelling| {
            let listed = &self.entry_of(*spelling).particulars;
            own.may_be(listed) || (has_kinds && own.shares_number_across_types(listed))
        });
        found
    }

    fn compare(
        &self,
        (name, words): (&str, &Words<'_>),
        own: &Particulars,
        spelling: u32,
        pairs: &mut PairScratch,
    ) -> Likeness {
        let spelling = &self.spellings[spelling as usize];
        let other = self.words(spelling);
        pairs.work.spend(budget::CANDIDATE_COST);
        pairs.chosen.clear();
        let score = score::score(&REFINED, words, &other, pairs);
        let is_one_word = score > 0.5
            && (score < 1.0 || other.len() == 1)
            && score::shared_words(&other, &pairs.chosen) < 2
            && !has_same_letters(name, &spelling.text);
        let lacks_last = other.last().is_some_and(|word| word.kind == WordKind::Distinctive)
            && pairs.chosen.iter().all(|pair| pair.right >> (other.len() - 1) == 0);

        let mut rarity = Rarity::default();
        if self.version >= EvaluationVersion::V5 {
            let listed = &self.entries[spelling.entry as usize].particulars;
            let types = [own.likely_type(listed), listed.likely_type(own)];
            rarity = judge([words, &other], types, &spelling.text, score, pairs);
        }
        Likeness {
            score,
            is_weak_alias: spelling.is_weak,
            rarity,
            is_partial: is_one_word || lacks_last,
        }
    }

    fn explain(
        &self,
        query: &NameQuery<'_>,
        (words, own): (&Words<'_>, &Particulars),
        Scored { spelling, likeness, score }: Scored,
        pairs: &mut PairScratch,
    ) -> NameMatch {
        pairs.work = WorkBudget::new(self.work_max());
        self.compare((query.name, words), own, spelling, pairs);
        let (entry, spelling) = (self.entry_of(spelling), &self.spellings[spelling as usize]);
        let mut parts = Vec::new();
        let mut note = |kind: &'static str, detail: &str, score| {
            parts.push(NamePart { kind: kind.into(), detail: detail.to_owned(), score })
        };
        note(
            "words",
            &score::describe(words, &self.words(spelling), &pairs.chosen),
            likeness.score,
        );
        if spelling.text != entry.value {
            note(
                "alias",
                &format!("{:?} is an alias of {:?}", spelling.text, entry.value),
                likeness.score,
            );
        }
        own.qualify(&entry.particulars, likeness, &mut note);
        NameMatch {
            entry: spelling.entry,
            value: entry.value.clone(),
            spelling: spelling.text.clone(),
            key: key_of(query, own, entry),
            score,
            parts,
        }
    }
}
