//! The query of a set, from the catalogue.
//!
//! The query copies everything that may change later, such as the label object. So a rebuild needs
//! only the query, the journals and the tables.

use sha2::{Digest, Sha256};
use verdict_config::definition::{
    AnswerLimits, DataFile, FlowDefinition, FlowTraining, LabelDefinition, LearningDefinition,
    ModelChoice, RiskModelDefinition, SetLabel, SetQuery, TableDefinition,
};
use verdict_config::model::{ColumnKind, ModelColumn, ModelManifest};
use verdict_config::{FieldType, FromText, ObjectId, ObjectKind, ObjectName, TimestampMs};
use verdict_consensus::{Catalogue, Object};
use verdict_engines::folder::FORMAT_EXTENDED_HEAD;

/// The reason why the catalogue allows no set, with what to write.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PlanError(pub String);

/// Returns the query for a job that begins at `as_of`. Its columns are the champion's, then the
/// slices of the gates.
///
/// # Errors
/// The flow, its label or a table is absent, a column has no
/// source, or it is a sensitive field that the flow does not allow.
pub fn plan_query(
    catalogue: &Catalogue,
    definition: &LearningDefinition,
    champion: &ModelManifest,
    as_of: TimestampMs,
) -> Result<SetQuery, PlanError> {
    let flow: FlowDefinition = parse(find(catalogue, ObjectKind::Flow, &definition.flow)?)?;
    let label = plan_label(catalogue, &flow, &definition.learning, champion)?;
    let covers_traffic = champion.labels.len() == 2 && label.positive.is_some();
    let stage = risk_stage(&flow, &definition.learning, champion).filter(|_| covers_traffic);

    let mut query = SetQuery {
        flow: definition.flow.clone(),
        as_of,
        columns: champion.columns.clone(),
        data: definition.data.clone(),
        training: flow.training.clone().unwrap_or_default(),
        quarantines: catalogue
            .of_kind(ObjectKind::Quarantine)
            .map(|object| parse(object))
            .collect::<Result<_, _>>()?,
        label: Some(label),
        tables: Default::default(),
        computed: None,
        stage: stage.map(|(key, _)| key.clone()),
        classifier: answer_limits(&flow, &definition.learning, champion),
    };
    let mut joined = Vec::new();
    let is_computed = |name: &str| is_computed(&flow, name);
    for file in &definition.data.files {
        let object = find(catalogue, ObjectKind::Table, &file.table)?;
        let table: TableDefinition = parse(object)?;
        query.tables.insert(file.table.clone(), object.hash.to_hex());
        find_column(&table, file, file.key.as_ref().or(file.label.as_ref()))?;
        if let Some(key) = &file.key {
            if !flow.fields.contains_key(key) {
                return Err(PlanError(format!(
                    "data.files: the flow {} has no field {key:?}: write a field as `key`",
                    flow.flow
                )));
            }
            check_field(&flow, &query.training, key)?;
            joined.extend(table.columns);
        } else {
            for column in &champion.columns {
                find_column(&table, file, Some(&column.name))?;
            }
        }
    }
    for name in definition.gates.columns() {
        if !query.columns.iter().any(|column| column.name == *name) {
            let kind = slice_kind(&flow, &joined, name)?;
            query.columns.push(ModelColumn { name: name.clone(), kind });
        }
    }
    for ModelColumn { name, .. } in &query.columns {
        if !(flow.all_fields().contains_key(name) || joined.contains(name) || is_computed(name)) {
            return Err(PlanError(format!(
                "the model reads the column {name:?}, but the flow {} has no such field, window or \
                 feature: name the flow that calls the model",
                flow.flow
            )));
        }
        check_field(&flow, &query.training, name)?;
    }

    if champion.columns.iter().any(|column| is_computed(&column.name)) {
        query.data.imported.get_or_insert(true);
    }
    let has_computed = query.columns.iter().any(|column| is_computed(&column.name));
    let computes = has_computed || query.data.imported == Some(true);
    query.computed = computes.then(|| hash_computed(&flow));

    Ok(query)
}

/// Returns whether a learning object retrains the classifier of its flow, and not a risk score.
#[must_use]
pub fn retrains_classifier(
    catalogue: &Catalogue,
    definition: &LearningDefinition,
    champion: &ModelManifest,
) -> bool {
    let flow =
        find(catalogue, ObjectKind::Flow, &definition.flow).and_then(parse::<FlowDefinition>);
    flow.is_ok_and(|flow| answer_limits(&flow, &definition.learning, champion).is_some())
}

