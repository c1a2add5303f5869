//! Tests of the guards of files and uploads.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value as Json, json};
use verdict_admin::{KeyFile, RequestEnvelope, ResponseBody, Session, Trust, connector};
use verdict_config::model::sha256_hex;
use verdict_config::{Code, TimestampMs};
use verdict_harness::cluster::CLOCK_FILE;
use verdict_supervision::clock::now;
use verdict_test_support::until_blocking;

use crate::commands::run;
use crate::fixture::FILES;
use crate::process::{
    BACKUP_SECRET, KEY, Node, VERDICT, VIEWER_KEY, eventually, reserve_addresses, write_files,
};

/// Writes the settings of a node without a watched folder. `more` continues the section `http`.
/// Returns the HTTP address.
pub fn write_settings(folder: &Path, more: &str) -> String {
    let [address, ..] = reserve_addresses();
    let settings = format!(
        "[node]\ndata_dir = {:?}\n[admin]\nfirst_key_file = {:?}\n\
         [[keys]]\nname = \"tests\"\nrole = \"operator\"\nsha256 = {:?}\n\
         [[keys]]\nname = \"viewer\"\nrole = \"viewer\"\nsha256 = {:?}\n\
         [http]\naddress = {address:?}\n{more}",
        folder.join("data"),
        folder.join("operator.key"),
        sha256_hex(KEY.as_bytes()),
        sha256_hex(VIEWER_KEY.as_bytes()),
    );
    write_files(folder, &[("node.toml", &settings)]);
    address
}

/// Runs a command in the node's folder, and returns its output. The command must succeed.
pub fn succeed(node: &Node, arguments: &[&str]) -> String {
    let output = run(&node.folder, KEY, arguments);
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub fn admin(node: &Node, arguments: &[&str]) -> String {
    succeed(node, &[&["admin", "--key", "operator.key"], arguments].concat())
}

/// Applies the node's folder `catalogue`, after adding files to it.
pub fn apply(node: &Node, files: &[(&str, &str)]) {
    write_files(&node.folder.join("catalogue"), files);
    succeed(node, &["apply", "catalogue", "--url", &node.address]);
}

pub fn demo_model(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/demo/models").join(name)
}

/// Returns the files at or below a path that other users can reach and read.
fn readable_by_others(path: &Path) -> Vec<PathBuf> {
    let found = path.metadata().unwrap();
    if found.permissions().mode() & 0o077 == 0 {
        return Vec::new();
    } else if !found.is_dir() {
        return vec![path.to_owned()];
    }
    path.read_dir().unwrap().flat_map(|it| readable_by_others(&it.unwrap().path())).collect()
}

#[test]
fn state_and_backups_are_private_under_any_umask() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, store) = (folder.path(), folder.path().join("store"));
    let without_umask = || {
        let mut command = Command::new("sh");
        command.args(["-c", "umask 0; exec \"$0\" \"$@\"", VERDICT]);
        command.current_dir(folder).env("VERDICT_API_KEY", KEY);
        command
    };
    let address = write_settings(
        folder,
        &format!("[archive]\nurl = {store:?}\n[backup]\nsecret = {BACKUP_SECRET:?}\n"),
    );
    let node = Node::spawn_by(without_umask(), folder, address);
    crate::flows::copy(&demo_model("payment-risk"), &folder.join("catalogue/models/risk"));
    apply(&node, FILES);
    for arguments in [&["backup"][..], &["backup", "state.tar"], &["export", "exported"]] {
        let output = without_umask().args(arguments).args(["--url", &node.address]).output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    }
    for private in ["data/raft", "data/blobs", "data/journal", "store", "state.tar"] {
        assert_eq!(readable_by_others(&folder.join(private)), Vec::<PathBuf>::new());
    }
    assert_eq!(readable_by_others(&folder.join("exported/flows")).len(), 1);
}

