//! The impact of a change on payments. A backtest computes it, and a draft stores it for its approver.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a change would have done to payments and their money. Pairs are before and after the change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeImpact {
    /// Each outcome that occurs before or after the change.
    pub outcomes: Vec<OutcomeImpact>,
    /// The payments that are declined, blocked or rejected only after the change.
    pub stopped: ImpactGroup,
    /// Those of them that nobody stopped at the time, and that are not known as fraud.
    pub undisputed_stopped: ImpactSum,
    /// The payments that are challenged or reviewed after the change, and approved before.
    pub delayed: ImpactGroup,
    /// The payments that are declined, blocked or rejected only before the change.
    pub released: ImpactGroup,
    /// The known fraud that goes through.
    pub lost: [ImpactSum; 2],
    /// The decisions that are not approved and have no label. Each may be a false alarm.
    pub unlabelled_alarms: [u64; 2],
    /// What makes these figures incomplete or misleading.
    pub warnings: Vec<String>,
}

/// The payments with one outcome.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OutcomeImpact {
    /// The outcome, or `rejected`.
    pub outcome: String,
    /// The payments before the change.
    pub before: ImpactGroup,
    /// The payments after the change.
    pub after: ImpactGroup,
}

/// Payments by what became of them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ImpactGroup {
    /// All of them.
    pub all: ImpactSum,
    /// Those with a positive label.
    pub fraud: ImpactSum,
    /// Those with a negative label.
    pub good: ImpactSum,
    /// Those that are too young for a label, and that nobody has disputed so far.
    pub undisputed: ImpactSum,
    /// Those that will get no label, such as declined ones.
    pub unknowable: ImpactSum,
}

/// A number of payments with their money.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ImpactSum {
    /// The number of payments.
    pub count: u64,
    /// Their money by currency. An unknown currency has the empty name.
    pub money: BTreeMap<String, f64>,
}
