//! The routes of OpenAI's embeddings, for tools that know no other server.

use axum::extract::State;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value as Json, json};
use verdict_api::{EmbeddingRequest, OpenAiModelParameters, VectorFormat};
use verdict_config::model::{ColumnKind, ModelOutput, ModelTask};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::HistoryQuery;
use verdict_decisions::ModelInterface;

use super::infer::{self, cut_rows, values_of};
use super::problem::{HandlerResult, Problem};
use super::responses::json_object;
use super::runtime_errors::problem_of;
use super::status::status;
use super::{Handled, Incoming, Services, SharedServices, body, caller};

/// Maximum number of texts in a request, as OpenAI documents it.
const TEXTS_MAX: usize = 2_048;

/// Returns the column of a model that turns one text into a vector.
fn text_column(model: &ModelInterface) -> Option<&str> {
    let [column] = &model.columns[..] else { return None };
    (model.task == ModelTask::Embedding && column.kind == ColumnKind::Text).then_some(&column.name)
}

/// Describes a model or an alias. `created` is the time of its last change in Unix seconds, or 0 if
/// the catalogue no longer has that change.
fn describe(services: &Services, id: &str) -> Json {
    let catalogue = services.runtime.log().catalogue();
    let changed_at = |kind: ObjectKind| {
        let name = Some(id.to_owned());
        let query = HistoryQuery { kind: Some(kind), name, limit: 1, cursor: None };
        let page = catalogue.history(&query).ok()?;
        page.entries.first().map(|entry| entry.head.at.seconds())
    };
    let created = changed_at(ObjectKind::Alias).max(changed_at(ObjectKind::Model)).unwrap_or(0);
    json!({ "id": id, "object": "model", "created": created, "owned_by": "verdict" })
}

/// Describes one embedding model.
pub async fn model(
    State(services): SharedServices,
    request: Incoming<OpenAiModelParameters>,
) -> Handled<Map<String, Json>> {
    let caller = caller(&request)?;
    let OpenAiModelParameters { name } = request.parameters()?;
    let found = infer::require_model(&services.runtime.serving(), &caller, &name)?;
    if text_column(&found).is_none() {
        let detail = format!("The model {name:?} does not turn one text into a vector.");
        return Err(Problem::new(Code::ModelNotFound, detail));
    }
    json_object(&describe(&services, &name))
}

/// Lists the embedding models.
pub async fn models(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<Map<String, Json>> {
    let models = infer::list_models(&services, &request)?.into_iter();
    let data = models.filter(|(_, model)| text_column(model).is_some());
    let data = data.map(|(id, _)| describe(&services, &id));
    json_object(&json!({ "object": "list", "data": Json::from_iter(data) }))
}

/// Computes the vectors of texts.
pub(super) async fn embeddings(
    State(services): SharedServices,
    request: Incoming<(), EmbeddingRequest>,
) -> Handled<Map<String, Json>> {
    let (options, caller) = (infer::options(&services), caller(&request)?);
    request.check_query()?;
    let asked: EmbeddingRequest =
        body::json(request, services.http.body_bytes_max, &services.http).await?;
    let model = infer::require_model(&services.runtime.serving(), &caller, &asked.model)?;
    let Some(column) = text_column(&model) else {
        return Err(Problem::parameter("model", "it does not turn one text into a vector"));
    };
    let texts = read_texts(asked.input)?;
    let rows = texts.iter().map(|text| json!({ column: text })).collect();
    let models = services.runtime.models();
    let inferred = models.infer(&model, rows, options).await.map_err(|error| problem_of(&error))?;
    let vectors = infer::all_outputs(inferred)?;
    let length = vectors.first().map_or(0, |vector| values_of(vector).len());
    if asked.dimensions.is_some_and(|dimensions| dimensions != length) {
        return Err(Problem::parameter("dimensions", format!("the model's vectors have {length}")));
    }
    let tokens = models.count_tokens(&model, texts).await.map_err(|error| problem_of(&error))?;
    let item = |(index, vector): (usize, &ModelOutput)| {
        let values = values_of(vector);
        let embedding = match asked.encoding_format {
            None | Some(VectorFormat::Float) => Json::from(values),
            Some(VectorFormat::Base64) => STANDARD
                .encode(Vec::from_iter(values.iter().flat_map(|it| it.to_le_bytes())))
                .into(),
        };
        json!({ "object": "embedding", "index": index, "embedding": embedding })
    };
    json_object(&json!({
        "object": "list",
        "data": Json::from_iter(vectors.iter().enumerate().map(item)),
        "model": model.name,
        "usage": { "prompt_tokens": tokens, "total_tokens": tokens },
        "cut_inputs": cut_rows(vectors.iter().map(Some)),
    }))
}

fn read_texts(input: Json) -> HandlerResult<Vec<String>> {
    let items = if let Json::Array(items) = input { items } else { vec![input] };
    let read = |item| match item {
        Json::String(text) if !text.is_empty() => Ok(text),
        Json::String(_) => Err(Problem::parameter("input", "a text is empty")),
        _ => Err(Problem::parameter("input", "send texts: tokens are those of another model")),
    };
    let texts: Vec<String> = items.into_iter().map(read).collect::<Result<_, _>>()?;
    if !(1..=TEXTS_MAX).contains(&texts.len()) {
        return Err(Problem::parameter("input", format!("send 1 to {TEXTS_MAX} texts")));
    }
    Ok(texts)
}

/// Returns the body of an error.
pub(super) fn error_body(problem: &Problem) -> String {
    let kind = match problem.code() {
        Code::Overloaded | Code::RateExceeded => "rate_limit_error",
        code if status(code).is_server_error() => "server_error",
        _ => "invalid_request_error",
    };
    let (code, param) = (problem.code().as_str(), problem.faults().first().map(|it| &it.path));
    json!({ "error": { "message": problem.detail(), "type": kind, "param": param, "code": code } })
        .to_string()
}
