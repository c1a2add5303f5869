//! Tests that read, change and write a catalogue folder.

use std::collections::BTreeMap;

use serde_json::json;
use verdict_config::catalogue::{plan_files, read_files, write_files};
use verdict_config::{Code, Fault, ObjectId, ObjectKind, ObjectName};

const RULES: &str = r#"# a comment that a save keeps
rule_set: risk
flow: onboarding
rules:
  - id: words
    category: prohibited
    severity: high
    when: keywords("gambling", description) && country != "NO"
    unknown: review
    then: { points: 300, outcome: review, reason: KW_GAMBLING }
    tests:
      - given: { description: "online sports betting", country: NO }
        expect: { hit: false }
"#;

const FLOW: &str = r#"flow: onboarding
unit: name
fields:
  name: { type: string, need: required, max_chars: 300 }
  description: { type: string, need: expected }
  country: { type: symbol }
rules: [risk]
classify: { scheme: naics2022, model: { flag: industry-model }, delta: 0.10 }
score: { base: 0, levels: { medium: 300, high: 600, critical: 850 } }
record: durable
"#;

const FLAGS: &str = r#"{
  "$schema": "https://flagd.dev/schema/v0/flags.json",
  "flags": {
    "industry-model": {
      "state": "ENABLED",
      "variants": { "on": "industry", "off": "none" },
      "defaultVariant": "on"
    }
  }
}
"#;

fn folder() -> BTreeMap<String, Vec<u8>> {
    [
        ("rules/risk.yaml", RULES),
        ("flows/onboarding.yaml", FLOW),
        ("flags/models.flagd.json", FLAGS),
        ("lists/gambling.csv", "value,comment\nsports betting,plain\ncasino,\n"),
        ("tables/codes.csv", "label,mcc\n72,5812\n"),
        ("README.md", "not an object"),
    ]
    .into_iter()
    .map(|(path, text)| (path.to_owned(), text.as_bytes().to_vec()))
    .collect()
}

fn id(kind: ObjectKind, name: &str) -> ObjectId {
    ObjectId { kind, name: ObjectName::new(kind, name).unwrap() }
}

#[test]
fn a_folder_round_trips_through_objects() {
    let text = read_files(&folder()).unwrap();
    let rules = &text.objects[&id(ObjectKind::RuleSet, "risk")].body;
    assert_eq!(rules["rules"][0]["tests"][0]["given"]["country"], json!("NO"));
    assert_eq!(text.objects[&id(ObjectKind::Flag, "industry-model")].body["state"], "ENABLED");

    let objects: BTreeMap<_, _> =
        text.objects.iter().map(|(id, object)| (id.clone(), object.body.clone())).collect();
    let again = read_files(&write_files(&objects).unwrap()).unwrap();
    assert!(again.objects.keys().eq(text.objects.keys()), "{:?}", again.objects.keys());
    // The written files have the same meaning, so a second export plans no writes.
    let objects_again: BTreeMap<_, _> =
        again.objects.iter().map(|(id, object)| (id.clone(), object.body.clone())).collect();
    assert_eq!(plan_files(&text, &objects).unwrap(), Default::default());
    assert_eq!(plan_files(&text, &objects_again).unwrap(), Default::default());
}

#[test]
fn a_change_touches_only_its_own_file() {
    let text = read_files(&folder()).unwrap();
    let mut objects: BTreeMap<_, _> =
        text.objects.iter().map(|(id, object)| (id.clone(), object.body.clone())).collect();
    objects.get_mut(&id(ObjectKind::Flag, "industry-model")).unwrap()["state"] = json!("DISABLED");
    objects.remove(&id(ObjectKind::Table, "codes"));
    let plan = plan_files(&text, &objects).unwrap();
    assert_eq!(plan.writes.keys().collect::<Vec<_>>(), ["flags/models.flagd.json"]);
    assert_eq!(plan.deletes.iter().collect::<Vec<_>>(), ["tables/codes.csv"]);
}

#[test]
fn every_fault_of_every_file_has_a_position() {
    let mut files = folder();
    let broken_rules =
        RULES.replace("severity: high", "severity: highest").replace("points: 300", "points: 3000");
    files.insert("rules/risk.yaml".to_owned(), broken_rules.into_bytes());
    files.insert(
        "flows/onboarding.yaml".to_owned(),
        FLOW.replace("need: expected", "neeed: x").into_bytes(),
    );
    files.insert("lists/gambling.csv".to_owned(), b"value,expires\nx,soon\n".to_vec());
    files.insert("lists/other.txt".to_owned(), b"x".to_vec());
    let faults = read_files(&files).unwrap_err();
    let places: Vec<_> = faults
        .iter()
        .map(|fault| (fault.file.as_deref().unwrap(), fault.line.unwrap(), fault.code))
        .collect();
    let expected = [
        ("flows/onboarding.yaml", 5, Code::UnknownKey),
        ("lists/gambling.csv", 2, Code::InvalidValue),
        ("lists/other.txt", 1, Code::InvalidName),
        ("rules/risk.yaml", 7, Code::InvalidValue),
    ];
    assert_eq!(places, expected, "{faults:#?}");
}

#[test]
fn a_file_is_parsed_once_for_all_its_faults() {
    // If the text were parsed once per fault, these files would take hours.
    let lines = format!("rule_set: a\nflow: f\nrules:\n{}", "  - a\n".repeat(20_000));
    let line = format!("rule_set: a\nflow: f\nrules: [{}]\n", "a, ".repeat(20_000));
    for (text, place) in [(lines, (103, 5)), (line, (3, 306))] {
        let files = BTreeMap::from([("rules/a.yaml".to_owned(), text.into_bytes())]);
        let faults = read_files(&files).unwrap_err();
        assert_eq!(faults.len(), 101);
        assert_eq!((faults[99].line, faults[99].column), (Some(place.0), Some(place.1)));
        assert!(faults[100].message.contains("19900 more"), "{}", faults[100]);
    }
}

#[test]
fn later_faults_of_a_file_are_located_by_one_parse() {
    let rule = |at: usize| {
        format!("  - {{id: r{at}, category: fraud, severity: low, when: x, then: {{points: 1}}}}\n")
    };
    let rules: String = (0..5_000).map(rule).collect();
    let yaml = format!("rule_set: a\nflow: f\nrules:\n{rules}");
    let csv = format!("value,expires\n{}", "x,\n".repeat(5_000));
    let files = BTreeMap::from([
        ("rules/a.yaml".to_owned(), yaml.into_bytes()),
        ("lists/b.csv".to_owned(), csv.into_bytes()),
    ]);
    let text = read_files(&files).unwrap();
    let rules = ObjectId {
        kind: ObjectKind::RuleSet,
        name: ObjectName::new(ObjectKind::RuleSet, "a").unwrap(),
    };
    let list =
        ObjectId { kind: ObjectKind::List, name: ObjectName::new(ObjectKind::List, "b").unwrap() };
    for at in 0..5_000_u32 {
        let place = |id: &ObjectId, path: String| {
            let fault = text.locate(id, Fault::new(Code::InvalidValue, path, "x"));
            (fault.line, fault.column)
        };
        let when = place(&rules, format!("rules[{at}].when"));
        assert_eq!(when.0, Some(at + 4));
        assert_eq!(place(&list, format!("entries[{at}].expires")), (Some(at + 2), Some(3)));
    }
}
