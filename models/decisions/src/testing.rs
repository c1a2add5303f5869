//! Tests of whole flows. Each test is one request, decided as on a node but without one.
//!
//! A test may fix window values, model outputs and flag variants. Flags and rules that it does not
//! fix are evaluated, and the caller runs the models. Kill switches of flags have no effect in
//! tests. Otherwise an emergency switch could make a test fail and thus block the change that
//! repairs the fault.

mod coverage;
mod expectations;
mod supplied_outputs;
mod trial;

use std::sync::Arc;

use serde::Serialize;
use serde_json::{Map, Value as Json};
use verdict_config::definition::FlowTest;
use verdict_config::flags::FlagSet;
use verdict_config::model::ModelScores;
use verdict_config::schema::read_value;
use verdict_config::{Code, Fault, Faults, Field, TimestampMs, Value};
use verdict_rules::window::{WindowMeasure, WindowSeries};
use verdict_rules::{Scratch, WindowRead};

use crate::flow::CompiledFlow;
use crate::request::{DecideRequest, RequestRejected};
use crate::session::{BeginOptions, ModelCall, Session};
use crate::stage::ModelFailure;

pub use crate::session::TestScorer;
pub use coverage::FlowCoverage;
use supplied_outputs::SuppliedOutputs;
pub use trial::Trial;

/// Default time of a test: 2026-01-01T00:00:00Z.
const AS_OF_DEFAULT: TimestampMs = TimestampMs(1_767_225_600_000);
/// Maximum number of characters of an input in a failure.
const INPUT_CHARS_SHOWN: usize = 600;
/// Maximum number of rounds of model calls (selections, then fallbacks).
const ROUNDS_MAX: usize = 3;

/// Scorer without models. A test must supply the output of each model that its request calls.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoModels;

impl TestScorer for NoModels {
    fn score(&self, _: &ModelCall) -> Result<ModelScores, String> {
        Err("no models are loaded here".to_owned())
    }
}

/// Results of the tests of one flow.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct FlowTestReport {
    /// Result of each test, in the order of the definition.
    pub results: Vec<FlowTestResult>,
    /// Coverage of the tests.
    #[serde(skip)]
    pub reached: FlowCoverage,
    /// Whether all required models could run.
    #[serde(skip)]
    pub models_ran: bool,
}

/// Result of one test.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FlowTestResult {
    /// Path of the test: `tests[3]`.
    pub path: String,
    /// Description of the test, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Differences between the expected and the actual decision; empty if the test passed.
    pub failures: Vec<String>,
    /// For a failed test, the input as JSON text, cut to a readable length.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input: Option<String>,
}

impl FlowTestResult {
    /// Returns whether the test passed.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.failures.is_empty()
    }
}

impl FlowTestReport {
    /// Returns the number of passed tests.
    #[must_use]
    pub fn passed(&self) -> usize {
        self.results.iter().filter(|result| result.passed()).count()
    }

    /// Returns one fault for each failed test, with its description, its differences and its input.
    /// These faults block the publication.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let fault = |result: &FlowTestResult| {
            let shown = result.description.as_ref();
            let description = shown.map_or(String::new(), |text| format!("{text:?}: "));
            let input = result.input.as_deref().unwrap_or_default();
            let message = format!("{description}{}; input {input}", result.failures.join("; "));
            Fault::new(Code::FlowTestFailed, &result.path, message)
        };
        self.results.iter().filter(|result| !result.passed()).map(fault).collect()
    }
}

impl CompiledFlow {
    /// Runs the flow's tests against flags, with the models of `scorer`.
    #[must_use]
    pub fn run_tests(self: &Arc<Self>, flags: &FlagSet, scorer: &dyn TestScorer) -> FlowTestReport {
        let mut report = FlowTestReport { models_ran: true, ..FlowTestReport::default() };
        let mut scratch = Scratch::default();
        for (position, test) in self.definition.tests.iter().enumerate() {
            let mut run = TestRun { flow: self, test, scorer, models_ran: true };
            let failures = match run.decide(flags, &mut scratch) {
                Ok((mut failures, session)) => {
                    let decision = session.decide(&mut scratch);
                    failures.extend(expectations::differences(&test.expect, &decision));
                    report.reached.add(&session, &mut scratch);
                    failures
                }
                Err(failures) => failures,
            };
            report.models_ran &= run.models_ran;
            let input = (!failures.is_empty()).then(|| shown_input(test));
            report.results.push(FlowTestResult {
                path: format!("tests[{position}]"),
                description: test.description.clone(),
                failures,
                input,
            });
        }
        report
    }
}

fn shown_input(test: &FlowTest) -> String {
    let text = serde_json::to_string(&test.input).unwrap_or_default();
    match text.char_indices().nth(INPUT_CHARS_SHOWN) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

struct TestRun<'a> {
    flow: &'a Arc<CompiledFlow>,
    test: &'a FlowTest,
    scorer: &'a dyn TestScorer,
    models_ran: bool,
}

