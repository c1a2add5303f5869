//! The choice of input columns and their kinds.
//!
//! The fields of an existing flow take precedence over the kinds guessed from the cells. A flow
//! whose `mcc` is a symbol cannot serve a model that reads `mcc` as a number.

use std::collections::BTreeMap;
use std::path::Path;

use indexmap::IndexMap;
use sha2::{Digest, Sha256};
use verdict_config::csv::CsvText;
use verdict_config::model::ColumnKind;
use verdict_config::{Code, Fault, Field, FieldType};
use verdict_decisions::CompiledFlow;
use verdict_engines::{DatasetOptions, FeatureSelection};

use super::history::default_columns;
use super::serve::kind_of;
use super::{TrainArgs, selection};
use crate::output::Output;
use crate::tables::{self, TableArgs};
use crate::{Failure, data};

/// Returns the options for reading the training data. `fields` are those of an existing flow, and
/// `flow` is that flow if it has windows or features.
pub(super) fn choose(
    arguments: &TrainArgs,
    table: &CsvText,
    fields: Option<&IndexMap<String, Field>>,
    flow: Option<&CompiledFlow>,
    output: &Output,
) -> Result<DatasetOptions, Failure> {
    let mut options = DatasetOptions {
        label: arguments.label.clone(),
        text: arguments.text.clone(),
        features: selection(arguments.features.as_deref()),
        kinds: BTreeMap::new(),
        time: arguments.time.clone(),
    };
    let Some(own) = fields else { return Ok(options) };
    let computed = flow.into_iter().flat_map(CompiledFlow::computed_columns);
    let computed =
        computed.map(|column| (column.name.to_string(), Field::plain(column.field_type)));
    let fields = &own.clone().into_iter().chain(computed).collect::<IndexMap<_, _>>();
    let columns = tables::columns(&table.header);
    let named = match &options.features {
        FeatureSelection::Columns(names) => names.as_slice(),
        FeatureSelection::None | FeatureSelection::All => &[],
    };
    let faults: Vec<Fault> = options
        .text
        .iter()
        .chain(named)
        .filter_map(|column| misfit(column, fields))
        .map(|message| Fault::new(Code::TrainingData, "", message))
        .collect();
    if !faults.is_empty() {
        return Err(data::in_file(faults, arguments.file()));
    }
    let takes_all = match options.features {
        FeatureSelection::All => true,
        FeatureSelection::None => options.text.is_empty(),
        FeatureSelection::Columns(_) => false,
    };
    if takes_all {
        let reads = |column: &&String| {
            misfit(column, fields).is_none()
                && options.label.as_ref() != Some(*column)
                && options.time.as_ref() != Some(*column)
                && !options.text.contains(*column)
        };
        let mut all: Vec<String> = columns.iter().filter(reads).cloned().collect();
        if let Some(flow) = flow {
            narrow(&mut all, flow, output);
        }
        options.features = FeatureSelection::Columns(all);
    }
    options.kinds = fields
        .iter()
        .filter_map(|(name, field)| Some((name.clone(), kind_of(field.field_type)?)))
        .map(|(name, kind)| {
            // If text columns are given explicitly, other text fields are categories.
            let is_word = kind == ColumnKind::Text && !options.text.is_empty();
            (name, if is_word { ColumnKind::Category } else { kind })
        })
        .collect();
    Ok(options)
}

/// Narrows the default columns of a table that has windows or features. For a flow without features,
/// earlier releases take the fields alone, and a command keeps its result.
fn narrow(columns: &mut Vec<String>, flow: &CompiledFlow, output: &Output) {
    let definition = flow.definition();
    let (fields, computed): (Vec<String>, Vec<String>) =
        columns.iter().cloned().partition(|name| flow.schema().slot(name).is_some());
    if computed.is_empty() {
        return;
    }
    if definition.features.is_empty() && !fields.is_empty() {
        output.warn(format!(
            "The windows {} are left out: --features can name them.",
            computed.join(", ")
        ));
        *columns = fields;
    } else {
        let defaults = default_columns(flow, &[]);
        columns.retain(|name| defaults.contains(name));
    }
}

/// Returns the SHA-256 of the file. The cells and options stand for it where the file alone does not
/// determine the rows, because a training resumes by this hash.
pub(super) fn content_hash(
    whole_file: Option<&Path>,
    table: &CsvText,
    options: &TableArgs,
) -> Result<String, Failure> {
    let mut hash = Sha256::new();
    if let Some(path) = whole_file.filter(|path| path.is_file())
        && *options == TableArgs::default()
    {
        hash.update(data::read_bytes(path)?);
    } else {
        hash.update(format!("{options:?}"));
        let cells = table.header.iter().chain(table.rows.iter().flat_map(|row| row.iter()));
        cells.flat_map(|cell| [cell, "\0"]).for_each(|text| hash.update(text));
    }
    Ok(hex::encode(hash.finalize()))
}

/// Describes why a column cannot be an input of a model in the flow.
fn misfit(column: &str, fields: &IndexMap<String, Field>) -> Option<String> {
    match fields.get(column).map(|field| field.field_type) {
        None => {
            let near = verdict_config::name_suggestions::suggest_name(
                column,
                fields.keys().map(String::as_str),
            );
            let near = near.map(|near| format!(" (did you mean `{near}`?)")).unwrap_or_default();
            Some(format!(
                "the flow has no field `{column}`{near}: add it to the flow, or leave the column out"
            ))
        }
        Some(FieldType::Time | FieldType::Set | FieldType::Parties) => Some(format!(
            "the flow's field `{column}` is a {}, which no model reads: leave the column out",
            fields[column].field_type.as_str()
        )),
        Some(_) => None,
    }
}
