//! The command `decide`: runs the records of a file through a flow, offline or on a node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_api::{DECIDE, DecideParameters, Problem, RouteCall};
use verdict_cli::admin::changes;
use verdict_cli::client::{HttpClient, Sent, send_with_retries, unreadable};
use verdict_cli::connect::Target;
use verdict_cli::data;
use verdict_cli::device::DeviceArgs;
use verdict_cli::output::{HEAD, Output};
use verdict_cli::tables::{OutArgs, TableArgs};
use verdict_cli::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};
use verdict_config::ObjectKind;
use verdict_config::definition::FlowDefinition;
use verdict_decisions::decision::ExperimentArm;

mod columns;
mod export;
mod measure;
mod offline;
mod run;
mod spool;

use columns::ColumnReport;
use measure::Measures;
use run::Run;

pub const DECIDE_HELP: &str = "\
With --catalogue, the command decides offline and asks no node. On a node it needs --test or --live.

Examples:
  verdict decide --catalogue ./catalogue --flow message --data messages.csv --out decided.csv
  verdict decide --flow payment --data payments.jsonl --url http://127.0.0.1:7700 --test --out decided.jsonl
  verdict decide --catalogue ./catalogue --flow spam --data held-out.csv --label label --json";

/// Number of records in one request to a node.
const BATCH_RECORDS: usize = 200;
/// Size of the first batch that is sent to a node. A full one of a slow encoder would miss the
/// node's timeout.
const FIRST_BATCH_RECORDS: usize = 16;
/// Duration of a batch below which the next one is larger.
const BATCH_DURATION: Duration = Duration::from_secs(2);

/// Arguments of `decide`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("effect").required(true).multiple(true))]
pub struct DecideArgs {
    /// Name of the flow.
    #[arg(long, value_name = "NAME")]
    flow: String,
    /// Table of records, or a file of export-decisions.
    #[arg(long, value_name = "FILE")]
    data: PathBuf,
    /// File for the records with their decisions.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Column with the true label; prints quality measures.
    #[arg(long, value_name = "COLUMN")]
    label: Option<String>,
    /// The label that a high risk predicts, if the flow does not classify.
    #[arg(long, value_name = "LABEL", requires = "label")]
    positive: Option<String>,
    /// Column with the unit.
    #[arg(long, value_name = "COLUMN")]
    unit: Option<String>,
    /// Column with the reference time of each decision; default: as_of.
    #[arg(long, value_name = "COLUMN", visible_alias = "time")]
    as_of: Option<String>,
    /// Column with the id of a row that has a time; default: request_id or id. Each id counts once.
    #[arg(long, value_name = "COLUMN")]
    id: Option<String>,
    /// Make test decisions, which count in no window and no experiment.
    #[arg(long, group = "effect")]
    test: bool,
    /// Make real decisions on the node. They count in windows and experiments, and open cases.
    #[arg(long, group = "effect", conflicts_with_all = ["test", "catalogue"])]
    live: bool,
    /// Catalogue folder for offline decisions. It takes precedence over the URL of a node.
    #[arg(long, value_name = "DIR", group = "effect")]
    catalogue: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    device: DeviceArgs,
    #[command(flatten)]
    format: OutArgs,
    #[command(flatten)]
    table: TableArgs,
}

/// A decision, or the problem that prevented it.
pub(super) type DecisionResult = Result<Sent<Decided>, Box<Sent<Problem>>>;

/// The members of a decision that this command reads. A node of another version may write the other
/// ones differently.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct Decided {
    pub decision_id: String,
    pub outcome: String,
    pub shadow_outcome: Option<String>,
    pub classification: Option<Classification>,
    pub risk: Option<Risk>,
    #[serde(default)]
    pub reasons: Vec<ReasonCode>,
    #[serde(default)]
    pub abstained: Vec<String>,
    #[serde(default)]
    pub degraded: Vec<String>,
    #[serde(default)]
    pub exposures: Vec<ExperimentArm>,
}

