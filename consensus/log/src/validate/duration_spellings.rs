//! The gate for spellings of durations that programs before cluster version 11 cannot read.
//!
//! The log stores values as they were written, and such a program would stay at its last good
//! revision. The list below describes that program, so it never grows.

use serde_json::Value as Json;
use verdict_config::kinds::ExpressionNames;
use verdict_config::time::parse_duration_ms;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::Catalogue;

/// The first cluster version without this gate.
const DURATION_SPELLINGS_SINCE: u16 = 11;

/// The fields in which older programs read only one number with one unit, and no weeks.
const ONE_UNIT_FIELDS: [&str; 13] = [
    "age",
    "approval",
    "burst_window",
    "cool_down",
    "duration_max",
    "duration_min",
    "every",
    "interval",
    "mature_after",
    "time",
    "valid_for",
    "watch_for",
    "window",
];

/// Rejects the new spellings until the cluster has the version.
pub(super) fn check(next: &Catalogue, touched: &[ObjectId]) -> Faults {
    if next.version() >= DURATION_SPELLINGS_SINCE {
        return Faults::new();
    }
    let fault = |(position, id): (usize, &ObjectId)| {
        use ObjectKind::{Flag, List, Model, Segment, Table};
        // These kinds hold users' data, and no duration that a node reads.
        let object =
            next.get(id).filter(|_| !matches!(id.kind, Flag | List | Model | Segment | Table))?;
        let spelling = find_new_spelling("", &serde_json::from_slice(&object.body).ok()?)?;
        let message = format!(
            "the duration {} needs version {DURATION_SPELLINGS_SINCE} of the cluster, which has \
             version {}: write it like 14d or 90m, or upgrade every node first",
            verdict_config::csv::quote_excerpt(&spelling),
            next.version()
        );
        Some(Fault::new(Code::InvalidValue, format!("changes[{position}].body"), message))
    };
    touched.iter().enumerate().filter_map(fault).collect()
}

fn find_new_spelling(field: &str, value: &Json) -> Option<String> {
    match value {
        Json::Array(items) => items.iter().find_map(|item| find_new_spelling(field, item)),
        // Tests of rules have calls of windows as the names of fields.
        Json::Object(fields) => fields.iter().find_map(|(name, value)| {
            find_in_expression(name).or_else(|| find_new_spelling(name, value))
        }),
        Json::String(text) if field == "over" => is_new_in_rules(text).then(|| text.clone()),
        Json::String(text) if ONE_UNIT_FIELDS.contains(&field) => {
            let is_old = text.trim_end_matches(['d', 'h', 'm', 's']).parse::<i64>().is_ok();
            (!is_old && parse_duration_ms(text).is_some()).then(|| text.clone())
        }
        Json::String(text) => find_in_expression(text),
        _ => None,
    }
}

fn find_in_expression(expression: &str) -> Option<String> {
    ExpressionNames::parse(expression).durations.into_iter().find(|text| is_new_in_rules(text))
}

fn is_new_in_rules(text: &str) -> bool {
    (text.contains(['w', '+']) || text.len() > 64) && parse_duration_ms(text).is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::TimestampMs;

    use super::*;
    use crate::command::{Author, Change, ChangeSet, Command, Propose};
    use crate::validate::DefinitionValidator;

    #[test]
    fn only_spellings_that_older_programs_cannot_read_are_found() {
        for (value, expected) in [
            (json!({"steps": [{"duration_min": "1h30m"}]}), Some("1h30m")),
            (json!({"every": "2w"}), Some("2w")),
            (json!({"over": "2w"}), Some("2w")),
            (json!({"when": r#"a - b > "1w".duration()"#}), Some("1w")),
            (json!({"windows": {r#"window_count("1w", card)"#: 1}}), Some("1w")),
            (json!({"every": "250ms", "over": "1h30m", "description": "2w"}), None),
            (json!({"when": r#"window_count("1h30m", card) > 1 && term == "2w""#}), None),
        ] {
            assert_eq!(find_new_spelling("", &value).as_deref(), expected, "{value}");
        }
    }

    #[test]
    fn weeks_wait_for_the_version_of_the_cluster() {
        let is_accepted = |version: u16, over: &str| {
            let mut flow = json!({"flow": "x", "fields": {"card": {"type": "string"}}});
            flow["windows"] = json!({"tries": {"of": "count", "over": over, "key": "card"}});
            let changes = vec![Change::put(ObjectKind::Flow, "x", flow.to_string())];
            let change_set = ChangeSet::new("r", "w", changes);
            let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
            let catalogue = Catalogue::default().at_version(version);
            crate::apply(&catalogue, &Command::Propose(propose), 1, &DefinitionValidator).is_ok()
        };
        assert!(is_accepted(DURATION_SPELLINGS_SINCE - 1, "14d"));
        assert!(!is_accepted(DURATION_SPELLINGS_SINCE - 1, "2w"));
        assert!(is_accepted(DURATION_SPELLINGS_SINCE, "2w"));
    }
}
