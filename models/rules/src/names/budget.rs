//! The work of a name look-up: the cost of each step, its limits, and a quick comparison by letters
//! that avoids most of it.
//!
//! A unit is about a nanosecond (`docs/internals/figures.md`). A look-up counts the work that it does and
//! is charged for that amount. A look-up that reaches its limit reports it, so that no caller takes
//! its score for exact.

/// Maximum cost of comparing a query with the words and candidates of a list: the base, and for
/// each candidate. Ordinary names need a tenth of it.
const WORK_MAX: u64 = 30_000;
const WORK_MAX_PER_CANDIDATE: u64 = 8_000;
/// Cost of a candidate: reading its words and sorting its pairs.
pub const CANDIDATE_COST: u64 = 400;
/// Cost of two words whose letters are sufficient to tell them apart.
pub const PAIR_COST: u64 = 4;
/// Cost of sorting a pair.
pub const SORTED_PAIR_COST: u64 = 20;
/// Cost of a spelling that shares a word or a gram with the query.
pub const POSTING_COST: u64 = 12;
/// Cost of counting the edits between two words: the base, and for each letter.
const EDITS_COST: u64 = 100;
const EDITS_COST_PER_LETTER: u64 = 6;
/// Cost of finding a word of the query in the tables of rarity, and of weighing a candidate's words.
const USAGE_COST: u64 = 1_000;
const WEIGHING_COST: u64 = 200;

/// Returns the cost of the rarity of words, from evaluation version 5 on.
pub const fn rarity_cost(words: usize, candidates: usize) -> u64 {
    USAGE_COST * words as u64 + WEIGHING_COST * candidates as u64
}

/// Returns the maximum cost of the comparisons with a number of candidates.
pub const fn work_max(candidates: usize) -> u64 {
    WORK_MAX + WORK_MAX_PER_CANDIDATE * candidates as u64
}

/// Returns the cost of comparing all words of two names.
pub const fn pairs_cost(one: usize, other: usize) -> u64 {
    PAIR_COST * (one * other) as u64
}

/// Returns the cost of counting the edits between words with this total number of letters.
pub const fn edits_cost(letters: usize) -> u64 {
    EDITS_COST + EDITS_COST_PER_LETTER * letters as u64
}

/// Work counter with a limit.
#[derive(Debug, Clone, Copy)]
pub struct WorkBudget {
    spent: u64,
    limit: u64,
    /// Whether some work was skipped.
    is_cut: bool,
}

impl Default for WorkBudget {
    fn default() -> Self {
        Self::new(u64::MAX)
    }
}

impl WorkBudget {
    /// Creates a counter with a limit.
    pub const fn new(limit: u64) -> Self {
        Self { spent: 0, limit, is_cut: false }
    }

    /// Counts work before it is done. Returns `false` if it exceeds the limit.
    pub const fn spend(&mut self, units: u64) -> bool {
        if self.is_cut || units > self.limit - self.spent {
            self.is_cut = true;
            return false;
        }
        self.spent += units;
        true
    }

    /// Returns the units of work done.
    pub const fn spent(&self) -> u64 {
        self.spent
    }

    /// Checks whether some work was skipped.
    pub const fn is_cut(&self) -> bool {
        self.is_cut
    }
}

/// Set of the letters and digits of a word, and of the letters that occur more than once, as bits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Letters(u64);

const ALPHABET: u64 = (1 << 26) - 1;
/// First bit of the letters that occur more than once, after the bits of letters and ten digits.
const REPEATED_SHIFT: u32 = 36;

impl Letters {
    /// Returns the set of a word of small letters and digits.
    pub fn of(text: &str) -> Self {
        text.bytes().fold(Self::default(), |letters, byte| {
            letters.with(Self(match byte {
                b'a'..=b'z' => 1 << (byte - b'a'),
                b'0'..=b'9' => 1 << (26 + byte - b'0'),
                _ => 0,
            }))
        })
    }

    /// Returns the set of two words joined.
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0 | (self.0 & other.0 & ALPHABET) << REPEATED_SHIFT)
    }

    /// Returns the minimum number of edits between two words. An edit changes at most one letter of
    /// each.
    pub const fn edits_min(self, other: Self) -> usize {
        let (one, other) = ((self.0 & !other.0).count_ones(), (other.0 & !self.0).count_ones());
        if one > other { one as usize } else { other as usize }
    }

    /// Checks whether the set contains all letters of another word.
    pub const fn contains(self, other: Self) -> bool {
        other.0 & !self.0 == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letter_sets_give_a_lower_bound_of_the_edits() {
        let edits_min = |one: &str, other: &str| Letters::of(one).edits_min(Letters::of(other));
        assert_eq!(edits_min("petrov", "petrov"), 0);
        assert_eq!(edits_min("petrov", "petrow"), 1);
        assert_eq!(edits_min("anna", "an"), 2);
        assert_eq!(edits_min("abc", "xyz9"), 4);
        assert!(Letters::of("rami").with(Letters::of("makhlouf")) == Letters::of("ramimakhlouf"));
        assert!(Letters::of("petrov").contains(Letters::of("trop")));
        assert!(!Letters::of("petrov").contains(Letters::of("pp")));
    }

    #[test]
    fn work_beyond_the_budget_is_rejected() {
        let mut work = WorkBudget::new(10);
        assert!(work.spend(10) && !work.is_cut());
        assert!(!work.spend(1) && work.is_cut());
        assert_eq!(work.spent(), 10);
    }
}
