//! Compilation of a rule set.

mod rule;

use std::collections::HashMap;

use sha2::{Digest, Sha256};
use verdict_config::definition::{RuleSetDefinition, UnknownPolicy};
use verdict_config::name::is_plain_name;
use verdict_config::{Code, EvaluationVersion, Fault, Faults};

use crate::analysis;
use crate::index::IndexBuilder;
use crate::phase_run::rule_cost_max;
use crate::resources::{Resources, ResourcesBuilder, position};
use crate::{CompiledRuleSet, Environment, Phase, RuleLimits};
use rule::{CheckedRule, check_rule};

/// Compiles a rule set.
///
/// # Errors
/// Every fault of every rule, each with the path of the rule (`rules[3].when`) and the column.
/// Faults of lists and tables are under `lists.NAME` and `tables.NAME`.
pub fn compile(
    definition: &RuleSetDefinition,
    environment: &Environment<'_>,
) -> Result<CompiledRuleSet, Faults> {
    let mut faults = check_rule_count_and_ids(definition, &environment.limits);
    let mut builder = ResourcesBuilder::new(environment);
    let mut checked = Vec::with_capacity(definition.rules.len());
    for (at, rule) in definition.rules.iter().enumerate() {
        let path = format!("rules[{at}]");
        checked.extend(check_rule(rule, &path, &mut builder, &mut faults));
    }
    let resources = match builder.finish() {
        Ok(resources) => resources,
        Err(more) => {
            faults.extend(more);
            return Err(faults);
        }
    };
    if !faults.is_empty() {
        return Err(faults);
    }
    let mut set = assemble(definition, environment, checked, resources);
    let limit = definition.cost_units_max.unwrap_or(environment.limits.cost_units_max);
    let costly = (set.cost_units_max > limit).then(|| cost_fault(&set, limit));
    if let Some(fault) = &costly
        && !compiles_under_first_version(definition, environment)
    {
        return Err(vec![fault.clone()]);
    }
    set.findings = analysis::analyse(definition, &set);
    set.findings.extend(costly.map(analysis::costly_finding));
    Ok(set)
}

/// Checks whether a set compiles under the previous version of evaluation, in which names cost
/// less. Such a set stays in use, but its next change is rejected.
fn compiles_under_first_version(
    definition: &RuleSetDefinition,
    environment: &Environment<'_>,
) -> bool {
    let evaluation = EvaluationVersion::V1;
    let limits = RuleLimits { evaluation, ..environment.limits };
    environment.limits.evaluation != evaluation
        && compile(definition, &Environment { limits, ..*environment }).is_ok()
}

fn check_rule_count_and_ids(definition: &RuleSetDefinition, limits: &RuleLimits) -> Faults {
    let mut faults = Faults::new();
    if definition.rules.len() > limits.rules_max as usize {
        let message = format!(
            "at most {} rules, got {}: split the set",
            limits.rules_max,
            definition.rules.len()
        );
        faults.push(Fault::new(Code::LimitExceeded, "rules", message));
    }
    let mut first_by_id: HashMap<&str, usize> = HashMap::new();
    for (at, rule) in definition.rules.iter().enumerate() {
        let path = format!("rules[{at}].id");
        if !is_plain_name(&rule.id) {
            let message = format!("{:?} is no rule id. {}", rule.id, Code::InvalidName.advice());
            faults.push(Fault::new(Code::InvalidName, &path, message));
        }
        if let Some(first) = first_by_id.insert(&rule.id, at) {
            let message = format!("{:?} is the id of rules[{first}] too", rule.id);
            faults.push(Fault::new(Code::DuplicateName, &path, message));
        }
    }
    faults
}

