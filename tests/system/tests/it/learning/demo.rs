//! The turns of the loop that `verdict dev --live` shows.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value as Json;
use verdict_config::time::DAY_MS;
use verdict_harness::launcher::Process;

use super::support::JOB_TIMEOUT;
use crate::process::{VERDICT, reserve_addresses, run_alone, write_files};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

fn read_status(folder: &Path, address: &str, model: &str) -> Option<Json> {
    let key = std::fs::read_to_string(folder.join("api-key")).ok()?;
    let request = ureq::get(format!("http://{address}/v1/learning/models/{model}"));
    let mut response = request.header("X-API-Key", key.trim()).call().ok()?;
    serde_json::from_str(&response.body_mut().read_to_string().ok()?).ok()
}

fn wait_for_promotion(folder: &Path, address: &str, model: &str) -> Json {
    let began = Instant::now();
    let mut status = Json::Null;
    while status["jobs"][0]["phase"] != "promoted" {
        assert!(began.elapsed() < JOB_TIMEOUT, "{status}");
        std::thread::sleep(POLL_INTERVAL);
        status = read_status(folder, address, model).unwrap_or_default();
    }
    status
}

#[test]
#[ignore = "long: runs alone"]
fn the_living_demo_promotes_a_model_that_misses_less_fraud_and_a_classifier() {
    run_alone();
    let folder = tempfile::tempdir().unwrap();
    // A short past of the other flow saves time.
    let yesterday = verdict_supervision::clock::now().0 - DAY_MS;
    write_files(folder.path(), &[("generated", &yesterday.to_string())]);

    let [http, peer, admin] = reserve_addresses();
    let mut command = Command::new(VERDICT);
    command.args(["dev", "--live", "--dir"]).arg(folder.path()).stdout(Stdio::null());
    command.arg(format!("--set=http.address={http}"));
    command.arg(format!("--set=cluster.peer_address={peer}"));
    command.arg(format!("--set=admin.address={admin}"));
    let _dev = Process::Child(command.spawn().unwrap());

    let status = wait_for_promotion(folder.path(), &http, "order-risk");
    let comparison = &status["jobs"][0]["report"]["comparison"];
    let missed = |side: &str| comparison[side]["missed"].as_f64().unwrap();
    assert!(missed("challenger") < missed("champion"), "{status}");
    assert_eq!(status["serving"], "order-risk@2");

    let status = wait_for_promotion(folder.path(), &http, "industry");
    assert_eq!(status["serving"], "industry@2");
}
