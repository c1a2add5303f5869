//! The conversion of a model's outputs to tensors.

use serde_json::{Map, Value as Json, json};
use verdict_api::{Datatype, RequestedTensor, Tensor, TensorRequest, TensorResponse};
use verdict_config::model::{ModelOutput, ModelTask};
use verdict_decisions::ModelInterface;

use crate::http::infer::{cut_rows, values_of};
use crate::http::problem::{HandlerResult, Problem};

const SCORES: &str = "scores";
const LABEL: &str = "label";
const DISTANCE: &str = "distance";
const EMBEDDING: &str = "embedding";

/// Describes the outputs of a model.
pub(super) fn describe(model: &ModelInterface) -> Vec<Tensor> {
    let tensor = |name: &str, datatype, width| Tensor {
        name: name.to_owned(),
        datatype,
        shape: vec![-1, width],
        parameters: None,
        data: None,
    };
    if model.task == ModelTask::Embedding {
        return vec![tensor(EMBEDDING, Datatype::Fp32, -1)];
    }
    let scores = tensor(SCORES, Datatype::Fp32, model.scores_len() as i64);
    let label =
        (model.task == ModelTask::Classification).then(|| tensor(LABEL, Datatype::Bytes, 1));
    let distance = model.ood_threshold.map(|_| tensor(DISTANCE, Datatype::Fp32, 1));
    [Some(scores), label, distance].into_iter().flatten().collect()
}

/// One output of a request.
struct WantedTensor {
    described: Tensor,
    is_binary: bool,
    /// The number of labels to name in place of the scores.
    top: Option<usize>,
}

/// The outputs of a request.
pub(super) struct Wanted {
    tensors: Vec<WantedTensor>,
    /// The names of the parameters that have no effect.
    ignored: Vec<String>,
}

enum Elements {
    Numbers(Vec<f32>),
    Texts(Vec<String>),
}

impl Wanted {
    /// Checks the outputs that a request names.
    pub(super) fn read(model: &ModelInterface, request: &TensorRequest) -> HandlerResult<Self> {
        let (offered, mut ignored) = (describe(model), Vec::new());
        let mut note_others = |parameters: &Option<Map<String, Json>>, known: &[&str]| {
            let names = parameters.iter().flat_map(Map::keys);
            ignored.extend(names.filter(|name| !known.contains(&name.as_str())).cloned());
        };
        note_others(&request.parameters, &["binary_data_output"]);
        request.inputs.iter().for_each(|it| note_others(&it.parameters, &["binary_data_size"]));
        let is_binary = flag(&request.parameters, "binary_data_output")?.unwrap_or(false);
        let all =
            || offered.iter().map(|it| RequestedTensor { name: it.name.clone(), parameters: None });
        let named = request.outputs.clone().filter(|named| !named.is_empty());
        let mut tensors: Vec<WantedTensor> = Vec::new();
        for RequestedTensor { name, parameters } in named.unwrap_or_else(|| all().collect()) {
            let is_new = tensors.iter().all(|it| it.described.name != name);
            let Some(described) = offered.iter().find(|it| it.name == name && is_new) else {
                let name: String = name.chars().take(80).collect();
                let names = Vec::from_iter(all().map(|it| it.name)).join(", ");
                let message = format!("{name:?} is unknown or repeated; the model has {names}");
                return Err(Problem::parameter("outputs", message));
            };
            note_others(&parameters, &["binary_data", "classification"]);
            let top = parameters.as_ref().and_then(|it| it.get("classification")).map(|count| {
                let count = count.as_u64().filter(|count| *count > 0 && name == SCORES);
                let count = count.filter(|_| model.task == ModelTask::Classification);
                let message = "expected a number from 1, for the scores of a classifier";
                count.ok_or_else(|| Problem::parameter("classification", message))
            });
            tensors.push(WantedTensor {
                described: described.clone(),
                is_binary: flag(&parameters, "binary_data")?.unwrap_or(is_binary),
                top: top.transpose()?.map(|top| top.min(model.labels.len() as u64) as usize),
            });
        }
        Ok(Self { tensors, ignored })
    }

