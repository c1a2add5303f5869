//! A backtest on the cluster's records: the draft as changes, the wait for the job, and its rows.

mod draft;
mod revisions;

use std::time::Duration;

use clap::Args;
use serde_json::{Map, Value as Json};
use verdict_api::{self as api, BacktestParameters, BacktestRequest, BacktestRowParameters};
use verdict_backoff::BackOff;
use verdict_config::TimestampMs;
use verdict_history::{BacktestJob, BacktestProgress, BacktestRows, BacktestState};

use super::{BacktestArgs, present};
use crate::client::{HttpClient, call_with_retries};
use crate::connect::Target;
use crate::output::Output;
use crate::tables::{Meter, OutFile};
use crate::{CommandResult, EXIT_OK, Failure};
use draft::Draft;

const HEADING: &str = "Records of a cluster";
/// The first interval between two requests for the job; it doubles.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// The arguments of `backtest` that only records have.
#[derive(Debug, Args)]
pub struct RecordsArgs {
    /// Find the revision, author and reason from which a decision came out as it did.
    #[arg(long, value_name = "DECISION", help_heading = HEADING)]
    #[arg(conflicts_with_all = ["recall", "data", "base", "html", "since", "until"])]
    blame: Option<String>,
    /// List every decision that a revision altered, with the money.
    #[arg(long, value_name = "REVISION", help_heading = HEADING)]
    #[arg(conflicts_with_all = ["data", "base", "html"])]
    recall: Option<u64>,
    #[command(flatten)]
    target: Target,
}

/// Runs a backtest, a blame or a recall on a node.
pub(super) fn run(arguments: &BacktestArgs, output: &Output) -> CommandResult {
    let (history, records) = (&arguments.history.more, &arguments.records);
    if history.id.is_some() || history.outcomes.is_some() || history.outcome.is_some() {
        return Err(Failure::new(
            "--id, --outcomes and --outcome describe a file: add --data, or leave them out",
        ));
    }
    let (since, until) = (
        read_time("--since", history.since.as_deref())?,
        read_time("--until", history.until.as_deref())?,
    );
    let (flow, options) = (arguments.flow.clone(), Some(arguments.options()));
    let request = BacktestRequest { flow, since, until, options, ..BacktestRequest::default() };
    if records.blame.is_none() && records.recall.is_none() {
        return compare(request, arguments, output).map(|()| EXIT_OK);
    }
    if arguments.catalogue.is_some() {
        output.note("--catalogue has no effect here: the cluster's history has the revisions.");
    }
    let request =
        BacktestRequest { blame: records.blame.clone(), recall: records.recall, ..request };
    let mut client = records.target.connect()?;
    if request.blame.is_some() {
        revisions::blame(&client, &request, arguments, output)?;
    } else {
        revisions::recall(&mut client, &request, arguments, output)?;
    }
    Ok(EXIT_OK)
}

fn read_time(option: &str, text: Option<&str>) -> Result<Option<TimestampMs>, Failure> {
    let time = text.map(|text| serde_json::from_value(text.into())).transpose();
    time.map_err(|error| Failure::new(format!("{option}: {error}")))
}

fn compare(
    mut request: BacktestRequest,
    arguments: &BacktestArgs,
    output: &Output,
) -> Result<(), Failure> {
    let [draft, base] = [&arguments.catalogue, &arguments.base]
        .map(|it| it.as_deref().map(Draft::read).transpose());
    let (draft, base) = (draft?, base?);
    let mut client = arguments.records.target.connect()?;
    let present_objects = crate::objects::fetch(&mut client)?;
    for (folder, changes) in [(&draft, &mut request.changes), (&base, &mut request.base)] {
        if let Some(folder) = folder {
            *changes = folder.send(&mut client, &present_objects, base.is_some(), output)?;
        }
    }
    request.rows = arguments.out.is_some();
    let job = run_job(&client, &request, output);
    let job = job.map_err(|failure| draft::locate(failure, draft.as_ref(), base.as_ref()))?;
    let mut file = None;
    if request.rows {
        read_rows(&client, &job, |page| write_rows(&mut file, page.columns, page.rows, arguments))?;
    }
    file.map(OutFile::finish).transpose()?;
    present(&job.report.ok_or_else(no_result)?, arguments, output)
}

fn no_result() -> Failure {
    crate::client::unreadable(&"the backtest is done, and has no result")
}

/// Starts a job, and returns it when it is done.
pub(crate) fn run_job(
    client: &HttpClient,
    request: &BacktestRequest,
    output: &Output,
) -> Result<BacktestJob, Failure> {
    let mut job =
        call_with_retries(client, &api::START_BACKTEST.call(&()).body(request))?.read()?;
    let status = api::GET_BACKTEST.call(&BacktestParameters { key: job.id.clone() });
    let mut meter = Meter::new(output, "backtest");
    let mut pauses = BackOff::new(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX);
    while !job.state.has_ended() {
        let BacktestProgress { records, done, total } = job.progress;
        let detail = match job.state {
            BacktestState::Queued => format!("{} waits for another backtest", job.id),
            _ => format!("{} has read {records} records", job.id),
        };
        meter.update(done, total.max(1), &detail);
        std::thread::sleep(pauses.next_pause());
        job = call_with_retries(client, &status)?.read()?;
    }
    match (job.state, &job.error) {
        (BacktestState::Done, _) => Ok(job),
        (_, Some(error)) => Err(Failure::new(error)),
        (_, None) => Err(Failure::new(format!("the backtest {} was cancelled", job.id))),
    }
}

/// Passes each page of a job's rows to a function. There is at least one.
pub(crate) fn read_rows(
    client: &HttpClient,
    job: &BacktestJob,
    mut take: impl FnMut(BacktestRows) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut offset = Some(0);
    while offset.is_some() {
        let parameters = BacktestRowParameters { key: job.id.clone(), offset };
        let page = call_with_retries(client, &api::BACKTEST_ROWS.call(&parameters))?.read()?;
        offset = page.next.filter(|next| Some(*next) > offset);
        take(page)?;
    }
    Ok(())
}

/// Adds rows to the file of `--out`, if there is one. The first call creates it.
fn write_rows(
    file: &mut Option<OutFile>,
    columns: Vec<String>,
    rows: impl IntoIterator<Item = Map<String, Json>>,
    arguments: &BacktestArgs,
) -> Result<(), Failure> {
    let file = match (file, &arguments.out) {
        (Some(file), _) => file,
        (file @ None, Some(path)) => file.insert(arguments.format.create(path, columns)?),
        (None, None) => return Ok(()),
    };
    rows.into_iter().try_for_each(|row| file.write(row, std::iter::empty()))
}
