//! Challengers that return NaN or cannot be loaded, and nodes without a leader.

use serde_json::{Value as Json, json};

use super::{Run, assert_replays, counter, mark, one_node, samples};
use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, put, send};
use crate::process::eventually;
use crate::rollouts::support::install;

fn rollout(model: &str) -> Json {
    json!({ "rollout": "next", "flow": "checkout", "aliases": { "risk": model },
        "steps": [{ "share": 5 }] })
}

fn payment(run: &Run, amount: u32) -> Json {
    json!({ "input": { "card": run.card("canary"), "amount": amount, "distance": 1, "abroad": 0 } })
}

fn model(decision: &Json) -> &str {
    decision["models"][0]["model"].as_str().unwrap().split('@').next().unwrap()
}

fn begin(cluster: &Cluster, model: &str) -> Run {
    install(cluster, &[model]);
    let run = Run::begin(cluster, &rollout(model));
    run.wait_for_canary(cluster, "checkout", payment(&run, 1));
    run
}

#[test]
fn one_nan_pauses_a_challenger_but_never_a_champion() {
    let cluster = one_node("[inference]\nbreaker_pause_ms = 200\ntimeout_ms = 4000");
    let mut run = begin(&cluster, "nan");
    let pay = |run: &Run, amount| run.decide(&cluster, "checkout", &payment(run, amount));
    let saw_nan = pay(&run, 950);
    assert_eq!((model(&saw_nan), mark(&saw_nan)), ("champion", Some("challenger_failed:next")));
    assert_replays(&cluster, &saw_nan);
    let mut test = payment(&run, 2);
    test["test"] = true.into();
    assert_eq!(mark(&run.decide(&cluster, "checkout", &test)), Some("challenger_paused:next"));
    let probe = eventually(|| pay(&run, 3), |it| mark(it).is_none());
    assert_eq!([model(&probe), model(&pay(&run, 4))], ["nan"; 2]);

    run.verb(&cluster, "force", json!({}));
    for amount in 950..960 {
        assert_eq!(pay(&run, amount)["models"][0]["failure"], "non_finite");
    }
    assert_eq!(pay(&run, 5)["degraded"], json!([]));
    assert_eq!(counter(&cluster, "verdict_canary_trips_total"), 1);
    let loads = counter(&cluster, "verdict_model_loads_total");
    run.verb(&cluster, "abort", json!({}));
    assert_eq!(model(&pay(&run, 950)), "champion");
    assert_eq!(counter(&cluster, "verdict_model_loads_total"), loads, "it stayed warm");
    let [failed, passed] =
        samples(&cluster, [&saw_nan, &probe]).map(|it| it.unwrap().canary.unwrap());
    assert!(failed.error && failed.non_finite && !passed.error);
    assert!((passed.risk.unwrap() - probe["models"][0]["score"].as_f64().unwrap()).abs() < 1e-6);
}

#[test]
fn a_timeout_is_an_error_of_the_challenger() {
    let cluster = one_node("[inference]\ntimeout_ms = 1");
    install(&cluster, &["slow"]);
    let run = Run::begin(&cluster, &rollout("slow"));
    let mut amounts = 1..;
    let pay = || run.decide(&cluster, "checkout", &payment(&run, amounts.next().unwrap()));
    let decision = eventually(pay, |it| mark(it) == Some("challenger_failed:next"));
    assert_eq!(model(&decision), "champion");
    let [result] = samples(&cluster, [&decision]).map(|it| it.unwrap().canary.unwrap());
    assert!(result.error && !result.non_finite);
}

#[test]
fn a_node_without_the_challengers_model_serves_the_champion_and_follows_revisions() {
    let mut cluster = one_node("");
    let mut run = begin(&cluster, "good");
    let object = cluster.get(0, "/v1/objects/model/good", 0).unwrap().body;
    let hash = object["body"]["content_hash"].as_str().unwrap();
    cluster.signal(0, "-KILL");
    let folder = cluster.nodes[0].dir.join("data/blobs").join(hash);
    let aside = cluster.folder.path().join("aside");
    std::fs::rename(&folder, &aside).unwrap();
    cluster.restart(0);
    eventually(|| counter(&cluster, "verdict_overlay_failures_total"), |failures| *failures > 0);
    run.revision = cluster.set_flag(0, "a-later-change", "a");
    let pay = || run.decide(&cluster, "checkout", &payment(&run, 7));
    let decision = eventually(pay, |it| mark(it) == Some("challenger_unready:next"));
    assert_eq!(model(&decision), "champion");
    std::fs::rename(&aside, &folder).unwrap();
    eventually(pay, |it| model(it) == "good");
}

#[test]
fn a_stale_node_stops_its_canary() {
    let cluster = Cluster::up(3, &[]);
    let run = begin(&cluster, "good");
    for node in 0..3 {
        cluster.signal(node, "-KILL");
    }
    cluster.spawn(0);
    let pay = |cluster: &Cluster| {
        let response = cluster.post(0, "/v1/decisions/checkout", &payment(&run, 7), 0);
        response.map_or(Json::Null, |response| response.body)
    };
    let decision = eventually(|| pay(&cluster), |it| it["stale"] == true);
    assert_eq!((model(&decision), mark(&decision)), ("champion", Some("challenger_stale:next")));
    cluster.spawn(1);
    eventually(|| pay(&cluster), |it| model(it) == "good");
    assert_replays(&cluster, &decision);
}

#[test]
fn a_rollout_names_every_flow_that_calls_its_model() {
    let cluster = one_node("");
    install(&cluster, &["good"]);
    let mut flow = cluster.get(0, "/v1/objects/flow/checkout", 0).unwrap().body["body"].take();
    for (name, model) in [("refund", "risk"), ("pinned", "champion")] {
        (flow["flow"], flow["models"]["risk"]["model"]) = (name.into(), model.into());
        change(&cluster, &[put("flow", name, &flow)]);
    }
    let propose = |flow: &str, others: &[&str]| {
        let mut rollout = rollout("good");
        (rollout["flow"], rollout["other_flows"]) = (flow.into(), others.into());
        send(&cluster, 0, "/v1/changes", json!({ "changes": [put("rollout", "next", &rollout)] }))
    };
    for (refused, text) in [
        (propose("checkout", &[]), "refund"),
        (propose("pinned", &["checkout", "refund"]), "does not change the flow pinned"),
    ] {
        assert!(refused.body.to_string().contains(text), "{}", refused.body);
    }
    assert_eq!(propose("checkout", &["refund"]).status, 200);
}
