//! The features of a flow: named expressions, which are facts for rules and columns for models.
//!
//! Each feature is compiled after those that it reads, because their types are its inputs.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_config::definition::FeatureDefinition;
use verdict_config::kinds::ExpressionNames;
use verdict_config::{Code, Facts, Fault, Faults, FieldType, TimestampMs, Value};

use crate::bounds::{Bound, Bounds};
use crate::checker::{Checker, Typed};
use crate::evaluator::{Evaluator, Operand};
use crate::expression::{Arithmetic, Term, Type};
use crate::resources::{Resources, ResourcesBuilder};
use crate::syntax::{describe_place, parse_expression_within};
use crate::{DerivedFacts, Environment, FactValues, FlowMoney, Scratch, WindowRead, cost};

/// The beginning of the name by which rules and features read a feature.
pub const FEATURE_PREFIX: &str = "features.";

/// A compiled feature.
#[derive(Debug)]
pub struct Feature {
    /// The name without its prefix.
    pub name: Arc<str>,
    /// The type of its values. A duration is a float of seconds.
    pub field_type: FieldType,
    /// The canonical text, which spaces, comments and kinds of quotes do not change.
    pub text: String,
    /// What it reads, also through other features.
    pub reads: FeatureReads,
    /// Whether it is a quotient of two ints, which drops the fraction.
    pub divides_ints: bool,
    /// The money of the window with which it computes. An amount beside the feature is converted too.
    pub(crate) money: Option<Arc<FlowMoney>>,
    body: Typed,
    resources: Resources,
}

/// The inputs of a feature.
#[derive(Debug, Clone, Default)]
pub struct FeatureReads {
    /// Slots of fields.
    pub fields: BTreeSet<u32>,
    /// Positions in [`FeatureSet::windows`].
    pub windows: BTreeSet<usize>,
    /// Positions in [`FeatureSet::features`].
    pub features: BTreeSet<usize>,
}

/// The compiled features of a flow.
#[derive(Debug, Default)]
pub struct FeatureSet {
    /// The features. Each stands after those that it reads.
    pub features: Vec<Feature>,
    /// The windows of the environment, then those that features call.
    pub windows: Vec<Arc<WindowRead>>,
}

