//! Clusters that are restored from their stores: after a loss, beside production, and in regions.

use std::path::Path;

use serde_json::{Value as Json, json};
use verdict_harness::http::ApiRequest;

use super::support::{Layout, Place, Regions};
use crate::process::{BACKUP_SECRET, eventually, files_in};

const FLOW: &str = "flow: pay\nunit: card\nrules: [pay]\nscore: { base: 500 }\nfields:\n  \
    card: { type: symbol, need: required, sensitive: true }\n";
const RULES: &str = "rule_set: pay\nflow: pay\nrules:\n  - id: often\n    \
    when: window_count(\"1h\", card) >= 6\n    then: { points: 1, outcome: decline, reason: OFTEN }\n";
const BUSY: &str = "card-over-its-limit";
const ERASED: &str = "card-that-is-erased";

pub(super) fn layout(store: &Path, nodes: usize) -> Layout {
    let mut layout = Layout::near(&vec![Place::voter("local", "local"); nodes]);
    layout.setup.sections =
        format!("[journal]\nsegment_seconds = 1\n[archive]\nurl = {store:?}\n[backup]\nsecret = {BACKUP_SECRET:?}\n").leak();
    layout
}

/// Returns a layout whose keys are in a store of their own, where [`live_keys`] can read them.
fn with_vault(store: &Path, nodes: usize) -> Layout {
    let mut layout = layout(store, nodes);
    let vault = store.with_added_extension("vault");
    layout.setup.sections = format!("[journal]\nsegment_seconds = 1\n[archive]\nurl = {store:?}\n[backup.keys]\nurl = {vault:?}\n").leak();
    layout
}

fn start_experiment(cluster: &Regions) {
    let metric =
        json!({ "metric": "lost", "type": "binary", "source": { "outcome": "chargeback" } });
    let levels = json!({ "medium": 300, "high": 400, "critical": 850 });
    let experiment = json!({ "experiment": "e", "flow": "pay", "metrics": ["lost"], "arms": [
        { "name": "control", "weight": 50 }, { "name": "strict", "weight": 50, "levels": levels },
    ]});
    for (kind, name, body) in [("metric", "lost", metric), ("experiment", "e", experiment)] {
        let response = cluster.put(1, kind, name, &body);
        assert_eq!(response.status, 200, "{}", response.body);
    }
    let body = json!({ "request_id": "start", "why": "a test" });
    let started = cluster.post(1, "/v1/experiments/e:start", &body).body;
    cluster.wait_served(started["revision"].as_u64().unwrap());
}

/// Counts the live keys of units in the backups of keys.
fn live_keys(store: &Path) -> usize {
    let files = files_in(&store.with_added_extension("vault").join("keys"))
        .into_iter()
        .filter(|it| it.0.ends_with("/units"));
    files.map(|(_, slots)| slots.chunks(128).filter(|slot| slot[0] == 1).count()).sum()
}

fn erase(cluster: &Regions, card: &str) {
    let path = format!("/v1/units/{card}");
    let erasure = ApiRequest { method: "DELETE".parse().unwrap(), ..ApiRequest::get(&path) };
    assert_eq!(cluster.send(1, erasure).status, 200);
}

