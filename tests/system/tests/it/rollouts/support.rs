//! The flow `checkout` of `docs/examples/rollback`, and the requests that tests of rollouts share.

use std::ffi::OsStr;
use std::ops::Range;

use serde_json::{Value as Json, json};
use verdict_harness::story::payments::{EXAMPLE, Payment, push_arguments};

use crate::cluster::harness::Cluster;
use crate::experiments::support::report;

/// Runs a command that must succeed against the first node, and returns its JSON.
pub fn run(cluster: &Cluster, arguments: &[impl AsRef<OsStr>]) -> Json {
    let address = cluster.nodes[0].http.trim_start_matches("http://");
    let mut command = cluster.program.command();
    command.env("VERDICT_URL", format!("http://{address}")).env("VERDICT_API_KEY", &cluster.key);
    let output = command.arg("--json").args(arguments).output().expect("the command runs");
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

/// Puts the flow `checkout`, the label `fraud`, the alias `risk` with its model `champion`, and
/// [challengers](push_arguments). Returns the revision.
pub fn install(cluster: &Cluster, challengers: &[&str]) -> u64 {
    for model in ["champion"].iter().chain(challengers) {
        run(cluster, &push_arguments(model));
    }
    let applied = run(cluster, &["apply", &format!("{EXAMPLE}/catalogue")]);
    applied["revision"].as_u64().expect("a revision")
}

/// Decides numbered payments in one batch, and returns the decisions.
pub fn pay(cluster: &Cluster, node: usize, numbers: Range<u64>, revision: u64) -> Vec<Json> {
    let items: Vec<Json> = numbers.map(|number| Payment::numbered(number).request()).collect();
    let body = json!({ "items": items });
    let response = cluster.post(node, "/v1/decisions/checkout:batch", &body, revision);
    let response = response.expect("a response");
    assert_eq!(response.status, 200, "{}", response.body);
    response.body["items"].as_array().expect("decisions").clone()
}

/// Reports the true labels of the decisions that [`pay`] returned for these numbers.
pub fn label(cluster: &Cluster, node: usize, numbers: Range<u64>, decisions: &[Json]) {
    let review = |(number, decision)| Payment::numbered(number).review(decision);
    let response = report(cluster, node, &numbers.zip(decisions).map(review).collect::<Vec<_>>());
    assert_eq!(response.status, 200, "{}", response.body);
}