impl FeatureSet {
    /// Compiles features. The derived facts of the environment play no part.
    ///
    /// # Errors
    /// Every fault, with the path `features.NAME`. A feature that reads a faulty one adds none.
    pub fn compile<'d>(
        definitions: impl IntoIterator<Item = (&'d String, &'d FeatureDefinition)>,
        environment: &Environment<'_>,
    ) -> Result<Self, Faults> {
        let mut set = Self { features: Vec::new(), windows: environment.windows.to_vec() };
        let mut waiting: Vec<_> = (definitions.into_iter())
            .map(|(name, it)| {
                (name, it.expression(), ExpressionNames::parse(it.expression()).features)
            })
            .collect();
        let (mut faults, mut faulty, mut cost) = (Faults::new(), BTreeSet::new(), 0_u64);
        while let Some(next) = {
            let is_waiting = |read: &String| waiting.iter().any(|(name, ..)| *name == read);
            waiting.iter().position(|(.., reads)| !reads.iter().any(is_waiting))
        } {
            let (name, text, reads) = waiting.remove(next);
            let added = match reads.is_disjoint(&faulty) {
                true => set.add(name, text, environment),
                false => Err(Faults::new()),
            };
            match added {
                Ok(more) => cost = cost.saturating_add(more),
                Err(found) => {
                    faults.extend(found);
                    faulty.insert(name.clone());
                }
            }
        }
        if let Some((first, ..)) = waiting.first() {
            let names: Vec<&str> = waiting.iter().map(|(name, ..)| name.as_str()).collect();
            let message = format!(
                "these features read themselves, or wait for one that does: {}. Break the circle",
                names.join(", ")
            );
            faults.push(Fault::new(Code::RuleType, format!("{FEATURE_PREFIX}{first}"), message));
        }
        let limit = environment.limits.cost_units_max;
        if cost > limit {
            let message = format!(
                "the features may cost {cost} units, the limit is {limit}: shorten texts with \
                 max_chars, or make features simpler"
            );
            faults.push(Fault::new(Code::RuleTooCostly, "features", message));
        }
        if faults.is_empty() { Ok(set) } else { Err(faults) }
    }

    /// Returns the features' calls of `name_match`.
    pub fn screens(&self) -> impl Iterator<Item = crate::screens::Screen<'_>> {
        self.features.iter().flat_map(|feature| feature.resources.screens())
    }

    /// Returns whether one of the set's features calls `name_match`, also through other features.
    #[must_use]
    pub fn screens_names(&self, feature: &Feature) -> bool {
        let read =
            feature.reads.features.iter().filter_map(|position| self.features.get(*position));
        read.chain([feature]).any(|feature| !feature.resources.name_calls.is_empty())
    }

    /// Returns the ways in which the features read lists.
    pub fn list_readers(&self) -> impl Iterator<Item = crate::list_edits::ListReader<'_>> {
        self.features.iter().flat_map(|feature| feature.resources.list_readers())
    }

    /// Returns whether a feature converts an amount into the reporting currency.
    #[must_use]
    pub fn converts_money(&self) -> bool {
        self.features.iter().any(|feature| feature.resources.converts_money)
    }

    /// Returns the list and the text of each call on a list.
    pub fn list_calls(&self) -> impl Iterator<Item = &(String, String)> {
        self.features.iter().flat_map(|feature| &feature.resources.list_calls)
    }

    /// Returns the list and the field of each call of `listed`.
    pub fn listed_fields(&self) -> impl Iterator<Item = (&str, crate::Slot)> {
        self.features.iter().flat_map(|feature| feature.resources.listed_fields())
    }

    /// Returns the names that rules use, with the types.
    pub fn facts(&self) -> impl Iterator<Item = (String, FieldType)> {
        self.features.iter().map(|it| (format!("{FEATURE_PREFIX}{}", it.name), it.field_type))
    }

    /// Returns the names of the features that compute with a window over money, with that money.
    pub fn money(&self) -> impl Iterator<Item = (String, Arc<FlowMoney>)> {
        self.features.iter().filter_map(|feature| {
            let money = Arc::clone(feature.money.as_ref()?);
            Some((format!("{FEATURE_PREFIX}{}", feature.name), money))
        })
    }

    /// Compiles one feature, and returns its worst-case cost.
    fn add(&mut self, name: &str, text: &str, outer: &Environment<'_>) -> Result<u64, Faults> {
        let path = &format!("{FEATURE_PREFIX}{name}");
        let node = parse_expression_within(text, &outer.limits).map_err(|error| {
            let message = format!("{}: {}", describe_place(text, error.offset), error.message);
            vec![Fault::new(Code::RuleSyntax, path, message)]
        })?;
        let derived = DerivedFacts::new(self.facts().collect()).with_money(self.money());
        let environment = Environment { derived: &derived, ..*outer };
        let (mut builder, mut faults) = (ResourcesBuilder::new(&environment), Faults::new());
        // All features then read one list of window values, without a copy.
        for window in &self.windows {
            builder.window(WindowRead::clone(window));
        }
        let mut checker = Checker::new(&mut builder, text, path, &mut faults);
        checker.convert_limits_of_feature(&node);
        let money = checker.money_of_windows(&node);
        let (body, slots) = (checker.check(&node, None), checker.reads);
        let resources = builder.finish().map_err(|more| faults.extend(more));
        let (Some(body), Ok(resources), true) = (body, resources, faults.is_empty()) else {
            return Err(faults);
        };
        let (field_type, cost) = match &body {
            Typed::Condition(it) => (FieldType::Bool, cost::condition_max(it, &resources)),
            Typed::Term(term, of) => (field_type(*of), cost::term_max(term, &resources)),
            Typed::Set(_) => {
                let message = "a feature is a single value, and this is a set: write size(set)";
                return Err(vec![Fault::new(Code::RuleType, path, message)]);
            }
        };
        let cost = cost.saturating_add(cost::names_shared_max(&resources));
        self.windows
            .extend(resources.windows.iter().skip(self.windows.len()).cloned().map(Arc::new));
        self.features.push(Feature {
            name: name.into(),
            field_type,
            text: node.to_string(),
            reads: self.reads_of(&slots, &resources),
            divides_ints: matches!(
                body,
                Typed::Term(Term::Arithmetic(Arithmetic::Divide, _), Type::Int)
            ),
            money,
            body,
            resources,
        });
        Ok(cost)
    }

    fn reads_of(&self, slots: &[u32], resources: &Resources) -> FeatureReads {
        let mut reads = FeatureReads::default();
        for &slot in slots {
            if let Some(window) = slot.checked_sub(resources.windows_from) {
                reads.windows.insert(window as usize);
            } else if let Some(feature) = slot.checked_sub(resources.derived_from) {
                reads.features.insert(feature as usize);
                let Some(other) = self.features.get(feature as usize) else { continue };
                reads.fields.extend(&other.reads.fields);
                reads.windows.extend(&other.reads.windows);
                reads.features.extend(&other.reads.features);
            } else {
                reads.fields.insert(slot);
            }
        }
        reads
    }

    /// Computes all features; `None` is unknown. `windows` begin with those of [`Self::windows`].
    /// `fixed` gives the value of a feature that a test prescribes, by position.
    #[must_use]
    pub fn evaluate(
        &self,
        fields: &Facts,
        windows: &[Option<Value>],
        as_of: TimestampMs,
        fixed: impl Fn(usize) -> Option<Option<Value>>,
    ) -> Vec<Option<Value>> {
        let (mut values, mut scratch) = (Vec::with_capacity(self.features.len()), Scratch::new());
        for (position, feature) in self.features.iter().enumerate() {
            let Resources { derived_from, windows_from, .. } = feature.resources;
            let facts = FactValues {
                fields,
                derived: &values,
                windows,
                bounds: None,
                derived_from,
                windows_from,
            };
            let value =
                fixed(position).unwrap_or_else(|| feature.value(facts, as_of, &mut scratch));
            values.push(value);
        }
        values
    }

    /// Computes all features from the bounds of the windows, and sets the bounds of the unknown ones.
    pub fn evaluate_bounded(
        &self,
        fields: &Facts,
        bounds: &mut Bounds,
        as_of: TimestampMs,
    ) -> Vec<Option<Value>> {
        let mut values = Vec::with_capacity(self.features.len());
        let mut scratch = Scratch::new();
        bounds.features.clear();

        for feature in &self.features {
            let Resources { derived_from, windows_from, .. } = feature.resources;
            let facts = FactValues {
                fields,
                derived: &values,
                windows: &[],
                bounds: Some(&*bounds),
                derived_from,
                windows_from,
            };
            let value = feature.value(facts, as_of, &mut scratch);

            let has_bound = |window: &usize| matches!(bounds.windows.get(*window), Some(Some(_)));
            let is_affected = value.is_none() && feature.reads.windows.iter().any(has_bound);
            let bound = is_affected.then(|| feature.bound(facts, as_of, &mut scratch));

            values.push(value);
            bounds.features.push(bound);
        }
        values
    }
}

