//! Exact windows on three nodes of one region, beside a node of another, and what operators see.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value as Json, json};

use super::support::{Layout, Place, Regions};
use crate::process::{eventually, run_alone};

const EU: [u64; 3] = [1, 2, 3];
const US: u64 = 4;
const LIMIT: usize = 7;

const FLOW: &str = "
flow: pay
fields:
  card: { type: string, need: required }
  shop: { type: int, need: optional }
  amount: { type: int, need: optional }
rules: [limits]
";
const RULES: &str = r#"
rule_set: limits
flow: pay
rules:
  - id: tries
    when: window_count("1h", card, exact) >= 7
    then: { outcome: decline, reason: TRIES }
  - id: spent
    when: window_sum("1h", card, amount, exact) > 1000000
    then: { outcome: decline, reason: SPENT }
  - id: shop
    when: window_count("1h", shop, exact) >= 1000000
    then: { outcome: decline, reason: SHOP }
"#;

fn body(card: &str) -> Json {
    json!({ "input": { "card": card, "shop": 5, "amount": 10 } })
}

fn is_inexact(decision: &Json) -> bool {
    decision["degraded"].as_array().unwrap().contains(&json!("windows_inexact"))
}

/// Makes a test decision, which counts nothing. Returns the card's count and sum if they are exact.
fn probe(cluster: &Regions, node: u64, card: &str) -> Option<(u64, u64)> {
    let decision = cluster.decide(node, "pay", &json!({ "input": { "card": card }, "test": true }));
    let windows = &cluster.record(node, &decision)["windows"];
    let counted = windows[0]["value"].as_u64().unwrap();
    (!is_inexact(&decision)).then(|| (counted, windows[1]["value"].as_u64().unwrap_or_default()))
}

fn windows_of(cluster: &Regions, node: u64, key: &str) -> Json {
    let found = cluster.post(node, "/v1/admin/windows", &json!({ "flow": "pay", "key": key }));
    assert_eq!(found.status, 200, "{}", found.body);
    found.body["windows"].clone()
}

/// Returns a new card whose home is a node.
fn card_at(cluster: &Regions, home: u64, prefix: &str) -> String {
    let mut cards = (0..200).map(|number| format!("{prefix}-{number}"));
    cards.find(|card| windows_of(cluster, 1, card)[0]["home"] == home).unwrap()
}

/// Waits until these nodes are the homes of all slots, and all slots are exact.
fn wait_exact(cluster: &Regions, nodes: &[u64]) {
    let exact_slots = || -> Vec<u64> {
        let members = cluster.get(nodes[0], "/v1/admin/members").body["members"].clone();
        let of = |node: &u64| members[*node as usize - 1]["homes"]["window_slots_exact"].as_u64();
        nodes.iter().map(|node| of(node).unwrap_or(0)).collect()
    };
    eventually(exact_slots, |slots| slots.iter().sum::<u64>() == 256 && !slots.contains(&0));
}

/// Sends 64 tries at once, spread over nodes, while each node also decides about other cards.
fn try_in_parallel(cluster: &Regions, nodes: &[u64], card: &str) -> Vec<Json> {
    let (start, is_done) = (std::sync::Barrier::new(64), AtomicBool::new(false));
    std::thread::scope(|scope| {
        for node in nodes {
            let is_done = &is_done;
            scope.spawn(move || {
                for number in (0..2_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                    cluster.decide(*node, "pay", &body(&format!("busy-{}", number % 5)));
                }
            });
        }
        let try_once = |number: usize| {
            let start = &start;
            scope.spawn(move || {
                start.wait();
                cluster.decide(nodes[number % nodes.len()], "pay", &body(card))
            })
        };
        let tries: Vec<_> = (0..64).map(try_once).collect();
        let decisions = tries.into_iter().map(|one| one.join().unwrap()).collect();
        is_done.store(true, Ordering::Relaxed);
        decisions
    })
}

fn count_approved(decisions: &[Json]) -> usize {
    decisions.iter().filter(|decision| decision["outcome"] == "approve").count()
}

#[test]
fn a_limit_holds_across_a_region_and_every_doubt_is_marked() {
    let eu = ["a", "b", "c"].map(|zone| Place::voter("eu", zone));
    let layout = Layout::near(&[&eu[..], &[Place::learner("us", "a")]].concat())
        .with("VERDICT_WINDOWS_EXACT_TIMEOUT_MS", "2000")
        .with("VERDICT_WINDOWS_PARTIAL_AFTER_MS", "6000");
    let cluster = Regions::start(layout);
    let by_default = RULES.replace(", exact", "");
    cluster.apply(&[("flows/pay.yaml", FLOW), ("rules/limits.yaml", &by_default)]);
    wait_exact(&cluster, &EU);
    exactly_the_limit_passes(&cluster);

    // With the word, a partial decision says `windows_inexact` too.
    cluster.apply(&[("flows/pay.yaml", FLOW), ("rules/limits.yaml", RULES)]);
    retries_add_nothing_and_other_regions_add_their_part(&cluster);
    operators_see_windows_and_members(&cluster);
    a_drain_keeps_the_region_exact(&cluster);
    a_dead_home_marks_decisions_and_loses_nothing(&cluster);
    a_removal_moves_the_homes(&cluster);
}

