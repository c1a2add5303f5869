//! Tests of clusters whose nodes start one by one on the state of an older version.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::Membership;
use verdict_config::{ObjectKind, TimestampMs};

use crate::catalogue::Catalogue;
use crate::command::{Author, Change, ChangeSet, Command, Propose};
use crate::log::Log;
use crate::members::{NodeAttributes, NodeId};
use crate::migrations::entries::CLUSTER_VERSION;
use crate::raft::replicated_state::ReplicatedState;
use crate::raft::types::StoredMembership;
use crate::raft::{
    FolderIdentity, FolderStart, InProcessNetwork, RaftLog, RaftLogOptions, create_raft_folder,
    snapshot_file,
};
use crate::validate::NoValidation;

const NOW: TimestampMs = TimestampMs(1_000_000);
const OLDER_VERSION: u16 = 2;

fn list(name: &str) -> Change {
    Change::put(ObjectKind::List, name, r#"{"entries":[]}"#)
}

/// Returns the state of an older cluster with a held version, after `lists` further changes.
fn older_state(voters: NodeId, learner: NodeId, lists: u64) -> ReplicatedState {
    let hold = Change::put(ObjectKind::Member, "version", r#"{"version":2}"#);
    let changes = (0..lists).map(|number| list(&format!("list{number}")));
    let mut catalogue = Catalogue::default().at_version(OLDER_VERSION);
    for (index, change) in (1..).zip([hold].into_iter().chain(changes)) {
        let change_set = ChangeSet::new(format!("r{index}"), "w", vec![change]);
        let command = Command::Propose(Propose { change_set, author: Author::named("a"), at: NOW });
        catalogue = crate::apply(&catalogue, &command, index, &NoValidation).unwrap().catalogue;
    }

    let nodes: BTreeMap<_, _> = (1..=learner).map(|id| (id, NodeAttributes::default())).collect();
    let members = Membership::new(vec![BTreeSet::from_iter(1..=voters)], nodes);
    let mut state = ReplicatedState::empty(Catalogue::default());
    state.last_applied = Some(openraft::testing::log_id(0, 1, catalogue.revision()));
    state.members = StoredMembership::new(Some(openraft::testing::log_id(0, 1, 0)), members);
    state.catalogue = Arc::new(catalogue);
    state.cluster.cluster_id = "test".to_owned();
    state.cluster.next_node_id = learner + 1;
    state
}

fn start(
    root: &Path,
    network: &InProcessNetwork,
    node_id: NodeId,
    state: &ReplicatedState,
) -> RaftLog {
    let folder = root.join(node_id.to_string());
    let identity = FolderIdentity { cluster_id: "test".to_owned(), node_id };
    create_raft_folder(&folder, &identity, FolderStart::Join).unwrap();
    let bytes = snapshot_file::encode(state).unwrap();
    snapshot_file::write(&folder.join("snapshots"), state.catalogue.revision(), &bytes).unwrap();

    let options = RaftLogOptions::new(|| NOW);
    let (log, _) = RaftLog::open(&folder, None, options, network.transport(node_id)).unwrap();
    network.join(node_id, log.peer_handler());
    log
}

async fn check_upgrade(voters: NodeId) {
    let root = tempfile::tempdir().unwrap();
    let network = InProcessNetwork::new();
    let learner = voters + 1;
    let majority = voters / 2 + 1;
    let current = older_state(voters, learner, 2);
    let lagging = older_state(voters, learner, 0);

    let mut logs = Vec::new();
    for node_id in 1..majority {
        let log = start(root.path(), &network, node_id, &current);
        assert!(log.catalogue().find(ObjectKind::Member, "version").is_none());
        assert_eq!(
            (log.catalogue().revision(), log.cluster().unwrap().version),
            (3, OLDER_VERSION)
        );
        logs.push(log);
    }

    // The majority migrates without the others, and before it accepts a change.
    logs.push(start(root.path(), &network, majority, &current));
    let change_set = ChangeSet::new("after", "w", vec![list("after")]);
    let proposing = async {
        loop {
            match logs[0].propose(change_set.clone(), Author::named("a")).await {
                Ok(applied) => return applied.revision,
                Err(_) => tokio::task::yield_now().await,
            }
        }
    };
    assert_eq!(tokio::time::timeout(Duration::from_secs(60), proposing).await, Ok(5));

    logs.extend((majority + 1..=learner).map(|id| start(root.path(), &network, id, &lagging)));
    for log in &logs {
        let mut catalogues = log.watch();
        let caught_up = catalogues.wait_for(|catalogue| catalogue.revision() == 5);
        tokio::time::timeout(Duration::from_secs(60), caught_up).await.unwrap().unwrap();

        assert_eq!(log.cluster().unwrap().version, CLUSTER_VERSION);
        assert_eq!(log.catalogue().state_hash(), logs[0].catalogue().state_hash());
        assert!(log.unit_key().is_some() && log.unit_key() == logs[0].unit_key());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_of_any_size_migrates_and_lagging_members_follow() {
    tokio::join!(check_upgrade(1), check_upgrade(2), check_upgrade(3), check_upgrade(5));
}
