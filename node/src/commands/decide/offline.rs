//! Offline decisions: a complete node inside this process, in a temporary folder.
//!
//! It uses flags, windows, models and policies as any node does, so the results match those of a
//! node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use verdict_actors::{DecideOptions, DecisionResponse, Handle, Proposal, RuntimeError};
use verdict_cli::Failure;
use verdict_cli::client::{Sent, unreadable};
use verdict_cli::output::Output;
use verdict_compiler::LastCompiled;
use verdict_config::definition::FlowDefinition;
use verdict_config::settings::Settings;
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, Log, MemoryLog};
use verdict_decisions::request::parse_body;
use verdict_decisions::{CompiledFlow, Decision, RequestRejected};

use super::{Decided, DecisionResult, Run, Summary};
use crate::folder_sync::{FolderSync, Synced};
use crate::process;

/// Number of records decided concurrently.
const BATCH_RECORDS: usize = 64;
/// Timeout for a batch. The first batch also loads the models.
const BATCH_TIMEOUT: Duration = Duration::from_secs(600);

/// Decides records with the catalogue in a folder.
pub fn decide(catalogue: &Path, run: Run<'_>) -> Result<Summary, Failure> {
    if !catalogue.is_dir() {
        let text = format!("{} is not a folder: name a catalogue folder", catalogue.display());
        return Err(Failure::new(text));
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(anyhow::Error::from)?;
    let folder = tempfile::tempdir().map_err(anyhow::Error::from)?;
    let deciding = async {
        let mut settings = Settings::default();
        settings.node.data_dir = folder.path().join("data").display().to_string();
        settings.inference.timeout_ms = 60_000;
        // A node that only runs during this command needs no cluster.
        let log: Arc<dyn Log> =
            Arc::new(MemoryLog::new(Catalogue::default(), verdict_supervision::clock::now));
        let failed = |error: process::NodeError| Failure::new(error.to_string());
        let blobs = process::open_blobs(&settings).map_err(failed)?;
        let node_id = u64::from(settings.node.id);
        let compiled = LastCompiled::default();
        let parts = process::RuntimeParts { log, blobs, peers: None, compiled, is_drill: false };
        let started = process::start_runtime(&settings, parts, node_id).await;
        let handle = started.map_err(failed)?;
        let decided = serve(&handle, catalogue, folder.path(), run).await;
        handle.drain(Duration::from_secs(10)).await;
        decided
    };
    let decided = runtime.block_on(deciding);
    runtime.shutdown_timeout(Duration::from_secs(5));
    decided
}

async fn serve(
    handle: &Handle,
    catalogue: &Path,
    folder: &Path,
    run: Run<'_>,
) -> Result<Summary, Failure> {
    let Run { arguments, output, .. } = run;
    let memory = folder.join("memory.json");
    let mut sync = FolderSync::new(catalogue.to_owned(), memory, handle.clone());
    match sync.apply_folder().await.map_err(|error| Failure::new(error.to_string()))? {
        Synced::Refused(faults) | Synced::Waiting(faults) => return Err(Failure::Faults(faults)),
        Synced::Corrected { .. }
        | Synced::Unchanged
        | Synced::Applied { .. }
        | Synced::Written { .. } => {}
    }
    let defined = match &arguments.label {
        Some(_) => include_all_labels(handle, &arguments.flow).await?,
        None => None,
    };
    let revision = handle.log().catalogue().revision();
    let state = handle
        .wait_for_revision(revision, BATCH_TIMEOUT)
        .await
        .map_err(|error| Failure::new(error.to_string()))?;
    let served = state.flows.get(&arguments.flow).ok_or_else(|| {
        let names: Vec<&str> = state.flows.keys().map(String::as_str).collect();
        Failure::new(format!(
            "{} has no flow {:?}; it has {}",
            catalogue.display(),
            arguments.flow,
            if names.is_empty() { "none".to_owned() } else { names.join(", ") }
        ))
    })?;
    // No source is called, so a row may bring the answers.
    let definition = &mut served.flow.definition().clone();
    definition.fields = definition.all_fields();
    let mut run = run.start(definition, &served.flow.key_fields())?;
    warn_of_empty_windows(&served.flow, output);
    warn_of_accuracy(&served.flow, output);
    if !run.has_times() && !served.flow.windows().is_empty() {
        output.note("Note: without --as-of, windows count all rows as if they arrived now.");
    }
    handle.models().start_category_tallies();
    while let Some(requests) = run.next_requests(BATCH_RECORDS)? {
        let requests =
            requests.iter().map(|it| parse_body(&serde_json::to_vec(it).unwrap_or_default()));
        let mut requests: Vec<Result<_, RequestRejected>> = requests.collect();
        for request in requests.iter_mut().flatten() {
            let fields = std::mem::take(&mut request.input).into_iter();
            let (supplied, own) =
                fields.partition(|(name, _)| verdict_config::schema::is_supplied(name));
            (request.input, request.supplied) =
                (own, vec![(*served.flow.content_hash(), supplied)]);
        }
        let responses = handle
            .decide_batch(&arguments.flow, requests, DecideOptions::within(BATCH_TIMEOUT))
            .await
            .map_err(|error| Failure::new(error.to_string()))?;
        responses.into_iter().try_for_each(|response| run.take(&to_result(response, defined)?))?;
    }
    let mut summary = run.finish()?;
    for (model, tally) in handle.models().category_tallies() {
        for (note, is_high) in tally.notes() {
            let text = format!("Model {model}: {note}");
            if is_high { output.warn(text) } else { output.note(text) }
        }
        let outside = tally.outside_by_column();
        summary.numbers_outside.extend((!outside.is_empty()).then(|| (model.clone(), outside)));
        let columns = tally.by_column();
        if !columns.is_empty() {
            summary.unknown_categories.insert(model, columns);
        }
    }
    Ok(summary)
}

/// Names the windows that the rows of a file cannot fill.
fn warn_of_empty_windows(flow: &CompiledFlow, output: &Output) {
    let name = &**flow.name();
    let empty =
        flow.windows().iter().filter(|it| it.counts_labels() || it.counted_flow(name) != name);
    let empty: Vec<&str> = empty.map(|read| read.text.as_str()).collect();
    if !empty.is_empty() {
        output.warn(format!(
            "these windows stay empty, because `decide` counts no labels and no other flows: {}. \
             `verdict backtest` counts labels, from --outcomes or from --label and --label-time",
            empty.join(", ")
        ));
    }
}

/// Explains why the classifier of a flow with a target accuracy answers nothing.
fn warn_of_accuracy(flow: &CompiledFlow, output: &Output) {
    let Some(wanted) = flow.definition().accuracy() else { return };
    let effect = if wanted.abstain { ", and the flow abstains" } else { "" };
    output.warn(format!(
        "`classify.accuracy` has no threshold without a node, so the model gives only short \
         lists{effect}. Decide at a node, or try `verdict eval --target-accuracy`"
    ));
}

/// Changes the flow so that its decisions contain all labels, because the measures need all
/// probabilities. Returns the number of alternatives that the flow defined.
async fn include_all_labels(handle: &Handle, flow: &str) -> Result<Option<usize>, Failure> {
    let Ok(name) = ObjectName::new(ObjectKind::Flow, flow) else { return Ok(None) };
    let id = ObjectId { kind: ObjectKind::Flow, name };
    let catalogue = handle.log().catalogue();
    let definition = catalogue.get(&id).and_then(|object| object.parse::<FlowDefinition>().ok());
    let Some(mut definition) = definition else { return Ok(None) };
    let defined = super::alternatives(&definition);
    let Some(classify) = &mut definition.classify else { return Ok(None) };
    classify.alternatives = u8::MAX;
    let body = serde_json::to_vec(&definition).map_err(anyhow::Error::from)?;
    let change = Change::put(ObjectKind::Flow, flow, body);
    let set = ChangeSet::new("all-labels", "measures need every label", vec![change]);
    let proposal = Proposal { change_set: set, author: Author::named("decide") };
    let proposed = handle.changes().propose(proposal).await;
    proposed.map_err(|error| Failure::new(error.to_string()))?;
    Ok(Some(defined))
}

/// Reads a response. `defined` is the number of alternatives that the flow defines, if its decisions
/// contain more of them for the measures. The other ones are not written to files.
fn to_result(
    response: Result<DecisionResponse, RuntimeError>,
    defined: Option<usize>,
) -> Result<DecisionResult, Failure> {
    let response = match response {
        Ok(response) => response,
        Err(error) => {
            let problem = verdict_server::http::problem_of(&error);
            let problem = serde_json::to_value(problem.body()).map_err(anyhow::Error::from)?;
            let problem = Sent::new(problem).map_err(|reason| unreadable(&reason))?;
            return Ok(Err(Box::new(problem)));
        }
    };
    let json = serde_json::from_slice(&response.json).map_err(anyhow::Error::from)?;
    let mut decided: Sent<Decided> = Sent::new(json).map_err(|reason| unreadable(&reason))?;
    if let Some(defined) = defined {
        let mut decision: Decision =
            serde_json::from_slice(&response.json).map_err(anyhow::Error::from)?;
        if let Some(classification) = &mut decision.classification {
            classification.alternatives.truncate(defined);
        }
        decided.replace_json(serde_json::to_value(&decision).map_err(anyhow::Error::from)?);
    }
    Ok(Ok(decided))
}