/// Starts three nodes with default settings, and with rules that lack the word `exact`.
fn start_with_defaults() -> Regions {
    run_alone();
    let timeout_ms = verdict_config::settings::WindowsSettings::default().exact_timeout_ms;
    let layout = Layout::near(&["a", "b", "c"].map(|zone| Place::voter("eu", zone)))
        .with("VERDICT_WINDOWS_EXACT_TIMEOUT_MS", &timeout_ms.to_string());
    let cluster = Regions::start(layout);
    let rules = RULES.replace(", exact", "");
    cluster.apply(&[("flows/pay.yaml", FLOW), ("rules/limits.yaml", &rules)]);
    wait_exact(&cluster, &EU);
    cluster
}

#[test]
#[ignore = "long: 12,800 tries, which need idle cores"]
fn exactly_the_limit_passes_in_200_bursts_by_default() {
    let cluster = start_with_defaults();
    let mut unmarked_bursts = 0;

    // A timeout measures the machine. Its burst has a mark, and `bench-regions` counts those.
    for burst in 0..220 {
        let decisions = try_in_parallel(&cluster, &EU, &format!("burst-{burst}"));
        if !decisions.iter().any(is_inexact) {
            assert_eq!(count_approved(&decisions), LIMIT, "burst {burst}");
            unmarked_bursts += 1;
        }
    }

    assert!(unmarked_bursts >= 200, "only {unmarked_bursts} bursts have no mark");
}

#[test]
#[ignore = "long: a restart and a join under traffic, which need idle cores"]
fn planned_work_marks_no_decision_by_default() {
    let cluster = start_with_defaults();
    let is_done = AtomicBool::new(false);

    std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in (0..100_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                let decision =
                    cluster.decide(number % 2 + 1, "pay", &body(&format!("card-{number}")));
                assert_eq!(decision["degraded"], json!([]), "{decision}");
            }
        });

        cluster.stop(3);
        cluster.start_again(3);
        wait_exact(&cluster, &EU);
        let joined = cluster.add(Place::learner("eu", "a"));
        wait_exact(&cluster, &[1, 2, 3, joined]);
        is_done.store(true, Ordering::Relaxed);
    });
}

fn exactly_the_limit_passes(cluster: &Regions) {
    let decisions = try_in_parallel(cluster, &EU, "secret-card");
    assert!(!decisions.iter().any(is_inexact));
    assert_eq!(count_approved(&decisions), LIMIT);
    let seen = |(at, decision): (usize, &Json)| {
        let windows = &cluster.record(EU[at % 3], decision)["windows"];
        (windows[0]["value"].as_u64().unwrap(), windows[1]["value"].as_u64().unwrap_or_default())
    };
    let mut values: Vec<(u64, u64)> = decisions.iter().enumerate().map(seen).collect();
    values.sort_unstable();
    assert_eq!(values, (0..64).map(|count| (count, count * 10)).collect::<Vec<_>>());
    for node in EU {
        assert_eq!(probe(cluster, node, "secret-card"), Some((64, 640)));
    }
}

fn retries_add_nothing_and_other_regions_add_their_part(cluster: &Regions) {
    let mut request = body("travels");
    request["request_id"] = json!("once");
    let first = cluster.decide(2, "pay", &request);
    assert_eq!(cluster.decide(2, "pay", &request), first);
    assert_eq!(probe(cluster, 3, "travels"), Some((1, 10)));
    wait_exact(cluster, &[US]);
    assert!(!is_inexact(&cluster.decide(US, "pay", &body("travels"))));
    for node in [1, US] {
        eventually(|| probe(cluster, node, "travels"), |seen| *seen == Some((2, 20)));
    }
}

