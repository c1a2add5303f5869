//! Files that a platform or a deployment replaces while a node runs.

use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use serde_json::{Value as Json, json};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, crypto};
use verdict_test_support::until_blocking;

use super::run_at;
use crate::admin::Operator;
use crate::cluster::harness::Cluster;
use crate::fixture::FILES;
use crate::process::{KEY, Node, VERDICT, eventually, write_files};

const FLAGS_FILE: &str = "flags/flags.flagd.json";

fn flag(default: &str) -> Json {
    json!({ "state": "ENABLED", "variants": { "a": "a", "b": "b", "c": "c" }, "defaultVariant": default })
}

fn write_flag(folder: &Path, default: &str) {
    write_files(folder, &[(FLAGS_FILE, &json!({ "flags": { "f": flag(default) } }).to_string())]);
}

fn stored_flag(node: &Node) -> Json {
    node.get("/v1/objects/flag/f").json()["body"].take()
}

/// Stores the flag with the default `a`, killed to `c`.
fn kill_flag(node: &Node) {
    let mut body = flag("a");
    body["off"] = json!("c");
    let change = json!({ "kind": "flag", "name": "f", "op": "put", "body": body });
    let set = json!({ "request_id": "kill", "why": "incident", "changes": [change] });
    assert_eq!(node.post("/v1/changes", &set).status, 200);
}

#[test]
fn a_kill_holds_against_apply() {
    let node = Node::start(&[]);
    kill_flag(&node);
    // The node's own folder gets the flag and stores this object, which `apply` would also create.
    eventually(|| node.get("/v1/objects/setting/flag-file.flags").status, |status| *status == 200);
    for default in ["a", "b"] {
        write_flag(&node.folder.join("files"), default);
        let warnings = run_at(&node, &["apply", "files"]);
        assert!(warnings.contains("the flag f stays killed"), "{warnings}");
        let stored = stored_flag(&node);
        assert_eq!([&stored["defaultVariant"], &stored["off"]], [default, "c"]);
    }
}

#[test]
fn a_kill_holds_against_set_and_toggle() {
    let node = Node::start(&[]);
    kill_flag(&node);
    write_files(&node.folder, &[("f.json", &flag("b").to_string())]);
    let url = format!("http://{}", node.address);
    let run_flag = |arguments: &[&str]| {
        let line = [&["admin", "--url", url.as_str(), "flag"][..], arguments].concat();
        crate::commands::run(&node.folder, KEY, &line)
    };

    let replaced = run_flag(&["set", "f", "--file", "f.json"]);
    assert!(replaced.status.success(), "{replaced:?}");
    let toggled = run_flag(&["toggle", "f"]);
    assert!(String::from_utf8_lossy(&toggled.stderr).contains("f stays killed"), "{toggled:?}");

    let stored = stored_flag(&node);
    assert_eq!(
        [&stored["state"], &stored["defaultVariant"], &stored["off"]],
        ["ENABLED", "b", "c"]
    );
}

/// Returns a command that runs the program after a script, with mounts of its own.
fn with_mounts(folder: &Path, script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args([
        "--map-root-user",
        "--mount",
        "sh",
        "-ec",
        &format!("{script}; exec \"$@\""),
        "sh",
    ]);
    command.arg(VERDICT).current_dir(folder);
    command
}

#[test]
fn a_swapped_link_to_the_folder_is_followed() {
    let folder = tempfile::tempdir().unwrap();
    let publish = |default: &str| {
        write_flag(&folder.path().join(default), default);
        symlink(default, folder.path().join("next")).unwrap();
        std::fs::rename(folder.path().join("next"), folder.path().join("catalogue")).unwrap();
    };
    publish("a");
    let node = Node::start_in(folder.path());
    for default in ["b", "c"] {
        publish(default);
        eventually(|| stored_flag(&node), |stored| stored["defaultVariant"] == default);
    }
}

#[test]
fn a_folder_is_followed_when_its_data_link_is_swapped_as_kubernetes_does() {
    let folder = tempfile::tempdir().unwrap();
    let catalogue = folder.path().join("catalogue");
    let publish = |default: &str| {
        let version = format!("..{default}");
        write_flag(&catalogue.join(&version), default);
        symlink(version, catalogue.join("..data_tmp")).unwrap();
        std::fs::rename(catalogue.join("..data_tmp"), catalogue.join("..data")).unwrap();
    };
    publish("a");
    symlink("..data/flags", catalogue.join("flags")).unwrap();
    let node = Node::start_in(folder.path());
    for (old, new) in [("..a", "b"), ("..b", "c")] {
        publish(new);
        std::fs::remove_dir_all(catalogue.join(old)).unwrap();
        eventually(|| stored_flag(&node), |stored| stored["defaultVariant"] == new);
    }
}

#[test]
fn a_save_that_came_before_its_renewed_key_is_applied() {
    let node = Node::start(&[]);
    write_files(&node.folder, &[("folder-key", "a-key-that-was-revoked")]);
    write_flag(&node.folder.join("catalogue"), "b");
    eventually(|| node.log(), |log| log.contains("is not known here"));
    write_files(&node.folder, &[("folder-key", KEY)]);
    eventually(|| stored_flag(&node), |stored| stored["defaultVariant"] == "b");
}

#[test]
#[ignore = "needs the right to mount in a namespace"]
fn a_read_only_folder_is_followed_after_a_change_by_the_api_and_keeps_a_kill() {
    let mut first = Node::start(&[]);
    first.terminate();
    let source = first.folder.join("source");
    write_flag(&source, "a");
    let start = || {
        let script = "mount --bind source catalogue; mount -o remount,bind,ro catalogue";
        Node::spawn_by(with_mounts(&first.folder, script), &first.folder, first.address.clone())
    };
    let mut node = start();
    kill_flag(&node);
    eventually(|| node.log(), |log| log.contains("is read-only"));
    node.kill();
    let node = start();
    write_flag(&source, "b");
    let stored = eventually(|| stored_flag(&node), |stored| stored["defaultVariant"] == "b");
    assert_eq!(stored["off"], "c");
}

