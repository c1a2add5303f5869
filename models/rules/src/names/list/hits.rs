//! The look-up from evaluation version 4 on, which scores every entry that resembles a name.

use unicode_script::Script;
use verdict_config::{EvaluationVersion, TimestampMs};

use super::{Entry, NameList, NameScratch, Words, words_of};
use crate::names::budget::{self, WorkBudget};
use crate::names::pairs::{PairScratch, REFINED};
use crate::names::particulars::{Likeness, Particulars, hash};
use crate::names::refinement::{Skeleton, refine};
use crate::names::words::WordKind;
use crate::names::{NameGap, NameMatch, NamePart, NameQuery, NameScore, score};

/// Factor on an inexact match of a name in Han signs, where another letter makes another syllable.
const OTHER_SYLLABLE: f64 = 0.8;

/// A spelling with its score.
#[derive(Clone, Copy)]
struct Scored {
    spelling: u32,
    likeness: Likeness,
    score: f64,
}

fn key_of(query: &NameQuery<'_>, own: &Particulars, entry: &Entry) -> String {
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
        let folded = refine(query.name);
        let own = Particulars::of_query(query, as_of, self.version);
        let mut words = words_of(&folded);
        let is_arabic = folded.read == Some(Script::Arabic);
        words.iter_mut().for_each(|word| word.skeleton = Skeleton::of(word.text, is_arabic));
        let NameScratch { candidates, pairs, .. } = scratch;
        pairs.work = WorkBudget::new(self.work_max());
        let counts = |spelling: u32| {
            let entry = self.entry_of(spelling);
            as_of.0 < entry.expires_ms && own.may_be(&entry.particulars)
        };
        let is_whole = self.index.candidates(&words, candidates, &mut pairs.work, counts);
        let numbered = self.find_by_numbers(&own, as_of);
        let mut found = Vec::new();
        for &spelling in numbered.iter().chain(candidates.chosen()) {
            let entry = self.entry_of(spelling);
            let is_dismissed = !query.dismissed.is_empty()
                && query.dismissed.contains(&key_of(query, &own, entry).into());
            if is_dismissed {
                continue;
            }
            let mut likeness = self.compare((query.name, &words), spelling, pairs);
            if folded.read == Some(Script::Han)
                && pairs.chosen.iter().any(|it| it.loss > REFINED.join)
            {
                likeness.score *= OTHER_SYLLABLE;
            }
            if pairs.work.is_cut() {
                break;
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

    /// Returns the first spelling of each entry that has one of the party's numbers.
    fn find_by_numbers(&self, own: &Particulars, as_of: TimestampMs) -> Vec<u32> {
        let mut found = Vec::new();
        for number in &own.identifiers {
            found.extend(self.find_by_identifier(Some(&*number.text), as_of));
        }
        if self.version >= EvaluationVersion::V5 {
            found.sort_unstable();
            found.dedup();
        }

        // A company may use the wallet of a listed person.
        found.retain(|spelling| {
            let listed = &self.entry_of(*spelling).particulars;
            own.may_be(listed) || own.shares_unique_number(listed)
        });
        found
    }

    fn compare(
        &self,
        (name, words): (&str, &Words<'_>),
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
        Likeness { score, is_weak_alias: spelling.is_weak, is_partial: is_one_word || lacks_last }
    }

    fn explain(
        &self,
        query: &NameQuery<'_>,
        (words, own): (&Words<'_>, &Particulars),
        Scored { spelling, likeness, score }: Scored,
        pairs: &mut PairScratch,
    ) -> NameMatch {
        pairs.work = WorkBudget::new(self.work_max());
        self.compare((query.name, words), spelling, pairs);
        let (entry, spelling) = (self.entry_of(spelling), &self.spellings[spelling as usize]);
        let mut parts = Vec::new();
        let mut note = |kind, detail: &str, score| {
            parts.push(NamePart { kind, detail: detail.to_owned(), score })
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
