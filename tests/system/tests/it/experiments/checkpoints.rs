//! The leader's work: checkpoints, automatic slices, archives, and new clusters from old state.

use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;

use super::support::{
    change, decide, draft, put, report, result_when, revision_of, send, start, verb,
};
use crate::cluster::harness::Cluster;
use crate::process::eventually;

/// Decides about units at the first node, and returns their arms. One in ten converts in the
/// control, and nine in ten in the other arm.
fn traffic(cluster: &Cluster, units: Range<u64>, revision: u64) -> Vec<Json> {
    let arm_of = |unit| decide(cluster, 0, unit, revision)["experiment"]["arm"].clone();
    let arms: Vec<Json> = units.clone().map(arm_of).collect();
    let outcomes: Vec<Json> = (units.zip(&arms))
        .filter(|(unit, arm)| !arm.is_null() && (*arm == "strict") != unit.is_multiple_of(10))
        .map(|(unit, _)| json!({ "id": format!("o-{unit}"), "unit": format!("card-{unit}"), "metric": "converted", "value": true }))
        .collect();
    let response = report(cluster, 0, &outcomes);
    assert_eq!(response.status, 200, "{}", response.body);
    arms
}

fn with_units(cluster: &Cluster, node: usize, key: &str, units: u64) -> Json {
    result_when(cluster, node, key, |result| result["units"] == units)
}

fn has_checkpoint_after(result: &Json, earlier: &Json) -> bool {
    let time = |text: &Json| serde_json::from_value::<TimestampMs>(text.clone()).ok();
    time(&result["checkpoint_at"]) > time(&earlier["computed_at"])
}

/// Applies a verb, and waits until a node has the checkpoint that follows it.
fn checkpoint_by(cluster: &Cluster, node: usize, key: &str, action: &str) -> Json {
    let before = result_when(cluster, node, key, Json::is_object);
    verb(cluster, key, action);
    result_when(cluster, node, key, |result| has_checkpoint_after(result, &before))
}

fn text(cluster: &Cluster, path: &str) -> String {
    let request = cluster.agent.get(format!("{}{path}", cluster.nodes[0].http));
    request.header("X-API-Key", &cluster.key).call().unwrap().body_mut().read_to_string().unwrap()
}