impl Decided {
    /// Returns the outcome that the flow gives when it is live.
    pub fn live_outcome(&self) -> &String {
        self.shadow_outcome.as_ref().unwrap_or(&self.outcome)
    }

    fn risk(&self) -> Risk {
        self.risk.clone().unwrap_or_default()
    }
}

/// The label of a record, and the next best ones.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct Classification {
    #[serde(flatten)]
    pub best: LabelConfidence,
    #[serde(default)]
    pub alternatives: Vec<LabelConfidence>,
}

/// A label with its probability.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct LabelConfidence {
    pub label: String,
    pub confidence: f64,
}

/// The risk of a record.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
pub(super) struct Risk {
    pub score: Option<i32>,
    pub level: Option<String>,
}

/// The code of a reason.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct ReasonCode {
    pub code: String,
}

/// Decides every record of a file.
pub fn decide(arguments: &DecideArgs, output: &Output) -> CommandResult {
    if arguments.catalogue.is_some() {
        arguments.device.select()?;
    } else if arguments.device.is_given() {
        return Err(Failure::new(
            "a node decides on its own device: add --catalogue, or remove --device",
        ));
    }
    if let Some(out) = &arguments.out {
        data::check_out_file(out, output.is_json())?;
    }
    let run = Run::open(arguments, output)?;
    let summary = match &arguments.catalogue {
        Some(catalogue) => offline::decide(catalogue, run)?,
        None => decide_on_node(&mut arguments.target.connect()?, run)?,
    };
    let failed = summary.failed;
    if output.is_json() {
        output.json(&summary);
    } else {
        print_summary(&summary, output);
    }
    if let Some(problem) = &summary.first_problem {
        let noun = if failed == 1 { "record was" } else { "records were" };
        output.warn(format!("{failed} {noun} not decided; the first: {problem}"));
    }
    Ok(if failed == 0 { EXIT_OK } else { EXIT_FAULTS })
}

/// A request for the decision of one record. Unit and time are sent as in the file, so that the
/// node reports those that are invalid.
#[derive(Serialize, Deserialize)]
pub(super) struct RecordRequest {
    input: Map<String, Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unit: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    as_of: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    test: bool,
}

fn decide_on_node(client: &mut HttpClient, run: Run<'_>) -> Result<Summary, Failure> {
    let arguments = run.arguments;
    /// The requests of one call.
    #[derive(Serialize)]
    struct Batch {
        items: Vec<RecordRequest>,
    }
    /// The response: decisions and problems.
    #[derive(Deserialize)]
    struct Responses {
        items: Vec<Json>,
    }
    let object = changes::read(client, ObjectKind::Flow, &arguments.flow)?;
    let definition: FlowDefinition = changes::value(&object)?;
    let mut run = run.start(&definition, &verdict_cli::tables::read_keys(client, &definition)?)?;
    // The node checks the time of each record, and a record that fails does not end the run. So the
    // batch and its response have looser types than the route.
    let parameters =
        DecideParameters { key: arguments.flow.clone(), ..DecideParameters::default() };
    let route = RouteCall::from(DECIDE.call(&parameters).verb("batch"));
    let mut size = FIRST_BATCH_RECORDS;
    while let Some(items) = run.next_requests(size)? {
        let (started, count) = (std::time::Instant::now(), items.len());
        let call = route.clone().body(&Batch { items });
        // An accepted batch must not be sent twice, because windows count its decisions.
        let response = send_with_retries(client, &call)?;
        size = if started.elapsed() < BATCH_DURATION { size * 2 } else { size / 2 };
        size = size.clamp(1, BATCH_RECORDS);
        let Responses { items } = response.read()?;
        if items.len() != count {
            return Err(Failure::new("the node answered another number of decisions"));
        }
        items.into_iter().try_for_each(|item| run.take(&read_result(item)?))?;
    }
    run.finish()
}

