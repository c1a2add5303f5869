//! Tests of flags that flagd serves although its schema rejects them, and of flags that are
//! probably mistakes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::flags::{
    EvaluationContext, FlagSet, file_text, parse_file, relax_document, validate_flag,
};

use super::compile_with;

fn targeted(targeting: &Json) -> Json {
    json!({ "state": "ENABLED", "variants": { "on": true, "off": false },
        "defaultVariant": "off", "targeting": targeting })
}

/// Returns targeting that flagd serves although its schema rejects it, each with a context and
/// flagd's result.
fn served_by_flagd() -> Vec<(Json, Json, &'static str)> {
    let on_if = |condition: Json| json!({ "if": [condition, "on", "off"] });
    vec![
        (on_if(json!({"sem_ver": [{"var": "v"}, "^", "1"]})), json!({"v": "1.9.0"}), "on"),
        (on_if(json!({"sem_ver": [{"var": "v"}, "=", "v1.2.3"]})), json!({"v": "1.2.3"}), "on"),
        (on_if(json!({"sem_ver": [{"var": "v"}, "=", "v1.0.0"]})), json!({"v": "1.0.1"}), "off"),
        (on_if(json!({"ends_with": [{"var": "id"}, 3]})), json!({"id": "a3"}), "off"),
        (json!({"fractional": [["on", 100], ["off", -50]]}), json!({}), "on"),
        (on_if(json!({"%": [{"var": "n"}, 2, 9]})), json!({"n": 3}), "on"),
        (on_if(json!({"no_such_operator": [1]})), json!({}), "PARSE_ERROR"),
    ]
}

fn evaluate(set: &FlagSet, fields: &Json) -> String {
    let context = EvaluationContext::new(Some("u"), fields.as_object().unwrap());
    let resolution = set.evaluate("f", &context, TimestampMs(0));
    match resolution.error {
        Some(error) => error.code.as_str().to_owned(),
        None => resolution.variant.unwrap_or("-").to_owned(),
    }
}

#[test]
fn strict_flags_reject_what_flagd_serves_with_a_warning() {
    for (targeting, context, expected) in served_by_flagd() {
        let strict = targeted(&targeting);
        assert_ne!(validate_flag("f", &strict), [], "{targeting}");
        let mut document = json!({ "flags": { "f": strict, "other": targeted(&json!({})) } });
        assert!(parse_file(document.to_string().as_bytes()).is_err(), "{targeting}");
        let relaxed = relax_document(&mut document, &BTreeSet::new());
        assert!(relaxed.is_changed, "{targeting}");
        let place = &relaxed.findings[0].path;
        assert!(place.starts_with("flags.f.targeting"), "{place}");
        assert_eq!(document["flags"]["f"]["strict"], false);
        assert!(document["flags"]["other"].get("strict").is_none());
        parse_file(file_text(&document).as_bytes()).unwrap();
        // A second call finds nothing more to mark.
        assert!(!relax_document(&mut document, &BTreeSet::new()).is_changed);
        let flags = json!({ "f": document["flags"]["f"] });
        let set = compile_with(&flags, &Json::Null, &BTreeMap::new()).unwrap();
        assert_eq!(evaluate(&set, &context), expected, "{targeting}");
        assert!(!set.warnings().is_empty(), "{targeting}");
    }
}

#[test]
fn rules_that_cannot_be_compiled_are_rejected_in_every_mode() {
    for targeting in [
        json!({"if": [{"==": [1, 1], "!=": [1, 2]}, "on", "off"]}),
        json!({"if": [{"$ref": 3}, "on", "off"]}),
        json!({}),
    ] {
        let mut flag = targeted(&targeting);
        flag["strict"] = json!(false);
        if targeting == json!({}) {
            flag["variants"] = json!({});
        }
        assert_ne!(validate_flag("f", &flag), [], "{targeting}");
    }
    // Older versions ignored this property, so any value is accepted and has no effect.
    let mut flag = targeted(&json!({}));
    flag["strict"] = json!("no");
    assert_eq!(validate_flag("f", &flag), []);
    let set = compile_with(&json!({ "f": flag }), &Json::Null, &BTreeMap::new()).unwrap();
    assert_eq!(set.warnings()[0].path, "flag/f.strict");
}

