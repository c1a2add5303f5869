//! The life cycle through each way in: HTTP, signed requests at a follower, and folders.

use std::process::Command;

use serde_json::{Value as Json, json};
use verdict_config::ObjectKind;
use verdict_consensus::{Change, ChangeSet};

use super::support::{change, decide, draft, flow_and_metric, put, revision_of, send, verb};
use crate::admin::Operator;
use crate::attacks::Attacker;
use crate::attacks_proof::{holds, proved, signed};
use crate::cluster::harness::Cluster;
use crate::process::{Node, VERDICT, eventually, write_files};

fn inline_flag() -> Json {
    let arms = json!([{ "variant": "off", "weight": 1 }, { "variant": "on", "weight": 2 }]);
    json!({ "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": "off",
        "experiment": { "key": "inline", "arms": arms } })
}

fn read(cluster: &Cluster, object: &str, revision: u64) -> Json {
    cluster.get(0, &format!("/v1/objects/{object}"), revision).unwrap().body["body"].clone()
}

/// Starts three nodes with the shared flow and metric. Also returns a follower.
fn three_nodes() -> (Operator, usize) {
    let cluster = Cluster::up(3, &["--empty"]);
    change(&cluster, &flow_and_metric());
    let follower = (cluster.leader(0) + 1) % 3;
    (Operator { key: cluster.folder.path().join("cluster/operator.key"), cluster }, follower)
}

#[test]
fn signed_commands_at_a_follower_take_a_draft_to_the_archive() {
    let (operator, follower) = three_nodes();
    let (cluster, address) = (&operator.cluster, operator.admin_address(follower));
    let admin = |line: &str| {
        operator.run(&format!("--node {address} {line}").split(' ').collect::<Vec<_>>())
    };
    let revision = |line: &str| admin(line)["revision"].as_u64().unwrap();
    // A value of this size travels as a blob.
    let mut large = draft("e");
    large["description"] = "x".repeat(40_000).into();
    std::fs::write(operator.path("e.yaml"), large.to_string()).unwrap();
    admin("experiment create e.yaml");
    admin("experiment allocate e 0");
    admin("experiment force e --unit card-7 --arm strict");
    assert_eq!(admin("experiment start e --dry-run")["findings"][0]["finding"], "power");
    let started = revision("experiment start e --request-id once");
    assert_eq!(decide(cluster, 0, 7, started)["exposures"][0]["forced"], true);
    let running = revision("experiment allocate e 100 --weights 100,0");
    assert_eq!(revision("experiment start e --request-id once"), started);

    let shipped = decide(cluster, 0, 1, revision("experiment ship e --arm strict"));
    assert_eq!((&shipped["outcome"], &shipped["exposures"]), (&json!("review"), &json!([])));
    let undone = send(cluster, follower, "/v1/rollback", json!({ "to_revision": running }));
    let restored = decide(cluster, 0, 1, revision_of(&undone));
    assert_eq!(
        (&restored["outcome"], &restored["experiment"]["arm"]),
        (&json!("approve"), &json!("control"))
    );
    for verb in ["pause", "start", "stop", "archive"] {
        admin(&format!("experiment {verb} e"));
    }
    assert_eq!(admin("experiment list")["experiments"][0]["body"]["state"], "archived");
}

