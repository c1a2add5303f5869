//! The fate of a decision: whether its payment went through, who settled that, and whether it was
//! fraud.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::definition::{LabelValue, Outcome};

/// Everything that determines the fate of one decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    /// The outcome in the response. For an imported payment, the outcome in its file.
    pub outcome: Outcome,
    /// Why the response approves a payment that the flow objects to.
    pub waiver: Option<Waiver>,
    /// What was reported after the decision.
    pub reports: Reports,
    /// What the absence of a label means by now.
    pub silence: SilenceMeans,
}

/// The reason for which a flow did not enforce its own outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Waiver {
    /// The flow is in shadow mode.
    ShadowMode,
    /// The payment is in the control group.
    ControlGroup,
}

/// The reported outcomes of a decision and of its unit, as the flow's label reads them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Reports {
    /// The value of the label's matching entry with the highest rank.
    pub label: Option<LabelValue>,
    /// The resolution of the decision's case.
    pub resolution: Option<LabelValue>,
    /// Whether this very payment was charged back. A chargeback of its unit does not count.
    pub is_charged_back: bool,
    /// Whether the application reported that the payment failed, for example at 3-D Secure.
    pub has_failed: bool,
}

/// The meaning of a missing label for a payment that went through.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SilenceMeans {
    /// The decision is young, so a label may still arrive.
    TooEarly,
    /// The decision is mature, and the label has `silence: negative`.
    Good,
    /// The flow has no label, the label has `silence: unknown`, or outcomes were erased or lost.
    Nothing,
}

/// What became of a decision.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct Fate {
    /// Whether the payment went through.
    pub passage: Passage,
    /// Who let it through or stopped it.
    pub by: Decider,
    /// Whether it was fraud.
    pub truth: Truth,
}

/// Whether a payment went through.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Passage {
    /// It went through.
    WentThrough,
    /// It was stopped.
    Stopped,
    /// It was sent to review, and no resolution is known.
    InReview,
}

/// Who let a payment through or stopped it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Decider {
    /// The flow's outcome.
    Flow,
    /// Shadow mode, against the flow's outcome.
    ShadowMode,
    /// The control group, against the flow's outcome.
    ControlGroup,
    /// A reviewer.
    Reviewer,
    /// The application: by a challenge, by a failure, or by ignoring the outcome.
    Application,
}

/// Whether a payment was fraud.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Truth {
    /// An outcome or a reviewer says that it was fraud.
    Fraud,
    /// An outcome or a reviewer says that it was good, or it matured without a dispute.
    Good,
    /// Nobody has disputed it so far.
    Undisputed,
    /// Waiting will not tell, for example because a stopped payment gets no chargeback.
    Unknowable,
}

impl Facts {
    /// Returns what became of the decision.
    #[must_use]
    pub fn fate(&self) -> Fate {
        let (passage, by) = self.passage();

        let truth = match (self.reports.label.or(self.reports.resolution), self.silence) {
            (Some(LabelValue::Positive), _) => Truth::Fraud,
            (Some(LabelValue::Negative), _) => Truth::Good,
            (None, _) if passage == Passage::Stopped => Truth::Unknowable,
            (None, SilenceMeans::TooEarly) => Truth::Undisputed,
            (None, SilenceMeans::Good) => Truth::Good,
            (None, SilenceMeans::Nothing) => Truth::Unknowable,
        };

        Fate { passage, by, truth }
    }

    /// Returns whether the flow declined a payment that went through anyway.
    #[must_use]
    pub fn is_unenforced_decline(&self) -> bool {
        self.outcome >= Outcome::Decline && self.reports.is_charged_back
    }

    fn passage(&self) -> (Passage, Decider) {
        let (expected, by) = self.expected_passage();

        // A chargeback proves that the payment went through, whatever anybody decided or reported.
        let reported = if self.reports.is_charged_back {
            Passage::WentThrough
        } else if self.reports.has_failed {
            Passage::Stopped
        } else {
            expected
        };

        (reported, if reported == expected { by } else { Decider::Application })
    }

    /// Only a review waits for its case. The resolution of any other decision comes afterwards.
    const fn expected_passage(&self) -> (Passage, Decider) {
        match self.outcome {
            Outcome::Approve => match self.waiver {
                None => (Passage::WentThrough, Decider::Flow),
                Some(Waiver::ShadowMode) => (Passage::WentThrough, Decider::ShadowMode),
                Some(Waiver::ControlGroup) => (Passage::WentThrough, Decider::ControlGroup),
            },
            Outcome::Challenge => (Passage::WentThrough, Decider::Application),
            Outcome::Review => match self.reports.resolution {
                None => (Passage::InReview, Decider::Flow),
                Some(LabelValue::Negative) => (Passage::WentThrough, Decider::Reviewer),
                Some(LabelValue::Positive) => (Passage::Stopped, Decider::Reviewer),
            },
            Outcome::Decline | Outcome::Block => (Passage::Stopped, Decider::Flow),
        }
    }
}

impl Fate {
    /// Returns the label to learn from, if there is one.
    #[must_use]
    pub const fn label(self) -> Option<LabelValue> {
        match self.truth {
            Truth::Fraud => Some(LabelValue::Positive),
            Truth::Good => Some(LabelValue::Negative),
            Truth::Undisputed | Truth::Unknowable => None,
        }
    }

    /// Returns whether the payment's money was lost.
    #[must_use]
    pub fn is_loss(self) -> bool {
        self.passage == Passage::WentThrough && self.truth == Truth::Fraud
    }
}
