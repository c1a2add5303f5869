//! The commands `check` and `test`, which work on a catalogue folder without a node.

mod coverage;
mod models;
mod new_cluster;
mod unused;
mod upgrade;

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value as Json, json};
use verdict_compiler::acceptance::{refuse_harms, refuse_unread_files};
use verdict_compiler::{
    CatalogueObjects, CheckReport, Compilation, ObjectFault, ObjectFinding,
    check_catalogue_with_models,
};
use verdict_config::catalogue::{CatalogueText, EXPORT_FILE, FOLDER_FILE, read_files};
use verdict_config::{Code, Fault, Faults};
use verdict_rules::RuleLimits;

use super::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};
use crate::accept::AcceptArgs;
use crate::catalogue_dir;
use crate::merge::DEFAULTS_VERSION;
use crate::objects::refuse_exported_defaults;
use crate::output::{BAD, GOOD, Output, WARN};
pub use models::FolderModels;

/// Arguments of `check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    #[command(flatten)]
    folder: FolderArgs,
    #[command(flatten)]
    node: unused::LiveArgs,
}

#[derive(Debug, Args)]
struct FolderArgs {
    /// Catalogue folder.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    accepted: AcceptArgs,
    /// Reason to accept the findings, as for `apply`.
    #[arg(long, value_name = "TEXT", requires = "accept")]
    why: Option<String>,
}

/// Arguments of `test`.
#[derive(Debug, Args)]
pub struct TestArgs {
    #[command(flatten)]
    folder: FolderArgs,
    /// List the rules, table rows, flag variants and model stages that no test reaches.
    #[arg(long)]
    coverage: bool,
}

/// The result of a folder's check.
struct CheckedFolder {
    text: CatalogueText,
    report: CheckReport,
    models: FolderModels,
    /// The faults for the findings that announce harm and are not accepted.
    harms: Faults,
    /// The objects that behave differently than under the folder's version.
    upgrade: Vec<ObjectFinding>,
}

/// Reads and compiles a folder, and runs the tests of its rules and flows.
fn check_folder(arguments: &FolderArgs, output: &Output) -> Result<CheckedFolder, Failure> {
    let files =
        catalogue_dir::read_dir(&arguments.dir).map_err(|error| Failure::new(error.to_string()))?;
    let text = read_files(&files).map_err(Failure::Faults)?;
    let settings = crate::merge::FolderSettings::read(&files)?;
    let why = settings.add_accepted(arguments.why.as_deref().unwrap_or_default());
    let why = arguments.accepted.add_to(&why);
    let export_note = files.get(EXPORT_FILE).map(Vec::as_slice);
    let exported_defaults = refuse_exported_defaults(&text, export_note, &why, |_| true);
    let models = FolderModels::new(files);
    let bar = output.progress(0, "compiling");
    let mut objects = CatalogueObjects::from(&text);
    // The check has no clock; flags expire relative to this time.
    objects.at_ms = verdict_supervision::clock::now().0;
    let Compilation { state, mut report } =
        check_catalogue_with_models(&objects, None, RuleLimits::default(), &models);
    report.findings.extend(models.find_outdated());
    bar.finish_and_clear();

    for tests in report.flow_tests.iter().filter(|tests| tests.ignore_accuracy) {
        output.warn(format!(
            "the tests of the flow {} ignore `classify.accuracy`. A node also abstains below its \
             threshold, which `verdict cases report` shows",
            tests.flow
        ));
    }

    let mut harms = refuse_unread_files(&text.remarks, &why);
    harms.extend(exported_defaults);
    harms.extend(located_faults(&text, &refuse_harms(&report.findings, &why)));

    let upgrade =
        if settings.is_current { Vec::new() } else { upgrade::list_changes(&text, state.as_ref()) };
    Ok(CheckedFolder { text, report, models, harms, upgrade })
}

fn located_faults(text: &CatalogueText, faults: &[ObjectFault]) -> Faults {
    faults.iter().map(|fault| text.locate(&fault.object, fault.fault.clone())).collect()
}

/// Converts a finding to a fault with its location in the files.
fn locate_finding(text: &CatalogueText, finding: &ObjectFinding) -> Fault {
    let fault = Fault::new(Code::InvalidValue, finding.path.as_str(), finding.message.as_str());
    text.locate(&finding.object, fault)
}

/// Returns a finding about a file without an object as JSON.
fn remark_json(remark: &Fault) -> Json {
    json!({
        "object": null, "kind": "file", "path": "", "message": remark.message,
        "file": remark.file, "line": remark.line, "column": remark.column,
    })
}

/// Returns a finding as JSON, with file, line and column if known.
fn finding_json(text: &CatalogueText, finding: &ObjectFinding) -> Json {
    let place = locate_finding(text, finding);
    json!({
        "object": finding.object, "kind": finding.kind, "path": finding.path,
        "message": finding.message, "file": place.file, "line": place.line,
        "column": place.column,
    })
}

