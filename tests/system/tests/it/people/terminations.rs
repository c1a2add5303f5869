//! Terminations, reinstatements, and the links between merchants.

use serde_json::{Value as Json, json};

use super::{Team, each, key};
use crate::experiments::support::put;
use crate::process::eventually;

fn start(regions: &[&str]) -> Team {
    let team = Team::new(regions, "", json!({}));
    let link = |form| json!({ "type": "string", "normalise": form, "indexed": true });
    let flow = json!({ "flow": "join", "unit": "shop", "rules": ["join"], "regions": ["eu"],
        "review": { "queue": "desk" },
        "record": "durable", "windows": { "tries": { "of": "count", "over": "1d", "key": "site" } },
        "fields": { "shop": { "type": "string" }, "parties": { "type": "parties", "sensitive": true },
            "owner": { "type": "string" }, "phone": link("phone"), "site": link("url") } });
    let rules = ["parties", "owner", "phone", "site"].map(|field| {
        let when = format!("has({field}) && listed(\"cards\", {field})");
        json!({ "id": field, "when": when, "then": { "outcome": "block" } })
    });
    team.put(&[
        put("flow", "join", &flow),
        put("rule_set", "join", &json!({ "rule_set": "join", "flow": "join", "rules": rules })),
    ]);
    team
}

/// Sends an application to the last node. One without a shop is a test.
fn apply(team: &Team, input: &Json) -> Json {
    let body = json!({ "input": input, "test": input["shop"].is_null() });
    let node = team.cluster.nodes.len() - 1;
    let send = || team.send(node, "decider", "POST /v1/decisions/join", &body).unwrap().body;
    eventually(send, |decision| decision["outcome"].is_string())
}

/// Terminates `a` while a member is away, and kills the leader before the search can end.
fn terminate_during_failures(team: &mut Team) {
    let unit = json!({ "unit": "a" });
    let post = |team: &Team, verb: &str| {
        team.send(2, "ann", &format!("POST /v1/screenings/join/{verb}"), &unit).unwrap().body
    };
    let linked = |team: &Team| post(team, "file")["termination"]["linked"].clone();

    team.cluster.nodes[1].kill();
    eventually(|| post(team, "terminate"), |result| result["termination"].is_object());
    eventually(|| linked(team), |found| *found == json!({ "cases": [1, 2], "is_complete": false }));

    team.cluster.nodes[0].kill();
    team.cluster.restart(0);
    team.cluster.restart(1);
    eventually(|| linked(team), |found| *found == json!({ "cases": [1, 2], "is_complete": true }));
}

#[test]
fn a_termination_covers_owners_and_links_and_ends_for_one_merchant_only() {
    // The first leader is outside the flow's regions.
    let mut team = start(&["us", "us", "eu"]);
    let owner = json!([{ "name": "Ilse Marwitz", "born": "1980-02-03" }]);
    for input in [
        json!({ "shop": "a", "parties": owner, "phone": "+44 20 7946 0100", "site": "a.example/p?id=1" }),
        json!({ "shop": "b", "phone": "0044 20 7946 0100" }),
        json!({ "shop": "c", "parties": [{ "name": "MARWITZ, Ilse" }] }),
        json!({ "shop": "stranger", "site": "a.example/p?id=2" }),
    ] {
        apply(&team, &input);
    }
    terminate_during_failures(&mut team);

    let probes = [
        json!({ "parties": owner }),
        json!({ "phone": "442079460100" }),
        json!({ "site": "https://a.example/p?utm_source=x&id=1" }),
        json!({ "site": "a.example/p?id=2" }),
    ];
    let wait_for_blocks = |expected: [bool; 4]| {
        let blocks = || probes.each_ref().map(|input| apply(&team, input)["outcome"] == "block");
        eventually(blocks, |found| *found == expected);
    };

    for (key, unit, status) in [("viewer", "a", 403), ("ann", "nobody", 404), ("ann", "a", 200)] {
        let body = json!({ "unit": unit });
        let response = team.send(2, key, "POST /v1/screenings/join/terminate", &body).unwrap();
        assert_eq!(response.status, status, "{}", response.body);
    }
    wait_for_blocks([true, true, true, false]);
    team.wait_for_open(2);
    assert!(team.text("ann", "cases show 1").contains("with the terminated unit"));

    team.text("bo", "screening terminate join b --reason laundering:ilse@example.com");
    assert!(!team.get("viewer", "/v1/objects/list/cards").to_string().contains("ilse@"));
    let lifted = team.ok("ann", "POST /v1/screenings/join/reinstate", &json!({ "unit": "a" }));
    assert!(lifted["warnings"][0].as_str().unwrap().contains("its phone:"), "{lifted}");
    wait_for_blocks([false, true, false, false]);

    let erase = || team.send(2, "operator", "DELETE /v1/units/b", &json!({})).unwrap().status;
    eventually(erase, |status| *status == 200);
    wait_for_blocks([false, true, false, false]);
    team.text("ann", "screening reinstate join b");
    wait_for_blocks([false; 4]);
}

