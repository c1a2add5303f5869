//! Static analysis of a compiled rule set. It finds rules that are valid and probably wrong.

mod limit_currency;
mod never_equal;
mod region;

use std::collections::BTreeMap;

use verdict_config::definition::{Category, Effect, Outcome, RuleDefinition, RuleSetDefinition};
use verdict_config::{ChangeRejection, Code, Fault};

use crate::arms::arms_of;
use crate::rule_body::RuleBody;
use crate::tables::TableFindingKind;
use crate::{CompiledRuleSet, Finding, FindingKind, Slot};
use region::{Contradiction, Region};

/// Maximum number of pairs of rules that are compared.
const PAIRS_MAX: usize = 1_000_000;

/// A rule with the regions in which it is true.
struct AnalysedRule<'s> {
    rule: usize,
    regions: Vec<Region>,
    definition: &'s RuleDefinition,
}

/// Returns all findings about a set.
pub(crate) fn analyse(definition: &RuleSetDefinition, set: &CompiledRuleSet) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut analysed = Vec::new();
    for (at, (rule, body)) in definition.rules.iter().zip(&set.bodies).enumerate() {
        table_findings(at, rule, body, &mut findings);
        // A bare `true` or `false` says what its author means.
        let is_literal = matches!(rule.when.as_deref().map(str::trim), Some("true" | "false"));
        findings.extend(never_equal::find_comparisons(at, rule, body, set));
        let in_doubt = limit_currency::describe(body, &set.resources);
        findings
            .extend(in_doubt.map(|text| rule_finding(FindingKind::LimitCurrency, at, rule, text)));
        let arms = arms_of(body.clauses.iter().map(|clause| &clause.condition));
        let mut regions: Vec<Region> =
            arms.iter().map(|arm| Region::of(arm, &set.resources, &set.schema)).collect();
        if regions.iter().all(|region| region.contradiction.is_some()) {
            if !is_literal {
                findings.push(dead_finding(at, rule, &regions, set));
            }
            continue;
        }
        regions.retain(|region| region.contradiction.is_none());
        if regions.iter().any(Region::is_everything) {
            if rule.when.is_some() && !is_literal {
                let message = "the condition is always true: remove when, or correct it";
                findings.push(rule_finding(FindingKind::Always, at, rule, message.to_owned()));
            }
            continue;
        }
        if rule.table.is_none() {
            analysed.push(AnalysedRule { rule: at, regions, definition: rule });
        }
    }
    pair_findings(&analysed, &mut findings);
    name_findings(set, &mut findings);
    range_findings(set, &mut findings);
    findings.sort_by(|a, b| (a.kind, &a.path).cmp(&(b.kind, &b.path)));
    findings
}

/// Creates the finding about a set that now costs more than when it was accepted.
pub(crate) fn costly_finding(fault: Fault) -> Finding {
    Finding {
        kind: FindingKind::Costly,
        path: fault.path,
        rule: String::new(),
        other: None,
        message: fault.message,
        refusal: Some(ChangeRejection::new(fault.code)),
    }
}

/// Adds findings about the entries of each name list that some names cannot be compared with.
fn name_findings(set: &CompiledRuleSet, findings: &mut Vec<Finding>) {
    for (name, list) in &set.resources.name_lists {
        findings.extend(list.findings().iter().map(|found| Finding {
            kind: FindingKind::Name,
            path: format!("lists.{name}.entries[{}].value", found.entry),
            rule: String::new(),
            other: None,
            message: found.message.clone(),
            refusal: None,
        }));
    }
}

/// Adds a finding for each range table with a row that no key can find.
fn range_findings(set: &CompiledRuleSet, findings: &mut Vec<Finding>) {
    for (name, table) in &set.resources.lookup_tables {
        findings.extend(table.dead_row().map(|(row, message)| Finding {
            kind: FindingKind::TableAmbiguous,
            path: format!("tables.{name}.rows[{row}]"),
            rule: String::new(),
            other: None,
            message: message.to_owned(),
            refusal: Some(ChangeRejection::new(Code::TableInvalid)),
        }));
    }
}

fn rule_finding(kind: FindingKind, at: usize, rule: &RuleDefinition, message: String) -> Finding {
    let part = if kind == FindingKind::Contradictory { "then" } else { "when" };
    Finding {
        kind,
        path: format!("rules[{at}].{part}"),
        rule: rule.id.clone(),
        other: None,
        message,
        refusal: None,
    }
}

fn dead_finding(
    at: usize,
    rule: &RuleDefinition,
    regions: &[Region],
    set: &CompiledRuleSet,
) -> Finding {
    let reason = match regions.first().and_then(|region| region.contradiction) {
        Some(Contradiction::Fact(slot)) => {
            format!("no value of {} satisfies all that it asks of it", set.slot_name(slot))
        }
        Some(Contradiction::Clause) => "it asks for a clause and for its opposite".to_owned(),
        None => "its condition is always false".to_owned(),
    };
    rule_finding(FindingKind::Dead, at, rule, format!("the rule can never hit: {reason}"))
}

fn table_findings(at: usize, rule: &RuleDefinition, body: &RuleBody, findings: &mut Vec<Finding>) {
    let Some(table) = &body.table else { return };
    for found in table.table.findings() {
        let kind = match found.kind {
            TableFindingKind::Gap => FindingKind::TableGap,
            TableFindingKind::Overlap => FindingKind::TableOverlap,
            TableFindingKind::NeverReached => FindingKind::Shadowed,
            TableFindingKind::NotAnalysed => FindingKind::Truncated,
            TableFindingKind::Ambiguous => FindingKind::TableAmbiguous,
            TableFindingKind::Suspect => FindingKind::TableSuspect,
        };
        let column = found.column.as_ref().map(|name| format!(".columns[{name}]"));
        let path = match found.rows.first() {
            Some(row) => {
                format!("tables.{}.rows[{row}]{}", table.name, column.unwrap_or_default())
            }
            None => format!("rules[{at}].table"),
        };
        let refuses = found.kind == TableFindingKind::Ambiguous;
        findings.push(Finding {
            kind,
            path,
            rule: rule.id.clone(),
            other: None,
            message: format!("table {}: {}", table.name, found.message),
            refusal: refuses.then(|| ChangeRejection::new(Code::TableInvalid)),
        });
    }
}

