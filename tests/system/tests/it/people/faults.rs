//! Twenty reviewers on three nodes, of which one is killed and later another is destroyed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde_json::{Value as Json, json};

use super::{Team, key, send};
use crate::outbound::Remote;
use crate::process::eventually;

const REVIEWERS: usize = 20;
const BATCH: usize = 100;

/// Waits for a count, for as long as it grows.
fn wait_for(goal: usize, count: impl Fn() -> usize) {
    let mut seen = 0;
    while seen < goal {
        seen = eventually(&count, |now| *now > seen);
    }
}

/// Checks that the case of a refused call came again.
fn assert_repeated(receiver: &Remote, refused: usize) {
    let calls = receiver.calls.lock();
    let id_at = |position: usize| calls[position].json()["data"]["id"].as_u64();
    let is_repeated = (refused + 1..calls.len()).any(|later| id_at(later) == id_at(refused));
    assert!(is_repeated, "call {refused} was refused, and did not come again");
}

/// Ends the reviewers also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "long: hundreds of cases"]
fn no_case_is_lost_or_resolved_twice_and_the_receiver_gets_each() {
    let total: usize = std::env::var("TEST_CASES").map_or(600, |text| text.parse().unwrap());
    let receiver = Remote::start(&["503 Busy", "200 OK", "400 Bad"]);
    let mut team = Team::new(&["eu"; 3], &super::target_of_desk(&receiver), json!({}));
    team.put(&Vec::from_iter(
        (0..REVIEWERS).map(|it| key(&format!("r{it}"), json!({ "role": "reviewer" }))),
    ));
    for batch in 0..total / BATCH {
        let item =
            |it| json!({ "input": { "card": format!("c{batch}-{it}"), "amount": 200 + it } });
        let body = json!({ "items": (0..BATCH).map(item).collect::<Json>() });
        assert_eq!(
            team.send(batch % 3, "decider", "POST /v1/decisions/pay:batch", &body).unwrap().status,
            200
        );
    }
    wait_for(total, || {
        team.get("viewer", "/v1/queues")["queues"][0]["open"].as_u64().unwrap() as usize
    });

    let (agent, nodes) = (
        team.cluster.agent.clone(),
        Vec::from_iter(team.cluster.nodes.iter().map(|it| it.http.clone())),
    );
    let (resolved, has_ended) = (Mutex::new(BTreeMap::new()), AtomicBool::new(false));
    let review = |number: usize| {
        let (name, mut node) = (format!("r{number}"), number);
        // As a client does: the same request at the next node, until one decides.
        let mut ask = |line: &str, body: Json| loop {
            match send(&agent, &nodes[node % 3], &name, line, &body) {
                Some(response) if response.status == 200 => return Some(response.body),
                Some(response) if response.status < 429 => panic!("{line}: {}", response.body),
                _ if has_ended.load(Ordering::Relaxed) => return None,
                _ => node += 1,
            }
        };
        for turn in 0.. {
            let taken = ask("POST /v1/cases:next", json!({ "request_id": turn.to_string() }))?;
            let (id, lease) = (taken["case"]["id"].as_u64()?, &taken["case"]["lease"]["id"]);
            ask(
                &format!("POST /v1/cases/{id}:resolve"),
                json!({ "reason": "fraud", "lease": lease }),
            )?;
            assert_eq!(resolved.lock().insert(id, name.clone()), None, "case {id}");
        }
        Some(())
    };
    let leader = team.cluster.leader(0);
    let destroyed = std::thread::scope(|scope| {
        let _stop = Stop(&has_ended);
        (0..REVIEWERS).for_each(|number| drop(scope.spawn(move || review(number))));
        let done = || resolved.lock().len();
        wait_for(total / 5, done);
        team.cluster.signal(leader, "-KILL");
        wait_for(total * 2 / 5, done);
        team.cluster.restart(leader);
        let next = team.cluster.leader(leader);
        let destroyed = if next == leader { (leader + 1) % 3 } else { next };
        wait_for(total * 3 / 5, done);
        team.cluster.signal(destroyed, "-KILL");
        std::fs::remove_dir_all(team.cluster.nodes[destroyed].dir.join("data")).unwrap();
        wait_for(total, done);
        destroyed
    });

    let received = || {
        BTreeSet::from_iter(
            receiver.calls.lock().iter().map(|call| call.json()["data"]["id"].as_u64()),
        )
    };
    wait_for(total, || received().len());
    let (resolved, mut newest, mut seen) = (resolved.into_inner(), 0, BTreeSet::new());
    for call in receiver.calls.lock().iter() {
        let case = call.json()["data"].take();
        let (id, sequence) = (case["id"].as_u64().unwrap(), case["sequence"].as_u64().unwrap());
        assert_eq!(
            super::each(&super::each(&case["reviews"], "lease"), "reviewer"),
            json!([resolved[&id]])
        );
        assert!(
            call.head.contains("webhook-signature: v1,")
                && call.head.contains(&format!("case-{id}-{sequence}"))
        );
        assert!(!seen.insert(id) || sequence > newest, "case {id} came out of order");
        newest = newest.max(sequence);
    }
    assert_eq!((resolved.len(), seen.len()), (total, total));
    // The receiver has responded to these calls with 503 and 400.
    assert_repeated(&receiver, 0);
    assert_repeated(&receiver, 2);

    // The decisions of the destroyed node get their labels in its copy, once an heir has it.
    let removal = format!("POST /v1/admin/members/{}:remove", destroyed + 1);
    let remove = || {
        team.send(
            leader,
            "operator",
            &removal,
            &json!({ "request_id": "gone", "why": "its disk is gone" }),
        )
    };
    eventually(|| remove().map(|it| (it.status, it.body)), |it| matches!(it, Some((200, _))));
    let labelled = || {
        let counts = team.send(
            leader,
            "viewer",
            "GET /v1/decision-counts?scope=cluster&flow=pay&label=positive",
            &Json::Null,
        );
        counts.and_then(|it| it.body["total"]["count"].as_u64()).unwrap_or(0) as usize
    };
    wait_for(total, labelled);
}
