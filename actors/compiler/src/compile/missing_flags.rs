//! The finding about a rule whose flag does not exist.

use verdict_config::ObjectKind;

use super::{Compiler, id_of};
use crate::ObjectFinding;

impl Compiler<'_> {
    pub(super) fn report_missing_flags(&mut self) {
        let Some(flags) = &self.flags else { return };

        for set in self.flows.values().flat_map(|served| served.flow.rule_sets()) {
            let Some(id) = id_of(ObjectKind::RuleSet, set.name()) else { continue };
            for (position, rule) in set.rules().iter().enumerate() {
                let Some(key) = rule.flag.as_deref().filter(|key| !flags.contains(key)) else {
                    continue;
                };
                let message = format!(
                    "flag {key:?} does not exist, so the rule {} never runs: create the flag, or \
                     remove `flag` from the rule",
                    rule.id
                );
                let path = format!("rules[{position}].flag");
                let finding = ObjectFinding::new(id.clone(), "flag_missing", path, message);
                self.report.findings.push(finding);
            }
        }
    }
}
