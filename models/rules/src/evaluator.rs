//! Evaluation of typed trees in three-valued logic: a condition is true, false, or unknown with a
//! cause.

mod cache;
mod math;
mod names;
mod ranges;
mod term;

use std::sync::Arc;

use verdict_config::{Facts, TimestampMs, Value};

use crate::arithmetic;
use crate::bounds::Bound;
use crate::cost;
use crate::expression::{AtomKind, Condition, Search, Type};
use crate::keywords::{KeywordHits, KeywordScratch};
use crate::list_edits::ListView;
use crate::resources::Resources;
use crate::{Evaluation, FactValues, Slot, UnknownCause};

pub(crate) use cache::EvaluationCache;
pub(crate) use term::Operand;

/// True, false, or the cause of an unknown value.
pub(crate) type Kleene = Result<bool, UnknownCause>;

/// Evaluator of typed trees over the facts of one request.
pub(crate) struct Evaluator<'a, 's> {
    pub(crate) resources: &'a Resources,
    pub(crate) facts: FactValues<'a>,
    pub(crate) as_of: TimestampMs,
    cache: &'s mut EvaluationCache,
    cost_units: u64,
}

impl<'a, 's> Evaluator<'a, 's> {
    pub(crate) fn new(
        resources: &'a Resources,
        facts: FactValues<'a>,
        as_of: TimestampMs,
        cache: &'s mut EvaluationCache,
    ) -> Self {
        cache.begin(resources);
        Self { resources, facts, as_of, cache, cost_units: 0 }
    }

    #[inline]
    pub(crate) fn charge(&mut self, cost_units: u64) {
        self.cost_units = self.cost_units.saturating_add(cost_units);
    }

    pub(crate) fn cost_units(&self) -> u64 {
        self.cost_units
    }

    /// Resets the cost to an earlier value, for work that a request does not pay for.
    pub(crate) fn reset_cost_units(&mut self, cost_units: u64) {
        self.cost_units = cost_units;
    }

    /// Charges the look-up of a value by its key.
    pub(crate) fn charge_value(&mut self, value: &Value) {
        let cost_units = match value {
            Value::Text(text) => cost::LOOKUP + cost::text(text.len() as u64),
            Value::Set(items) => {
                items.iter().map(|item| cost::LOOKUP + cost::text(item.len() as u64)).sum()
            }
            Value::Bool(_)
            | Value::Parties(_)
            | Value::Int(_)
            | Value::Decimal(_)
            | Value::Float(_)
            | Value::Time(_) => cost::LOOKUP,
        };
        self.charge(cost_units);
    }

    pub(crate) fn truth(&mut self, condition: &'a Condition) -> Kleene {
        match condition {
            Condition::Atom(id) => self.atom(*id),
            Condition::Constant(value) => {
                self.charge(cost::STEP);
                Ok(*value)
            }
            Condition::All(parts) => self.join(parts, false),
            Condition::Any(parts) => self.join(parts, true),
            Condition::Not(inner) => {
                self.charge(cost::STEP);
                self.truth(inner).map(|value| !value)
            }
            Condition::If(parts) => {
                self.charge(cost::STEP);
                let [condition, then, otherwise] = &**parts;
                match self.truth(condition) {
                    Ok(true) => self.truth(then),
                    Ok(false) => self.truth(otherwise),
                    // If both branches have the same value, the condition does not matter.
                    Err(cause) => match (self.truth(then), self.truth(otherwise)) {
                        (Ok(a), Ok(b)) if a == b => Ok(a),
                        _ => Err(cause),
                    },
                }
            }
            Condition::Same(parts) => {
                self.charge(cost::STEP);
                let [a, b] = &**parts;
                let a = self.truth(a)?;
                Ok(a == self.truth(b)?)
            }
        }
    }

    /// Evaluates `&&` up to the first false part, or `||` up to the first true one. Otherwise an
    /// unknown part makes the result unknown.
    fn join(&mut self, parts: &'a [Condition], ends_at: bool) -> Kleene {
        self.charge(cost::STEP);
        let mut unknown = None;
        for part in parts {
            match self.truth(part) {
                Ok(value) if value == ends_at => return Ok(ends_at),
                Ok(_) => {}
                Err(cause) => unknown = unknown.or(Some(cause)),
            }
        }
        unknown.map_or(Ok(!ends_at), Err)
    }

    #[inline]
    pub(crate) fn atom(&mut self, id: u32) -> Kleene {
        self.charge(cost::STEP);
        if let Some(known) = self.cache.atom(id) {
            return known;
        }
        let resources = self.resources;
        let Some(atom) = resources.atoms.get(id as usize) else { return Ok(false) };
        let value = self.atom_kind(&atom.kind);
        // A comparison of bounds evaluates nested conditions again.
        if atom.is_cached || self.facts.bounds.is_some() {
            self.cache.cache_atom(id, value);
        }
        value
    }

