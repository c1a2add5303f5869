//! Tests of static findings.

use serde_json::{Value as Json, json};
use verdict_rules::FindingKind;

use crate::harness::World;

fn found(rules: Json) -> Vec<(FindingKind, String, Option<String>)> {
    let set = World::new().compile(rules).unwrap();
    set.findings().iter().map(|f| (f.kind, f.rule.clone(), f.other.clone())).collect()
}

#[test]
fn dead_and_constant_rules_are_found() {
    for (when, expected) in [
        ("count > 5 && count < 3", Some(FindingKind::Dead)),
        ("count > 5 && count < 6", Some(FindingKind::Dead)),
        ("amount > 5 && amount < 6", None),
        ("amount > 5 && amount <= 5", Some(FindingKind::Dead)),
        ("amount >= 5 && amount <= 5", None),
        ("country == \"GB\" && country == \"US\"", Some(FindingKind::Dead)),
        ("country == \"GB\" && country in [\"GB\", \"US\"]", None),
        ("country in [\"GB\"] && country != \"GB\"", Some(FindingKind::Dead)),
        ("active && !active", Some(FindingKind::Dead)),
        ("has(amount) && !has(amount)", Some(FindingKind::Dead)),
        ("!has(amount) && amount > 5", Some(FindingKind::Dead)),
        ("keywords(\"gambling\", name) && !keywords(\"gambling\", name)", Some(FindingKind::Dead)),
        ("false && active", Some(FindingKind::Dead)),
        ("count in []", Some(FindingKind::Dead)),
        ("(count > 5 && count < 3) || active", None),
        ("true", None),
        ("false", None),
        ("active || true", Some(FindingKind::Always)),
        ("\"a\" in tags && \"b\" in tags", None),
    ] {
        let kinds: Vec<_> = found(json!([{ "id": "r", "when": when }]))
            .into_iter()
            .map(|(kind, ..)| kind)
            .collect();
        assert_eq!(kinds, expected.into_iter().collect::<Vec<_>>(), "{when}");
    }
}

#[test]
fn shadowed_and_contradictory_pairs_are_found() {
    let pair = |a: Json, b: Json| {
        let mut rules = [a, b];
        for (rule, id) in rules.iter_mut().zip(["a", "b"]) {
            rule["id"] = json!(id);
        }
        found(json!(rules))
    };
    let pair_finding =
        |kind, rule: &str, other: &str| vec![(kind, rule.to_owned(), Some(other.to_owned()))];
    let review = json!({ "outcome": "review" });
    assert_eq!(
        pair(
            json!({ "when": "count > 10 && active", "then": review }),
            json!({ "when": "count > 5", "then": { "outcome": "decline" } })
        ),
        pair_finding(FindingKind::Shadowed, "a", "b")
    );
    assert_eq!(
        pair(
            json!({ "when": "country == \"GB\"", "then": { "outcome": "decline" } }),
            json!({ "when": "country in [\"GB\", \"US\"]", "then": { "allow": true } })
        ),
        pair_finding(FindingKind::Contradictory, "a", "b")
    );
    assert_eq!(
        pair(
            json!({ "when": "country == \"GB\"", "then": { "outcome": "decline" }, "category": "sanctions" }),
            json!({ "when": "country in [\"GB\", \"US\"]", "then": { "allow": true } })
        ),
        [],
        "an allow never reaches sanctions"
    );
    assert_eq!(
        pair(
            json!({ "when": "active && count > 5", "then": { "points": 5 } }),
            json!({ "when": "5 < count && active", "then": { "points": 5 } })
        ),
        pair_finding(FindingKind::Shadowed, "b", "a")
    );
    assert_eq!(
        pair(
            json!({ "when": "count > 10", "then": { "points": 50 } }),
            json!({ "when": "count > 5", "then": { "points": 50 } })
        ),
        [],
        "points add up"
    );
    assert_eq!(
        pair(
            json!({ "when": "count > 10", "then": review }),
            json!({ "when": "count > 20", "then": review })
        ),
        pair_finding(FindingKind::Shadowed, "b", "a")
    );
    assert_eq!(
        pair(
            json!({ "when": "count > 10", "then": { "label": "x" } }),
            json!({ "when": "count > 10", "then": { "label": "y" } })
        )
        .len(),
        2
    );
}

#[test]
fn capitals_compared_with_lower_case_text_are_found() {
    let world = World::new();
    let set = world
        .compile(json!([
            { "id": "a", "when": "lower(country) == \"GB\" || name.lower() in [\"x\", \"\u{c9}a\"]" },
            { "id": "b", "when": "lower(country) == \"gb\" && country != \"GB\"" },
        ]))
        .unwrap();
    let found: Vec<_> = set
        .findings()
        .iter()
        .filter(|finding| finding.kind == FindingKind::NeverEqual)
        .map(|finding| (finding.path.as_str(), finding.message.as_str()))
        .collect();
    let expected = [
        ("rules[0].when", "no text in lower case is \"GB\": write \"gb\""),
        ("rules[0].when", "no text in lower case is \"\u{c9}a\": write \"\u{e9}a\""),
    ];
    assert_eq!(found, expected);
}

#[test]
fn impossible_values_of_calendar_parts_are_found() {
    let world = World::new();
    let check = |when: &str, part: Option<&str>| {
        let set = world.compile(json!([{ "id": "a", "when": when }])).unwrap();
        let mut found = set.findings().iter();
        let found = found.find(|finding| finding.kind == FindingKind::NeverEqual);
        let message = found.map(|finding| finding.message.as_str()).unwrap_or_default();
        assert_eq!(found.is_some(), part.is_some(), "{when}: {message}");
        assert!(message.contains(part.unwrap_or_default()), "{when}: {message}");
    };
    check("as_of.getMonth() == 12", Some("0 to 11, January is 0"));
    check("as_of.getMonth(\"Europe/Berlin\") > 11", Some("0 to 11"));
    check("as_of.getDayOfWeek() in [6, 7]", Some("Sunday is 0: a comparison with 7"));
    check("as_of.getHours() >= 24 || as_of.getHours() < 6", Some("0 to 23"));
    check("as_of.getDate() < 1", Some("1 to 31"));
    check("as_of.getMonth() == 11 && as_of.getDate() >= 31 && as_of.getHours() > 22", None);
    check("as_of.date() == \"25.12.2026\"", Some("write it like \"2026-12-25\""));
    check("as_of.date() in [\"2026-12-25\", \"2026-02-30\"]", Some("\"2026-02-30\""));
    check("as_of.date() == \"2026-12-25\"", None);
    check(
        "listed(\"licensed\", as_of.date())",
        Some("list licensed: no date is written \"gb-1\" (and 1 more)"),
    );
}