fn gauge(cluster: &Cluster, name: &str) -> Option<u64> {
    text(cluster, "/metrics").lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

/// Runs a command in the folder of a node, and returns its output.
fn run(cluster: &Cluster, node: usize, arguments: &str) -> String {
    let mut command = cluster.program.command();
    let output =
        command.args(arguments.split(' ')).current_dir(&cluster.nodes[node].dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn applied_index(cluster: &Cluster) -> u64 {
    cluster.get(0, "/v1/status", 0).unwrap().body["cluster"]["applied_index"].as_u64().unwrap()
}

fn roll_back(cluster: &Cluster, revision: u64) -> u64 {
    revision_of(&send(cluster, 0, "/v1/rollback", json!({ "to_revision": revision })))
}

#[test]
fn a_look_makes_no_revision_and_survives_the_leader_and_a_recovery() {
    let mut cluster = Cluster::up(3, &["--empty"]);
    let mut experiment = draft("e");
    experiment["analysis"] = json!({ "units": 500, "looks": 2 });
    let revision = start(&cluster, &experiment);
    let state = |node| {
        let status = cluster.get(node, "/v1/status?state_hash=true", revision).unwrap().body;
        (
            status["revision"].clone(),
            status["state"]["hash"].as_str().unwrap().to_owned(),
            cluster.history(node, revision),
        )
    };
    let before = state(0);
    traffic(&cluster, 0..250, revision);
    // The regular interval is a minute, so the look itself causes this checkpoint.
    let looks = |result: &Json| result["metrics"][0]["looks"].clone();
    let taken = looks(&result_when(&cluster, 0, "e", |result| looks(result)[0]["units"] == 250));
    for node in 0..3 {
        result_when(&cluster, node, "e", |result| looks(result) == taken);
        assert_eq!(state(node), before);
    }

    // Undoing the start and restoring it gives no new looks.
    let index = applied_index(&cluster);
    roll_back(&cluster, revision - 1);
    eventually(|| applied_index(&cluster), |found| *found >= index + 2);
    roll_back(&cluster, revision);
    assert_eq!(looks(&with_units(&cluster, 0, "e", 250)), taken);
    eventually(|| applied_index(&cluster), |found| *found >= index + 4);

    let leader = cluster.leader(0);
    let survivor = (leader + 1) % 3;
    cluster.signal(leader, "-KILL");
    eventually(|| cluster.leader(survivor), |next| *next != leader);
    assert_eq!(looks(&with_units(&cluster, survivor, "e", 250)), taken);
    cluster.signal((leader + 2) % 3, "-KILL");
    let alone = result_when(&cluster, survivor, "e", |result| result["units"].is_u64());
    assert_eq!(
        (looks(&alone), &alone["recommendation"]["action"]),
        (taken.clone(), &json!("blocked"))
    );

    cluster.signal(survivor, "-KILL");
    let output = run(&cluster, survivor, "--json recover --config node.toml --accept-loss");
    let rows = &serde_json::from_str::<Json>(&output).unwrap()["rows"]["experiments"][0];
    let (kept, lost) = (rows["units_kept"].as_u64().unwrap(), rows["units_lost"].as_u64().unwrap());
    assert!(kept > 0 && lost > 0 && kept + lost == 250, "{output}");
    cluster.restart(survivor);
    let recovered = result_when(&cluster, survivor, "e", |result| {
        let losses = result["coverage"]["losses"].as_array().into_iter().flatten();
        losses
            .filter(|loss| loss["kind"] == "shards_lost")
            .filter_map(|loss| loss["units"].as_u64())
            .sum::<u64>()
            == lost
    });
    assert_eq!((looks(&recovered), &recovered["units"]), (taken, &json!(kept)));
}

#[test]
fn automatic_slices_wait_for_every_node_and_keep_units_in_their_arms() {
    let mut cluster = Cluster::up(3, &["--empty"]);
    let mut experiment = draft("e");
    experiment["allocation"] = json!(65);
    experiment["automatic"] =
        json!({ "every": "1s", "step": 15, "until": 90, "floor": 10, "units_min": 100 });
    let revision = start(&cluster, &experiment);
    let away = if cluster.leader(0) == 2 { 1 } else { 2 };
    cluster.signal(away, "-KILL");
    let before = traffic(&cluster, 0..400, revision);
    let object = |cluster: &Cluster| cluster.get(0, "/v1/objects/experiment/e", 0).unwrap().body;
    let runs = || {
        gauge(&cluster, "verdict_duty_runs_total{duty=\"allocation\",result=\"done\"}").unwrap_or(0)
    };
    let first = runs();
    eventually(runs, |runs| *runs > first + 3 || cluster.leader(0) != 0);
    assert_eq!(object(&cluster)["revision"], revision);

    cluster.restart(away);
    let last = eventually(
        || object(&cluster),
        |object| object["body"]["allocation"].as_f64() == Some(90.0),
    );
    let weights: Vec<_> =
        last["body"]["slices"].as_array().unwrap().iter().map(|slice| &slice["weights"]).collect();
    assert_eq!(json!(weights), json!([[50, 50], [10_000, 90_000], [10_000, 90_000]]));
    let revision = last["revision"].as_u64().unwrap();
    let entry = &cluster.history(0, revision)["entries"][0];
    assert_eq!(entry["author"], "duty:allocation");
    assert!(entry["why"].as_str().unwrap().contains("best=1.0000 weight=90000"), "{entry}");
    let after = traffic(&cluster, 0..400, revision);
    assert!(before.iter().zip(&after).all(|(before, after)| before.is_null() || before == after));
    assert_ne!(before, after);
}

#[test]
fn an_archive_keeps_the_final_result_and_no_rollback_hides_deleted_rows() {
    let mut cluster = Cluster::up(3, &["--empty"]);
    let running = start(&cluster, &draft("e"));
    traffic(&cluster, 0..250, running);
    let live = with_units(&cluster, 0, "e", 250);
    let stopped = verb(&cluster, "e", "stop");
    let away = if cluster.leader(0) == 2 { 1 } else { 2 };
    cluster.signal(away, "-KILL");
    let revision = verb(&cluster, "e", "archive");
    let notes = |result: &Json| result["notes"].to_string();
    result_when(&cluster, 0, "e", |result| notes(result).contains("The rows stay"));
    cluster.restart(away);
    let archived =
        result_when(&cluster, away, "e", |result| notes(result).contains("Archiving deleted"));
    assert_eq!((&archived["state"], &archived["metrics"]), (&json!("archived"), &live["metrics"]));
    assert_eq!(archived["recommendation"]["arm"], "strict");
    eventually(|| gauge(&cluster, "verdict_rows "), |rows| rows.is_some_and(|rows| rows < 125));

    send(&cluster, 0, "/v1/rollback", json!({ "to_revision": stopped }));
    assert_eq!(with_units(&cluster, 0, "e", 250), archived);

    let index = || applied_index(&cluster);
    let before = index();
    change(&cluster, &[json!({ "kind": "experiment", "name": "e", "op": "delete" })]);
    assert_eq!(cluster.get(0, "/v1/experiments/e/results", 0).unwrap().status, 404);
    eventually(index, |index| *index >= before + 2);
    roll_back(&cluster, revision);
    let loss = &with_units(&cluster, 0, "e", 0)["coverage"]["losses"][0];
    assert_eq!((&loss["kind"], &loss["units"]), (&json!("experiment_removed"), &json!(250)));
}

#[test]
fn a_restore_keeps_ended_results_and_lists_the_loss_of_the_others() {
    let mut cluster = Cluster::up(1, &["--empty"]);
    for (key, units, action) in [("ended", 0..60, "stop"), ("open", 60..100, "pause")] {
        traffic(&cluster, units.clone(), start(&cluster, &draft(key)));
        with_units(&cluster, 0, key, units.end - units.start);
        checkpoint_by(&cluster, 0, key, action);
    }
    let ended = with_units(&cluster, 0, "ended", 60);
    run(
        &cluster,
        0,
        &format!("backup b.tar --url {} --api-key {}", cluster.nodes[0].http, cluster.key),
    );
    cluster.signal(0, "-KILL");
    for secret in ["b.tar", "data/raft"] {
        let mode = cluster.nodes[0].dir.join(secret).metadata().unwrap().mode();
        assert_eq!(mode & 0o077, 0, "{secret} holds the key of units");
    }
    std::fs::remove_dir_all(cluster.nodes[0].dir.join("data")).unwrap();
    let plan = run(&cluster, 0, "restore b.tar --config node.toml --dry-run");
    assert!(plan.contains("open: 0 kept, 40 lost"), "{plan}");
    let output: Json =
        serde_json::from_str(&run(&cluster, 0, "--json restore b.tar --config node.toml")).unwrap();
    let expected =
        json!({ "experiment": "ended", "units_kept": 0, "units_lost": 60, "is_final": true });
    assert_eq!(output["rows"]["experiments"][0], expected);

    cluster.restart_with(0, &[("VERDICT_EXPERIMENTS_CHECKPOINT_INTERVAL_MS", Path::new("200"))]);
    assert_eq!(with_units(&cluster, 0, "ended", 60)["metrics"], ended["metrics"]);
    traffic(&cluster, 100..110, verb(&cluster, "open", "start"));
    let open = with_units(&cluster, 0, "open", 10);
    let losses = open["coverage"]["losses"].as_array().unwrap();
    assert_eq!(
        (losses.len(), &losses[0]["kind"], &losses[0]["units"]),
        (1, &json!("restored"), &json!(40))
    );

    // The interval writes new units, and then nothing.
    traffic(&cluster, 110..120, 0);
    result_when(&cluster, 0, "open", |result| has_checkpoint_after(result, &open));
    let index = || applied_index(&cluster);
    let runs = || {
        gauge(&cluster, "verdict_duty_runs_total{duty=\"checkpoints\",result=\"done\"}")
            .unwrap_or(0)
    };
    let entries_in_three_runs = || {
        let (before, first) = (index(), runs());
        eventually(runs, |runs| *runs >= first + 3);
        index() - before
    };
    eventually(entries_in_three_runs, |entries| *entries == 0);
}

#[test]
fn every_form_of_a_result_obeys_the_scope_of_the_key() {
    let mut cluster = Cluster::up(1, &["--empty"]);
    traffic(&cluster, 0..20, start(&cluster, &draft("e")));
    let on_flags = json!({ "experiment": "f", "arms": [{ "name": "a", "weight": 50 }, { "name": "b", "weight": 50 }] });
    change(&cluster, &[put("experiment", "f", &on_flags)]);
    assert_eq!(with_units(&cluster, 0, "f", 0)["state"], "draft");
    assert!(text(&cluster, "/v1/experiments/e/chart").contains("<svg"));
    assert!(text(&cluster, "/v1/experiments/e/report").contains("</html>"));
    let secret = |flow: &str| format!("the-key-of-a-viewer-of-{flow}");
    for flow in ["pay", "other"] {
        let hash = verdict_config::model::sha256_hex(secret(flow).as_bytes());
        change(
            &cluster,
            &[put("key", flow, &json!({ "role": "viewer", "hash": hash, "flows": [flow] }))],
        );
    }
    for (flow, key, status) in [("pay", "e", 200), ("other", "e", 403), ("pay", "f", 403)] {
        cluster.key = secret(flow);
        for form in ["results", "chart", "report"] {
            let response = cluster.get(0, &format!("/v1/experiments/{key}/{form}"), 0).unwrap();
            assert_eq!(response.status, status, "{flow} {key} {form}");
        }
    }
}
