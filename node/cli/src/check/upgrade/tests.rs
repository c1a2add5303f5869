//! Tests of the notes about an upgrade.

use std::collections::BTreeMap;

use verdict_compiler::{CatalogueObjects, CompileOptions, compile};
use verdict_config::catalogue::read_files;
use verdict_rules::RuleLimits;

use super::*;

const FLAGS: &str = r#"{ "flags": {
  "idle": { "state": "DISABLED", "variants": { "on": true }, "defaultVariant": "on" },
  "live": { "state": "ENABLED", "variants": { "on": true }, "defaultVariant": "on" }
} }"#;
const LABEL: &str =
    "label: fraud\nmature_after: 120d\noutcomes: [{ outcome: back, means: positive }]\n";
const WATCHED: &str = "value\nIvan Petrov\n";

/// Returns the object and the path of each note.
fn list_places(files: &[(&str, &str)]) -> Vec<String> {
    let files: BTreeMap<String, Vec<u8>> =
        files.iter().map(|(path, text)| ((*path).to_owned(), text.as_bytes().to_vec())).collect();
    let text = read_files(&files).unwrap();
    let options = CompileOptions { limits: RuleLimits::default(), check: true };
    let compilation = compile(&CatalogueObjects::from(&text), None, options);
    assert!(compilation.state.is_some(), "{:?}", compilation.report.faults);

    let notes = list_changes(&text, compilation.state.as_ref());
    let mut places: Vec<String> =
        notes.iter().map(|note| format!("{} {}", note.object, note.path)).collect();
    places.sort();
    places
}

#[test]
fn each_object_that_relies_on_a_changed_default_is_listed() {
    let flow = "flow: join\nunit: shop\nlabel: fraud\nrecord: durable\nrules: [join]\n\
        fields: { shop: { type: string }, owner: { type: string }, age: { type: int } }\n";
    let rules = "rule_set: join\nflow: join\nrules:
  - { id: idle, flag: idle, when: age > 1, then: { outcome: review } }
  - { id: live, flag: live, when: age > 2, then: { outcome: block } }
  - { id: trusted, when: age > 3, then: { allow: true } }
  - { id: watched, when: 'name_match(\"watched\", owner) > 0.9', then: { outcome: decline } }
";
    let experiment = "experiment: test\nflow: join\n\
        arms: [{ name: control, weight: 50 }, { name: other, weight: 50 }]\n";

    let places = list_places(&[
        ("flows/join.yaml", flow),
        ("rules/join.yaml", rules),
        ("flags/all.flagd.json", FLAGS),
        ("labels/fraud.yaml", LABEL),
        ("lists/watched.csv", WATCHED),
        ("guards/rules.yaml", "guard: rules\nobjects: [rule_set]\n"),
        ("experiments/test.yaml", experiment),
    ]);
    let expected = [
        "experiment/test flow",
        "flow/join fields",
        // The implicit queue, and the monitoring.
        "flow/join flow",
        "flow/join flow",
        "flow/join label",
        "flow/join record",
        "guard/rules objects",
        "list/watched ",
        "rule_set/join rules[0].flag",
        "rule_set/join rules[2].then.allow",
        "rule_set/join rules[3]",
    ];
    assert_eq!(places, expected);
}

#[test]
fn objects_that_state_their_choices_are_not_listed() {
    let flow = "flow: join\nunit: shop\nlabel: fraud\nrecord: { keep_days: 400 }\nrules: [join]\n\
        review: { queue: none }\n\
        fields: { shop: { type: string }, country: { type: symbol, sensitive: false } }\n";
    let rules = "rule_set: join\nflow: join\nrules:
  - { id: banned, category: sanctions, unknown: no_match, when: country == \"XA\", then: { outcome: block } }
  - { id: live, flag: live, when: country == \"XB\", then: { outcome: decline } }
  - { id: trusted, when: shop == \"own\", then: { allow: true } }
";

    let places = list_places(&[
        ("flows/join.yaml", flow),
        ("rules/join.yaml", rules),
        ("flags/all.flagd.json", FLAGS),
        ("labels/fraud.yaml", LABEL),
        ("lists/watched.csv", WATCHED),
    ]);
    assert_eq!(places, [""; 0]);
}

#[test]
fn a_flow_that_cannot_review_gets_no_note_on_its_queue() {
    let flow = "flow: pay\nrules: [pay]\nfields: { amount: { type: int } }\n";
    let rules = "rule_set: pay\nflow: pay\n\
        rules: [{ id: large, when: amount > 9, then: { outcome: decline } }]\n";

    assert_eq!(list_places(&[("flows/pay.yaml", flow), ("rules/pay.yaml", rules)]), [""; 0]);
}

#[test]
fn a_rule_that_looks_up_terminated_owners_is_listed() {
    let flow = "flow: join\nrules: [join]\nreview: { queue: desk }\n\
        fields: { owners: { type: parties, sensitive: true } }\n";
    let rules = "rule_set: join\nflow: join\nrules:
  - { id: back, when: 'listed(\"watched\", owners)', then: { outcome: review } }
";

    let places = list_places(&[
        ("flows/join.yaml", flow),
        ("rules/join.yaml", rules),
        ("queues/desk.yaml", "queue: desk\nlists: [watched]\n"),
        ("lists/watched.csv", WATCHED),
    ]);
    assert_eq!(places, ["rule_set/join rules[0].when"]);
}
