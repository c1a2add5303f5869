//! Reads, writes and leadership over distance. The nodes have the timeouts of one site, so they must
//! measure the distance themselves.

use serde_json::json;
use verdict_harness::distance::Distance;
use verdict_harness::http::ApiRequest;
use verdict_harness::links::Mode;

use super::support::{Layout, Place, Regions};
use crate::process::eventually;

const PLACES: [Place; 4] = [
    Place::voter("eu", "a"),
    Place::voter("us", "a"),
    Place::learner("ap", "a"),
    Place::learner("eu", "b"),
];

fn findings(cluster: &Regions) -> String {
    cluster.run(1, &["--json", "admin", "--key=operator.key", "status"])
}

/// Writes the policy at a node, and returns the revision.
fn prefer_europe(cluster: &Regions, id: u64, remove_dead_after_s: u64) -> u64 {
    let policy =
        json!({ "preferred_leader_region": "eu", "remove_dead_after_s": remove_dead_after_s });
    let put = || cluster.put(id, "member", "cluster", &policy);
    let (status, body) = eventually(
        || Some(put()).map(|it| (it.status, it.body)),
        |response| response.as_ref().is_some_and(|(status, _)| *status < 500),
    )
    .unwrap();
    assert_eq!(status, 200, "{body}");
    body["revision"].as_u64().unwrap()
}

/// Returns the value that a node serves at a minimum revision, or the status of its refusal.
fn read_at_least(cluster: &Regions, id: u64, revision: u64) -> Result<u64, u16> {
    let response =
        cluster.send(id, ApiRequest::get("/v1/objects/member/cluster").at_least(revision));
    if response.status != 200 {
        assert_eq!(response.body["code"], "VD0809");
        return Err(response.status);
    }
    assert!(response.revision >= Some(revision));
    Ok(response.body["body"]["remove_dead_after_s"].as_u64().unwrap())
}

#[test]
#[ignore = "long: many nodes behind slow links"]
fn leadership_and_reads_follow_the_links() {
    let layout = Layout::near(&PLACES).with("VERDICT_CLUSTER_STALE_AFTER_MS", "1500");
    let cluster = Regions::start(layout.clone());
    assert!(findings(&cluster).contains("voters_in_two_regions"));
    cluster.runtime.block_on(cluster.change_member(3, "promote")).unwrap();
    eventually(|| findings(&cluster), |status| !status.contains("voters_in_two_regions"));

    let pairs = (1..=4).flat_map(|one| (1..=4).map(move |other| (one, other)));
    let distant: Vec<(u64, u64)> =
        pairs.filter(|(one, other)| !layout.is_near(*one, *other)).collect();
    distant.iter().for_each(|pair| cluster.links.set_distance(*pair, Distance::REGIONS));
    for id in 1..=3 {
        eventually(|| cluster.metric(id, "verdict_raft_lease_seconds"), |lease| *lease > 0.85);
    }
    let revision = prefer_europe(&cluster, 1, 1_000);
    for id in [3, 2, 4] {
        let read = eventually(|| read_at_least(&cluster, id, revision), Result::is_ok);
        assert_eq!(read, Ok(1_000));
    }
    eventually(|| cluster.wait_leader(), |leader| *leader == 1);

    // The leader leaves although its region is preferred, and returns when its links have recovered.
    let slow_down = |ms| {
        for pair in distant.iter().filter(|(one, other)| *one == 1 || *other == 1) {
            cluster.links.set(*pair, Mode::Delay { ms, jitter_ms: 0 });
        }
    };
    // The timeouts must follow the links. After a single large step, an election could come first.
    slow_down(80);
    for id in 1..=3 {
        eventually(|| cluster.metric(id, "verdict_raft_lease_seconds"), |lease| *lease > 2.0);
    }
    slow_down(220);
    let transfers = || cluster.metric(1, "verdict_raft_transfers_total{reason=\"slow_links\"}");
    eventually(
        || (transfers(), cluster.wait_leader()),
        |(count, leader)| *count > 0.0 && *leader != 1,
    );
    cluster.links.heal();
    eventually(|| cluster.wait_leader(), |leader| *leader == 1);

    // The learner still reaches the old leader. It must not take that for contact with the cluster.
    cluster.cut_off(&cluster.ids_in("eu"));
    let revision = prefer_europe(&cluster, 2, 2_000);
    for id in [1, 4] {
        eventually(|| cluster.get(id, "/v1/status").stale, |is_stale| *is_stale);
    }
    assert_eq!(read_at_least(&cluster, 4, revision), Err(412));
    cluster.links.heal();
    assert_eq!(eventually(|| read_at_least(&cluster, 4, revision), Result::is_ok), Ok(2_000));
    eventually(|| cluster.get(4, "/v1/status").stale, |is_stale| !is_stale);
}
