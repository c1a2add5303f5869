//! Rates of frequent words, and the share of words outside this vocabulary.
//!
//! The words of one text depend on each other, so every count is a count of texts.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::error::{COUNT_MAX, add_counts, total};
use crate::features::{self, EFFECT_FLOOR};
use crate::measures::{g_test, rate_p_value, share};
use crate::{Bin, FeatureDrift, FeatureKind};

const VOCABULARY_MAX: usize = 256;
/// The number of distinct texts that must contain a word. A rarer word may be a name.
const WORD_TEXTS_MIN: u64 = 5;
/// The part of a text that counts, in characters.
const CHARACTERS_MAX: usize = 1_024;
const WORD_BYTES_MAX: usize = 32;

/// The vocabulary of a text column, with its counts in the reference.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Words {
    /// Frequent words in lower case, sorted.
    pub vocabulary: Vec<String>,
    pub counts: WordCounts,
}

/// Counts of texts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WordCounts {
    /// The texts that contain each word of the vocabulary.
    containing: Vec<u64>,
    /// The texts by their share of other words, in tenths.
    pub unknown: [u64; 10],
}

fn lower_case(text: &str) -> String {
    text.chars().take(CHARACTERS_MAX).flat_map(char::to_lowercase).collect()
}

fn distinct_words(text: &str) -> BTreeSet<&str> {
    text.split(|it: char| !it.is_alphanumeric()).filter(|word| !word.is_empty()).collect()
}

impl Words {
    /// Chooses the vocabulary on one half of the texts and counts it on the other half. Counts on
    /// the same texts would be too high, and all later texts would seem to drift.
    pub fn of_texts<'a>(texts: impl Iterator<Item = &'a str>) -> Self {
        let mut random = verdict_stats::random::SeededRandom::new(0, 0);
        let (chosen, counted): (Vec<_>, Vec<_>) = texts.partition(|_| random.unit() < 0.5);
        let chosen: BTreeSet<String> = chosen.into_iter().map(lower_case).collect();
        let mut counts = BTreeMap::<&str, u64>::new();
        for word in chosen.iter().flat_map(|text| distinct_words(text)) {
            *counts.entry(word).or_default() += 1;
        }
        counts.retain(|word, count| *count >= WORD_TEXTS_MIN && word.len() <= WORD_BYTES_MAX);
        let mut frequent: Vec<_> = counts.into_iter().collect();
        frequent.sort_by_key(|word| std::cmp::Reverse(word.1));
        frequent.truncate(VOCABULARY_MAX);
        frequent.sort_unstable();
        let vocabulary = frequent.into_iter().map(|word| word.0.to_owned()).collect();
        let words = Self { vocabulary, counts: WordCounts::default() };
        Self { counts: words.count(counted), ..words }
    }

    pub fn count<'a>(&self, texts: impl IntoIterator<Item = &'a str>) -> WordCounts {
        let mut counts =
            WordCounts { containing: vec![0; self.vocabulary.len()], unknown: [0; 10] };
        texts.into_iter().for_each(|text| self.observe(&mut counts, text));
        counts
    }

    pub fn observe(&self, counts: &mut WordCounts, text: &str) {
        let text = lower_case(text);
        let (words, mut unknown) = (distinct_words(&text), 0);
        for word in &words {
            let position = self.vocabulary.binary_search_by(|known| known.as_str().cmp(word));
            match position.ok().and_then(|at| counts.containing.get_mut(at)) {
                Some(count) => *count += 1,
                None => unknown += 1,
            }
        }
        counts.unknown[(10 * unknown / words.len().max(1)).min(9)] += 1;
    }

    /// Returns the share of a text's words that the vocabulary lacks, in tenths from 0 to 9.
    pub fn unknown_tenths(&self, text: &str) -> usize {
        self.count([text]).unknown.iter().position(|texts| *texts > 0).unwrap_or(0)
    }

    pub fn is_valid(&self) -> bool {
        self.vocabulary.is_sorted()
            && self.vocabulary.len() == self.counts.containing.len()
            && self.counts.fits(&self.counts)
    }

    /// Returns the signals of the word rates and of the unknown words.
    pub fn compare(&self, column: &str, current: &WordCounts) -> [FeatureDrift; 2] {
        let (before, now) = (&self.counts.unknown, &current.unknown);
        let tenths = (0..10).map(|tenth| format!("{} to {} %", 10 * tenth, 10 * tenth + 10));
        let unknown = FeatureDrift {
            name: format!("{column}.unknown_words"),
            kind: FeatureKind::UnknownWords,
            bins: features::picture(tenths, before, now),
            ..features::of_counts(before, now)
        };
        let (n, m) = (unknown.n_reference, unknown.n_current);
        let pairs =
            || self.counts.containing.iter().zip(&current.containing).filter(|_| n.min(m) > 0);
        let surprises = pairs().map(|(&p, &q)| (g_test(&[p, n - p], &[q, m - q]).statistic, p, q));
        let p_value = surprises.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, p, q)| {
            (rate_p_value([p, n], [q, m]) * self.vocabulary.len() as f64).min(1.0)
        });
        let bins = self.vocabulary.iter().zip(pairs()).map(|(word, (p, q))| Bin {
            label: word.clone(),
            reference: share(*p, n),
            current: share(*q, m),
        });
        let bins = features::most_changed(bins.collect());
        let l_infinity = bins.first().map(|bin| (bin.current - bin.reference).abs());
        let distance = l_infinity.unwrap_or(0.0);
        let rates = FeatureDrift {
            name: format!("{column}.words"),
            kind: FeatureKind::Words,
            n_reference: n,
            n_current: m,
            l_infinity,
            p_value,
            effect: distance / EFFECT_FLOOR,
            distance,
            bins,
            ..FeatureDrift::default()
        };
        [rates, unknown]
    }
}

impl WordCounts {
    /// Returns whether the counts are consistent and have the shape of others.
    pub fn fits(&self, other: &Self) -> bool {
        let texts = total(&self.unknown);
        texts <= COUNT_MAX
            && self.containing.len() == other.containing.len().min(VOCABULARY_MAX)
            && self.containing.iter().all(|count| *count <= texts)
    }

    pub fn merge(&mut self, other: &Self) {
        add_counts(&mut self.containing, &other.containing);
        add_counts(&mut self.unknown, &other.unknown);
    }
}
