//! The fields that the flows of a state ignore, because only other revisions have them.

use std::sync::Arc;

use verdict_decisions::DecideRequest;

use crate::{ServedFlow, ServingState};

impl ServingState {
    /// Takes the fields that a flow ignores out of a request. `served` is a flow of this state, or of
    /// the overlay of a rollout.
    pub fn drop_ignored_fields(&self, served: &ServedFlow, request: &mut DecideRequest) {
        let (flow, name) = (&served.flow, served.flow.name());
        let own = self.flows.get(&**name).map(|own| &own.flow);
        // A challenger may lack a field of the champion.
        let other = own.filter(|own| !Arc::ptr_eq(own, flow));
        let ignores_some = flow.ignores_unknown_fields() || flow.definition().raw_rows.is_some();
        if other.is_some() || ignores_some || self.former_fields.has_flow(name) {
            flow.drop_unknown_fields(request, |field| {
                self.former_fields.contains(name, field)
                    || other.is_some_and(|other| {
                        other.schema().slot(field).is_some()
                            || other.definition().accepts_column(field)
                    })
            });
        }
    }

    /// Returns whether a person should learn that requests have an ignored field. That is not so if
    /// the flow ignores all, if it has the field again, or while a challenger tries the field.
    #[must_use]
    pub fn is_unexpected_field(&self, flow: &str, field: &str) -> bool {
        let has_field = |served: &ServedFlow| {
            served.flow.schema().slot(field).is_some()
                || served.flow.definition().accepts_column(field)
        };
        let rollout = self.rollouts.of_flow(flow).filter(|rollout| !rollout.is_promoted());
        let challenger = rollout.and_then(|rollout| rollout.other_flow());
        let Some(served) = self.flows.get(flow) else { return false };
        self.former_fields.contains(flow, field)
            && !served.flow.ignores_unknown_fields()
            && !has_field(served)
            && !challenger.as_deref().is_some_and(has_field)
    }
}
