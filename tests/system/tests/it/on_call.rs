//! Tests of the commands for the person on call.

use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value as Json, json};
use verdict_config::model::sha256_hex;
use verdict_harness::cluster::CLOCK_FILE;

use crate::admin::Operator;
use crate::commands::run;
use crate::fixture::FILES;
use crate::guards_files::{admin, apply, demo_model, succeed, write_settings};
use crate::process::{
    BACKUP_SECRET, KEY, Node, VERDICT, VIEWER_KEY, eventually, reserve_addresses, write_files,
};

/// Returns the findings of a doctor as lines `CHECK RESULT: FOUND`, after checking their form.
fn findings(output: &Output) -> String {
    let report: Json =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(output.status.code(), Some(if report["failures"] == 0 { 0 } else { 3 }), "{report}");
    let line = |finding: &Json| {
        assert_eq!(finding["remedy"].is_null(), finding["result"] == "ok", "{finding}");
        let [check, result, found] =
            ["check", "result", "found"].map(|it| finding[it].as_str().unwrap());
        format!("{check} {result}: {found}\n")
    };
    report["findings"].as_array().unwrap().iter().map(line).collect()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}

#[test]
fn the_doctor_checks_a_node_by_either_key_and_by_its_settings() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, clock) = (folder.path(), folder.path().join("clock"));
    let more = format!(
        "[archive]\nurl = {:?}\n[backup]\nsecret = {BACKUP_SECRET:?}\ninterval_seconds = 0\n",
        folder.join("store")
    );
    let mut node = Node::spawn_with(folder, write_settings(folder, &more), &[(CLOCK_FILE, &clock)]);
    let address = node.address.clone();
    let by_url = |key| findings(&run(folder, key, &["doctor", "--json", "--url", &address]));
    let healthy =
        ["node ok", "limits ", "disk ", "clock ok", "ok: the node certificate ends", "peers ok"];
    assert_has(&by_url(KEY), &[&healthy[..], &["backups warning"]].concat());
    eventually(|| by_url(KEY), |found| found.contains("MiB of memory"));
    assert_has(&by_url(VIEWER_KEY), &["peers ok", "backups skipped"]);
    assert_has(&admin(&node, &["doctor"]), &["remedy", "Run `verdict backup`", "Failures: 0."]);

    succeed(&node, &["backup", "--url", &address]);
    assert_has(&by_url(KEY), &["backups ok"]);
    let of_settings = findings(&run(folder, KEY, &["doctor", "--json", "--config", "node.toml"]));
    assert_has(
        &of_settings,
        &["settings ok", "clock ok", "ok: the node certificate", "backups ok"],
    );

    std::fs::write(&clock, "600000").unwrap();
    eventually(|| by_url(KEY), |found| found.contains("clock failure: it is"));
    node.kill();
    assert_has(&by_url(KEY), &["node failure: no answer"]);
}

#[test]
fn the_doctor_finds_the_faults_of_a_machine_before_a_start() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut parameters = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    parameters.not_after = rcgen::date_time_ymd(2001, 2, 3);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = parameters.self_signed(&key).unwrap().pem();
    write_files(folder, &[("tls.pem", &certificate), ("tls.key", &key.serialize_pem())]);
    let peers = reserve_addresses();
    let more = format!(
        "tls_certificate = \"tls.pem\"\ntls_key = \"tls.key\"\n\
         [journal]\nretention_bytes = {}\n[cluster]\npeers = {peers:?}\nsecret = {:?}\n",
        1_u64 << 44,
        "s".repeat(32),
    );
    write_settings(folder, &more);
    let doctor = |more: &[&str]| {
        let mut command = Command::new("sh");
        command.args(["-c", "ulimit -n 100; exec \"$0\" \"$@\"", VERDICT]).current_dir(folder);
        findings(
            &command
                .args(["doctor", "--json", "--config", "node.toml"])
                .args(more)
                .output()
                .unwrap(),
        )
    };
    let expected = [
        "limits failure: the process may open 100 files",
        "disk warning",
        "certificates failure: the http certificate ended at 2001-02-03T00:00:00",
        "peers failure: 0 of 3",
        "backups warning: no store",
    ];
    assert_has(&doctor(&[]), &expected);
    let _others = [1, 2].map(|at| std::net::TcpListener::bind(&peers[at]).unwrap());
    assert_has(&doctor(&[]), &["peers ok: 2 of 3"]);
    assert_has(&doctor(&["--set", "http.adress=x"]), &["settings failure", "did you mean address"]);
    assert!(!folder.join("data").exists());
}