#[test]
fn a_resolved_merchant_gets_another_case_and_searches_find_each_spelling() {
    let team = start(&["eu"]);
    let owner = json!([{ "name": "Ilse Marwitz" }]);
    apply(
        &team,
        &json!({ "shop": "a", "parties": owner, "phone": "+44 020 7946 0100", "site": "a.example/p?id=1" }),
    );
    apply(&team, &json!({ "shop": "b", "phone": "442079460100", "site": "a.example/p?id=2" }));
    let bare = apply(&team, &json!({ "shop": "c", "site": "a.example/p" }));

    for (filter, count) in
        [("phone=00442079460100", 2), ("site=a.example/p%3Fid%3D1", 2), ("site=a.example/p", 3)]
    {
        let found = team.get("operator", &format!("/v1/decisions?field.{filter}"));
        assert_eq!(found["decisions"].as_array().unwrap().len(), count, "{filter}");
    }
    let path = format!("/v1/decisions/{}", bare["decision_id"].as_str().unwrap());
    assert_eq!(team.get("viewer", &path)["windows"][0]["value"], 2, "a series has all queries");

    for (case, resolution) in
        [(1, "legitimate"), (2, "fraud --list cards --for 1d --fields parties")]
    {
        for _ in 0..2 {
            team.text("operator", "cases open desk --flow join --unit a");
        }
        team.wait_for_open(1);
        team.text("ann", &format!("cases take {case}"));
        team.text("ann", &format!("cases resolve {case} {resolution}"));
    }
    let outcome = || apply(&team, &json!({ "parties": owner }))["outcome"].take();
    eventually(outcome, |found| found == "block");
    team.text("ann", "screening reinstate join a");
    eventually(outcome, |found| found == "approve");

    // The holder of a case has read it without the link.
    team.text("operator", "cases open desk --flow join --unit b");
    team.text("ann", "cases take 3");
    team.text("bo", "screening terminate join a --fields phone");
    team.wait_for_open(2);
}

/// Adds a flow with the queue `desk` that looks up its field `boss` in a list, and approves `a` in it.
fn approve_in_other_flow(team: &Team, name: &str, list: &str, number_field: &str) {
    let flow = json!({ "flow": name, "unit": "seller", "rules": [name], "review": { "queue": "desk" },
        "record": "durable", "fields": { "seller": { "type": "string" }, "boss": { "type": "string" },
            number_field: { "type": "int" } } });
    let when = format!("listed({list:?}, boss)");
    let rule = json!({ "id": "boss", "when": when, "then": { "outcome": "block" } });
    team.put(&[
        put("flow", name, &flow),
        put("rule_set", name, &json!({ "rule_set": name, "flow": name, "rules": [rule] })),
    ]);

    let body = json!({ "input": { "seller": "a", "boss": "Marwitz, Ilse" } });
    assert_eq!(
        team.ok("decider", &format!("POST /v1/decisions/{name}"), &body)["outcome"],
        "approve"
    );
}

#[test]
fn a_terminated_owner_is_found_in_any_field_word_order_and_flow() {
    let team = start(&["eu"]);
    team.put(&[put("list", "others", &json!({ "entries": [] }))]);
    approve_in_other_flow(&team, "brand", "cards", "staff");
    approve_in_other_flow(&team, "unrelated", "others", "staff");
    approve_in_other_flow(&team, "payout", "cards", "amount");

    let parties = json!([{ "name": "Ilse Marwitz", "born": "1980-02-03" }]);
    apply(&team, &json!({ "shop": "a", "parties": parties, "owner": "Peter Hollowell" }));
    team.text("ann", "screening terminate join a");
    team.wait_for_open(1);
    let cases = team.get("ann", "/v1/cases?queue=desk");
    assert_eq!(each(&cases["cases"], "flow"), json!(["brand"]));
    let cause = "It shares boss with a terminated unit on the list cards.";
    assert_eq!(each(&cases["cases"], "cause"), json!([cause]));

    team.put(&[key("joiner", json!({ "role": "reviewer", "flows": ["join"] }))]);
    let linked = |reviewer: &str, verb: &str| {
        let line = format!("POST /v1/screenings/join/{verb}");
        team.ok(reviewer, &line, &json!({ "unit": "a" }))["termination"]["linked"]["cases"].take()
    };
    assert_eq!(linked("ann", "file"), json!([1]));
    assert_eq!(linked("joiner", "file"), json!([]));

    for (input, outcome) in [
        (json!({ "owner": "Marwitz, Ilse" }), "block"),
        (json!({ "owner": "Hollowell, Peter" }), "block"),
        (json!({ "parties": [{ "name": "HOLLOWELL Peter", "born": "1970" }] }), "block"),
        (json!({ "owner": "Peter Marwitz" }), "approve"),
    ] {
        eventually(|| apply(&team, &input)["outcome"].take(), |found| found == outcome);
    }
    for verb in ["terminate", "reinstate"] {
        assert_eq!(linked("joiner", verb), json!([]), "{verb}");
    }
}