fn answer_limits(
    flow: &FlowDefinition,
    model: &str,
    champion: &ModelManifest,
) -> Option<AnswerLimits> {
    let classify = flow.classify.as_ref().filter(|classify| classify.model.is_some())?;
    let classifies = !champion.labels.is_empty() && risk_stage(flow, model, champion).is_none();
    classifies.then_some(AnswerLimits {
        min_confidence: classify.min_confidence,
        delta: classify.delta,
        out_of_distribution: flow.abstain.out_of_distribution,
    })
}

/// Returns the hash of everything that determines the windows and features of a flow.
#[must_use]
pub fn hash_computed(flow: &FlowDefinition) -> String {
    // A served flow also has copies for its stored models, which the catalogue lacks.
    let is_written = |name: &str| !name.ends_with(verdict_rules::MIXED_SUFFIX);
    let mut windows = flow.windows.clone();
    windows.retain(|name, _| is_written(name));
    let mut features = flow.features.clone();
    features.retain(|name, _| is_written(name));

    let parts = (&flow.fields, &windows, &features);
    hex::encode(Sha256::digest(serde_json::to_vec(&parts).unwrap_or_default()))
}

/// Returns whether a column is a window or a feature. A field outranks a window of its name.
fn is_computed(flow: &FlowDefinition, name: &str) -> bool {
    let feature = name.strip_prefix(verdict_rules::FEATURE_PREFIX).unwrap_or(name);
    let is_named = flow.windows.contains_key(name) || flow.features.contains_key(feature);
    !flow.fields.contains_key(name) && (is_named || is_window(name))
}

/// Returns whether a column is the call of a window. No field has a parenthesis in its name.
#[must_use]
pub fn is_window(column: &str) -> bool {
    column.starts_with(verdict_rules::WINDOW_PREFIX)
        || (column.starts_with("window_") && column.contains('('))
}

/// Checks that a field is not sensitive, or that both the flow and the query allow it.
///
/// # Errors
/// One of them does not allow it.
pub fn check_field(
    flow: &FlowDefinition,
    of_query: &FlowTraining,
    name: &str,
) -> Result<(), PlanError> {
    let allows = |training: &FlowTraining| training.sensitive.iter().any(|field| field == name);
    let is_allowed = flow.training.as_ref().is_some_and(allows) && allows(of_query);
    if is_allowed || !flow.all_fields().get(name).is_some_and(|field| field.is_sensitive()) {
        return Ok(());
    }
    Err(PlanError(format!(
        "the set needs the sensitive field {name}: write `training: {{sensitive: [{name}]}}` in \
         the flow {} to allow that, and start a new job",
        flow.flow
    )))
}

/// Returns the position of a column that a table must have.
///
/// # Errors
/// The table lacks it.
pub fn find_column(
    table: &TableDefinition,
    file: &DataFile,
    name: Option<&String>,
) -> Result<usize, PlanError> {
    table.columns.iter().position(|column| Some(column) == name).ok_or_else(|| {
        let name = name.map_or("", String::as_str);
        PlanError(format!("data.files: add the column {name:?} to the table {}", file.table))
    })
}

fn slice_kind(
    flow: &FlowDefinition,
    joined: &[String],
    name: &str,
) -> Result<ColumnKind, PlanError> {
    match flow.all_fields().get(name).map(|field| field.field_type) {
        Some(FieldType::Int | FieldType::Decimal | FieldType::Float) => Ok(ColumnKind::Number),
        Some(FieldType::Bool | FieldType::Symbol | FieldType::String) => Ok(ColumnKind::Category),
        None if is_computed(flow, name) => Ok(ColumnKind::Number),
        None if joined.iter().any(|column| column == name) => Ok(ColumnKind::Category),
        Some(FieldType::Time | FieldType::Set | FieldType::Parties) | None => {
            Err(PlanError(format!(
                "gates.slices: {name:?} cannot be a slice: write a field of the flow {} that is no time \
             and no set, a window, a feature, or a column of a table in data.files",
                flow.flow
            )))
        }
    }
}

