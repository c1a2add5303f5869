//! Floods of cases: the share of each queue, and closing in bulk.

use std::cell::Cell;
use std::path::Path;

use serde_json::{Value as Json, json};

use super::{Team, each, rules};
use crate::experiments::support::put;
use crate::process::eventually;

/// Returns a team whose flow `pay` also has a sanctions rule.
fn team_with_sanctions(regions: &[&str]) -> Team {
    let team = Team::new(regions, "", json!({}));
    let mut set = rules(100);
    let rule = json!({ "id": "embargo", "category": "sanctions", "when": "amount == 7",
        "then": { "outcome": "review", "reason": "EMBARGO" } });
    set["rules"].as_array_mut().unwrap().push(rule);
    team.put(&[put("rule_set", "limits", &set)]);
    team
}

fn close(team: &Team, arguments: &str) -> Json {
    let output = team.text("operator", &format!("--json cases close desk {arguments}"));
    serde_json::from_str(&output).unwrap()
}

#[test]
fn closing_in_bulk_gives_no_label_and_leaves_hits_and_held_cases() {
    let team = team_with_sanctions(&["eu", "eu"]);
    for (card, amount) in [("held", 9_000), ("large", 5_000), ("small", 200), ("listed", 7)] {
        team.pay(0, card, amount);
    }
    team.wait_for_open(4);
    team.ok("ann", "POST /v1/cases:next", &json!({}));

    assert_eq!(close(&team, "--older-than 1h --why old")["closed"], 0);
    let counted = json!({ "closed": 2, "kept_with_hit": 1, "kept_in_review": 1, "kept_sampled": 0, "next": null });
    assert_eq!(close(&team, "--all --dry-run"), counted);
    assert_eq!(team.refused("operator", "POST /v1/queues/desk/close", &json!({})), "VD0104");
    assert_eq!(close(&team, "--expected-loss-max 100 --why testing")["closed"], 1);

    let backlog = team.get("viewer", "/v1/queues")["queues"][0].clone();
    assert_eq!([&backlog["open"], &backlog["leased"], &backlog["overdue"]], [3, 1, 0]);
    let stream = team.get("decider", "/v1/streams/resolutions");
    let reviews = each(&stream["items"], "reviews")[0].clone();
    assert_eq!(each(&reviews, "reason"), json!(["closed"]), "{stream}");
    assert_eq!(each(&reviews, "label"), json!(["unknown"]));
    eventually(
        || team.get("operator", "/v1/audit").to_string(),
        |audit| audit.contains("1 case(s) of the queue desk close without a review: testing"),
    );
}

#[test]
#[ignore = "long: fills a queue"]
fn a_flood_stops_no_other_queue_and_no_sanctions_hit_and_loses_no_case() {
    const CARDS: u64 = 6_000;

    let mut team = team_with_sanctions(&["eu"]);
    let flow = json!({ "flow": "join", "rules": ["joining"], "review": { "queue": "merchants" },
        "fields": { "amount": { "type": "int" } } });
    let rule = json!({ "id": "all", "when": "amount > 0", "then": { "outcome": "review" } });
    team.put(&[
        put("queue", "merchants", &json!({ "queue": "merchants" })),
        put("flow", "join", &flow),
        put(
            "rule_set",
            "joining",
            &json!({ "rule_set": "joining", "flow": "join", "rules": [rule] }),
        ),
    ]);

    // With 128 MiB, the queue's share has room for about half of the cards.
    team.cluster.nodes[0].kill();
    let variables = [("VERDICT_NODE_REGION", "eu"), ("VERDICT_NODE_MEMORY_BYTES", "134217728")];
    team.cluster.restart_with(0, &variables.map(|(name, value)| (name, Path::new(value))));

    let join = || {
        team.ok("decider", "POST /v1/decisions/join", &json!({ "input": { "amount": 1 } }));
        let next = || team.ok("ann", "POST /v1/cases:next", &json!({ "queue": "merchants" }));
        eventually(next, |next| next["case"].is_object())["case"]["id"].clone()
    };
    let merchant = join();
    team.ok("ann", &format!("POST /v1/cases/{merchant}:resolve"), &json!({ "reason": "unclear" }));

    for first in (0..CARDS).step_by(100) {
        let item =
            |card: u64| json!({ "input": { "card": format!("card-{card}"), "amount": 200 } });
        let items: Vec<Json> = (first..first + 100).map(item).collect();
        team.ok("decider", "POST /v1/decisions/pay:batch", &json!({ "items": items }));
    }
    eventually(
        || team.get("viewer", "/v1/alerts")["alerts"].to_string(),
        |alerts| alerts.contains("cases_full") && alerts.contains("queue/desk"),
    );

    join();
    let hit = team.pay(0, "listed", 7)["decision_id"].as_str().unwrap().to_owned();
    let of_hit = || team.get("viewer", &format!("/v1/cases?decisions={hit}"))["cases"].clone();
    eventually(of_hit, |cases| each(cases, "sanctions_hit") == json!([true]));

    // The waiting decisions get their cases as closing makes room.
    let closed = Cell::new(0);
    let close_more = || {
        closed.set(closed.get() + close(&team, "--all --why testing")["closed"].as_u64().unwrap());
        closed.get()
    };
    eventually(close_more, |closed| *closed == CARDS);
    team.wait_for_open(1);

    let empty = json!({});
    let status =
        |id: u64| team.send(0, "viewer", &format!("GET /v1/cases/{id}"), &empty).unwrap().status;
    let merchant = merchant.as_u64().unwrap();
    eventually(|| status(merchant + 1), |status| *status == 404);
    assert_eq!(status(merchant), 200);
}