#[test]
fn the_doctor_checks_client_certificates() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut parameters = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    parameters.not_after = rcgen::date_time_ymd(2001, 2, 3);
    let certificate = parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
    let other_key = rcgen::KeyPair::generate().unwrap().serialize_pem();
    write_files(folder, &[("tls.pem", &certificate), ("tls.key", &other_key)]);

    let [closed, ..] = reserve_addresses();
    let service = format!("url = 'https://{closed}'\ncert_file = 'tls.pem'\nkey_file = 'tls.key'");
    let more = format!(
        "[windows]\nvalkey = ['rediss://{closed}']\n\
         valkey_cert_file = 'tls.pem'\nvalkey_key_file = 'tls.key'\n\
         [sources.registry]\n{service}\n\
         [alerts]\nallow_hosts = ['127.0.0.1']\nallow_networks = ['127.0.0.0/8']\n\
         [[alerts.targets]]\nname = 'chat'\nformat = 'slack'\n{service}\n"
    );
    write_settings(folder, &more);

    let found = findings(&run(folder, KEY, &["doctor", "--json", "--config", "node.toml"]));
    let expected = [
        "windows.valkey_cert_file: tls.pem and tls.key are no pair",
        "sources.registry.cert_file: tls.pem and tls.key are no pair",
        "failure: the valkey certificate ended at 2001",
        "failure: the source:registry certificate ended at 2001",
        "failure: the webhook:chat certificate ended at 2001",
    ];
    assert_has(&found, &expected);
}

#[test]
fn the_doctor_names_a_member_that_does_not_respond() {
    let operator = Operator::new(3);
    let (node, key) = (&operator.cluster.nodes[0].http, &operator.cluster.key);
    let doctor = || {
        findings(&run(operator.cluster.folder.path(), key, &["doctor", "--json", "--url", node]))
    };
    eventually(doctor, |found| found.contains("peers ok: all members respond: 3"));
    operator.cluster.signal(2, "-KILL");
    eventually(doctor, |found| found.contains("peers failure: node 3 at"));
}

#[test]
fn a_debug_bundle_has_no_secret_and_no_input() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, [closed, ..]) = (folder.path(), reserve_addresses());
    let more = format!(
        "[alerts]\nallow_hosts = [\"127.0.0.1\"]\nallow_networks = [\"127.0.0.1/32\"]\n\
         [[alerts.targets]]\nname = \"pager\"\nurl = \"http://{closed}/planted-hook\"\n\
         format = \"pagerduty\"\nrouting_key = \"planted-routing-key\"\n\
         [telemetry]\nendpoint = \"http://{closed}/planted-collector\"\ntimeout_ms = 100\n"
    );
    let node = Node::spawn(folder, write_settings(folder, &more));
    apply(&node, &[FILES, &[("lists/cards.csv", "value\nplanted-entry\n")]].concat());
    let input = json!({ "card": "planted-card", "amount": 1, "holder": "planted-holder" });
    let request = json!({ "request_id": "planted-request", "input": input });
    eventually(|| node.post("/v1/decisions/payment", &request).status, |status| *status == 200);
    let invalid = json!({ "input": { "card": "c", "amount": "planted-amount" } });
    assert_eq!(node.post("/v1/decisions/payment", &invalid).status, 400);
    let snooze = ["snooze", "add", "payment", "large", "--unit", "planted-unit", "--for", "1h"];
    admin(&node, &[&snooze[..], &["--comment", "planted-comment"]].concat());
    admin(&node, &["freeze", "--all", "--why", "planted-reason"]);
    let token: Json = admin(&node, &["members", "token", "--json"]).parse().unwrap();

    admin(&node, &["debug", "--config", "node.toml", "--out", "debug.tar"]);
    let bundle = std::fs::read(folder.join("debug.tar")).unwrap();
    let bundle = String::from_utf8_lossy(&bundle);
    let hash = sha256_hex(KEY.as_bytes());
    for secret in ["planted", KEY, &hash, token["token"].as_str().unwrap(), "PRIVATE KEY"] {
        assert!(!bundle.contains(secret), "{secret} is in {bundle}");
    }
    assert!(
        Command::new("tar")
            .args(["xf", "debug.tar"])
            .current_dir(folder)
            .status()
            .unwrap()
            .success()
    );
    let read =
        |name: &str| std::fs::read_to_string(folder.join(format!("verdict-debug/{name}.json")));
    for (name, part) in [
        ("status", "\"payment\""),
        ("history", "\"cards\""),
        ("settings", "\"pager\""),
        ("members", "127.0.0.1"),
        ("doctor", "frozen"),
        ("bundle", "backups: "),
    ] {
        assert_has(&read(name).unwrap(), &[part]);
    }
}

