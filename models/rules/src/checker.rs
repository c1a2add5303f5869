//! The type checker, which turns a parsed expression into a typed tree or reports all its faults.
//!
//! Types flow in one direction with one exception: a number literal takes the type of the other
//! operand, so that `amount > 100.5` is a decimal comparison if `amount` is a decimal. No other
//! value changes its type implicitly.

mod calendar;
mod call;
mod comparison;
mod key;
mod literal;
mod math;
mod money;
mod number;
mod pattern;
mod re2;
mod window;

use std::sync::Arc;

use verdict_config::{Code, Fault, Faults, FieldType};

use crate::cost;
use crate::expression::{Arithmetic, Atom, AtomKind, Condition, Constant, Relation};
use crate::expression::{Term, Type};
use crate::resources::ResourcesBuilder;
use crate::syntax::{Node, NodeKind, Operator, describe_place, hints};
use crate::unknown_names::unknown_name;
use crate::{FactNames, FlowMoney, Slot, WINDOW_PREFIX};
pub(crate) use key::compile_key_part;
use literal::{has_fraction, is_adaptable};

/// Type checker of the expressions of one text.
pub(crate) struct Checker<'c, 'e> {
    pub(crate) builder: &'c mut ResourcesBuilder<'e>,
    pub(crate) text: &'c str,
    pub(crate) path: &'c str,
    pub(crate) faults: &'c mut Faults,
    /// Facts in the order in which the checker meets them, with repetition.
    pub(crate) reads: Vec<Slot>,
    /// The money of the windows in the computation that is being checked.
    money: Option<Arc<FlowMoney>>,
    /// The money in which the whole text states its limits.
    limit_money: Option<Arc<FlowMoney>>,
}

/// A node after its type check.
#[derive(Debug)]
pub(crate) enum Typed {
    Condition(Condition),
    Term(Term, Type),
    /// A fact that is a set.
    Set(Slot),
}

impl Typed {
    const fn type_of(&self) -> Type {
        match self {
            Self::Condition(_) => Type::Bool,
            Self::Term(_, of) => *of,
            Self::Set(_) => Type::Set,
        }
    }
}

impl<'c, 'e> Checker<'c, 'e> {
    pub(crate) const fn new(
        builder: &'c mut ResourcesBuilder<'e>,
        text: &'c str,
        path: &'c str,
        faults: &'c mut Faults,
    ) -> Self {
        Self { builder, text, path, faults, reads: Vec::new(), money: None, limit_money: None }
    }

    pub(crate) fn add_fault(&mut self, code: Code, node: &Node, message: &str) {
        let place = describe_place(self.text, node.span.start);
        self.faults.push(Fault::new(code, self.path, format!("{place}: {message}")));
    }

    fn add_type_fault<T>(&mut self, node: &Node, message: &str) -> Option<T> {
        self.add_fault(Code::RuleType, node, message);
        None
    }

    /// Checks a node that must be true or false.
    pub(crate) fn condition(&mut self, node: &Node) -> Option<Condition> {
        match self.check(node, Some(Type::Bool))? {
            Typed::Condition(condition) => Some(condition),
            Typed::Term(_, of) => self.add_type_fault(
                node,
                &format!(
                    "{} is {} and not true or false: compare it",
                    describe_node(node),
                    of.as_str()
                ),
            ),
            Typed::Set(_) => self.add_type_fault(
                node,
                &format!(
                    "{} is a set: ask it with \"x\" in {}",
                    describe_node(node),
                    describe_node(node)
                ),
            ),
        }
    }

    /// Checks a node. `hint` is the type for number literals in it.
    pub(crate) fn check(&mut self, node: &Node, hint: Option<Type>) -> Option<Typed> {
        let inner = self.money_in_scope(node);
        let outer = std::mem::replace(&mut self.money, inner);
        let typed = self.check_kind(node, hint);
        self.money = outer;
        typed
    }