/// Builds the index of each phase from the checked rules, and adds up their worst-case cost.
fn assemble(
    definition: &RuleSetDefinition,
    environment: &Environment<'_>,
    checked: Vec<CheckedRule>,
    resources: Resources,
) -> CompiledRuleSet {
    let mut early = IndexBuilder::default();
    let mut late = IndexBuilder::default();
    let mut rules = Vec::with_capacity(checked.len());
    let mut bodies = Vec::with_capacity(checked.len());
    for (rule, checked) in (0u32..).zip(checked) {
        let CheckedRule { mut info, mut body, arms } = checked;
        let index = if info.phase == Phase::Late { &mut late } else { &mut early };
        let from = position(index.arm_count());
        arms.into_iter().for_each(|arm| index.add(rule, arm, &resources));
        body.arms = from..position(index.arm_count());
        info.cost_units_max = index.residual_cost_max(body.arms.clone(), &resources)
            + rule_cost_max(&body, &resources);
        rules.push(info);
        bodies.push(body);
    }
    let early = early.finish(&resources, &bodies);
    let late = late.finish(&resources, &bodies);
    let shared = early.cost_units_max(&resources).saturating_add(late.cost_units_max(&resources));
    // Each phase that has rules caches its own name scores, so each pays for them.
    let phase = |wanted: Phase| u64::from(rules.iter().any(|rule| rule.phase == wanted));
    let phases = phase(Phase::Early) + phase(Phase::Late);
    let names = crate::cost::names_shared_max(&resources).saturating_mul(phases);
    let shared = shared.saturating_add(names);
    let cost_units_max =
        rules.iter().fold(shared, |sum, rule| sum.saturating_add(rule.cost_units_max));
    CompiledRuleSet {
        name: definition.rule_set.as_str().into(),
        content_hash: content_hash(definition, environment, &resources).into(),
        rules,
        bodies,
        resources,
        early,
        late,
        findings: Vec::new(),
        cost_units_max,
        schema: environment.schema.clone(),
        derived: environment.derived.clone(),
        limits: environment.limits,
    }
}

fn cost_fault(set: &CompiledRuleSet, limit: u64) -> Fault {
    let costliest = set.rules.iter().max_by_key(|rule| rule.cost_units_max);
    let costliest = costliest.map_or(String::new(), |rule| {
        format!("; the costliest rule is {:?} with {}", rule.id, rule.cost_units_max)
    });
    let message = format!(
        "the set may cost {} units, the limit is {limit}{costliest}: shorten texts with max_chars \
         and sets with max_items, make rules simpler, or raise cost_units_max",
        set.cost_units_max
    );
    Fault::new(Code::RuleTooCostly, "rules", message)
}

/// Returns a hash of everything that determines the set's behaviour.
fn content_hash(
    definition: &RuleSetDefinition,
    environment: &Environment<'_>,
    resources: &Resources,
) -> String {
    let mut hasher = Sha256::new();
    let mut add = |kind: &str, name: &str, body: Result<Vec<u8>, serde_json::Error>| {
        let body = body.unwrap_or_default();
        for part in [kind.as_bytes(), name.as_bytes(), &body] {
            hasher.update((part.len() as u64).to_le_bytes());
            hasher.update(part);
        }
    };

    // Stored records have hashes in which a rule without `unknown` reads as `no_match`.
    let mut written = definition.clone();
    for rule in &mut written.rules {
        let fails_open = rule.unknown == Some(UnknownPolicy::NoMatch);
        if fails_open && environment.limits.evaluation >= EvaluationVersion::V6 {
            add("no_match", &rule.id, Ok(Vec::new()));
        }
        rule.unknown = rule.unknown.or(Some(UnknownPolicy::NoMatch));
    }
    add("rule_set", &definition.rule_set, serde_json::to_vec(&written));

    for (name, field) in environment.schema.fields() {
        add("field", name, serde_json::to_vec(&field.as_hashed()));
    }
    let mut lists: Vec<&str> = resources.keyword_lists.iter().map(|name| &**name).collect();
    lists.extend(resources.code_lists.iter().map(|(name, _)| &**name));
    lists.extend(resources.name_lists.iter().map(|(name, _)| &**name));
    lists.extend(resources.vocabularies.iter().map(|(name, _)| &**name));
    lists.sort_unstable();
    lists.dedup();
    for name in lists {
        if let Some(list) = environment.lists.get(name) {
            let digest = list.digest(environment.limits.evaluation);
            add("list", name, digest.map_or_else(|| serde_json::to_vec(&**list), Ok));
        }
    }
    let decision_tables = definition.rules.iter().filter_map(|rule| rule.table.as_ref());
    let mut tables: Vec<&str> = decision_tables.map(|table| table.name.as_str()).collect();
    tables.extend(resources.lookup_tables.iter().map(|(name, _)| &**name));
    tables.sort_unstable();
    tables.dedup();
    for name in tables {
        if let Some(table) = environment.tables.get(name) {
            let digest = table.digest(environment.limits.evaluation);
            add("table", name, digest.map_or_else(|| serde_json::to_vec(&**table), Ok));
        }
    }
    hex::encode(hasher.finalize())
}
