//! The freeze of an unattended upgrade. `scripts/verify-upgrade` upgrades nodes of the last release.

use crate::admin::Operator;
use crate::cluster::harness::Cluster;
use crate::process::eventually;

const BEGIN: &[&str] = &["freeze", "--all", "--for-upgrade"];
const FINISH: &[&str] = &["freeze", "--release", "--for-upgrade", "--wait-s", "60"];
const INCIDENT: &[&str] = &["freeze", "--all", "--why", "incident 7"];

#[test]
fn an_upgrade_releases_only_its_own_freeze_and_waits_for_every_member() {
    let cluster = Cluster::up(2, &["--empty"]);
    let key = cluster.folder.path().join("cluster/operator.key");
    let mut operator = Operator { cluster, key };

    apply(&operator, BEGIN);
    operator.cluster.signal(1, "-TERM");
    let early = operator.run_with(&operator.key, &["freeze", "--release", "--for-upgrade"]);
    assert_eq!(early.code, Some(3), "{}{}", early.stdout, early.stderr);
    assert!(early.stdout.contains("node 2 is not upgraded yet"), "{}", early.stdout);

    operator.cluster.restart(1);
    wait_for_reason(&operator, Some("unattended upgrade"));
    apply(&operator, FINISH);
    wait_for_reason(&operator, None);

    // A person's freeze comes during one upgrade, and is there before the next.
    apply(&operator, BEGIN);
    apply(&operator, INCIDENT);
    wait_for_reason(&operator, Some("incident 7"));
    for words in [FINISH, BEGIN, FINISH] {
        assert_eq!(operator.run(words)["unchanged"], true);
    }
    wait_for_reason(&operator, Some("incident 7"));
}

fn apply(operator: &Operator, words: &[&str]) {
    let applied = operator.run(words);
    assert_eq!(applied["applied"][0]["name"], "freeze", "{applied}");
}

/// Waits until both nodes have a freeze with this reason, or none.
fn wait_for_reason(operator: &Operator, expected: Option<&str>) {
    for node in 0..2 {
        let read = || operator.cluster.get(node, "/v1/objects/automation/freeze", 0).unwrap().body;
        eventually(read, |object| object["body"]["reason"].as_str() == expected);
    }
}
