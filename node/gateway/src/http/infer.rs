//! The route `POST /v1/models/{name}:infer`: a model's outputs without a flow.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use verdict_actors::serving::ServingState;
use verdict_actors::{DecideOptions, Inferred, RowError};
use verdict_api as api;
use verdict_config::Code;
use verdict_config::model::{CUT_KERNEL_PREFIX, ModelOutput, ModelScores, ModelTask};
use verdict_decisions::ModelInterface;

use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::runtime_errors::problem_of;
use super::{Handled, Incoming, Services, SharedServices, body, caller, json};

/// Maximum number of rows in a request.
pub(super) const ROWS_MAX: usize = 1_000;
/// Name of an anomaly model's only score.
const ANOMALY: &str = "anomaly";

/// Computes a model's outputs.
pub(super) async fn post_model(
    State(services): SharedServices,
    request: Incoming<api::InferenceParameters, api::InferenceRequest>,
) -> Handled<api::InferenceResponse> {
    let options = options(&services);
    let caller = caller(&request)?;
    let (api::InferenceParameters { name: target }, faults) = request.parameters_and_faults()?;
    let Some(name) = target.strip_suffix(":infer") else {
        let detail = format!("{target:?} has no action: append :infer to the name of the model.");
        return Err(Problem::new(Code::RouteNotFound, detail));
    };
    faults.finish()?;
    let model = require_model(&services.runtime.serving(), &caller, name)?;
    let parse = body::parser(&request);
    let (parts, content) = request.into_parts();
    body::require_json(&parts.headers)?;
    let bytes = body::read(&parts.headers, content, services.http.body_bytes_max).await?;
    let request = parse(&bytes, services.http.json_depth_max)?;
    // Of a column that a row has twice, one value would be ignored in silence.
    verdict_config::flags::parse_strict(&bytes)
        .map_err(|fault| Problem::new(Code::RequestInvalid, fault.to_string()))?;
    if request.rows.len() > ROWS_MAX {
        let detail = format!("{} rows; send at most {ROWS_MAX}", request.rows.len());
        return Err(Problem::parameter("rows", detail));
    }
    let inferred = services.runtime.models().infer(&model, request.rows, options).await;
    json(&response(inferred.map_err(|error| problem_of(&error))?))
}

/// Returns the deadline of a request that begins now.
pub(super) fn options(services: &Services) -> DecideOptions {
    DecideOptions::within(Duration::from_millis(services.http.request_timeout_ms) * 9 / 10)
}

/// Returns the models and aliases that the sender of a request may ask.
pub(super) fn list_models(
    services: &Services,
    request: &Incoming,
) -> HandlerResult<Vec<(String, Arc<ModelInterface>)>> {
    request.check_query()?;
    let (state, caller) = (services.runtime.serving(), caller(request)?);
    let permitted =
        |name: &String| Some((name.clone(), require_model(&state, &caller, name).ok()?));
    Ok(state.models.keys().filter_map(permitted).collect())
}

/// Returns the model with a name. A key that is limited to flows may ask only the models that one of
/// its flows can call, because their decisions show the outputs, too.
pub(super) fn require_model(
    state: &ServingState,
    caller: &Caller,
    name: &str,
) -> HandlerResult<Arc<ModelInterface>> {
    let model = state.models.get(name);
    let name: String = name.chars().take(80).collect();
    let calls_model = |flow: &String| {
        state.flows.get(flow).zip(model).is_some_and(|(served, model)| {
            served.flow.calls_model(&model.content_hash, &state.flags)
        })
    };
    // The permission comes first, so that a limited key cannot probe for the names of other models.
    if caller.scope().flows.is_some_and(|flows| !flows.iter().any(calls_model)) {
        let detail =
            format!("The key {} is for no flow that calls the model {name:?}.", caller.name);
        return Err(Problem::new(Code::Forbidden, detail));
    }
    let unknown = || Problem::new(Code::ModelNotFound, format!("There is no model {name:?}."));
    model.cloned().ok_or_else(unknown)
}

/// Returns the output of every row, or the error of the first one without.
pub(super) fn all_outputs(inferred: Inferred) -> HandlerResult<Vec<ModelOutput>> {
    let located = |(row, output): (usize, Result<ModelOutput, RowError>)| {
        output.map_err(|error| Problem::new(error.code(), format!("Row {row}: {error}")))
    };
    inferred.outputs.into_iter().enumerate().map(located).collect()
}

/// Returns the scores or the vector of an output.
pub(super) fn values_of(output: &ModelOutput) -> &[f32] {
    match output {
        ModelOutput::Scores(scores) => &scores.scores,
        ModelOutput::Embedding(embedding) => &embedding.values,
    }
}

/// Returns the positions of the rows with a text that the model did not read to its end.
pub(super) fn cut_rows<'a>(outputs: impl Iterator<Item = Option<&'a ModelOutput>>) -> Vec<usize> {
    let is_cut = |output: &ModelOutput| output.kernel().starts_with(CUT_KERNEL_PREFIX);
    outputs
        .enumerate()
        .filter(|(_, output)| output.is_some_and(is_cut))
        .map(|(row, _)| row)
        .collect()
}

fn response(inferred: Inferred) -> api::InferenceResponse {
    let Inferred { model, engine, outputs, queued, computed } = inferred;
    let microseconds = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let output = |output| match output {
        Ok(ModelOutput::Scores(scores)) => scores_output(&model, scores),
        Ok(ModelOutput::Embedding(embedding)) => {
            api::RowOutput::Embedding { embedding: embedding.values }
        }
        Err(error) => api::RowOutput::Error { error: row_problem(&error) },
    };
    api::InferenceResponse {
        cut_rows: cut_rows(outputs.iter().map(|output| output.as_ref().ok())),
        outputs: outputs.into_iter().map(output).collect(),
        model: model.name.clone(),
        version: model.version.clone(),
        content_hash: model.content_hash.to_string(),
        engine,
        queue_us: microseconds(queued),
        compute_us: microseconds(computed),
    }
}

fn scores_output(model: &ModelInterface, output: ModelScores) -> api::RowOutput {
    let labels: Vec<String> = match model.task {
        ModelTask::Classification => model.labels.iter().map(ToString::to_string).collect(),
        ModelTask::Anomaly => vec![ANOMALY.to_owned()],
        ModelTask::Regression => vec!["value".to_owned()],
        ModelTask::Embedding => Vec::new(),
    };
    let distance = output.ood_distance;
    let threshold = model.ood_threshold;
    api::RowOutput::Scores {
        scores: labels.into_iter().zip(output.scores).collect(),
        distance,
        out_of_distribution: distance
            .zip(threshold)
            .map(|(distance, threshold)| f64::from(distance) > threshold),
    }
}

fn row_problem(error: &RowError) -> api::Problem {
    let faults = match error {
        RowError::Invalid(faults) => faults.clone(),
        RowError::Inference(_) => Vec::new(),
    };
    Problem::new(error.code(), error.to_string()).with_faults(faults).body()
}
