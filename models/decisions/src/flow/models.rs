//! Models of a flow, with the fields, windows and features that supply their columns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::model::{ColumnKind, ModelRow, ModelTask, ModelValue};
use verdict_config::{FieldType, TimestampMs, Value};
use verdict_rules::FeatureSet;

use super::columns::{self, ColumnSource, FlowColumn};
use super::compatibility::NO_SUCH_COLUMN;
use crate::dependencies::ModelInterface;

/// Windows are young until they have a quarter of the past that they had in training. The first rows
/// of a history have young windows too, so a model needs less than the whole.
const YOUNG_DIVISOR: i64 = 4;

/// A model whose columns are mapped to those of the flow.
#[derive(Debug)]
pub struct FlowModel {
    /// Interface of the model.
    pub interface: Arc<ModelInterface>,
    /// `NAME@VERSION`.
    pub(crate) label: Arc<str>,
    /// `model:NAME@VERSION`.
    pub(crate) source: Arc<str>,
    pub(crate) columns: Vec<ColumnRead>,
    /// Positions of the windows that its columns read.
    pub(crate) windows: BTreeSet<usize>,
    /// How far those windows reached back in training, in milliseconds, by the flow that they count.
    /// `None` is the model's own flow.
    learnt_past_ms: BTreeMap<Option<String>, i64>,
}

/// Source of a column in a row.
#[derive(Debug, Clone)]
pub(crate) struct ColumnRead {
    pub column: FlowColumn,
    pub kind: ColumnKind,
}

impl FlowModel {
    /// Maps a model's columns to those of the flow with the same names.
    ///
    /// # Errors
    /// A message for each column without a source, or with one of an unsuitable type. An
    /// embedding model fits no flow.
    pub(crate) fn resolve(
        interface: &Arc<ModelInterface>,
        sources: &[FlowColumn],
        features: &FeatureSet,
    ) -> Result<Self, Vec<String>> {
        if interface.task == ModelTask::Embedding {
            let name = &interface.name;
            return Err(vec![format!(
                "model {name} gives embeddings, and a flow needs scores: train a head on it with \
                 `verdict train --encoder DIR`, or get its vectors from POST /v1/models/{name}:infer"
            )]);
        }
        let (mut reads, mut faults) = (Vec::with_capacity(interface.columns.len()), Vec::new());
        let has_only_fields = sources.iter().all(|it| matches!(it.source, ColumnSource::Field(_)));
        // Responses have these messages, and a replay compares them.
        let kinds = if has_only_fields { "field" } else { "field, window or feature" };
        for column in &interface.columns {
            match columns::find(sources, &column.name) {
                None => faults.push(format!(
                    "model {} reads the column {:?}, but the flow has no {kinds} {NO_SUCH_COLUMN}",
                    interface.name, column.name
                )),
                Some(found) if !fits(column.kind, found.field_type) => faults.push(format!(
                    "model {} reads {:?} as {}, but the {} is a {}",
                    interface.name,
                    column.name,
                    kind_name(column.kind),
                    match found.source {
                        ColumnSource::Field(_) => "field",
                        ColumnSource::Window(_) => "window",
                        ColumnSource::Feature(_) => "feature",
                    },
                    found.field_type.as_str()
                )),
                Some(found) => reads.push(ColumnRead { column: found.clone(), kind: column.kind }),
            }
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        let label: Arc<str> = format!("{}@{}", interface.name, interface.version).into();
        let source = format!("model:{label}").into();
        let windows = reads.iter().flat_map(|it| columns::windows_of(it.column.source, features));
        let windows = windows.collect();
        let learnt_past_ms = learnt_past_ms(interface, &windows, features);
        Ok(Self {
            interface: Arc::clone(interface),
            label,
            source,
            columns: reads,
            windows,
            learnt_past_ms,
        })
    }

    /// Returns the time until which the model's windows in `flow` are far younger than in training.
    /// `first_event` returns the time from which the windows have the events of a flow.
    pub fn young_until(
        &self,
        flow: &str,
        first_event: &dyn Fn(&str) -> Option<TimestampMs>,
    ) -> Option<TimestampMs> {
        let ends = self.learnt_past_ms.iter().filter_map(|(counted, past_ms)| {
            let first = first_event(counted.as_deref().unwrap_or(flow))?;
            Some(TimestampMs(first.0.saturating_add(past_ms / YOUNG_DIVISOR)))
        });
        ends.max()
    }

    /// Returns the input row for a request.
    pub(crate) fn row<'v>(&self, value: impl Fn(&FlowColumn) -> Option<&'v Value>) -> ModelRow {
        self.columns.iter().map(|read| cell(read.kind, value(&read.column))).collect()
    }

