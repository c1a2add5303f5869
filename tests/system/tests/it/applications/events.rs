//! Webhooks for applications, the pages of cases, and labels beside a full row of an experiment.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use verdict_api::{AlertEvent, CaseEvent, DeclineEvent, DraftEvent, WebhookBody};

use crate::experiments::support::{draft, put, verb};
use crate::outbound::Remote;
use crate::people::{Team, each};
use crate::process::eventually;

const CARD: &str = "card-of-a-person";
const STOLEN: &str = "card-that-is-stolen";
const ALL: &str = "events = ['case.opened', 'case.resolved', 'decision.declined', 'draft.waiting']";

/// Returns the settings of targets, each given by its name, its receiver and its choice.
fn settings(targets: &[(&str, &Remote, &str)]) -> String {
    let mut text =
        "[alerts]\nallow_hosts = ['127.0.0.1']\nallow_networks = ['127.0.0.1/32']\nretry_ms = 100\n"
            .to_owned();
    for (name, receiver, choice) in targets {
        text += &format!(
            "[[alerts.targets]]\nname = '{name}'\nurl = 'http://{}/'\n{choice}\n\
             secret = 'whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX'\n",
            receiver.address
        );
    }
    text
}

/// Returns the id and the body of each signed call, in their order and with repeats.
fn calls(receiver: &Remote) -> Vec<(String, Json)> {
    let mut all = Vec::new();
    for call in receiver.calls.lock().iter() {
        assert!(call.head.contains("webhook-signature: v1,"), "{}", call.head);
        let id = call.head.lines().find_map(|line| line.strip_prefix("webhook-id: ")).unwrap();
        all.push((id.to_owned(), call.json()));
    }
    all
}

/// Waits for exactly `count` events of a type, and returns their data in the order of their ids.
fn wait_for<T: DeserializeOwned>(receiver: &Remote, kind: &str, count: usize) -> Vec<T> {
    let look = || -> BTreeMap<String, Json> {
        calls(receiver).into_iter().filter(|(_, body)| body["type"] == kind).collect()
    };
    let bodies = eventually(look, |bodies| bodies.len() >= count);
    assert_eq!(bodies.len(), count, "{bodies:?}");
    let read = |body: Json| serde_json::from_value::<WebhookBody<T>>(body).unwrap().data;
    bodies.into_values().map(read).collect()
}

fn order(team: &Team, node: usize, id: &str, card: &str, amount: u64) -> Json {
    let body = json!({ "request_id": id, "input": { "card": card, "amount": amount } });
    let response = team.send(node, "decider", "POST /v1/decisions/pay", &body).unwrap();
    assert_eq!(response.status, 200, "{}", response.body);
    response.body
}

fn resolve_next(team: &Team) {
    let id = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"]["id"].clone();
    team.ok("ann", &format!("POST /v1/cases/{id}:resolve"), &json!({ "reason": "fraud" }));
}

/// Saves the draft `stricter`, which a guard makes wait.
fn save_draft(team: &Team, value: &str) -> Json {
    let changes = [put("list", "cards", &json!({ "entries": [{ "value": value }] }))];
    let body = json!({ "why": format!("block {value}"), "changes": changes });
    team.ok("editor", "POST /v1/drafts/stricter", &body)["draft"]["content"].clone()
}

