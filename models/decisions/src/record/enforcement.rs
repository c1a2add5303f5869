//! The shadow outcome of a record, and whether it is imported.
//!
//! These are the last fields of the stored response. So records keep their format, and a scan finds
//! them without parsing any JSON.

use verdict_config::definition::Outcome;

use super::OpenRecord;
use crate::Decision;

const IMPORTED: &str = r#","imported":true"#;
const BEFORE_SHADOW_OUTCOME: &str = r#","enforced":false,"shadow_outcome":""#;

/// Returns the end of a response, which a record has until it is sealed. Windows read it before that.
pub(crate) fn unsealed_response(decision: &Decision) -> Vec<u8> {
    let mut end = String::new();
    if decision.imported.is_some() {
        end.push_str(IMPORTED);
    }
    if let Some(outcome) = decision.shadow_outcome {
        end.extend([BEFORE_SHADOW_OUTCOME, outcome.as_str(), "\""]);
    }
    if !end.is_empty() {
        end.push('}');
    }
    end.into_bytes()
}

/// Returns the response up to the field `enforced`, and the shadow outcome.
pub(super) fn split_shadow_outcome(response: &[u8]) -> Option<(&[u8], Outcome)> {
    let response = response.strip_suffix(b"\"}")?;
    Outcome::ALL.iter().find_map(|outcome| {
        let before = response.strip_suffix(outcome.as_str().as_bytes())?;
        Some((before.strip_suffix(BEFORE_SHADOW_OUTCOME.as_bytes())?, *outcome))
    })
}

impl OpenRecord {
    /// Returns the flow's own outcome, if it was not enforced: in shadow mode, or for an imported payment.
    #[must_use]
    pub fn shadow_outcome(&self) -> Option<Outcome> {
        split_shadow_outcome(&self.answer).map(|(_, outcome)| outcome)
    }

    /// Returns the outcome that the flow gives when it is live.
    #[must_use]
    pub fn live_outcome(&self) -> Outcome {
        self.shadow_outcome().unwrap_or(self.outcome)
    }

    /// Returns whether the record is a payment of an imported history.
    #[must_use]
    pub fn is_imported(&self) -> bool {
        let before = split_shadow_outcome(&self.answer).map(|(before, _)| before);
        let fields = before.or_else(|| self.answer.strip_suffix(b"}"));
        fields.is_some_and(|fields| fields.ends_with(IMPORTED.as_bytes()))
    }

    /// Returns the outcome that windows count. In shadow mode it is the live one, so that going live
    /// changes no window.
    #[must_use]
    pub fn counted_outcome(&self) -> Outcome {
        if self.is_imported() { self.outcome } else { self.live_outcome() }
    }

    /// Returns the time at which the decision counts in windows. A request from the future counts at
    /// its arrival, but did not before evaluation version 6.
    #[must_use]
    pub fn counted_at(&self) -> verdict_config::TimestampMs {
        let is_limited = self.evaluation >= verdict_config::EvaluationVersion::V6.number();
        if is_limited { self.as_of.min(self.received_at) } else { self.as_of }
    }
}
