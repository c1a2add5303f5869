//! The warnings about flows in shadow mode.

use verdict_config::definition::RolloutDefinition;
use verdict_config::{ObjectId, ObjectKind};

use crate::{ObjectFinding, ServingState};

impl ServingState {
    /// Returns a warning for each flow that is live in `before` and in shadow mode in this state, or in
    /// the challenger of a rollout among `changed`.
    #[must_use]
    pub fn switches_to_shadow(&self, before: &Self, changed: &[ObjectId]) -> Vec<ObjectFinding> {
        let mut findings = Vec::new();
        for object in self.objects_of(ObjectKind::Flow) {
            let name = object.id.name.as_str();
            if self.flows.get(name).is_some_and(|served| served.flow.definition().is_shadow()) {
                findings.extend(before.describe_switch(name, &object.id));
            }
        }

        let rollouts = self.objects_of(ObjectKind::Rollout);
        for object in rollouts.filter(|object| changed.contains(&object.id)) {
            let Ok(rollout) = object.parse::<RolloutDefinition>() else { continue };
            for change in &rollout.changes {
                if change.kind == ObjectKind::Flow && change.body["mode"] == "shadow" {
                    findings.extend(self.describe_switch(&change.name, &object.id));
                }
            }
        }
        findings
    }

    /// Returns the warning about a switch to shadow mode, if the flow is live in this state.
    fn describe_switch(&self, name: &str, cause: &ObjectId) -> Option<ObjectFinding> {
        let flow = &self.flows.get(name)?.flow;
        if flow.definition().is_shadow() {
            return None;
        }

        let mut message = format!(
            "the live flow {name} goes into shadow mode, where it approves every request and opens no case"
        );
        if let Some(unenforced) = flow.describe_unenforced() {
            message = format!("{message}; {unenforced}");
        }
        Some(ObjectFinding::new(cause.clone(), "shadow_mode", "mode".to_owned(), message))
    }
}
