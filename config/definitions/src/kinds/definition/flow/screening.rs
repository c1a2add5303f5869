//! The keys of a flow for its queue, parties, links and the monitoring of units.

use std::borrow::Cow;

use super::{FlowDefinition, FlowReview};
use crate::definition::RuleSetDefinition;
use crate::party::PARTIES_MAX;
use crate::schema::{CAUSE_FIELD, DISMISSED_FIELD, ORIGIN_FIELD};
use crate::time::SECOND_MS;
use crate::{Code, Fault, Faults, Field, FieldType};

/// The value of `review.queue` with which decisions open no case.
const NO_QUEUE: &str = "none";
const REVIEW_DEFAULT: &FlowReview =
    &FlowReview { queue: None, rescreen: None, every: None, idle: None, audits_per_day: None };
/// The daily audits of a classifier whose flow names no number.
const AUDITS_PER_DAY: u16 = 50;

impl FlowDefinition {
    fn review_or_default(&self) -> &FlowReview {
        self.review.as_ref().unwrap_or(REVIEW_DEFAULT)
    }

    /// Returns the queue object that the flow names.
    #[must_use]
    pub fn named_queue(&self) -> Option<&str> {
        self.review_or_default().queue.as_deref().filter(|queue| *queue != NO_QUEUE)
    }

    /// Returns whether the flow says nothing of its queue, and so has one under its own name.
    #[must_use]
    pub fn has_implicit_queue(&self) -> bool {
        self.review_or_default().queue.is_none()
    }

    /// Returns the queue in which the flow's decisions open cases.
    #[must_use]
    pub fn queue(&self) -> Option<&str> {
        if self.has_implicit_queue() { Some(&self.flow) } else { self.named_queue() }
    }

    /// Returns the most audits a day. A flow with a target accuracy has its own sample instead.
    #[must_use]
    pub fn audits_per_day(&self) -> u16 {
        let Some(classify) = self.classify.as_ref().filter(|_| self.accuracy().is_none()) else {
            return 0;
        };
        let default = if classify.model.is_some() { AUDITS_PER_DAY } else { 0 };
        self.review_or_default().audits_per_day.unwrap_or(default)
    }

    fn has_parties(&self) -> bool {
        self.fields.values().any(|field| field.field_type == FieldType::Parties)
    }

    fn may_rescreen_by_default(&self) -> bool {
        self.review_or_default().rescreen.is_none() && self.unit.is_some() && self.queue().is_some()
    }

    /// Returns whether the cluster screens the flow's units again when a list changes. For a flow
    /// without parties, call [`Self::with_default_rescreen`] first.
    #[must_use]
    pub fn rescreens(&self) -> bool {
        self.review_or_default().rescreen == Some(true)
            || (self.may_rescreen_by_default() && self.has_parties())
    }

