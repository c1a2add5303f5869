//! Synthetic training data for the demo's models: pure functions from a seed to CSV texts.
//!
//! The texts are plausible but not real, and no model can classify them perfectly: classes share
//! words, some rows carry no signal, and a few labels are wrong, as in real data. The same seed
//! gives the same bytes on every machine.
//!
//! | model | network | columns | label |
//! |---|---|---|---|
//! | `industry` | `ngram_mlp` | name, description | 16 NAICS sectors (to practise with) |
//! | `payment-risk` | `joined_mlp` | basket, and what the flow `payment` knows | fraud, legit |
//! | `message-fraud` | `ngram_mlp` | text | fraud, ham |
//! | `payment-anomaly` | `isolation_forest` | the numbers of a payment | anomaly, normal (for `eval` only) |

mod history;
mod incidents;
mod industry;
mod messages;
mod payments;
mod scenario;
mod seeded;
mod traffic;

use verdict_config::time::DAY_MS;

pub use scenario::{Fraud, Scenario};
use seeded::Seeded;
pub use traffic::{GeneratedPayment, Traffic};

/// Names of the demo's models, each of which has a training set.
pub const MODELS: [&str; 4] = ["industry", "payment-risk", "message-fraud", "payment-anomaly"];

/// Phrases for business activities, with their NAICS sector and MCC. A language model wrote and labelled them.
pub const ACTIVITIES: &str = include_str!("generate/activities.csv");

/// Number of rows in each training set.
pub const ROWS: usize = 3_000;

/// Seed for the training of the demo's models.
pub const SEED: u64 = 20_260_101;

/// Input of `verdict train` for one of the demo's models.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrainingSet {
    /// Name of the model.
    pub model: &'static str,
    /// Name of its network.
    pub network: &'static str,
    /// Column with the labels.
    pub label: &'static str,
    /// Columns with free text.
    pub text: &'static [&'static str],
    /// Columns with numbers and categories.
    pub features: &'static [&'static str],
    /// CSV text: a header and [`ROWS`] lines.
    pub csv: String,
}

/// Returns the training set of a demo model, or `None` if the demo has no such model.
#[must_use]
pub fn training_set(model: &str, seed: u64) -> Option<TrainingSet> {
    let set = match model {
        "industry" => TrainingSet {
            model: "industry",
            network: "ngram_mlp",
            label: "label",
            text: &["name", "description"],
            features: &[],
            csv: industry::csv(&mut Seeded::new(seed), ROWS),
        },
        "payment-risk" => TrainingSet {
            model: "payment-risk",
            network: "joined_mlp",
            label: "label",
            text: &["basket"],
            features: payments::RISK_FEATURES,
            csv: payments::risk_csv(&mut Seeded::new(seed ^ 1), ROWS),
        },
        "message-fraud" => TrainingSet {
            model: "message-fraud",
            network: "ngram_mlp",
            label: "label",
            text: &["text"],
            features: &[],
            csv: messages::csv(&mut Seeded::new(seed ^ 2), ROWS),
        },
        "payment-anomaly" => TrainingSet {
            model: "payment-anomaly",
            network: "isolation_forest",
            label: "label",
            text: &[],
            features: payments::ANOMALY_FEATURES,
            csv: payments::anomaly_csv(&mut Seeded::new(seed ^ 3), ROWS),
        },
        _ => return None,
    };
    Some(set)
}

/// Returns the names and texts of a history of payments and of its chargebacks.
#[must_use]
pub fn history_files(seed: u64) -> [(&'static str, String); 2] {
    let [payments, chargebacks] = history::csv(&mut Seeded::new(seed ^ 4));
    [("payments.csv", payments), ("chargebacks.csv", chargebacks)]
}

/// Returns descriptions of businesses with their true sectors, without an end.
pub fn businesses(seed: u64) -> impl Iterator<Item = (String, &'static str)> {
    let mut seeded = Seeded::new(seed);
    std::iter::repeat_with(move || industry::business(&mut seeded))
}

/// Returns the payments of a small firm over some days from 2026-01-01, in the order of time.
pub fn firm_payments(days: u16, seed: u64) -> impl Iterator<Item = GeneratedPayment> {
    const REGULAR_SHARE: f64 = 0.8;

    let start_ms = history::START_MS.cast_signed();
    let period_ms = start_ms..start_ms + i64::from(days) * DAY_MS;
    let mut traffic = Traffic::new(Scenario::firm(&period_ms), seed);
    let mut at_ms = start_ms;

    std::iter::from_fn(move || {
        at_ms = traffic.next_time(at_ms);
        period_ms.contains(&at_ms).then(|| traffic.payment(at_ms, REGULAR_SHARE))
    })
}

#[cfg(test)]
mod estimate_tests;
#[cfg(test)]
mod tests;
