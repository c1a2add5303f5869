//! The flow `checkout` with a trained champion, and payments whose labels drift.

use std::ops::Range;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use verdict_config::model::sha256_hex;
pub use verdict_harness::story::payments::DRIFTED;
use verdict_harness::story::payments::{EXAMPLE, Payment, World, champion_commands};

use crate::cluster::harness::{Cluster, JsonResponse, Program};
use crate::experiments::support::{change, put, report, revision_of, send};
use crate::rollouts::support::{pay, run};

/// The longest wait for a job. Its process gets only idle time, so a test with a job runs alone.
pub const JOB_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts nodes with short intervals and further settings.
pub fn up(nodes: u16, settings: &[(&str, &str)]) -> Cluster {
    let short = [("VERDICT_LEARNING_INTERVAL_MS", "50"), ("VERDICT_ROLLOUTS_INTERVAL_MS", "100")];
    Cluster::up_in(Program::current(), nodes, &["--empty"], &[&short, settings].concat())
}

/// Returns the put of a learning object for `risk`, with some members replaced. Its rollout has one
/// step, which waits for payments.
pub fn learning(members: &Json) -> Json {
    let mut body = json!({ "learning": "risk", "flow": "checkout", "triggers": [],
        "budget": { "jobs_per_day": 20 },
        "rollout": { "watch_for": "1s", "guardrails": [{ "measure": "brier" }],
            "without_guardrails": ["missed_rate", "lost_declines", "decline_rate", "review_rate"],
            "steps": [{ "share": 100, "shadow": true, "samples_min": 200, "duration_min": "1s" }] } });
    body.as_object_mut()
        .expect("an object")
        .extend(members.as_object().expect("an object").clone());
    put("learning", body["learning"].as_str().expect("a name"), &body)
}

/// Sends a request as a new key with these rights.
pub fn send_as(
    cluster: &mut Cluster,
    name: &str,
    mut rights: Json,
    path: &str,
    body: Json,
) -> JsonResponse {
    rights["hash"] = sha256_hex(name.as_bytes()).into();
    let revision = change(cluster, &[put("key", name, &rights)]);
    // The last node forwards the request, if there are several.
    let node = cluster.nodes.len() - 1;
    cluster.get(node, "/v1/status", revision);
    let own = std::mem::replace(&mut cluster.key, name.to_owned());
    let response = send(cluster, node, path, body);
    cluster.key = own;
    response
}

/// Runs `verdict admin` with the operator's key, and returns its JSON.
pub fn admin(cluster: &Cluster, line: &str) -> Json {
    let key = cluster.folder.path().join("cluster/operator.key");
    let words =
        ["admin", "--key", key.to_str().expect("a path")].into_iter().chain(line.split(' '));
    run(cluster, &words.collect::<Vec<_>>())
}

/// Starts a job, and returns its id.
pub fn start(cluster: &Cluster, body: Json) -> String {
    let response = send(cluster, 0, "/v1/learning/jobs", body);
    revision_of(&response);
    response.body["applied"][0]["name"].as_str().expect("an id").to_owned()
}

/// Waits until a job meets a condition, and returns it.
pub fn job_when(
    cluster: &Cluster,
    node: usize,
    id: &str,
    mut holds: impl FnMut(&Json) -> bool,
) -> Json {
    let (began, path) = (Instant::now(), format!("/v1/learning/jobs/{id}"));
    loop {
        let job = cluster.get(node, &path, 0).map_or(Json::Null, |response| response.body);
        if holds(&job) {
            return job;
        }
        assert!(began.elapsed() < JOB_TIMEOUT, "{job}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Waits for the end of a job's work, checks its phase, and returns the job.
pub fn trained(cluster: &Cluster, id: &str, phase: &str) -> Json {
    let works = |phase: &str| phase == "queued" || phase == "running";
    let is_passing = |it: &str| it == "passed" && phase == "rolling_out";
    let job = job_when(cluster, 0, id, |job| {
        job["phase"].as_str().is_some_and(|it| !works(it) && !is_passing(it))
    });
    assert_eq!(job["phase"], phase, "{job}");
    job
}

/// Checks that a request was refused with a code and a text.
#[track_caller]
pub fn assert_refused(response: &JsonResponse, code: &str, text: &str) {
    let body = response.body.to_string();
    assert!(response.status >= 400 && body.contains(code) && body.contains(text), "{body}");
}

/// Puts the flow `checkout`, the label `fraud`, and the alias `risk` with its model `champion`: a
/// network that has learnt the usual world. Returns the revision.
pub fn install(cluster: &Cluster, network: &str) -> u64 {
    for command in
        champion_commands(cluster.folder.path(), &["--network", network]).expect("a file")
    {
        run(cluster, &command);
    }
    let applied = run(cluster, &["apply", &format!("{EXAMPLE}/catalogue")]);
    applied["revision"].as_u64().expect("a revision")
}

/// Decides numbered payments, reports their labels in a world, and returns the decisions.
pub fn feed(
    cluster: &Cluster,
    node: usize,
    numbers: Range<u64>,
    world: &World,
    revision: u64,
) -> Vec<Json> {
    let mut all = Vec::new();
    for first in numbers.clone().step_by(500) {
        let decisions = pay(cluster, node, first..numbers.end.min(first + 500), revision);
        let review = |(number, decision)| Payment::in_world(number, world).review(decision);
        let response =
            report(cluster, node, &(first..).zip(&decisions).map(review).collect::<Vec<_>>());
        assert_eq!(response.status, 200, "{}", response.body);
        all.extend(decisions);
    }
    all
}
