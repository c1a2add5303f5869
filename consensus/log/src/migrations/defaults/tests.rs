//! Tests of the migration of defaults, through the migration entry.

use serde_json::json;
use verdict_config::TimestampMs;
use verdict_config::definition::{RolloutDefinition, RolloutPhase, RolloutState};

use super::*;
use crate::CLUSTER_VERSION;
use crate::apply::apply;
use crate::command::{Author, ChangeSet, Command, Propose};
use crate::migrations::state::raise;
use crate::rollback::plan_rollback;
use crate::validate::NoValidation;

fn store(catalogue: &Catalogue, changes: Vec<Change>) -> Catalogue {
    let change_set = ChangeSet::new(format!("r{}", catalogue.revision()), "w", changes);
    let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_000) };
    apply(catalogue, &Command::Propose(propose), 0, &NoValidation).unwrap().catalogue
}

fn migrate(stored: &Catalogue) -> Catalogue {
    let mut migrated = stored.clone();
    raise(&mut migrated, CLUSTER_VERSION, 7);
    migrated
}

fn rules(limit: u32) -> Json {
    let rule =
        |flag: &str| json!({ "id": flag, "flag": flag, "when": format!("amount > {limit}") });
    json!({ "rule_set": "pay", "flow": "pay", "rules": (["on", "off", "gone"].map(rule)) })
}

fn put_rules(limit: u32) -> Change {
    Change::put(ObjectKind::RuleSet, "pay", rules(limit).to_string())
}

fn released_catalogue() -> Catalogue {
    let flag = |key: &str, state: &str| {
        let flag = json!({ "state": state, "variants": { "on": true }, "defaultVariant": "on" });
        Change::put(ObjectKind::Flag, key, flag.to_string())
    };
    let objects = vec![flag("on", "ENABLED"), flag("off", "DISABLED"), put_rules(1)];
    store(&Catalogue::default().at_version(13), objects)
}

fn flags_in(rule_set: &[u8]) -> Vec<String> {
    let rule_set: Json = serde_json::from_slice(rule_set).unwrap();
    let rules = rule_set["rules"].as_array().unwrap();
    rules.iter().filter_map(|rule| rule["flag"].as_str()).map(str::to_owned).collect()
}

fn served_flags(catalogue: &Catalogue) -> Vec<String> {
    flags_in(&catalogue.find(ObjectKind::RuleSet, "pay").unwrap().body)
}

#[test]
fn a_rule_behind_a_disabled_or_missing_flag_loses_its_flag() {
    let migrated = migrate(&released_catalogue());

    assert_eq!(served_flags(&migrated), ["on"]);
    assert_eq!(changes(&migrated), []);
}

#[test]
fn only_a_flow_with_a_model_and_windows_goes_on_with_young_windows() {
    let policies = |mut flow: Json| {
        keep_behaviour(&Catalogue::default(), ObjectKind::Flow, &mut flow);
        flow["on_failure"].clone()
    };
    let models = json!({ "risk": { "model": "risk" } });
    let windows = json!({ "day": { "of": "count", "over": "1d", "key": "card" } });

    let scored =
        json!({ "models": models, "windows": windows, "on_failure": { "model": "review" } });
    assert_eq!(policies(scored), json!({ "model": "review", "young_windows": "continue" }));
    let features = json!({ "tries": "window_count(\"1h\", card)" });
    let classified = json!({ "classify": { "model": "kind" }, "features": features });
    assert_eq!(policies(classified), json!({ "young_windows": "continue" }));

    assert_eq!(policies(json!({ "models": models })), Json::Null);
    assert_eq!(policies(json!({ "windows": windows })), Json::Null);
}

#[test]
fn a_live_rollout_goes_on_with_both_sides_migrated() {
    let other_side = json!([{ "kind": "rule_set", "name": "pay", "body": rules(2) }]);
    let rollout = json!({ "rollout": "next", "changes": other_side });
    let definition: RolloutDefinition = serde_json::from_value(rollout.clone()).unwrap();
    let undo = json!({ "objects": other_side });

    for phase in [RolloutPhase::Canary, RolloutPhase::Champion] {
        let released = released_catalogue();
        let base = released.find(ObjectKind::RuleSet, "pay").unwrap().hash.to_hex();
        let state = RolloutState {
            phase,
            definition_hash: definition.hash(),
            bases: [("rule_set/pay".to_owned(), Some(base))].into_iter().collect(),
            ..RolloutState::default()
        };
        let objects = [
            Change::put(ObjectKind::Rollout, "next", rollout.to_string()),
            Change::put(ObjectKind::RolloutState, "next", json!(state).to_string()),
            Change::put(ObjectKind::RolloutUndo, "next", undo.to_string()),
        ];
        let migrated = migrate(&with_changes(&released, &objects));

        let overlay = rollouts::overlay(&migrated, "next").unwrap();
        assert_eq!(flags_in(overlay[0].body.as_deref().unwrap()), ["on"]);
        assert_eq!(served_flags(&migrated), ["on"]);

        let run = rollouts::read(&migrated, "next").unwrap();
        assert_eq!(run.live_state().unwrap().definition_hash, run.definition.hash());
    }
}

#[test]
fn a_rollback_restores_an_idle_flag_only_if_somebody_put_it_after_the_migration() {
    let restored_flags = |catalogue: &Catalogue, revision: u64| {
        let rollback = plan_rollback(catalogue, "back", "w", revision, &[]).unwrap();
        flags_in(rollback.changes[0].body.as_deref().unwrap())
    };
    let migrated = migrate(&store(&released_catalogue(), vec![put_rules(2)]));
    assert_eq!(restored_flags(&migrated, 1), ["on"]);

    let deliberate = store(&migrated, vec![put_rules(3)]);
    let edited = store(&deliberate, vec![put_rules(4)]);
    assert_eq!(restored_flags(&edited, deliberate.revision()), ["on", "off", "gone"]);
}
