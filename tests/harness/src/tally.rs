//! Two flows whose responses show the windows that they read: one exchanged, and one exact.

use serde_json::{Value as Json, json};

/// Returns the name of a flow.
#[must_use]
pub const fn flow(is_exact: bool) -> &'static str {
    if is_exact { "tally_exact" } else { "tally" }
}

/// Returns the path for decisions of a flow.
#[must_use]
pub fn path(is_exact: bool) -> String {
    format!("/v1/decisions/{}", flow(is_exact))
}

/// Returns the changes that create a flow. It reads the count and the sum of a card's amounts.
#[must_use]
pub fn changes(is_exact: bool) -> Vec<Json> {
    let name = flow(is_exact);
    // A day outlasts every run, so no event leaves the windows.
    let windows = json!({
        "window_sum": { "of": "sum", "over": "24h", "key": "card", "value": "amount", "exact": is_exact },
        "window_count": { "of": "count", "over": "24h", "key": "card", "exact": is_exact },
    });
    let when = "windows.window_sum >= 0 && windows.window_count >= 0";
    let rule = json!({ "id": "seen", "when": when, "then": { "points": 1, "reason": "SEEN" } });
    let rules = json!({ "rule_set": name, "flow": name, "rules": [rule] });
    let flow = json!({ "flow": name, "unit": "card", "rules": [name], "windows": windows, "fields": {
        "card": { "type": "string", "need": "required" },
        "amount": { "type": "int", "need": "required" },
    }});
    let put = |kind, body| json!({ "kind": kind, "name": name, "op": "put", "body": body });
    vec![put("flow", flow), put("rule_set", rules)]
}

/// Returns the body of a test decision, which reads a card's windows and adds nothing.
#[must_use]
pub fn probe(card: &str) -> Json {
    json!({ "test": true, "input": { "card": card, "amount": 0 } })
}

/// Returns the value of `window_sum` or `window_count` in a decision.
#[must_use]
pub fn value(decision: &Json, function: &str) -> Option<u64> {
    let values = decision["reasons"][0]["evidence"]["values"].as_object()?;
    values.iter().find(|(name, _)| name.contains(function))?.1.as_u64()
}

/// Returns whether a decision has a mark in `degraded`.
#[must_use]
pub fn is_marked(decision: &Json, mark: &str) -> bool {
    decision["degraded"].as_array().is_some_and(|marks| marks.iter().any(|found| found == mark))
}
