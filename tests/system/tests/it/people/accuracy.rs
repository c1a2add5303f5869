//! The accuracy of classifiers: audits, and a target accuracy from its first sampled case to a rollback.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use verdict_harness::story::payments::{Payment, push_arguments};

use super::Team;
use crate::experiments::support::{put, result_when, revision_of, send, verb};
use crate::process::eventually;
use crate::rollouts::support::run;

/// The fewest labels that can prove an accuracy of 0.8.
const LABELS: u64 = 21;

fn flow(abstain: bool) -> Json {
    let int = json!({ "type": "int" });
    let accuracy = json!({ "target": 0.8, "sample_percent": 100, "abstain": abstain });
    let flow = json!({ "flow": "kinds", "review": { "queue": "desk" },
        "fields": { "card": { "type": "symbol" }, "amount": int, "distance": int, "abroad": int },
        "classify": { "scheme": "kinds", "model": "kind", "accuracy": accuracy } });
    put("flow", "kinds", &flow)
}

fn decide(team: &Team, node: usize, request: &Json) -> Json {
    team.send(node, "decider", "POST /v1/decisions/kinds", request).unwrap().body
}

fn accuracy_of(decision: &Json) -> &Json {
    &decision["classification"]["accuracy"]
}

/// Lets both nodes approve payments, and has a reviewer confirm each label.
fn review_a_sample(team: &Team) {
    let mut labels = BTreeMap::new();
    for number in 0..LABELS {
        let decision = decide(team, number as usize % 2, &Payment::numbered(number).request());
        assert_eq!(decision["outcome"], "approve", "{decision}");
        labels.insert(
            decision["decision_id"].to_string(),
            decision["classification"]["label"].clone(),
        );
    }
    team.wait_for_open(LABELS);

    for _ in 0..LABELS {
        let case = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"].clone();
        assert_eq!(case["sampled"], true);

        let resolve = format!("POST /v1/cases/{}:resolve", case["id"]);
        team.refused("ann", &resolve, &json!({ "reason": "legitimate" }));
        let code = &labels[&case["decisions"][0].to_string()];
        let pasted = format!(" {}", code.as_str().unwrap());
        team.ok("ann", &resolve, &json!({ "reason": "legitimate", "code": pasted }));
    }
}

/// A case without a code counts, and a second case of its decision gives it one.
fn correct_an_unclear_case(team: &Team) {
    let resolve = |review: Json| {
        team.wait_for_open(1);
        let case = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"].clone();
        team.ok("ann", &format!("POST /v1/cases/{}:resolve", case["id"]), &review);
    };
    let measured =
        || team.get("viewer", "/v1/queues/desk")["accuracy"][0]["classifiers"][0].clone();

    let decision = decide(team, 0, &Payment::numbered(LABELS).request());
    resolve(json!({ "reason": "unclear" }));
    eventually(measured, |classifier| classifier["without_code"] == 1);

    let again = json!({ "decision_ids": [decision["decision_id"]], "again": true });
    team.ok("operator", "POST /v1/queues/desk/cases", &again);
    resolve(json!({ "reason": "legitimate", "code": "27" }));
    eventually(measured, |classifier| classifier["unknown_examples"] == json!(["27"]));
}

/// Returns the decisions of some payments, each with its id and its class.
fn classify_many(team: &Team, count: u64) -> BTreeMap<String, Json> {
    let items: Vec<Json> = (0..count).map(|number| Payment::numbered(number).request()).collect();
    let batch = team.ok("decider", "POST /v1/decisions/kinds:batch", &json!({ "items": items }));
    let read = |item: &Json| {
        let decision = item.get("decision").unwrap_or(item);
        assert_eq!(decision["outcome"], "approve", "{item}");
        let id = decision["decision_id"].as_str().unwrap().to_owned();
        (id, decision["classification"]["label"].clone())
    };
    batch["items"].as_array().unwrap().iter().map(read).collect()
}

fn report_classes(team: &Team, classes: &[(String, Json)]) {
    let outcome = |(id, class): &(String, Json)| json!({ "id": id, "decision_id": id, "metric": "true_kind", "value": class });
    let outcomes: Vec<Json> = classes.iter().map(outcome).collect();
    team.ok("operator", "POST /v1/outcomes", &json!({ "outcomes": outcomes }));
}

/// Waits until the model has so many labels, and returns its accuracy.
fn monitored_accuracy(team: &Team, labels: u64) -> Json {
    let read = || team.get("viewer", "/v1/models/champion/monitoring");
    let report = eventually(read, |report| report["labels_total"] == labels);
    report["accuracy"]["range"].clone()
}

