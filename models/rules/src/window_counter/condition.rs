//! The condition of a named window, compiled as a rule set of one rule.

use std::sync::Arc;

use verdict_config::definition::{
    Effect, LabelValue, Outcome, RuleDefinition, RuleSetDefinition, UnknownPolicy,
};
use verdict_config::{Code, Facts, Fault, Faults, FieldType, Value};

use super::{CounterContext, DecisionFacts};
use crate::list_edits::ListReader;
use crate::syntax::{Node, NodeKind, Operator, describe_place, parse_expression_within};
use crate::unknown_names::unknown_name;
use crate::{
    CompiledRuleSet, DerivedFacts, Environment, EvaluationInput, FEATURE_PREFIX, FlowMoney, Phase,
    RuleMask, Scratch, Slot, WINDOW_PREFIX, compile,
};

const PATH: &str = "where";
const OUTCOME: &str = "outcome";
const LABEL: &str = "label";

#[derive(Debug)]
pub(super) struct WindowCondition {
    set: CompiledRuleSet,
    phase: Phase,
    /// The canonical text, which spaces, comments and kinds of quotes do not change.
    pub text: String,
    /// The fields that the condition reads.
    pub fields: Vec<Slot>,
    pub reads_outcome: bool,
    pub reads_label: bool,
}

pub(super) const fn label_text(label: LabelValue) -> &'static str {
    match label {
        LabelValue::Positive => "positive",
        LabelValue::Negative => "negative",
    }
}

impl WindowCondition {
    /// Compiles a condition. With `money`, its limits are in the reporting currency.
    pub fn compile(
        text: &str,
        money: Option<&Arc<FlowMoney>>,
        context: &CounterContext<'_>,
    ) -> Result<Self, Faults> {
        let node = parse_expression_within(text, &context.limits).ok();
        let mut words =
            Words { text, context, outcome: false, label: false, faults: Faults::new() };
        node.iter().for_each(|node| words.visit(node));
        if !words.faults.is_empty() {
            return Err(words.faults);
        }
        let facts = [OUTCOME, LABEL].map(|name| (name.to_owned(), FieldType::Symbol));
        let mut derived = DerivedFacts::new(facts.into());
        derived.is_of_window = true;
        let environment = Environment {
            money,
            schema: context.counted,
            derived: &derived,
            windows: &[],
            lists: context.lists,
            tables: context.tables,
            limits: context.limits,
        };
        let set = compile(&set_of_one_rule(text), &environment).map_err(|faults| {
            let relocate = |fault: Fault| Fault { path: PATH.to_owned(), ..fault };
            faults.into_iter().map(relocate).collect::<Faults>()
        })?;
        let reads = set.rules().iter().flat_map(|rule| rule.reads.iter().copied());
        Ok(Self {
            fields: reads.filter(|slot| context.counted.field(*slot).is_some()).collect(),
            phase: if set.has_late() { Phase::Late } else { Phase::Early },
            set,
            text: node.map(|node| node.to_string()).unwrap_or_default(),
            reads_outcome: words.outcome,
            reads_label: words.label,
        })
    }

    pub fn converts_money(&self) -> bool {
        self.set.converts_money()
    }

    pub fn list_readers(&self) -> impl Iterator<Item = ListReader<'_>> {
        self.set.list_readers()
    }

    /// Returns whether the condition is true. An unknown one is not.
    pub fn holds(&self, facts: &Facts, decision: DecisionFacts, scratch: &mut Scratch) -> bool {
        let symbol = |text: &str| Value::Text(text.into());
        let derived = [
            decision.outcome.filter(|_| self.reads_outcome).map(|it| symbol(it.as_str())),
            decision.label.map(|label| symbol(label_text(label))),
        ];
        let input = EvaluationInput {
            facts,
            derived: &derived,
            windows: &[],
            bounds: None,
            as_of: decision.as_of,
            disabled: &RuleMask::none(),
            snoozed: &RuleMask::none(),
            cost_units_limit: u64::MAX,
        };
        !self.set.evaluate(self.phase, &input, scratch).hits.is_empty()
    }
}