/// Reads a decision or a problem.
fn read_result(item: Json) -> Result<DecisionResult, Failure> {
    /// The member that only decisions have.
    #[derive(Deserialize)]
    struct Mark {
        decision_id: Option<String>,
    }
    let mark = Mark::deserialize(&item).map_err(|error| unreadable(&error))?;
    if mark.decision_id.is_some() {
        return Sent::new(item).map(Ok).map_err(|reason| unreadable(&reason));
    }
    Sent::new(item).map(|problem| Err(Box::new(problem))).map_err(|reason| unreadable(&reason))
}

/// Returns the maximum number of alternatives in a flow's decisions.
pub(super) fn alternatives(definition: &FlowDefinition) -> usize {
    definition.classify.as_ref().map_or(0, |classify| usize::from(classify.alternatives))
}

/// Columns added to a CSV file.
const COLUMNS: [&str; 10] = [
    "predicted",
    "score",
    "outcome",
    "risk_score",
    "risk_level",
    "reasons",
    "abstained",
    "degraded",
    "decision_id",
    "problem",
];

/// Returns the CSV cells for a decision, in the order of [`COLUMNS`].
fn cells(decided: &DecisionResult) -> [Json; COLUMNS.len()] {
    let decision = match decided {
        Ok(decision) => decision,
        Err(problem) => {
            let mut cells = [const { Json::Null }; COLUMNS.len()];
            cells[COLUMNS.len() - 1] = problem_text(problem).into();
            return cells;
        }
    };
    let (outcome, risk) = (&decision.outcome, decision.risk());
    let (predicted, score) = match &decision.classification {
        Some(Classification { best, .. }) => (&best.label, Some(best.confidence)),
        None => (decision.live_outcome(), risk.score.map(|score| f64::from(score) / 1000.0)),
    };
    let reasons: Vec<&str> = decision.reasons.iter().map(|reason| reason.code.as_str()).collect();
    [
        predicted.as_str().into(),
        score.into(),
        outcome.as_str().into(),
        risk.score.into(),
        risk.level.into(),
        reasons.join(" ").into(),
        decision.abstained.join(" ").into(),
        decision.degraded.join(" ").into(),
        decision.decision_id.as_str().into(),
        Json::Null,
    ]
}

/// Describes a problem on one line: its code and the faults.
fn problem_text(problem: &Problem) -> String {
    let faults = problem.faults.iter().map(|fault| format!("{}: {}", fault.path, fault.message));
    let faults: Vec<String> = faults.collect();
    let reason = if faults.is_empty() { problem.detail.clone() } else { faults.join("; ") };
    format!("{} {reason}", problem.code)
}

/// The result of the command: numbers of decisions by outcome, level and reason.
#[derive(Default, Serialize)]
struct Summary {
    n: usize,
    decided: usize,
    #[serde(flatten)]
    measures: Option<Measures>,
    failed: usize,
    outcomes: BTreeMap<String, u64>,
    /// Decisions in shadow mode, by the outcome that they would have had live.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    shadow_outcomes: BTreeMap<String, u64>,
    levels: BTreeMap<String, u64>,
    reasons: BTreeMap<String, u64>,
    /// Decisions by `EXPERIMENT/ARM`.
    arms: BTreeMap<String, u64>,
    degraded: u64,
    flow: String,
    out: Option<PathBuf>,
    columns: ColumnReport,
    /// Rows with an unknown category by model and column. Only offline decisions have it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    unknown_categories: BTreeMap<String, BTreeMap<String, usize>>,
    /// Rows with a number far outside the learnt range, in the same form.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    numbers_outside: BTreeMap<String, BTreeMap<String, usize>>,
    #[serde(skip)]
    first_problem: Option<String>,
}

