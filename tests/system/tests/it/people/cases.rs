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
    assert_eq!(team.get("stranger", "/v1/queues")["queues"], json!([]));
    assert_eq!(team.send(0, "stranger", "GET /v1/queues/desk", &Json::Null).unwrap().status, 404);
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
    assert_eq!(applied.code, Some(0), "{}", applied.stderr);
    eventually(|| team.pay(0, "stolen", 1), |it| it["outcome"] == "block");
    assert_eq!(team.pay(0, CARD, 1)["outcome"], "block");
}

#[test]
fn an_apply_does_not_claim_to_replace_a_block() {
    let team = Team::new(&["eu"], "", json!({}));
    team.text("operator", "export folder");
    let file = team.cluster.folder.path().join("folder/lists/cards.csv");
    std::fs::write(&file, "value\ncard-a\ncard-b\n").unwrap();
    team.text("operator", "apply folder");

    team.text("editor", "admin list add cards card-a");
    std::fs::write(&file, "value\ncard-b\n").unwrap();
    let applied = team.run("operator", &["apply", "folder"]);
    assert_eq!(applied.code, Some(0), "{}", applied.stderr);
    assert!(!applied.stderr.contains("replaces"), "{}", applied.stderr);
    assert_eq!(team.pay(0, "card-a", 1)["outcome"], "block");
}

#[test]
fn a_folder_and_the_command_line_list_cards_that_no_viewer_reads() {
    let team = Team::new(&["eu"], "", json!({}));
    let outcomes =
        || ["card-a", "card-b", "card-c"].map(|card| team.pay(0, card, 1)["outcome"].take());
    let apply = || team.text("operator", "apply folder");
    team.text("operator", "export folder");
    let file = team.cluster.folder.path().join("folder/lists/cards.csv");
    std::fs::write(&file, "value\ncard-a\ncard-b\n").unwrap();
    apply();
    let again = apply();
    assert!(!again.contains("revision"), "{again}");

    std::fs::write(&file, "value\ncard-b\n").unwrap();
    team.text("operator", "admin list add cards card-c --expires 30d");
    team.text("editor", "admin list add cards card-c --expires 1h");
    apply();
    team.text("viewer", "export folder");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "value\ncard-b\n");
    team.text("editor", "admin list remove cards --row 2");
    assert_eq!(outcomes(), ["approve", "block", "block"]);

    // A rename would end the block of card-c.
    let rule = json!({ "id": "blocked", "when": "listed('stolen', card)", "then": { "outcome": "block" } });
    let changes = json!([
        put("list", "stolen", &json!({ "entries": [] })),
        put("rule_set", "limits", &json!({ "rule_set": "limits", "flow": "pay", "rules": [rule] })),
        put("queue", "desk", &json!({ "queue": "desk", "lists": ["stolen"] })),
        { "kind": "list", "name": "cards", "op": "delete" },
    ]);
    let rename = json!({ "request_id": "rename", "why": "w", "changes": changes });
    let refusal = team.send(0, "operator", "POST /v1/changes", &rename).expect("a response").body;
    assert!(refusal.to_string().contains("list_unread: this deletes the list cards"), "{refusal}");

    let removal = team.text("editor", "admin list remove cards CARD-B card-c");
    assert!(removal.contains("Removed a sensitive value from the list cards."), "{removal}");
    assert_eq!(outcomes(), ["approve"; 3]);
    let history = team.get("viewer", "/v1/history").to_string();
    let shown = team.text("viewer", "admin list show cards --ended");
    let read = (history + &shown).to_lowercase();
    assert!(["card-a", "card-b", "card-c"].iter().all(|card| !read.contains(card)), "{read}");
}

