//! The response to a decision request.

use std::sync::Arc;

use verdict_config::definition::Outcome;

use crate::observation::Durations;

/// The mark of a `durable` decision whose replica did not confirm the record.
const NOT_REPLICATED: &[u8] = b"\"not_replicated\"";
/// The start of the marks in a response. Only fields before it can have names that users chose.
const MARKS_START: &[u8] = b"\"degraded\":[";

/// The response to a decision request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecisionResponse {
    /// The decision's id.
    pub decision_id: Arc<str>,
    /// The revision that the decision used.
    pub revision: u64,
    /// The decision's outcome.
    pub outcome: Outcome,
    /// The response's JSON, as recorded.
    pub json: Vec<u8>,
    /// Whether this is the stored response to a repeated request.
    pub repeated: bool,
    /// The time of each stage. A stored response has none.
    pub durations: Durations,
}

impl DecisionResponse {
    /// Adds `not_replicated` to `degraded`. The record lacks this mark, because it is written first.
    pub(crate) fn mark_not_replicated(&mut self) {
        let found = self.json.windows(MARKS_START.len()).rposition(|text| text == MARKS_START);
        let Some(start) = found.map(|position| position + MARKS_START.len()) else { return };

        let mut mark = NOT_REPLICATED.to_vec();
        if self.json.get(start) != Some(&b']') {
            mark.push(b',');
        }
        self.json.splice(start..start, mark);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marked(json: &str) -> String {
        let mut response = DecisionResponse {
            decision_id: "id".into(),
            revision: 1,
            outcome: Outcome::Approve,
            json: json.into(),
            repeated: false,
            durations: Durations::default(),
        };
        response.mark_not_replicated();
        String::from_utf8(response.json).unwrap()
    }

    #[test]
    fn the_mark_of_a_missing_replica_joins_the_other_marks() {
        assert_eq!(marked(r#"{"degraded":[]}"#), r#"{"degraded":["not_replicated"]}"#);
        assert_eq!(
            marked(r#"{"values":{"degraded":[]},"degraded":["rules_off"]}"#),
            r#"{"values":{"degraded":[]},"degraded":["not_replicated","rules_off"]}"#
        );
    }
}
