//! Failures of duties. The table is the list of cases, so a new duty is covered by its row.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use verdict_supervision::supervisor::NodeState;

use super::DUTIES;
use crate::duty::Agent;
use crate::test_node::start_node;

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_in_any_duty_is_counted_and_restarts_this_duty_alone() {
    let recorder =
        metrics_exporter_prometheus::PrometheusBuilder::new().install_recorder().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let (cluster, runtime) = start_node(folder.path()).await;
    let (runs, leave) = (Arc::new(Mutex::new(BTreeMap::new())), CancellationToken::new());
    let counted = Arc::clone(&runs);
    let fail_first_run = move |name: &'static str| {
        let run = {
            let mut runs = counted.lock();
            let run: &mut u32 = runs.entry(name).or_default();
            *run += 1;
            *run
        };
        assert!(run > 1, "deliberate");
    };
    let agent = Agent::new(cluster, runtime.clone(), leave.clone());
    let agent = Agent { before_run: Arc::new(fail_first_run), ..agent };
    runtime.supervise(agent.branch()).await.unwrap();
    let all_again = async {
        while runs.lock().values().filter(|run| **run > 1).count() < DUTIES.len() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(60), all_again).await;
    assert!(waited.is_ok(), "not every duty runs again: {:?}", runs.lock());

    let tree = runtime.tree();
    let branch = tree.children.iter().find(|child| child.name == "cluster").unwrap();
    assert_eq!((branch.restarts, branch.children.len()), (0, DUTIES.len()));
    let details = runtime.health().readiness().details;
    for (duty, row) in branch.children.iter().zip(DUTIES) {
        let found = (&*duty.name, duty.restarts, duty.last_panic.as_deref(), duty.state);
        assert_eq!(found, (row.name, 1, Some("deliberate"), NodeState::Running));
        let labels = format!("supervisor=\"cluster\",child=\"{}\"", row.name);
        let samples = recorder.render();
        assert!(samples.contains(&format!("verdict_restarts_total{{{labels}}} 1\n")), "{samples}");
        let path = format!("cluster/{} ", row.name);
        assert!(details.iter().any(|detail| detail.starts_with(&path)), "{details:?}");
    }
    assert!(runtime.health().readiness().ready, "the node serves nevertheless");
    leave.cancel();
    assert!(runtime.drain(Duration::from_secs(20)).await);
}

#[test]
fn names_of_duties_are_unique() {
    let names: std::collections::BTreeSet<&str> = DUTIES.iter().map(|duty| duty.name).collect();
    assert_eq!(names.len(), DUTIES.len());
}
