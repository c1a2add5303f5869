//! Comparisons of terms that have only a bound, by interval arithmetic with one open end.

use std::cmp::Ordering;

use rust_decimal::Decimal;

use super::term::{calculate, fact_operand, negate, number_as};
use super::{Evaluator, Operand};
use crate::bounds::Bound;
use crate::expression::{Arithmetic, Relation, Term};

/// The numbers that a term can have.
pub(crate) struct Range<'a> {
    pub end: Operand<'a>,
    /// The side of `end` on which the number may also be; `Equal` for a known number.
    pub side: Ordering,
}

impl<'a> Evaluator<'a, '_> {
    /// Returns the result of a comparison, if all numbers within the bounds give the same one.
    #[cold]
    pub(super) fn compare_ranges(
        &mut self,
        relation: Relation,
        left: &'a Term,
        right: &'a Term,
    ) -> Option<bool> {
        // The worst-case cost of a rule has each term once.
        let spent = self.cost_units();
        let ranges = self.range(left).zip(self.range(right));
        self.reset_cost_units(spent);

        let (left, right) = ranges?;
        let side = side_of_sum(left.side, right.side.reverse())?;
        let order = order_of(&left.end, &right.end)?;

        let holds = relation.holds(order);
        let is_settled = side.is_eq()
            || order == side
            || (relation.holds(Ordering::Equal) == holds && relation.holds(side) == holds);
        is_settled.then_some(holds)
    }

    /// Returns the range of a term; `None` if it is open at both ends.
    pub(crate) fn range(&mut self, term: &'a Term) -> Option<Range<'a>> {
        if let Ok(end) = self.term(term) {
            return Some(Range { end, side: Ordering::Equal });
        }

        match term {
            Term::Fact(slot, of) => {
                let (value, side) = match self.facts.bound(*slot)? {
                    Bound::AtLeast(value) => (value, Ordering::Greater),
                    Bound::AtMost(value) => (value, Ordering::Less),
                    Bound::Unknown => return None,
                };
                Some(Range { end: fact_operand(*slot, *of, value).ok()?, side })
            }
            Term::Arithmetic(operation, operands) => {
                let [left, right] = &**operands;
                let left = self.range(left)?;
                let right = self.range(right)?;
                let side = side_of_result(*operation, &left, &right)?;
                Some(Range { end: calculate(*operation, left.end, right.end).ok()?, side })
            }
            Term::Negate(inner) => {
                let Range { end, side } = self.range(inner)?;
                Some(Range { end: negate(end).ok()?, side: side.reverse() })
            }
            Term::Convert(to, inner) => {
                let Range { end, side } = self.range(inner)?;
                Some(Range { end: number_as(*to, &end).ok()?, side })
            }
            Term::If(condition, branches) => {
                let [then, otherwise] = &**branches;
                let branch = if self.truth(condition).ok()? { then } else { otherwise };
                self.range(branch)
            }
            _ => None,
        }
    }
}

fn side_of_result(operation: Arithmetic, left: &Range<'_>, right: &Range<'_>) -> Option<Ordering> {
    match operation {
        Arithmetic::Add => side_of_sum(left.side, right.side),
        Arithmetic::Subtract => side_of_sum(left.side, right.side.reverse()),
        Arithmetic::Multiply if left.side.is_eq() => scaled_side(right.side, &left.end),
        Arithmetic::Multiply | Arithmetic::Divide if right.side.is_eq() => {
            scaled_side(left.side, &right.end)
        }
        Arithmetic::Multiply | Arithmetic::Divide | Arithmetic::Modulo => None,
    }
}

fn side_of_sum(left: Ordering, right: Ordering) -> Option<Ordering> {
    (left.is_eq() || right.is_eq() || left == right).then_some(left.then(right))
}

fn scaled_side(side: Ordering, factor: &Operand<'_>) -> Option<Ordering> {
    let is_negative = match factor {
        Operand::Int(number) => *number < 0,
        Operand::Decimal(number) => *number < Decimal::ZERO,
        Operand::Float(number) => *number < 0.0,
        Operand::Text(_) => return None,
    };
    Some(if is_negative { side.reverse() } else { side })
}

fn order_of(left: &Operand<'_>, right: &Operand<'_>) -> Option<Ordering> {
    match (left, right) {
        (Operand::Int(left), Operand::Int(right)) => Some(left.cmp(right)),
        (Operand::Decimal(left), Operand::Decimal(right)) => Some(left.cmp(right)),
        (Operand::Float(left), Operand::Float(right)) => left.partial_cmp(right),
        _ => None,
    }
}
