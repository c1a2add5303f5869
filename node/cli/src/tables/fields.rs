//! The notes on cells that a flow's fields may read otherwise than the user expects.

use verdict_config::definition::FlowDefinition;
use verdict_config::kinds::ExpressionNames;
use verdict_config::{FieldType, ObjectKind};
use verdict_tables::{Fields, TableReader};

use crate::Failure;
use crate::admin::changes;
use crate::client::HttpClient;
use crate::output::Output;

/// Returns the reader of a flow's fields, and prints the notes.
#[must_use]
pub fn field_reader(
    flow: &FlowDefinition,
    keys: &[String],
    table: &TableReader,
    output: &Output,
) -> Fields {
    for (name, field) in &flow.fields {
        let is_key = keys.contains(name)
            && matches!(field.field_type, FieldType::Symbol | FieldType::String);
        let name = table.column_of(name).unwrap_or(name);
        if is_key && table.header().find_column("decision_id").is_none() {
            note_key(table, name, output);
        }
        if field.field_type == FieldType::Time {
            super::note_zone(table, name, output);
        }
        let evidence = table.evidence(name);
        if evidence.has_loose_accents {
            output.warn(format!(
                "column `{name}` has accents as separate characters, so `==` and keys of windows \
                 tell its texts from those that people type. Save the file in Unicode's form NFC."
            ));
        }
        if field.field_type == FieldType::Float && evidence.has_ranges {
            output.note(format!("Note: a range in column `{name}` counts as its middle."));
        }
    }
    Fields::new(flow.fields.iter().map(|(name, field)| (name, field.field_type)), keys, table)
}

fn note_key(table: &TableReader, name: &str, output: &Output) {
    let evidence = table.evidence(name);
    if evidence.has_float_keys() {
        output.note(format!("Note: the keys in column `{name}` are read as whole numbers."));
    }
    if evidence.has_missing_keys() {
        output.note(format!(
            "Note: texts such as NULL and n/a in column `{name}` are read as no key."
        ));
    }
    if evidence.has_exponents {
        output.warn(format!(
            "column `{name}` has keys such as 4.7E+15, which have lost digits, so several may count as \
             one. Export the column as text."
        ));
    }
}

/// Returns the names of the unit and of the windows' keys in a flow of a node.
///
/// # Errors
/// The node does not give a rule set.
pub fn read_keys(client: &mut HttpClient, flow: &FlowDefinition) -> Result<Vec<String>, Failure> {
    let mut texts = vec![serde_json::json!(flow.features)];
    for name in &flow.rules {
        texts.push(changes::value(&changes::read(client, ObjectKind::RuleSet, name)?)?);
    }
    let text = serde_json::Value::from(texts).to_string().replace("\\n", " ");
    // The key is the second argument of a call.
    let called = text.split("window_").skip(1).filter_map(|call| {
        let (_, rest) = call.split_once(',')?;
        let ends: &[char] = if rest.trim_start().starts_with('[') { &[']'] } else { &[',', ')'] };
        rest.split(ends).next()
    });
    let names = called.flat_map(|key| ExpressionNames::parse(key).names);
    Ok(names.chain(flow.named_keys()).collect())
}
