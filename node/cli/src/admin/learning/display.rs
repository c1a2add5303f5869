//! Jobs and their reports as text and tables.

use verdict_api::{JobList, JobReport};
use verdict_config::definition::{JobPhase, LearningReport, SetManifest};

use crate::output::{BAD, FAINT, GOOD, HEAD, Output, WARN, as_text};

/// Returns whether a job has stopped without success.
pub const fn is_bad(phase: JobPhase) -> bool {
    use JobPhase::{Cancelled, Failed, Held, Rejected, RolledBack};
    matches!(phase, Held | Rejected | RolledBack | Cancelled | Failed)
}

pub fn styled_phase(phase: JobPhase, output: &Output) -> String {
    let style = match phase {
        JobPhase::Promoted | JobPhase::Rebuilt => GOOD,
        _ if is_bad(phase) => BAD,
        _ => WARN,
    };
    output.styled(style, &phase.to_string())
}

/// Shows the models and their jobs.
pub fn show_list(list: &JobList, output: &Output) {
    if list.models.is_empty() {
        output.print("No model learns. `verdict train --learning` writes a learning object.");
    }
    for model in &list.models {
        let ([jobs, jobs_max], [promotions, promotions_max]) =
            (model.jobs_today, model.promotions_today);
        output.print(format!(
            "{}@{} learns from {}. Today: {jobs} of {jobs_max} jobs, {promotions} of {promotions_max} promotions.",
            output.styled(HEAD, &model.model),
            model.version,
            model.flow
        ));
        model.notes.iter().for_each(|note| output.warn(note));
    }
    let rows = list.jobs.iter().map(|job| {
        let node = job.node.map(|node| node.to_string()).unwrap_or_default();
        let phase = styled_phase(job.phase, output);
        vec![job.id.clone(), phase, job.started_at.to_string(), node, job.reason.clone()]
    });
    if !list.jobs.is_empty() {
        output.table(&["job", "phase", "start", "node", "reason"], rows.collect());
    }
}

/// Shows one job.
pub fn show_job(report: &JobReport, output: &Output) {
    let JobReport { summary, progress, job } = report;
    let phase = styled_phase(summary.phase, output);
    output.print(format!("{} {phase}: {}", output.styled(HEAD, &summary.id), summary.reason));
    output.print(format!("Started by {} at {}: {}", job.started_by, job.as_of, job.cause));
    if let Some(node) = summary.node {
        let state = match progress {
            Some(it) if it.total > 0 => format!(": {}, {} of {}", it.stage, it.done, it.total),
            Some(it) => format!(": {}", it.stage),
            None if summary.phase == JobPhase::Running => ": it reports no progress".to_owned(),
            None => String::new(),
        };
        output.print(format!("Node {node}, attempt {}{state}", job.attempt));
    }
    for (verb, key) in [("Released", &job.released_by), ("Approved", &job.approved_by)] {
        key.iter().for_each(|key| output.print(format!("{verb} by {key}.")));
    }
    if let Some(result) = &job.result {
        output.print(format!("Method {}, seed {}.", as_text(&result.method), job.seed));
        output.print(format!("Set: {}.", describe_set(&result.manifest)));
        show_report(&result.report, output);
    }
    for line in progress.as_ref().map_or(&job.log, |progress| &progress.log) {
        output.print(output.styled(FAINT, line));
    }
    let id = &summary.id;
    match summary.phase {
        JobPhase::Held if job.bad_data().is_some() => {
            output.print("Next: repair the data. The job checks it again by itself.");
        }
        JobPhase::Held => output.print(format!(
            "Next: `verdict admin learning quarantine` for wrong labels, then `release {id}` or `cancel {id}`."
        )),
        JobPhase::AwaitingApproval => output.print(format!("Next: `verdict admin learning approve {id}`.")),
        JobPhase::RollingOut => output.print(format!("Next: `verdict admin rollout show {id}`.")),
        _ => {}
    }
}

/// Describes a set in one line.
pub fn describe_set(manifest: &SetManifest) -> String {
    let list = |counts: &mut dyn Iterator<Item = (&String, &u64)>| {
        counts.map(|(name, count)| format!("{count} {name}")).collect::<Vec<_>>().join(", ")
    };
    let SetManifest { query, content_hash, rows, labels, left_out, .. } = manifest;
    let (flow, as_of, labels) = (&query.flow, query.as_of, list(&mut labels.iter()));
    let mut text = format!("{content_hash:.12}, {rows} rows of {flow} as of {as_of} ({labels})");
    if !left_out.is_empty() {
        text.push_str(&format!("; left out: {}", list(&mut left_out.iter())));
    }
    for warning in &manifest.warnings {
        text.push_str(&format!(". {warning}"));
    }
    text
}

/// Shows the checks, the gates and the notes.
pub fn show_report(report: &LearningReport, output: &Output) {
    let rows = report.checks.iter().chain(&report.gates).map(|gate| {
        let (style, word) = if gate.passed { (GOOD, "passed") } else { (BAD, "failed") };
        vec![gate.name.clone(), output.styled(style, word), gate.detail.clone()]
    });
    let rows: Vec<_> = rows.collect();
    if !rows.is_empty() {
        output.table(&["test", "result", "detail"], rows);
    }
    report.notes.iter().for_each(|note| output.print(format!("Note: {note}")));
}