#[test]
fn a_resolution_lists_only_what_rules_look_up() {
    let team = Team::new(&["eu"], "", json!({}));
    let mut by_country = rules(100);
    by_country["rules"][1]["when"] = json!("listed('cards', country)");
    team.put(&[put("rule_set", "limits", &by_country)]);

    let payment = json!({ "input": { "card": CARD, "amount": 500, "country": "XX" } });
    team.ok("decider", "POST /v1/decisions/pay", &payment);
    team.wait_for_open(1);
    let id = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"]["id"].clone();

    let resolve = format!("cases resolve {id} fraud --list cards --for 1h");
    let refused = team.run("ann", &Vec::from_iter(resolve.split(' ')));
    assert!(refused.stderr.contains("but rules look up country"), "{}", refused.stderr);

    let both = format!("{resolve} --fields card,country");
    let resolved = team.run("ann", &Vec::from_iter(both.split(' ')));
    assert_eq!(resolved.code, Some(0), "{}", resolved.stderr);
    assert!(resolved.stderr.contains("a listed card may stop nothing"), "{}", resolved.stderr);
    assert!(!resolved.stderr.contains("a listed country"), "{}", resolved.stderr);

    eventually(
        || team.ok("decider", "POST /v1/decisions/pay", &payment),
        |it| it["outcome"] == "block",
    );

    team.text("operator", "export folder");
    let checked = team.run("operator", &["check", "folder"]);
    assert!(!(checked.stdout + &checked.stderr).contains("nothing reads the column"));
}

#[test]
fn listing_an_allowed_card_warns_of_the_allow_rule() {
    let team = Team::new(&["eu"], "", json!({}));
    let mut with_allow = rules(100);
    let allow = json!({ "id": "trusted", "when": "card == 'friend'", "then": { "allow": true } });
    with_allow["rules"].as_array_mut().unwrap().push(allow);
    team.put(&[put("rule_set", "limits", &with_allow)]);

    for (card, is_allowed) in [("friend", true), ("other", false)] {
        team.pay(0, card, 500);
        team.wait_for_open(1);
        let id = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"]["id"].clone();

        let resolve = format!("cases resolve {id} fraud --list cards --for 1h");
        let resolved = team.run("ann", &Vec::from_iter(resolve.split(' ')));
        assert_eq!(resolved.code, Some(0), "{}", resolved.stderr);
        assert_eq!(resolved.stderr.contains("the allow rule trusted"), is_allowed);
    }
}

/// Takes the next case, and resolves it as fraud with an entry in the list. Returns its number.
fn resolve_as_fraud(team: &Team, duration: &str) -> Json {
    team.wait_for_open(1);
    let id = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"]["id"].clone();
    team.text("ann", &format!("cases resolve {id} fraud --list cards --for {duration}"));
    id
}

fn probe_card(team: &Team) -> Json {
    let probe = json!({ "input": { "card": CARD, "amount": 1 }, "test": true });
    team.ok("decider", "POST /v1/decisions/pay", &probe)["outcome"].take()
}

#[test]
fn a_reopening_takes_back_the_label_and_the_listing_and_notifies_once() {
    let receiver = Remote::start(&["200 OK"]);
    let events = "events = ['case.opened']\n";
    let team = Team::new(&["eu", "eu"], &(super::target_of_desk(&receiver) + events), json!({}));
    let labels = || {
        let counts = team.get("viewer", "/v1/decision-counts?scope=cluster&flow=pay");
        counts["total"]["labels"].clone()
    };
    let decision = team.pay(0, CARD, 500)["decision_id"].clone();
    let id = resolve_as_fraud(&team, "1h");
    team.ok("ann", &format!("POST /v1/cases/{id}/notes"), &json!({ "text": NOTE }));
    eventually(labels, |labels| labels["positive"]["count"] == 1);
    eventually(|| probe_card(&team), |outcome| *outcome == "block");

    let reopen = format!("POST /v1/cases/{id}:reopen");
    let request = json!({ "reason": "wrong key" });
    assert_eq!(
        team.send(1, "bo", &reopen, &json!({ "reason": " " })).unwrap().body["case"],
        Json::Null
    );
    let reopened = team.ok("bo", &reopen, &request);
    let new_id = &reopened["case"]["id"];
    assert_eq!(reopened["case"]["decisions"], json!([decision]));
    assert_eq!(team.ok("bo", &reopen, &request), reopened, "a retry");
    assert_eq!(team.refused("ann", &reopen, &request), "VD0415");
    assert_eq!(team.refused("bo", &format!("POST /v1/cases/{new_id}:reopen"), &request), "VD0415");

    eventually(labels, |labels| labels["unknown"]["count"] == 1);
    eventually(|| probe_card(&team), |outcome| *outcome == "approve");
    let context = team.get("bo", &format!("/v1/cases/{new_id}/context"));
    assert_eq!(each(&context["notes"], "text"), json!([NOTE]));
    let notified = || {
        let calls = receiver.calls.lock();
        calls.iter().any(|call| call.json()["data"]["reopens"]["case"] == id)
    };
    eventually(notified, |is_notified| *is_notified);

    // Without the reopening, the positive label would outrank this one.
    team.text("ann", &format!("cases take {new_id}"));
    team.text("ann", &format!("cases resolve {new_id} legitimate"));
    eventually(labels, |labels| labels["negative"]["count"] == 1);

    let plain = team.get("decider", "/v1/streams/resolutions");
    assert_eq!(each(&plain["items"], "id"), json!([id, new_id]));
    let all = team.get("decider", "/v1/streams/resolutions?reopenings=true");
    assert_eq!(each(&all["items"], "id"), json!([id, null, new_id]));
    assert_eq!(all["items"][1]["reopening"]["reason"], "wrong key");
}

