//! The flow `checkout` with a trained champion, and payments whose labels drift.

use std::ops::Range;

use serde_json::Value as Json;
pub use verdict_harness::story::payments::{DRIFTED, USUAL};
use verdict_harness::story::payments::{EXAMPLE, Payment, World, champion_commands};

use crate::cluster::harness::Cluster;
use crate::experiments::support::report;
use crate::rollouts::support::{pay, run};

/// Puts the flow `checkout`, the label `fraud`, and the alias `risk` with its model `champion`: a
/// network that has learnt the world [`USUAL`]. Returns the revision.
pub fn install(cluster: &Cluster, network: &str) -> u64 {
    for command in champion_commands(cluster.folder.path(), network).expect("a file") {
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
