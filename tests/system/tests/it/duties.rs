//! The health of duties, as an operator sees it.

use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use verdict_test_support::{TIMEOUT, until_blocking};

use crate::admin::Operator;
use crate::cluster::harness::{Cluster, Program};
use crate::process::{KEY, Node};

/// Returns the subjects of the alerts with a name.
fn subjects(alerts: &Json, name: &str) -> Vec<String> {
    let named = alerts.as_array().unwrap().iter().filter(|alert| alert["name"] == name);
    named.map(|alert| alert["subject"].as_str().unwrap().to_owned()).collect()
}

/// Returns the subjects of an alert, once it fires. The product itself waits for a minute.
fn wait_for_alert(cluster: &Cluster, node: usize, name: &str) -> Vec<String> {
    let deadline = Instant::now() + 3 * TIMEOUT;
    loop {
        let response = cluster.get(node, "/v1/alerts", 0).unwrap().body;
        let subjects = subjects(&response["alerts"], name);
        if !subjects.is_empty() {
            return subjects;
        }

        assert!(Instant::now() < deadline, "{name} does not fire: {response}");
        std::thread::sleep(Duration::from_millis(500));
    }
}

fn run(words: &[&str]) -> String {
    let output = Program::current().command().args(words).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

fn show_actors(operator: &Operator, node: usize) -> String {
    let key = operator.key.to_str().unwrap();
    run(&["admin", "actors", "--node", &operator.admin_address(node), "--key", key])
}

/// Returns the last error of a duty, once it has one.
fn wait_for_error(cluster: &Cluster, node: usize, duty: &str) -> String {
    let read = || {
        let tree = cluster.get(node, "/v1/admin/actors", 0)?.body;
        let branches = tree["children"].as_array()?.iter();
        let mut actors = branches.filter_map(|branch| branch["children"].as_array()).flatten();
        let actor = actors.find(|actor| actor["name"] == duty)?;

        Some(actor["duty"]["last_error"]["detail"].as_str()?.to_owned())
    };

    until_blocking("an error of the duty", || read().is_some());
    read().unwrap()
}

/// Returns the setting with which a new node replaces a member.
fn join_in_place_of(cluster: &Cluster, asked: usize, node_id: u64) -> String {
    let path = format!("/v1/admin/members/{node_id}:replace");
    let response = cluster.post(asked, &path, &Json::Null, 0).unwrap();

    format!("join = {}", response.body["token"])
}

#[test]
fn a_replacement_that_never_starts_harms_nobody_and_can_be_replaced() {
    let cluster = Cluster::up(3, &["--empty"]);
    let leader = cluster.leader(0);
    let old = &cluster.nodes[(leader + 1) % 3];

    // The new node joins, and then cannot open its log.
    let new = cluster.configure(4, &join_in_place_of(&cluster, leader, old.id));
    std::fs::create_dir_all(new.dir.join("data")).unwrap();
    std::fs::write(new.dir.join("data/raft"), "").unwrap();
    new.spawn(cluster.program.command()).unwrap();

    let error = wait_for_error(&cluster, leader, "replacements");
    assert!(error.contains("does not respond: start it"), "{error}");
    assert!(!old.log().contains("this node leaves the service"));

    let next = cluster.configure(5, &join_in_place_of(&cluster, leader, new.id));
    next.spawn(cluster.program.command()).unwrap();

    until_blocking("three voters without the old member", || {
        let response = cluster.get(leader, "/v1/admin/members", 0).unwrap().body;
        let peers = response["peers"].as_array().unwrap();
        let mut members = peers.iter().map(|peer| &peer["member"]);

        peers.len() == 3
            && members.all(|member| member["voter"] == true && member["node_id"] != old.id)
    });
}

#[test]
#[ignore = "long: the compaction must fail for a minute"]
fn a_journal_that_cannot_be_compacted_raises_an_alert() {
    let variables = [("VERDICT_JOURNAL_SEGMENT_SECONDS", "1")];
    let cluster = Cluster::up_in(Program::current(), 1, &[], &variables);
    let node = &cluster.nodes[0];

    // A compaction rewrites an earlier format through this name.
    std::fs::write(node.dir.join("data/journal/format"), "verdict journal 1\n").unwrap();
    std::fs::create_dir(node.dir.join("data/journal/format.tmp")).unwrap();
    let input = json!({ "amount": 12, "currency": "EUR", "account_id": "a", "card_id": "c" });
    cluster.post(0, "/v1/decisions/payment", &json!({ "input": input }), 1).unwrap();

    assert!(wait_for_error(&cluster, 0, "compaction").contains("journal/format"));
    assert_eq!(wait_for_alert(&cluster, 0, "duty_failing"), ["node/1/compaction"]);
    assert_eq!(node.log().matches("cannot be compacted or removed yet").count(), 1);
}

#[test]
fn a_failing_duty_raises_one_alert_and_a_lost_leader_raises_none() {
    let operator = Operator::new(3);
    let cluster = &operator.cluster;
    let leader = cluster.leader(0);
    let place = (leader + 1) % 3;
    let node = &cluster.nodes[place];
    let alerts = || cluster.get(place, "/v1/alerts", 0).unwrap().body;
    cluster.nodes[leader].kill();

    // A file in place of the folder makes writes fail, also for root.
    let audit = node.dir.join("data/audit");
    let aside = node.dir.join("audit-aside");
    until_blocking("the audit's folder", || audit.is_dir());
    until_blocking("the audit's first success", || {
        let actors = show_actors(&operator, place);
        actors.contains(" audit running  last success")
    });
    std::fs::rename(&audit, &aside).unwrap();
    std::fs::write(&audit, "").unwrap();
    cluster.set_flag(place, "after-the-damage", "a");

    wait_for_alert(cluster, place, "voter_down");
    let expected = [format!("node/{}/audit", node.id)];
    assert_eq!(wait_for_alert(cluster, place, "duty_failing"), expected);
    let doctor = run(&["doctor", "--json", "--url", &node.http, "--api-key", &cluster.key]);
    assert!(doctor.contains("; it last succeeded at"), "{doctor}");
    let actors = show_actors(&operator, place);
    assert!(actors.contains(" audit running  failing"), "{actors}");

    std::fs::remove_file(&audit).unwrap();
    std::fs::rename(&aside, &audit).unwrap();
    until_blocking("the recovery", || subjects(&alerts()["alerts"], "duty_failing").is_empty());

    assert_eq!(subjects(&alerts()["resolved"], "duty_failing"), expected);
    assert_eq!(node.log().matches("a duty keeps failing").count(), 1);
}

#[test]
#[ignore = "long: monitoring saves every 30 seconds, and must fail for a minute"]
fn monitoring_that_cannot_save_raises_an_alert() {
    let cluster = Cluster::up(1, &[]);
    let folder = cluster.nodes[0].dir.join("data/monitoring");
    std::fs::remove_dir_all(&folder).unwrap();
    std::fs::write(&folder, "").unwrap();

    assert_eq!(wait_for_alert(&cluster, 0, "duty_failing"), ["node/1/monitor"]);
}

#[test]
fn metrics_and_doctor_show_the_processor_time_of_duties() {
    let node = Node::start(&[]);
    let doctor = ["doctor", "--url", &node.address, "--api-key", KEY];

    for duty in ["status_metrics", "publisher", "journal_index"] {
        let series = format!("verdict_duty_cpu_seconds_total{{duty=\"{duty}\"}} ");
        until_blocking(duty, || node.get("/metrics").text.contains(&series));
        until_blocking(duty, || {
            node.get("/v1/status").json()["runtime"]["duty_cpu_seconds"][duty].as_f64() > Some(0.0)
        });
    }

    let json = run(&[&doctor[..], &["--json"]].concat());
    let report: Json = serde_json::from_str(&json).unwrap();
    assert!(report["duty_cpu_seconds"]["status_metrics"].as_f64().unwrap() > 0.0, "{report}");
    assert!(run(&doctor).contains("duties have used"));
}
