//! The reason for which a class label exists.
//!
//! Reviewers see the unsure answers, and users report the wrong ones. Neither is a random sample,
//! so a measure must know how each label was chosen.

use serde::{Deserialize, Serialize};
use verdict_config::definition::Outcome;

/// The `source` by which an application says that it chose a decision at random for a label.
pub const RANDOM_SOURCE: &str = "random_sample";

/// A group of decisions that get their labels in the same way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stratum {
    /// The decisions that the flow answered itself. Audits check a few of them.
    Confident,
    /// The decisions that the flow sent to review.
    Unsure,
}

impl Stratum {
    /// Both strata, in the order of their numbers.
    pub const ALL: [Self; 2] = [Self::Confident, Self::Unsure];

    /// Returns the stratum of a decision with this outcome in its response.
    #[must_use]
    pub const fn of(outcome: Outcome) -> Self {
        if matches!(outcome, Outcome::Review) { Self::Unsure } else { Self::Confident }
    }
}

/// The reason for which a decision has a class label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LabelOrigin {
    /// A random sample: an audit, the sample of a target accuracy, or that of an application.
    Random,
    /// The review of an unsure answer.
    Review,
    /// Somebody chose to send it: a reported outcome, or a case that was opened on purpose.
    Correction,
    /// The decision matured without a correction, under `silence: negative`.
    Silence,
}

impl LabelOrigin {
    /// Returns the origin of a reviewer's label. `is_sampled` says that a random draw opened the case.
    #[must_use]
    pub const fn of_case(stratum: Stratum, is_sampled: bool) -> Self {
        match stratum {
            Stratum::Unsure => Self::Review,
            Stratum::Confident if is_sampled => Self::Random,
            Stratum::Confident => Self::Correction,
        }
    }

    /// Returns whether labels of this origin stand for the unlabelled decisions of their stratum.
    #[must_use]
    pub const fn is_representative(self) -> bool {
        matches!(self, Self::Random | Self::Review)
    }
}
