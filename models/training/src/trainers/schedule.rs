//! Schedules of the learning rate.

/// Course of the learning rate. Every schedule first rises over a twentieth of the steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Schedule {
    /// A straight fall to a hundredth.
    #[default]
    Linear,
    /// Half a cosine wave down to a hundredth (Loshchilov and Hutter 2017).
    Cosine,
    /// No fall.
    Constant,
}

impl Schedule {
    /// Every schedule.
    pub const ALL: [Self; 3] = [Self::Linear, Self::Cosine, Self::Constant];

    /// Returns the name on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Linear => "linear",
            Self::Cosine => "cosine",
            Self::Constant => "constant",
        }
    }

    /// Returns the fraction of the maximum learning rate, 0.01 to 1, after `step` of `steps` steps.
    #[must_use]
    pub fn factor(self, step: u64, steps: u64) -> f64 {
        let done = (step as f64 / steps.max(1) as f64).min(1.0);
        if done < 0.05 {
            return (done / 0.05).max(0.02);
        }
        let left = (1.0 - done) / 0.95;
        match self {
            Self::Linear => left.max(0.01),
            Self::Cosine => (0.5 - 0.5 * (std::f64::consts::PI * left).cos()).max(0.01),
            Self::Constant => 1.0,
        }
    }
}
