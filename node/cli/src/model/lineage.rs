//! The commands `verdict model lineage` and `verdict model validate`.

use clap::{ArgGroup, Args};
use verdict_admin::LearningRequest;
use verdict_api::{
    GET_LINEAGE, LineageParameters, UNIT_LINEAGE, UnitLineageParameters, ValidationRequest,
    VersionOrigin,
};
use verdict_config::TimestampMs;

use crate::CommandResult;
use crate::admin::changes::{self, WriteArgs};
use crate::admin::learning::{describe_set, show_report};
use crate::client::{Client, call_route};
use crate::output::{BAD, FAINT, HEAD, Output};

pub const HELP: &str = "Examples:
  verdict model lineage risk@3 --report
  verdict model lineage --unit card-17";

/// Arguments of `model lineage`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("subject").required(true).args(["model", "unit"])))]
pub struct LineageArgs {
    /// A model or an alias, optionally with a version.
    #[arg(value_name = "NAME[@VERSION]")]
    model: Option<String>,
    /// List the versions that were trained on data of this customer or card (unit).
    #[arg(long, value_name = "KEY")]
    unit: Option<String>,
    /// Also show the checks and gates of the first version.
    #[arg(long)]
    report: bool,
}

/// Arguments of `model validate`.
#[derive(Debug, Args)]
pub struct ValidateArgs {
    /// A model or an alias, optionally with a version.
    #[arg(value_name = "NAME[@VERSION]")]
    model: String,
    /// The time from which the validation is overdue: a date in UTC, or RFC 3339.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: TimestampMs,
    /// A finding; repeat the option for several.
    #[arg(long = "finding", value_name = "TEXT")]
    findings: Vec<String>,
    #[command(flatten)]
    write: WriteArgs,
}

fn parse_time(text: &str) -> Result<TimestampMs, String> {
    TimestampMs::parse(&format!("{text}T00:00:00Z")).or_else(|_| TimestampMs::parse(text))
}

/// Records a validation.
pub fn validate(
    arguments: &ValidateArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let ValidateArgs { model, until, findings, write } = arguments;
    let body = ValidationRequest {
        request_id: changes::request_id(),
        why: write.why.clone().unwrap_or_else(|| format!("verdict model validate {model}")),
        dry_run: write.dry_run,
        model: model.clone(),
        until: *until,
        findings: findings.clone(),
    };
    changes::show_applied(&client.call(&LearningRequest::Validate { body }.route())?, output)
}

/// Draws a version with its ancestors, or the versions of a unit.
pub fn lineage(arguments: &LineageArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let call = match &arguments.unit {
        Some(unit) => UNIT_LINEAGE.call(&UnitLineageParameters { unit: unit.clone() }),
        None => GET_LINEAGE
            .call(&LineageParameters { key: arguments.model.clone().unwrap_or_default() }),
    };
    call_route(client, call)?.show(output, |report| {
        if report.versions.is_empty() {
            output.print("No job has trained a version on this unit.");
        }
        for (position, version) in report.versions.iter().enumerate() {
            let next = report.versions.get(position + 1);
            let is_linked =
                next.is_some_and(|it| version.parent.as_ref() == Some(&it.content_hash));
            draw(version, if is_linked { '│' } else { ' ' }, output);
        }
        let first = report.versions.first().and_then(|version| version.report.as_ref());
        first.filter(|_| arguments.report).iter().for_each(|it| show_report(it, output));
        report.notes.iter().for_each(|note| output.warn(note));
    })
}

fn draw(version: &VersionOrigin, edge: char, output: &Output) {
    let title = match (&version.name, &version.version) {
        (Some(name), Some(number)) => format!("{name}@{number}"),
        _ => "a version that the catalogue does not have".to_owned(),
    };
    let phase = version.phase.map(|phase| format!("  {phase}")).unwrap_or_default();
    output.print(format!("● {}  {:.12}{phase}", output.styled(HEAD, &title), version.content_hash));
    for (name, text) in facts(version, output) {
        let name = output.styled(FAINT, &format!("{name:<11}"));
        text.iter().for_each(|text| output.print(format!("{edge}   {name}{text}")));
    }
    output.print(edge.to_string().trim_end());
}

fn facts(version: &VersionOrigin, output: &Output) -> Vec<(&'static str, Option<String>)> {
    let method = [
        version.method.clone(),
        version.seed.map(|seed| format!("seed {seed}")),
        version.program.as_ref().map(|program| format!("program {program}")),
        version.job.as_ref().map(|job| format!("job {job}")),
    ];
    let method = method.into_iter().flatten().collect::<Vec<_>>().join(", ");
    let file =
        || version.data_hash.as_ref().map(|hash| format!("a file with the SHA-256 {hash:.12}"));
    let erased = format!("{} rows are gone, so no rebuild is possible", version.erased_rows);
    let tests = version
        .report
        .as_ref()
        .map(|it| format!("{} checks and {} gates", it.checks.len(), it.gates.len()));
    let validation = version.validation.as_ref().map_or("none".to_owned(), |it| {
        let state = if version.overdue { output.styled(BAD, ", overdue") } else { String::new() };
        format!("by {} at {}, until {}{state}", it.by, it.at, it.until)
    });
    let unit = version.unit_rows.map(|rows| {
        let effect = if version.retrain_on_erasure == Some(true) { "a" } else { "no" };
        let place =
            if rows == 0 { "in an ancestor".to_owned() } else { format!("in {rows} of the rows") };
        format!("{place}; the flow asks for {effect} retraining after an erasure")
    });
    let mut facts = vec![
        ("unit", unit),
        ("method", Some(method).filter(|text| !text.is_empty())),
        ("data", version.manifest.as_ref().map(describe_set).or_else(file)),
        ("erased", (version.erased_rows > 0).then(|| output.styled(BAD, &erased))),
        ("passed", tests),
        ("author", version.author.clone()),
        ("approver", version.approver.clone()),
        ("validation", Some(validation)),
    ];
    let findings = version.validation.iter().flat_map(|it| &it.findings);
    facts.extend(findings.map(|finding| ("finding", Some(finding.clone()))));
    facts
}