fn set_of_one_rule(text: &str) -> RuleSetDefinition {
    let rule = RuleDefinition {
        id: PATH.to_owned(),
        description: None,
        category: None,
        severity: None,
        when: Some(text.to_owned()),
        table: None,
        unknown: Some(UnknownPolicy::NoMatch),
        then: Effect::default(),
        flag: None,
        tests: Vec::new(),
    };
    RuleSetDefinition {
        rule_set: PATH.to_owned(),
        flow: String::new(),
        description: None,
        owner: None,
        purpose: None,
        review_by: None,
        cost_units_max: None,
        rules: vec![rule],
    }
}

/// The checks that a condition needs beyond those of a rule. A misspelt outcome would make a window
/// count nothing for ever, so the compiler rejects it.
struct Words<'a> {
    text: &'a str,
    context: &'a CounterContext<'a>,
    outcome: bool,
    label: bool,
    faults: Faults,
}

impl Words<'_> {
    fn fault(&mut self, code: Code, node: &Node, message: &str) {
        let place = describe_place(self.text, node.span.start);
        self.faults.push(Fault::new(code, PATH, format!("{place}: {message}")));
    }

    fn visit(&mut self, node: &Node) {
        const NESTED: &str =
            "the condition of a window cannot read a window: combine them in a rule";
        match &node.kind {
            NodeKind::Bool(_) | NodeKind::Number(_) | NodeKind::Text(_) => {}
            NodeKind::Name(name) if name.starts_with(WINDOW_PREFIX) => {
                self.fault(Code::RuleType, node, NESTED);
            }
            NodeKind::Name(name) if name.starts_with(FEATURE_PREFIX) => {
                let message =
                    "the condition of a window cannot read a feature: write its expression";
                self.fault(Code::RuleType, node, message);
            }
            NodeKind::Call(name, _) if name.starts_with("window_") => {
                self.fault(Code::RuleType, node, NESTED);
            }
            NodeKind::Name(name) => self.name(node, name),
            NodeKind::Not(inner) | NodeKind::Negate(inner) => self.visit(inner),
            NodeKind::List(parts)
            | NodeKind::And(parts)
            | NodeKind::Or(parts)
            | NodeKind::Call(_, parts) => parts.iter().for_each(|part| self.visit(part)),
            NodeKind::Binary(operator, left, right) => {
                self.visit(left);
                self.visit(right);
                self.compare(*operator, left, right);
                self.compare(*operator, right, left);
            }
            NodeKind::If(condition, then, otherwise) => {
                [condition, then, otherwise].into_iter().for_each(|part| self.visit(part));
            }
        }
    }

    fn name(&mut self, node: &Node, name: &str) {
        if name != OUTCOME && name != LABEL {
            return;
        }
        self.outcome |= name == OUTCOME;
        self.label |= name == LABEL;
        if self.context.counted.slot(name).is_some() {
            let message = format!(
                "{name} is both a field of the counted flow and a word of conditions: rename the field"
            );
            self.fault(Code::DuplicateName, node, &message);
        } else if name == LABEL && self.context.label.is_none() {
            let message = "the counted flow has no label: write labels/NAME.yaml, and name it with \
                           `label: NAME` in that flow";
            self.fault(Code::UnknownReference, node, message);
        }
    }

    /// Checks the texts that `outcome` or `label` is compared with.
    fn compare(&mut self, operator: Operator, subject: &Node, other: &Node) {
        let (name, known): (&str, Vec<&str>) = match &subject.kind {
            NodeKind::Name(name) if &**name == OUTCOME => {
                (OUTCOME, Outcome::ALL.iter().map(|outcome| outcome.as_str()).collect())
            }
            NodeKind::Name(name) if &**name == LABEL => {
                (LABEL, [LabelValue::Positive, LabelValue::Negative].map(label_text).into())
            }
            _ => return,
        };
        if !matches!(operator, Operator::Equal | Operator::NotEqual | Operator::In) {
            let message = format!("compare {name} with ==, != or in [...]: texts have no severity");
            return self.fault(Code::RuleType, subject, &message);
        }
        let items = match &other.kind {
            NodeKind::List(items) => items.as_slice(),
            _ => std::slice::from_ref(other),
        };
        for item in items {
            if let NodeKind::Text(text) = &item.kind
                && !known.contains(&&**text)
            {
                let message = unknown_name(name, text, known.iter().copied());
                self.fault(Code::InvalidValue, item, &message);
            }
        }
    }
}
