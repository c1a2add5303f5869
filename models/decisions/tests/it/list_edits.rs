//! People's entries and removals: every function sees them, and a replay needs none of them.

use serde_json::{Value as Json, json};
use verdict_config::definition::{Outcome, RowChange};
use verdict_decisions::{DecisionRecord, ListEdits};

use super::support::{World, flow};

const LIST: &str = "names";

fn world(when: &str) -> World {
    let rules = json!([{"id": "hit", "when": when, "then": {"outcome": "review"}}]);
    World::new(flow()).rules("risk", rules).list(LIST, &["Orlan Vestrakov"])
}

fn patch(world: &mut World, patch: Json) {
    let before = world.edits.rows(LIST).cloned().unwrap_or_default();
    let change = RowChange { revision: before.revision() + 1, ..RowChange::default() };
    let patch = serde_json::from_value(patch).unwrap();
    let (rows, _) = before.patched(&world.lists[LIST], &patch, change).unwrap();
    world.edits = world.edits.with_rows([(LIST, &rows)].into_iter());
}

/// Decides and replays.
fn hits(world: &World, name: &str) -> bool {
    world.answer_to(json!({"name": name}))["outcome"] == "review"
}

#[test]
fn every_function_sees_additions_and_removals() {
    for when in [
        "listed('names', name)",
        "listed('names', name.lower())",
        "keywords('names', name)",
        "name_match('names', name) >= 0.9",
        "known_share('names', name) > 0.9",
    ] {
        let mut world = world(when);
        let listed =
            |world: &World| ["orlan vestrakov", "mirela dunholt"].map(|name| hits(world, name));
        assert_eq!(listed(&world), [true, false], "{when}");

        patch(&mut world, json!({"add": [{"value": "Mirela Dunholt"}]}));
        assert_eq!(listed(&world), [true, true], "{when}");

        patch(&mut world, json!({"remove": ["Orlan Vestrakov"]}));
        assert_eq!(listed(&world), [false, true], "{when}");

        patch(&mut world, json!({"remove": ["Mirela Dunholt"]}));
        assert_eq!(listed(&world), [false, false], "{when}");
    }
}

#[test]
fn the_results_for_a_sensitive_field_are_sealed() {
    let mut world = world("listed('names', name)");
    world.flow["fields"]["name"]["sensitive"] = json!(true);
    patch(&mut world, json!({"add": [{"value": "Mirela Dunholt"}]}));

    let record = world.decide(json!({"name": "Mirela Dunholt"})).seal(0, false).unwrap().record;
    assert_eq!(record.open.outcome, Outcome::Review);
    assert!(record.open.lists.is_empty());

    let sealed = record.encode_sensitive().unwrap();
    let stored = DecisionRecord::decode(&record.encode_open().unwrap(), sealed.as_deref()).unwrap();
    world.edits = ListEdits::default();
    world.assert_replays(&stored);
}

#[test]
fn a_window_counts_an_old_decision_with_the_entries_of_its_revision() {
    let window = json!({"of": "count", "over": "1d", "key": [], "where": "listed('names', name)"});
    let mut world = world("windows.listed > 9").with("windows", json!({"listed": window}));
    let mut record = world.decide(json!({"name": "Mirela Dunholt"})).record;
    patch(&mut world, json!({"add": [{"value": "Mirela Dunholt"}]}));
    patch(&mut world, json!({"remove": ["Mirela Dunholt"]}));

    let flow = world.compile();
    flow.set_present_lists(&world.edits);
    for (revision, events) in [(0, 0), (1, 1), (2, 0), (1, 1)] {
        record.open.revision = revision;
        assert_eq!(flow.window_events(&record).len(), events, "revision {revision}");
    }
}
