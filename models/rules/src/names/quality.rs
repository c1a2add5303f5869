//! Tests of the matcher's quality on labelled pairs of names (`name_pairs` of the test data), by
//! cross-validation over groups of pairs that share no spelling.
//!
//! `cargo test -p verdict-rules --lib names::quality -- --ignored --nocapture` prints the figures.
//! `docs/internals/figures.md` has the current ones.

use std::collections::HashMap;

use verdict_config::TimestampMs;
use verdict_config::definition::{ListDefinition, ListEntry};
use verdict_test_support::test_data;

use super::folded_name::{FoldedName, fold};
use super::pairs::{PairScratch, WEIGHTS, Weights, Word};
use super::{MATCH_FROM, NameList, NameQuery, NameScratch, score};

const FOLDS: usize = 5;

struct Labelled {
    names: [String; 2],
    folded: [FoldedName; 2],
    same: bool,
    group: usize,
}

/// Counts for precision, recall and F1.
#[derive(Debug, Clone, Copy, Default)]
struct Quality {
    right: f64,
    wrong: f64,
    missed: f64,
}

impl Quality {
    fn add(&mut self, matched: bool, same: bool) {
        match (matched, same) {
            (true, true) => self.right += 1.0,
            (true, false) => self.wrong += 1.0,
            (false, true) => self.missed += 1.0,
            (false, false) => {}
        }
    }

    fn precision(&self) -> f64 {
        self.right / (self.right + self.wrong).max(1.0)
    }

    fn f1(&self) -> f64 {
        2.0 * self.right / (2.0 * self.right + self.wrong + self.missed).max(1.0)
    }

    #[allow(clippy::print_stdout, reason = "figures of a test")]
    fn show(&self, what: &str) {
        let recall = self.right / (self.right + self.missed).max(1.0);
        println!(
            "{what}: F1 {:.3}, precision {:.3}, recall {recall:.3}",
            self.f1(),
            self.precision()
        );
    }
}

fn pairs() -> Vec<Labelled> {
    let mut reader = csv::Reader::from_path(test_data("name_pairs/pairs.csv")).unwrap();
    let mut all: Vec<Labelled> = reader
        .records()
        .map(|record| {
            let record = record.unwrap();
            let names = [record[1].to_owned(), record[2].to_owned()];
            let folded = [fold(&names[0]), fold(&names[1])];
            Labelled { names, folded, same: &record[3] == "true", group: 0 }
        })
        .collect();
    group(&mut all);
    all
}

/// Puts pairs that share a spelling, directly or through others, into one group.
fn group(all: &mut [Labelled]) {
    let mut root: Vec<usize> = (0..all.len()).collect();
    fn find(root: &[usize], mut at: usize) -> usize {
        while root[at] != at {
            at = root[at];
        }
        at
    }
    let mut first: HashMap<Vec<Box<str>>, usize> = HashMap::new();
    for (at, pair) in all.iter().enumerate() {
        for folded in &pair.folded {
            let mut words = folded.tokens.clone();
            words.sort_unstable();
            let other = *first.entry(words).or_insert(at);
            let (one, other) = (find(&root, at), find(&root, other));
            root[one] = other;
        }
    }
    for (at, pair) in all.iter_mut().enumerate() {
        pair.group = find(&root, at);
    }
}

/// Returns the fold of a group, one of five.
fn part(group: usize) -> usize {
    let mixed = (group as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed >> 33) as usize % FOLDS
}

fn scores<'p>(weights: &Weights, pairs: impl Iterator<Item = &'p Labelled>) -> Vec<(f64, bool)> {
    let mut scratch = PairScratch::default();
    let words = |folded: &'p FoldedName| -> Vec<Word<'p>> {
        folded.tokens.iter().map(|token| Word::new(token)).collect()
    };
    pairs
        .map(|pair| {
            let [one, other] = &pair.folded;
            (score::score(weights, &words(one), &words(other), &mut scratch), pair.same)
        })
        .collect()
}

fn quality(scores: &[(f64, bool)]) -> Quality {
    let mut quality = Quality::default();
    scores.iter().for_each(|(score, same)| quality.add(*score >= MATCH_FROM, *same));
    quality
}

