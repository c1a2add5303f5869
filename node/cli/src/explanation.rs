//! The command `explain`, and the text output of explanations.

use clap::Args;
use serde::Deserialize;
use serde_json::{Map, Value as Json};
use verdict_api::{
    DecisionFilter, DecisionParameters, GET_DECISION, ModelContributions, ReportedOutcome,
    RouteCall, SearchParameters, SearchScope,
};
use verdict_config::Code;
use verdict_decisions::decision::{ExperimentArm, LevelCode, PrincipalReason};

use super::client::Client;
use super::{CommandResult, Failure};
use crate::decisions::{self, filters::report_coverage};
use crate::output::{BAD, FAINT, GOOD, HEAD, Output, WARN, as_text};

/// Arguments of `explain`.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// Id of the decision, or its request_id.
    #[arg(value_name = "ID")]
    id: String,
    /// The flow of the request_id, if several flows have it.
    #[arg(long, value_name = "NAME")]
    flow: Option<String>,
}

/// The length of a decision's id. A request id may have it too.
const DECISION_ID_CHARS: usize = 26;
/// The most decisions of one request id that are listed.
const MATCHES_SHOWN: u64 = 20;

/// Number of rules with a false condition that are shown; the rest are counted.
const MISSES_SHOWN: usize = 10;

/// The parts of an explanation that are shown.
///
/// The decision in it may have been made by an older program, and evidence has other members in each
/// version. So these types require only what all versions have.
#[derive(Deserialize)]
struct Explained {
    decision: Decision,
    stages: Vec<Stage>,
    points: Points,
    #[serde(default)]
    windows: Vec<Read>,
    #[serde(default)]
    derived: Vec<Read>,
    #[serde(default)]
    hits: Vec<Rule>,
    #[serde(default)]
    unknown: Vec<Rule>,
    #[serde(default)]
    misses: Vec<Rule>,
    #[serde(default)]
    disabled: Vec<Rule>,
    #[serde(default)]
    outcomes: Vec<RequestedOutcome>,
    #[serde(default)]
    models: Vec<ModelContributions>,
    #[serde(default)]
    observed: Vec<ReportedOutcome>,
    double_of: Option<String>,
}

#[derive(Deserialize)]
struct Decision {
    decision_id: String,
    flow: String,
    revision: u64,
    as_of: String,
    outcome: String,
    shadow_outcome: Option<String>,
    #[serde(default)]
    imported: bool,
    risk: Option<Risk>,
    classification: Option<Classification>,
    #[serde(default)]
    abstained: Vec<String>,
    #[serde(default)]
    degraded: Vec<String>,
    #[serde(default)]
    reasons: Vec<Reason>,
    #[serde(default)]
    principal_reasons: Vec<PrincipalReason>,
    #[serde(default)]
    exposures: Vec<ExperimentArm>,
}

#[derive(Default, Deserialize)]
struct Risk {
    score: Option<i32>,
    level: Option<String>,
}

#[derive(Deserialize)]
struct Classification {
    label: String,
    confidence: Json,
    levels: Option<Vec<LevelCode>>,
    accuracy: Option<verdict_decisions::accuracy::AccuracyReport>,
    source: Option<String>,
}

#[derive(Deserialize)]
struct Reason {
    code: String,
    source: Option<String>,
    points: Option<i32>,
    outcome: Option<String>,
    evidence: Option<Evidence>,
}

#[derive(Deserialize)]
struct RequestedOutcome {
    source: String,
    outcome: String,
    #[serde(default)]
    suppressed: bool,
}

#[derive(Deserialize)]
struct Stage {
    stage: String,
    status: String,
    detail: String,
}

#[derive(Deserialize)]
struct Points {
    base: i32,
    parts: Vec<PointsPart>,
}