#[test]
fn a_card_stays_listed_until_all_cases_that_list_it_are_reopened() {
    let team = Team::new(&["eu"], "", json!({ "outcomes": ["review", "block"] }));
    let entries = || team.get("viewer", "/v1/objects/list/cards")["body"]["entries"].to_string();
    team.pay(0, CARD, 500);
    let longer = resolve_as_fraud(&team, "2h");
    eventually(|| probe_card(&team), |outcome| *outcome == "block");
    team.pay(0, CARD, 500);
    let shorter = resolve_as_fraud(&team, "1h");

    team.text("bo", &format!("cases reopen {longer} mistake"));
    eventually(entries, |entries| entries.contains(&format!("case {shorter} by ann")));
    assert_eq!(probe_card(&team), "block");

    team.text("bo", &format!("cases reopen {shorter} mistake"));
    eventually(|| probe_card(&team), |outcome| *outcome == "approve");
}

#[test]
fn a_list_of_cases_has_their_earlier_decisions_on_request() {
    let team = Team::new(&["eu"], "", json!({}));
    team.pay(0, CARD, 950);
    team.pay(0, CARD, 103);
    let amounts = |more: &str| {
        let list = team.get("ann", &format!("/v1/cases?queue=desk&summaries=true{more}"));
        let summaries = list["summaries"].as_array().into_iter().flatten();
        summaries.map(|summary| summary["input"]["amount"].clone()).collect::<Json>()
    };

    eventually(|| amounts("&every_decision=true"), |found| *found == json!([103, 950]));
    assert_eq!(amounts(""), json!([103]));
}

#[test]
fn a_scan_filters_by_a_field_without_an_index_and_hides_sensitive_ones() {
    let team = Team::new(&["eu", "eu"], "", Json::Null);
    for (node, amount) in [(0, 7), (1, 8), (0, 7), (1, 7), (0, 9)] {
        team.pay(node, CARD, amount);
    }
    let search = |key: &str, query: &str| {
        let line = format!("GET /v1/decisions?scope=cluster&flow=pay&{query}");
        team.send(0, key, &line, &Json::Null).unwrap()
    };
    assert_eq!(search("viewer", "field.amount=7").status, 400);
    assert_eq!(search("viewer", "field.absent=7&scan=true").status, 400);

    let sevens = "field.amount=7&scan=true";
    let all =
        eventually(|| search("viewer", sevens).body, |page| page["scanned"]["decisions"] == 5);
    assert_eq!(each(&each(&all["decisions"], "input"), "amount"), json!([7, 7, 7]));
    assert!(!all.to_string().contains(CARD));

    let first = search("viewer", &format!("{sevens}&limit=2")).body;
    let cursor = first["next"].as_str().unwrap();
    let rest = search("viewer", &format!("{sevens}&cursor={cursor}")).body;
    assert_eq!(rest["decisions"], json!([all["decisions"][2]]));

    let by_card = format!("field.card={CARD}&scan=true");
    assert_eq!(search("viewer", &by_card).status, 403);
    assert_eq!(search("operator", &by_card).body["decisions"].as_array().map(Vec::len), Some(5));
}
