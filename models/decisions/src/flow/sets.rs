//! Rule sets of a flow: their permitted effects, and the text that names their rules in responses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_rules::{CompiledRuleSet, DerivedFacts, Phase, WindowFunction, WindowRead};

use verdict_config::Schema;

use super::columns::has_revealing_key;
use super::unchecked_rules::UncheckedRule;

/// A compiled rule set and its role in a flow.
#[derive(Debug)]
pub(crate) struct FlowSet {
    pub compiled: Arc<CompiledRuleSet>,
    /// Position among the flow's sets.
    pub position: usize,
    /// Position of the set that it replaces for an arm, else its own. One set runs in each place.
    pub place: usize,
    /// Whether its points, outcomes and allow rules affect the decision.
    pub hard: bool,
    /// Whether its labels affect the classification.
    pub classify: bool,
    /// Whether only an ensemble names the set.
    pub member_only: bool,
    /// Positions of the rules that can ask for a decline or a block.
    pub blocking: Vec<usize>,
    /// The rules whose unknown condition the flow turns into a hit, in the order of their numbers.
    pub unchecked: Vec<UncheckedRule>,
    /// Descriptions of its rules.
    pub descriptions: Vec<Option<Arc<str>>>,
    /// `NAME@REVISION`.
    pub label: Arc<str>,
    /// One entry per rule.
    pub rules: Vec<FlowRule>,
    /// Positions of its windows among the flow's windows.
    pub windows: Vec<usize>,
    /// Positions of the windows that it reads through features.
    pub feature_windows: BTreeSet<usize>,
    /// Rules that a flag switches, each with the position of the flag among the flow's flags.
    pub flags: Vec<(u32, usize)>,
    /// Names of slots: fields, derived facts, windows.
    pub slot_names: Vec<Arc<str>>,
    /// Whether the value of each slot is sensitive.
    pub slot_sensitive: Vec<bool>,
    pub has_early: bool,
    pub has_late: bool,
}

/// Names of a rule in responses.
#[derive(Debug, Clone)]
pub(crate) struct FlowRule {
    /// ID of the rule; `SET/ID` if another set of the flow has a rule with the same ID.
    pub name: Arc<str>,
    /// `rule:` followed by the name.
    pub source: Arc<str>,
    /// Position in the list of all rules of the flow, sorted by name.
    pub rank: u32,
}

/// Role of a set in the flow.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SetUse {
    pub hard: bool,
    pub classify: bool,
    pub member_only: bool,
}

impl FlowSet {
    pub(super) fn new(
        compiled: Arc<CompiledRuleSet>,
        set_use: SetUse,
        revision: u64,
        schema: &Schema,
        derived: &DerivedFacts,
    ) -> Self {
        let names =
            schema.fields().map(|(name, _)| name).chain(derived.iter().map(|(name, _)| name));
        let windows = compiled.windows();
        let slot_names =
            names.chain(windows.iter().map(|window| window.text.as_str())).map(Arc::from).collect();
        let slot_sensitive = schema
            .fields()
            .map(|(_, field)| field.is_sensitive())
            .chain(derived.iter().map(|_| false))
            .chain(windows.iter().map(|window| window_is_sensitive(window, schema)))
            .collect();
        let has = |phase| compiled.rules().iter().any(|rule| rule.phase == phase);
        Self {
            position: 0,
            place: 0,
            hard: set_use.hard,
            classify: set_use.classify,
            label: format!("{}@{revision}", compiled.name()).into(),
            member_only: set_use.member_only,
            blocking: Vec::new(),
            unchecked: Vec::new(),
            descriptions: Vec::new(),
            rules: Vec::new(),
            windows: Vec::new(),
            feature_windows: BTreeSet::new(),
            flags: Vec::new(),
            slot_names,
            slot_sensitive,
            has_early: has(Phase::Early),
            has_late: has(Phase::Late),
            compiled,
        }
    }

    /// Returns whether the flow itself names the set.
    pub const fn is_own(&self) -> bool {
        self.place == self.position
    }

    pub fn rule(&self, rule: u32) -> Option<&FlowRule> {
        self.rules.get(rule as usize)
    }
}

/// Returns whether a window reveals a sensitive value. A sum, an extreme or a mean does; a count
/// does only by its key.
fn window_is_sensitive(window: &WindowRead, schema: &Schema) -> bool {
    let tells = !matches!(window.function, WindowFunction::Count | WindowFunction::Distinct);
    let field = window.value_field.and_then(|slot| schema.field(slot));
    (tells && field.is_some_and(|(_, field)| field.is_sensitive()))
        || has_revealing_key(window, schema)
}

/// Assigns names and ranks to the rules of all sets. The order of the sets has no effect.
///
/// Sets in one place never run together and may share names. An arm renames none of the flow's own
/// rules.
pub(super) fn name_rules(sets: &mut [FlowSet]) {
    let mut uses: BTreeMap<Arc<str>, Vec<(usize, bool)>> = BTreeMap::new();
    for set in sets.iter() {
        for rule in set.compiled.rules() {
            uses.entry(Arc::clone(&rule.id)).or_default().push((set.place, set.is_own()));
        }
    }
    let name_of = |set: &FlowSet, id: &Arc<str>| -> Arc<str> {
        let mut others = uses.get(id).into_iter().flatten();
        if others.any(|(place, is_own)| *place != set.place && (*is_own || !set.is_own())) {
            format!("{}/{id}", set.compiled.name()).into()
        } else {
            Arc::clone(id)
        }
    };
    let sorted: BTreeSet<Arc<str>> = sets
        .iter()
        .flat_map(|set| set.compiled.rules().iter().map(|rule| name_of(set, &rule.id)))
        .collect();
    let ranks: BTreeMap<Arc<str>, u32> = sorted.into_iter().zip(0u32..).collect();
    for set in sets.iter_mut() {
        let rules = set
            .compiled
            .rules()
            .iter()
            .map(|rule| {
                let name = name_of(set, &rule.id);
                let rank = ranks.get(&name).copied().unwrap_or(u32::MAX);
                FlowRule { source: format!("rule:{name}").into(), rank, name }
            })
            .collect();
        set.rules = rules;
    }
}