    fn atom_kind(&mut self, kind: &'a AtomKind) -> Kleene {
        self.charge(cost::STEP);
        match kind {
            AtomKind::Truth(slot) => match self.value(*slot)? {
                Value::Bool(value) => Ok(*value),
                _ => Err(UnknownCause::WrongType(*slot)),
            },
            AtomKind::Has(slot) => match self.facts.bound(*slot) {
                None => Ok(self.facts.get(*slot).is_some()),
                Some(Bound::Unknown) => Err(UnknownCause::Missing(*slot)),
                Some(Bound::AtLeast(_) | Bound::AtMost(_)) => Ok(true),
            },
            AtomKind::Compare(relation, left, right) => {
                match self.compare(*relation, left, right) {
                    Err(cause) if self.facts.bounds.is_some() => {
                        self.compare_ranges(*relation, left, right).ok_or(cause)
                    }
                    result => result,
                }
            }
            AtomKind::Among(term, constants) => self.among(term, constants),
            AtomKind::Member(term, slot) => {
                let text = self.text(term)?;
                self.charge(cost::LOOKUP + cost::text(text.len() as u64));
                match self.value(*slot)? {
                    Value::Set(items) => {
                        Ok(items.binary_search_by(|item| (**item).cmp(&*text)).is_ok())
                    }
                    _ => Err(UnknownCause::WrongType(*slot)),
                }
            }
            AtomKind::Search(search, whole, part) => {
                let whole = self.text(whole)?;
                let part = self.text(part)?;
                self.charge(cost::text((whole.len() + part.len()) as u64));
                Ok(match search {
                    Search::Contains => whole.contains(&*part),
                    Search::StartsWith => whole.starts_with(&*part),
                    Search::EndsWith => whole.ends_with(&*part),
                })
            }
            AtomKind::Matches(term, pattern) => {
                let text = self.text(term)?;
                self.charge(cost::PATTERN + text.len() as u64);
                Ok(pattern.is_match(&text))
            }
            AtomKind::Keywords { list, scan, field } => match self.value(*field)? {
                value @ (Value::Text(_) | Value::Set(_)) => {
                    Ok(self.scan(*scan, value).contains(*list))
                }
                _ => Err(UnknownCause::WrongType(*field)),
            },
            AtomKind::Listed { list, field } => match self.value(*field)? {
                value @ (Value::Text(_) | Value::Set(_) | Value::Parties(_)) => {
                    Ok(self.find_listed(*list, value).is_some())
                }
                _ => Err(UnknownCause::WrongType(*field)),
            },
            AtomKind::ListedText { list, text } => {
                let text = self.text(text)?;
                self.charge(cost::LOOKUP + cost::text(text.len() as u64));
                Ok(self.resources.is_listed(self.facts.fields, *list, &text, self.as_of))
            }
        }
    }

