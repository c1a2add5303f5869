//! A sample of the negative rows of a training, which keeps its memory within a limit.

use siphasher::sip::SipHasher13;
use verdict_config::{Code, Fault};

/// The choice of negatives. A smaller share keeps a subset of a larger one's rows, so a reader that
/// does not know their number can begin with all.
#[derive(Debug, Clone, Copy)]
pub struct NegativeSample {
    /// Maximum rows of both labels.
    pub rows_max: u64,
    /// The seed of the choice.
    pub seed: u64,
    /// The chance of each negative.
    pub share: f64,
}

impl NegativeSample {
    /// Returns whether the negative in a line is chosen.
    #[must_use]
    pub fn keeps(&self, line: u32) -> bool {
        let hash = SipHasher13::new_with_keys(self.seed, 0).hash(&line.to_le_bytes());
        hash as f64 <= self.share * u64::MAX as f64
    }

    /// Lowers the share, because there are too many rows.
    ///
    /// # Errors
    /// The positives leave too little room.
    pub fn shrink(&mut self, positives: u64) -> Result<(), Fault> {
        if positives > self.rows_max / 2 {
            let message = format!(
                "a training holds at most {} rows (--rows-max), and the positives take over half of \
                 them: raise it, or give a shorter period",
                self.rows_max
            );
            return Err(Fault::new(Code::LimitExceeded, "", message));
        }
        self.share *= 0.9;
        Ok(())
    }
}
