//! Cases and queues as tables.

use verdict_api::{Backlog, Case, CaseContext, QueueReport, ReviewerReport};
use verdict_supervision::clock;

use crate::explanation;
use crate::output::{HEAD, Output, as_text};

pub(super) fn backlogs(queues: &[Backlog], output: &Output) {
    if queues.is_empty() {
        return output.print("No case waits, and no queue is defined.");
    }
    let row = |it: &Backlog| {
        let [open, leased, overdue] =
            [it.open, it.leased, it.overdue].map(|count| count.to_string());
        let share = format!("{} %", it.share_used_percent);
        vec![it.definition.queue.clone(), open, leased, overdue, as_text(&it.first_due_at), share]
    };
    output.table(
        &["queue", "open", "taken", "overdue", "first due", "share used"],
        queues.iter().map(row).collect(),
    );
}

pub(super) fn report(report: QueueReport, output: &Output) {
    let QueueReport {
        backlog,
        resolved,
        late,
        waited_ms,
        handled_ms,
        reviewers,
        silent,
        skipped,
        accuracy,
    } = report;
    if !skipped.is_empty() {
        let queue = &backlog.definition.queue;
        output.warn(format!(
            "decisions lack their cases: run `verdict cases open {queue} --skipped`"
        ));
    }
    backlogs(&[backlog], output);
    output.print(format!("\nResolved: {resolved}. Of these, late: {late}."));
    for (what, times) in
        [("From opening to resolution", waited_ms), ("From lease to review", handled_ms)]
    {
        if let Some([median, high]) = times.map(|it| it.map(|ms| ms as f64 / 60_000.0)) {
            output.print(format!(
                "{what}: {median:.1} minutes at the median, {high:.1} at the 90th percentile."
            ));
        }
    }
    let share = |[equal, all]: [u64; 2]| {
        if all == 0 { "-".to_owned() } else { format!("{equal} of {all}") }
    };
    let row = |it: ReviewerReport| {
        vec![it.reviewer, it.reviews.to_string(), share(it.with_others), share(it.with_outcomes)]
    };
    if !reviewers.is_empty() {
        let head = ["reviewer", "reviews", "agrees with others", "agrees with outcomes"];
        output.table(&head, reviewers.into_iter().map(row).collect());
    }
    for flow in &accuracy {
        super::accuracy::print(flow, output);
    }
    silent.iter().for_each(|node| output.warn(format!("the outcomes of node {node} are missing")));
}

pub(super) fn cases(cases: &[Case], output: &Output) {
    if cases.is_empty() {
        return output.print("No case matches.");
    }
    let row = |it: &Case| {
        let holder = it
            .lease
            .as_ref()
            .filter(|lease| clock::now() < lease.until)
            .map(|lease| &lease.reviewer);
        let reviews = it
            .reviews
            .iter()
            .map(|review| format!("{} by {}", review.reason, review.lease.reviewer));
        let [id, decisions, loss] =
            [it.id, it.decisions.len() as u64, it.expected_loss].map(|it| it.to_string());
        let reviews = reviews.collect::<Vec<_>>().join(", ");
        vec![
            id,
            it.queue.clone(),
            as_text(&it.state),
            decisions,
            loss,
            it.due_at.to_string(),
            as_text(&holder),
            reviews,
        ]
    };
    let head =
        ["case", "queue", "state", "decisions", "expected loss", "due", "taken by", "reviews"];
    output.table(&head, cases.iter().map(row).collect());
}

pub(super) fn context(context: &CaseContext, output: &Output) {
    let CaseContext { case, queue, decision, hits, history, notes, similar, missing, .. } = context;
    let heading = |text| output.print(format!("\n{}", output.styled(HEAD, text)));
    cases(std::slice::from_ref(case), output);
    if let Some(cause) = &case.cause {
        output.print(format!("\n{cause}"));
    }
    if let Some(decision) = decision {
        heading("Decision");
        explanation::show_decision(decision, output);
    }
    if !hits.is_empty() {
        heading("Hits on file");
        crate::screening::file::show_file_hits(hits, output);
    }
    if !context.open_hits.is_empty() {
        heading("Open hits");
        output.print(
            "A reason with a positive label confirms them. To accept the case, dismiss each:",
        );
        for hit in &context.open_hits {
            output.print(format!("  --dismiss {}", hit.to_choice()));
        }
    }
    if let Some(history) = history {
        heading("The unit's history");
        let row = |it: &verdict_api::UnitDecision| {
            vec![it.at.to_string(), as_text(&it.outcome), as_text(&it.input)]
        };
        output.table(&["time", "outcome", "input"], history.decisions.iter().map(row).collect());
    }
    if !notes.is_empty() {
        heading("Notes");
        notes
            .iter()
            .for_each(|note| output.line(format!("{} {}: {}", note.at, note.by, note.text)));
    }
    if !similar.is_empty() {
        heading("Similar cases");
        cases(similar, output);
    }
    missing.iter().for_each(|what| output.warn(format!("missing: {what}")));
    let reasons: Vec<&str> = queue.reasons.keys().map(String::as_str).collect();
    if case.sequence.is_none() {
        let code = if case.sampled { " --code CODE" } else { "" };
        output.print(format!(
            "\nResolve it with: verdict cases resolve {} {}{code}",
            case.id,
            reasons.join("|")
        ));
    }
}