    fn check_kind(&mut self, node: &Node, hint: Option<Type>) -> Option<Typed> {
        match &node.kind {
            NodeKind::Bool(value) => Some(Typed::Condition(Condition::Constant(*value))),
            NodeKind::Number(text) => self.number(node, text, false, hint),
            NodeKind::Text(text) => {
                Some(Typed::Term(Term::Constant(Constant::Text(text.clone())), Type::Text))
            }
            NodeKind::List(_) => self.add_type_fault(node, "a list is allowed only after `in`"),
            NodeKind::Name(_) if self.is_parties(node) => {
                self.add_type_fault(node, "only name_match and has read parties")
            }
            NodeKind::Name(name) => self.name(node, name),
            NodeKind::Not(inner) => {
                let inner = self.condition(inner)?;
                Some(Typed::Condition(negate_condition(inner)))
            }
            NodeKind::Negate(inner) => self.negate(node, inner, hint),
            NodeKind::And(parts) => {
                let parts = self.conditions(parts)?;
                Some(Typed::Condition(Condition::All(parts)))
            }
            NodeKind::Or(parts) => {
                let parts = self.conditions(parts)?;
                Some(Typed::Condition(Condition::Any(parts)))
            }
            NodeKind::Binary(operator, left, right) => {
                self.binary(node, *operator, left, right, hint)
            }
            NodeKind::If(condition, then, otherwise) => {
                self.choice(node, condition, then, otherwise, hint)
            }
            NodeKind::Call(name, arguments) => self.call(node, name, arguments),
        }
    }

    /// Checks all nodes, so that every fault is reported, and returns them if all are valid.
    fn conditions(&mut self, nodes: &[Node]) -> Option<Box<[Condition]>> {
        let checked: Vec<Option<Condition>> =
            nodes.iter().map(|node| self.condition(node)).collect();
        checked.into_iter().collect()
    }

    fn name(&mut self, node: &Node, name: &str) -> Option<Typed> {
        if name.starts_with(WINDOW_PREFIX) {
            let (slot, result) = self.named_window(node, name)?;
            return Some(self.read_slot(node, slot, result));
        }
        let environment = self.builder.environment;
        let names = FactNames { schema: environment.schema, derived: environment.derived };
        let Some((slot, field_type)) = names.resolve(name) else {
            if name == "as_of" {
                return Some(Typed::Term(Term::AsOf, Type::Time));
            }
            let message = match hints::for_name(name) {
                Some(hint) => format!("there is no field {name:?}; {hint}"),
                None => {
                    let message = unknown_name("field", name, names.names());
                    let is_code = name.bytes().all(|byte| byte.is_ascii_uppercase());
                    let quotes = format!("; a text needs quotes: \"{name}\"");
                    if is_code { message + &quotes } else { message }
                }
            };
            let message = self.describe_missing_prefix(name).unwrap_or(message);
            self.add_fault(Code::RuleUnknownField, node, &message);
            return None;
        };
        Some(self.read_slot(node, slot, field_type))
    }

    /// Returns the message for a window, a feature or a score that is written without its prefix.
    fn describe_missing_prefix(&self, name: &str) -> Option<String> {
        let environment = self.builder.environment;
        let facts = FactNames { schema: environment.schema, derived: environment.derived };
        let windows = environment.windows.iter().map(|read| read.text.as_str());

        let has_name = |known: &&str| known.split_once('.').is_some_and(|(_, rest)| rest == name);
        let meant = windows.chain(facts.names()).find(has_name)?;
        Some(format!("there is no field {name:?}; did you mean {meant:?}?"))
    }

    /// Returns the value of a field, a derived fact or a window.
    fn read_slot(&mut self, node: &Node, slot: Slot, field_type: FieldType) -> Typed {
        self.reads.push(slot);
        match Type::of(field_type) {
            Type::Bool => {
                let mark = self.reads.len() - 1;
                Typed::Condition(self.create_atom(node, AtomKind::Truth(slot), mark))
            }
            Type::Set => Typed::Set(slot),
            of if of.is_number() => self.read_number(slot, of),
            of => Typed::Term(Term::Fact(slot, of), of),
        }
    }

    /// Creates an atom for a node. The node's facts begin at `mark` in `reads`.
    pub(crate) fn create_atom(&mut self, node: &Node, kind: AtomKind, mark: usize) -> Condition {
        let mut reads: Vec<Slot> = Vec::new();
        for slot in self.reads.get(mark..).unwrap_or_default() {
            if !reads.contains(slot) {
                reads.push(*slot);
            }
        }
        let cost_units_max = cost::atom_max(&kind, &self.builder.built);

        // Rules share an atom by its text, and only some of them convert their limits.
        let mut text = node.to_string();
        let currency = self.limit_money.as_ref().and_then(|money| money.currency_field());
        if currency.is_some_and(|currency| reads.contains(&currency)) {
            text.push_str(" in the reporting currency");
        }

        let reads = reads.into_boxed_slice();
        let make = || Atom { kind, reads, cost_units_max, is_cached: false };
        Condition::Atom(self.builder.atom(text, make))
    }

