//! The routes of the Open Inference Protocol v2, with Triton's binary tensors.
//!
//! They convert tensors to the rows of `POST /v1/models/{name}:infer`, and so share its permissions,
//! limits, cache and metrics.

mod inputs;
mod outputs;

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderValue, StatusCode};
use serde_json::{Map, Value as Json, json};
use verdict_api as api;
use verdict_config::Code;
use verdict_decisions::ModelInterface;

use super::health::{healthz, readyz};
use super::infer::{self, ROWS_MAX};
use super::problem::{HandlerResult, Problem};
use super::query::read_segment;
use super::responses::json_object;
use super::runtime_errors::problem_of;
use super::{
    Handled, Incoming, Reply, Services, SharedServices, body, caller, json, json_with_status,
};

/// The header with the length of the JSON, if binary tensors follow it.
pub(super) const JSON_LENGTH_HEADER: &str = "inference-header-content-length";

/// Names the server.
pub async fn server(_: SharedServices, request: Incoming) -> Handled<Map<String, Json>> {
    request.check_query()?;
    let extensions = ["binary_tensor_data", "classification", "model_configuration"];
    json_object(
        &json!({ "name": "verdict", "version": env!("CARGO_PKG_VERSION"), "extensions": extensions }),
    )
}

/// Returns whether the node is alive.
pub async fn live(services: SharedServices, request: Incoming) -> Handled<Map<String, Json>> {
    health("live", healthz(services, request).await?.status())
}

/// Returns whether the node accepts requests.
pub async fn ready(services: SharedServices, request: Incoming) -> Handled<Map<String, Json>> {
    health("ready", readyz(services, request).await?.status())
}

fn health(field: &str, status: StatusCode) -> Handled<Map<String, Json>> {
    if status.is_success() {
        return json_object(&json!({ field: true }));
    }
    let error = format!("The node is not {field}: /readyz has the reason.");
    let refusal = json_with_status(StatusCode::BAD_REQUEST, &api::TensorError { error })?;
    Ok(Reply::unchecked(refusal.into_response()))
}

