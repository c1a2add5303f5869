//! Runner for the tests that a rule set contains, with the rules that no test hits.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::Value as Json;
use verdict_config::definition::UnknownPolicy;
use verdict_config::definition::{Expectation, Outcome, RuleSetDefinition, RuleTest};
use verdict_config::schema::{Field, read_value};
use verdict_config::{Code, Facts, Fault, Faults, TimestampMs, Value};

use crate::list_edits::ListEdits;
use crate::syntax::{NodeKind, parse_expression_within};
use crate::{
    CompiledRuleSet, Evaluation, EvaluationInput, Evidence, FactRead, FeatureSet, Hit, HitEffect,
    Phase, RuleLimits, RuleMask, Scratch, WindowFunction,
};

/// Time of a test without `as_of`: 2026-01-01T00:00:00Z.
const AS_OF_DEFAULT: TimestampMs = TimestampMs(1_767_225_600_000);

/// Results of a rule set's tests.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct TestReport {
    /// Result of each test, in the order of the text.
    pub results: Vec<TestResult>,
    /// Ids of rules that no test hits, in rule order.
    pub never_hit: Vec<String>,
    /// Number of rules in the set.
    pub rules: usize,
    /// Ids of rules that a test hits.
    #[serde(skip)]
    pub hit: BTreeSet<String>,
    /// Rows of tables by which a test hits a rule, by table, from 1.
    #[serde(skip)]
    pub rows: BTreeSet<(String, u32)>,
}

/// Result of one test.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TestResult {
    /// Path of the test: `rules[3].tests[0]`.
    pub path: String,
    /// Id of the rule.
    pub rule: String,
    /// Description of the test, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Differences between expected and actual results; empty for a passed test.
    pub failures: Vec<String>,
    /// For a failed test, the facts that the rule read and the first part of its condition that is
    /// not true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read: Option<String>,
}

impl TestResult {
    /// Checks whether the test passed.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.failures.is_empty()
    }
}

impl TestReport {
    /// Returns the number of passed tests.
    #[must_use]
    pub fn passed(&self) -> usize {
        self.results.iter().filter(|result| result.passed()).count()
    }

    /// Returns every failure as a fault, which blocks a publication.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let fault = |result: &TestResult, (position, failure): (usize, &String)| {
            let test = result.description.as_ref();
            let test = test.map(|text| format!(", test {text:?}")).unwrap_or_default();
            // Only the first failure of a test shows the facts.
            let read = result.read.as_ref().filter(|_| position == 0);
            let read = read.map(|text| format!(". {text}")).unwrap_or_default();
            let message = format!("rule {:?}{test}: {failure}{read}", result.rule);
            Fault::new(Code::RuleTestFailed, &result.path, message)
        };
        self.results
            .iter()
            .flat_map(|result| {
                result.failures.iter().enumerate().map(|failure| fault(result, failure))
            })
            .collect()
    }
}

/// Typed input of one test.
struct TestInput {
    facts: Facts,
    derived: Vec<Option<Value>>,
    windows: Vec<Option<Value>>,
}

impl CompiledRuleSet {
    /// Runs the tests that the rules contain. `definition` must be the source of this set.
    ///
    /// A test checks only its own rule: others may hit or not. A rule counts as hit if any test of
    /// any rule hits it.
    #[must_use]
    pub fn run_tests(&self, definition: &RuleSetDefinition) -> TestReport {
        self.run_tests_with(definition, &FeatureSet::default(), &ListEdits::default())
    }

    /// Runs the tests of a set whose flow has features. Those that a test does not give are computed.
    #[must_use]
    pub fn run_tests_with(
        &self,
        definition: &RuleSetDefinition,
        features: &FeatureSet,
        lists: &ListEdits,
    ) -> TestReport {
        let mut report = TestReport { rules: self.rules().len(), ..TestReport::default() };
        let mut scratch = Scratch::new();
        let mut hit = vec![false; self.rules().len()];
        for (at, rule) in definition.rules.iter().enumerate() {
            let number = crate::resources::position(at);
            for (test_at, test) in rule.tests.iter().enumerate() {
                let mut read = None;
                let failures = match self.test_input(test, features, lists) {
                    Ok(input) => {
                        let evaluation = self.run_test(test, &input, &mut scratch);
                        for found in evaluation.hits.iter().filter(|found| !found.as_unknown) {
                            if let Some(hit) = hit.get_mut(found.rule as usize) {
                                *hit = true;
                            }
                            report.rows.extend(rows_of(&evaluation, found));
                        }
                        let failures = self.find_failures(number, &test.expect, &evaluation);
                        read = (!failures.is_empty())
                            .then(|| self.describe_reads(number, test, &input));
                        failures
                    }
                    Err(failures) => failures,
                };
                report.results.push(TestResult {
                    path: format!("rules[{at}].tests[{test_at}]"),
                    rule: rule.id.clone(),
                    description: test.description.clone(),
                    failures,
                    read,
                });
            }
        }
        for (rule, hit) in self.rules().iter().zip(hit) {
            let id = rule.id.to_string();
            if hit {
                report.hit.insert(id);
            } else {
                report.never_hit.push(id);
            }
        }
        report
    }

