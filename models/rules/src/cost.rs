//! The worst-case cost of an evaluation, computed when a set is published.

use crate::Slot;
pub(crate) use crate::cost_units::*;
use crate::expression::{AtomKind, Condition, Constant, Constants, NameCall, Term, Type, ZoneTerm};
use crate::names::NameList;
use crate::resources::Resources;

/// Cost of a function of numbers, for each operand.
pub(crate) const MATH: u64 = 2 * DECIMAL;

/// Length of the longest date as text, in the year -9999.
const DATE_BYTES_MAX: u64 = 13;

/// Length of the longest IPv6 network as text.
const NETWORK_BYTES_MAX: u64 = 43;

/// Returns the worst-case cost of one mention of a fuzzy look-up. In version 1 every mention pays
/// for the whole look-up. Since version 2 a set pays for each look-up once ([`names_shared_max`]),
/// because the evaluation caches its score.
pub(crate) fn name_call(call: u32, resources: &Resources) -> u64 {
    let Some(call) = resources.name_calls.get(call as usize) else { return NAME };
    let Some((_, list)) = resources.name_lists.get(call.list as usize) else { return NAME };
    if list.is_counted_once() { LOOKUP } else { looked_up_max(call, list, resources) }
}

/// Returns the worst-case cost of the fuzzy look-ups that all mentions in one phase share.
pub(crate) fn names_shared_max(resources: &Resources) -> u64 {
    let shared_cost = |call: &NameCall| {
        let (_, list) = resources.name_lists.get(call.list as usize)?;
        list.is_counted_once().then(|| looked_up_max(call, list, resources))
    };
    resources.name_calls.iter().filter_map(shared_cost).fold(0, u64::saturating_add)
}

fn looked_up_max(call: &NameCall, list: &NameList, resources: &Resources) -> u64 {
    let one = list.cost_units(bytes_max(call.name, resources));
    one.saturating_mul(names_max(call.name, resources)).max(NAME)
}

/// Returns the maximum number of texts in a field to look up in a list.
fn names_max(slot: Slot, resources: &Resources) -> u64 {
    let set = resources.slots.get(slot as usize).is_some_and(|info| info.slot_type == Type::Set);
    if set { items_max(slot, resources) } else { 1 }
}

fn bytes_max(slot: Slot, resources: &Resources) -> u64 {
    resources.slots.get(slot as usize).map_or(0, |info| info.bytes_max)
}

fn items_max(slot: Slot, resources: &Resources) -> u64 {
    resources.slots.get(slot as usize).map_or(0, |info| info.items_max)
}

/// Returns the maximum length of a term's text in bytes.
fn term_bytes_max(term: &Term, resources: &Resources) -> u64 {
    match term {
        Term::Fact(slot, Type::Text) => bytes_max(*slot, resources),
        Term::Constant(Constant::Text(text)) => text.len() as u64,
        // Lower case can be longer: U+0130 grows from two bytes to three.
        Term::Lower(inner, _) | Term::EmailDomain(inner) => {
            3 * term_bytes_max(inner, resources) / 2 + 1
        }
        Term::Network(..) => NETWORK_BYTES_MAX,
        Term::Substring(inner, _) => term_bytes_max(inner, resources),
        Term::Lookup { .. } => 4_096,
        Term::If(_, branches) => {
            let [a, b] = &**branches;
            term_bytes_max(a, resources).max(term_bytes_max(b, resources))
        }
        Term::Fact(..)
        | Term::Constant(_)
        | Term::AsOf
        | Term::Arithmetic(..)
        | Term::Negate(_)
        | Term::Converted(..)
        | Term::Math(..)
        | Term::Convert(..)
        | Term::TextSize(_)
        | Term::SetSize(_)
        | Term::KnownShare { .. }
        | Term::NameScore(_)
        | Term::CalendarPart { .. } => 0,
        Term::CalendarDate { .. } => DATE_BYTES_MAX,
    }
}

/// Returns the cost of reading a number from a text; 0 where there is no text.
pub(crate) fn number_text(bytes: u64) -> u64 {
    if bytes == 0 { 0 } else { text(bytes) }
}

