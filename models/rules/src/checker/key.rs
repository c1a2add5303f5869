//! Type checks of an expression in a window's key, which is compiled apart from the rule that has it.

use std::sync::Arc;

use verdict_config::kinds::ExpressionNames;
use verdict_config::{Code, Facts, Fault, Faults, FieldType, TimestampMs, Value};

use super::{Checker, Typed};
use crate::evaluator::{Evaluator, Operand};
use crate::expression::Type;
use crate::grouping_key::{Exposure, KeyExpression};
use crate::resources::{Resources, ResourcesBuilder};
use crate::syntax::{Node, NodeKind, describe_place};
use crate::{DerivedFacts, Environment, FactValues, KeyPart, Scratch, cost};

/// The first words of the names that are no part of a request.
const OTHER_FACTS: [&str; 5] = ["as_of", "windows", "features", "scores", "classification"];
const ONLY_FIELDS: &str = "a key reads only the request's fields and tables, and no as_of, list, window, feature or score";

#[derive(Debug)]
struct CompiledKey {
    body: Typed,
    resources: Resources,
}

impl KeyExpression for CompiledKey {
    fn evaluate(&self, fields: &Facts) -> Option<Value> {
        let Resources { derived_from, windows_from, .. } = self.resources;
        let facts = FactValues {
            fields,
            derived: &[],
            windows: &[],
            bounds: None,
            derived_from,
            windows_from,
        };
        let mut scratch = Scratch::new();
        let mut evaluator =
            Evaluator::new(&self.resources, facts, TimestampMs(0), &mut scratch.cache);

        match &self.body {
            Typed::Condition(condition) => evaluator.truth(condition).ok().map(Value::Bool),
            Typed::Term(term, _) => match evaluator.term(term).ok()? {
                Operand::Int(number) => Some(Value::Int(number)),
                Operand::Text(text) => Some(Value::Text(text.into())),
                Operand::Decimal(_) | Operand::Float(_) => None,
            },
            Typed::Set(_) => None,
        }
    }
}

/// Compiles an expression as a part of a key. `node` is a part of `text`, which is at `path`.
pub(crate) fn compile_key_part(
    node: &Node,
    text: &str,
    path: &str,
    outer: &Environment<'_>,
) -> Result<KeyPart, Faults> {
    let reject = |code: Code, message: &str| {
        let place = describe_place(text, node.span.start);
        vec![Fault::new(code, path, format!("{place}: {message}"))]
    };

    let canonical = node.to_string();
    let names = ExpressionNames::parse(&canonical);
    let is_read = |word: &&str| names.names.contains(*word) && outer.schema.slot(word).is_none();
    if OTHER_FACTS.iter().any(is_read) || !names.lists.is_empty() {
        return Err(reject(Code::RuleType, ONLY_FIELDS));
    }

    let derived = DerivedFacts::default();
    let environment = Environment { derived: &derived, windows: &[], money: None, ..*outer };
    let mut builder = ResourcesBuilder::new(&environment);
    let mut faults = Faults::new();
    let mut checker = Checker::new(&mut builder, text, path, &mut faults);
    let body = checker.check(node, None);
    let mut fields = checker.reads;
    let resources = builder.finish()?;
    let Some(body) = body.filter(|_| faults.is_empty()) else { return Err(faults) };

    if !resources.windows.is_empty() {
        return Err(reject(Code::RuleType, ONLY_FIELDS));
    }
    if fields.is_empty() {
        return Err(reject(Code::RuleType, "this key reads no field: [] counts all decisions"));
    }
    let (field_type, cost) = match &body {
        Typed::Condition(condition) => {
            (FieldType::Bool, cost::condition_max(condition, &resources))
        }
        Typed::Term(term, Type::Int) => (FieldType::Int, cost::term_max(term, &resources)),
        Typed::Term(term, Type::Text) => (FieldType::Symbol, cost::term_max(term, &resources)),
        other => {
            let found = other.type_of().as_str();
            let message = format!("this key is {found}, expected a text, an int or a bool");
            return Err(reject(Code::RuleType, &message));
        }
    };
    let limit = outer.limits.cost_units_max;
    if cost > limit {
        let message = format!(
            "this key may cost {cost} units, the limit is {limit}: shorten texts with max_chars"
        );
        return Err(reject(Code::RuleTooCostly, &message));
    }

    fields.sort_unstable();
    fields.dedup();
    let expression: Arc<dyn KeyExpression> = Arc::new(CompiledKey { body, resources });
    let exposure = exposure_of(node);
    Ok(KeyPart { text: canonical, field_type, fields, expression: Some(expression), exposure })
}

fn exposure_of(node: &Node) -> Exposure {
    let NodeKind::Call(name, arguments) = &node.kind else { return Exposure::Content };
    let has_one_field = matches!(arguments[..], [Node { kind: NodeKind::Name(_), .. }]);
    match &**name {
        "network" | "email_domain" if has_one_field => Exposure::Group,
        "lower" if has_one_field => Exposure::Equality,
        _ => Exposure::Content,
    }
}