    /// Returns the response, and the bytes that follow it if any output is binary.
    pub(super) fn write(
        self,
        model: &ModelInterface,
        id: Option<String>,
        rows: &[ModelOutput],
    ) -> (TensorResponse, Option<Vec<u8>>) {
        let (mut outputs, mut binary) = (Vec::new(), None::<Vec<u8>>);
        for wanted in self.tensors {
            let elements = wanted.elements(model, rows);
            let (datatype, count) = match &elements {
                Elements::Numbers(numbers) => (Datatype::Fp32, numbers.len()),
                Elements::Texts(texts) => (Datatype::Bytes, texts.len()),
            };
            let shape = vec![rows.len() as i64, count.checked_div(rows.len()).unwrap_or(0) as i64];
            let mut tensor = Tensor { datatype, shape, ..wanted.described };
            if wanted.is_binary {
                let bytes = elements.into_bytes();
                let size = ("binary_data_size".to_owned(), json!(bytes.len()));
                tensor.parameters = Some(Map::from_iter([size]));
                binary.get_or_insert_default().extend(bytes);
            } else {
                tensor.data = Some(elements.into_json());
            }
            outputs.push(tensor);
        }
        // A parameter cannot be a list.
        let cut = Vec::from_iter(cut_rows(rows.iter().map(Some)).iter().map(ToString::to_string));
        let notes = [("cut_rows", cut), ("ignored", self.ignored)].into_iter();
        let notes = notes.filter(|(_, items)| !items.is_empty());
        let parameters =
            notes.map(|(name, items)| (name.to_owned(), items.join(",").into())).collect();
        let (model_name, model_version) = (model.name.clone(), model.version.clone());
        (TensorResponse { model_name, model_version, id, parameters, outputs }, binary)
    }
}

fn flag(parameters: &Option<Map<String, Json>>, name: &str) -> HandlerResult<Option<bool>> {
    let value = parameters.as_ref().and_then(|parameters| parameters.get(name));
    let read =
        |it: &Json| it.as_bool().ok_or_else(|| Problem::parameter(name, "expected true or false"));
    value.map(read).transpose()
}

impl WantedTensor {
    fn elements(&self, model: &ModelInterface, rows: &[ModelOutput]) -> Elements {
        // The sort is stable, so the first of equal scores wins, as in a flow.
        let ranked = |row: &ModelOutput, top: usize| {
            let labelled = values_of(row).iter().copied().zip(model.labels.iter().enumerate());
            let mut ranked = Vec::from_iter(labelled);
            ranked.sort_by(|left, right| right.0.total_cmp(&left.0));
            ranked.into_iter().take(top)
        };
        let distance = |row: &ModelOutput| match row {
            ModelOutput::Scores(scores) => scores.ood_distance.unwrap_or(f32::NAN),
            ModelOutput::Embedding(_) => f32::NAN,
        };
        match (self.described.name.as_str(), self.top) {
            (LABEL, _) => {
                let best = rows.iter().flat_map(|row| ranked(row, 1));
                Elements::Texts(best.map(|(_, (_, label))| label.to_string()).collect())
            }
            (_, Some(top)) => {
                let best = rows.iter().flat_map(|row| ranked(row, top));
                Elements::Texts(
                    best.map(|(score, (at, label))| format!("{score}:{at}:{label}")).collect(),
                )
            }
            (DISTANCE, _) => Elements::Numbers(rows.iter().map(distance).collect()),
            _ => Elements::Numbers(rows.iter().flat_map(values_of).copied().collect()),
        }
    }
}

impl Elements {
    fn into_json(self) -> Vec<Json> {
        match self {
            Self::Numbers(numbers) => numbers.into_iter().map(Json::from).collect(),
            Self::Texts(texts) => texts.into_iter().map(Json::from).collect(),
        }
    }

    fn into_bytes(self) -> Vec<u8> {
        let with_length =
            |text: String| (text.len() as u32).to_le_bytes().into_iter().chain(text.into_bytes());
        match self {
            Self::Numbers(numbers) => numbers.into_iter().flat_map(f32::to_le_bytes).collect(),
            Self::Texts(texts) => texts.into_iter().flat_map(with_length).collect(),
        }
    }
}