impl Feature {
    /// Returns whether the feature is exactly `email_domain(FIELD)`.
    #[must_use]
    pub fn is_domain_of_field(&self) -> bool {
        let Typed::Term(Term::EmailDomain(address), _) = &self.body else { return false };
        matches!(**address, Term::Fact(slot, _) if slot < self.resources.derived_from)
    }

    fn value(
        &self,
        facts: FactValues<'_>,
        as_of: TimestampMs,
        scratch: &mut Scratch,
    ) -> Option<Value> {
        let mut evaluator = Evaluator::new(&self.resources, facts, as_of, &mut scratch.cache);
        Some(match &self.body {
            Typed::Condition(condition) => Value::Bool(evaluator.truth(condition).ok()?),
            Typed::Term(term, of) => operand_value(evaluator.term(term).ok()?, *of),
            Typed::Set(_) => return None,
        })
    }

    fn bound(&self, facts: FactValues<'_>, as_of: TimestampMs, scratch: &mut Scratch) -> Bound {
        let Typed::Term(term, of) = &self.body else { return Bound::Unknown };
        let mut evaluator = Evaluator::new(&self.resources, facts, as_of, &mut scratch.cache);
        let Some(range) = evaluator.range(term) else { return Bound::Unknown };

        match range.side {
            Ordering::Greater => Bound::AtLeast(operand_value(range.end, *of)),
            Ordering::Less => Bound::AtMost(operand_value(range.end, *of)),
            Ordering::Equal => Bound::Unknown,
        }
    }
}

fn operand_value(operand: Operand<'_>, of: Type) -> Value {
    match (operand, of) {
        (Operand::Int(ms), Type::Time) => Value::Time(TimestampMs(ms)),
        (Operand::Int(ms), Type::Duration) => Value::Float(ms as f64 / 1_000.0),
        (Operand::Int(number), _) => Value::Int(number),
        (Operand::Decimal(number), _) => Value::Decimal(number),
        (Operand::Float(number), _) => Value::Float(number),
        (Operand::Text(text), _) => Value::Text(text.into()),
    }
}

const fn field_type(of: Type) -> FieldType {
    match of {
        Type::Bool => FieldType::Bool,
        Type::Int => FieldType::Int,
        Type::Decimal => FieldType::Decimal,
        Type::Float | Type::Duration => FieldType::Float,
        Type::Text => FieldType::Symbol,
        Type::Time => FieldType::Time,
        Type::Set => FieldType::Set,
    }
}
