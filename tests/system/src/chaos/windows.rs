//! Payments at one site, whose responses show which records a window has counted.
//!
//! As in [`regions`](super::regions), the n-th payment of a card has the amount 4^n. The window is
//! short, because an open loss marks every decision until the window has passed. Every
//! third card pays in a second flow, whose window never forgets.

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::catalogue::put;

/// The flow of the payments.
pub const FLOW: &str = "charge";
/// The flow whose window is over `ever`, by a key of two fields.
pub const LONG_FLOW: &str = "long-charge";
/// Payments of a card. Their sum stays below 13 digits, which a node could redact as a card number.
pub const POSITIONS: u8 = 19;
/// The age up to which a payment is in the window, whatever its buckets are.
pub const COUNTED_US: u64 = 40_000_000;

/// The window in a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sum {
    /// The sum of the earlier amounts.
    pub value: u64,
    /// `windows.lag_ms`.
    pub lag_ms: u64,
    /// Whether `degraded` has a mark.
    pub is_marked: bool,
}

/// A payment. No client repeats one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Charge {
    /// The number of the card.
    pub card: u64,
    /// The position among the card's payments.
    pub position: u8,
    /// The node that received it.
    pub node: u64,
    /// Time of sending, in microseconds.
    pub begin_us: u64,
    /// Time of the response.
    pub end_us: u64,
    /// The window, if the node has decided.
    pub sum: Option<Sum>,
}

/// Returns the flow in which a card pays.
#[must_use]
pub const fn flow_of(card: u64) -> &'static str {
    if card.is_multiple_of(3) { LONG_FLOW } else { FLOW }
}

/// Returns the input of a payment.
#[must_use]
pub fn input(card: u64, position: u8) -> Json {
    json!({ "card": format!("card-{card}"), "shop": "s", "amount": 1_u64 << (2 * position) })
}

/// Returns the flows and their rules.
#[must_use]
pub fn objects() -> Vec<Json> {
    let objects = |name: &str, when: &str, windows: Json| {
        let rule = json!({ "id": "seen", "when": when, "then": { "points": 1, "reason": "SEEN" } });
        let text = json!({ "type": "string" });
        let flow = json!({ "flow": name, "unit": "card", "rules": [name], "windows": windows,
            "fields": { "card": text, "shop": text, "amount": { "type": "int" } } });
        let rules = json!({ "rule_set": name, "flow": name, "rules": [rule] });
        [put("flow", name, flow), put("rule_set", name, rules)]
    };
    let ever = json!({ "of": "sum", "over": "ever", "key": ["card", "shop"], "value": "amount" });
    let short = objects(FLOW, "window_sum(\"1m\", card, amount) >= 0", json!({}));
    [short, objects(LONG_FLOW, "windows.paid >= 0", json!({ "paid": ever }))].concat()
}