/// Names the models.
pub async fn names(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<Map<String, Json>> {
    let models = infer::list_models(&services, &request)?;
    json_object(&json!({ "models": Vec::from_iter(models.into_iter().map(|(name, _)| name)) }))
}

/// Lists the models with their states.
pub async fn index(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<Vec<api::IndexedModel>> {
    let status = services.runtime.health().publisher();
    let describe = |(name, model): (String, Arc<ModelInterface>)| {
        let reason = status.models_unavailable.get(&model.name);
        api::IndexedModel {
            name,
            version: model.version.clone(),
            state: if reason.is_some() { "UNAVAILABLE" } else { "READY" }.to_owned(),
            reason: reason.cloned().unwrap_or_default(),
        }
    };
    json(&Vec::from_iter(infer::list_models(&services, &request)?.into_iter().map(describe)))
}

/// Returns the name in `/v2/models/{name}[/versions/{version}]`, and its model.
fn find_model<B>(
    services: &Services,
    request: &Incoming<api::TensorModelParameters, B>,
) -> HandlerResult<(String, Arc<ModelInterface>)> {
    let name = request.parameters()?.name;
    let version = request.uri().path().split('/').nth(5).map(read_segment).transpose()?;
    let model = infer::require_model(&services.runtime.serving(), &caller(request)?, &name)?;
    if version.is_some_and(|version| version != model.version) {
        let detail = format!("The model {name:?} has only the version {:?}.", model.version);
        return Err(Problem::new(Code::ModelNotFound, detail));
    }
    Ok((name, model))
}

/// Loads the model of a request, and describes it.
async fn describe(
    services: &Services,
    request: Incoming<api::TensorModelParameters>,
) -> HandlerResult<api::TensorModel> {
    let (name, model) = find_model(services, &request)?;
    let loading = services.runtime.models().infer(&model, Vec::new(), infer::options(services));
    Ok(api::TensorModel {
        name,
        versions: vec![model.version.clone()],
        platform: loading.await.map_err(|error| problem_of(&error))?.engine,
        inputs: model.columns.iter().map(inputs::describe).collect(),
        outputs: outputs::describe(&model),
        labels: model.labels.iter().map(ToString::to_string).collect(),
    })
}

/// Describes a model.
pub async fn model(
    State(services): SharedServices,
    request: Incoming<api::TensorModelParameters>,
) -> Handled<api::TensorModel> {
    json(&describe(&services, request).await?)
}

/// Succeeds if a model can be loaded.
pub async fn model_ready(
    State(services): SharedServices,
    request: Incoming<api::TensorModelParameters>,
) -> Handled<Map<String, Json>> {
    json_object(&json!({ "name": describe(&services, request).await?.name, "ready": true }))
}

/// Describes a model in Triton's form, whose dimensions leave out the rows.
pub async fn config(
    State(services): SharedServices,
    request: Incoming<api::TensorModelParameters>,
) -> Handled<Map<String, Json>> {
    let model = describe(&services, request).await?;
    let convert = |tensor: &api::Tensor| {
        let data_type = match tensor.datatype {
            api::Datatype::Bytes => "TYPE_STRING".to_owned(),
            other => format!("TYPE_{other:?}").to_uppercase(),
        };
        json!({ "name": tensor.name, "data_type": data_type, "dims": tensor.shape[1..] })
    };
    json_object(&json!({
        "name": model.name,
        "platform": model.platform,
        "max_batch_size": ROWS_MAX,
        "input": Json::from_iter(model.inputs.iter().map(convert)),
        "output": Json::from_iter(model.outputs.iter().map(convert)),
    }))
}

/// Computes a model's outputs.
pub(super) async fn infer(
    State(services): SharedServices,
    request: Incoming<api::TensorModelParameters, api::TensorRequest>,
) -> Handled<api::TensorResponse> {
    let options = infer::options(&services);
    let (_, model) = find_model(&services, &request)?;
    let parse = body::parser(&request);
    let (parts, content) = request.into_parts();
    let bytes = body::read(&parts.headers, content, services.http.body_bytes_max).await?;
    let (text, binary) = split_body(&bytes, parts.headers.get(JSON_LENGTH_HEADER))?;
    let mut asked = parse(text, services.http.json_depth_max)?;
    let wanted = outputs::Wanted::read(&model, &asked)?;
    let rows = inputs::read_rows(&model.columns, std::mem::take(&mut asked.inputs), binary)?;
    let inferred = services.runtime.models().infer(&model, rows, options).await;
    let computed = infer::all_outputs(inferred.map_err(|error| problem_of(&error))?)?;
    let (answer, binary) = wanted.write(&model, asked.id, &computed);
    let Some(binary) = binary else { return json(&answer) };
    let mut bytes = serde_json::to_vec(&answer).map_err(|_| Problem::of(Code::Internal))?;
    let length = HeaderValue::from(bytes.len());
    bytes.extend(binary);
    let mut response = Reply::media("application/octet-stream", bytes.into());
    response.headers_mut().insert(JSON_LENGTH_HEADER, length);
    Ok(response)
}

/// Returns the JSON of a body, and the binary tensors after it.
fn split_body<'a>(
    bytes: &'a [u8],
    length: Option<&HeaderValue>,
) -> HandlerResult<(&'a [u8], &'a [u8])> {
    let Some(length) = length else { return Ok((bytes, &[])) };
    let length = length.to_str().ok().and_then(|text| text.parse().ok());
    length.and_then(|length| bytes.split_at_checked(length)).ok_or_else(|| {
        Problem::parameter(JSON_LENGTH_HEADER, format!("expected a number up to {}", bytes.len()))
    })
}

/// Returns the body of an error.
pub(super) fn error_body(problem: &Problem) -> String {
    json!(api::TensorError { error: format!("{} {}", problem.code(), problem.detail()) })
        .to_string()
}
