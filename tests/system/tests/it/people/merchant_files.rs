//! The file of a merchant: last known parties, and which hits get a case.

use serde_json::{Value as Json, json};

use super::{Team, each};
use crate::experiments::support::put;
use crate::process::eventually;

const NAMES: [&str; 4] = ["Orlan Vestrakov", "Adaro Quenby", "Taro Kirimori", "Ilse Marwitz"];

fn list(count: usize) -> Json {
    let entry = |at: usize| {
        let qualifiers = json!({ "id": format!("e{at}"), "born": format!("19{}0-03-09", at + 5), "country": "JP" });
        json!({ "value": NAMES[at], "qualifiers": qualifiers })
    };
    put("list", "names", &json!({ "entries": (0..count).map(entry).collect::<Vec<_>>() }))
}

fn flow() -> Json {
    json!({ "flow": "join", "unit": "shop", "rules": ["join"], "review": { "queue": "desk", "rescreen": true },
        "regions": ["eu"], "fields": { "shop": { "type": "string" }, "size": { "type": "int" },
            "parties": { "type": "parties", "sensitive": true } } })
}

/// Starts a flow that approves a listed owner at size 0, reviews at size 1, and declines at size 2.
fn start(regions: &[&str]) -> Team {
    let rule = |size: u32, outcome: &str| {
        let when = format!("size == {size} && name_match(\"names\", parties) >= 0.7");
        json!({ "id": outcome, "when": when, "unknown": "review", "then": { "outcome": outcome } })
    };
    let rules = json!({ "rule_set": "join", "flow": "join", "rules": [rule(1, "review"), rule(2, "decline")] });

    let team = Team::new(regions, "", json!({}));
    team.put(&[list(1), put("flow", "join", &flow()), put("rule_set", "join", &rules)]);
    team
}

fn apply(team: &Team, shop: &str, size: u32, parties: &Json) -> Json {
    let input = json!({ "shop": shop, "size": size, "parties": parties });
    team.ok("decider", "POST /v1/decisions/join", &json!({ "input": input }))["outcome"].take()
}

fn file(team: &Team, shop: &str) -> Json {
    team.ok("ann", "POST /v1/screenings/join/file", &json!({ "unit": shop }))
}

/// Publishes a list, and returns the report of its screening.
fn screen(team: &Team, entries: usize) -> Json {
    team.put(&[list(entries)]);
    let read = || team.get("ann", "/v1/screenings/join")["screenings"][0].clone();
    eventually(read, |report| {
        report["lists"][0]["entries"] == entries && report["finished_at"].is_string()
    })
}

fn resolve(team: &Team, shop: &str, words: &str) {
    let case = file(team, shop)["hits"][0]["case"].clone();
    team.text("ann", &format!("cases take {case}"));
    team.text("ann", &format!("cases resolve {case} {words}"));
}

#[test]
fn a_hit_is_new_until_a_case_or_a_refusal_has_carried_it() {
    let team = start(&["eu"]);
    let listed = json!([{ "name": NAMES[0] }]);
    for (size, outcome) in (0..).zip(["approve", "review", "decline"]) {
        assert_eq!(apply(&team, outcome, size, &listed), outcome);
    }
    assert_eq!(apply(&team, "unread", 1, &json!([{ "name": "霧森太郎" }])), "review");
    let dated = json!([{ "name": "霧森太郎", "born": "1970-03-09", "country": "JP" }]);
    assert_eq!(apply(&team, "dated", 1, &dated), "approve");

    screen(&team, 2);
    team.wait_for_open(3);
    let refused = file(&team, "decline");
    assert_eq!(refused["status"], "refused");
    assert_eq!(each(&refused["hits"], "refused"), json!([true]));

    assert_eq!(each(&screen(&team, 3)["hits"], "unit"), json!(["dated"]));
    resolve(&team, "dated", "legitimate --dismiss 0:e2");
    resolve(&team, "approve", "fraud");
    for (shop, state) in [("dated", "dismissed"), ("approve", "confirmed"), ("review", "open")] {
        assert_eq!(each(&file(&team, shop)["hits"], "state"), json!([state]));
    }

    assert_eq!(apply(&team, "decline", 0, &json!([])), "approve");
    screen(&team, 4);
    team.wait_for_open(3);
    assert_eq!(file(&team, "decline")["status"], "in_review");

    // A later case settles a hit that its own decision lacks.
    resolve(&team, "review", "unclear");
    apply(&team, "review", 0, &json!([]));
    team.text("operator", "cases open desk --flow join --unit review");
    resolve(&team, "review", "fraud");
    apply(&team, "review", 0, &json!([]));
    let confirmed = file(&team, "review");
    assert_eq!([&confirmed["status"], &confirmed["hits"][0]["state"]], ["refused", "confirmed"]);

    // A later positive case puts a dismissal in doubt.
    resolve(&team, "unread", "legitimate --dismiss 0:name_script");
    team.text("operator", "cases open desk --flow join --unit unread");
    let case = file(&team, "unread")["cases"].as_array().unwrap().iter().map(Json::as_u64).max();
    let case = case.flatten().unwrap();
    team.text("ann", &format!("cases take {case}"));
    team.text("ann", &format!("cases resolve {case} fraud"));
    assert_eq!(file(&team, "unread")["hits"][0]["state"], "open");
    team.wait_for_open(2);

    team.ok("operator", "DELETE /v1/units/approve", &json!({}));
    let erased = json!({ "unit": "approve" });
    let status = |key| team.send(0, key, "POST /v1/screenings/join/file", &erased).unwrap().status;
    assert_eq!([status("ann"), status("viewer")], [404, 403]);
}

#[test]
fn last_known_parties_get_one_case_although_the_decision_fails_and_the_list_swings() {
    // The leader is outside the flow's regions.
    let team = start(&["us", "eu", "eu"]);
    apply(&team, "a", 0, &json!([{ "name": NAMES[1] }, { "name": NAMES[2] }]));
    let later = json!({ "input": { "shop": "a", "size": 0 } });
    assert_eq!(team.send(1, "decider", "POST /v1/decisions/join", &later).unwrap().status, 200);
    assert_eq!(each(&file(&team, "a")["parties"][0]["value"], "name"), json!(NAMES[1..3]));

    screen(&team, 2);
    assert!(team.text("ann", "cases show 1").contains("0:e1"));
    team.text("ann", "cases take 1");
    let refusal = team.run("ann", &["cases", "resolve", "1", "legitimate"]).stderr;
    assert!(refusal.contains("parties/names/0:e1"), "a hit on file is open too: {refusal}");
    resolve(&team, "a", "unclear");
    screen(&team, 1);
    assert!(team.text("ann", "screening file join a").contains("no longer current"));
    assert_eq!(screen(&team, 2)["new_hits"], 0);

    let mut stricter = flow();
    stricter["fields"]["licence"] = json!({ "type": "string", "need": "required" });
    let changes = [put("flow", "join", &stricter), list(3)];
    let change = json!({ "request_id": "licence", "why": "w", "accept": ["refuses_requests"], "changes": changes });
    team.ok("operator", "POST /v1/changes", &change);
    team.wait_for_open(1);
    assert!(team.text("ann", "cases show 2").contains("1:e2"));
}