/// Runs a command that must fail, and returns its error.
fn refusal(cluster: &Regions, arguments: &[&str]) -> String {
    let output = cluster.command(1, arguments).unwrap();
    assert!(!output.status.success(), "{arguments:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_restored_cluster_changes_the_old_backups_only_after_their_adoption() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let production = Regions::start(with_vault(&store, 1));
    production.apply(&[("flows/pay.yaml", FLOW), ("rules/pay.yaml", RULES)]);
    production.decide(1, "pay", &json!({ "input": { "card": ERASED } }));
    production.run(1, &["backup"]);

    let staging = Regions::restore_from_store(with_vault(&store, 1));
    staging.run(1, &["backup"]);
    erase(&staging, ERASED);
    eventually(|| live_keys(&store), |left| *left == 1);
    let other = || staging.get(1, "/v1/admin/backups").body["others"][0].clone();
    eventually(other, |other| other["may_run"] == true && other["erasures"] == 1);
    assert!(production.run(1, &["backup", "--verify"]).contains("(0 erased)"));
    assert!(refusal(&staging, &["backup", "--adopt"]).contains("--force"));

    production.stop(1);
    staging.run(1, &["backup", "--adopt", "--force"]);
    eventually(|| live_keys(&store), |left| *left == 0);
    assert_eq!(other(), Json::Null);

    // A drill writes nothing, not even its erasures.
    staging.stop(1);
    let before = files_in(&store);
    std::fs::remove_dir_all(staging.dir(1).join("data")).unwrap();
    staging.run(1, &["restore", "--config", "node-1/node.toml", "--drill"]);
    staging.start_again(1);
    staging.decide(1, "pay", &json!({ "input": { "card": BUSY } }));
    erase(&staging, BUSY);
    assert!(refusal(&staging, &["backup"]).contains("drill"));
    assert!(files_in(&store) == before, "the store has changed");
}

#[test]
fn a_restore_names_what_it_takes_from_a_cluster_that_may_be_a_test() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let production = Regions::start(with_vault(&store, 1));
    production.apply(&[("flows/pay.yaml", FLOW), ("rules/pay.yaml", RULES)]);
    production.decide(1, "pay", &json!({ "input": { "card": ERASED } }));
    let made: Json = serde_json::from_str(&production.run(1, &["--json", "backup"])).unwrap();
    let backup = made["id"].as_str().unwrap();
    production.stop(1);

    let steps = tempfile::NamedTempFile::new().unwrap();
    let with_steps = with_vault(&store, 1).with("UNDER_TEST_STEPS", steps.path().to_str().unwrap());
    let staging = Regions::restore_from_store(with_steps);
    let own: Json = serde_json::from_str(&staging.run(1, &["--json", "backup"])).unwrap();
    let staging_id = own["cluster_id"].as_str().unwrap();
    erase(&staging, ERASED);
    eventually(|| live_keys(&store), |left| *left == 1);
    let others = staging.get(1, "/v1/admin/backups").body["others"].clone();
    assert_eq!(others[0]["parquet_folder"], format!("clusters/{staging_id}/parquet/"));
    staging.stop(1);

    std::fs::remove_dir_all(production.dir(1).join("data")).unwrap();
    let restore = |more: &[&str]| {
        let command = ["--json", "restore", "--dry-run", "--config", "node-1/node.toml"];
        production.run(1, &[&command[..], more].concat())
    };
    let advice = format!("--ignore-cluster {staging_id}");
    assert!(restore(&[]).contains(&format!("{backup} {advice}")));

    let named = restore(&[backup]);
    assert!(named.contains("(1 erased)") && named.contains(&advice), "{named}");

    let ignoring = restore(&[backup, "--ignore-cluster", staging_id]);
    assert!(ignoring.contains("(0 erased)") && !ignoring.contains(&advice), "{ignoring}");

    // An operator has an hour for the adoption.
    staging.start_again(1);
    let alerts = || staging.get(1, "/v1/alerts").body["alerts"].to_string();
    assert!(!alerts().contains("adoption_waiting"));
    steps.as_file().set_len(3_700).unwrap();
    eventually(alerts, |firing| firing.contains("adoption_waiting"));
}

fn move_to_own_store(cluster: &Regions, node: u64) {
    cluster.stop(node);
    let settings = cluster.dir(node).join("node.toml");
    let text = std::fs::read_to_string(&settings).unwrap();
    std::fs::write(&settings, text.replace("store-eu", "store-us")).unwrap();
    cluster.start_again(node);
}

