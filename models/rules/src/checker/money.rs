//! The currency of a request's amount in an expression.
//!
//! In `window_sum("24h", card, amount) + amount > 2000`, the window is in the reporting currency. So
//! the checker converts `amount` too, and in the other limits of that condition.

use std::sync::Arc;

use super::window::key_nodes;
use super::{Checker, Typed};
use crate::expression::{Term, Type};
use crate::syntax::{Node, NodeKind, Operator};
use crate::{FactNames, FlowMoney, Slot, WINDOW_PREFIX, WindowFunction};

impl Checker<'_, '_> {
    /// Returns the money of the windows in the computation that a node begins or belongs to.
    pub(super) fn money_in_scope(&self, node: &Node) -> Option<Arc<FlowMoney>> {
        match &node.kind {
            NodeKind::Binary(operator, left, right) if !is_arithmetic(*operator) => {
                let of_limit =
                    || self.limit_money.clone().filter(|money| self.is_limit(node, money));
                self.money_of_windows(left)
                    .or_else(|| self.money_of_windows(right))
                    .or_else(of_limit)
            }
            _ => self.money.clone().or_else(|| self.money_of_windows(node)),
        }
    }

    /// Takes the limits of a feature in the currency of its windows. Models have learnt the others as they are.
    pub(crate) fn convert_limits_of_feature(&mut self, root: &Node) {
        let money = root.walk().find_map(|node| self.money_of_windows(node));
        self.convert_limits(root, money);
    }

    /// Takes the limits of a velocity rule, or of a window's condition, in the reporting currency.
    pub(crate) fn convert_limits_of_rule(&mut self, root: &Node) {
        let environment = self.builder.environment;
        let has_window = environment.derived.is_of_window || root.walk().any(is_window);
        let of_flow = environment.money.filter(|_| has_window).cloned();

        let money = root.walk().find_map(|node| self.money_of_windows(node));
        self.convert_limits(root, money.or(of_flow));
    }

    /// A text that names the currency tells currencies apart by itself.
    fn convert_limits(&mut self, root: &Node, money: Option<Arc<FlowMoney>>) {
        self.limit_money = money.filter(|money| {
            let currency = money.currency_field();
            currency.is_some() && root.walk().all(|node| self.field_of(node) != currency)
        });
    }

    /// Returns whether a comparison has only amounts and limits. A round amount is round as it was sent,
    /// and the currency of another number is unknown.
    fn is_limit(&self, comparison: &Node, money: &FlowMoney) -> bool {
        let environment = self.builder.environment;
        let names = FactNames { schema: environment.schema, derived: environment.derived };

        comparison.walk().all(|node| match &node.kind {
            NodeKind::Binary(operator, ..) => !matches!(
                operator,
                Operator::Equal | Operator::NotEqual | Operator::In | Operator::Modulo
            ),
            NodeKind::Name(name) => {
                names.resolve(name).is_none_or(|(slot, of)| !of.is_number() || money.converts(slot))
            }
            _ => true,
        })
    }

    fn field_of(&self, node: &Node) -> Option<Slot> {
        match &node.kind {
            NodeKind::Name(name) => self.builder.environment.schema.slot(name),
            _ => None,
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
                let field = |node: &Node| self.field_of(node);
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
        self.convert_amount(slot, of, money)
    }

    /// Checks a call of `converted`.
    pub(super) fn converted(&mut self, amount: &Node) -> Option<Typed> {
        let (slot, field_type) = self.fact(amount)?;
        let Some(money) = self.builder.environment.money.filter(|money| money.converts(slot))
        else {
            let message = "converted takes a field with `unit: money`, in a flow with \
                           `record.reporting_currency`";
            return self.add_type_fault(amount, message);
        };
        Some(self.convert_amount(slot, Type::of(field_type), Arc::clone(money)))
    }

    fn convert_amount(&mut self, slot: Slot, of: Type, money: Arc<FlowMoney>) -> Typed {
        self.reads.extend(money.currency_field());
        self.builder.built.converts_money = true;
        Typed::Term(Term::Converted(slot, of, money), of)
    }
}

fn is_window(node: &Node) -> bool {
    match &node.kind {
        NodeKind::Name(name) => name.starts_with(WINDOW_PREFIX),
        NodeKind::Call(name, _) => name.starts_with("window_"),
        _ => false,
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