/// Tunes the weights by a few steps of coordinate search, so that the figures of the held-out folds
/// include the choice of the weights. The target is F1 with soft decisions: each pair counts by its
/// distance from the threshold.
fn tuned(training: &[&Labelled]) -> Weights {
    let aim = |weights: &Weights| {
        let (mut right, mut wrong, mut missed) = (0.0, 0.0, 0.0);
        for (score, same) in scores(weights, training.iter().copied()) {
            let matched = 1.0 / (1.0 + ((MATCH_FROM - score) / 0.04).exp());
            match same {
                true => (right, missed) = (right + matched, missed + 1.0 - matched),
                false => wrong += matched,
            }
        }
        2.0 * right / (2.0 * right + wrong + missed)
    };
    let changed = |weights: &Weights, which: usize, factor: f64| {
        let mut weights = *weights;
        match which {
            0 => weights.edits.iter_mut().for_each(|edits| *edits *= factor),
            1 => weights.edits.iter_mut().skip(1).for_each(|edits| *edits *= factor),
            2 => weights.conflict *= factor,
            3 => weights.lone *= factor,
            _ => weights.common *= factor,
        }
        weights
    };
    // The search does not start from the weights in use, which were chosen on all folds.
    let mut best = Weights { edits: [0.1, 0.2, 0.3, 0.4], lone: 0.2, common: 0.3, ..WEIGHTS };
    let mut best_aim = aim(&best);
    for step in [1.6, 1.6, 1.25, 1.25] {
        for which in 0..5 {
            for factor in [step, 1.0 / step] {
                let weights = changed(&best, which, factor);
                let reached = aim(&weights);
                if reached > best_aim {
                    (best, best_aim) = (weights, reached);
                    break;
                }
            }
        }
    }
    best
}

#[test]
#[ignore = "needs name_pairs in VERDICT_TESTDATA"]
fn labelled_pairs_reach_the_quality_of_the_best_open_matcher() {
    let all = pairs();
    let mut held_out = Quality::default();
    let mut fixed = Vec::new();
    for fold in 0..FOLDS {
        let (held, training): (Vec<&Labelled>, Vec<&Labelled>) =
            all.iter().partition(|pair| part(pair.group) == fold);
        let weights = tuned(&training);
        for (score, same) in scores(&weights, held.iter().copied()) {
            held_out.add(score >= MATCH_FROM, same);
        }
        fixed.push(quality(&scores(&WEIGHTS, held.iter().copied())));
    }
    held_out.show("cross-validated, weights chosen on the other parts");
    fixed.iter().for_each(|quality| quality.show("weights in force, one part"));
    // OpenSanctions' logic-v2 reaches .80 on these pairs at the same threshold.
    assert!(held_out.f1() >= 0.84 && held_out.precision() >= 0.80, "{held_out:?}");
}

#[test]
#[ignore = "needs name_pairs in VERDICT_TESTDATA"]
fn lists_of_one_entry_reach_the_same_quality_both_ways() {
    let all = pairs();
    for (query, entry) in [(0, 1), (1, 0)] {
        let mut whole = Quality::default();
        let mut scratch = NameScratch::default();
        for pair in &all {
            let value = pair.names[entry].clone();
            let listed =
                ListEntry { value, expires: None, comment: None, qualifiers: Default::default() };
            let list = NameList::build(&ListDefinition {
                entries: vec![listed].into(),
                ..ListDefinition::default()
            })
            .unwrap();
            let query_name = NameQuery { name: &pair.names[query], ..NameQuery::default() };
            let found = list.score(&query_name, TimestampMs(0), &mut scratch);
            whole.add(found.score >= MATCH_FROM, pair.same);
        }
        whole.show(if query == 0 { "first name asked" } else { "second name asked" });
        assert!(whole.f1() >= 0.86 && whole.precision() >= 0.82, "{whole:?}");
    }
}

#[test]
#[allow(clippy::print_stdout, reason = "figures of a test")]
#[ignore = "needs name_pairs in VERDICT_TESTDATA"]
fn a_list_of_other_names_is_rarely_matched() {
    let all = pairs();
    let (mut asked, mut matched, mut transcribed) = (0_u32, 0_u32, 0_u32);
    let is_beyond_cyrillic = |text: &str| text.starts_with(|letter| letter > '\u{52f}');
    let mut scratch = NameScratch::default();
    for fold in 0..FOLDS {
        let (held, others): (Vec<&Labelled>, Vec<&Labelled>) =
            all.iter().partition(|pair| part(pair.group) == fold);
        let names = others.iter().flat_map(|pair| &pair.names);
        let listed = names.map(|value| ListEntry {
            value: value.clone(),
            expires: None,
            comment: None,
            qualifiers: Default::default(),
        });
        let list = NameList::build(&ListDefinition {
            entries: listed.collect(),
            ..ListDefinition::default()
        })
        .unwrap();
        for name in held.iter().map(|pair| &pair.names[0]) {
            asked += 1;
            let query = NameQuery { name, ..NameQuery::default() };
            if list.score(&query, TimestampMs(0), &mut scratch).score >= MATCH_FROM {
                matched += 1;
                let best = list.find(&query, TimestampMs(0), &mut scratch);
                println!("{name:?} is matched by {best:?}");
                transcribed +=
                    u32::from(is_beyond_cyrillic(name) || is_beyond_cyrillic(&best.unwrap().value));
            }
        }
    }
    println!("{matched} of {asked} names match a list of some 700 names of other groups");
    // Most of these are the same person in a pair of another spelling, or companies of one group.
    assert!(f64::from(matched - transcribed) <= 0.06 * f64::from(asked), "{matched} of {asked}");
    // Four people stand in several groups, each time in another script. They give ten true matches.
    assert!(transcribed <= 10, "{transcribed}");
}
