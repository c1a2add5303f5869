//! The life of cases, and what follows from a resolution.

use std::path::Path;

use serde_json::{Value as Json, json};

use super::{Team, each, key, rules};
use crate::experiments::support::put;
use crate::outbound::Remote;
use crate::process::eventually;

const CARD: &str = "card-of-a-person";
const NOTE: &str = "she called from Lisbon";

fn contains(path: &Path, text: &str) -> bool {
    let bytes = std::fs::read(path).unwrap_or_default();
    bytes.windows(text.len()).any(|part| part == text.as_bytes())
        || path.read_dir().into_iter().flatten().any(|entry| contains(&entry.unwrap().path(), text))
}

#[test]
fn a_resolution_labels_lists_and_streams_and_an_erasure_ends_the_case() {
    let team = Team::new(&["eu", "eu"], "", json!({}));
    let ids = [(0, "other", 500), (0, CARD, 400), (1, CARD, 400), (1, "small", 5)]
        .map(|(node, card, amount)| team.pay(node, card, amount)["decision_id"].clone());
    let list = || team.get("viewer", "/v1/cases?queue=desk")["cases"].clone();
    let waiting = eventually(list, |cases| each(cases, "expected_loss") == json!([160, 100]));
    let (id, empty) = (&waiting[0]["id"], json!({}));
    let case = |verb: &str| format!("POST /v1/cases/{id}:{verb}");

    assert_eq!(team.ok("ann", "POST /v1/cases:next", &empty)["case"]["id"], *id);
    assert_eq!(team.refused("bo", &case("take"), &empty), "VD0415");
    assert_eq!(team.refused("bo", &case("resolve"), &json!({ "reason": "fraud" })), "VD0415");
    team.ok("ann", &format!("POST /v1/cases/{id}/notes"), &json!({ "text": NOTE }));
    let at_other = team.send(0, "bo", &format!("GET /v1/cases/{id}/context"), &empty).unwrap().body;
    assert_eq!(
        (each(&at_other["notes"], "text"), &at_other["missing"]),
        (json!([NOTE]), &json!([])),
        "{at_other}"
    );
    assert_eq!(
        each(&each(&at_other["history"]["decisions"], "input"), "card"),
        json!([CARD, CARD])
    );
    // Only cases show a reviewer sensitive fields, and nothing shows a viewer the notes.
    assert!(
        !team
            .get("ann", &format!("/v1/decisions/{}", ids[1].as_str().unwrap()))
            .to_string()
            .contains(CARD)
    );
    assert!(!team.get("viewer", &format!("/v1/units/{CARD}")).to_string().contains(NOTE));
    assert!(team.text("ann", &format!("cases show {id}")).contains(NOTE));

    let stale = json!({ "reason": "fraud", "decisions_seen": 1 });
    assert_eq!(team.refused("ann", &case("resolve"), &stale), "VD0415");
    team.text("ann", &format!("cases resolve {id} fraud --list cards --for 1h"));
    let labelled = |label: &str| {
        team.get("viewer", &format!("/v1/decisions?scope=cluster&flow=pay&label={label}"))
    };
    eventually(
        || labelled("positive")["decisions"].as_array().map(Vec::len),
        |count| *count == Some(2),
    );
    let probe = json!({ "input": { "card": CARD, "amount": 1 }, "test": true });
    eventually(
        || team.ok("decider", "POST /v1/decisions/pay", &probe),
        |it| it["outcome"] == "block",
    );

    // A later chargeback wins over the reviewer.
    let second = team.ok("bo", "POST /v1/cases:next", &empty)["case"]["id"].clone();
    team.ok("bo", &format!("POST /v1/cases/{second}:resolve"), &json!({ "reason": "legitimate" }));
    eventually(
        || each(&labelled("negative")["decisions"], "decision_id"),
        |found| *found == json!([ids[0]]),
    );
    let report = |metric| json!({ "outcomes": [{ "id": "c", "decision_id": ids[0], "metric": metric, "value": true }] });
    assert_eq!(
        team.refused("operator", "POST /v1/outcomes", &report("verdict:resolution")),
        "VD0408"
    );
    team.ok("decider", "POST /v1/outcomes", &report("chargeback"));
    assert_eq!(labelled("positive")["decisions"].as_array().map(Vec::len), Some(3));
    let reviewers = team.get("viewer", "/v1/queues/desk")["reviewers"].clone();
    assert_eq!(each(&reviewers, "with_outcomes"), json!([[0, 0], [0, 1]]), "{reviewers}");

    let read = |items: &str| -> Json {
        let lines = team.text("viewer", &format!("stream {items} --cursor-file {items}"));
        lines.lines().map(|line| serde_json::from_str::<Json>(line).unwrap()).collect()
    };
    assert_eq!(each(&read("resolutions"), "id"), json!([id, second]));
    let decision_ids = |records: &Json| each(&each(records, "decision"), "decision_id");
    let (decisions, outcomes) = (read("decisions"), read("outcomes"));
    assert!(
        ids.iter().all(|id| decision_ids(&decisions).as_array().unwrap().contains(id)),
        "{decisions}"
    );
    let mut sources: Vec<String> =
        each(&outcomes, "source").as_array().unwrap().iter().map(Json::to_string).collect();
    sources.sort();
    assert_eq!(sources.join(" "), r#""ann" "ann" "bo" null"#, "{outcomes}");
    let newer = team.pay(0, "newer", 1);
    assert_eq!(decision_ids(&read("decisions")), json!([newer["decision_id"]]));
    assert_eq!((read("resolutions"), read("outcomes")), (json!([]), json!([])));

    let mixed = team.run("viewer", &["stream", "outcomes", "--cursor-file", "decisions"]);
    assert!(mixed.stderr.contains("none of this stream"), "{}", mixed.stderr);

    let log = team.cluster.nodes[0].dir.join("data/raft");
    assert!(
        contains(&log, ids[1].as_str().unwrap()) && !contains(&log, CARD) && !contains(&log, NOTE)
    );
    team.ok("operator", &format!("DELETE /v1/units/{CARD}"), &empty);
    let found = || team.send(1, "viewer", &format!("GET /v1/cases/{id}"), &empty).unwrap().status;
    eventually(found, |status| *status == 404);
    assert_eq!(
        each(&team.get("viewer", "/v1/cases?state=resolved")["cases"], "id"),
        json!([second])
    );
}

#[test]
fn a_second_reviewer_is_blind_and_a_dispute_goes_to_the_next_queue() {
    let receiver = Remote::start(&["200 OK"]);
    let team = Team::new(&["eu"], &super::target_of_desk(&receiver), json!({}));
    let desk = json!({ "queue": "desk", "second_review_percent": 100, "escalate_to": "senior", "due": "1s" });
    team.put(&[put("queue", "senior", &json!({ "queue": "senior" })), put("queue", "desk", &desk)]);
    team.pay(0, "a", 500);
    team.wait_for_open(1);
    eventually(|| team.get("viewer", "/v1/alerts").to_string(), |it| it.contains("cases_overdue"));
    assert_eq!(team.refused("ann", "POST /v1/cases:next", &json!({})), "VD0808", "two queues");
    let review = |name: &str, queue: &str, reason: &str| {
        let taken = team.ok(name, "POST /v1/cases:next", &json!({ "queue": queue }))["case"].take();
        let reviewed = team.ok(
            name,
            &format!("POST /v1/cases/{}:resolve", taken["id"]),
            &json!({ "reason": reason }),
        );
        (each(&taken["reviews"], "reason"), reviewed["state"].clone())
    };
    assert_eq!(review("ann", "desk", "fraud"), (json!([]), json!("second_review")));
    assert!(team.text("ann", "cases next desk").contains("No case waits"));
    assert_eq!(review("bo", "desk", "legitimate"), (json!([]), json!("disputed")));
    assert_eq!(
        review("reviewer", "senior", "fraud"),
        (json!(["fraud", "legitimate"]), json!("resolved"))
    );
    assert!(team.text("viewer", "cases report senior").contains("0 of 1"));
    let delivered =
        || receiver.calls.lock().first().map(|call| call.json()["data"]["queue"].take());
    eventually(delivered, |queue| *queue == Some(json!("senior")));

    team.pay(0, "a", 700);
    team.wait_for_open(1);
    let context = team.run("ann", &["--json", "cases", "next", "desk"]).json();
    assert_eq!(each(&context["similar"], "state"), json!(["resolved"]));
    assert!(
        team.text("ann", &format!("cases escalate {}", context["case"]["id"])).contains("senior")
    );
}

#[test]
fn the_decisions_of_a_search_and_of_a_recall_become_cases() {
    let team = Team::new(&["eu"], "", json!({}));
    team.put(&[put("rule_set", "limits", &rules(1_000))]);
    let revision = team.get("viewer", "/v1/objects/rule_set/limits")["revision"].clone();
    for (card, amount) in [("missed", 500), ("small", 5), ("small", 6)] {
        assert_eq!(team.pay(0, card, amount)["outcome"], "approve");
    }
    let open = |filter: &[&str]| {
        team.run(
            "editor",
            &[&["--json", "cases", "open", "desk", "--flow", "pay"], filter].concat(),
        )
    };
    let count =
        |opened: Json| ["cases", "known"].map(|list| opened[list].as_array().unwrap().len());
    assert!(open(&["--limit", "2"]).stderr.contains("more than 2 decisions"));
    assert_eq!(count(open(&["--recall", &revision.to_string()]).json()), [1, 0]);
    assert_eq!(count(open(&[]).json()), [1, 1]);
    assert_eq!(
        each(&team.get("viewer", "/v1/cases?queue=desk")["cases"], "opened_by"),
        json!(["editor", "editor"])
    );

    team.put(&[key("stranger", json!({ "role": "reviewer", "flows": ["other"] }))]);
    assert_eq!(team.ok("stranger", "POST /v1/cases:next", &json!({}))["case"], Json::Null);
    let id = &team.get("viewer", "/v1/cases?queue=desk")["cases"][0]["id"];
    assert_eq!(
        team.refused("stranger", &format!("GET /v1/cases/{id}/context"), &Json::Null),
        "VD0414"
    );
}

#[test]
fn a_case_is_worked_on_in_the_regions_of_its_flow_only() {
    let team = Team::new(&["us", "eu"], "", json!({}));
    let mut flow = team.get("viewer", "/v1/objects/flow/pay")["body"].take();
    flow["regions"] = json!(["eu"]);
    team.put(&[put("flow", "pay", &flow)]);
    team.pay(1, CARD, 500);
    team.wait_for_open(1);
    let abroad = |line: &str| team.send(0, "ann", line, &json!({})).unwrap();
    assert_eq!(abroad("POST /v1/cases:next").body["case"], Json::Null);
    let id = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"]["id"].clone();
    team.ok("ann", &format!("POST /v1/cases/{id}/notes"), &json!({ "text": NOTE }));
    assert_eq!(abroad(&format!("GET /v1/cases/{id}/context")).status, 421);
    assert_eq!(
        each(&team.get("ann", &format!("/v1/cases/{id}/context"))["notes"], "text"),
        json!([NOTE])
    );
    for path in [format!("/v1/units/{CARD}"), "/v1/streams/decisions".to_owned()] {
        let seen =
            team.send(0, "operator", &format!("GET {path}"), &Json::Null).unwrap().body.to_string();
        assert!(!seen.contains(NOTE) && !seen.contains("\"amount\""), "{seen}");
    }
}

#[test]
fn the_amount_ranks_cases_without_a_score_and_no_decision_is_resolved_unseen() {
    let team = Team::new(&["eu"], "", json!({}));
    let mut flow = team.get("viewer", "/v1/objects/flow/pay")["body"].take();
    flow["score"] = json!({ "base": 0 });
    team.put(&[put("flow", "pay", &flow)]);
    team.pay(0, "small", 250);
    team.pay(0, CARD, 9_000);
    let losses = || each(&team.get("viewer", "/v1/cases?queue=desk")["cases"], "expected_loss");
    eventually(losses, |found| *found == json!([9_000, 250]));

    let id = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"]["id"].clone();
    team.pay(0, CARD, 1_000);
    eventually(losses, |found| *found == json!([10_000, 250]));
    let (resolve, fine) =
        (format!("POST /v1/cases/{id}:resolve"), json!({ "reason": "legitimate" }));
    assert_eq!(team.refused("ann", &resolve, &fine), "VD0415");
    team.text("ann", &format!("cases take {id}"));
    assert_eq!(team.ok("ann", &resolve, &fine)["state"], "resolved");
}

#[test]
fn a_listed_unit_stays_listed_when_the_folder_is_applied() {
    let team = Team::new(&["eu"], "", json!({}));
    team.text("operator", "export folder");
    team.pay(0, CARD, 500);
    team.wait_for_open(1);
    let id = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"]["id"].clone();
    team.text("ann", &format!("cases resolve {id} fraud --list cards --for 1h"));
    eventually(|| team.pay(0, CARD, 1), |it| it["outcome"] == "block");

    let file = team.cluster.folder.path().join("folder/lists/cards.csv");
    std::fs::write(file, "value\nstolen\n").unwrap();
    let applied = team.run("operator", &["apply", "folder"]);
    assert!(applied.stderr.contains("cards keeps the hashes"), "{}", applied.stderr);
    eventually(|| team.pay(0, "stolen", 1), |it| it["outcome"] == "block");
    assert_eq!(team.pay(0, CARD, 1)["outcome"], "block");
}
