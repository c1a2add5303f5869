//! `backtest --blame` and `backtest --recall`.

use serde_json::{Map, Value as Json, json};
use verdict_api::BacktestRequest;
use verdict_config::ObjectKind;
use verdict_history::{PastRevision, Recall};

use super::{BacktestArgs, no_result, read_rows, run_job, write_rows};
use crate::Failure;
use crate::admin::changes;
use crate::client::HttpClient;
use crate::output::{Output, as_text};
use crate::tables::OutFile;

fn describe(revision: &PastRevision) -> String {
    let PastRevision { revision, at, author, why, objects } = revision;
    format!("Revision {revision} of {at} by {author}: {why}\nIt changed {}.", objects.join(", "))
}

/// Prints a text for people. It makes way for a file on the standard output.
fn show(text: &str, notes: &[String], arguments: &BacktestArgs, output: &Output) {
    if arguments.writes_to_stdout() {
        output.note(text);
    } else {
        output.print(text);
    }
    notes.iter().for_each(|note| output.note(note));
}

/// Finds and prints the revision from which a decision came out as it did.
pub(super) fn blame(
    client: &HttpClient,
    request: &BacktestRequest,
    arguments: &BacktestArgs,
    output: &Output,
) -> Result<(), Failure> {
    let job = run_job(client, request, output)?;
    let blame = job.blame.ok_or_else(no_result)?;
    let cause = blame.cause.as_ref();
    let members = [
        ("decision_id", json!(blame.decision_id)),
        ("flow", json!(job.flow)),
        ("decided_at_revision", json!(blame.decided_at_revision)),
        ("outcome", json!(blame.outcome)),
        ("outcome_before", json!(blame.outcome_before)),
        ("revision", json!(cause.map(|it| it.revision))),
        ("at", json!(cause.map(|it| it.at))),
        ("author", json!(cause.map(|it| &it.author))),
        ("why", json!(cause.map(|it| &it.why))),
    ];
    let row: Map<String, Json> =
        members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let mut file = None;
    write_rows(&mut file, row.keys().cloned().collect(), [row.clone()], arguments)?;
    file.map(OutFile::finish).transpose()?;
    if output.is_json() {
        let mut document = Json::Object(row);
        document["objects"] = json!(cause.map(|it| &it.objects));
        document["notes"] = json!(blame.notes);
        output.json(&document);
        return Ok(());
    }
    let origin = match (cause, blame.outcome_before) {
        (Some(cause), Some(before)) => {
            format!("{}\nBefore it, the outcome was {}.", describe(cause), before.as_str())
        }
        (Some(cause), None) => {
            format!("{}\nBefore it, the flow could not decide this request.", describe(cause))
        }
        (None, _) => "No revision that the history has brought this outcome.".to_owned(),
    };
    let (id, outcome) = (&blame.decision_id, blame.outcome.as_str());
    show(
        &format!("The decision {id} has the outcome {outcome}.\n{origin}"),
        &blame.notes,
        arguments,
        output,
    );
    Ok(())
}

/// Lists the decisions that a revision altered, of one flow or of each.
pub(super) fn recall(
    client: &mut HttpClient,
    request: &BacktestRequest,
    arguments: &BacktestArgs,
    output: &Output,
) -> Result<(), Failure> {
    let flows = match &request.flow {
        Some(flow) => vec![flow.clone()],
        None => changes::list(client, ObjectKind::Flow)?.iter().map(|it| it.name.clone()).collect(),
    };
    let (mut file, mut listed, mut all) = (None, Vec::new(), None::<Recall>);
    let (mut failures, mut columns) = (Vec::new(), Vec::new());
    for flow in flows {
        let request = BacktestRequest { flow: Some(flow.clone()), ..request.clone() };
        let job = match run_job(client, &request, output) {
            Ok(job) => job,
            Err(Failure::Failed(text)) => {
                failures.push((flow, text));
                continue;
            }
            Err(faults) => return Err(faults),
        };
        read_rows(client, &job, |page| {
            if arguments.out.is_none() {
                listed.extend(page.rows.iter().cloned());
            }
            columns.clone_from(&page.columns);
            write_rows(&mut file, page.columns, page.rows, arguments)
        })?;
        let found = job.recall.ok_or_else(no_result)?;
        all = Some(match all {
            Some(known) => merge(known, found),
            None => found,
        });
    }
    let Some(mut all) = all else {
        let first = failures.into_iter().next().map(|(_, text)| text);
        return Err(Failure::new(first.unwrap_or_else(|| "the cluster has no flow".to_owned())));
    };
    all.notes.extend(
        failures.into_iter().map(|(flow, text)| format!("The flow {flow} is missing: {text}")),
    );
    file.map(OutFile::finish).transpose()?;
    let Recall { cause, decisions, changed, amount, money, notes } = all;
    if output.is_json() {
        let mut document = json!(cause);
        (document["decisions"], document["changed"]) = (json!(decisions), json!(changed));
        (document["amount"], document["notes"]) = (json!(amount), json!(notes));
        document["money"] = json!(money);
        document["altered"] = json!(arguments.out.is_none().then_some(listed));
        output.json(&document);
        return Ok(());
    }
    if !listed.is_empty() {
        let rows = listed.iter().map(|row| row.values().map(as_text).collect()).collect();
        output.table(&columns.iter().map(String::as_str).collect::<Vec<_>>(), rows);
    }

    let sums: Vec<String> = money
        .iter()
        .map(|(currency, sum)| format!("{sum:.2} {currency}").trim_end().to_owned())
        .collect();
    let money = if sums.is_empty() {
        String::new()
    } else {
        format!(", with an amount of {}", sums.join(", "))
    };
    show(
        &format!("{}\nIt altered {changed} of {decisions} decisions{money}.", describe(&cause)),
        &notes,
        arguments,
        output,
    );
    Ok(())
}

fn merge(mut known: Recall, found: Recall) -> Recall {
    known.decisions += found.decisions;
    known.changed += found.changed;
    for (currency, sum) in found.money {
        *known.money.entry(currency).or_default() += sum;
    }
    known.amount = known.amount.or(found.amount).and(Recall::only_sum(&known.money));
    known.notes.extend(found.notes);
    known
}