#[test]
fn evaluators_and_flag_lists_are_also_relaxed() {
    let condition = json!({"ends_with": [{"var": "id"}, 3]});
    let mut document = json!({
        "$schema": "https://flagd.dev/schema/v0/flagd.json",
        "flags": [{ "key": "f", "state": "ENABLED", "variants": { "on": true, "off": false },
            "defaultVariant": "off", "targeting": { "if": [{ "$ref": "odd" }, "on", "off"] } }],
        "$evaluators": { "odd": condition },
    });
    assert!(parse_file(document.to_string().as_bytes()).is_err());
    let relaxed = relax_document(&mut document, &BTreeSet::new());
    assert_eq!(relaxed.findings[0].path, "$evaluators.odd.ends_with[1]");
    assert_eq!(
        (document["strict"].clone(), document["flags"][0].get("strict")),
        (json!(false), None)
    );
    parse_file(document.to_string().as_bytes()).unwrap();
}

/// flagd replaces each `$ref` by the text of its condition, also in other conditions.
#[test]
fn references_between_evaluators_are_expanded() {
    let refer = |name: &str| targeted(&json!({ "if": [{ "$ref": name }, "on", "off"] }));
    let document = json!({
        "flags": { "f": refer("trusted") },
        "$evaluators": {
            "trusted": { "or": [{ "$ref": "staff" }, { "==": [{ "var": "role" }, "admin"] }] },
            "staff": { "and": [{ "$ref": "known" }, { "ends_with": [{ "var": "id" }, "@x"] }] },
            "known": { "!!": { "var": "id" } },
        },
    });
    let refused = parse_file(document.to_string().as_bytes()).unwrap_err();
    assert!(refused[0].message.contains("verdict import flagd"), "{refused:?}");
    let mut relaxed = document;
    let found = relax_document(&mut relaxed, &BTreeSet::new());
    let places: Vec<&str> = found.findings.iter().map(|fault| &*fault.path).collect();
    assert_eq!(
        (places, found.is_changed),
        (vec!["$evaluators.trusted", "$evaluators.staff"], true)
    );
    assert_eq!(relaxed.get("strict"), None);
    parse_file(file_text(&relaxed).as_bytes()).unwrap();
    let flags = json!({ "f": relaxed["flags"]["f"] });
    let set = compile_with(&flags, &relaxed["$evaluators"], &BTreeMap::new()).unwrap();
    for (context, expected) in [
        (json!({"id": "a@x"}), "on"),
        (json!({"role": "admin"}), "on"),
        (json!({"id": "a"}), "off"),
    ] {
        assert_eq!(evaluate(&set, &context), expected, "{context}");
    }
}

/// Returns the conditions form a cycle, refer to an unknown name, or double in size with each
/// reference. If a condition cannot be expanded, the flags that use it have an e
#[test]
fn evaluators_that_cannot_be_expanded_are_errors_of_their_flags() {
    let mut doubling = serde_json::Map::new();
    for level in 0..40 {
        let next = json!({ "$ref": format!("d{}", level + 1) });
        doubling.insert(format!("d{level}"), json!({ "and": [next, next] }));
    }
    doubling.insert("d40".to_owned(), json!({ "==": [1, 1] }));
    for (name, evaluators) in [
        ("a", json!({ "a": { "!": [{ "$ref": "b" }] }, "b": { "!": [{ "$ref": "a" }] } })),
        ("a", json!({ "a": { "$ref": "a" } })),
        ("a", json!({ "a": { "!": [{ "$ref": "nobody" }] } })),
        ("d0", Json::Object(doubling)),
    ] {
        let flag = targeted(&json!({ "if": [{ "$ref": name }, "on", "off"] }));
        let other = targeted(&json!({ "if": [true, "on"] }));
        let mut document = json!({ "flags": { "f": flag, "g": other }, "$evaluators": evaluators });
        let found = relax_document(&mut document, &BTreeSet::new());
        assert!(found.findings.iter().any(|fault| fault.path.ends_with("$ref")), "{name}");
        assert_eq!(document["strict"], false);
        let file = parse_file(file_text(&document).as_bytes()).unwrap();
        let files = BTreeMap::from([("x".to_owned(), file.setting)]);
        let flags = json!({ "f": document["flags"]["f"], "g": document["flags"]["g"] });
        let set = compile_with(&flags, &Json::Null, &files).unwrap();
        assert_eq!(evaluate(&set, &json!({})), "PARSE_ERROR", "{name}");
        let nobody = EvaluationContext::from_json(json!({})).unwrap();
        assert_eq!(set.evaluate("g", &nobody, TimestampMs(0)).variant, Some("on"), "{name}");
    }
}

