//! The outcome of a response where it is not the flow's own: in shadow mode, and for imported payments.

use verdict_config::definition::Outcome;

use super::Session;

/// Where the input of a session comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Request,
    /// An imported history, with the outcome that the payment had if the flow did not decide it.
    Import(Option<Outcome>),
}

impl Session {
    /// Marks the decision as imported. With an outcome, that is the decision's, and the flow's own
    /// becomes the shadow outcome. Without one, the flow decides as it does live.
    pub fn set_imported(&mut self, outcome: Option<Outcome>) {
        self.origin = Origin::Import(outcome);
    }

    /// Returns the outcome that the response has in place of the flow's own.
    pub(crate) fn imposed_outcome(&self) -> Option<Outcome> {
        match self.origin {
            Origin::Request => self.inputs.flow.definition.is_shadow().then_some(Outcome::Approve),
            Origin::Import(outcome) => outcome,
        }
    }
}