#[derive(Deserialize)]
struct PointsPart {
    source: String,
    points: Option<i32>,
    floor: Option<i32>,
    cap: Option<i32>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Rule {
    id: String,
    snoozed_by: Vec<String>,
    reads: Vec<Read>,
    failing: Option<Clause>,
    causes: Vec<Clause>,
    evidence: Vec<Evidence>,
}

/// A value that a rule or a model read.
#[derive(Deserialize)]
struct Read {
    name: String,
    value: Json,
}

/// The text of a clause or of a cause.
#[derive(Deserialize)]
struct Clause {
    text: String,
}

/// Evidence with its members, and further evidence of the same rule.
#[derive(Deserialize)]
struct Evidence {
    #[serde(default)]
    also: Vec<Self>,
    #[serde(default)]
    hits: Vec<verdict_decisions::decision::NameHit>,
    #[serde(flatten)]
    members: Map<String, Json>,
}

/// Explains a decision.
pub fn explain(arguments: &ExplainArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let (id, code) = (&arguments.id, Code::DecisionNotFound);
    let mut by_id = None;
    if id.len() == DECISION_ID_CHARS && id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        match client.call(&decision_call(id)) {
            Ok(response) => return response.show(output, |explained| show(&explained, output)),
            Err(failure) => by_id = Some(failure),
        }
    }
    let filter = DecisionFilter {
        scope: Some(SearchScope::Cluster),
        flow: arguments.flow.clone(),
        request_id: Some(id.clone()),
        test: Some(true),
        ..DecisionFilter::default()
    };
    let parameters = SearchParameters { filter, ..SearchParameters::default() };
    let mut page = match decisions::find(client, parameters, MATCHES_SHOWN, output) {
        Ok(page) => page,
        Err(failure) => return Err(by_id.unwrap_or(failure)),
    };
    page.end.coverage.complete_since.take_if(|_| !page.decisions.is_empty());
    report_coverage(&page.end.coverage, output);
    match &page.decisions[..] {
        [] => Err(by_id.unwrap_or_else(|| {
            let (title, advice) = (code.title(), code.advice());
            Failure::new(format!(
                "{code} {title}: there is no decision or request {id:?}. {advice}"
            ))
        })),
        [found] => {
            let response = client.call(&decision_call(&found.decision_id))?;
            response.show(output, |explained| show(&explained, output))
        }
        several => {
            decisions::show(&page, false, output);
            let ids: Vec<&str> = several.iter().map(|found| found.decision_id.as_str()).collect();
            Err(Failure::new(format!(
                "several decisions have the request_id {id:?}: add --flow, or name one of {}",
                ids.join(", ")
            )))
        }
    }
}

/// Shows a decision that another response has.
pub(crate) fn show_decision(decision: &verdict_api::ExplainedDecision, output: &Output) {
    match crate::client::read_part(&serde_json::json!(decision)) {
        Ok(explained) => show(&explained, output),
        Err(reason) => output.warn(format!("the decision cannot be shown: {reason}")),
    }
}

fn show(explained: &Explained, output: &Output) {
    let Decision { decision_id, flow, revision, as_of, outcome, .. } = &explained.decision;
    output.line(format!(
        "{} {decision_id} at revision {revision} as of {as_of}",
        output.styled(HEAD, flow),
    ));
    let style = match outcome.as_str() {
        "approve" => GOOD,
        "challenge" | "review" => WARN,
        _ => BAD,
    };
    let risk = explained.decision.risk.as_ref();
    output.line(format!(
        "outcome {}  risk {} ({})",
        output.styled(style, outcome),
        as_text(&risk.and_then(|risk| risk.score)),
        as_text(&risk.and_then(|risk| risk.level.as_ref())),
    ));
    if let Some(live) = &explained.decision.shadow_outcome {
        let cause = if explained.decision.imported { "imported" } else { "shadow mode" };
        let cause = output.styled(WARN, cause);
        output.line(format!("{cause}: live, the outcome would have been {live}"));
    }
    if let Some(Classification { label, confidence, levels, accuracy, source }) =
        &explained.decision.classification
    {
        let (confidence, source) = (as_text(confidence), as_text(source));
        output.line(format!("class {label} ({confidence}) by {source}"));
        if let Some(report) = accuracy.as_ref().filter(|report| !report.answered) {
            let list = report.short_list.join(", ");
            output.line(format!("  no answer at accuracy {}; short list: {list}", report.target));
        }
        for LevelCode { level, label, confidence } in levels.iter().flatten() {
            output.line(format!("  {level} {label} ({confidence})"));
        }
    }
    for ExperimentArm { key, arm } in &explained.decision.exposures {
        output.line(format!("arm {arm} of {key}"));
    }
    let Decision { abstained, degraded, .. } = &explained.decision;
    for (title, names) in [("abstained", abstained), ("degraded", degraded)] {
        if !names.is_empty() {
            output.line(format!("{title} {}", output.styled(WARN, &names.join(", "))));
        }
    }
    show_principal_reasons(&explained.decision.principal_reasons, output);
    show_reasons(&explained.decision.reasons, output);
    show_computed(explained, output);
    show_points(explained, output);
    explained.hits.iter().for_each(|rule| show_rule(rule, output.styled(BAD, "hit"), output));
    for rule in &explained.unknown {
        show_rule(rule, output.styled(WARN, "unknown"), output);
    }
    show_overridden(explained, output);
    show_misses(&explained.misses, output);
    show_contributions(&explained.models, output);
    for ReportedOutcome { metric, value, at, .. } in &explained.observed {
        output.line(format!("later: {metric} = {} at {}", as_text(value), as_text(at)));
    }
    if let Some(first) = &explained.double_of {
        output
            .line(format!("{first} came first for this request: it counts, and has all outcomes"));
    }
}