impl Summary {
    fn add(&mut self, decided: &DecisionResult) {
        self.n += 1;
        let decision = match decided {
            Ok(decision) => decision,
            Err(problem) => {
                self.failed += 1;
                self.first_problem.get_or_insert_with(|| problem_text(problem));
                return;
            }
        };
        let count = |counts: &mut BTreeMap<String, u64>, name: &str| {
            *counts.entry(name.to_owned()).or_default() += 1;
        };
        self.decided += 1;
        count(&mut self.outcomes, &decision.outcome);
        if let Some(outcome) = &decision.shadow_outcome {
            count(&mut self.shadow_outcomes, outcome);
        }
        if let Some(level) = decision.risk().level {
            count(&mut self.levels, &level);
        }
        for reason in &decision.reasons {
            count(&mut self.reasons, &reason.code);
        }
        for (position, found) in decision.exposures.iter().enumerate() {
            // Several flags may name one experiment.
            if !decision.exposures[..position].contains(found) {
                count(&mut self.arms, &format!("{}/{}", found.key, found.arm));
            }
        }
        self.degraded += u64::from(!decision.degraded.is_empty());
    }
}

fn print_summary(summary: &Summary, output: &Output) {
    let decided = summary.decided;
    output.print(format!(
        "{} {decided} of {} records decided",
        output.styled(HEAD, &summary.flow),
        summary.n
    ));
    let share = |count: u64| format!("{:.1} %", 100.0 * count as f64 / decided.max(1) as f64);
    let rows = |counts: &BTreeMap<String, u64>, most: usize| {
        let mut sorted: Vec<_> = counts.iter().collect();
        sorted.sort_by(|a, b| b.1.cmp(a.1).then(a.0.cmp(b.0)));
        let row =
            |(name, count): (&String, &u64)| vec![name.clone(), count.to_string(), share(*count)];
        sorted.into_iter().take(most).map(row).collect::<Vec<_>>()
    };
    output.table(&["outcome", "records", "share"], rows(&summary.outcomes, 10));
    if !summary.shadow_outcomes.is_empty() {
        output.print("The flow is in shadow mode. Live, it would have given:");
        output.table(&["shadow outcome", "records", "share"], rows(&summary.shadow_outcomes, 10));
    }
    if !summary.reasons.is_empty() {
        output.table(&["reason", "records", "share"], rows(&summary.reasons, 10));
    }
    if !summary.arms.is_empty() {
        output.table(&["arm", "records", "share"], rows(&summary.arms, usize::MAX));
    }
    if summary.degraded > 0 {
        output.print(format!("{} decisions were degraded", summary.degraded));
    }
    if let Some(measures) = &summary.measures {
        let (names, cells): (Vec<&str>, Vec<String>) = measures.cells().into_iter().unzip();
        output.table(&names, vec![cells]);
    }
    if let Some(out) = &summary.out {
        output.print(format!("Decisions: {}", out.display()));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn problems_are_described_on_one_line() {
        let problem = |detail: &str, faults: Json| -> Problem {
            let problem = json!({ "type": "urn", "title": "t", "status": 422, "code": "VD0402",
                "detail": detail, "faults": faults });
            serde_json::from_value(problem).unwrap()
        };
        let fault = json!({ "path": "input.text", "code": "VD0104", "message": "expected a text" });
        let found = problem_text(&problem("input.text: …", json!([fault])));
        assert_eq!(found, "VD0402 input.text: expected a text");
        assert_eq!(problem_text(&problem("Busy.", json!([]))), "VD0402 Busy.");
    }

    #[test]
    fn rows_contain_the_reasons_of_the_decision() {
        let decision = json!({
            "decision_id": "01K", "outcome": "review", "classification": null,
            "risk": { "score": 100, "level": "low" }, "reasons": [{ "code": "A" }, { "code": "B" }],
            "abstained": ["out_of_distribution"], "degraded": [],
        });
        let expected: Json = json!([
            "review",
            0.1,
            "review",
            100,
            "low",
            "A B",
            "out_of_distribution",
            "",
            "01K",
            null
        ]);
        assert_eq!(json!(cells(&Ok(Sent::new(decision).unwrap()))), expected);
    }
}