#[test]
#[ignore = "needs the right to mount in a namespace"]
fn a_read_only_folder_merges_with_changes_by_the_api() {
    let mut first = Node::start(&[]);
    first.terminate();
    let source = first.folder.join("source");
    write_flag(&source, "a");

    let script = "mount --bind source catalogue; mount -o remount,bind,ro catalogue";
    let command = with_mounts(&first.folder, script);
    let node = Node::spawn_by(command, &first.folder, first.address.clone());
    let wait_for = |default: &str| {
        eventually(|| stored_flag(&node), |stored| stored["defaultVariant"] == default)
    };
    let put = |kind: &str, name: &str, body: &Json| {
        let change = json!({ "kind": kind, "name": name, "op": "put", "body": body });
        let set = json!({ "request_id": kind, "why": "an edit", "changes": [change] });
        assert_eq!(node.post("/v1/changes", &set).status, 200);
    };

    // The node tries no write while it refuses the folder.
    let mut edited = wait_for("a");
    write_files(&source, &[(FLAGS_FILE, "{")]);
    edited["variants"]["d"] = json!("d");
    put("flag", "f", &edited);
    write_flag(&source, "b");
    assert_eq!(wait_for("b")["variants"]["d"], "d");

    let deploy_experiment = |default: &str| {
        let arms = json!([{ "variant": "a", "weight": 1 }, { "variant": "b", "weight": 1 }]);
        let mut body = flag(default);
        body["experiment"] = json!({ "key": "e", "share": 10, "arms": arms });
        write_files(&source, &[(FLAGS_FILE, &json!({ "flags": { "f": body } }).to_string())]);
        wait_for(default);
        node.get("/v1/objects/experiment/e").json()["body"].take()
    };
    let mut experiment = deploy_experiment("c");
    experiment["allocation"] = json!(30);
    put("experiment", "e", &experiment);
    assert_eq!(deploy_experiment("a")["allocation"].as_f64(), Some(30.0));
}

#[test]
#[ignore = "needs the right to mount in a namespace"]
fn a_lower_retention_brings_back_a_node_whose_disk_is_full() {
    let mut first = Node::start(FILES);
    first.terminate();
    // The shell keeps the small disk mounted between two runs of the node.
    let script = r#"mount -t tmpfs -o size=12m tmpfs data
        export VERDICT_JOURNAL_SEGMENT_BYTES=1048576
        setpriv --pdeathsig KILL "$@" & echo $! >pid; wait $! || true
        cat /dev/zero >data/other || true
        export VERDICT_JOURNAL_RETENTION_BYTES=4194304"#;
    let command = with_mounts(&first.folder, script);
    let node = Node::spawn_by(command, &first.folder, first.address.clone());
    eventually(|| node.log(), |log| log.contains("cannot hold journal.retention_bytes"));
    let input = json!({ "card": "c", "amount": 1, "holder": "x".repeat(8_000) });
    let pay = || node.try_post("/v1/decisions/payment", &json!({ "input": input })).ok();
    let refused = std::iter::from_fn(pay).take(20_000).find(|response| response.status != 200);
    assert!(
        refused.as_ref().unwrap().text.contains("lower journal.retention_bytes"),
        "{refused:?}"
    );

    let pid = std::fs::read_to_string(node.folder.join("pid")).unwrap();
    assert!(Command::new("kill").args(["-KILL", pid.trim()]).status().unwrap().success());
    eventually(pay, |response| response.as_ref().is_some_and(|it| it.status == 200));
}

#[test]
fn a_key_file_that_its_group_may_read_is_accepted() {
    let cluster = Cluster::up(1, &["--empty"]);
    let key = cluster.folder.path().join("cluster/operator.key");
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o660)).unwrap();
    Operator { cluster, key }.run(&["status"]);
}

/// Returns whether a TLS handshake with a port succeeds for a client that trusts one certificate.
fn serves(port: u16, certificate: &CertificateDer<'static>) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
    let mut client = ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
    TcpStream::connect(("127.0.0.1", port)).and_then(|mut it| client.complete_io(&mut it)).is_ok()
}

#[test]
fn a_renewed_certificate_of_the_http_port_is_served_once_it_is_whole() {
    let mut cluster = Cluster::bare();
    let [chain, key] = ["chain.pem", "key.pem"].map(|name| cluster.folder.path().join(name));
    let [old, new] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap());
    std::fs::write(&chain, old.cert.pem()).unwrap();
    std::fs::write(&key, old.signing_key.serialize_pem()).unwrap();
    cluster.add_stopped(1, "");
    // The launcher has no TLS, so the test waits for the node.
    cluster
        .spawn_with(0, &[("VERDICT_HTTP_TLS_CERTIFICATE", &chain), ("VERDICT_HTTP_TLS_KEY", &key)]);
    let port = cluster.port(1);
    until_blocking("the old certificate is served", || serves(port, old.cert.der()));

    std::fs::write(&key, new.signing_key.serialize_pem()).unwrap();
    let log = || std::fs::read_to_string(cluster.nodes[0].dir.join("node.log")).unwrap();
    eventually(log, |log| log.contains("the previous one stays"));
    assert!(serves(port, old.cert.der()));
    std::fs::write(&chain, new.cert.pem()).unwrap();
    until_blocking("the new certificate is served", || serves(port, new.cert.der()));
}