/// Shows the windows and the features.
fn show_computed(explained: &Explained, output: &Output) {
    let features = explained.derived.iter().filter(|read| read.name.starts_with("features."));
    let row = |Read { name, value }: &Read| {
        vec![name.clone(), if value.is_null() { "unknown".to_owned() } else { as_text(value) }]
    };
    let rows: Vec<_> = explained.windows.iter().chain(features).map(row).collect();
    if !rows.is_empty() {
        output.table(&["window or feature", "value"], rows);
    }
}

/// Shows the evidence for each model's label.
fn show_contributions(models: &[ModelContributions], output: &Output) {
    for ModelContributions { model, label, contributions, unavailable, .. } in models {
        output.line(output.styled(HEAD, &format!("{model} says {}", as_text(label))));
        let rows = contributions.iter().map(|part| {
            let span = part.span.map(|[start, end]| format!("{start}..{end}"));
            vec![part.column.clone(), part.feature.clone(), as_text(&span), as_text(&part.value)]
        });
        if let Some(reason) = unavailable {
            output.print(output.styled(WARN, reason));
        }
        if !contributions.is_empty() {
            output.table(&["column", "feature", "characters", "speaks for it"], rows.collect());
        }
    }
}

fn show_principal_reasons(reasons: &[PrincipalReason], output: &Output) {
    let rows = reasons.iter().map(|PrincipalReason { code, text, source, weight }| {
        vec![code.to_string(), weight.to_string(), source.to_string(), as_text(text)]
    });
    if !reasons.is_empty() {
        output.table(&["principal reason", "points", "source", "text"], rows.collect());
    }
}

fn show_reasons(reasons: &[Reason], output: &Output) {
    let rows = reasons.iter().map(|reason| {
        vec![
            reason.code.clone(),
            as_text(&reason.source),
            as_text(&reason.points),
            as_text(&reason.outcome),
            reason.evidence.as_ref().map(evidence).unwrap_or_default(),
        ]
    });
    if !reasons.is_empty() {
        output.table(&["reason", "source", "points", "outcome", "evidence"], rows.collect());
    }
}

/// Formats a reason's evidence without empty parts. Duplicates are removed: a condition that uses
/// the same score twice lists it twice.
fn evidence(evidence: &Evidence) -> String {
    distinct(std::iter::once(evidence).chain(&evidence.also).map(piece)).join("; also ")
}

/// Removes duplicate texts and keeps the order.
fn distinct(texts: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut unique: Vec<String> = Vec::new();
    for text in texts {
        if !unique.contains(&text) {
            unique.push(text);
        }
    }
    unique
}

fn piece(evidence: &Evidence) -> String {
    let mut parts = Vec::new();
    for (key, value) in &evidence.members {
        match value {
            Json::Null => {}
            // The other members show the kind.
            _ if key == "kind" => {}
            _ if key == "explanation" && !evidence.hits.is_empty() => {}
            Json::Array(list) if list.is_empty() => {}
            Json::Object(values) => {
                parts.extend(
                    values.iter().map(|(name, value)| format!("{name}={}", as_text(value))),
                );
            }
            value => parts.push(format!("{key}={}", as_text(value))),
        }
    }
    parts.join(" ")
}

/// Returns a note for a snoozed rule, because such a hit has no effect on the decision.
fn snooze_note(rule: &Rule) -> String {
    if rule.snoozed_by.is_empty() {
        return String::new();
    }
    format!(" (without effect, snoozed by {})", rule.snoozed_by.join(", "))
}

