//! Tests of backups that are checked, and of their schedule under a wrong clock.

use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::model::sha256_hex;
use verdict_config::time::DAY_MS;
use verdict_harness::http::ApiRequest;
use verdict_supervision::clock::system_now;

use crate::process::{BACKUP_SECRET, eventually, files_in};
use crate::regions::support::{Layout, Place, Regions};

const FLOW: &str = "flow: pay\nunit: card\nscore: { base: 500 }\nfields:\n  \
    card: { type: symbol, need: required, sensitive: true }\n";
const LOGIN_FLOW: &str = "flow: login\nunit: card\nscore: { base: 500 }\nfields:\n  \
    card: { type: symbol, need: required, sensitive: true }\n  email: { type: string }\n\
    windows: { last_email: { of: last, over: 1d, key: card, value: email } }\n";

/// `sections` continues the section `[backup]`.
fn layout(store: &Path, sections: &str) -> Layout {
    let mut layout = Layout::near(&[Place::voter("local", "local")]);
    layout.setup.sections =
        format!("[archive]\nurl = {store:?}\n[backup]\nsecret = {BACKUP_SECRET:?}\n{sections}")
            .leak();
    layout
}

fn start(store: &Path, sections: &str) -> Regions {
    let node = Regions::start(layout(store, sections));
    node.apply(&[("flows/pay.yaml", FLOW)]);
    node
}

fn pay(node: &Regions) -> Json {
    node.decide(1, "pay", &json!({ "input": { "card": "4111" } }))
}

/// Returns the files below a folder whose names have an ending, in the order of their paths.
fn find_files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let paths = folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let below = |path: PathBuf| match path.to_string_lossy().ends_with(ending) {
        true => vec![path.clone()],
        false => find_files(&path, ending),
    };
    let mut found: Vec<PathBuf> = paths.flat_map(below).collect();
    found.sort();
    found
}

fn flip_bit(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

/// Runs a command, and returns its exit status and all that it printed.
fn attempt(node: &Regions, arguments: &[&str]) -> (Option<i32>, String) {
    let output = node.command(1, arguments).unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&printed).into_owned())
}

fn make_backup(node: &Regions) -> String {
    let made: Json = serde_json::from_str(&node.run(1, &["--json", "backup"])).unwrap();
    made["id"].as_str().unwrap().to_owned()
}

fn is_firing(node: &Regions, name: &str) -> bool {
    let alerts = node.get(1, "/v1/alerts").body;
    alerts["alerts"].as_array().unwrap().iter().any(|alert| alert["name"] == name)
}

/// Waits for a list of backups, newest first, that meets a condition.
fn wait_for_backups(node: &Regions, holds: impl Fn(&[Json]) -> bool) -> Vec<Json> {
    let list = || node.get(1, "/v1/admin/backups").body["backups"].as_array().cloned();
    eventually(list, |backups| backups.as_deref().is_some_and(&holds)).unwrap()
}

#[test]
fn a_backup_reports_success_only_with_intact_records() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let node = start(&store, "[journal]\nsegment_seconds = 1\n");
    let first = pay(&node);
    let stored = eventually(|| find_files(&store, ".vp"), |found| !found.is_empty()).remove(0);
    let local = node.dir(1).join("data/journal").join(stored.file_name().unwrap());
    let intact = std::fs::read(&stored).unwrap();
    make_backup(&node);

    // A verification finds damage in the store, and the next backup repairs it.
    flip_bit(&stored);
    assert_eq!(attempt(&node, &["backup", "--verify"]).0, Some(3));
    eventually(|| is_firing(&node, "backup_unverified"), |fires| *fires);
    make_backup(&node);
    assert_eq!(std::fs::read(&stored).unwrap(), intact);
    node.run(1, &["backup", "--verify"]);
    eventually(|| is_firing(&node, "backup_unverified"), |fires| !fires);

    flip_bit(&local);
    make_backup(&node);
    node.run(1, &["backup", "--verify"]);
    eventually(|| std::fs::read(&local).ok(), |bytes| bytes.as_ref() == Some(&intact));
    node.record(1, &first);

    // Without an intact file, backups fail until an operator accepts the loss.
    let second = pay(&node);
    flip_bit(&stored);
    flip_bit(&local);
    let (status, text) = attempt(&node, &["backup"]);
    assert!(status != Some(0) && text.contains("has damage in segment"), "{text}");
    assert_eq!(wait_for_backups(&node, |_| true).len(), 3);
    let loss = || node.get(1, "/v1/admin/losses").body["losses"][0]["id"].clone();
    let ids = [eventually(loss, Json::is_string)];
    assert_eq!(node.post(1, "/v1/admin/losses/accept", &json!({ "ids": ids })).status, 200);
    make_backup(&node);
    node.run(1, &["backup", "--verify"]);
    drop(node);
    Regions::restore_from_store(layout(&store, "")).record(1, &second);
}

