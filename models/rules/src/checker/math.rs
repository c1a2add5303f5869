//! Type checks of the functions of numbers.

use super::literal::{has_fraction, is_adaptable};
use super::{Checker, Typed, describe_node, describe_type_mismatch};
use crate::expression::{Math, Term, Type};
use crate::syntax::Node;

/// Returns the function of a call, if it has the right number of arguments.
pub(super) fn find(name: &str, arguments: usize) -> Option<Math> {
    Some(match (name, arguments) {
        ("log", 1) => Math::Log,
        ("abs", 1) => Math::Abs,
        ("min", 2..) => Math::Min,
        ("max", 2..) => Math::Max,
        ("distance_km", 4) => Math::DistanceKm,
        _ => return None,
    })
}

impl Checker<'_, '_> {
    pub(super) fn math(&mut self, math: Math, arguments: &[Node]) -> Option<Typed> {
        if matches!(math, Math::Log | Math::DistanceKm) {
            let mut float = |argument| match self.convert(argument, Type::Float)? {
                Typed::Term(term, _) => Some(term),
                Typed::Condition(_) | Typed::Set(_) => None,
            };
            let operands = arguments.iter().map(&mut float).collect::<Option<_>>()?;
            return Some(Typed::Term(Term::Math(math, operands), Type::Float));
        }
        // Literals take the type of the first other argument. The order changes no result.
        let mut arguments: Vec<&Node> = arguments.iter().collect();
        arguments.sort_by_key(|argument| (is_adaptable(argument), !has_fraction(argument)));
        let (mut operands, mut first) = (Vec::new(), None::<(&Node, Type)>);
        for argument in arguments {
            let (term, of) = match self.check(argument, first.map(|(_, of)| of))? {
                Typed::Term(term, of) if of.is_number() || of == Type::Duration => (term, of),
                Typed::Term(term, Type::Time) if math != Math::Abs => (term, Type::Time),
                other => {
                    let (shown, of) = (describe_node(argument), other.type_of().as_str());
                    return self
                        .add_type_fault(argument, &format!("{shown} is {of} and no number"));
                }
            };
            let (node, wanted) = *first.get_or_insert((argument, of));
            if of != wanted {
                let message = describe_type_mismatch(node, wanted, argument, of);
                return self.add_type_fault(argument, &message);
            }
            operands.push(term);
        }
        Some(Typed::Term(Term::Math(math, operands.into()), first?.1))
    }
}