    /// Describes the facts that a rule read in a test, and the first part of its condition that is
    /// not true.
    fn describe_reads(&self, rule: u32, test: &RuleTest, input: &TestInput) -> String {
        let none = RuleMask::none();
        let traces = self.explain(&evaluation_input(test, input, &none));
        let Some(trace) = traces.into_iter().find(|trace| trace.rule == rule) else {
            return String::new();
        };
        let value = |read: &FactRead| match &read.value {
            Some(value) => format!("{} = {}", read.name, shown_value(value)),
            None => format!("{} is absent", read.name),
        };
        let reads: Vec<String> = trace.reads.iter().map(value).collect();
        let reads = if reads.is_empty() { "nothing".to_owned() } else { reads.join(", ") };
        match trace.failing {
            Some(clause) => format!("It read {reads}, so `{}` is not true", clause.text),
            None => format!("It read {reads}"),
        }
    }

    fn run_test(&self, test: &RuleTest, input: &TestInput, scratch: &mut Scratch) -> Evaluation {
        let none = RuleMask::none();
        let input = evaluation_input(test, input, &none);
        let mut evaluation = self.evaluate(Phase::Early, &input, scratch);
        let late = self.evaluate(Phase::Late, &input, scratch);
        evaluation.append(late);
        evaluation
    }

    fn test_input(
        &self,
        test: &RuleTest,
        features: &FeatureSet,
        lists: &ListEdits,
    ) -> Result<TestInput, Vec<String>> {
        let mut failures = Vec::new();
        let mut input = TestInput {
            facts: Facts::new(vec![None; self.schema.fields().len()]),
            derived: vec![None; self.derived.len()],
            windows: vec![None; self.windows().len()],
        };
        lists.attach_to(&mut input.facts);
        for (name, json) in &test.given {
            let slot = self.schema.slot(name);
            match slot.and_then(|slot| Some((slot, self.schema.field(slot)?.1))) {
                Some((slot, field)) => {
                    let value = test_value(field, json, &format!("given.{name}"), &mut failures);
                    input.facts.slots[slot as usize] = value;
                }
                None => {
                    let known = self.schema.fields().map(|(name, _)| name);
                    let message = crate::unknown_names::unknown_name("field", name, known);
                    failures.push(format!("given.{name}: {message}"));
                }
            }
        }
        for (name, json) in &test.facts {
            match self.derived.find(name) {
                Some((position, field_type)) => {
                    let field = Field::plain(field_type);
                    let value = test_value(&field, json, &format!("facts.{name}"), &mut failures);
                    input.derived[position] = value;
                }
                None => {
                    let known = self.derived.iter().map(|(name, _)| name);
                    let message = crate::unknown_names::unknown_name("derived fact", name, known);
                    failures.push(format!("facts.{name}: {message}"));
                }
            }
        }
        let mut of_features = vec![None; features.windows.len()];
        let is_read = |at: &usize| features.features.iter().any(|it| it.reads.windows.contains(at));
        for (text, json) in &test.windows {
            let canonical = canonical_window(text, &self.limits);
            let through = features.windows.iter().zip(&mut of_features).enumerate();
            let through =
                through.filter(|(at, _)| is_read(at)).map(|(_, (read, slot))| (&**read, slot));
            let all: Vec<_> =
                self.windows().iter().zip(&mut input.windows).chain(through).collect();
            let Some((read, _)) = all.iter().find(|(read, _)| read.text == canonical) else {
                let known = all.iter().map(|(read, _)| read.text.as_str());
                let message = crate::unknown_names::unknown_name("window", text, known);
                failures.push(format!("windows.{text}: {message}"));
                continue;
            };
            let path = format!("windows.{text}");
            let value = test_value(&Field::plain(read.result), json, &path, &mut failures);
            let slots = all.into_iter().filter(|(read, _)| read.text == canonical);
            slots.for_each(|(_, slot)| slot.clone_from(&value));
        }
        let fixed = |at: usize| {
            let (name, _) = self.derived.iter().nth(at)?;
            test.facts.contains_key(name).then(|| input.derived[at].clone())
        };
        let as_of = test.as_of.unwrap_or(AS_OF_DEFAULT);
        let computed = features.evaluate(&input.facts, &of_features, as_of, fixed);
        input.derived.iter_mut().zip(computed).for_each(|(slot, value)| *slot = value);
        if failures.is_empty() { Ok(input) } else { Err(failures) }
    }

