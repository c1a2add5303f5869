//! The topologies' settings files, the story of `scripts/demo-regions`, and a rolling upgrade.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use verdict_consensus::{CLUSTER_VERSION, REGIONS_SINCE};
use verdict_harness::cluster::{Cluster, POLL_INTERVAL};
use verdict_harness::http::{ApiRequest, RequestError};
use verdict_harness::ports::PortBlock;
use verdict_harness::tally;
use verdict_harness::topology::Topology;
use verdict_test_support::{TIMEOUT, until_blocking};

use super::support::{Layout, Place, Regions};
use crate::process::{VERDICT, eventually};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const OLDER_VERSION: &str = "UNDER_TEST_VERSION";

#[test]
fn the_settings_files_of_each_topology_are_valid_and_describe_it() {
    for topology in Topology::ALL {
        let folder = Path::new(ROOT).join("docs/examples/regions").join(topology.name);
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), topology.places.len());
        for (id, place) in (1..).zip(topology.places) {
            let file = folder.join(format!("node-{id}.toml"));
            let mut command = Command::new(VERDICT);
            let output = command.args(["--json", "check-config", "--config"]).arg(&file).output();
            let output = output.unwrap();
            assert!(output.status.success(), "{}: {output:?}", file.display());
            let settings: Json = serde_json::from_slice(&output.stdout).unwrap();
            let node = &settings["node"];
            assert_eq!(
                json!([node["id"], node["region"], node["zone"], node["learning"]]),
                json!([id, place.region, place.zone, place.may_train()])
            );
            assert_eq!(settings["cluster"]["network"], topology.network());
            let is_learner = std::fs::read_to_string(&file).unwrap().contains("token --learner");
            assert_eq!(is_learner, !place.is_voter, "{}", file.display());
        }
    }
}

#[test]
#[ignore = "long: many nodes behind slow links"]
fn the_story_of_one_card_in_three_regions_holds() {
    let ports = PortBlock::claim().unwrap();
    let output = Command::new(Path::new(ROOT).join("scripts/demo-regions"))
        .args(["--verdict", VERDICT, "--base-port", &ports.first().to_string()])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains("Every part held"), "{text}");
}

/// A client that sends each request to the next node, and retries as the API's pages advise.
#[derive(Default)]
struct Client {
    acknowledged: AtomicU64,
    /// Attempts that a node may have executed without a response.
    unknown: AtomicU64,
    is_stopped: AtomicBool,
}

impl Client {
    async fn run(&self, cluster: &Cluster, path: &str, body_of: fn(u64) -> Json) {
        let mut nodes = cluster.ids().into_iter().cycle();
        while !self.is_stopped.load(Ordering::SeqCst) {
            let (body, begun) = (body_of(self.acknowledged.load(Ordering::SeqCst)), Instant::now());
            loop {
                let sent = cluster.ask(nodes.next().unwrap(), ApiRequest::post(path, &body)).await;
                match &sent {
                    Ok(response) if response.status == 200 => break,
                    Ok(response) => assert_eq!(response.status, 503, "{}", response.body),
                    Err(RequestError::NotSent(_)) => {}
                    Err(RequestError::Unknown(_)) => {
                        self.unknown.fetch_add(1, Ordering::SeqCst);
                    }
                }
                assert!(begun.elapsed() < TIMEOUT, "{body} fails at every node: {sent:?}");
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            self.acknowledged.fetch_add(1, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    fn wait_for_more(&self, count: u64) {
        let goal = self.acknowledged.load(Ordering::SeqCst) + count;
        until_blocking("more requests", || self.acknowledged.load(Ordering::SeqCst) >= goal);
    }
}

/// Stops clients when it is dropped, so that a failed test ends.
struct StopOnDrop<'a>([&'a Client; 2]);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.iter().for_each(|client| client.is_stopped.store(true, Ordering::SeqCst));
    }
}

fn payment(number: u64) -> Json {
    json!({ "request_id": format!("pay-{number}"), "input": { "card": "one", "amount": number } })
}

fn change(number: u64) -> Json {
    let change = json!({ "kind": "setting", "name": "s", "op": "put", "body": { "n": number } });
    json!({ "request_id": format!("change-{number}"), "why": "a test", "changes": [change] })
}

/// Starts two regions of the older program. `scripts/verify-upgrade` names a real one.
fn start_older() -> Regions {
    let places = [Place::voter("eu", "a"), Place::voter("eu", "b"), Place::voter("us", "a")];
    let older = std::env::var_os("UPGRADE_FROM_PROGRAM").map_or(VERDICT.into(), PathBuf::from);
    let layout = Layout::distant(&places).with(OLDER_VERSION, &(REGIONS_SINCE - 1).to_string());
    let cluster = Regions::start_program(&older, layout);
    let body = json!({ "request_id": "flow", "why": "a test", "changes": tally::changes(false) });
    let changed = cluster.post(1, "/v1/changes", &body);
    cluster.wait_served(changed.body["revision"].as_u64().unwrap());
    cluster
}

#[test]
#[ignore = "long: many nodes behind slow links"]
fn a_rolling_upgrade_of_two_regions_fails_no_request_and_loses_no_count() {
    let cluster = start_older();
    let version = |id| cluster.get(id, "/v1/status").body["cluster"]["version"].as_u64().unwrap();
    // Only a real older program may have the version of this one.
    let is_real = std::env::var_os("UPGRADE_FROM_PROGRAM").is_some();
    assert!(is_real || version(1) < u64::from(CLUSTER_VERSION));
    let (payer, writer, path) = (Client::default(), Client::default(), tally::path(false));
    std::thread::scope(|scope| {
        let _stop = StopOnDrop([&payer, &writer]);
        scope.spawn(|| cluster.runtime.block_on(payer.run(&cluster, &path, payment)));
        scope.spawn(|| cluster.runtime.block_on(writer.run(&cluster, "/v1/changes", change)));
        cluster.set_program(VERDICT.as_ref());
        cluster.set_variable(OLDER_VERSION, None);
        payer.wait_for_more(20);
        for id in [3, 2, 1] {
            cluster.stop(id);
            cluster.start_again(id);
            payer.wait_for_more(20);
            writer.wait_for_more(2);
        }
        for id in cluster.ids() {
            eventually(|| version(id), |found| *found == u64::from(CLUSTER_VERSION));
        }
        payer.wait_for_more(50);
        writer.wait_for_more(2);
    });

    // Below the new version, a retry at another node counts again.
    let (count, unknown) = (payer.acknowledged.into_inner(), payer.unknown.into_inner());
    for id in cluster.ids() {
        eventually(
            || (count, unknown, cluster.decide(id, tally::flow(false), &tally::probe("one"))),
            |(.., decision)| {
                let counted = tally::value(decision, "window_count").unwrap();
                (count..=count + unknown).contains(&counted) && decision["degraded"] == json!([])
            },
        );
    }
}
