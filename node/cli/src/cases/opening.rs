//! The command `cases open`.

use clap::Args;
use verdict_api::{
    BacktestRequest, OPEN_CASES, OpenCases, OpenedCases, QueueParameters, SearchParameters,
};

use super::QueueName;
use crate::backtest::records::{read_rows, run_job};
use crate::client::{HttpClient, call_route};
use crate::decisions::filters::{FilterArgs, report_coverage};
use crate::output::Output;
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, decisions};

pub(super) const HELP: &str = "It ends with status 3 if decisions are missing.

Examples:
  verdict cases open payments --flow payment --field device_id=dev-4
  verdict cases open payments --flow payment --recall 42";

const IDS_MAX: usize = 1_000;

/// Arguments of `cases open`.
#[derive(Debug, Args)]
pub(super) struct OpenArgs {
    #[command(flatten)]
    name: QueueName,
    #[command(flatten)]
    filters: FilterArgs,
    /// In place of a search: the decisions of --flow that this revision altered.
    #[arg(long, value_name = "REVISION", requires = "flow")]
    recall: Option<u64>,
    /// Open nothing if more decisions match.
    #[arg(long, value_name = "COUNT", default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    limit: u64,
}

/// Returns the ids of the decisions, and whether every node has responded.
fn find(
    arguments: &OpenArgs,
    client: &mut HttpClient,
    output: &Output,
) -> Result<(Vec<String>, bool), Failure> {
    let filter = arguments.filters.to_filter(true)?;
    if arguments.recall.is_none() {
        let parameters = SearchParameters { filter, ..SearchParameters::default() };
        let page = decisions::find(client, parameters, arguments.limit + 1, output)?;
        let is_whole = report_coverage(&page.end.coverage, output);
        return Ok((page.decisions.into_iter().map(|it| it.decision_id).collect(), is_whole));
    }
    if !arguments.filters.is_flow_and_period() {
        return Err(Failure::new(
            "--recall takes no other filter than --flow, --since and --until",
        ));
    }
    let (flow, since, until, recall) = (filter.flow, filter.since, filter.until, arguments.recall);
    let job = run_job(
        client,
        &BacktestRequest { flow, since, until, recall, ..Default::default() },
        output,
    )?;
    job.recall.iter().flat_map(|recall| &recall.notes).for_each(|note| output.note(note));
    let mut ids = Vec::new();
    read_rows(client, &job, |page| {
        ids.extend(
            page.rows.iter().filter_map(|row| Some(row.get("decision_id")?.as_str()?.to_owned())),
        );
        Ok(())
    })?;
    Ok((ids, true))
}

pub(super) fn run(arguments: &OpenArgs, client: &mut HttpClient, output: &Output) -> CommandResult {
    let ((ids, is_whole), limit) = (find(arguments, client, output)?, arguments.limit);
    if ids.len() as u64 > limit {
        return Err(Failure::new(format!(
            "more than {limit} decisions match: narrow the search, or raise --limit"
        )));
    }
    let (mut all, bar) = (OpenedCases::default(), output.progress(ids.len() as u64, "opening"));
    for part in ids.chunks(IDS_MAX) {
        let call = OPEN_CASES.call(&QueueParameters { key: arguments.name.queue.clone() });
        let opened =
            call_route(client, call.body(&OpenCases { decision_ids: part.to_vec() }))?.read()?;
        all.cases.extend(opened.cases);
        all.known.extend(opened.known);
        all.not_found.extend(opened.not_found);
        bar.inc(part.len() as u64);
    }
    bar.finish_and_clear();
    all.cases.sort_unstable();
    all.cases.dedup();
    if output.is_json() {
        output.json(&all);
    }
    let counts = [ids.len(), all.cases.len(), all.known.len(), all.not_found.len()];
    let head = ["decisions", "cases opened or joined", "in a case already", "erased or absent"];
    output.table(&head, vec![counts.map(|count| count.to_string()).into()]);
    Ok(if is_whole && all.not_found.is_empty() { EXIT_OK } else { EXIT_FAULTS })
}
