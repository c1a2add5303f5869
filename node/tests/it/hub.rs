//! Import of a model by its name, from a hub that the test runs.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Output};
use std::sync::mpsc::{Receiver, sync_channel};

use verdict_config::model::sha256_hex;

const MODEL: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../models/training/tests/fixtures/encoders/bert");
const COMMIT: &str = "0123456789abcdef0123456789abcdef01234567";

/// Returns the status with further headers, and the body. The model `old` is renamed, `corrupt` has
/// other bytes than its hashes say, and `bart` has an architecture that Verdict does not run.
fn respond(path: &str, has_token: bool) -> (String, Vec<u8>) {
    let parts: Vec<&str> = path.splitn(6, '/').collect();
    let ["", "acme", model, "resolve", revision, file] = parts[..] else { panic!("{path}") };
    if !has_token {
        return ("401 Unauthorized".to_owned(), Vec::new());
    }
    if model == "old" {
        return (
            format!("307 Moved\r\nLocation: /acme/tiny/resolve/{revision}/{file}"),
            Vec::new(),
        );
    }
    let is_known = ["main", "refs%2Fpr%2F1", COMMIT].contains(&revision);
    let Some(mut body) = std::fs::read(Path::new(MODEL).join(file)).ok().filter(|_| is_known)
    else {
        return (format!("404 Not Found\r\nX-Repo-Commit: {COMMIT}"), Vec::new());
    };
    if (model, file) == ("bart", "config.json") {
        body = br#"{"model_type": "bart"}"#.to_vec();
    }
    let head = format!("200 OK\r\nX-Repo-Commit: {COMMIT}\r\nETag: \"{}\"", sha256_hex(&body));
    body[0] ^= u8::from(model == "corrupt");
    (head, body)
}

/// Starts a hub, and returns its address and the first lines of its requests.
fn start_hub() -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let (sender, requests) = sync_channel(1_000);
    let serve = move |mut stream: TcpStream| {
        let lines = BufReader::new(&stream).lines().map(Result::unwrap);
        let lines: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let has_token = lines.iter().any(|it| it.eq_ignore_ascii_case("authorization: Bearer key"));
        let (head, body) = respond(lines[0].split(' ').nth(1).unwrap(), has_token);
        drop(sender.send(lines[0].clone()));
        let length = body.len();
        let head =
            format!("HTTP/1.1 {head}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n");
        let body = if lines[0].starts_with("GET") { &body[..] } else { &[] };
        // A client may leave before the end, for example after a redirect.
        drop(stream.write_all(&[head.as_bytes(), body].concat()));
    };
    std::thread::spawn(move || listener.incoming().flatten().for_each(serve));
    (address, requests)
}

fn import(folder: &Path, hub: &str, arguments: &str, variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.args(["model", "import", "--out", "out"]).args(arguments.split(' '));
    command.current_dir(folder).env_clear().env("HF_HOME", folder.join("home"));
    command.env("HF_ENDPOINT", hub).env("HF_TOKEN", "key").envs(variables.iter().copied());
    command.output().unwrap()
}

#[test]
fn a_model_is_downloaded_once_into_the_usual_cache() {
    let (folder, (hub, requests)) = (tempfile::tempdir().unwrap(), start_hub());
    let folder = folder.path();
    let weights = |arguments: &str, variables: &[(&str, &str)]| {
        let output = import(folder, &hub, arguments, variables);
        assert!(output.status.success(), "{output:?}");
        std::fs::read(folder.join("out/model.safetensors")).unwrap()
    };
    let local = weights(MODEL, &[]);
    assert_eq!(requests.try_iter().count(), 0);
    assert!(weights("acme/tiny", &[]) == local);
    let cache = folder.join("home/hub/models--acme--tiny");
    assert_eq!(std::fs::read_to_string(cache.join("refs/main")).unwrap(), COMMIT);
    let link = cache.join(format!("snapshots/{COMMIT}/config.json"));
    let hash = sha256_hex(&std::fs::read(&link).unwrap());
    assert_eq!(link.read_link().unwrap(), Path::new("../../blobs").join(hash));
    assert_eq!(requests.try_iter().filter(|line| line.starts_with("GET")).count(), 6);

    assert!(weights("acme/tiny --revision refs/pr/1", &[]) == local);
    let asked: Vec<String> = requests.try_iter().collect();
    assert_eq!(asked, ["HEAD /acme/tiny/resolve/refs%2Fpr%2F1/config.json HTTP/1.1"]);
    assert!(weights(&format!("acme/tiny@{COMMIT}"), &[("HF_HUB_OFFLINE", "1")]) == local);
    assert_eq!(requests.try_iter().count(), 0);

    assert!(weights("acme/old", &[("HF_HUB_CACHE", "other")]) == local);
    assert!(folder.join("other/models--acme--old/refs/main").is_file());
}

#[test]
fn an_unknown_architecture_is_refused_before_its_weights_are_downloaded() {
    let (folder, (hub, requests)) = (tempfile::tempdir().unwrap(), start_hub());

    let output = import(folder.path(), &hub, "acme/bart", &[]);

    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("`model_type` is \"bart\""), "{error}");
    assert!(error.contains("\ntorch.onnx.export("), "{error}");
    let downloads: Vec<_> = requests.try_iter().filter(|line| line.starts_with("GET")).collect();
    assert!(downloads.iter().all(|line| !line.contains("safetensors")), "{downloads:?}");
}

#[test]
fn a_failed_download_names_its_cause_and_stores_nothing() {
    let (folder, (hub, _requests)) = (tempfile::tempdir().unwrap(), start_hub());
    for (arguments, variables, expected) in [
        ("acme/tiny", &[("HF_TOKEN", "")][..], "set HF_TOKEN"),
        ("acme/tiny", &[("HF_HUB_OFFLINE", "true")], "HF_HUB_OFFLINE is set"),
        ("acme/tiny --revision v9", &[], "at the revision v9"),
        ("acme/tiny --revision ../a", &[], "no branch, tag or commit"),
        ("acme/corrupt", &[], "another size or hash"),
        (". --revision main", &[], "is a path"),
    ] {
        let output = import(folder.path(), &hub, arguments, variables);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected), "{arguments}: {error}");
    }
    let blobs = folder.path().join("home/hub/models--acme--corrupt/blobs");
    assert_eq!(blobs.read_dir().unwrap().count(), 0);
}
