//! The main function of a job's process.

mod checkpoints;
mod confinement;
mod host;

use std::io::{self, Write};
use std::panic::AssertUnwindSafe;
use std::process::ExitCode;
use std::sync::OnceLock;

use verdict_engines::{Model, ModelFiles};
use verdict_learning::Task;
use verdict_learning::set::TrainingSet;
use verdict_training::TrainHost;

use crate::error::JobError;
use crate::frames::{self, Message, Tag};
use crate::order::{Event, Order, Output};
use checkpoints::Checkpoints;
use host::JobHost;

/// The place in the source of the first panic.
static PANIC_PLACE: OnceLock<String> = OnceLock::new();

/// Runs a job: reads the order from standard input, and writes events to standard output.
///
/// Call it before any other thread exists, because only later threads inherit the low priority.
#[must_use]
pub fn run_worker() -> ExitCode {
    run_worker_with(learn)
}

/// Runs a job like [`run_worker`], with another learning function. This function gets the task, the
/// champion and the set.
#[must_use]
pub fn run_worker_with(
    learn: impl FnOnce(&Task, ModelFiles, &TrainingSet, &mut dyn TrainHost) -> Result<Output, JobError>,
) -> ExitCode {
    // The text of a panic may contain a row, so only its place leaves the process.
    std::panic::set_hook(Box::new(|panic| {
        PANIC_PLACE.get_or_init(|| panic.location().map(ToString::to_string).unwrap_or_default());
    }));
    let work = AssertUnwindSafe(|| {
        let (order, mut host) = prepare()
            .map_err(|error| JobError::internal(format!("the job cannot begin: {error}")))?;
        learn(&order.task, order.champion, &order.set, &mut host)
    });
    let result = std::panic::catch_unwind(work).unwrap_or_else(|_| {
        let place = PANIC_PLACE.get().map_or("", String::as_str);
        Err(JobError::internal(format!("a fault of the program at {place} ended the job")))
    });
    let sent = match result {
        Ok(output) => send_output(output).map(|()| ExitCode::SUCCESS),
        Err(error) => {
            let (code, detail) = (error.code().as_str().to_owned(), error.to_string());
            send(&Message::Failed { code, detail }).map(|()| ExitCode::FAILURE)
        }
    };
    sent.unwrap_or(ExitCode::FAILURE)
}

fn learn(
    task: &Task,
    files: ModelFiles,
    set: &TrainingSet,
    host: &mut dyn TrainHost,
) -> Result<Output, JobError> {
    let champion = Model::from_files(&files)
        .map_err(|error| JobError::Failed { code: error.code(), detail: error.to_string() })?;
    drop(files);
    let learned = verdict_learning::learn(task, &champion, set, host)
        .map_err(|error| JobError::Failed { code: error.code(), detail: error.to_string() })?;
    Ok(Output {
        method: learned.method,
        report: learned.report,
        suspicions: learned.suspicions,
        model: learned.model.as_ref().map(Model::to_files),
    })
}

/// Confines the process and reads the order. The limits hold before the first row arrives.
fn prepare() -> io::Result<(Order, JobHost)> {
    let warnings = confinement::lower_priority();
    let mut input = io::stdin();
    if frames::read(&mut input)? != (Tag::Version, frames::VERSION.into()) {
        let reason = "the program on the disk is not the one that the node runs: restart the node";
        return Err(frames::invalid(reason));
    }
    let mut order: Order = serde_json::from_slice(&frames::read(&mut input)?.1)?;
    confinement::enforce(order.limits)?;
    loop {
        match frames::read(&mut input)? {
            (Tag::File, payload) => frames::append_file(&mut order.champion, &payload)?,
            (Tag::Rows, payload) => frames::append_rows(&mut order.set, &payload)?,
            (Tag::End, _) => break,
            (Tag::Version | Tag::Json, _) => return Err(frames::invalid("a second order")),
        }
    }
    confinement::exit_with_parent()?;
    let mut host = JobHost::new(Checkpoints::open(&order)?, order.limits);
    warnings.into_iter().for_each(|warning| host.note(warning));
    Ok((order, host))
}

fn send_output(mut output: Output) -> io::Result<()> {
    let files = output.model.as_mut().map(std::mem::take).unwrap_or_default();
    for frame in frames::encode_files(files) {
        io::stdout().write_all(&frame?)?;
    }
    send(&Message::Event(Event::Finished(Box::new(output))))
}

fn send(message: &Message) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(&frames::encode_json(message)?)?;
    output.flush()
}
