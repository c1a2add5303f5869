//! The order in which lists show the reasons of a decision: the deciding one, and then the alphabet.

use std::cmp::Reverse;

use serde::Deserialize;
use verdict_config::definition::Outcome;

use crate::OpenRecord;

/// Returns a key by which the deciding reason is the least: it asks for the outcome, or has most points.
pub(crate) fn rank(
    decided: Outcome,
    asked: Option<Outcome>,
    points: Option<i32>,
) -> (bool, Reverse<i32>) {
    (asked != Some(decided), Reverse(points.unwrap_or(0)))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Response {
    reasons: Vec<Reason>,
    principal_reasons: Vec<Reason>,
}

#[derive(Deserialize)]
struct Reason {
    code: String,
    source: String,
    points: Option<i32>,
    outcome: Option<Outcome>,
    text: Option<String>,
}

impl OpenRecord {
    /// Returns the reason codes in that order, also for records of earlier releases, and the
    /// description of the deciding rule.
    #[must_use]
    pub fn listed_reasons(&self) -> (Vec<String>, Option<String>) {
        let Response { reasons, principal_reasons } =
            serde_json::from_slice(&self.answer).unwrap_or_default();
        let mut codes: Vec<String> = self.reasons.iter().map(ToString::to_string).collect();
        let Some(first) =
            reasons.iter().min_by_key(|it| rank(self.live_outcome(), it.outcome, it.points))
        else {
            return (codes, None);
        };
        codes.sort_by_key(|code| *code != first.code);
        let is_first = |it: &Reason| it.source == first.source && it.code == first.code;
        (codes, principal_reasons.into_iter().find(is_first).and_then(|it| it.text))
    }
}