#[test]
fn a_lost_segment_or_journal_is_reported_and_retention_is_not() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let (journal, clock) = (folder.join("data/journal"), folder.join("clock"));
    let address = write_settings(folder, "[journal]\nsegment_seconds = 1\nretention_days = 1\n");
    let start = || Node::spawn_with(folder, address.clone(), &[(CLOCK_FILE, &clock)]);
    let first_segment = || {
        let paths = journal.read_dir().unwrap().map(|entry| entry.unwrap().path());
        paths
            .filter(|path| path.to_string_lossy().contains("segment-0000000001"))
            .collect::<Vec<_>>()
    };
    let remove_first = || first_segment().iter().for_each(|path| drop(std::fs::remove_file(path)));
    let fill_first = |node: &Node| {
        let request = json!({ "input": { "card": "c", "amount": 1 } });
        eventually(|| node.post("/v1/decisions/payment", &request).status, |it| *it == 200);
        eventually(first_segment, |files| files.iter().any(|it| it.extension().unwrap() == "vi"));
    };
    let assert_reports = |node: &Node, loss: &str| {
        eventually(|| node.get("/readyz").json()["details"].to_string(), |it| it.contains(loss));
        let is_error = |line: &str| line.contains("ERROR") && line.contains(loss);
        eventually(|| node.log(), |log| log.lines().any(is_error));
        eventually(|| node.get("/metrics").text, |text| text.contains("verdict_journal_lost 1"));
    };

    let mut node = start();
    apply(&node, FILES);
    fill_first(&node);
    until_blocking("the running node detects the loss", || {
        remove_first();
        node.get("/readyz").text.contains("segment 1 is gone")
    });
    node.kill();
    remove_first();
    let mut node = start();
    assert_reports(&node, "segment 1 is gone");

    node.kill();
    std::fs::remove_dir_all(&journal).unwrap();
    let mut node = start();
    assert_reports(&node, "its folder, or every segment in it, is gone");

    fill_first(&node);
    node.kill();
    std::fs::write(&clock, (3 * 86_400_000).to_string()).unwrap();
    let mut node = start();
    eventually(first_segment, Vec::is_empty);
    node.kill();
    let node = start();
    eventually(|| node.get("/metrics").text, |text| text.contains("verdict_journal_lost 0"));
    assert!(!node.log().contains("the journal has lost records"), "{}", node.log());
}

/// Returns the header of a tar entry.
fn tar_header(name: &str, kind: u8, bytes: usize) -> Vec<u8> {
    let mut header = vec![0; 512];
    let mut put = |at: usize, text: &[u8]| header[at..at + text.len()].copy_from_slice(text);
    put(0, name.as_bytes());
    put(124, format!("{bytes:011o}").as_bytes());
    put(148, b"        ");
    put(156, &[kind]);
    put(257, b"ustar  ");
    let checksum: u32 = header.iter().copied().map(u32::from).sum();
    header[148..155].copy_from_slice(format!("{checksum:06o}\0").as_bytes());
    header
}

/// Sends the head of an upload, and waits until the node reads the body or refuses it.
fn begin_upload(node: &Node, bytes: usize) -> (BufReader<TcpStream>, String) {
    let mut stream = TcpStream::connect(&node.address).unwrap();
    stream.set_read_timeout(Some(verdict_test_support::TIMEOUT)).unwrap();
    let head = format!(
        "POST /v1/models HTTP/1.1\r\nHost: {}\r\nX-API-Key: {KEY}\r\nContent-Length: {bytes}\r\n\
         Expect: 100-continue\r\n\r\n",
        node.address
    );
    stream.write_all(head.as_bytes()).unwrap();
    let (mut stream, mut status) = (BufReader::new(stream), String::new());
    stream.read_line(&mut status).unwrap();
    (stream, status)
}

