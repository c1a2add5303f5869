//! The currency of a request's amount in a computation with a window over money.
//!
//! In `window_sum("24h", card, amount) + amount > 2000`, the window is in the reporting currency. So
//! the checker converts `amount` too, but only within that comparison.

use std::sync::Arc;

use super::window::key_nodes;
use super::{Checker, Typed};
use crate::expression::{Term, Type};
use crate::syntax::{Node, NodeKind, Operator};
use crate::{FlowMoney, Slot, WindowFunction};

impl Checker<'_, '_> {
    /// Returns the money of the windows in the computation that a node begins or belongs to.
    pub(super) fn money_in_scope(&self, node: &Node) -> Option<Arc<FlowMoney>> {
        match &node.kind {
            NodeKind::Binary(operator, left, right) if !is_arithmetic(*operator) => {
                self.money_of_windows(left).or_else(|| self.money_of_windows(right))
            }
            _ => self.money.clone().or_else(|| self.money_of_windows(node)),
        }
    }

    /// Returns the money of the windows with which a node computes, also through features.
    pub(crate) fn money_of_windows(&self, node: &Node) -> Option<Arc<FlowMoney>> {
        let environment = self.builder.environment;
        let money = environment.money?;

        match &node.kind {
            NodeKind::Name(name) => {
                match environment.windows.iter().find(|read| *read.text == **name) {
                    Some(read) => read.money.clone(),
                    None => environment.derived.money_of(name).cloned(),
                }
            }
            NodeKind::Call(name, arguments) if name.starts_with("window_") => {
                let mut functions = WindowFunction::ALL.into_iter();
                let function = functions.find(|function| function.as_str() == &**name)?;
                let field = |node: &Node| match &node.kind {
                    NodeKind::Name(name) => environment.schema.slot(name),
                    _ => None,
                };
                let key: Vec<Slot> =
                    key_nodes(arguments.get(1)?).iter().filter_map(field).collect();
                money
                    .would_mix(function, &key, field(arguments.get(2)?)?)
                    .then(|| Arc::clone(money))
            }
            NodeKind::Call(_, parts) => parts.iter().find_map(|part| self.money_of_windows(part)),
            NodeKind::Negate(inner) => self.money_of_windows(inner),
            NodeKind::Binary(operator, ..) if !is_arithmetic(*operator) => None,
            NodeKind::Binary(_, first, second) | NodeKind::If(_, first, second) => {
                self.money_of_windows(first).or_else(|| self.money_of_windows(second))
            }
            _ => None,
        }
    }

    /// Returns the value of a number. An amount beside a window over money is in that window's currency.
    pub(super) fn read_number(&mut self, slot: Slot, of: Type) -> Typed {
        let Some(money) = self.money.clone().filter(|money| money.converts(slot)) else {
            return Typed::Term(Term::Fact(slot, of), of);
        };
        self.reads.extend(money.currency_field());
        Typed::Term(Term::Converted(slot, of, money), of)
    }
}

const fn is_arithmetic(operator: Operator) -> bool {
    matches!(
        operator,
        Operator::Add
            | Operator::Subtract
            | Operator::Multiply
            | Operator::Divide
            | Operator::Modulo
    )
}