#[test]
fn records_of_a_limited_flow_go_only_to_the_store_of_their_region() {
    let folder = tempfile::tempdir().unwrap();
    let store_eu = folder.path().join("store-eu");
    let store_us = folder.path().join("store-us");
    std::fs::create_dir(&store_eu).unwrap();
    std::fs::write(store_eu.join("region"), "eu").unwrap();
    let places = vec![Place::voter("eu", "a"), Place::learner("us", "a")];
    let cluster = Regions::start(Layout { places, ..with_vault(&store_eu, 2) });
    let flow = format!("{FLOW}regions: [us]\n");
    cluster.apply(&[("flows/pay.yaml", &flow), ("rules/pay.yaml", RULES)]);
    cluster.decide(2, "pay", &json!({ "input": { "card": ERASED } }));
    let payment = json!({ "input": { "card": BUSY } });
    cluster.decide(2, "pay", &payment);
    eventually(|| refusal(&cluster, &["backup"]), |text| text.contains("flow pay must not go"));

    move_to_own_store(&cluster, 2);
    eventually(|| cluster.command(1, &["backup"]).unwrap().status, |status| status.success());
    assert_eq!((live_keys(&store_eu), live_keys(&store_us)), (0, 2));

    erase(&cluster, ERASED);
    eventually(|| live_keys(&store_us), |left| *left == 1);
    assert!(cluster.run(1, &["backup", "--verify"]).contains("(1 erased)"));

    cluster.stop(2);
    cluster.stop(1);
    std::fs::remove_dir_all(cluster.dir(1).join("data")).unwrap();
    let restore = ["--json", "restore", "--dry-run", "--config", "node-1/node.toml"];
    assert!(cluster.run(1, &restore).contains("2 records stay in the store of us"));
    let whole = [&restore[..], &["--with-store", "node-2/node.toml", "--outside-regions"]].concat();
    assert!(cluster.run(1, &whole).contains("(1 erased)"));

    // A new node of the region takes the journal, and counts its records.
    let journal = store_us.join("pins").read_dir().unwrap().next().unwrap().unwrap().file_name();
    cluster.run(1, &["restore", "--config", "node-1/node.toml"]);
    cluster.start_again(1);
    let losses = || cluster.get(1, "/v1/admin/losses").body.to_string();
    eventually(losses, |list| list.contains("the newest records"));
    cluster.run(1, &["admin", "losses", "accept"]);
    assert_eq!(cluster.add(Place::learner("us", "a")), 3);
    let test = json!({ "input": { "card": BUSY }, "test": true });
    let is_partial = || cluster.decide(3, "pay", &test)["windows"]["partial"] == true;
    assert!(is_partial(), "the first decision has the mark");

    // A duty sets the same mark, and may be in time by chance. Only the start logs this line.
    let read_log = || std::fs::read_to_string(cluster.dir(3).join("node.log")).unwrap();
    eventually(read_log, |log| log.contains("starts without some window counts"));

    eventually(losses, |list| list.contains("in a regional backup"));
    move_to_own_store(&cluster, 3);
    eventually(|| store_us.join("owners").exists(), |is_published| *is_published);
    assert!(is_partial());

    // The second time, the node has lost the journal and kept the counts.
    let journal = journal.to_str().unwrap();
    for count in [1, 2] {
        cluster.stop(3);
        // An operator repeats a run that was killed at its end, before the node has started.
        for _ in 0..2 {
            let _ = std::fs::remove_dir_all(cluster.dir(3).join("data/inherited").join(journal));
            cluster.run(1, &["recover", "--config", "node-3/node.toml", "--journal", journal]);
        }
        cluster.start_again(3);
        let next = cluster.decide(3, "pay", &payment);
        assert_eq!(cluster.record(3, &next)["windows"][0]["value"], count);

        eventually(losses, |list| !list.contains("in a regional backup"));
        eventually(is_partial, |is_partial| !*is_partial);
    }
}