    fn value(&self, slot: Slot) -> Result<&'a Value, UnknownCause> {
        self.facts.get(slot).ok_or(UnknownCause::Missing(slot))
    }

    /// Returns the keyword lists that a field's text hits (for a set, any of its items). Each field
    /// is scanned once a request.
    pub(crate) fn scan(&mut self, scan: u32, value: &Value) -> &KeywordHits {
        if !self.cache.has_scan(scan) {
            let costs = texts(value).iter().map(|text| cost::scan(text.len() as u64)).sum();
            self.charge(costs);
        }
        self.cache.scan(scan, value, self.as_of, self.resources, self.facts.fields)
    }

    /// Returns the text of a field (for a set, its first item) that is in a code list.
    pub(crate) fn find_listed<'v>(&mut self, list: u32, value: &'v Value) -> Option<&'v str> {
        let resources = self.resources;
        let fields = self.facts.fields;
        if let Value::Parties(parties) = value {
            // As in `name_match`, all parties cost as much as one.
            self.charge(cost::LOOKUP);
            let found = parties.iter().find(|party| {
                party.sought_texts().iter().any(|text| {
                    resources
                        .test_codes(fields, list, text, |codes| codes.has_entry(text, self.as_of))
                })
            });
            return found.map(|party| party.name.as_str());
        }

        texts(value).iter().map(AsRef::as_ref).find(|text| {
            self.charge(cost::LOOKUP + cost::text(text.len() as u64));
            resources.is_listed(fields, list, text, self.as_of)
        })
    }

    /// Returns the first item of a set that contains an entry of a keyword list, and the entries.
    pub(crate) fn item_with_terms(
        &self,
        scan: u32,
        list: u32,
        items: &'a [Box<str>],
    ) -> Option<(&'a str, Arc<[Arc<str>]>)> {
        let matcher = &self.resources.scans.get(scan as usize)?.matcher;
        items.iter().find_map(|item| {
            let mut hits = KeywordHits::default();
            let scratch = &mut KeywordScratch::default();
            let text = (&**item, self.as_of);
            self.resources.scan_keywords(self.facts.fields, scan, text, scratch, &mut hits);
            hits.contains(list).then(|| (&**item, matcher.terms(&hits, list).cloned().collect()))
        })
    }

    /// Returns the terms of a keyword list that a scan found.
    pub(crate) fn terms(&self, scan: u32, list: u32) -> Option<Arc<[Arc<str>]>> {
        self.cache.terms(scan, list, self.resources)
    }

    /// Makes every look-up in lists that the facts allow. An explanation also shows the conditions
    /// that the decision skipped, so the record needs their results too.
    fn look_up_all_lists(&mut self) {
        let resources = self.resources;
        let facts = self.facts;
        let Some(view) = ListView::of(facts.fields) else { return };
        if resources.list_values.keys().all(|list| !view.has_rows(list)) {
            return;
        }

        for atom in &resources.list_atoms {
            let _ = self.atom(*atom);
        }
        for screen in resources.screens().map(|screen| screen.with_lists_of(facts.fields)) {
            for query in screen.queries(|slot| facts.get(slot)).unwrap_or_default() {
                screen.edited(&query, self.as_of, self.cache.name_scratch());
            }
        }
    }

    /// Returns the cached evidence of an atom, as [`EvaluationCache::evidence`] does.
    pub(crate) fn cached_evidence(&self, atom: u32) -> Option<Option<u32>> {
        self.cache.evidence(atom)
    }

    pub(crate) fn cache_evidence(&mut self, atom: u32, place: Option<u32>) {
        self.cache.cache_evidence(atom, place);
    }

    /// Stores the numbers of hits and unknown rules, so that the next evaluation allocates once.
    pub(crate) fn store_counts(&mut self, evaluation: &Evaluation) {
        self.cache.result_counts = (evaluation.hits.len(), evaluation.unknown.len());
    }

    /// Creates an evaluation with capacity for the results of the previous one.
    pub(crate) fn empty_evaluation(&self) -> Evaluation {
        let (hits, unknown) = self.cache.result_counts;
        Evaluation::with_capacity(hits, unknown)
    }

    /// Converts a value to the declared type of its slot. Returns `None` if it has that type
    /// already.
    pub(crate) fn convert_value(
        &self,
        of: Type,
        value: &Value,
    ) -> Result<Option<Value>, UnknownCause> {
        convert(of, value).ok_or(UnknownCause::NotANumber)
    }

    /// Returns why the value of a slot is unknown, if it is.
    pub(crate) fn unknown_cause(&self, slot: Slot) -> Option<UnknownCause> {
        let Some(value) = self.facts.get(slot) else { return Some(UnknownCause::Missing(slot)) };
        let of = self.resources.slots.get(slot as usize)?.slot_type;
        match (of, value) {
            (Type::Float, Value::Float(number)) => arithmetic::finite(*number).err(),
            _ if convert(of, value).is_none() => Some(UnknownCause::WrongType(slot)),
            _ => None,
        }
    }
}

impl Resources {
    /// Runs [`Evaluator::look_up_all_lists`] over the fields alone.
    pub(crate) fn look_up_all_lists(
        &self,
        fields: &Facts,
        as_of: TimestampMs,
        cache: &mut EvaluationCache,
    ) {
        let facts = FactValues {
            fields,
            derived: &[],
            windows: &[],
            bounds: None,
            derived_from: self.derived_from,
            windows_from: self.windows_from,
        };
        Evaluator::new(self, facts, as_of, cache).look_up_all_lists();
    }
}

/// Returns the text of a value, or the items of a set.
fn texts(value: &Value) -> &[Box<str>] {
    match value {
        Value::Text(text) => std::slice::from_ref(text),
        Value::Set(items) => items,
        Value::Bool(_)
        | Value::Parties(_)
        | Value::Int(_)
        | Value::Decimal(_)
        | Value::Float(_)
        | Value::Time(_) => &[],
    }
}

/// Converts a number of another type without a relevant loss, because windows are summed as
/// decimals. `Some(None)`: no conversion needed. `None`: none possible.
fn convert(of: Type, value: &Value) -> Option<Option<Value>> {
    match (of, value) {
        (Type::Float, Value::Float(number)) => number.is_finite().then_some(None),
        (Type::Bool, Value::Bool(_))
        | (Type::Int, Value::Int(_))
        | (Type::Decimal, Value::Decimal(_))
        | (Type::Text, Value::Text(_))
        | (Type::Time, Value::Time(_))
        | (Type::Set, Value::Set(_) | Value::Parties(_)) => Some(None),
        (Type::Decimal, Value::Int(number)) => Some(Some(Value::Decimal((*number).into()))),
        (Type::Int, Value::Decimal(number)) if number.fract().is_zero() => {
            i64::try_from(*number).ok().map(|number| Some(Value::Int(number)))
        }
        #[expect(clippy::cast_precision_loss, reason = "an int where a float is declared")]
        (Type::Float, Value::Int(number)) => Some(Some(Value::Float(*number as f64))),
        (Type::Float, Value::Decimal(number)) => {
            f64::try_from(*number).ok().map(|number| Some(Value::Float(number)))
        }
        _ => None,
    }
}
