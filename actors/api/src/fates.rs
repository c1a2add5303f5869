//! The figures of counts by what became of each decision.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_labels::estimate::EstimatedRange;

/// A number of payments with their money.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Payments {
    /// The payments.
    pub count: u64,
    /// Their money by currency, converted where the flow has a rate. An unknown currency has the
    /// empty name.
    pub money: BTreeMap<String, f64>,
}

/// Some payments, by whether they were fraud.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PaymentsByTruth {
    /// All of them.
    pub all: Payments,
    /// An outcome or a reviewer says that they were fraud.
    pub fraud: Payments,
    /// An outcome or a reviewer says that they were good, or they matured without a dispute.
    pub good: Payments,
    /// Nobody has disputed them so far.
    pub undisputed: Payments,
    /// Waiting will not tell, for example because they were stopped.
    pub unknowable: Payments,
    /// The share of known fraud in all of them. It is `null` if none has a label, or most are
    /// unknowable.
    pub fraud_rate_so_far: Option<f64>,
}

/// What became of some decisions.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Fates {
    /// All decisions.
    pub decided: PaymentsByTruth,
    /// The payments that went through.
    pub went_through: Payments,
    /// The known fraud among those.
    pub lost: Payments,
    /// The payments with a chargeback of their own.
    pub charged_back: Payments,
    /// The reviews without a known resolution.
    pub in_review: Payments,
    /// The payments that were stopped.
    pub stopped: PaymentsByTruth,
    /// The same by who stopped them: `flow`, `reviewer` or `application`.
    pub stopped_by: BTreeMap<String, Payments>,
    /// The share of each outcome in the responses. It is empty without decisions.
    pub outcome_rates: BTreeMap<String, f64>,
    /// The decisions that the flow did not enforce, by the outcome that it would have given.
    pub shadow: BTreeMap<String, PaymentsByTruth>,
    /// The decisions from an imported history. All other figures include them.
    pub imported: Payments,
}

/// The losses of a period once all its chargebacks have arrived.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LossEstimate {
    /// The number of lost payments; `null` if the data cannot tell.
    pub count: Option<EstimatedRange>,
    /// The lost money, for the currencies for which the data can tell.
    pub money: BTreeMap<String, EstimatedRange>,
    /// The median time from a lost payment to its label.
    pub median_delay_ms: Option<i64>,
    /// The time of the newest label, if the pause since then is unusual. The estimate takes later ones as missing.
    pub labels_until: Option<TimestampMs>,
    /// Why `count` is unknown.
    pub why_unknown: Option<String>,
}