    /// Checks two nodes. If one is a literal, it takes the type of the other.
    fn pair(&mut self, left: &Node, right: &Node, hint: Option<Type>) -> Option<(Typed, Typed)> {
        if is_adaptable(left) && !is_adaptable(right) {
            let right_typed = self.check(right, hint);
            let hint = right_typed.as_ref().map(Typed::type_of).or(hint);
            let left_typed = self.check(left, hint);
            Some((left_typed?, right_typed?))
        } else if is_adaptable(left) {
            // With two literals, a fraction or exponent on either side makes both floats.
            let fraction = has_fraction(left) || has_fraction(right);
            let hint = hint.filter(|of| of.is_number());
            let hint = hint.or(if fraction { Some(Type::Float) } else { None });
            let left_typed = self.check(left, hint);
            let right_typed = self.check(right, hint);
            Some((left_typed?, right_typed?))
        } else {
            let left_typed = self.check(left, hint);
            let hint = left_typed.as_ref().map(Typed::type_of).or(hint);
            let right_typed = self.check(right, hint);
            Some((left_typed?, right_typed?))
        }
    }

    fn binary(
        &mut self,
        node: &Node,
        operator: Operator,
        left: &Node,
        right: &Node,
        hint: Option<Type>,
    ) -> Option<Typed> {
        let relation = match operator {
            Operator::Equal => Relation::Equal,
            Operator::NotEqual => Relation::NotEqual,
            Operator::Less => Relation::Less,
            Operator::LessOrEqual => Relation::LessOrEqual,
            Operator::Greater => Relation::Greater,
            Operator::GreaterOrEqual => Relation::GreaterOrEqual,
            Operator::In => return self.membership(node, left, right),
            Operator::Add => return self.arithmetic(node, Arithmetic::Add, left, right, hint),
            Operator::Subtract => {
                return self.arithmetic(node, Arithmetic::Subtract, left, right, hint);
            }
            Operator::Multiply => {
                return self.arithmetic(node, Arithmetic::Multiply, left, right, hint);
            }
            Operator::Divide => {
                return self.arithmetic(node, Arithmetic::Divide, left, right, hint);
            }
            Operator::Modulo => {
                return self.arithmetic(node, Arithmetic::Modulo, left, right, hint);
            }
        };
        self.compare(node, relation, left, right).map(Typed::Condition)
    }

    fn choice(
        &mut self,
        node: &Node,
        condition: &Node,
        then: &Node,
        otherwise: &Node,
        hint: Option<Type>,
    ) -> Option<Typed> {
        let condition = self.condition(condition);
        let branches = self.pair(then, otherwise, hint);
        let condition = condition?;
        match branches? {
            (Typed::Condition(a), Typed::Condition(b)) => {
                Some(Typed::Condition(Condition::If(Box::new([condition, a, b]))))
            }
            (Typed::Term(a, a_type), Typed::Term(b, b_type)) if a_type == b_type => {
                Some(Typed::Term(Term::If(Box::new(condition), Box::new([a, b])), a_type))
            }
            (Typed::Set(_), Typed::Set(_)) => self.add_type_fault(node, "?: does not choose sets"),
            (a, b) => {
                let message = describe_type_mismatch(then, a.type_of(), otherwise, b.type_of());
                self.add_type_fault(node, &message)
            }
        }
    }
}

pub(crate) fn negate_condition(condition: Condition) -> Condition {
    match condition {
        Condition::Constant(value) => Condition::Constant(!value),
        Condition::Not(inner) => *inner,
        other => Condition::Not(Box::new(other)),
    }
}

/// Returns a node's canonical text for a message, shortened.
pub(crate) fn describe_node(node: &Node) -> String {
    const SHOWN_CHARS: usize = 60;
    let text = node.to_string();
    if text.chars().count() <= SHOWN_CHARS {
        return text;
    }
    let short: String = text.chars().take(SHOWN_CHARS).collect();
    format!("{short}...")
}

fn describe_type_mismatch(left: &Node, left_type: Type, right: &Node, right_type: Type) -> String {
    let mut message = format!(
        "{} is {} and {} is {}: use values of one type",
        describe_node(left),
        left_type.as_str(),
        describe_node(right),
        right_type.as_str()
    );
    if left_type.is_number() && right_type.is_number() {
        message.push_str("; int(), decimal() and double() convert");
    } else if matches!(
        (left_type, right_type),
        (Type::Time, Type::Text | Type::Int) | (Type::Text | Type::Int, Type::Time)
    ) {
        message.push_str("; write a time as timestamp(\"2026-01-31T12:00:00Z\")");
    }
    message
}