fn operators_see_windows_and_members(cluster: &Regions) {
    let read = || cluster.admin(&["windows", "secret-card", "--flow", "pay"])["windows"].clone();
    let windows = eventually(read, |windows| windows[0]["value"] == 64);
    assert_eq!(windows.as_array().unwrap().len(), 2, "a shop is a number");
    let parts = windows[0]["nodes"].as_array().unwrap();
    assert_eq!(parts.iter().map(|part| &part["value"]).collect::<Vec<_>>(), [22, 21, 21, 0]);
    assert!(parts.iter().all(|part| part["lag_ms"].is_u64()), "{parts:?}");
    let admin =
        |words: &[&str]| cluster.run(1, &[&["admin", "--key=operator.key"], words].concat());
    let table = admin(&["windows", "5", "--flow", "pay", "--field", "shop"]);
    assert!(table.contains("shop, exact") && table.contains("total"), "{table}");
    let wrong = json!({ "flow": "pay", "key": "secret-card", "field": "shop" });
    let refused = cluster.post(1, "/v1/admin/windows", &wrong);
    assert_eq!(refused.status, 400, "{}", refused.body);
    assert!(!refused.body.to_string().contains("secret-card"));
    let log = std::fs::read_to_string(cluster.dir(1).join("node.log")).unwrap();
    assert!(!log.contains("secret-card") && !admin(&["log"]).contains("secret-card"));

    let members = cluster.admin(&["members"])["members"].clone();
    assert_eq!((&members[1]["region"], &members[1]["zone"]), (&json!("eu"), &json!("b")));
    assert!(members[3]["lag"].is_u64() && members[3]["windows_lag_ms"].is_u64(), "{members}");
    assert_eq!(members[3]["homes"]["window_slots"], 256);
    let table = admin(&["members"]);
    assert!(table.contains("windows lag") && table.contains("256 slots"), "{table}");
}

fn a_drain_keeps_the_region_exact(cluster: &Regions) {
    let card = card_at(cluster, 3, "drained");
    for node in EU {
        cluster.decide(node, "pay", &body(&card));
    }
    drain_under_traffic(cluster);
    assert_eq!(probe(cluster, 1, &card), Some((3, 30)));
    let decisions = try_in_parallel(cluster, &[1, 2], &card);
    assert!(!decisions.iter().any(is_inexact));
    assert_eq!(count_approved(&decisions), LIMIT - 3);
    cluster.start_again(3);
    let first = eventually(|| probe(cluster, 3, &card), Option::is_some);
    assert_eq!(first, Some((67, 670)));
    wait_exact(cluster, &EU);
}

/// Stops node 3 while the others decide about a card whose home it is.
fn drain_under_traffic(cluster: &Regions) {
    let (card, is_done) = (card_at(cluster, 3, "moving"), AtomicBool::new(false));
    let decisions: Vec<(u64, Json)> = std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            let nodes = [1, 2].into_iter().cycle().take(5_000);
            let nodes = nodes.take_while(|_| !is_done.load(Ordering::Relaxed));
            nodes.map(|node| (node, cluster.decide(node, "pay", &body(&card)))).collect()
        });
        eventually(|| windows_of(cluster, 1, &card)[0]["value"].as_u64(), |seen| *seen >= Some(2));
        cluster.stop(3);
        wait_exact(cluster, &[1, 2]);
        is_done.store(true, Ordering::Relaxed);
        client.join().unwrap()
    });
    for (earlier, (node, decision)) in decisions.iter().enumerate() {
        assert!(!is_inexact(decision), "{decision}");
        assert_eq!(cluster.record(*node, decision)["windows"][0]["value"], earlier);
    }
    let count = decisions.len() as u64;
    assert_eq!(probe(cluster, 2, &card), Some((count, count * 10)));
}

fn a_dead_home_marks_decisions_and_loses_nothing(cluster: &Regions) {
    let card = card_at(cluster, 2, "orphan");
    cluster.decide(2, "pay", &body(&card));
    for node in [1, 3] {
        eventually(|| windows_of(cluster, node, &card)[0]["value"].clone(), |count| *count == 1);
    }
    cluster.signal(2, "-STOP").unwrap();
    let late = cluster.decide(1, "pay", &body(&card));
    assert!(is_inexact(&late), "{late}");
    assert_eq!(cluster.record(1, &late)["windows"][0]["value"], 1, "the exchanged value");
    let path = format!("/v1/decisions/{}:replay", late["decision_id"].as_str().unwrap());
    assert_eq!(cluster.post(1, &path, &json!({})).body["equal"], true);
    cluster.kill(2);
    for node in [1, 3] {
        let window = || windows_of(cluster, node, &card)[0].clone();
        eventually(window, |window| window["home"] != 2 && window["value"] == 2);
    }
    let decisions = try_in_parallel(cluster, &[1, 3], &card);
    assert!(decisions.iter().all(is_inexact));
    assert_eq!(count_approved(&decisions), LIMIT - 2, "the new home still counts in one place");
    cluster.start_again(2);
    for node in EU {
        assert_eq!(eventually(|| probe(cluster, node, &card), Option::is_some), Some((66, 660)));
    }
}

fn a_removal_moves_the_homes(cluster: &Regions) {
    wait_exact(cluster, &EU);
    let card = card_at(cluster, 3, "retired");
    cluster.decide(3, "pay", &body(&card));
    cluster.runtime.block_on(cluster.change_member(3, "drain")).unwrap();
    wait_exact(cluster, &[1, 2]);
    assert_eq!(probe(cluster, 1, &card), Some((1, 10)));
    let part = &windows_of(cluster, 1, &card)[0]["nodes"][2];
    assert_eq!(*part, json!({ "node_id": 3, "region": null, "value": 1, "lag_ms": null }));
}
