//! Tests that a flow does not approve what it could not check, and that older records replay as before.

use serde_json::{Value as Json, json};
use verdict_config::EvaluationVersion;

use super::support::{World, fields};

fn world(rules: Json) -> World {
    let flow = json!({
        "flow": "test",
        "fields": fields(),
        "sources": {"vendor": {"path": "/cards/{card}", "fields": {"fraud": {"type": "bool"}}}},
        "features": {
            "similarity": "name_match(\"names\", name)",
            "is_reported": "sources.vendor.fraud",
        },
        "rules": ["risk"],
    });
    World::new(flow).list("names", &["Orlan Vestrakov"]).rules("risk", rules)
}

/// Returns the outcome in evaluation version 5, and the present one.
fn outcomes(mut world: World, input: &Json) -> [Json; 2] {
    [EvaluationVersion::V5, EvaluationVersion::CURRENT].map(|version| {
        world.evaluation = version;
        world.answer_to(input.clone())["outcome"].clone()
    })
}

#[test]
fn a_name_that_nobody_could_screen_goes_to_review() {
    let input = json!({"name": "???"});
    for mut rule in [
        json!({"id": "listed", "when": "name_match(\"names\", name) >= 0.7"}),
        json!({"id": "listed", "when": "features.similarity >= 0.7"}),
        json!({"id": "listed", "when": "country == \"KP\"", "category": "sanctions"}),
    ] {
        rule["then"] = json!({"outcome": "block"});
        assert_eq!(outcomes(world(json!([rule])), &input), ["approve", "review"], "{rule}");
        let answer = world(json!([rule])).answer_to(input.clone());
        assert_eq!(answer["reasons"][0]["code"], "LISTED");
        assert_eq!(answer["reasons"][0]["unknown"], true);

        rule["unknown"] = json!("no_match");
        assert_eq!(outcomes(world(json!([rule])), &input), ["approve", "approve"], "{rule}");
    }
}

#[test]
fn an_ordinary_rule_and_an_allow_do_not_hit_while_unknown() {
    let rules = json!([
        {"id": "large", "when": "amount > 5", "then": {"outcome": "decline"}},
        {"id": "known", "when": "name_match(\"names\", name) >= 0.95", "then": {"allow": true}},
    ]);
    assert_eq!(outcomes(world(rules), &json!({})), ["approve", "approve"]);
}

#[test]
fn a_stopping_rule_whose_source_failed_goes_to_review() {
    let rules = |when: &str, then: Json| json!([{"id": "stolen", "when": when, "then": then}]);
    let input = |state: &str| json!({"card": "c", "sources.vendor": state});
    let declines = || world(rules("sources.vendor.fraud", json!({"outcome": "decline"})));

    assert_eq!(outcomes(declines(), &input("failed")), ["approve", "review"]);
    assert_eq!(declines().answer_to(input("failed"))["reasons"][0]["code"], "STOLEN");
    assert_eq!(outcomes(declines(), &json!({"card": "c"})), ["approve", "review"], "no answer");
    assert_eq!(outcomes(declines(), &json!({})), ["approve", "approve"], "no call is due");
    assert_eq!(outcomes(declines(), &input("not_found")), ["approve", "approve"]);
    let fails_open = declines().with("on_failure", json!({"sources": "continue"}));
    assert_eq!(outcomes(fails_open, &input("failed")), ["approve", "approve"]);

    for (points, outcome) in [(1_000, "review"), (10, "approve")] {
        let scores = world(rules("features.is_reported", json!({"points": points})));
        assert_eq!(outcomes(scores, &input("failed")), ["approve", outcome]);
    }
}

#[test]
fn points_that_a_failed_source_withholds_go_to_review_if_they_could_stop_the_request() {
    let rule = |id: &str, when: &str| json!({"id": id, "when": when, "then": {"points": 200}});
    let rules = json!([
        rule("first", "sources.vendor.fraud"),
        rule("second", "features.is_reported"),
        rule("large", "amount > 5"),
    ]);
    let score = json!({
        "base": 0,
        "levels": {"medium": 500, "high": 550, "critical": 600},
        "outcomes": {"critical": "decline"},
    });
    let world = world(rules).with("score", score);
    let decide = |amount: i64| {
        world.answer_to(json!({"card": "c", "amount": amount, "sources.vendor": "failed"}))
    };

    assert_eq!(decide(1)["outcome"], "approve");
    let answer = decide(9);
    assert_eq!(answer["outcome"], "review");
    assert_eq!(answer["reasons"].as_array().unwrap().len(), 3, "{answer}");
}

#[test]
fn an_error_with_the_status_200_is_no_answer() {
    let flow = world(json!([{"id": "stolen", "when": "sources.vendor.fraud"}])).compile();
    for (body, state) in [
        (json!({"error": "quota exceeded"}), "invalid"),
        (json!({"errors": []}), "not_found"),
        (json!({"error": "stale", "fraud": false}), "ok"),
    ] {
        assert_eq!(flow.read_answer("vendor", Ok(&body))["sources.vendor"], state, "{body}");
    }
}

#[test]
fn a_flow_that_classifies_nothing_abstains() {
    let classifies = || {
        world(json!([{"id": "farm", "when": "text == \"farm\"", "then": {"label": "11"}}]))
            .with("rules", json!([]))
            .with("classify", json!({"scheme": "sector", "rules": ["risk"]}))
    };
    let input = json!({"text": "casino"});

    assert_eq!(classifies().answer_to(json!({"text": "farm"}))["outcome"], "approve");
    assert_eq!(classifies().answer_to(input.clone())["abstained"], json!(["low_confidence"]));
    assert_eq!(outcomes(classifies(), &input), ["approve", "review"]);

    let fails_open = classifies().with("abstain", json!({"outcome": "approve"}));
    assert_eq!(outcomes(fails_open, &input), ["approve", "approve"]);
}

#[test]
fn a_disabled_or_missing_flag_turns_its_rule_off() {
    let rules =
        json!([{"id": "new", "flag": "new", "when": "amount > 5", "then": {"outcome": "decline"}}]);
    let flag = json!({"state": "DISABLED", "variants": {"on": true}, "defaultVariant": "on"});
    let input = json!({"amount": 9});

    let disabled = world(rules.clone()).flag_body("new", flag);
    assert_eq!(outcomes(disabled, &input), ["decline", "approve"]);
    assert_eq!(outcomes(world(rules), &input), ["decline", "approve"]);
}

#[test]
fn an_allow_overrides_a_decline_and_no_block() {
    for (outcome, expected) in [("decline", "approve"), ("block", "block")] {
        let rules = json!([
            {"id": "stop", "when": "amount > 5", "then": {"outcome": outcome}},
            {"id": "trusted", "when": "card == \"c\"", "then": {"allow": true}},
        ]);
        let input = json!({"amount": 9, "card": "c"});
        assert_eq!(outcomes(world(rules), &input), ["approve", expected]);
    }
}
