//! The command `cases open`.

use clap::Args;
use verdict_api::{
    BacktestRequest, GET_QUEUE, OPEN_CASES, OpenCases, OpenedCases, QueueParameters,
    ReportParameters, SearchParameters,
};

use super::QueueName;
use crate::backtest::records::{read_rows, run_job};
use crate::client::{HttpClient, call_route};
use crate::decisions::filters::{FilterArgs, report_coverage};
use crate::output::Output;
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, decisions};

pub(super) const HELP: &str = "It ends with status 3 if decisions are missing.
With --unit, the unit also gets a case after a resolved one.

Examples:
  verdict cases open payments --flow payment --field device_id=dev-4
  verdict cases open payments --flow payment --recall 42
  verdict cases open payments --skipped";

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
    /// In place of a search: all decisions that the alert cases_skipped counts.
    #[arg(long, conflicts_with_all = ["recall", "limit"])]
    skipped: bool,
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

/// Opens cases for some decisions, and adds the result to `all`.
fn open(
    queue: &str,
    decision_ids: Vec<String>,
    all: &mut OpenedCases,
    client: &mut HttpClient,
) -> Result<(), Failure> {
    let call = OPEN_CASES.call(&QueueParameters { key: queue.to_owned() });
    let opened =
        call_route(client, call.body(&OpenCases { decision_ids, again: false }))?.read()?;
    all.cases.extend(opened.cases);
    all.known.extend(opened.known);
    all.not_found.extend(opened.not_found);
    Ok(())
}

/// Opens the cases of a queue's skipped decisions. Returns the number of these.
fn open_skipped(
    arguments: &OpenArgs,
    all: &mut OpenedCases,
    client: &mut HttpClient,
) -> Result<usize, Failure> {
    if arguments.filters != FilterArgs::default() {
        return Err(Failure::new("--skipped takes no filter"));
    }
    let (queue, mut count, mut previous) = (&arguments.name.queue, 0, Vec::<String>::new());
    // A period without resolutions spares the node their report.
    let since = Some(verdict_supervision::clock::now());
    let parameters = ReportParameters { key: queue.clone(), since, until: None };
    loop {
        let skipped = call_route(client, GET_QUEUE.call(&parameters))?.read()?.skipped;
        if skipped.is_empty() {
            return Ok(count);
        } else if skipped == previous {
            return Err(Failure::new("the decisions stay set aside: see the log of the leader"));
        }
        count += skipped.len();
        open(queue, skipped.clone(), all, client)?;
        previous = skipped;
    }
}

/// Opens the cases of a search or a recall. Returns the number of decisions, and whether that is all.
fn open_found(
    arguments: &OpenArgs,
    all: &mut OpenedCases,
    client: &mut HttpClient,
    output: &Output,
) -> Result<(usize, bool), Failure> {
    let ((ids, is_whole), limit) = (find(arguments, client, output)?, arguments.limit);
    if ids.len() as u64 > limit {
        return Err(Failure::new(format!(
            "more than {limit} decisions match: narrow the search, or raise --limit"
        )));
    }
    let bar = output.progress(ids.len() as u64, "opening");
    for part in ids.chunks(IDS_MAX) {
        open(&arguments.name.queue, part.to_vec(), all, client)?;
        bar.inc(part.len() as u64);
    }
    bar.finish_and_clear();

    if all.cases.is_empty() && arguments.filters.to_filter(true)?.unit.is_some() {
        open_again(&arguments.name.queue, all, client)?;
    }
    Ok((ids.len(), is_whole))
}

/// Gives a unit's newest decision another case, if its last one is resolved.
fn open_again(queue: &str, all: &mut OpenedCases, client: &mut HttpClient) -> Result<(), Failure> {
    // Ids sort by their time.
    let Some(newest) = all.known.iter().max().cloned() else { return Ok(()) };

    let request = OpenCases { decision_ids: vec![newest.clone()], again: true };
    let call = OPEN_CASES.call(&QueueParameters { key: queue.to_owned() });
    all.cases = call_route(client, call.body(&request))?.read()?.cases;
    if !all.cases.is_empty() {
        all.known.retain(|id| *id != newest);
    }
    Ok(())
}

pub(super) fn run(arguments: &OpenArgs, client: &mut HttpClient, output: &Output) -> CommandResult {
    let mut all = OpenedCases::default();
    let (count, is_whole) = match arguments.skipped {
        true => (open_skipped(arguments, &mut all, client)?, true),
        false => open_found(arguments, &mut all, client, output)?,
    };
    all.cases.sort_unstable();
    all.cases.dedup();
    if output.is_json() {
        output.json(&all);
    }
    let counts = [count, all.cases.len(), all.known.len(), all.not_found.len()];
    let head = ["decisions", "cases opened or joined", "in a case already", "erased or absent"];
    output.table(&head, vec![counts.map(|count| count.to_string()).into()]);
    Ok(if is_whole && all.not_found.is_empty() { EXIT_OK } else { EXIT_FAULTS })
}
