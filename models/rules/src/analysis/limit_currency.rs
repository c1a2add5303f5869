//! The finding about a limit that its author may mean in the payment's currency.
//!
//! In `currency == "JPY" && window_sum("24h", card, amount) > 300000`, the sum is in euros.

use crate::expression::{Atom, AtomKind, Condition, Constant, Relation, Term};
use crate::resources::Resources;
use crate::rule_body::RuleBody;
use crate::{FlowMoney, WindowFunction};

/// Returns the message for a rule of one foreign currency that compares a converted window with a number.
pub(super) fn describe(body: &RuleBody, resources: &Resources) -> Option<String> {
    let atoms = body.clauses.iter().filter_map(|clause| match &clause.condition {
        Condition::Atom(id) => resources.atoms.get(*id as usize),
        _ => None,
    });
    let money = atoms.clone().find_map(|atom| find_limited_money(atom, resources))?;
    let reporting = money.currencies().reporting.as_deref()?;

    let code = atoms.clone().find_map(|atom| match &atom.kind {
        AtomKind::Compare(
            Relation::Equal,
            Term::Fact(slot, _),
            Term::Constant(Constant::Text(code)),
        ) if Some(*slot) == money.currency_field() => Some(code.to_ascii_uppercase()),
        _ => None,
    })?;

    (code != reporting && money.currencies().rates().contains_key(&code)).then(|| {
        format!(
            "the rule is for the currency {code}, and its window is in {reporting}. For a limit in \
             {code}, add the currency field to the window's key. Accept this if the limit is in \
             {reporting}"
        )
    })
}

/// Returns the money of a window that an atom compares with a constant.
fn find_limited_money<'r>(atom: &Atom, resources: &'r Resources) -> Option<&'r FlowMoney> {
    let AtomKind::Compare(_, _, Term::Constant(_)) = &atom.kind else { return None };

    let positions = atom.reads.iter().filter_map(|slot| slot.checked_sub(resources.windows_from));
    let windows = positions.filter_map(|position| resources.windows.get(position as usize));
    let mut of_amounts = windows
        .filter(|read| read.function.has_value() && read.function != WindowFunction::Distinct);
    of_amounts.find_map(|read| read.money.as_deref())
}
