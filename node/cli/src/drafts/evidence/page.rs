//! Evidence in words, for the terminal and for the page.

use maud::html;
use verdict_html::{page, section, table};

use super::chain::{Report, Step};

pub(super) const STEP_COLUMNS: [&str; 5] = ["revision", "time", "stage", "by", "why"];

pub(super) fn cells(Step { revision, at, stage, author, why }: &Step) -> [String; 5] {
    [revision.to_string(), at.clone(), (*stage).to_owned(), author.clone(), why.clone()]
}

pub(super) fn facts(report: &Report) -> Vec<(&'static str, String)> {
    let Some(draft) = &report.draft else {
        return vec![("Draft", "none, so the change has no backtest and no approval".to_owned())];
    };
    let mut facts = vec![
        ("Authors", draft.authors.join(", ")),
        ("Content", draft.content.clone()),
        ("Tests that passed", draft.tests_passed.to_string()),
        ("Backtest", crate::drafts::describe_backtest(draft.backtest.as_ref())),
    ];
    facts.extend(
        draft.comments.iter().map(|it| ("Comment", format!("{} at {}: {}", it.by, it.at, it.text))),
    );
    facts.extend(
        draft
            .approvals
            .iter()
            .map(|it| ("Approved by", format!("{} as {} at {}", it.by, it.role, it.at))),
    );
    facts.extend(draft.approvals.is_empty().then(|| ("Approved by", "nobody".to_owned())));
    facts
        .extend(draft.published.iter().filter_map(|it| Some(("Emergency", it.emergency.clone()?))));
    facts
}

pub(super) fn anchor(Report { position, head, .. }: &Report) -> String {
    format!(
        "It is the cluster's own if entry {position} of the cluster's audit has the hash {head}."
    )
}

pub(super) fn write(report: &Report) -> String {
    let steps =
        table(STEP_COLUMNS, report.steps.iter().map(|step| verdict_html::cells(cells(step))));
    let facts = html! { table { @for (name, value) in facts(report) { tr { th { (name) } td { (value) } } } } };
    let body = html! {
        (section("Who decided what", steps, &[anchor(report)], true))
        (section("The draft", facts, &["This page is for reading: `verdict admin evidence --verify` checks the file beside it."], true))
        @for change in report.draft.iter().flat_map(|draft| &draft.changes).filter(|it| it.kind.as_str() != "source") {
            @let value = serde_json::to_string_pretty(&change.body).unwrap_or_default();
            @let lines = html! { @for line in value.lines() { code { (line) } } };
            @let hints = change.body.is_null().then_some("The draft deletes it.");
            (section(&format!("{}/{}", change.kind, change.name), lines, hints.as_slice(), true))
        }
    };
    let style = "td,th{text-align:left;white-space:normal;overflow-wrap:anywhere}code{display:block;white-space:pre-wrap}";
    page(&format!("Evidence of revision {}", report.revision), style, body)
}