    /// Returns the flow with `rescreen: true` if it screens names in plain fields, which only its
    /// rules show. A flow with an amount decides payments, whose names matter only once.
    #[must_use]
    pub fn with_default_rescreen<'s>(
        &self,
        rule_sets: impl Iterator<Item = &'s RuleSetDefinition>,
    ) -> Cow<'_, Self> {
        if !self.may_rescreen_by_default()
            || self.has_parties()
            || self.stated_amount_field().is_some()
        {
            return Cow::Borrowed(self);
        }

        let screens = |expression: &str| expression.contains("name_match");
        let mut rules = rule_sets.flat_map(|set| &set.rules);
        if !rules.any(|rule| rule.when.as_deref().is_some_and(screens))
            && !self.features.values().any(|feature| screens(feature.expression()))
        {
            return Cow::Borrowed(self);
        }

        let mut flow = self.clone();
        flow.review.get_or_insert_default().rescreen = Some(true);
        Cow::Owned(flow)
    }

    /// Returns the key `review` if the cluster monitors the flow's units.
    #[must_use]
    pub fn monitoring(&self) -> Option<&FlowReview> {
        let review = self.review_or_default();
        (review.every.is_some() || self.rescreens()).then_some(review)
    }

    pub(super) fn screening_fields(&self) -> Vec<(String, Field)> {
        if !self.has_parties() && self.monitoring().is_none() {
            return Vec::new();
        }
        let plain = |of| Field { learn: Some(false), max_chars: Some(64), ..Field::plain(of) };
        // A key is a hash of a party, which could be guessed.
        let sensitive = self.fields.values().any(Field::is_sensitive).then_some(true);
        vec![
            (DISMISSED_FIELD.to_owned(), Field { sensitive, ..plain(FieldType::Set) }),
            (CAUSE_FIELD.to_owned(), plain(FieldType::Symbol)),
            (ORIGIN_FIELD.to_owned(), plain(FieldType::Symbol)),
        ]
    }

    pub(super) fn screening_faults(&self) -> Faults {
        let mut faults = Faults::new();
        let mut fault =
            |path: &str, message: &str| faults.push(Fault::new(Code::InvalidValue, path, message));
        for (name, field) in &self.fields {
            if field.field_type == FieldType::Parties && field.max_items > Some(PARTIES_MAX) {
                fault(
                    &format!("fields.{name}.max_items"),
                    &format!("at most {PARTIES_MAX} parties"),
                );
            }
            if field.normalise.is_some() && self.unit.as_ref() == Some(name) {
                let message = "erasures name a unit as it is sent, so it cannot be normalised";
                fault(&format!("fields.{name}.normalise"), message);
            }
        }
        if let Some(review) = &self.review {
            if [review.every, review.idle].iter().flatten().any(|time| time.0 < SECOND_MS) {
                fault("review", "`every` and `idle` are at least one second");
            }
            match self.monitoring() {
                None if review.idle.is_some() => fault("review.idle", "add `rescreen` or `every`"),
                Some(_) if self.unit.is_none() => {
                    fault("review", "only units are monitored: add `unit`")
                }
                _ => {}
            }
        }
        faults
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde_json::{Value as Json, json};

    use super::*;

    fn flow(field: &str, field_type: &str, review: &Json) -> FlowDefinition {
        let fields = json!({ "shop": { "type": "string" }, field: { "type": field_type } });
        let flow = json!({ "flow": "join", "unit": "shop", "fields": fields, "review": review });
        FlowDefinition::deserialize(flow).unwrap()
    }

    #[test]
    fn a_flow_has_a_queue_unless_it_says_none() {
        for (review, queue, named) in [
            (Json::Null, Some("join"), None),
            (json!({ "rescreen": false }), Some("join"), None),
            (json!({ "queue": "desk" }), Some("desk"), Some("desk")),
            (json!({ "queue": "none" }), None, None),
        ] {
            let flow = flow("owner", "string", &review);
            assert_eq!(flow.queue(), queue);
            assert_eq!(flow.named_queue(), named);
        }
    }

    #[test]
    fn screened_units_are_monitored_by_default() {
        let is_monitored = |flow: FlowDefinition, when: &str| {
            let rules = json!([{ "id": "listed", "when": when, "then": { "outcome": "review" } }]);
            let set = json!({ "rule_set": "names", "flow": "join", "rules": rules });
            let set = RuleSetDefinition::deserialize(set).unwrap();
            flow.with_default_rescreen([&set].into_iter()).monitoring().is_some()
        };
        let screens = r#"name_match("sanctions", shop) >= 0.7"#;

        assert!(is_monitored(flow("owners", "parties", &Json::Null), "true"));
        assert!(is_monitored(flow("owner", "string", &Json::Null), screens));

        assert!(!is_monitored(flow("owner", "string", &Json::Null), "true"));
        assert!(!is_monitored(flow("amount", "decimal", &Json::Null), screens));
        assert!(!is_monitored(flow("owners", "parties", &json!({ "rescreen": false })), screens));
        assert!(!is_monitored(flow("owners", "parties", &json!({ "queue": "none" })), screens));
    }
}