fn show_points(explained: &Explained, output: &Output) {
    let stages = explained.stages.iter();
    let stages = stages.map(|it| vec![it.stage.clone(), it.status.clone(), it.detail.clone()]);
    output.table(&["stage", "status", "detail"], stages.collect());
    let Points { base, parts } = &explained.points;
    let rows = parts.iter().map(|part| {
        let PointsPart { source, points, floor, cap } = part;
        vec![source.clone(), as_text(points), as_text(floor), as_text(cap)]
    });
    if !parts.is_empty() {
        output.line(format!("score: base {base} and"));
        output.table(&["source", "points", "floor", "cap"], rows.collect());
    }
}

/// Shows a rule that hit, or whose condition is unknown.
fn show_rule(rule: &Rule, title: String, output: &Output) {
    let reads = rule.reads.iter().map(|read| format!("{}={}", read.name, as_text(&read.value)));
    let reads: Vec<String> = reads.collect();
    // Clauses can have the same cause.
    let causes = distinct(rule.causes.iter().map(|cause| cause.text.clone()));
    // The evidence in the decision is always redacted. This evidence is redacted only if the
    // caller's role requires it.
    let found = distinct(rule.evidence.iter().map(piece));
    let parts = [reads.join(", "), causes.join("; "), found.join("; ")];
    let parts: Vec<&str> =
        parts.iter().map(String::as_str).filter(|part| !part.is_empty()).collect();
    output.line(format!("{title} {}{}: {}", rule.id, snooze_note(rule), parts.join(" | ")));
    rule.evidence.iter().for_each(|it| crate::screening::show_hits(&it.hits, output));
}

/// Shows the outcomes that did not apply, and the rules that did not run.
fn show_overridden(explained: &Explained, output: &Output) {
    for RequestedOutcome { source, outcome, .. } in
        explained.outcomes.iter().filter(|asked| asked.suppressed)
    {
        let by = if source.starts_with("level:") { "the control group" } else { "an allow rule" };
        output.line(format!(
            "{} {source}: {by} overrides its {outcome}",
            output.styled(WARN, "overridden")
        ));
    }
    for rule in &explained.disabled {
        output.line(format!(
            "{} {}: its flag has switched it off",
            output.styled(WARN, "off"),
            rule.id
        ));
    }
}

fn show_misses(misses: &[Rule], output: &Output) {
    for rule in misses.iter().take(MISSES_SHOWN) {
        let clause = as_text(&rule.failing.as_ref().map(|clause| &clause.text));
        output.line(output.styled(FAINT, &format!("miss {}: {clause} is false", rule.id)));
    }
    if misses.len() > MISSES_SHOWN {
        let more = misses.len() - MISSES_SHOWN;
        output.line(output.styled(FAINT, &format!("and {more} misses more (--json shows all)")));
    }
}

fn decision_call(id: &str) -> RouteCall {
    GET_DECISION.call(&DecisionParameters { key: id.to_owned(), detail: None }).into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_snoozed_hit_names_its_snooze() {
        let mut rule = Rule { id: "large".to_owned(), ..Rule::default() };
        assert_eq!(snooze_note(&rule), "");
        rule.snoozed_by.push("snooze-1".to_owned());
        assert_eq!(snooze_note(&rule), " (without effect, snoozed by snooze-1)");
    }

    #[test]
    fn evidence_is_shown_without_duplicates() {
        let check = |json: Json, expected: &str| {
            let parsed: Evidence = serde_json::from_value(json).unwrap();
            assert_eq!(evidence(&parsed), expected);
        };
        let name =
            |entry: &str| json!({ "kind": "name", "field": "owner", "entry": entry, "also": [] });
        let mut first = name("Ada");
        first["also"] = json!([name("Ada"), name("Bo")]);
        check(first, "field=owner entry=Ada; also field=owner entry=Bo");
        // Records of older programs have no kind, and the members of all kinds.
        let older = json!({ "field": "owner", "entry": "Ada", "row": null, "also": [] });
        check(older, "field=owner entry=Ada");
        let values = json!({ "values": { "amount": "12.5", "mcc": null }, "also": [] });
        check(values, "amount=12.5 mcc=-");
    }
}
