//! The warning about a disabled flag that switches a stage or selects a model.
//!
//! Such a flag has no value, so its stage stays on. A rule behind it is off, which needs no warning.

use serde_json::Value as Json;
use verdict_config::ObjectKind;
use verdict_consensus::{Change, Op};
use verdict_decisions::CompiledFlow;

use super::{Compiler, id_of};
use crate::ObjectFinding;

/// The `kind` of the finding about a disabled flag that a flow reads.
pub const DISABLED_FLAG: &str = "flag_disabled";

/// Returns whether a change writes a disabled flag.
#[must_use]
pub fn disables_flag(change: &Change) -> bool {
    if change.kind != ObjectKind::Flag || change.op != Op::Put {
        return false;
    }

    let flag = change.body.as_deref().and_then(|body| serde_json::from_slice::<Json>(body).ok());
    flag.is_some_and(|flag| flag["state"] == "DISABLED")
}

impl Compiler<'_> {
    /// Reports the disabled flags of each flow, if the flag, the flow or one of its rule sets changed.
    pub(super) fn report_disabled_flags(&mut self) {
        let Some(flags) = &self.flags else { return };

        let mut findings = Vec::new();
        for flow in self.flows.values().map(|served| &served.flow) {
            let disabled = flow.flag_keys().iter().filter(|key| flags.is_disabled(key));
            for key in disabled.filter(|key| !flow.has_rule_behind(key)) {
                let is_new = self.has_changed(ObjectKind::Flag, key) || self.has_new_rules(flow);
                let Some(id) = id_of(ObjectKind::Flag, key).filter(|_| is_new) else { continue };

                let message = format!(
                    "{id} is disabled and has no value, so in the flow {} {}: enable the flag, and \
                     kill it to turn that off",
                    flow.name(),
                    flow.describe_flag_without_value(key)
                );
                findings.push(ObjectFinding::new(id, DISABLED_FLAG, "state".to_owned(), message));
            }
        }
        self.report.findings.extend(findings);
    }

    fn has_new_rules(&self, flow: &CompiledFlow) -> bool {
        self.has_changed(ObjectKind::Flow, flow.name())
            || flow.rule_sets().any(|set| self.has_changed(ObjectKind::RuleSet, set.name()))
    }

    fn has_changed(&self, kind: ObjectKind, name: &str) -> bool {
        self.changed
            .iter()
            .any(|change| change.key.kind == kind && change.key.name.as_str() == name)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_rules::RuleLimits;

    use super::*;
    use crate::{CatalogueObjects, check_catalogue};

    fn warnings(disabled_key: &str) -> Vec<String> {
        let flag = |key: &str| {
            let state = if key == disabled_key { "DISABLED" } else { "ENABLED" };
            json!({"state": state, "variants": {"on": true, "off": false}, "defaultVariant": "off"})
        };
        let flow = json!({
            "flow": "pay",
            "fields": {"amount": {"type": "int"}},
            "rules": ["pay"],
            "switches": {"score": "scoring"},
        });
        let rule = json!({"id": "large", "flag": "strict", "when": "amount > 9", "then": {"outcome": "review"}});
        let rules = json!({"rule_set": "pay", "flow": "pay", "rules": [rule]});

        let mut objects = CatalogueObjects::default();
        for (kind, name, body) in [
            (ObjectKind::Flag, "strict", flag("strict")),
            (ObjectKind::Flag, "scoring", flag("scoring")),
            (ObjectKind::Flow, "pay", flow),
            (ObjectKind::RuleSet, "pay", rules),
        ] {
            objects.put(id_of(kind, name).unwrap(), body.to_string().into_bytes());
        }

        let report = check_catalogue(&objects, None, RuleLimits::default());
        assert!(report.is_clean(), "{report:?}");
        let messages = report.findings.into_iter().map(|finding| finding.message);
        messages.filter(|message| message.contains("is disabled")).collect()
    }

    #[test]
    fn a_disabled_flag_is_a_warning_for_a_switch_and_not_for_a_rule() {
        assert_eq!(warnings("strict").len(), 0);
        assert!(warnings("scoring")[0].contains("its switch is on for everybody"));
    }
}