const EXPERIMENT: &str = "arms:\n  - { name: control, weight: 50, variant: low }\n  \
    - { name: more, weight: 50, variant: high }\nstate: running\n";

/// Starts an experiment on the flag `limit`.
fn start_experiment(node: &Node, name: &str) {
    let flags = FILES[3].1.replace("\"low\" },", &format!("\"low\", \"experiment\": {name:?} }},"));
    let experiment = format!("experiment: {name}\n{EXPERIMENT}");
    apply(node, &[(FILES[3].0, &flags), (&format!("experiments/{name}.yaml"), &experiment)]);
}

#[test]
fn a_catalogue_is_promoted_with_its_model_and_without_what_runs() {
    const STAGING_KEY: &str = "a-key-that-only-staging-knows";
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let start = |folder: &Path, more: &str| Node::spawn(folder, write_settings(folder, more));
    let hash = sha256_hex(STAGING_KEY.as_bytes());
    let key = format!("[[keys]]\nname = \"promoter\"\nrole = \"viewer\"\nsha256 = {hash:?}\n");
    let (staging, production) = (start(folders[0].path(), &key), start(folders[1].path(), ""));
    apply(&production, &[FILES, &[("lists/old.csv", "value\nx\n")]].concat());
    start_experiment(&production, "of-production");
    let rollout =
        "rollout: stricter\nflow: payment\nlevels: { medium: 290, high: 590, critical: 850 }\n";
    write_files(&production.folder, &[("rollout.yaml", rollout), ("staging.key", STAGING_KEY)]);
    admin(&production, &["rollout", "create", "rollout.yaml"]);
    let object = |path: &str| production.get(&format!("/v1/objects/{path}"));
    eventually(|| object("rollout_state/stricter").status, |status| *status == 200);

    crate::flows::copy(&demo_model("payment-risk"), &staging.folder.join("catalogue/models/risk"));
    let rules =
        format!("# Reviewed on staging.\n{}", FILES[1].1.replace("points: 400", "points: 410"));
    let flow = FILES[0].1.replace("base: 100", "base: 110");
    apply(&staging, &[FILES, &[(FILES[0].0, &flow), (FILES[1].0, &rules)]].concat());
    start_experiment(&staging, "of-staging");
    admin(&staging, &["flag", "kill", "greeting", "--variant", "formal"]);
    let snooze =
        ["snooze", "add", "payment", "large", "--unit", "u", "--for", "1h", "--comment", "c"];
    admin(&staging, &snooze);

    let base = ["apply", "--from", &staging.address, "--url", &production.address];
    let promote = |more: &[&str]| {
        let output = run(&production.folder, KEY, &[&base[..], more].concat());
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.success(), text)
    };
    let with_key = |more: &[&str]| {
        promote(&[&["--from-key", "staging.key", "--no-merge", "--prune"], more].concat())
    };
    // Staging would accept the target's key, so this shows that it does not get it.
    assert_has(&promote(&["--yes"]).1, &["needs its own API key"]);
    let (is_done, shown) = with_key(&[]);
    let expected =
        ["400", "410", "model risk", "list old", "--yes", "greeting is not", "rollout stricter"];
    assert_has(&shown, &expected);
    let dry_run = with_key(&["--dry-run"]);
    assert!(!is_done && dry_run.0, "{dry_run:?}");
    assert_eq!(object("model/risk").status, 404);

    let promoted = with_key(&["--yes"]);
    assert!(promoted.0, "{promoted:?}");
    eventually(
        || production.get("/v1/status").json(),
        |status| status["models"] == json!(["risk"]),
    );
    assert_eq!(
        object("model/risk").json()["body"],
        staging.get("/v1/objects/model/risk").json()["body"]
    );
    assert_eq!([object("list/old").status, object("experiment/of-staging").status], [404, 404]);
    assert_eq!(object("experiment/of-production").json()["body"]["state"], "running");
    assert_eq!(object("flag/limit").json()["body"]["experiment"], "of-production");
    assert_eq!(object("flag/greeting").json()["body"]["off"], Json::Null);
    assert_eq!(object("flow/payment").json()["body"]["score"]["base"], 100);
    assert!(!object("setting").text.contains("snooze-"));
    succeed(&production, &["export", "exported", "--url", &production.address]);
    let exported = std::fs::read_to_string(production.folder.join("exported/rules/payment.yaml"));
    assert_eq!(exported.unwrap(), rules);
    assert_has(&admin(&production, &["history", "model", "risk", "--json"]), &["(from revision "]);
    assert_has(&with_key(&[]).1, &["already"]);
}