#[test]
fn an_unknown_reference_is_an_error_of_its_flag_alone() {
    let refer = |name: &str| targeted(&json!({ "if": [{ "$ref": name }, "on", "off"] }));
    let mut document = json!({
        "flags": { "f": refer("nobody"), "staff": refer("staff"), "beta": refer("beta") },
        "$evaluators": { "staff": { "ends_with": [{ "var": "email" }, "@example.org"] } },
    });
    let relaxed = relax_document(&mut document, &BTreeSet::from(["beta".to_owned()]));
    assert_eq!(relaxed.findings.len(), 1, "{relaxed:?}");
    assert_eq!(relaxed.findings[0].path, "flags.f.targeting.if[0].$ref");
    let marks = ["f", "staff", "beta"].map(|key| document["flags"][key].get("strict").is_some());
    assert_eq!(marks, [true, false, false]);
    let segments = json!({ "staff": document["$evaluators"]["staff"] });
    let flags = json!({ "f": document["flags"]["f"], "staff": document["flags"]["staff"] });
    let set = compile_with(&flags, &segments, &BTreeMap::new()).unwrap();
    assert_eq!(evaluate(&set, &json!({})), "PARSE_ERROR");
    assert_eq!(set.warnings()[0].path, "flag/f.targeting");
    // Without `"strict": false` the unknown name is a fault.
    let mut strict = flags.clone();
    strict["f"].as_object_mut().unwrap().remove("strict");
    assert!(compile_with(&strict, &segments, &BTreeMap::new()).is_err());
}

/// Returns the paths of the warnings of an accepted flag.
fn doubts(targeting: &Json) -> Vec<String> {
    let set = compile_with(&json!({ "f": targeted(targeting) }), &Json::Null, &BTreeMap::new());
    set.unwrap().warnings().into_iter().map(|fault| fault.path).collect()
}

#[test]
fn ignored_arguments_and_impossible_conditions_are_warnings() {
    let on_if = |condition: Json| json!({ "if": [condition, "on", "off"] });
    let timestamp = json!({"var": "$flagd.timestamp"});
    for (targeting, path) in [
        (on_if(json!({"==": [{"-": [10, 2, 3]}, 5]})), "if[0].==[0].-"),
        (on_if(json!({"var": ["a", "b", "c"]})), "if[0].var"),
        (on_if(json!({"<": [timestamp, 1_767_225_600_000_i64]})), "if[0].<[1]"),
        (on_if(json!({">=": ["2026-01-01T00:00:00Z", timestamp]})), "if[0].>=[0]"),
        (on_if(json!({"===": [{"var": ["$flagd.timestamp"]}, "1767225600"]})), "if[0].===[1]"),
        (on_if(json!({"<": [0, timestamp, 1_767_225_600_000_i64]})), "if[0].<[2]"),
        (json!({"fractional": [["on", 0], ["off", 0]]}), "fractional"),
        (json!({"fractional": [{"var": "id"}, ["on", 0.0]]}), "fractional"),
    ] {
        assert_eq!(doubts(&targeting), [format!("flag/f.targeting.{path}")], "{targeting}");
    }
    for targeting in [
        on_if(json!({"==": [{"-": [10, 2]}, 8]})),
        on_if(json!({"<": [1_767_225_600, timestamp]})),
        on_if(json!({"<": [timestamp, "1767225600"]})),
        on_if(json!({"<": [{"var": "at"}, 1_767_225_600_000_i64]})),
        json!({"fractional": [["on", 0], ["off", 1]]}),
        json!({"fractional": [["on"], ["off", 0]]}),
        json!({"fractional": [["on", {"var": "w"}], ["off", 0]]}),
    ] {
        assert_eq!(doubts(&targeting), Vec::<String>::new(), "{targeting}");
    }
}

#[test]
fn suspicious_segments_have_warnings() {
    let segments = json!({ "odd": {"==": [{"-": [3, 2, 1]}, 0]} });
    let set = compile_with(&json!({}), &segments, &BTreeMap::new()).unwrap();
    assert_eq!(set.warnings()[0].path, "segment/odd.==[0].-");
}
