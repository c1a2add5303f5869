//! The warning about what a flow does not enforce in shadow mode.

use verdict_config::definition::{Category, Outcome, RuleSetDefinition};

use super::{CompiledFlow, FlowFinding};
use crate::dependencies::FlowDependencies;

/// The most rules of each kind that the warning names.
const NAMED_RULES_MAX: usize = 50;

/// Returns the positions of the rules that can ask for a decline or a block, also through a table.
pub(super) fn blocking_rules(
    set: &RuleSetDefinition,
    dependencies: &FlowDependencies<'_>,
) -> Vec<usize> {
    let is_blocking = |cell: &String| {
        let mut outcomes = [Outcome::Decline, Outcome::Block].into_iter();
        outcomes.any(|outcome| cell.trim().eq_ignore_ascii_case(outcome.as_str()))
    };

    let mut positions = Vec::new();
    for (position, rule) in set.rules.iter().enumerate() {
        let table = rule.table.as_ref().and_then(|table| dependencies.tables.get(&table.name));
        let has_blocking_row =
            table.is_some_and(|table| table.rows.iter().flatten().any(is_blocking));
        if has_blocking_row || rule.then.outcome >= Some(Outcome::Decline) {
            positions.push(position);
        }
    }
    positions
}

impl CompiledFlow {
    /// Returns the warning for a check that cannot see whether the flow was live before.
    #[must_use]
    pub fn shadow_finding(&self) -> Option<FlowFinding> {
        if !self.definition.is_shadow() {
            return None;
        }
        let message = format!("the flow is in shadow mode, so {}", self.describe_unenforced()?);
        Some(FlowFinding::new("mode", message))
    }

    /// Describes the protection that shadow mode takes away: sanctions rules, blocking rules and the
    /// monitoring of units. Returns `None` if the flow has none of these.
    #[must_use]
    pub fn describe_unenforced(&self) -> Option<String> {
        let mut sanctions = Vec::new();
        let mut blocking = Vec::new();
        for set in self.sets.iter().filter(|set| set.hard) {
            for (position, (rule, info)) in set.rules.iter().zip(set.compiled.rules()).enumerate() {
                if info.category == Some(Category::Sanctions) {
                    sanctions.push(&*rule.name);
                } else if set.blocking.binary_search(&position).is_ok() {
                    blocking.push(&*rule.name);
                }
            }
        }

        let mut parts = Vec::new();
        parts.extend(list_rules("sanctions", &sanctions));
        parts.extend(list_rules("blocking", &blocking));
        if self.definition.monitoring().is_some() {
            parts.push("the screening of monitored units pauses".to_owned());
        }
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}

fn list_rules(kind: &str, names: &[&str]) -> Option<String> {
    let (named, others) = names.split_at(names.len().min(NAMED_RULES_MAX));
    let mut text = format!("these {kind} rules stop nobody: {}", named.join(", "));
    if !others.is_empty() {
        text += &format!(" and {} more", others.len());
    }
    (!named.is_empty()).then_some(text)
}