#[test]
fn a_destroyed_cluster_comes_back_from_its_store_without_an_erased_unit() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let old = Regions::start(with_vault(&store, 3));
    old.apply(&[("flows/pay.yaml", FLOW), ("rules/pay.yaml", RULES)]);
    start_experiment(&old);
    let pay = |node, card: &str| old.decide(node, "pay", &json!({ "input": { "card": card } }));
    let payments = [1, 2, 3, 1, 2, 3].map(|node| pay(node, BUSY));
    let retry = |card: &str| json!({ "request_id": "once", "input": { "card": card } });
    let (erased, first) = (pay(2, ERASED), old.decide(3, "pay", &retry("another-card")));
    assert_eq!(old.command(1, &["backup", "--verify"]).unwrap().status.code(), Some(3));
    let made: Json = serde_json::from_str(&old.run(2, &["--json", "backup"])).unwrap();
    assert_eq!((&made["journals"], &made["records"]), (&json!(3), &json!(8)), "{made}");

    let keys = live_keys(&store);
    erase(&old, ERASED);
    eventually(|| live_keys(&store), |left| *left == keys - 1);
    let verified = old.run(3, &["backup", "--verify"]);
    assert!(verified.contains("(1 erased)"), "{verified}");
    let settings = folder.path().join("node.toml");
    std::fs::copy(old.dir(1).join("node.toml"), &settings).unwrap();
    drop(old);
    for (name, bytes) in files_in(&store) {
        let text = String::from_utf8_lossy(&bytes);
        assert!(!text.contains(ERASED) && !text.contains(BUSY), "{name}");
    }

    let new = Regions::restore_from_store(with_vault(&store, 1));
    assert!(payments.iter().all(|payment| new.record(1, payment).to_string().contains(BUSY)));
    let path = format!("/v1/decisions/{}", erased["decision_id"].as_str().unwrap());
    assert_eq!(new.get(1, &path).body["code"], "VD0406");
    assert_eq!(new.decide(1, "pay", &retry("another-card"))["decision_id"], first["decision_id"]);
    assert_eq!(new.post(1, "/v1/decisions/pay", &retry(BUSY)).body["code"], "VD0405");
    let probe = new.decide(1, "pay", &json!({ "input": { "card": BUSY }, "test": true }));
    assert_eq!(
        (&probe["outcome"], &probe["windows"]["partial"]),
        (&json!("decline"), &json!(true))
    );
    assert_eq!(new.record(1, &probe)["windows"][0]["value"], 6);
    let decision = &payments[1]["decision_id"];
    let late =
        json!({ "id": "late", "decision_id": decision, "metric": "chargeback", "value": true });
    let receipt = new.post(1, "/v1/outcomes", &json!({ "outcomes": [late] })).body;
    assert_eq!(receipt["outcomes"][0]["state"], "recorded", "{receipt}");
    assert!(new.record(1, &payments[1]).to_string().contains("chargeback"));
    let result = eventually(|| new.get(1, "/v1/experiments/e/results").body, |it| it["units"] == 2);
    assert_eq!(result["coverage"]["losses"], json!([]), "{result}");

    let verify = || {
        let output =
            new.command(1, &["backup", "--verify", "--config", settings.to_str().unwrap()]);
        output.map(|it| (it.status.code(), String::from_utf8(it.stdout).unwrap())).unwrap()
    };
    let id = made["id"].as_str().unwrap();
    let state = store.join(format!("backups/{id}/state"));
    let mut bytes = std::fs::read(&state).unwrap();
    bytes[0] ^= 1;
    std::fs::write(&state, bytes).unwrap();
    assert!(matches!(verify(), (Some(3), text) if text.contains("corrupted")));
    std::fs::remove_dir_all(store.with_added_extension("vault").join("keys")).unwrap();
    assert!(matches!(verify(), (Some(3), text) if text.contains("state.key")));
}
