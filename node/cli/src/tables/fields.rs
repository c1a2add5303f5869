//! The notes on cells that a flow's fields may read otherwise than the user expects.

use verdict_config::FieldType;
use verdict_config::definition::FlowDefinition;
use verdict_tables::{Fields, TableReader};

use crate::output::Output;

/// Returns the reader of a flow's fields, and prints the notes.
#[must_use]
pub fn field_reader(flow: &FlowDefinition, table: &TableReader, output: &Output) -> Fields {
    for (name, field) in &flow.fields {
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
    Fields::new(flow.fields.iter().map(|(name, field)| (name, field.field_type)), table)
}
