//! Responses of older programs, converted to today's form so that a replay can be compared.
//!
//! Older responses list every unknown rule, have no exposures, and their evidence has the members
//! of all kinds, mostly `null`. Programs before cluster version 6 gave no principal reasons.

use serde_json::{Value as Json, json};

/// Member of an evidence in an older response, with the kind that has it. The first one that is not
/// `null` determines the kind.
const KINDS: [(&str, &str); 6] = [
    ("terms", "keywords"),
    ("explanation", "name"),
    ("list", "list"),
    ("table", "table"),
    ("values", "values"),
    ("score", "model"),
];

/// Returns whether a response is that of a program before cluster version 6.
pub(super) fn lacks_principal_reasons(response: &[u8]) -> bool {
    #[derive(serde::Deserialize)]
    struct Response {
        principal_reasons: Option<serde::de::IgnoredAny>,
    }
    serde_json::from_slice::<Response>(response)
        .is_ok_and(|found| found.principal_reasons.is_none())
}

/// Converts a recorded response. Members that older responses do not have are taken from the
/// replayed one.
pub(super) fn convert(recorded: &mut Json, replayed: &Json) {
    if let Some(members) = recorded.as_object_mut() {
        members.entry("principal_reasons").or_insert_with(|| replayed["principal_reasons"].clone());
    }
    if recorded.get("exposures").is_some() {
        return;
    }
    if let Some(members) = recorded.as_object_mut() {
        members.insert("exposures".to_owned(), replayed["exposures"].clone());
    }
    if let Some(rules) = recorded.get_mut("rules").and_then(Json::as_object_mut) {
        rules.insert("unknown_others".to_owned(), json!(0));
    }
    for reason in array_of(recorded.get_mut("reasons")) {
        if let Some(evidence) = reason.get_mut("evidence") {
            convert_evidence(evidence);
        }
    }
}

fn convert_evidence(evidence: &mut Json) {
    let Some(members) = evidence.as_object_mut() else { return };
    let is_known = |member: &str| members.get(member).is_some_and(|value| !value.is_null());
    let kind = KINDS.iter().find(|(member, _)| is_known(member)).map(|(_, kind)| *kind);
    // The field of an entry is `null` if the value in the list is not that of a field.
    members.retain(|name, value| !value.is_null() || (name == "field" && kind == Some("list")));
    members.insert("kind".to_owned(), json!(kind));
    for other in array_of(members.get_mut("also")) {
        convert_evidence(other);
    }
}

fn array_of(value: Option<&mut Json>) -> impl Iterator<Item = &mut Json> {
    value.and_then(Json::as_array_mut).into_iter().flatten()
}
