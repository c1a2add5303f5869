//! The duties and topics of all features. The tables are the list of cases, so a new row is covered.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use verdict_actors::Handle;
use verdict_cluster::registry::Registry;
use verdict_cluster::{Agent, Cluster, test_node};
use verdict_supervision::supervisor::NodeState;

pub(super) async fn start_node(folder: &Path) -> (Cluster, Handle, Registry) {
    let (cluster, runtime) = test_node::start_node(folder).await.unwrap();
    let features = super::open(&cluster, None, &test_node::settings(folder)).await.unwrap();
    let registry = super::registry(&cluster, &features);
    (cluster, runtime, registry)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_in_any_duty_is_counted_and_restarts_this_duty_alone() {
    let recorder =
        metrics_exporter_prometheus::PrometheusBuilder::new().install_recorder().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let (cluster, runtime, registry) = start_node(folder.path()).await;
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
    runtime.supervise(registry.branch(&agent)).await.unwrap();
    let names = registry.duty_names();
    assert_eq!(BTreeSet::from_iter(names).len(), names.len(), "names of duties are unique");
    let all_again = async {
        while runs.lock().values().filter(|run| **run > 1).count() < names.len() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(60), all_again).await;
    assert!(waited.is_ok(), "not every duty runs again: {:?}", runs.lock());

    let tree = runtime.tree();
    let branch = tree.children.iter().find(|child| child.name == "cluster").unwrap();
    assert_eq!((branch.restarts, branch.children.len()), (0, names.len()));
    let details = runtime.health().readiness().details;
    for (duty, name) in branch.children.iter().zip(names) {
        let found = (&*duty.name, duty.restarts, duty.last_panic.as_deref(), duty.state);
        assert_eq!(found, (*name, 1, Some("deliberate"), NodeState::Running));
        let health = duty.duty.as_ref().unwrap();
        assert!(health.last_error.is_some(), "the runner has no error of {name}");
        let labels = format!("supervisor=\"cluster\",child=\"{name}\"");
        let samples = recorder.render();
        assert!(samples.contains(&format!("verdict_restarts_total{{{labels}}} 1\n")), "{samples}");
        let path = format!("cluster/{name} ");
        assert!(details.iter().any(|detail| detail.starts_with(&path)), "{details:?}");
    }
    assert!(runtime.health().readiness().ready, "the node serves nevertheless");
    leave.cancel();
    assert!(runtime.drain(Duration::from_secs(20)).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_have_unique_names() {
    let folder = tempfile::tempdir().unwrap();
    let (_, runtime, registry) = start_node(folder.path()).await;
    let topics = registry.topics();
    let rows: BTreeSet<_> = topics.iter().map(|row| row.info.name).collect();
    assert_eq!(rows.len(), topics.len());
    assert!(runtime.drain(Duration::from_secs(20)).await);
}
