//! The test for a period with too few positive labels.
//!
//! Fewer chargebacks alone prove nothing: an attack ends, or a new model declines more. So they must
//! also be fewer than the scores of the payments that went through have predicted.

use std::ops::Range;

/// The fewest positives that must be due before their absence counts.
pub const OWED_MIN: f64 = 10.0;
/// The parts of the past whose rates show how much the rate usually varies.
const PAST_PARTS: usize = 8;
/// The fewest earlier positives that give a rate.
const PAST_POSITIVES_MIN: f64 = 20.0;
/// The largest share of the expected positives that is a shortfall.
const SHORTFALL_MAX: f64 = 0.7;
/// Above this rate positives are frequent. Their rate swings, so nearly all must be missing.
const FREQUENT_RATE: f64 = 0.15;
const FREQUENT_SHORTFALL_MAX: f64 = 0.1;
/// The G statistic that proves a shortfall. It is high because the search tries many periods.
const EVIDENCE_MIN: f64 = 20.0;
/// The log-likelihood ratio that proves a repair.
const REPAIR_EVIDENCE_MIN: f64 = 3.0;
/// Sure scores lower the variance of a count, but to no less than this share.
const VARIANCE_SHARE_MIN: f64 = 0.4;
/// Up to this ratio of variance to mean, the counts of blocks can be independent.
const DISPERSION_BY_CHANCE: f64 = 1.5;
/// The most by which swings of the past lower the expected rate.
const SWING_MAX: f64 = 0.7;
/// Below this share of its earlier mean score, the traffic itself has less fraud.
const CALMER_SHARE: f64 = 0.8;

/// The sums of consecutive decisions.
#[derive(Clone, Copy, Default)]
pub struct Sums {
    /// All decisions that have a score, also the declined ones, and the sum of their scores.
    pub scored: f64,
    pub scores: f64,
    /// The payments that went through, each times the share of labels that are overdue at its age.
    pub due: f64,
    /// The same with the share that has usually arrived.
    pub usual: f64,
    pub positives: f64,
    /// The part of `due` with a score, with its predicted positives and their variance.
    pub due_scored: f64,
    pub predicted: f64,
    pub variance: f64,
}

impl Sums {
    fn of(blocks: &[Self]) -> Self {
        blocks.iter().fold(Self::default(), |sum, block| Self {
            scored: sum.scored + block.scored,
            scores: sum.scores + block.scores,
            due: sum.due + block.due,
            usual: sum.usual + block.usual,
            positives: sum.positives + block.positives,
            due_scored: sum.due_scored + block.due_scored,
            predicted: sum.predicted + block.predicted,
            variance: sum.variance + block.variance,
        })
    }

    fn predicted_rate(self) -> Option<f64> {
        ratio(self.predicted, self.due_scored)
    }
}

fn ratio(part: f64, whole: f64) -> Option<f64> {
    (whole > 0.0).then(|| part / whole)
}

/// The decisions before a period.
#[derive(Clone, Copy)]
struct Past {
    sums: Sums,
    rate: f64,
    /// The rate less its usual swing.
    low_rate: f64,
    /// The factor by which bursts of fraud raise the variance of a count; at least 1.
    dispersion: f64,
}

impl Past {
    fn new(blocks: &[Sums]) -> Option<Self> {
        let sums = Sums::of(blocks);
        let rate = ratio(sums.positives, sums.usual)?;
        if sums.positives < PAST_POSITIVES_MIN {
            return None;
        }

        // The variance between the parts, beyond twice that of chance.
        let mut excess = 0.0;
        let mut squares = 0.0;
        for part in blocks.chunks(blocks.len().div_ceil(PAST_PARTS)).map(Sums::of) {
            let expected = rate * part.usual;
            excess += (part.positives - expected).powi(2) - 2.0 * expected;
            squares += expected.powi(2);
        }
        let swing = f64::max(excess / squares, 0.0).sqrt().min(SWING_MAX);

        // Differences between neighbours show bursts, and ignore slow changes.
        let residual = |block: Sums| block.positives - rate * block.usual;
        let jumps = blocks.windows(2).map(|pair| (residual(pair[1]) - residual(pair[0])).powi(2));
        let dispersion = jumps.sum::<f64>() / (2.0 * sums.positives);
        let dispersion = if dispersion > DISPERSION_BY_CHANCE { dispersion } else { 1.0 };

        Some(Self { sums, rate, low_rate: rate * (1.0 - swing), dispersion })
    }

    /// Returns the lowest rate of positives that an honest explanation gives later decisions.
    fn expected_rate(self, later: Sums) -> f64 {
        let calibration = self.sums.predicted_rate().and_then(|rate| ratio(self.rate, rate));

        // After an attack, good payments that look like it still get high scores.
        let mean_score = |sums: Sums| ratio(sums.scores, sums.scored);
        let calming = (mean_score(later).zip(mean_score(self.sums)))
            .and_then(|(now, before)| ratio(now, before))
            .filter(|share| *share < CALMER_SHARE);

        let correction = calibration.unwrap_or(1.0).min(1.0) * calming.unwrap_or(1.0);
        self.low_rate.min(later.predicted_rate().unwrap_or(0.0) * correction)
    }

    /// Returns the G statistic of two Poisson counts, if a period has too few positives.
    fn evidence(self, period: Sums) -> Option<f64> {
        let expected = self.expected_rate(period) * period.due;
        let limit = if self.rate > FREQUENT_RATE { FREQUENT_SHORTFALL_MAX } else { SHORTFALL_MAX };
        if expected < OWED_MIN || period.positives > limit * expected {
            return None;
        }

        let before = self.sums.positives;
        let pooled = (before + period.positives) / (before + expected);
        let own = period.positives * (period.positives.max(1.0) / (pooled * expected)).ln();
        let variance_share = ratio(period.variance, period.predicted)?.max(VARIANCE_SHARE_MIN);
        Some(2.0 * (own - before * pooled.ln()) / (variance_share * self.dispersion))
    }
}

/// Blocks with too few positives.
pub struct Shortfall {
    pub blocks: Range<usize>,
    past: Past,
    pub positives: f64,
    pub expected: f64,
}

impl Shortfall {
    pub fn find_strongest(blocks: &[Sums]) -> Option<Self> {
        let mut strongest = None;
        let mut evidence_max = EVIDENCE_MIN;
        for start in PAST_PARTS..blocks.len() {
            let Some(past) = Past::new(&blocks[..start]) else { continue };
            for end in start + 1..=blocks.len() {
                let period = Sums::of(&blocks[start..end]);
                if let Some(evidence) = past.evidence(period).filter(|found| *found > evidence_max)
                {
                    let positives = period.positives;
                    let expected = past.expected_rate(period) * period.due;
                    evidence_max = evidence;
                    strongest = Some(Self { blocks: start..end, past, positives, expected });
                }
            }
        }
        strongest
    }

    /// Returns whether the later decisions fit the usual rate much better than the lowered one.
    pub fn is_repaired(&self, blocks: &[Sums]) -> bool {
        let later = Sums::of(&blocks[self.blocks.end..]);
        let expected = self.past.expected_rate(later) * later.usual;
        let share = self.positives.max(1.0) / self.expected;
        later.due > 0.0
            && -later.positives * share.ln() - (1.0 - share) * expected >= REPAIR_EVIDENCE_MIN
    }
}
