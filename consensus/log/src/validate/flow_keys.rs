//! The gate for the keys of flows, lists and API keys that programs before cluster version 12 cannot read.

use serde_json::Value as Json;
use verdict_config::time::{DAY_MS, parse_duration_ms};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::{Catalogue, challenger_flows};
use crate::command::APPLICATIONS_SINCE;

const NEW_KEYS: [&str; 15] = [
    "/sensitive",
    "/group",
    "/record/currency",
    "/window_store",
    "/on_failure/windows",
    "/classify/codes/models",
    "/unknown_fields",
    "/sources",
    "/review/rescreen",
    "/review/every",
    "/review/idle",
    "/record/legal_days",
    "/published",
    "/max_age",
    "/shrinks_to",
];

/// Returns the path of the first such key.
fn find_new_key(flow: &Json) -> Option<String> {
    let find = |section: &str, is_new: &dyn Fn(&Json) -> bool| {
        let (name, _) = flow[section].as_object()?.iter().find(|(_, value)| is_new(value))?;
        Some(format!("{section}.{name}"))
    };
    let is_new_field = |field: &Json| {
        ["unit", "learn", "normalise"].iter().any(|key| field.get(key).is_some())
            || field["type"] == "parties"
            || (field["type"] == "set" && field["indexed"] == true)
    };
    let is_new_window = |window: &Json| {
        window["over"] == "ever"
            || window["over"].as_str().and_then(parse_duration_ms) > Some(90 * DAY_MS)
            || window["of"] == "first_seen"
            || window.get("learn").is_some()
            || window["key"].is_array()
            || window["source_key"].is_array()
    };
    let own = NEW_KEYS.into_iter().find(|key| flow.pointer(key).is_some());
    let own = own.map(|key| key[1..].replace('/', "."));
    own.or_else(|| find("fields", &is_new_field)).or_else(|| find("windows", &is_new_window))
}

/// Rejects these keys, also in the challenger of a rollout, until the cluster has the version.
pub(super) fn check(next: &Catalogue, touched: &[ObjectId]) -> Faults {
    if next.version() >= APPLICATIONS_SINCE {
        return Faults::new();
    }
    let fault = |(position, id): (usize, &ObjectId)| {
        let object = next.get(id)?;
        let flows = match id.kind {
            ObjectKind::Flow | ObjectKind::List | ObjectKind::Key => {
                vec![(id.name.to_string(), object.json().ok()?)]
            }
            ObjectKind::Rollout => challenger_flows(&object.body),
            _ => return None,
        };
        let (name, key) =
            flows.iter().find_map(|(name, flow)| Some((name, find_new_key(flow)?)))?;
        let message = format!(
            "the key `{key}` of {name} needs version {APPLICATIONS_SINCE} of the \
             cluster, which has version {}: upgrade every node first, and release the version if \
             it is held",
            next.version()
        );
        Some(Fault::new(Code::UnknownKey, format!("changes[{position}].body"), message))
    };
    touched.iter().enumerate().filter_map(fault).collect()
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;

    use super::*;
    use crate::command::{Author, Change, ChangeSet, Command, Propose};
    use crate::validate::DefinitionValidator;

    #[test]
    fn long_windows_pairs_and_units_are_new() {
        let is_new = |section: &str, text: &str| {
            let value: Json = serde_json::from_str(text).unwrap();
            find_new_key(&serde_json::json!({ section: { "a": value } })).is_some()
        };
        for window in
            [r#"{"over":"91d"}"#, r#"{"over":"ever"}"#, r#"{"of":"first_seen"}"#, r#"{"key":[]}"#]
        {
            assert!(is_new("windows", window), "{window}");
        }
        assert!(is_new("fields", r#"{"unit":"money"}"#));
        assert!(!is_new("windows", r#"{"of":"count","over":"90d","key":"card"}"#));
    }

    #[test]
    fn the_key_waits_for_the_upgrade_of_all_nodes() {
        let is_accepted = |version: u16, flow: &str| {
            let changes = vec![Change::put(ObjectKind::Flow, "x", flow)];
            let change_set = ChangeSet::new("r", "w", changes);
            let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
            let catalogue = Catalogue::default().at_version(version);
            crate::apply(&catalogue, &Command::Propose(propose), 1, &DefinitionValidator).is_ok()
        };
        let ignoring = r#"{"flow":"x","fields":{},"unknown_fields":"ignore"}"#;
        assert!(is_accepted(APPLICATIONS_SINCE, ignoring));
        assert!(!is_accepted(APPLICATIONS_SINCE - 1, ignoring));
        assert!(is_accepted(APPLICATIONS_SINCE - 1, r#"{"flow":"x","fields":{}}"#));
    }
}
