//! Errors, and the limit that keeps sums of untrusted counts from overflowing.

/// The largest count in a profile or an accumulator.
pub const COUNT_MAX: u64 = 1 << 40;

/// The reason that data cannot be read, merged or compared.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DriftError {
    /// The counts belong to another reference.
    #[error("the counts belong to another reference profile: wait for a new window")]
    OtherReference,
    /// The counts contradict each other or exceed their limits.
    #[error("the counts are corrupted")]
    Corrupted,
    /// A profile cannot be read.
    #[error("the profile is invalid ({0}): make a new one with `verdict drift profile`")]
    Profile(String),
    /// A window is too small for a reference.
    #[error("the window has {0} rows, and a reference needs {1}: wait, or take a longer window")]
    TooFewRows(u64, u64),
}

/// Returns the sum of counts, at most `u64::MAX`.
pub fn total<'a>(counts: impl IntoIterator<Item = &'a u64>) -> u64 {
    counts.into_iter().fold(0, |sum, count| sum.saturating_add(*count))
}

/// Adds counts position by position.
pub fn add_counts(sums: &mut [u64], counts: &[u64]) {
    sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum = sum.saturating_add(*count));
}