/// A fact or clause of an arm, by which the analysis selects the rules to compare.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    Fact(Slot),
    Other(String),
}

fn topics(region: &Region) -> impl Iterator<Item = Topic> {
    let facts = region.facts.keys().map(|slot| Topic::Fact(*slot));
    facts.chain(region.others.iter().map(|other| Topic::Other(other.clone())))
}

fn pair_findings(analysed: &[AnalysedRule<'_>], findings: &mut Vec<Finding>) {
    let mut by_topic: BTreeMap<Topic, Vec<usize>> = BTreeMap::new();
    for (position, rule) in analysed.iter().enumerate() {
        for topic in rule.regions.iter().flat_map(topics) {
            let rules = by_topic.entry(topic).or_default();
            if rules.last() != Some(&position) {
                rules.push(position);
            }
        }
    }
    let mut pairs = 0usize;
    for (position, wider) in analysed.iter().enumerate() {
        // A rule that implies another shares all topics of one of its arms. So only the rules with
        // each arm's rarest topic are candidates.
        let rarest = |region: &Region| {
            let rules = topics(region).filter_map(|topic| by_topic.get(&topic));
            rules.min_by_key(|rules| rules.len())
        };
        let mut candidates: Vec<usize> =
            wider.regions.iter().filter_map(rarest).flatten().copied().collect();
        candidates.sort_unstable();
        candidates.dedup();
        for other in candidates.into_iter().filter(|other| *other != position) {
            pairs += 1;
            if pairs > PAIRS_MAX {
                let message =
                    format!("more than {PAIRS_MAX} pairs of rules: not all were compared");
                let kind = FindingKind::Truncated;
                findings.push(rule_finding(kind, wider.rule, wider.definition, message));
                return;
            }
            compare(&analysed[other], wider, findings);
        }
    }
}

fn implies(narrower: &AnalysedRule<'_>, wider: &AnalysedRule<'_>) -> bool {
    narrower.regions.iter().all(|arm| wider.regions.iter().any(|other| arm.implies(other)))
}

/// Compares a rule with one that may hit whenever it does.
fn compare(narrower: &AnalysedRule<'_>, wider: &AnalysedRule<'_>, findings: &mut Vec<Finding>) {
    if !implies(narrower, wider) {
        return;
    }
    let (rule, other) = (narrower.definition, wider.definition);
    let mut add = |kind, message: String| {
        let mut found = rule_finding(kind, narrower.rule, rule, message);
        found.other = Some(other.id.clone());
        findings.push(found);
    };
    let hits = format!("{:?} hits whenever this rule does", other.id);
    if let Some(contradiction) = contradiction(rule, other) {
        add(FindingKind::Contradictory, format!("{hits}, and {contradiction}"));
        return;
    }
    if rule.flag != other.flag || rule.unknown != other.unknown {
        return;
    }
    let twins = rule.then == other.then && implies(wider, narrower);
    if twins {
        // Reported once, for the later of the two.
        if narrower.rule > wider.rule {
            let message = format!("{:?} has the same condition and effect: remove one", other.id);
            add(FindingKind::Shadowed, message);
        }
    } else if adds_nothing(&rule.then, &other.then) {
        add(FindingKind::Shadowed, format!("{hits} and already has its whole effect: remove it"));
    }
}

fn contradiction(rule: &RuleDefinition, other: &RuleDefinition) -> Option<&'static str> {
    let (then, wide) = (&rule.then, &other.then);
    let declines = then.outcome == Some(Outcome::Decline);
    if declines && wide.allow && rule.category != Some(Category::Sanctions) {
        return Some("it allows what this rule refuses, so this rule never refuses");
    }
    if let (Some(a), Some(b)) = (&then.label, &wide.label)
        && a != b
        && then.confidence.unwrap_or(1.0).total_cmp(&wide.confidence.unwrap_or(1.0)).is_eq()
    {
        return Some("it gives another label with the same confidence");
    }
    let above = |floor: Option<i32>, cap: Option<i32>| {
        floor.zip(cap).is_some_and(|(floor, cap)| floor > cap)
    };
    if above(then.floor, wide.cap) || above(wide.floor, then.cap) {
        return Some("the floor of one is above the cap of the other");
    }
    None
}

/// Checks whether an effect changes nothing if the other one applies already.
fn adds_nothing(effect: &Effect, other: &Effect) -> bool {
    let points = effect.points.unwrap_or(0) == 0;
    let floor = effect.floor.is_none() || effect.floor <= other.floor;
    let cap = effect.cap.is_none_or(|cap| other.cap.is_some_and(|known| known <= cap));
    let outcome = effect.outcome.is_none() || effect.outcome <= other.outcome;
    let label = effect.label.is_none()
        || (effect.label == other.label
            && effect.confidence.unwrap_or(1.0) <= other.confidence.unwrap_or(1.0));
    let reason = effect.reason.is_none() || effect.reason == other.reason;
    let something = *effect != Effect::default();
    something
        && points
        && floor
        && cap
        && outcome
        && label
        && reason
        && (!effect.allow || other.allow)
}
