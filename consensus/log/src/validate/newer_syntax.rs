//! The gate for the syntax that programs before cluster version 13 cannot read.

use serde_json::Value as Json;
use verdict_config::kinds::ExpressionNames;
use verdict_config::name::is_plain_name;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::Catalogue;
use crate::command::FATES_SINCE;

/// The new YAML fields of each kind. A `*` stands for any name or position.
const NEW_FIELDS: [(ObjectKind, &str); 17] = [
    (ObjectKind::Flow, "mode"),
    (ObjectKind::Flow, "raw_rows"),
    (ObjectKind::Flow, "classify.accuracy"),
    (ObjectKind::Flow, "fields.*.empty"),
    (ObjectKind::Flow, "fields.*.absent"),
    (ObjectKind::Flow, "fields.*.column"),
    (ObjectKind::Flow, "fields.*.spelling"),
    (ObjectKind::Flow, "features.*.sensitive"),
    (ObjectKind::Flow, "record.reporting_currency"),
    (ObjectKind::Flow, "record.rates"),
    (ObjectKind::Flow, "sources.*.fields.*.party"),
    (ObjectKind::Label, "stops"),
    (ObjectKind::Label, "outcomes.*.went_through"),
    (ObjectKind::Learning, "thresholds"),
    (ObjectKind::Learning, "paused"),
    (ObjectKind::Learning, "schedule"),
    (ObjectKind::Learning, "gates.declines_let_in_max"),
];

/// Rejects the new syntax, also in the challenger of a rollout, until the cluster has the version.
pub(super) fn check(next: &Catalogue, touched: &[ObjectId]) -> Faults {
    let mut faults = Faults::new();
    if next.version() >= FATES_SINCE {
        return faults;
    }

    for (position, id) in touched.iter().enumerate() {
        let object = next.get(id).filter(|_| has_new_syntax(id.kind));
        let value = object.and_then(|object| object.json().ok());
        let Some(syntax) = value.and_then(|value| find_new_syntax(id.kind, &value)) else {
            continue;
        };
        let message = format!(
            "`{syntax}` in {id} needs version {FATES_SINCE} of the cluster, which has version {}: \
             upgrade every node first, and release the version if it is held",
            next.version()
        );
        faults.push(Fault::new(Code::UnknownKey, format!("changes[{position}].body"), message));
    }
    faults
}

fn has_new_syntax(kind: ObjectKind) -> bool {
    matches!(kind, ObjectKind::RuleSet | ObjectKind::Rollout)
        || NEW_FIELDS.iter().any(|(known, _)| *known == kind)
}

fn find_new_syntax(kind: ObjectKind, value: &Json) -> Option<&'static str> {
    let plan = if kind == ObjectKind::Learning { &value["rollout"] } else { value };
    if children(&plan["guardrails"]).any(|guardrail| guardrail["measure"] == "lost_declines") {
        return Some("lost_declines");
    }

    if kind == ObjectKind::Rollout {
        if has_path(value, "predicted") {
            return Some("predicted");
        }
        let is_score =
            |level: &Json| level.as_i64().is_some_and(|level| i32::try_from(level).is_ok());
        if !children(&value["levels"]).all(is_score) {
            return Some("levels as probabilities");
        }
        return children(&value["changes"]).find_map(|change| {
            find_new_syntax(serde_json::from_value(change["kind"].clone()).ok()?, &change["body"])
        });
    }

    if kind == ObjectKind::Learning
        && let Some(field) = find_wider_learning_value(value)
    {
        return Some(field);
    }

    if children(&value["fields"]).any(|field| field["normalise"] == "html") {
        return Some("normalise: html");
    }

    let field = NEW_FIELDS.iter().find(|(known, path)| *known == kind && has_path(value, path));
    field.map(|(_, path)| *path).or_else(|| find_newer_function(value))
}

/// Returns a field of a learning object whose value older programs reject.
fn find_wider_learning_value(value: &Json) -> Option<&'static str> {
    /// The default of `data.recent_rows` in older programs. It must not exceed `data.rows_max`.
    const RECENT_ROWS: u64 = 5_000;

    let data = &value["data"];
    let is_small = data["rows_max"].as_u64().is_some_and(|rows| rows < RECENT_ROWS);
    if is_small && data["recent_rows"].is_null() {
        return Some("data.rows_max");
    }
    if !children(&value["approvers"]).filter_map(Json::as_str).all(is_plain_name) {
        return Some("approvers");
    }

    let numbers = [("data", "recent_rows"), ("data", "replay"), ("gates", "gain_min")];
    let is_null = |(parent, name): &(&str, &str)| value[*parent].get(*name) == Some(&Json::Null);
    numbers.iter().any(is_null).then_some("null")
}

fn children(value: &Json) -> impl Iterator<Item = &Json> {
    let members = value.as_object().into_iter().flat_map(|object| object.values());
    members.chain(value.as_array().into_iter().flatten())
}

fn has_path(value: &Json, path: &str) -> bool {
    match path.split_once('.') {
        None => value.get(path).is_some(),
        Some(("*", rest)) => children(value).any(|child| has_path(child, rest)),
        Some((name, rest)) => has_path(&value[name], rest),
    }
}

/// Looks at every text, because expressions stand in many places.
fn find_newer_function(value: &Json) -> Option<&'static str> {
    match value {
        Json::String(text) => ExpressionNames::parse(text).newer_function,
        other => children(other).find_map(find_newer_function),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::TimestampMs;

    use super::*;
    use crate::command::{Author, Change, ChangeSet, Command, Propose};
    use crate::validate::DefinitionValidator;

    fn is_accepted(version: u16, flow: &Json) -> bool {
        let changes = vec![Change::put(ObjectKind::Flow, "x", flow.to_string())];
        let change_set = ChangeSet::new("r", "w", changes);
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
        let catalogue = Catalogue::default().at_version(version);
        crate::apply(&catalogue, &Command::Propose(propose), 1, &DefinitionValidator).is_ok()
    }

    #[test]
    fn new_syntax_waits_for_the_upgrade_of_all_nodes() {
        let plain = json!({
            "flow": "x",
            "fields": { "mode": { "type": "symbol" }, "email_domain": { "type": "symbol" } },
            "features": { "domain": "lower(email_domain)" },
        });
        assert!(is_accepted(FATES_SINCE - 1, &plain));

        for (name, value) in [
            ("mode", json!("live")),
            ("raw_rows", json!({})),
            ("fields", json!({ "a": { "type": "symbol", "empty": "absent" } })),
            ("fields", json!({ "a": { "type": "symbol", "column": "A" } })),
            ("fields", json!({ "a": { "type": "string", "normalise": "html" } })),
            ("features", json!({ "domain": "mode.email_domain()" })),
        ] {
            let mut flow = plain.clone();
            flow[name] = value;
            assert!(!is_accepted(FATES_SINCE - 1, &flow), "{flow}");
            assert!(is_accepted(FATES_SINCE, &flow), "{flow}");

            let rollout = json!({ "changes": [{ "kind": "flow", "name": "x", "body": flow }] });
            assert!(find_new_syntax(ObjectKind::Rollout, &rollout).is_some(), "{rollout}");
        }

        let rules = json!({ "rules": [{ "when": "known_share('words', text) < 0.5" }] });
        assert_eq!(find_new_syntax(ObjectKind::RuleSet, &rules), Some("known_share"));

        let label = json!({ "outcomes": [{}, { "went_through": true }] });
        assert_eq!(find_new_syntax(ObjectKind::Label, &label), Some("outcomes.*.went_through"));
    }
}