/// Checks a folder and reports every fault with file, line and column.
pub fn check(arguments: &CheckArgs, output: &Output) -> CommandResult {
    let CheckedFolder { text, mut report, models, harms, upgrade } =
        check_folder(&arguments.folder, output)?;
    let watched_since = unused::add_findings(&arguments.node, &text, &mut report.findings, output)?;
    let mut faults = located_faults(&text, &report.blocking());
    if faults.is_empty() {
        faults = located_faults(&text, &models.find_unloadable(&text));
        faults.extend(new_cluster::find_faults(&text)?);
    }
    faults.extend(harms);
    if output.is_json() {
        let of_files = text.remarks.iter().map(remark_json);
        let findings: Vec<Json> = of_files
            .chain(report.findings.iter().map(|finding| finding_json(&text, finding)))
            .collect();
        let upgrade: Vec<Json> = upgrade.iter().map(|note| finding_json(&text, note)).collect();
        output.json(&json!({
            "objects": report.objects, "rules": report.rules, "faults": faults,
            "findings": findings, "upgrade": upgrade, "watched_since": watched_since,
            "tests": { "run": report.tests_run(), "failed": report.tests_failed() },
        }));
        return Ok(if faults.is_empty() { EXIT_OK } else { EXIT_FAULTS });
    }
    for remark in &text.remarks {
        output.print(format!("{} {remark}", output.styled(WARN, "file")));
    }
    for finding in report.findings.iter().chain(&upgrade) {
        let place = locate_finding(&text, finding);
        let file = place.file.unwrap_or_else(|| finding.object.to_string());
        let (line, column) = (place.line.unwrap_or(1), place.column.unwrap_or(1));
        let kind = output.styled(WARN, &finding.kind);
        output.print(format!("{file}:{line}:{column}: {kind} {}", finding.message));
    }
    if !upgrade.is_empty() {
        output.print(format!(
            "The lines with `upgrade` matter only if an older release has served this folder. For a \
             new or upgraded cluster, `version: {DEFAULTS_VERSION}` in {FOLDER_FILE} ends them."
        ));
    }
    if !faults.is_empty() {
        return Err(Failure::Faults(faults));
    }
    output.print(format!(
        "{}: objects {}, rules {}, tests passed {}, findings {}.",
        output.styled(GOOD, "No faults"),
        report.objects,
        report.rules,
        report.tests_run(),
        report.findings.len() + text.remarks.len(),
    ));
    Ok(EXIT_OK)
}

/// Runs the tests of rules and flows.
pub fn test(arguments: &TestArgs, output: &Output) -> CommandResult {
    let CheckedFolder { text, report, harms, .. } = check_folder(&arguments.folder, output)?;
    let mut faults = located_faults(&text, &report.faults);
    faults.extend(harms);
    if text.objects.is_empty() {
        let folder = arguments.folder.dir.display();
        let message = format!("{folder} has no object to test: name the catalogue folder");
        faults.push(Fault::new(Code::MissingKey, "", message));
    }

    let never_hit = report.never_hit();
    let (run, failed) = (report.tests_run(), report.tests_failed());
    let covered = report.rules.saturating_sub(never_hit.len());
    if output.is_json() {
        let mut report_json = json!({
            "run": run, "passed": run - failed, "failed": failed,
            "rules": report.rules, "rules_hit": covered, "never_hit": never_hit,
            "rule_sets": report.tests, "flows": report.flow_tests,
            "faults": faults,
        });
        if arguments.coverage {
            report_json["unreached"] = coverage::unreached_json(&report);
        }
        output.json(&report_json);
    } else {
        print_tests(&text, &report, output);
        // After a fault, flow tests do not run, so their coverage is unknown.
        if arguments.coverage && report.faults.is_empty() {
            coverage::print_unreached(&report, output);
        }
    }
    if !faults.is_empty() {
        return Err(Failure::Faults(faults));
    }
    Ok(if failed == 0 { EXIT_OK } else { EXIT_FAULTS })
}

fn print_tests(text: &CatalogueText, report: &CheckReport, output: &Output) {
    let failures: Vec<ObjectFault> = report
        .blocking()
        .into_iter()
        .filter(|fault| matches!(fault.fault.code, Code::RuleTestFailed | Code::FlowTestFailed))
        .collect();
    output.faults(&located_faults(text, &failures));
    let mut rows = Vec::new();
    for tests in &report.tests {
        let passed = tests.report.passed();
        let failed = tests.report.results.len() - passed;
        let hit = tests.report.rules.saturating_sub(tests.report.never_hit.len());
        rows.push(vec![
            tests.rule_set.clone(),
            passed.to_string(),
            if failed == 0 { "0".to_owned() } else { output.styled(BAD, &failed.to_string()) },
            format!("{hit} of {}", tests.report.rules),
        ]);
    }
    if rows.is_empty() && report.flow_tests.is_empty() {
        if report.faults.is_empty() && !text.objects.is_empty() {
            output.print("There are no rules here.");
        }
        return;
    }
    output.table(&["rule set", "passed", "failed", "rules hit"], rows);
    print_flow_tests(report, output);
    let never_hit = report.never_hit();
    if !never_hit.is_empty() {
        output.print(format!("{} {}", output.styled(WARN, "No test hits"), never_hit.join(", ")));
    }
    let (run, failed) = (report.tests_run(), report.tests_failed());
    let style = if failed == 0 { GOOD } else { BAD };
    let text = format!("{} of {run} tests passed", run - failed);
    output.print(output.styled(style, &text));
}

fn print_flow_tests(report: &CheckReport, output: &Output) {
    let rows: Vec<Vec<String>> = report
        .flow_tests
        .iter()
        .filter(|tests| !tests.report.results.is_empty())
        .map(|tests| {
            let passed = tests.report.passed();
            let failed = tests.report.results.len() - passed;
            let style = |count: usize| output.styled(BAD, &count.to_string());
            let failed = if failed == 0 { "0".to_owned() } else { style(failed) };
            vec![tests.flow.clone(), passed.to_string(), failed]
        })
        .collect();
    if !rows.is_empty() {
        output.table(&["flow", "passed", "failed"], rows);
    }
}