#[test]
fn audits_measure_a_classifier_and_corrections_count_only_if_they_cover_its_decisions() {
    let team = Team::new(&["eu"], "", json!({}));
    run(&team.cluster, &push_arguments("champion"));
    let int = json!({ "type": "int" });
    let mut flow = json!({ "flow": "kinds", "review": { "queue": "desk", "audits_per_day": 16 },
        "fields": { "card": { "type": "symbol" }, "amount": int, "distance": int, "abroad": int },
        "classify": { "scheme": "kinds", "model": "champion" } });
    team.put(&[put("flow", "kinds", &flow)]);

    // Half of the daily number opens at once. Two of these get a class that the model lacks.
    let classes: BTreeMap<_, _> = (0..3).flat_map(|_| classify_many(&team, 200)).collect();
    team.wait_for_open(8);
    for number in 1..=8 {
        let case = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"].clone();
        assert_eq!(case["audit"], true);
        let class = &classes[case["decisions"][0].as_str().unwrap()];
        let code = if number <= 2 { &json!("clinic") } else { class };
        let resolve = format!("POST /v1/cases/{}:resolve", case["id"]);
        team.ok("ann", &resolve, &json!({ "reason": "legitimate", "code": code }));
        if number == 1 {
            assert_eq!(monitored_accuracy(&team, 1), Json::Null);
            assert!(team.text("viewer", "admin monitor champion").contains("accuracy is unknown"));
        }
    }
    let audited = monitored_accuracy(&team, 8);
    assert_eq!(audited["value"], 0.75);

    // A label that can only be positive is for a flow that classifies.
    let label = json!({ "label": "kind", "mature_after": "0s", "silence": "unknown",
        "outcomes": [{ "outcome": "true_kind", "means": "positive" }] });
    let risk = json!({ "flow": "risk", "label": "kind", "fields": { "amount": int } });
    let changes = json!({ "changes": [put("label", "kind", &label), put("flow", "risk", &risk)] });
    let refusal = send(&team.cluster, 0, "/v1/changes", changes).body.to_string();
    assert!(refusal.contains("no decision can be negative"), "{refusal}");
    flow["label"] = "kind".into();
    team.put(&[put("label", "kind", &label), put("flow", "kinds", &flow)]);

    let mut reported = Vec::from_iter(classify_many(&team, 192));
    let (mistakes, others) = reported.split_at_mut(38);
    mistakes.iter_mut().for_each(|(_, class)| *class = 62.into());
    report_classes(&team, mistakes);
    assert_eq!(monitored_accuracy(&team, 46), audited);

    report_classes(&team, others);
    assert_eq!(monitored_accuracy(&team, 200)["value"], 0.8);
}

#[test]
fn an_experiment_measures_classes_by_reviews_and_a_random_sample() {
    let team = Team::new(&["eu"], "", json!({}));
    let rule = |id: &str, when: &str, confidence: f64| json!({ "id": id, "when": when, "then": { "label": "54", "confidence": confidence } });
    let rules = json!({ "rule_set": "sector", "flow": "sector",
        "rules": [rule("sure", "size < 80", 0.95), rule("unsure", "size >= 80", 0.5)] });
    let flow = json!({ "flow": "sector", "unit": "firm", "label": "sector",
        "fields": { "firm": { "type": "symbol" }, "size": { "type": "int", "need": "required" } },
        "classify": { "scheme": "sector", "rules": ["sector"], "min_confidence": 0.7 },
        "review": { "queue": "desk" } });
    let label = json!({ "label": "sector", "mature_after": "0s", "silence": "unknown", "outcomes": [
        { "outcome": "true_sector", "means": "positive" },
        { "outcome": "never_sent", "means": "negative" },
    ]});
    let metric = json!({ "metric": "right", "type": "mean", "source": { "label": "sector" } });
    let experiment = json!({ "experiment": "e", "flow": "sector", "metrics": ["right"], "arms": [
        { "name": "control", "weight": 50 },
        { "name": "other", "weight": 50, "levels": { "medium": 300, "high": 400, "critical": 850 } },
    ]});
    team.put(&[
        put("label", "sector", &label),
        put("flow", "sector", &flow),
        put("rule_set", "sector", &rules),
        put("metric", "right", &metric),
        put("experiment", "e", &experiment),
    ]);
    let revision = verb(&team.cluster, "e", "start");

    let mut sample = Vec::new();
    for size in 0..84 {
        let request = json!({ "input": { "firm": format!("firm-{size}"), "size": size } });
        let decision = team.cluster.post(0, "/v1/decisions/sector", &request, revision).unwrap();
        sample.push(json!({ "id": format!("class-{size}"), "metric": "true_sector", "value": 54,
            "decision_id": decision.body["decision_id"], "source": "random_sample" }));
    }

    // Reviewers see only the four unsure answers, and all are wrong.
    team.wait_for_open(4);
    for _ in 0..4 {
        let case = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"].clone();
        let resolve = format!("POST /v1/cases/{}:resolve", case["id"]);
        team.ok("ann", &resolve, &json!({ "reason": "legitimate", "code": "23" }));
    }
    let arms_with = |labels: u64| {
        let count = |result: &Json, arm: usize| result["metrics"][0]["arms"][arm]["n"].as_u64();
        let has_all =
            |result: &Json| (0..2).filter_map(|arm| count(result, arm)).sum::<u64>() == labels;
        result_when(&team.cluster, 0, "e", has_all)["metrics"][0]["arms"].take()
    };
    assert_eq!(arms_with(4)[0]["accuracy"], json!({ "range": null }));

    team.ok("operator", "POST /v1/outcomes", &json!({ "outcomes": &sample[..60] }));
    for arm in arms_with(64).as_array().unwrap() {
        assert!(arm["value"].as_f64() > Some(0.85), "{arm}");
        assert!(arm["accuracy"]["range"]["low"].as_f64() < arm["value"].as_f64(), "{arm}");
    }
}

