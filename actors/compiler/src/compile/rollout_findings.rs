//! The finding about rollouts that can never start.

use verdict_config::ObjectKind;
use verdict_config::definition::RolloutDefinition;

use super::Compiler;
use crate::ObjectFinding;

impl Compiler<'_> {
    /// Reports the changed rollouts that have no challenger.
    pub(super) fn report_incomplete_rollouts(&mut self) {
        let message = "the rollout has no challenger and never starts, like every value that an \
                       older program stored: write its challenger, or delete it";
        let changed = self.changed.iter().filter(|object| object.key.kind == ObjectKind::Rollout);
        for object in changed.filter_map(|object| object.after) {
            if !object.parse::<RolloutDefinition>().is_ok_and(|it| !it.targets().is_empty()) {
                let (id, path) = (object.id.clone(), "changes".into());
                self.report.findings.push(ObjectFinding::new(
                    id,
                    "incomplete",
                    path,
                    message.into(),
                ));
            }
        }
    }
}
