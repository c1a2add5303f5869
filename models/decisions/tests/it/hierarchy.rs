//! Tests of classifications with levels of codes.

use serde_json::{Value as Json, json};

use super::support::{World, fields};

fn world(scores: [f32; 4]) -> World {
    let levels = json!([{"name": "sector", "table": "sectors", "key": "start", "column": "sector"},
        {"name": "group", "prefix": 3}, {"name": "code"}]);
    let classify = json!({"scheme": "naics", "model": "m", "rules": ["words"],
        "min_confidence": 0.6, "levels": levels});
    World::new(json!({"flow": "test", "fields": fields(), "classify": classify}))
        .model("m", &["4411", "4412", "4591", "7225"], &scores)
        .table("sectors", json!(["start", "sector"]), json!([["44", "44-45"], ["45", "44-45"], ["72", "72"]]))
        .rules("words", json!([
            {"id": "inn", "when": "text == 'inn'", "then": {"label": "72"}},
            {"id": "shop", "when": "text == 'shop'", "then": {"label": "44-45", "confidence": 0.8}}]))
}

#[track_caller]
fn check(scores: [f32; 4], text: &str, path: &[(&str, f64)], abstained: &[&str]) {
    let answer = world(scores).answer_to(json!({"text": text}));
    let levels = ["sector", "group", "code"].into_iter().zip(path);
    let expected: Vec<Json> = levels
        .map(|(level, (label, share))| json!({"level": level, "label": label, "confidence": share}))
        .collect();
    assert_eq!(answer["classification"]["levels"], json!(expected));
    for key in ["level", "label", "confidence"] {
        assert_eq!(answer["classification"][key], expected.last().unwrap()[key]);
    }
    assert_eq!(answer["abstained"], json!(abstained));
}

#[test]
fn the_finest_level_with_enough_confidence_is_chosen() {
    check([0.7, 0.1, 0.1, 0.1], "", &[("44-45", 0.9), ("441", 0.8), ("4411", 0.7)], &[]);
    check([0.4, 0.4, 0.1, 0.1], "", &[("44-45", 0.9), ("441", 0.8)], &[]);
    // The best label is in another sector than most of the probability.
    check([0.2, 0.2, 0.25, 0.35], "", &[("44-45", 0.65)], &[]);
    let unsure = [("72", 0.45), ("722", 0.45), ("7225", 0.45)];
    check([0.2, 0.2, 0.15, 0.45], "", &unsure, &["low_confidence"]);
}

#[test]
fn rules_may_name_coarse_codes() {
    check([0.7, 0.1, 0.1, 0.1], "inn", &[("72", 1.0)], &[]);
    check([0.7, 0.1, 0.1, 0.1], "shop", &[("44-45", 0.9), ("441", 0.8), ("4411", 0.7)], &[]);
    let other = [("72", 0.7), ("722", 0.7), ("7225", 0.7)];
    check([0.1, 0.1, 0.1, 0.7], "shop", &other, &["rule_model_conflict"]);
}

#[test]
fn levels_must_form_a_tree_over_the_labels() {
    for (rows, fault) in [
        (json!([["4", "a"]]), "\"7225\" has no code"),
        (json!([["4", "a"], ["4412", "b"], ["7", "c"]]), "part of both"),
        (json!([["4", "a"], ["4", "b"]]), "keep one"),
    ] {
        world([0.25; 4]).table("sectors", json!(["start", "sector"]), rows).assert_fault(fault);
    }
    for (position, prefix, fault) in [(1, 0, "above 0"), (1, 5, "no code"), (2, 4, "last level")] {
        let mut world = world([0.25; 4]);
        world.flow["classify"]["levels"][position]["prefix"] = json!(prefix);
        world.assert_fault(fault);
    }
}