/// Returns the worst-case cost of a term.
pub(crate) fn term_max(term: &Term, resources: &Resources) -> u64 {
    STEP + match term {
        Term::Fact(..) | Term::Constant(_) | Term::AsOf | Term::SetSize(_) => 0,
        Term::Arithmetic(_, operands) => {
            let [a, b] = &**operands;
            DECIMAL + term_max(a, resources) + term_max(b, resources)
        }
        Term::Convert(_, inner) => {
            DECIMAL + term_max(inner, resources) + number_text(term_bytes_max(inner, resources))
        }
        Term::Math(_, operands) => operands.iter().map(|it| MATH + term_max(it, resources)).sum(),
        Term::Converted(..) => DECIMAL,
        Term::Negate(inner) => term_max(inner, resources),
        Term::CalendarPart { part, zone: ZoneTerm::Fixed(zone), time } => {
            part.cost_units(zone) + term_max(time, resources)
        }
        Term::CalendarDate { zone: ZoneTerm::Fixed(_), time } => {
            CALENDAR + term_max(time, resources)
        }
        Term::CalendarPart { zone: ZoneTerm::Named(name), time, .. }
        | Term::CalendarDate { zone: ZoneTerm::Named(name), time } => {
            CALENDAR + LOOKUP + term_max(name, resources) + term_max(time, resources)
        }
        Term::Network(address, _) => NETWORK + term_max(address, resources),
        Term::TextSize(inner)
        | Term::Lower(inner, _)
        | Term::EmailDomain(inner)
        | Term::Substring(inner, _) => {
            term_max(inner, resources) + text(term_bytes_max(inner, resources))
        }
        Term::KnownShare { text: inner, .. } => {
            term_max(inner, resources) + scan(term_bytes_max(inner, resources))
        }
        Term::NameScore(call) => name_call(*call, resources),
        Term::Lookup { key, .. } => {
            LOOKUP + term_max(key, resources) + text(term_bytes_max(key, resources))
        }
        Term::If(condition, branches) => {
            let [a, b] = &**branches;
            condition_max(condition, resources) + term_max(a, resources) + term_max(b, resources)
        }
    }
}

/// Returns the worst-case cost of an atom.
pub(crate) fn atom_max(kind: &AtomKind, resources: &Resources) -> u64 {
    STEP + match kind {
        AtomKind::Truth(_) | AtomKind::Has(_) => 0,
        AtomKind::Compare(_, left, right) => {
            let shorter = term_bytes_max(left, resources).min(term_bytes_max(right, resources));
            DECIMAL + term_max(left, resources) + term_max(right, resources) + text(shorter)
        }
        AtomKind::Among(term, constants) => {
            let bytes = if let Constants::Texts(_) | Constants::Patterns(_) = constants {
                term_bytes_max(term, resources)
            } else {
                0
            };
            LOOKUP + term_max(term, resources) + text(bytes)
        }
        AtomKind::Member(term, _) => {
            LOOKUP + term_max(term, resources) + text(term_bytes_max(term, resources))
        }
        AtomKind::Search(_, whole, part) => {
            let bytes = term_bytes_max(whole, resources) + term_bytes_max(part, resources);
            term_max(whole, resources) + term_max(part, resources) + text(bytes)
        }
        AtomKind::Matches(term, _) => {
            PATTERN + term_max(term, resources) + term_bytes_max(term, resources)
        }
        AtomKind::Keywords { field, .. } => {
            names_max(*field, resources) * scan(bytes_max(*field, resources))
        }
        AtomKind::Listed { field, .. } => {
            names_max(*field, resources) * (LOOKUP + text(bytes_max(*field, resources)))
        }
        AtomKind::ListedText { text: of, .. } => {
            LOOKUP + term_max(of, resources) + text(term_bytes_max(of, resources))
        }
    }
}

/// Returns the worst-case cost of a condition.
pub(crate) fn condition_max(condition: &Condition, resources: &Resources) -> u64 {
    STEP + match condition {
        Condition::Constant(_) => 0,
        Condition::All(parts) | Condition::Any(parts) => {
            parts.iter().map(|part| condition_max(part, resources)).sum()
        }
        Condition::Not(inner) => condition_max(inner, resources),
        Condition::If(parts) => parts.iter().map(|part| condition_max(part, resources)).sum(),
        Condition::Same(parts) => parts.iter().map(|part| condition_max(part, resources)).sum(),
        Condition::Atom(id) => {
            resources.atoms.get(*id as usize).map_or(0, |atom| atom.cost_units_max)
        }
    }
}

/// Returns the worst-case cost of finding a fact's value in one dimension of the index.
pub(crate) fn value_max(slot: Slot, resources: &Resources) -> u64 {
    let Some(info) = resources.slots.get(slot as usize) else { return 0 };
    match info.slot_type {
        Type::Text => LOOKUP + text(info.bytes_max),
        Type::Set => items_max(slot, resources) * (LOOKUP + text(info.bytes_max)),
        Type::Decimal => 16 * DECIMAL,
        Type::Bool | Type::Int | Type::Float | Type::Time | Type::Duration => 2 * LOOKUP,
    }
}