#[test]
fn a_reviewed_sample_gives_each_model_version_its_threshold() {
    let team = Team::new(&["eu", "eu"], "", json!({}));
    for model in ["champion", "good"] {
        run(&team.cluster, &push_arguments(model));
    }
    team.put(&[put("alias", "kind", &json!({ "model": "champion" })), flow(true)]);

    let mut probe = Payment::numbered(0).request();
    probe["test"] = true.into();
    let early = decide(&team, 1, &probe);
    assert_eq!(early["abstained"], json!(["low_confidence"]), "{early}");
    assert_eq!(accuracy_of(&early)["labels_missing"], LABELS);
    assert_eq!(accuracy_of(&early)["short_list"][0], early["classification"]["label"]);

    team.put(&[flow(false)]);
    let revision = decide(&team, 0, &probe)["revision"].clone();
    review_a_sample(&team);

    let [first, second] = [0, 1].map(|node| {
        eventually(|| decide(&team, node, &probe), |it| accuracy_of(it)["answered"] == true)
    });
    assert_eq!(accuracy_of(&first), accuracy_of(&second));
    assert_eq!(first["revision"], revision, "a threshold is no change of the catalogue");
    assert!(team.text("viewer", "cases report desk").contains("answers 100.0 %"));

    // The challenger is measured on the same reviews before it decides.
    let rollout = json!({ "rollout": "next", "flow": "kinds", "aliases": { "kind": "good" },
        "without_guardrails": ["brier", "missed_rate", "review_rate"], "steps": [{ "share": 100, "shadow": true }] });
    team.put(&[put("rollout", "next", &rollout)]);
    eventually(|| team.get("viewer", "/v1/rollouts/next"), |it| it["phase"] == "shadow");
    let measured = eventually(
        || team.get("viewer", "/v1/queues/desk")["accuracy"][0]["classifiers"].clone(),
        |all| all[0]["labels"] == LABELS && all[1]["labels"] == LABELS,
    );

    revision_of(&send(&team.cluster, 0, "/v1/rollouts/next:force", json!({})));
    let promoted = eventually(
        || decide(&team, 0, &probe),
        |it| accuracy_of(it)["classifier"] != accuracy_of(&first)["classifier"],
    );
    let mut all = measured.as_array().unwrap().iter();
    let own = all.find(|it| it["classifier"] == accuracy_of(&promoted)["classifier"]).unwrap();
    for field in ["threshold", "list_threshold", "labels_missing"] {
        assert_eq!(accuracy_of(&promoted)[field], own[field], "{field}");
    }

    // After a rollback, the first model has no threshold until it has its own again.
    let rollback = json!({ "request_id": "back", "why": "a test", "to_revision": revision,
        "objects": [{ "kind": "alias", "name": "kind" }] });
    team.ok("operator", "POST /v1/rollback", &rollback);
    for node in 0..2 {
        eventually(
            || accuracy_of(&decide(&team, node, &probe)).clone(),
            |report| {
                let is_restored = report == accuracy_of(&first);
                let is_other = report["classifier"] == own["classifier"];
                assert!(is_restored || is_other || report["threshold"].is_null(), "{report}");
                is_restored
            },
        );
    }

    for decision in [early, first, promoted] {
        let line =
            format!("POST /v1/decisions/{}:replay", decision["decision_id"].as_str().unwrap());
        assert_eq!(team.ok("operator", &line, &json!({}))["differences"], json!([]));
    }
    correct_an_unclear_case(&team);
}