impl TestRun<'_> {
    /// Returns a session that is ready to be concluded, and the failures that did not end it.
    fn decide(
        &mut self,
        flags: &FlagSet,
        scratch: &mut Scratch,
    ) -> Result<(Vec<String>, Session), Vec<String>> {
        let mut failures = self.unknown_flags(flags);
        let supplied = SuppliedOutputs::read(self.flow, self.test, &mut failures);
        if !failures.is_empty() {
            return Err(failures);
        }
        let mut session = self.begin(flags)?;
        let windows = self.windows(&session, &mut failures);
        if !failures.is_empty() {
            return Err(failures);
        }
        session.set_windows(windows, 0);
        session.run_rules(scratch);
        for _ in 0..ROUNDS_MAX {
            let calls = session.model_calls();
            if calls.is_empty() {
                break;
            }
            for call in calls {
                let output = self.answer_call(&supplied, &call, &mut failures);
                session.set_output(call.call, output);
            }
        }
        Ok((failures, session))
    }

    fn begin(&self, flags: &FlagSet) -> Result<Session, Vec<String>> {
        let mut input: Map<String, Json> =
            self.test.input.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
        for (source, answer) in &self.test.sources {
            let parts = answer.as_object().into_iter().flatten();
            input.extend(parts.map(|(part, it)| (format!("sources.{source}.{part}"), it.clone())));
            let state = answer.as_str().unwrap_or(crate::sources::ANSWERED);
            input.insert(format!("sources.{source}"), state.into());
        }
        let as_of = self.test.as_of.unwrap_or(AS_OF_DEFAULT);
        let unit = self.test.unit.clone();
        let mut request = DecideRequest {
            input,
            unit,
            as_of: Some(as_of),
            test: true,
            ..DecideRequest::default()
        };
        self.flow.read_raw_row(&mut request).map_err(describe_rejection)?;
        request.input.retain(|name, _| {
            self.flow.schema.slot(name).is_some() || !self.flow.definition.ignores_column(name)
        });

        let options = BeginOptions {
            request,
            flags,
            lists: &self.flow.present_lists(),
            region: None,
            id: "test".into(),
            received_at: as_of,
            revision: 0,
            snoozes: &[],
        };
        let pinned = |key: &str| self.test.flags.get(key).map(String::as_str);
        self.flow.begin_test(options, pinned).map_err(describe_rejection)
    }

    fn unknown_flags(&self, flags: &FlagSet) -> Vec<String> {
        let mut failures = Vec::new();
        for (key, variant) in &self.test.flags {
            if !self.flow.flags.iter().any(|known| known.as_ref() == key) {
                failures.push(format!("flags.{key}: the flow reads no such flag"));
                continue;
            }
            let variants = flags.variant_reach(key);
            if !variants.iter().any(|known| known.name == variant) {
                let names: Vec<&str> = variants.iter().map(|known| known.name).collect();
                let known = names.join(", ");
                failures.push(format!("flags.{key}: {variant:?} is no variant; there are {known}"));
            }
        }
        failures
    }

    /// Returns the values of the windows in the order of the session's queries.
    fn windows(&self, session: &Session, failures: &mut Vec<String>) -> Vec<Option<Value>> {
        let mut fixed: Vec<(String, &String, &Json)> = Vec::new();
        for (text, value) in &self.test.windows {
            let canonical = self.flow.canonical_window(text);
            let known = self.flow.windows.iter().any(|window| window.text == canonical);
            let is_queried =
                session.window_queries().iter().any(|query| query.read.text == canonical);
            if known && is_queried {
                fixed.push((canonical, text, value));
            } else if known {
                let message = "the input has no value for the field that the window counts by";
                failures.push(format!("windows.{text}: {message}"));
            } else {
                let names: Vec<&str> =
                    self.flow.windows.iter().map(|window| window.text.as_str()).collect();
                let known = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
                failures.push(format!(
                    "windows.{text}: the flow reads no such window; it reads {known}"
                ));
            }
        }
        let as_of = session.as_of();
        let queries = session.window_queries().iter();
        queries
            .map(|query| {
                let found = fixed.iter().find(|(canonical, ..)| *canonical == query.read.text);
                match found {
                    None => empty_window(&query.read, as_of),
                    Some((_, _, Json::Null)) => None,
                    Some((_, text, value)) => {
                        let field = Field::plain(query.read.result);
                        let read = read_value(&field, value);
                        let failed =
                            |(_, message)| failures.push(format!("windows.{text}: {message}"));
                        read.map_err(failed).ok()
                    }
                }
            })
            .collect()
    }

    fn answer_call(
        &mut self,
        supplied: &SuppliedOutputs,
        call: &ModelCall,
        failures: &mut Vec<String>,
    ) -> Result<ModelScores, ModelFailure> {
        if let Some(output) = supplied.output_for(self.flow, call) {
            return output.unwrap_or_else(|message| {
                failures.push(message);
                Err(ModelFailure::Absent)
            });
        }
        self.scorer.score(call).map_err(|why| {
            self.models_ran = false;
            failures.push(format!(
                "model {} cannot be run ({why}): say what it answers under models",
                call.model
            ));
            ModelFailure::Absent
        })
    }
}

/// Returns the value of an empty window.
fn empty_window(read: &WindowRead, as_of: TimestampMs) -> Option<Value> {
    let series = WindowSeries::new(read.span()?, WindowMeasure::of(read.function));
    series.read(read.function, read.result, as_of).value.ok()
}

fn describe_rejection(rejected: RequestRejected) -> Vec<String> {
    rejected.faults.iter().map(|fault| format!("{}: {}", fault.path, fault.message)).collect()
}