#[test]
fn a_wrong_clock_stops_no_backups_and_the_verified_one_stays() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let node = start(&store, "interval_seconds = 1\nkeep = 2\n");
    let is_verified = |backup: &Json| backup["verified_at"].is_string();
    let backups = wait_for_backups(&node, |backups| backups.len() == 3);
    assert_eq!(backups.iter().map(is_verified).collect::<Vec<_>>(), [false, false, true]);

    let is_ahead = |time: &Json| {
        time.as_str().is_some_and(|it| TimestampMs::parse(it).unwrap().0 > system_now().0 + DAY_MS)
    };
    // A running node follows no jump of its clock.
    let restart_with_clock = |ahead_ms: i64| {
        node.stop(1);
        node.set_clock(1, ahead_ms).unwrap();
        node.start_again(1);
    };
    restart_with_clock(5 * DAY_MS);
    wait_for_backups(&node, |backups| is_ahead(&backups[0]["at"]));
    restart_with_clock(0);
    // The list begins with the newest backup, although an older one has a later date.
    wait_for_backups(&node, |backups| {
        !is_ahead(&backups[0]["at"]) && backups.iter().any(|backup| is_ahead(&backup["at"]))
    });
    wait_for_backups(&node, |backups| {
        let is_misdated = |it: &Json| is_ahead(&it["at"]) || is_ahead(&it["verified_at"]);
        backups.iter().any(is_verified) && !backups.iter().any(is_misdated)
    });
}

#[test]
fn a_restore_suggests_the_fullest_cluster_first() {
    let folder = tempfile::tempdir().unwrap();
    let (store, other) = (folder.path().join("store"), folder.path().join("other"));
    let node = start(&store, "");
    pay(&node);
    let full = make_backup(&node);
    let empty = make_backup(&Regions::start(layout(&other, "")));
    std::fs::rename(other.join("backups").join(&empty), store.join("backups").join(&empty))
        .unwrap();
    let (settings, data) = (folder.path().join("new.toml"), folder.path().join("new"));
    let text = format!(
        "node.data_dir = {data:?}\narchive.url = {store:?}\nbackup.secret = {BACKUP_SECRET:?}\n"
    );
    std::fs::write(&settings, text).unwrap();
    let (status, text) = attempt(&node, &["restore", "--config", settings.to_str().unwrap()]);
    assert!(status != Some(0) && text.contains(&format!("such as {full}")), "{text}");
    assert!(text.contains(&format!("{empty}: 0 records")), "{text}");

    // A verification and a dry run write nothing. A running node could write meanwhile.
    node.stop(1);
    let before = files_in(&store);
    let config = settings.to_str().unwrap();
    node.run(1, &["backup", "--verify", &full, "--config", config]);
    node.run(1, &["restore", &full, "--config", config, "--dry-run"]);
    assert!(files_in(&store) == before, "the store has changed");
    assert!(!data.exists());
}

#[test]
fn a_restore_goes_on_without_a_lost_object_on_request_and_names_it() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let node = start(&store, "[journal]\nsegment_seconds = 1\n");
    pay(&node);
    let stored = eventually(|| find_files(&store, ".vp"), |found| !found.is_empty()).remove(0);
    let second = pay(&node);
    make_backup(&node);
    node.stop(1);
    std::fs::remove_dir_all(node.dir(1).join("data")).unwrap();
    std::fs::remove_file(stored).unwrap();

    let (status, text) = attempt(&node, &["restore", "--config", "node-1/node.toml"]);
    assert!(status != Some(0) && text.contains("--accept-loss"), "{text}");
    node.run(1, &["restore", "--config", "node-1/node.toml", "--accept-loss"]);
    node.start_again(1);
    let losses = || node.get(1, "/v1/admin/losses").body.to_string();
    eventually(losses, |text| text.contains("segment 1"));
    node.record(1, &second);
}

#[test]
fn backups_share_their_models() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let node = Regions::start(layout(&store, ""));
    node.run(1, &["apply", concat!(env!("CARGO_MANIFEST_DIR"), "/../../node/demo")]);
    node.wait_newest_served();
    make_backup(&node);
    let models = find_files(&store, ".tar");
    assert!(!models.is_empty());
    make_backup(&node);
    assert_eq!(find_files(&store, ".tar"), models);
}