#[test]
fn a_follower_gets_no_more_from_a_proof_than_its_owner_asked_for() {
    let (operator, follower) = three_nodes();
    let cluster = &operator.cluster;
    let editor = json!({ "role": "editor", "hash": verdict_config::model::sha256_hex(b"editor") });
    change(cluster, &[put("experiment", "e", &draft("e")), put("key", "editor", &editor)]);
    // Every node plans the same request with its own time.
    let start = json!({ "request_id": "start", "why": "a test" });
    let revisions = std::thread::scope(|scope| {
        let post =
            |node| revision_of(&cluster.post(node, "/v1/experiments/e:start", &start, 0).unwrap());
        [0, 1, 2].map(|node| scope.spawn(move || post(node))).map(|sent| sent.join().unwrap())
    });
    assert_eq!(revisions, [revisions[0]; 3]);
    assert_eq!(cluster.post(0, "/v1/experiments/e:stop", &start, 0).unwrap().status, 409);

    let identity = cluster.nodes[follower].dir.join("data/identity");
    let pause = json!({ "method": "POST", "path": "/v1/experiments/e:pause",
        "body": { "request_id": "pause", "why": "w" } });
    let signed = signed(cluster.folder.path(), cluster.nodes[follower].id, &pause);
    let attacker = Attacker::with(&identity);
    let forward = |allocation: f64, proof: (u64, &[u8])| {
        let mut value = read(cluster, "experiment/e", revisions[0]);
        (value["state"], value["allocation"]) = (json!("paused"), json!(allocation));
        let change = Change::put(ObjectKind::Experiment, "e", value.to_string());
        let set = ChangeSet::new("pause", "w", vec![change.expecting(revisions[0])]);
        let leader = &cluster.nodes[cluster.leader(0)];
        attacker.raft((leader.id, &leader.http), &proved(set, "x", Some(proof))).unwrap()
    };
    assert!(holds(&forward(100.0, (0, b"editor")), "needs the role releaser"));
    assert!(holds(&forward(1.0, (1, &signed)), "it is another one"));
    forward(100.0, (1, &signed));
    assert_eq!(read(cluster, "experiment/e", revisions[0] + 1)["state"], "paused");
}

#[test]
fn a_folder_applies_once_and_its_export_fits_an_empty_cluster() {
    let [first, second] = [(); 2].map(|()| Cluster::up(1, &["--empty"]));
    let run = |cluster: &Cluster, arguments: &[&str]| {
        let mut command = Command::new(VERDICT);
        command.current_dir(first.folder.path()).arg("--json").args(arguments);
        let done = command
            .args(["--url", &cluster.nodes[0].http, "--api-key", &cluster.key])
            .output()
            .unwrap();
        assert!(done.status.success(), "{done:?}");
        serde_json::from_slice::<Json>(&done.stdout).unwrap()
    };
    let (shared, mut running) = (flow_and_metric(), draft("running"));
    running["state"] = "running".into();
    let write = |path: &str, value: &Json| {
        write_files(&first.folder.path().join("written"), &[(path, &value.to_string())])
    };
    write("flows/pay.yaml", &shared[0]["body"]);
    write("metrics/converted.yaml", &shared[1]["body"]);
    write("flags/all.flagd.json", &json!({ "flags": { "f": inline_flag() } }));
    write("settings/experiments.json", &json!({ "holdouts": [{ "name": "year", "share": 2 }] }));
    write("experiments/e.yaml", &draft("e"));
    run(&first, &["apply", "written"]);
    verb(&first, "e", "start");
    verb(&first, "e", "stop");
    write("experiments/running.yaml", &running);
    run(&first, &["apply", "written"]);
    assert_eq!(run(&first, &["apply", "written", "--prune"])["applied"], json!([]));

    run(&first, &["export", "exported"]);
    run(&second, &["apply", "exported"]);
    assert_eq!(run(&second, &["apply", "exported", "--prune"])["applied"], json!([]));
    assert_eq!(read(&second, "flag/f", 0)["experiment"], "inline");
    for object in ["experiment/e", "experiment/running", "experiment/inline"] {
        assert!(read(&second, object, 0)["started_at"].is_string());
        assert_eq!(read(&first, object, 0), read(&second, object, 0));
    }
}

#[test]
fn the_watched_folder_gets_the_object_of_an_inline_experiment() {
    let flags = json!({ "flags": { "f": inline_flag() } }).to_string();
    let node = Node::start(&[("flags/all.flagd.json", &flags)]);
    let folder = node.folder.join("catalogue");
    let text = |path: &str| std::fs::read_to_string(folder.join(path)).unwrap_or_default();
    eventually(|| text("flags/all.flagd.json"), |text| text.contains(r#""experiment": "inline""#));
    let stopped = text("experiments/inline.yaml").replace("state: running", "state: stopped");
    write_files(&folder, &[("experiments/inline.yaml", &stopped)]);
    eventually(|| text("experiments/inline.yaml"), |text| text.contains("stopped_at"));
}
