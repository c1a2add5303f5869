//! Findings about comparisons that no value satisfies: a text in lower case with a literal that has
//! capitals, the month with 12 (January is 0), a date with `25.12.2026`.

use verdict_config::definition::RuleDefinition;
use verdict_config::matching::{Subject, describe_dead_entry};

use super::{Finding, FindingKind, rule_finding};
use crate::CompiledRuleSet;
use crate::calendar::{self, CalendarPart};
use crate::expression::{Atom, AtomKind, Condition, Constant, Constants, Relation, Term};
use crate::folding;
use crate::resources::Resources;
use crate::rule_body::RuleBody;

/// Returns the findings of a rule.
pub(super) fn find_comparisons(
    at: usize,
    rule: &RuleDefinition,
    body: &RuleBody,
    set: &CompiledRuleSet,
) -> Vec<Finding> {
    let mut messages = Vec::new();
    for clause in &body.clauses {
        collect(&clause.condition, &set.resources, &mut messages);
    }
    messages.sort_unstable();
    messages.dedup();
    let found = |message: String| rule_finding(FindingKind::NeverEqual, at, rule, message);
    messages.into_iter().map(found).collect()
}

fn collect(condition: &Condition, resources: &Resources, messages: &mut Vec<String>) {
    match condition {
        Condition::Constant(_) => {}
        Condition::All(parts) | Condition::Any(parts) => {
            parts.iter().for_each(|part| collect(part, resources, messages));
        }
        Condition::Not(inner) => collect(inner, resources, messages),
        Condition::If(parts) => parts.iter().for_each(|part| collect(part, resources, messages)),
        Condition::Same(parts) => parts.iter().for_each(|part| collect(part, resources, messages)),
        Condition::Atom(id) => {
            if let Some(atom) = resources.atoms.get(*id as usize) {
                messages.extend(describe_comparison(atom, resources));
            }
        }
    }
}

/// Returns messages about one comparison.
fn describe_comparison(atom: &Atom, resources: &Resources) -> Vec<String> {
    match &atom.kind {
        AtomKind::Compare(relation, term, Term::Constant(constant)) => match constant {
            Constant::Text(text) if matches!(relation, Relation::Equal | Relation::NotEqual) => {
                describe_text(term, text).into_iter().collect()
            }
            Constant::Int(number) => {
                describe_number(*relation, term, *number).into_iter().collect()
            }
            _ => Vec::new(),
        },
        AtomKind::Among(term, Constants::Texts(texts)) => {
            texts.iter().filter_map(|text| describe_member(term, text, resources)).collect()
        }
        AtomKind::Among(term, Constants::Patterns(all)) => {
            all.texts.iter().filter_map(|text| describe_member(term, text, resources)).collect()
        }
        AtomKind::Among(term, Constants::Ints(numbers)) => {
            let never = |number: &i64| describe_number(Relation::Equal, term, *number);
            numbers.iter().filter_map(never).collect()
        }
        AtomKind::ListedText { list, text: Term::CalendarDate { .. } } => {
            let list = resources.code_lists.get(*list as usize);
            let other = list.and_then(|(name, codes)| {
                let (text, count) = codes.find_invalid_entries(calendar::is_date)?;
                let more =
                    if count > 1 { format!(" (and {} more)", count - 1) } else { String::new() };
                Some(format!("list {name}: {}", describe_date(text, &more)))
            });
            other.into_iter().collect()
        }
        _ => Vec::new(),
    }
}

fn describe_date(text: &str, more: &str) -> String {
    format!("no date is written {text:?}{more}; write it like \"2026-12-25\"")
}

/// Returns why a literal of `in` can never match.
fn describe_member(term: &Term, text: &str, resources: &Resources) -> Option<String> {
    let field = match term {
        Term::Fact(slot, _) => resources.slots.get(*slot as usize).map_or("", |slot| &*slot.name),
        _ => "",
    };
    let mistake = describe_dead_entry(text, Subject::from_names(&[field]));
    let message = mistake.map(|advice| format!("{text:?} can never match: {advice}"));
    message.or_else(|| describe_text(term, text))
}

/// Returns why a computed text can never equal the literal.
fn describe_text(term: &Term, text: &str) -> Option<String> {
    match term {
        Term::Lower(..) | Term::EmailDomain(_) => {
            let lower = folding::lower(text);
            (lower != text).then(|| format!("no text in lower case is {text:?}: write {lower:?}"))
        }
        Term::CalendarDate { .. } => (!calendar::is_date(text)).then(|| describe_date(text, "")),
        _ => None,
    }
}

/// Returns why a comparison of a calendar part has the same result for all times.
fn describe_number(relation: Relation, term: &Term, number: i64) -> Option<String> {
    let Term::CalendarPart { part, .. } = term else { return None };
    let (least, most) = part.values();
    let beyond = match relation {
        Relation::Greater | Relation::LessOrEqual => number < least || number >= most,
        Relation::Less | Relation::GreaterOrEqual => number <= least || number > most,
        Relation::Equal | Relation::NotEqual => number < least || number > most,
    };
    beyond.then(|| {
        let name = part.method();
        let first = match part {
            CalendarPart::Month => ", January is 0",
            CalendarPart::DayOfWeek => ", Sunday is 0",
            _ => "",
        };
        format!("{name}() gives {least} to {most}{first}: a comparison with {number} has one result for all times")
    })
}