#[test]
fn a_restore_with_webhooks_needs_a_drill_while_the_old_cluster_runs() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let node = start(&store, "");
    make_backup(&node);

    let settings = folder.path().join("spare.toml");
    let restore = |name: &str, more: &[&str]| {
        let data = folder.path().join(name);
        let text = format!(
            "node.data_dir = {data:?}\narchive.url = {store:?}\nbackup.secret = {BACKUP_SECRET:?}\n\
             alerts.allow_hosts = ['shop.example']\n\
             alerts.targets = [{{ name = 'shop', url = 'https://shop.example', format = 'slack' }}]\n"
        );
        std::fs::write(&settings, text).unwrap();
        attempt(&node, &[&["restore", "--config", settings.to_str().unwrap()], more].concat())
    };

    let (status, text) = restore("copy", &[]);
    assert!(status != Some(0) && text.contains("still runs"), "{text}");
    let (status, text) = restore("drill", &["--drill"]);
    assert_eq!(status, Some(0), "{text}");

    node.stop(1);
    let (status, text) = restore("successor", &[]);
    assert_eq!(status, Some(0), "{text}");
}

#[test]
fn a_restore_needs_the_present_secret_and_keeps_revocations_holds_and_erasures() {
    const NEW_SECRET: &str = "another-secret-for-the-backups-of-a-test";
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let node = start(&store, "");
    let kept = pay(&node);
    node.apply(&[("flows/login.yaml", LOGIN_FLOW)]);
    let log_in = |card: &str, email: &str| {
        let body = json!({ "input": { "card": card, "email": email } });
        node.record(1, &node.decide(1, "login", &body))["windows"][0]["value"].take()
    };
    log_in("4111", "kept@example.com");
    log_in("5500", "erased@example.com");
    for name in ["leaked", "shop"] {
        let key = json!({ "role": "decider", "hash": sha256_hex(name.as_bytes()) });
        assert_eq!(node.put(1, "key", name, &key).status, 200);
    }
    let hold = |unit: &str| {
        let hold = json!({ "unit": unit, "reason": unit.to_uppercase(),
            "until": "2999-01-01T00:00:00Z", "accept": ["unit_unknown"] });
        assert_eq!(node.post(1, "/v1/holds", &hold).status, 200);
    };
    hold("released");
    eventually(|| files_in(&store.join("holds")).len(), |notes| *notes == 1);
    make_backup(&node);
    for (name, bytes) in files_in(&store) {
        assert!(!String::from_utf8_lossy(&bytes).contains("kept@"), "{name}");
    }

    let units = find_files(&store, "/units").remove(0);
    let before = std::fs::read(&units).unwrap();
    let erasure =
        ApiRequest { method: "DELETE".parse().unwrap(), ..ApiRequest::get("/v1/units/5500") };
    assert_eq!(node.send(1, erasure).status, 200);
    eventually(|| std::fs::read(&units).unwrap() != before, |is_rewritten| *is_rewritten);
    node.admin(&["keys", "revoke", "leaked", "--why", "a test"]);
    eventually(|| files_in(&store.join("revocations")).len(), |notes| *notes > 0);
    node.run(1, &["decisions", "release", "released", "--why", "a test"]);
    hold("later");
    eventually(|| files_in(&store.join("holds")).len(), |notes| *notes == 3);

    let path = node.dir(1).join("node.toml");
    let settings = std::fs::read_to_string(&path).unwrap();
    let set_secret =
        |secret: &str| std::fs::write(&path, settings.replace(BACKUP_SECRET, secret)).unwrap();
    node.stop(1);
    set_secret(NEW_SECRET);
    node.start_again(1);
    eventually(|| files_in(&store.join("wrapping")).len(), |links| *links > 0);
    node.stop(1);
    std::fs::remove_dir_all(node.dir(1).join("data")).unwrap();

    let restore = ["restore", "--config", "node-1/node.toml"];
    set_secret("");
    for command in [&restore[..], &["check-config", "--config", "node-1/node.toml"]] {
        let (status, text) = attempt(&node, command);
        assert!(status != Some(0) && text.contains("backup.secret"), "{text}");
    }

    set_secret(NEW_SECRET);
    let trial = node.run(1, &[&restore[..], &["--dry-run"]].concat());
    assert!(trial.contains("(1 erased)") && trial.contains("leaked stay revoked"), "{trial}");
    node.run(1, &restore);
    node.start_again(1);
    node.record(1, &kept);
    assert_eq!(node.get(1, "/v1/objects/key/leaked").status, 404);
    assert_eq!(node.get(1, "/v1/objects/key/shop").status, 200);
    let holds = node.get(1, "/v1/holds").body["holds"].take();
    assert!(holds[0]["reason"] == "LATER" && holds[1].is_null(), "{holds}");
    assert!(log_in("4111", "new@example.com").is_string());
    assert_eq!(log_in("5500", "new@example.com"), Json::Null);
}