#[test]
fn bad_archives_get_422_and_slow_uploads_block_nobody() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::spawn(folder.path(), write_settings(folder.path(), ""));
    let upload = |body: &[u8]| node.request("POST", "/v1/models", &[("X-API-Key", KEY)], body);
    let files = |names: &[&str]| names.iter().flat_map(|it| tar_header(it, b'0', 0)).collect();
    let bad: [Vec<u8>; 7] = [
        files(&["a", "a/b"]),
        files(&["a/b", "a"]),
        files(&["a/b", "a//b"]),
        files(&["a/."]),
        files(&["../a"]),
        tar_header("cut", b'0', 9_000),
        vec![b'x'; 2_000],
    ];
    for body in bad {
        let response = upload(&body);
        assert_eq!(response.status, 422, "{response:?}");
    }
    // A node that read the whole name would wait for the rest of this body, and keep its folder.
    let staging = || {
        let entries = folder.path().join("data/blobs").read_dir().unwrap().flatten();
        entries.filter(|it| it.file_name().to_string_lossy().starts_with(".staging")).count()
    };
    let (mut long_name, _) = begin_upload(&node, 100 << 20);
    assert_eq!(staging(), 1);
    let beginning = [tar_header("././@LongLink", b'L', 99 << 20), vec![b'a'; 80 << 10]].concat();
    long_name.get_mut().write_all(&beginning).unwrap();
    eventually(staging, |folders| *folders == 0);
    drop(long_name);

    let begin_slow = || eventually(|| begin_upload(&node, 1 << 20), |it| it.1.contains(" 100 "));
    let mut slow = vec![begin_slow()];
    crate::flows::copy(&demo_model("payment-risk"), &folder.path().join("catalogue/models/risk"));
    apply(&node, &[]);
    slow.extend((1..8).map(|_| begin_slow()));
    assert_eq!(upload(b"x").status, 429);
    slow.pop();
    eventually(|| upload(b"x").status, |status| *status == 422);
}

#[test]
fn escape_sequences_of_a_reason_reach_no_terminal() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::spawn(folder.path(), write_settings(folder.path(), ""));
    let text = "red\u{1b}[31m\u{9b}2J\u{7}\r";
    let flag = json!({ "state": "ENABLED", "variants": { "on": text }, "defaultVariant": "on" });
    let change = json!({ "kind": "flag", "name": "colour", "op": "put", "body": flag });
    let changes = json!({ "request_id": "1", "why": text, "changes": [change] });
    assert_eq!(node.post("/v1/changes", &changes).status, 200);
    let is_plain = |text: &str| text.chars().all(|it| !it.is_control() || it == '\n');
    for arguments in [&["log"][..], &["history", "flag", "colour"], &["flag", "get", "colour"]] {
        for format in [&[][..], &["--json"]] {
            let shown = admin(&node, &[arguments, format].concat());
            assert!(shown.contains("[31m") && is_plain(&shown), "{arguments:?}: {shown:?}");
        }
    }
    assert!(is_plain(&node.log()), "{:?}", node.log());
}

#[tokio::test]
async fn a_signed_request_is_refused_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let address = write_settings(folder.path(), "");
    let mut node = Node::spawn(folder.path(), address.clone());
    let key = KeyFile::load(&folder.path().join("operator.key")).unwrap().open(None).unwrap();
    let (cluster_id, authorities) = (&key.file.cluster_id, key.authorities());
    let connect = async || {
        let tls = connector(cluster_id, &key.chain(), key.pkcs8(), &authorities).unwrap();
        let stream = tokio::net::TcpStream::connect(&key.file.addresses[0].address).await.unwrap();
        let stream = tls.connect("node.verdict.internal".try_into().unwrap(), stream).await;
        Session::open(stream.unwrap(), Duration::from_secs(50)).await.unwrap()
    };
    // The client's clock is ahead, so the time of signing is after the next start.
    let issued_at = TimestampMs(now().0 + 25_000);
    let nonce = [7; 16];
    let send = async |boot_id: u32| {
        let request = RequestEnvelope {
            cluster_id: cluster_id.clone(),
            node_id: 1,
            key: key.file.name.clone(),
            nonce,
            issued_at,
            expires_at: TimestampMs(issued_at.0 + 120_000),
            body: br#"{"method":"GET","path":"/v1/status"}"#.to_vec(),
            boot_id,
        };
        let sealed = key.signer().unwrap().seal(&request).unwrap();
        let response = connect().await.call(sealed).await.unwrap();
        let trust = Trust { cluster_id, authorities: &authorities, now: now() };
        match serde_json::from_slice(&trust.read_response(&response, 1, nonce).unwrap()).unwrap() {
            ResponseBody::Done { answer, .. } => Ok::<Json, _>(answer["draining"].clone()),
            ResponseBody::Refused(refusal) => Err(Code::from_text(&refusal.code).unwrap()),
        }
    };
    let boot_id = connect().await.boot_id();
    assert_eq!(send(boot_id).await, Ok(json!(false)));

    node.kill();
    let node = Node::spawn(folder.path(), address);
    assert_eq!(send(boot_id).await, Err(Code::EnvelopeReplayed));
    admin(&node, &["status"]);
}
