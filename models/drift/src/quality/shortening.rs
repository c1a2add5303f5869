//! The search for truncated texts in the distribution of their lengths.
//!
//! A new kind of text may be a little shorter too. So a shortening is either a pile of texts at one
//! length, as a cut leaves it, or a change of most texts.

use verdict_stats::sketch::ReferenceBins;

use crate::Distribution;
use crate::error::total;
use crate::measures::share;

/// The least share of texts that pile up. A compressed reference shows smaller piles by itself.
const PILE_MIN: f64 = 0.05;
/// The least share of texts that have become shorter, if they have no common length.
const SHIFT_MIN: f64 = 0.5;

/// Texts that are shorter than those of the reference.
#[derive(Debug, Clone, Copy)]
pub struct Shortening {
    /// The length of the longest such text.
    pub characters: f64,
    /// Whether all of them have this length.
    pub is_cut: bool,
    /// Their number in the reference and in the current rows.
    pub counts: [u64; 2],
}

impl Shortening {
    /// Returns whether most texts have become shorter.
    pub fn is_general(reference: &Distribution, current: &Distribution) -> bool {
        let (n, m) = (reference.count(), current.count());
        reference
            .joined(current)
            .any(|(_, before, now)| share(now, m) - share(before, n) >= SHIFT_MIN)
    }

    /// Compares counts in the bins of a reference that has no distribution. Bins show no pile.
    pub fn of_bins(reference: &ReferenceBins, current: &[u64]) -> Option<Self> {
        let (n, m) = (total(&reference.counts), total(current));
        let rise = |[before, now]: [u64; 2]| share(now, m) - share(before, n);

        let candidates = reference.edges.iter().enumerate().map(|(bin, edge)| {
            let counts =
                [&reference.counts[..], current].map(|all| total(all.iter().take(bin + 1)));
            Self { characters: edge.ceil() - 1.0, is_cut: false, counts }
        });
        let largest =
            candidates.max_by(|left, right| rise(left.counts).total_cmp(&rise(right.counts)));
        largest.filter(|found| rise(found.counts) >= SHIFT_MIN)
    }

    /// Compares two distributions of lengths.
    pub fn find(reference: &Distribution, current: &Distribution) -> Option<Self> {
        let (n, m) = (reference.count(), current.count());
        let rise = |[before, now]: [u64; 2]| share(now, m) - share(before, n);

        let mut candidates = Vec::new();
        let mut shorter = [0, 0];
        for (characters, before, now) in reference.joined(current) {
            let not_longer = [before, now];
            let equal = [before - shorter[0], now - shorter[1]];
            shorter = not_longer;

            // The texts of a cut were longer before.
            if rise(equal) >= PILE_MIN && rise(not_longer) >= rise(equal) / 2.0 {
                candidates.push(Self { characters, is_cut: true, counts: equal });
            }
            if rise(not_longer) >= SHIFT_MIN {
                candidates.push(Self { characters, is_cut: false, counts: not_longer });
            }
        }

        // A cut says more, so it wins if it explains half of a shift.
        let rank = |found: &Self| rise(found.counts) * if found.is_cut { 2.0 } else { 1.0 };
        candidates.into_iter().max_by(|left, right| rank(left).total_cmp(&rank(right)))
    }
}
