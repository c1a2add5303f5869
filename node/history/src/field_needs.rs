//! The needs of a flow for each field, for a reader of the archive, which has no sensitive value. Pure.

use serde_json::{Value as Json, json};
use verdict_config::{Field, FieldType, Presence};
use verdict_decisions::CompiledFlow;

/// The digits of a pseudonym in the archive's tables.
const PSEUDONYM_CHARS: u32 = 19;

/// Returns for each field whether it is `sensitive`, and its `need`: the `value`, a pseudonym as a
/// `key`, only its `presence`, or `nothing`.
pub(crate) fn field_needs(flow: &CompiledFlow) -> Json {
    let by_value = flow.fields_read_by_value();
    let compared = flow.compared_fields();

    let fields = flow.schema().fields().map(|(name, field)| {
        let need = if by_value.contains(name) {
            "value"
        } else if !compared.contains(name) && field.need == Presence::Optional {
            "nothing"
        } else if !accepts_pseudonym(field) {
            "value"
        } else if compared.contains(name) {
            "key"
        } else {
            "presence"
        };
        (name, json!({ "need": need, "sensitive": field.is_sensitive() }))
    });
    fields.collect()
}

fn accepts_pseudonym(field: &Field) -> bool {
    matches!(field.field_type, FieldType::Symbol | FieldType::String | FieldType::Int)
        && field.max_chars.is_none_or(|chars| chars >= PSEUDONYM_CHARS)
        && field.max.is_none()
        && field.symbols.is_none()
        && field.normalise.is_none()
}
