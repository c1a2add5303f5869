//! Tests of a flow's own parser, which must agree with the general one.

use proptest::test_runner::{Config, TestRunner};
use serde_json::json;
use verdict_decisions::request::{DecideRequest, parse_body};

use super::support::World;

const USUAL: &str = r#"{"request_id": "r", "as_of": "2026-01-01", "test": false, "input":
    {"x": -0.25, "card": "c\u00e9", "amount_net": "1.50", "amount_new": 7, "tags": ["b", "a"],
     "share": 1e-7, "note": null, "y": true}} "#;

fn world() -> World {
    World::new(json!({"flow": "test", "unit": "card", "fields": {
        "x": {"type": "float"}, "y": {"type": "bool"}, "note": {"type": "string"},
        "card": {"type": "symbol", "sensitive": true, "need": "required"},
        "amount_new": {"type": "int", "max": 100}, "amount_net": {"type": "decimal"},
        "share": {"type": "decimal", "unit": "percent"}, "tags": {"type": "set"},
    }}))
}

fn read(world: &World, body: &[u8]) -> Option<DecideRequest> {
    world.compile().slot_reader()?.read(body)
}

/// Compares the hash and the whole decision of both parsers. Returns whether the flow read the body.
fn compare(world: &World, body: &[u8]) -> bool {
    let Some(own) = read(world, body) else { return false };
    let general = parse_body(body).unwrap();
    assert_eq!(own.body_sha256(), general.body_sha256());
    let facts = |request| {
        let features = world.begin(&world.compile(), request).features();
        format!("{:?}", features.iter().collect::<Vec<_>>())
    };
    assert_eq!(facts(own.clone()), facts(general.clone()));
    assert_eq!(world.decide_request(own), world.decide_request(general));
    true
}

#[test]
fn both_parsers_agree_after_any_edit_of_one_byte() {
    let world = world();
    assert!(compare(&world, USUAL.as_bytes()));
    for at in 0..USUAL.len() {
        let (before, after) = USUAL.as_bytes().split_at(at);
        compare(&world, before);
        compare(&world, &[before, &after[1..]].concat());
        for byte in b"\"\\,:{}[ \n\x0c\x7f\xff01-.ex%".chunks(1) {
            compare(&world, &[before, byte, after].concat());
            compare(&world, &[before, byte, &after[1..]].concat());
        }
    }
}

#[test]
fn both_parsers_agree_on_numbers() {
    let world = world();
    let numbers = r"-?(0|[0-9]{1,3}|[0-9]{1,17})(\.0{0,6}[0-9]{0,9})?(|||[eE]-?[0-9]{1,3})";
    let cases = ("x|amount_net|amount_new", numbers);
    let mut runner = TestRunner::new(Config::with_cases(4_000));
    let result = runner.run(&cases, |(name, number)| {
        compare(&world, format!(r#"{{"input":{{"card":"c","{name}":{number}}}}}"#).as_bytes());
        compare(&world, format!(r#"{{"input":{{"card":"c","{name}":"{number}"}}}}"#).as_bytes());
        Ok(())
    });
    result.unwrap();
}

#[test]
fn faults_and_converted_values_go_to_the_general_parser() {
    for body in [
        r#"{"input":{"x":1}}"#,
        r#"{"input":{"card":null,"card":"c"}}"#,
        r#"{"input":{"card":"c"},"input":{"card":"c"}}"#,
        r#"{"input":{"card":"c"},"unit":null,"unit":"u"}"#,
        r#"{"input":{"card":"c","share":"12.5%"}}"#,
        r#"{"input":{"card":"\ud83d"}}"#,
    ] {
        assert!(!compare(&world(), body.as_bytes()), "{body}");
    }
}

#[test]
fn flags_still_read_the_input() {
    let targeting = json!({"if": [{"var": "y"}, "off", "on"]});
    let flag = json!({"state": "ENABLED", "variants": {"on": true, "off": false},
        "defaultVariant": "on", "targeting": targeting});
    let mut world = world().flag_body("stage", flag);
    world.flow["switches"] = json!({"flow": "stage"});
    assert!(compare(&world, USUAL.as_bytes()));
    let decided = world.decide_request(read(&world, USUAL.as_bytes()).unwrap());
    assert_eq!(decided.decision.degraded, ["flow_off".into()]);
}