#[test]
fn each_target_gets_the_events_of_its_choice_also_from_the_next_leader() {
    let [shop, older, other] = [(); 3].map(|()| Remote::start(&[]));
    // The first leader makes no second attempt within this test.
    let late = Remote::start(&["503 Busy\r\nretry-after: 3600"]);
    let targets = settings(&[
        ("shop", &shop, ALL),
        ("older", &older, "queues = ['desk']"),
        ("other", &other, "events = ['case.opened', 'decision.declined']\nflows = ['other']"),
        ("late", &late, "events = ['decision.declined']"),
    ]);
    let team = Team::new(&["eu"; 3], &targets, json!({}));
    team.put(&[
        put("list", "cards", &json!({ "entries": [{ "value": STOLEN }] })),
        put("guard", "main", &json!({ "guard": "main", "objects": ["list/cards"] })),
    ]);

    let probe = json!({ "input": { "card": STOLEN, "amount": 1 }, "test": true });
    assert_eq!(team.ok("decider", "POST /v1/decisions/pay", &probe)["outcome"], "block");
    assert_eq!(order(&team, 0, "fine", CARD, 5)["outcome"], "approve");
    let blocked = order(&team, 1, "order-1", STOLEN, 5);
    let declined = wait_for::<DeclineEvent>(&shop, "decision.declined", 1);
    let expected = json!([{ "decision_id": blocked["decision_id"], "request_id": "order-1", "flow": "pay",
        "outcome": "block", "reasons": ["RISK"], "revision": blocked["revision"] }]);
    assert_eq!(json!(declined), expected);
    let subjects = || each(&team.get("viewer", "/v1/alerts")["alerts"], "subject").to_string();
    eventually(subjects, |all| all.contains("webhook/late/decision.declined"));

    order(&team, 1, "order-2", CARD, 500);
    assert_eq!(wait_for::<CaseEvent>(&shop, "case.opened", 1)[0].request_ids, ["order-2"]);
    order(&team, 2, "order-3", CARD, 500);
    let joined = || team.get("viewer", "/v1/cases")["cases"][0]["decisions"][1].clone();
    eventually(joined, Json::is_string);
    resolve_next(&team);
    for receiver in [&shop, &older] {
        let resolved = wait_for::<CaseEvent>(receiver, "case.resolved", 1).remove(0);
        assert_eq!(resolved.request_ids, ["order-2", "order-3"]);
        assert_eq!(resolved.case.reviews[0].reason, "fraud");
    }

    let content = save_draft(&team, CARD);
    let waiting = wait_for::<DraftEvent>(&shop, "draft.waiting", 1).remove(0);
    assert_eq!((json!(waiting.content), waiting.name.as_str()), (content, "stricter"));
    team.ok("editor", "POST /v1/drafts/stricter/comments", &json!({ "text": "no new wait" }));
    save_draft(&team, "another");
    wait_for::<DraftEvent>(&shop, "draft.waiting", 2);

    let leader = team.cluster.leader(0);
    let survivor = (leader + 1) % 3;
    team.cluster.signal(leader, "-KILL");
    order(&team, survivor, "order-4", STOLEN, 5);
    order(&team, survivor, "order-5", CARD, 500);
    for receiver in [&shop, &late] {
        let declined = wait_for::<DeclineEvent>(receiver, "decision.declined", 2);
        assert_eq!(each(&json!(declined), "request_id"), json!(["order-1", "order-4"]));
    }
    let repeated = calls(&late);
    assert_eq!(repeated[0], repeated[1], "the refused event comes again, with its id");
    assert_eq!(wait_for::<CaseEvent>(&shop, "case.opened", 2)[1].request_ids, ["order-5"]);
    wait_for::<DraftEvent>(&shop, "draft.waiting", 2);
    let alerts = || team.send(survivor, "viewer", "GET /v1/alerts", &Json::Null).unwrap().body;
    eventually(alerts, |list| !list["alerts"].to_string().contains("webhook/late"));

    let all = json!(calls(&shop)).to_string();
    assert!(!all.contains(CARD) && !all.contains(STOLEN), "{all}");
    assert!(calls(&older).iter().all(|(_, body)| body["type"] == "case.resolved"));
    assert!(calls(&other).is_empty());
}

#[test]
fn cases_have_pages_and_a_test_reaches_every_target() {
    let [shop, older] = [(); 2].map(|()| Remote::start(&[]));
    let targets = settings(&[("shop", &shop, ALL), ("older", &older, "queues = ['desk']")]);
    let team = Team::new(&["eu"], &targets, json!({}));
    let tested = team.ok("operator", "POST /v1/admin/alerts/test", &json!({}));
    assert_eq!(each(&tested["targets"], "name"), json!(["shop", "older"]));
    for receiver in [&shop, &older] {
        assert_eq!(wait_for::<AlertEvent>(receiver, "alert.firing", 1)[0].name, "test");
    }

    for card in ["a", "b", "c"] {
        team.pay(0, card, 500);
    }
    team.wait_for_open(3);
    let first = team.get("viewer", "/v1/cases?limit=2");
    assert_eq!(each(&first["cases"], "id"), json!([1, 2]));
    let cursor = first["next"].as_str().unwrap();
    resolve_next(&team);
    let rest = team.text("viewer", &format!("--json cases list desk --cursor {cursor}"));
    let rest: Json = serde_json::from_str(&rest).unwrap();
    assert_eq!((each(&rest["cases"], "id"), &rest["next"]), (json!([3]), &Json::Null));
    let mixed = format!("GET /v1/cases?state=resolved&cursor={cursor}");
    assert_eq!(team.send(0, "viewer", &mixed, &Json::Null).unwrap().status, 400);
}

#[test]
fn a_full_row_of_an_experiment_stops_no_label() {
    let team = Team::new(&["eu"], "[experiments]\nunit_events_max = 1", json!({}));
    let mut experiment = draft("e");
    experiment["metrics"] = json!(["frauds"]);
    let metric = json!({ "metric": "frauds", "type": "sum", "source": { "label": "fraud" } });
    team.put(&[put("metric", "frauds", &metric), put("experiment", "e", &experiment)]);
    verb(&team.cluster, "e", "start");
    let full = team.pay(0, "full", 9_000)["decision_id"].clone();
    let later = team.pay(0, "later", 500)["decision_id"].clone();
    let again = team.pay(0, "full", 5)["decision_id"].clone();
    let charge_back = |id: &str, decision: &Json| {
        let outcome =
            json!({ "id": id, "decision_id": decision, "metric": "chargeback", "value": true });
        team.ok("decider", "POST /v1/outcomes", &json!({ "outcomes": [outcome] }))
    };
    charge_back("c", &full);
    team.wait_for_open(2);
    resolve_next(&team);
    resolve_next(&team);

    let labelled = || team.get("viewer", "/v1/decisions?flow=pay&label=positive").to_string();
    eventually(labelled, |found| found.contains(later.as_str().unwrap()));

    assert_eq!(charge_back("d", &again)["outcomes"][0]["state"], "recorded");
    eventually(labelled, |found| found.contains(again.as_str().unwrap()));
}
