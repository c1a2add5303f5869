//! The rights that do not follow from the order of roles: those for cases, drafts and sensitive fields.

use std::sync::Arc;

use verdict_config::Code;
use verdict_config::settings::Role;
use verdict_consensus::Denied;

use super::Caller;

impl Caller {
    /// Checks that the caller may work on cases, and so see their sensitive fields.
    ///
    /// # Errors
    /// [`Code::Forbidden`].
    pub fn require_reviews(&self) -> Result<(), Denied> {
        let has_scope = self.known.reviews && self.role > Role::Reviewer;
        let may = has_scope || matches!(self.role, Role::Reviewer | Role::Operator);
        self.require_right(may, "the role reviewer or operator, or the scope `cases`")
    }

    /// Checks that the caller may write drafts.
    ///
    /// # Errors
    /// [`Code::Forbidden`].
    pub fn require_drafts(&self) -> Result<(), Denied> {
        let may = self.role >= Role::Editor || (self.known.drafts && self.role >= Role::Viewer);
        self.require_right(may, "the role editor or the scope `drafts`")
    }

    /// Returns whether the caller sees sensitive fields.
    #[must_use]
    pub fn sees_sensitive(&self) -> bool {
        self.role >= Role::Operator || (self.known.sees_sensitive && self.role >= Role::Viewer)
    }

    fn require_right(&self, may: bool, right: &str) -> Result<(), Denied> {
        let Self { name, role, .. } = self;
        let detail = || format!("This needs {right}; the key {name} has the role {role}.");
        may.then_some(()).ok_or_else(|| Denied::new(Code::Forbidden, detail()))
    }

    /// Returns the caller as the reader of a case: limited to its flow, and with its sensitive fields.
    pub fn for_case(&self, flow: &str) -> Self {
        let mut reader = self.clone();
        if self.require_reviews().is_ok() && self.require_flow(flow).is_ok() {
            let known = Arc::make_mut(&mut reader.known);
            (known.flows, known.sees_sensitive) = (Some(vec![flow.to_owned()]), true);
        }
        reader
    }
}