fn plan_label(
    catalogue: &Catalogue,
    flow: &FlowDefinition,
    model: &str,
    champion: &ModelManifest,
) -> Result<SetLabel, PlanError> {
    let name = flow.label.as_ref().ok_or_else(|| {
        PlanError(format!(
            "the flow {} has no label: write `label: NAME` in it, and the file labels/NAME.yaml",
            flow.flow
        ))
    })?;
    let definition: LabelDefinition = parse(find(catalogue, ObjectKind::Label, name)?)?;
    if champion.labels.is_empty() {
        let classes = vec!["negative".to_owned(), "positive".to_owned()];
        let positive = classes.last().cloned();
        return Ok(SetLabel {
            definition,
            classes,
            positive,
            is_risk: true,
            codes_are_final: false,
        });
    }
    let stage = risk_stage(flow, model, champion);
    let positive =
        stage.and_then(|(_, stage)| stage.label.clone()).or(champion.positive_label.clone());
    let positive = positive.filter(|label| champion.labels.contains(label));
    Ok(SetLabel {
        definition,
        classes: champion.labels.clone(),
        positive,
        is_risk: stage.is_some(),
        codes_are_final: takes_codes_at_once(champion)
            && (stage.is_none() || champion.labels.len() > 2),
    })
}

/// Models of earlier formats keep the sets that earlier programs gave them, except those from titles.
/// These are the only heads that no labelled row has measured.
fn takes_codes_at_once(champion: &ModelManifest) -> bool {
    let is_from_titles =
        champion.network == "encoder_head" && !champion.metrics.contains_key("accuracy");
    is_from_titles || champion.format >= FORMAT_EXTENDED_HEAD
}

/// Returns the score that names the model. A flag or an alias can select it too, so the first score
/// with one of its labels is the next choice.
fn risk_stage<'a>(
    flow: &'a FlowDefinition,
    model: &str,
    champion: &ModelManifest,
) -> Option<(&'a String, &'a RiskModelDefinition)> {
    let names_model = |(_, stage): &(&String, &RiskModelDefinition)| match &stage.model {
        ModelChoice::Name(name) => name == model,
        ModelChoice::Flag { .. } => false,
        ModelChoice::Choice(selection) => {
            let members = selection.ensemble.iter().flat_map(|ensemble| &ensemble.members);
            let members = members.filter_map(|member| member.model.as_ref());
            selection.model.iter().chain(&selection.shadow).chain(members).any(|name| name == model)
        }
    };
    let can_select = |(_, stage): &(&String, &RiskModelDefinition)| {
        let label = stage.label.as_ref().or(champion.positive_label.as_ref());
        label.is_some_and(|label| champion.labels.contains(label))
    };
    flow.models.iter().find(names_model).or_else(|| flow.models.iter().find(can_select))
}

fn find<'a>(
    catalogue: &'a Catalogue,
    kind: ObjectKind,
    name: &str,
) -> Result<&'a Object, PlanError> {
    let id = ObjectName::new(kind, name).ok().map(|name| ObjectId { kind, name });
    id.and_then(|id| catalogue.get(&id)).map(|object| &**object).ok_or_else(|| {
        PlanError(format!("there is no {kind} {name:?}: publish it, or correct the name"))
    })
}

fn parse<T: FromText>(object: &Object) -> Result<T, PlanError> {
    object.parse().map_err(|error| {
        PlanError(format!("{} cannot be read ({error}): upgrade this node", object.id))
    })
}

#[cfg(test)]
mod tests {
    use verdict_config::model::{ModelManifest, ModelTask};

    use super::{hash_computed, takes_codes_at_once};

    #[test]
    fn the_copies_for_a_stored_model_do_not_change_the_hash_of_a_flow() {
        let hash = |features: serde_json::Value| {
            let flow = serde_json::json!({"flow": "f", "fields": {}, "features": features});
            hash_computed(&serde_json::from_value(flow).unwrap())
        };
        let written = hash(serde_json::json!({"a": "1"}));
        assert_eq!(hash(serde_json::json!({"a": "1", "a__mixed": "2"})), written);
        assert_ne!(hash(serde_json::json!({"a": "2"})), written);
    }

    #[test]
    fn of_released_heads_only_those_from_titles_take_codes_at_once() {
        let mut head = ModelManifest::new(ModelTask::Classification, "encoder_head", Vec::new());
        assert!(takes_codes_at_once(&head));

        head.metrics.insert("accuracy".to_owned(), 0.9);
        assert!(!takes_codes_at_once(&head));
    }
}
