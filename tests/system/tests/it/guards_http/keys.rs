//! Tests of what keys may do: metrics, backups, rates, and tokens of event streams.

use std::process::Command;

use serde_json::json;
use verdict_config::model::sha256_hex;
use verdict_config::time::DAY_MS;

use super::{Socket, key_change, read_metric, start};
use crate::admin::Operator;
use crate::process::{BACKUP_SECRET, KEY, VERDICT, VIEWER_KEY, eventually};

#[test]
fn the_metrics_key_reads_only_metrics() {
    const METRICS_KEY: &str = "a-key-for-prometheus-of-enough-characters";
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("{METRICS_KEY}\n")).unwrap();
    let (node, _folder) = start(&format!("http.metrics_key = 'file:{}'", file.path().display()));
    let added = node.post("/v1/changes", &key_change("shop", json!({ "role": "decider" })));
    assert_eq!(added.status, 200, "{added:?}");
    let mut socket = Socket::open(&node.address);
    for (key, status) in [("", 401), ("wrong", 401), ("shop", 403), (VIEWER_KEY, 200)] {
        assert_eq!(socket.get("/metrics", key).status, status, "{key}");
    }
    let bearer = format!("authorization: Bearer {METRICS_KEY}\r\n");
    assert_eq!(socket.request("GET /metrics", "", &bearer, "").reply().status, 200);
    socket.get("/v1/status", METRICS_KEY).assert_problem(401, "VD0801");
    assert_eq!(socket.get("/readyz", "").status, 200);
}

#[test]
fn a_key_has_a_rate_and_the_scope_backups_opens_only_the_store() {
    let store = tempfile::tempdir().unwrap();
    let (node, _folder) = start(&format!(
        "archive.url = '{}'\nbackup.secret = {BACKUP_SECRET:?}",
        store.path().display()
    ));
    for (name, fields) in [
        ("slow", json!({ "role": "viewer", "requests_per_s": 1 })),
        ("nightly", json!({ "role": "decider", "backups": true })),
    ] {
        let added = node.post("/v1/changes", &key_change(name, fields));
        assert_eq!(added.status, 200, "{added:?}");
    }
    let mut socket = Socket::open(&node.address);
    assert_eq!(socket.get("/v1/session", "slow").status, 200);
    let refused = eventually(|| socket.get("/v1/session", "slow"), |reply| reply.status != 200);
    refused.assert_problem(429, "VD0826");
    assert!(refused.head.contains("retry-after: 1\r\n"), "{refused:?}");
    assert_eq!(socket.get("/v1/session", VIEWER_KEY).status, 200);
    assert_eq!(read_metric(&node, "verdict_http_requests_rate_limited_total"), 1.0);
    eventually(|| socket.get("/v1/session", "slow").status, |status| *status == 200);
    // This command makes several requests at once, and waits for its rate.
    let doctor = crate::commands::run(&node.folder, "slow", &["doctor", "--url", &node.address]);
    assert!(String::from_utf8_lossy(&doctor.stdout).contains("all members respond"), "{doctor:?}");

    socket.get("/v1/admin/backups", VIEWER_KEY).assert_problem(403, "VD0802");
    for path in ["/v1/admin/backup", "/v1/status"] {
        socket.get(path, "nightly").assert_problem(403, "VD0802");
    }
    let started = socket.request("POST /v1/admin/backups", "nightly", "", "{}").reply();
    assert_eq!(started.status, 200, "{started:?}");
    let list = || socket.get("/v1/admin/backups", "nightly").body;
    let listed = eventually(list, |listed| listed["job"]["done"] == true);
    assert_eq!(listed["backups"].as_array().map(Vec::len), Some(1), "{listed}");
}

fn sha256(bytes: &[u8]) -> Vec<u8> {
    hex::decode(sha256_hex(bytes)).unwrap()
}

/// Returns the token that earlier programs derive from a key's digest alone: HMAC-SHA256 of the day.
fn token_from_digest(digest: &[u8], day: i64) -> String {
    let padded = |pad: u8| (0..64).map(|at| digest.get(at).unwrap_or(&0) ^ pad).collect::<Vec<_>>();
    let message = [&padded(0x36)[..], b"verdict flag events 1", &day.to_le_bytes()].concat();
    let outer = [padded(0x5c), sha256(&message)].concat();
    hex::encode(&sha256(&outer)[..16])
}

#[test]
fn the_token_of_a_stream_does_not_follow_from_the_stored_hash() {
    let known = token_from_digest(&sha256(b"desk"), 100);
    assert_eq!(known, "abc721e2afc1f36a68d9912f982468a1");
    let (node, _folder) = start("");
    let added = node.post("/v1/changes", &key_change("shop", json!({ "role": "decider" })));
    assert_eq!(added.status, 200, "{added:?}");
    let mut socket = Socket::open(&node.address);
    let object = socket.get("/v1/objects/key/shop", KEY).body;
    let digest = hex::decode(object["body"]["hash"].as_str().unwrap()).unwrap();
    let token = token_from_digest(&digest, verdict_supervision::clock::now().0 / DAY_MS);
    // A new cluster rises to its version shortly after its start.
    let open = |path: &str| Socket::open(&node.address).get(path, "").status;
    eventually(|| open(&format!("/ofrep/v1/events?token={token}")), |status| *status == 401);

    let flags = socket.request("POST /ofrep/v1/evaluate/flags", "shop", "", "{}").reply().body;
    assert_eq!(open(flags["eventStreams"][0]["endpoint"]["requestUri"].as_str().unwrap()), 200);
}

#[test]
fn the_scope_backups_holds_for_the_key_of_an_operator() {
    let operator = Operator::new(1);
    let key = operator.enrol_operator("nightly", &["--role", "decider"]);
    let list = || {
        let output = operator.run_with(&key, &["backup", "--list"]);
        output.stdout + &output.stderr
    };
    assert!(list().contains("VD0802"), "{}", list());

    let object = operator.cluster.get(0, "/v1/objects/key/nightly", 0).unwrap();
    let mut value = object.body["body"].clone();
    value["backups"] = json!(true);
    let change = json!({ "request_id": "scope", "why": "a test", "changes": [
        { "kind": "key", "name": "nightly", "op": "put", "body": value } ] });
    assert_eq!(operator.cluster.post(0, "/v1/changes", &change, 0).unwrap().status, 200);
    // The request reaches its handler, which finds no store in this cluster.
    assert!(list().contains("archive.url"), "{}", list());
}

#[test]
fn options_of_the_command_give_a_key_its_rate_and_the_scope_backups() {
    let operator = Operator::new(1);
    let api = ["keys", "api", "--role", "decider"];
    operator.run(&[&api[..], &["nightly", "--backups", "--requests-per-s", "7"]].concat());
    operator.run(&[&api[..], &["shop"]].concat());
    operator.enrol_operator("robot", &["--role", "decider", "--backups"]);

    let table = Command::new(VERDICT)
        .args(["admin", "--key"])
        .arg(&operator.key)
        .args(["keys", "list"])
        .output()
        .unwrap();
    let table = String::from_utf8(table.stdout).unwrap();
    let row = |name: &str| {
        let line = table.lines().find(|line| line.trim_start().starts_with(name)).expect(&table);
        line.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    assert!(row("key").ends_with("backups requests/s person scopes"), "{table}");
    assert_eq!(row("nightly"), "nightly http decider no - - yes 7");
    assert_eq!(row("shop"), "shop http decider no - - no");
    assert_eq!(row("robot"), "robot operator decider - - yes");
}
