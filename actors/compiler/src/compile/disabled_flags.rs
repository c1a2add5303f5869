//! The warning about a disabled flag that a flow reads.
//!
//! Such a flag has no value, so it switches nothing off. People expect the opposite.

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
            for key in flow.flag_keys().iter().filter(|key| flags.is_disabled(key)) {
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

    fn warnings(flag_key: &str, state: &str) -> Vec<String> {
        let flag = json!({"state": state, "variants": {"on": true, "off": false}, "defaultVariant": "off"});
        let flow = json!({"flow": "pay", "fields": {"amount": {"type": "int"}}, "rules": ["pay"]});
        let rule = json!({"id": "large", "flag": "strict", "when": "amount > 9", "then": {"outcome": "review"}});
        let rules = json!({"rule_set": "pay", "flow": "pay", "rules": [rule]});

        let mut objects = CatalogueObjects::default();
        for (kind, name, body) in [
            (ObjectKind::Flag, flag_key, flag),
            (ObjectKind::Flow, "pay", flow),
            (ObjectKind::RuleSet, "pay", rules),
        ] {
            objects.put(id_of(kind, name).unwrap(), body.to_string().into_bytes());
        }

        let report = check_catalogue(&objects, None, RuleLimits::default());
        assert!(report.is_clean(), "{report:?}");
        let messages = report.findings.into_iter().map(|finding| finding.message);
        messages.filter(|message| message.contains("the rule large runs for everybody")).collect()
    }

    #[test]
    fn a_flag_without_a_value_is_a_warning_that_names_its_rule() {
        assert_eq!(warnings("strict", "ENABLED").len(), 0);
        assert!(warnings("strict", "DISABLED")[0].contains("is disabled"));
        assert!(warnings("stricter", "ENABLED")[0].contains("does not exist"));
    }
}
