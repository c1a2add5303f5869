//! The findings about flags that the check of a change set does not otherwise make.

use serde_json::Value as Json;
use verdict_compiler::{
    CatalogueObjects, CompileOptions, DISABLED_FLAG, ObjectFinding, ServingState,
    UNREACHABLE_SHARE, compile, disables_flag, may_hide_share,
};
use verdict_config::ObjectKind;
use verdict_config::flags::FlagSet;
use verdict_consensus::Change;
use verdict_rules::CompiledRuleSet;

use super::RuntimeCore;

/// Returns whether a change can cause a warning. It spares most changes of flags a compilation.
pub(super) fn may_warn(change: &Change) -> bool {
    may_hide_share(change) || disables_flag(change)
}

/// Warns of each changed flag whose share reaches nobody, or that a flow reads while it is disabled.
/// Blocking.
pub(super) fn find_warnings(core: &RuntimeCore, changes: &[Change]) -> Vec<ObjectFinding> {
    let objects = CatalogueObjects::from(&*core.log.catalogue()).changed(changes);
    let serving = core.serving.state();
    let options = CompileOptions { limits: core.options.limits, check: false };

    let mut findings = compile(&objects, Some(&serving), options).report.findings;
    findings.retain(|finding| [UNREACHABLE_SHARE, DISABLED_FLAG].contains(&finding.kind.as_str()));
    findings
}

/// Returns a finding for each rule that loses a flag which keeps it off for everybody. A folder does
/// not show a kill switch, so the author may take that flag for one that is on.
pub(super) fn find_dropped_flags(
    changes: &[Change],
    state: &ServingState,
    before: &ServingState,
) -> Vec<ObjectFinding> {
    let mut findings = Vec::new();
    for change in changes.iter().filter(|change| change.kind == ObjectKind::RuleSet) {
        let Ok(id) = change.object() else { continue };
        let Some(old_set) = find_served_set(before, &change.name) else { continue };
        let Some(new_set) = find_served_set(state, &change.name) else { continue };

        for old in old_set.rules() {
            let Some(key) = old.flag.as_deref() else { continue };
            let mut rules = new_set.rules().iter();
            let position = rules.position(|rule| rule.id == old.id && rule.flag.is_none());
            let Some(position) = position.filter(|_| is_off(&before.flags, key)) else { continue };

            let message = format!(
                "flag {key:?} keeps the rule {} off, and without it the rule runs for everybody: \
                 turn the flag on first, or remove the rule",
                old.id
            );
            let path = format!("rules[{position}]");
            findings.push(ObjectFinding::new(id.clone(), "flag_missing", path, message));
        }
    }
    findings
}

fn find_served_set<'a>(state: &'a ServingState, name: &str) -> Option<&'a CompiledRuleSet> {
    state.flows.values().find_map(|served| served.flow.rule_set(name))
}

/// Returns whether a flag exists, and is on for nobody. A disabled flag reaches no variant.
fn is_off(flags: &FlagSet, key: &str) -> bool {
    let variants = flags.variant_reach(key);
    let mut reached = variants.iter().filter(|variant| variant.reachable);
    flags.contains(key) && reached.all(|variant| *variant.value == Json::Bool(false))
}
