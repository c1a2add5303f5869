//! The events that a request adds to its flow's windows, also before it is decided.

use std::sync::Arc;

use verdict_config::definition::Outcome;
use verdict_rules::{DecisionFacts, Scratch};

use super::{DecisionInputs, Session, WindowEvent, WindowQuery};
use crate::flow::Counting;

/// The events that a running decision has reserved. They are computed on demand, because few
/// decisions meet another one with their key.
#[derive(Clone)]
pub struct ReservedEvents(Arc<DecisionInputs>);

impl ReservedEvents {
    /// Computes the events that depend on the input alone.
    #[must_use]
    pub fn compute(&self) -> Vec<WindowEvent> {
        self.0.window_events(None, &mut Scratch::new())
    }
}

impl Session {
    /// Returns the events that this request can reserve before the rules run.
    #[must_use]
    pub fn reserved_events(&self) -> ReservedEvents {
        ReservedEvents(Arc::clone(&self.inputs))
    }

    /// Returns how the window of one of this session's queries counts running decisions.
    #[must_use]
    #[inline]
    pub fn counting(&self, query: &WindowQuery) -> Counting {
        self.inputs.flow.counting_at(query.position)
    }
}

impl DecisionInputs {
    pub(super) fn window_events(
        &self,
        outcome: Option<Outcome>,
        scratch: &mut Scratch,
    ) -> Vec<WindowEvent> {
        // The monitoring of a unit is no further request of it.
        let is_monitoring = self.flow.definition.monitoring().is_some()
            && self
                .field_json(verdict_config::schema::CAUSE_FIELD)
                .is_some_and(|it| it.is_string());
        if self.test || is_monitoring {
            return Vec::new();
        }
        let decision = DecisionFacts { as_of: self.counted_at(), outcome, label: None };
        self.flow.own_window_events(&self.facts, decision, scratch)
    }
}