    fn find_failures(
        &self,
        rule: u32,
        expected: &Expectation,
        evaluation: &Evaluation,
    ) -> Vec<String> {
        let mut failures = Vec::new();
        let hits: Vec<_> = evaluation.hits.iter().filter(|hit| hit.rule == rule).collect();
        let effects = || hits.iter().map(|hit| self.effect(evaluation, hit));
        let unknown = evaluation.unknown.iter().find(|unknown| unknown.rule == rule);
        let because = unknown.map_or(String::new(), |unknown| {
            format!(" (its condition is unknown: {})", self.describe_cause(unknown.cause))
        });
        let mut compare = |what: &str, expected: String, got: String| {
            if expected != got {
                failures.push(format!("expected {what} {expected}, got {got}{because}"));
            }
        };
        if let Some(hit) = expected.hit {
            // A rule whose unknown condition counts as review or decline has an effect but did not
            // hit.
            let counts = self.rules()[rule as usize].unknown == UnknownPolicy::Match;
            let got = hits.iter().any(|hit| counts || !hit.as_unknown);
            compare("hit", hit.to_string(), got.to_string());
        }
        if let Some(expected) = expected.unknown {
            compare("unknown", expected.to_string(), unknown.is_some().to_string());
        }
        if let Some(points) = expected.points {
            let got: i64 = effects().filter_map(|effect| effect.points).map(i64::from).sum();
            compare("points", points.to_string(), got.to_string());
        }
        if let Some(outcome) = expected.outcome {
            let got = effects().filter_map(|effect| effect.outcome).max();
            compare("outcome", outcome.to_string(), shown_outcome(got));
        }
        if let Some(label) = &expected.label {
            let best = |a: f64, b: f64| a.total_cmp(&b);
            let labelled = effects().filter_map(|effect| {
                Some((effect.confidence.unwrap_or(1.0), effect.label.as_deref()?))
            });
            let got = labelled.max_by(|a, b| best(a.0, b.0)).map_or("none", |(_, label)| label);
            compare("label", label.clone(), got.to_owned());
        }
        if let Some(reasons) = &expected.reasons {
            let own = &self.rules()[rule as usize].reason;
            let reason = |effect: &HitEffect| effect.reason.as_ref().unwrap_or(own).to_string();
            let mut got: Vec<String> = effects().map(reason).collect();
            let mut wanted = reasons.clone();
            for all in [&mut got, &mut wanted] {
                all.sort_unstable();
                all.dedup();
            }
            compare("reasons", format!("{wanted:?}"), format!("{got:?}"));
        }
        failures
    }
}

/// Returns a window call in its canonical text, and `windows.NAME` for a bare name.
#[must_use]
pub fn canonical_window(text: &str, limits: &RuleLimits) -> String {
    let canonical = || {
        let node = parse_expression_within(text, limits).ok()?;
        let (name, arguments) = match &node.kind {
            NodeKind::Call(name, arguments) => (name, arguments),
            NodeKind::Name(name) if !name.contains('.') => {
                return Some(format!("{}{name}", crate::WINDOW_PREFIX));
            }
            _ => return None,
        };
        WindowFunction::ALL.into_iter().find(|known| known.as_str() == &**name)?;
        let [length, rest @ ..] = &**arguments else { return None };
        let NodeKind::Text(length) = &length.kind else { return None };
        let milliseconds = u64::try_from(verdict_config::time::parse_duration_ms(length)?).ok()?;
        let length = crate::duration::canonical(milliseconds);
        let rest: Vec<String> = rest.iter().map(|argument| format!(", {argument}")).collect();
        Some(format!("{name}(\"{length}\"{})", rest.concat()))
    };
    canonical().unwrap_or_else(|| text.to_owned())
}

/// Returns the rows of tables that caused a hit.
fn rows_of<'a>(
    evaluation: &'a Evaluation,
    hit: &Hit,
) -> impl Iterator<Item = (String, u32)> + use<'a> {
    evaluation.evidence(hit).iter().filter_map(|evidence| match evidence {
        Evidence::Row { table, row } => Some((table.to_string(), *row)),
        Evidence::Terms { .. }
        | Evidence::Listed { .. }
        | Evidence::ListedText { .. }
        | Evidence::Name { .. } => None,
    })
}

fn evaluation_input<'a>(
    test: &RuleTest,
    input: &'a TestInput,
    none: &'a RuleMask,
) -> EvaluationInput<'a> {
    EvaluationInput {
        facts: &input.facts,
        derived: &input.derived,
        windows: &input.windows,
        bounds: None,
        as_of: test.as_of.unwrap_or(AS_OF_DEFAULT),
        disabled: none,
        snoozed: none,
        cost_units_limit: u64::MAX,
    }
}

/// Returns a value as tests write it, shortened.
fn shown_value(value: &Value) -> String {
    const CHARS_MAX: usize = 80;
    let text = value.to_json().to_string();
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

fn shown_outcome(outcome: Option<Outcome>) -> String {
    outcome.map_or("none".to_owned(), |outcome| outcome.to_string())
}

/// Converts a value of a test; `null` is unknown.
fn test_value(field: &Field, json: &Json, path: &str, failures: &mut Vec<String>) -> Option<Value> {
    if json.is_null() {
        return None;
    }
    read_value(field, json).map_err(|(_, message)| failures.push(format!("{path}: {message}"))).ok()
}