    /// Returns the position of the score that is the risk, or `None` if the model has no such
    /// label.
    pub(crate) fn risk_position(&self, label: Option<&str>) -> Option<usize> {
        match self.interface.task {
            ModelTask::Anomaly => Some(0),
            ModelTask::Regression => label.is_none().then_some(0),
            ModelTask::Embedding => None,
            ModelTask::Classification => {
                let wanted = label.or(self.interface.positive_label.as_deref())?;
                self.interface.labels.iter().position(|label| label.as_ref() == wanted)
            }
        }
    }

    /// Returns whether the model returns a number of any size, and not probabilities.
    pub(crate) fn is_regression(&self) -> bool {
        self.interface.task == ModelTask::Regression
    }

    /// Returns whether the model returns labels.
    pub(crate) fn classifies(&self) -> bool {
        self.interface.task == ModelTask::Classification
    }
}

fn learnt_past_ms(
    model: &ModelInterface,
    windows: &BTreeSet<usize>,
    features: &FeatureSet,
) -> BTreeMap<Option<String>, i64> {
    let mut by_flow = BTreeMap::new();
    let Some([first, last]) = model.training_period else { return by_flow };
    let period_ms = last.0.saturating_sub(first.0);

    for read in windows.iter().filter_map(|position| features.windows.get(*position)) {
        let length_ms = i64::try_from(read.window_ms).unwrap_or(i64::MAX);
        let counted = read.named.as_ref().and_then(|named| named.flow.as_deref());
        let past_ms: &mut i64 = by_flow.entry(counted.map(str::to_owned)).or_default();
        *past_ms = length_ms.min(period_ms).max(*past_ms);
    }
    by_flow
}

const fn fits(kind: ColumnKind, field_type: FieldType) -> bool {
    match kind {
        ColumnKind::Text => matches!(field_type, FieldType::String | FieldType::Symbol),
        ColumnKind::Number => matches!(
            field_type,
            FieldType::Int | FieldType::Decimal | FieldType::Float | FieldType::Bool
        ),
        // Codes are often whole numbers in data and symbols in a flow, or the reverse.
        ColumnKind::Category => matches!(
            field_type,
            FieldType::String | FieldType::Symbol | FieldType::Int | FieldType::Bool
        ),
    }
}

const fn kind_name(kind: ColumnKind) -> &'static str {
    match kind {
        ColumnKind::Text => "text",
        ColumnKind::Number => "a number",
        ColumnKind::Category => "a category",
    }
}

/// Converts the value of a column to the cell that a model reads.
#[must_use]
pub fn cell(kind: ColumnKind, value: Option<&Value>) -> ModelValue {
    let Some(value) = value else { return ModelValue::Missing };
    match (kind, value) {
        (ColumnKind::Number, Value::Bool(value)) => ModelValue::Number(f64::from(u8::from(*value))),
        (ColumnKind::Number, value) => {
            value.as_f64().map_or(ModelValue::Missing, ModelValue::Number)
        }
        (ColumnKind::Text | ColumnKind::Category, Value::Text(text)) => {
            ModelValue::Text(text.as_ref().to_owned())
        }
        (ColumnKind::Category, Value::Int(number)) => ModelValue::Text(number.to_string()),
        (ColumnKind::Category, Value::Bool(value)) => ModelValue::Text(value.to_string()),
        (ColumnKind::Text | ColumnKind::Category, _) => ModelValue::Missing,
    }
}
