//! The gate for windows that programs before regions cannot compile.

use serde_json::Value as Json;
use verdict_config::kinds::ExpressionNames;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::Catalogue;
use crate::command::REGIONS_SINCE;

/// Rejects named windows, `window_last` and `exact` until the cluster has the version.
pub(super) fn check(next: &Catalogue, touched: &[ObjectId]) -> Faults {
    if next.version() >= REGIONS_SINCE {
        return Faults::new();
    }
    let fault = |(position, id): (usize, &ObjectId)| {
        let value = || serde_json::from_slice::<Json>(&next.get(id)?.body).ok();
        let (feature, path) = match id.kind {
            ObjectKind::Flow => find_in_flow(&value()?)?,
            ObjectKind::RuleSet => find_in_conditions(&value()?["rules"], "rules")?,
            _ => return None,
        };
        let message = format!(
            "{feature} needs version {REGIONS_SINCE} of the cluster, which has version {}: \
             upgrade every node first, and release the version if it is held",
            next.version()
        );
        Some(Fault::new(Code::UnknownKey, format!("changes[{position}].body.{path}"), message))
    };
    touched.iter().enumerate().filter_map(fault).collect()
}

/// Returns the first new feature of a flow, and its path.
fn find_in_flow(flow: &Json) -> Option<(&'static str, String)> {
    let named = flow.get("windows").map(|_| ("the key `windows`", "windows".to_owned()));
    named.or_else(|| find_in_conditions(&flow["score"]["segments"], "score.segments"))
}

fn find_in_conditions(items: &Json, path: &str) -> Option<(&'static str, String)> {
    let is_new = |when: &str| ExpressionNames::parse(when).has_last_or_exact;
    let position =
        items.as_array()?.iter().position(|it| it["when"].as_str().is_some_and(is_new))?;
    Some(("`window_last` or `exact`", format!("{path}[{position}].when")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::TimestampMs;

    use super::*;
    use crate::command::{Author, Change, ChangeSet, Command, Propose};
    use crate::validate::DefinitionValidator;

    fn is_accepted(version: u16, flow: &Json, when: &str) -> bool {
        let set = json!({"rule_set": "x", "flow": "x", "rules": [{"id": "a", "when": when}]});
        let changes = vec![
            Change::put(ObjectKind::Flow, "x", flow.to_string()),
            Change::put(ObjectKind::RuleSet, "x", set.to_string()),
        ];
        let change_set = ChangeSet::new("r", "w", changes);
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
        let catalogue = Catalogue::default().at_version(version);
        crate::apply(&catalogue, &Command::Propose(propose), 1, &DefinitionValidator).is_ok()
    }

    #[test]
    fn new_windows_wait_for_the_version_of_regions() {
        let plain = json!({"flow": "x", "fields": {"card": {"type": "string"}}});
        let mut named = plain.clone();
        named["windows"] = json!({"tries": {"of": "count", "over": "1h", "key": "card"}});
        let old = r#"window_sum("1h", card, exact) > 1"#;
        assert!(is_accepted(REGIONS_SINCE - 1, &plain, old));
        for (flow, when) in [
            (&named, old),
            (&plain, r#"window_count("1h", card, exact) > 1"#),
            (&plain, r#""1h".window_count(card, (exact)) > 1"#),
            (&plain, r#"window_last("1h", card, card) == "a""#),
        ] {
            assert!(!is_accepted(REGIONS_SINCE - 1, flow, when), "{when}");
            assert!(is_accepted(REGIONS_SINCE, flow, when), "{when}");
        }
    }
}
