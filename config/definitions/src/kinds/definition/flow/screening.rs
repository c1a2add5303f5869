//! The keys of a flow for parties, links and the monitoring of units.

use super::{FlowDefinition, FlowReview};
use crate::party::PARTIES_MAX;
use crate::schema::{CAUSE_FIELD, DISMISSED_FIELD, ORIGIN_FIELD};
use crate::time::SECOND_MS;
use crate::{Code, Fault, Faults, Field, FieldType};

impl FlowDefinition {
    /// Returns the key `review` if the cluster monitors the flow's units.
    #[must_use]
    pub fn monitoring(&self) -> Option<&FlowReview> {
        self.review.as_ref().filter(|review| review.rescreen || review.every.is_some())
    }

    pub(super) fn screening_fields(&self) -> Vec<(String, Field)> {
        let has_parties = self.fields.values().any(|it| it.field_type == FieldType::Parties);
        if !has_parties && self.monitoring().is_none() {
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
