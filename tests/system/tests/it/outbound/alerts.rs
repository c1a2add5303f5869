//! Webhooks: what receivers may ask for, proxies, and the alerts about dead voters and full disks.

use std::time::Duration;

use serde_json::{Value as Json, json};

use super::{Remote, restart};
use crate::commands::run;
use crate::fixture::FILES;
use crate::process::{KEY, Node, eventually};
use crate::regions::support::{Layout, Place, Regions};
use crate::rollouts::controller::shop::{self, Shop, stricter};

const TEST: &str = "/v1/admin/alerts/test";
const OLD_SECRET: &str = "whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX";
const NEW_SECRET: &str = "whsec_AQECAwQFBgcICQoLDA0ODxAREhMUFRYX";
const ALLOWED: (&str, &str) = ("VERDICT_ALERTS_ALLOW_NETWORKS", r#"["127.0.0.1/32"]"#);

/// Adds a target to the settings of a node.
fn add_target(node: &Node, remote: &Remote, lines: &str) {
    let file = node.folder.join("node.toml");
    let settings = format!(
        "{}\n[alerts]\nallow_hosts = ['127.0.0.1']\ntimeout_ms = 20000\n\
         [[alerts.targets]]\nname = 't'\nurl = 'http://{}/'\n{lines}\n",
        std::fs::read_to_string(&file).unwrap(),
        remote.address,
    );
    std::fs::write(file, settings).unwrap();
}

fn send_test(node: &Node) -> Json {
    node.post(TEST, &json!({})).json()["targets"][0]["error"].take()
}

#[test]
fn a_receiver_can_ask_for_a_pause_and_for_no_more_webhooks() {
    let receiver = Remote::start(&["429 Slower\r\nretry-after: 1", "410 Gone"]);
    let settings = format!(
        "[alerts]\nallow_hosts = ['127.0.0.1']\nallow_networks = ['127.0.0.1/32']\nretry_ms = 10\n\
         timeout_ms = 20000\n[[alerts.targets]]\nname = 't'\nurl = 'http://{}/'\n\
         secret = '{NEW_SECRET} {OLD_SECRET}'\n",
        receiver.address
    );
    let shop = Shop::open(&["eu"], &settings);
    let rollout =
        |change| json!({ "changes": [change], "steps": [{ "share": 5, "approval": "1h" }] });
    shop.roll_out("r", rollout(stricter()));
    let calls = receiver.wait_for(2);
    assert!(calls[1].at - calls[0].at >= Duration::from_secs(1));
    assert_eq!(calls[0].json()["data"]["runbook"], "docs/runbook.md#rollout_needs_approval");
    let header = calls[0].head.lines().find_map(|line| line.strip_prefix("webhook-signature: "));
    let (new, old) = header.unwrap().split_once(' ').unwrap();
    assert!(new != old && new.starts_with("v1,") && old.starts_with("v1,"));

    shop.verb(0, "r:abort");
    let list = shop.wait(0, "/v1/alerts", |list| {
        list["targets"][0]["dropped"].as_u64() >= Some(2) && list["targets"][0]["pending"] == 0
    });
    assert!(list["targets"][0]["error"].as_str().unwrap().contains("410"), "{list}");
    assert_eq!(receiver.calls.lock().len(), 2);

    shop.cluster.post(0, TEST, &json!({}), 0).unwrap();
    shop.roll_out("again", rollout(shop::list("FR")));
    let calls = || receiver.calls.lock().clone();
    eventually(calls, |calls| calls.iter().any(|call| call.contains("rollout/again")));
}

#[test]
fn a_proxy_carries_webhooks_only_to_allowed_addresses() {
    let (receiver, proxy) = (Remote::start(&[]), Remote::start(&[]));
    let mut first = Node::start(FILES);
    let lines = format!("format = 'slack'\nproxy = 'http://user:hidden@{}'", proxy.address);
    add_target(&first, &receiver, &lines);
    let mut node = restart(&mut first, &[]);
    assert!(send_test(&node).as_str().unwrap().contains("alerts.allow_networks"));
    assert!(proxy.calls.lock().is_empty());

    let node = restart(&mut node, &[ALLOWED]);
    assert_eq!(send_test(&node), Json::Null);
    assert!(proxy.wait_for(2)[0].head.starts_with(&format!("CONNECT {} ", receiver.address)));
    assert!(receiver.calls.lock().is_empty() && !node.log().contains("hidden"));

    let file = node.folder.join("node.toml");
    let wrong = std::fs::read_to_string(&file).unwrap().replace("http://user", "ftp://user");
    std::fs::write(file, wrong).unwrap();
    let checked = run(&node.folder, KEY, &["check-config", "--config", "node.toml"]);
    let text = String::from_utf8_lossy(&[checked.stdout, checked.stderr].concat()).into_owned();
    assert!(text.contains("alerts.targets[0].proxy") && !text.contains("hidden"), "{text}");
}

#[test]
fn an_incident_of_pagerduty_has_the_same_key_after_a_restore() {
    let (receiver, mut first) = (Remote::start(&[]), Node::start(FILES));
    add_target(&first, &receiver, "format = 'pagerduty'\nrouting_key = 'k'");
    let mut node = restart(&mut first, &[ALLOWED]);
    eventually(|| node.get("/v1/alerts").json(), |list| list["targets"][0]["name"] == "t");
    assert_eq!(send_test(&node), Json::Null);
    let url = format!("http://{}", node.address);
    let saved = run(&node.folder, KEY, &["backup", "b.tar", "--url", &url]);
    assert!(saved.status.success(), "{saved:?}");
    node.terminate();
    std::fs::remove_dir_all(node.folder.join("data")).unwrap();
    let restored = run(&node.folder, KEY, &["restore", "b.tar", "--config", "node.toml"]);
    assert!(restored.status.success(), "{restored:?}");
    assert!(String::from_utf8_lossy(&restored.stderr).contains("webhooks"), "{restored:?}");

    let variables = [(ALLOWED.0, ALLOWED.1.as_ref())];
    let node = Node::spawn_with(&node.folder, node.address.clone(), &variables);
    assert_eq!(send_test(&node), Json::Null);
    // The alert about the records that a restore loses goes to the same target.
    let tests = || {
        let events = receiver.wait_for(4).into_iter().map(|call| call.json());
        events.filter(|event| event["payload"]["class"] == "test").collect::<Vec<Json>>()
    };
    let events = eventually(tests, |events| events.len() == 4);
    assert_ne!(events[0]["payload"]["source"], events[3]["payload"]["source"]);
    assert_eq!(events[0]["dedup_key"], events[3]["dedup_key"]);
}

#[test]
fn a_dead_voter_has_an_alert_until_it_returns() {
    let mut shop = Shop::open(&["eu"; 3], "[alerts]\nvoter_down_ms = 1000\n");
    let leader = shop.cluster.leader(0);
    let dead = (leader + 1) % 3;
    let subject = format!("node/{}", shop.cluster.nodes[dead].id);
    let fires = |list: &Json| {
        let mut alerts = list["alerts"].as_array().into_iter().flatten();
        alerts.any(|alert| alert["name"] == "voter_down" && alert["subject"] == subject)
    };
    shop.cluster.signal(dead, "-KILL");
    shop.wait(leader, "/v1/alerts", fires);
    shop.wait(leader, "/v1/alerts", |list| {
        let alerts = list["alerts"].as_array().into_iter().flatten();
        let pages = alerts.filter(|alert| alert["page"] == true);
        pages.map(|alert| alert["name"].as_str()).eq([Some("voter_down")])
    });
    shop.cluster.restart(dead);
    shop.wait(leader, "/v1/alerts", |list| list["alerts"].is_array() && !fires(list));
}

#[test]
fn full_disks_on_all_nodes_page_once_and_the_page_ends() {
    let receiver = Remote::start(&[]);
    let settings = format!(
        "[alerts]\nallow_hosts = ['127.0.0.1']\nallow_networks = ['127.0.0.1/32']\n\
         timeout_ms = 20000\n[[alerts.targets]]\nname = 't'\nurl = 'http://{}/'\n\
         secret = '{NEW_SECRET}'\npage_only = true\n",
        receiver.address
    );
    let mut layout = Layout::near(&[Place::voter("eu", "a"); 3]);
    layout.setup.sections = settings.leak();

    let cluster = Regions::start(layout);
    for id in cluster.ids() {
        cluster.stop(id);
        cluster.spawn_limited(id, 1 << 30).unwrap();
        cluster.runtime.block_on(cluster.wait_ready(id)).unwrap();
    }

    for id in cluster.ids() {
        cluster.change_limit(id, 1).unwrap();
    }
    let change = json!({ "kind": "setting", "name": "s", "op": "put", "body": {} });
    let request = json!({ "request_id": "full", "why": "a test", "changes": [change] });
    assert_ne!(cluster.post(1, "/v1/changes", &request).status, 200);

    let page = receiver.wait_for(1)[0].json();
    assert_eq!(page["data"]["name"], "node_out_of_service");

    let has_paged = |id: &u64| cluster.metric(*id, "verdict_alerts_own_page") > 0.0;
    eventually(|| (1..=3).filter(has_paged).count(), |count| *count == 1);

    for id in cluster.ids() {
        cluster.lift_limit(id).unwrap();
    }
    let end = receiver.wait_for(2)[1].json();
    assert_eq!(end["type"], "alert.resolved");
    assert_eq!(end["data"]["subject"], page["data"]["subject"]);

    for id in cluster.ids() {
        eventually(|| cluster.dir(id).join("data/open-page").exists(), |exists| !exists);
    }
}
