//! A dummy topic that shows what a new one needs.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::*;
use crate::registry::Tables;
use crate::test_node::start_node;
use crate::topic::{Topic, TopicRow, row};

const TOPICS: &[TopicRow<Cluster>] = &[row::<DummyRequest>()];

#[derive(Serialize, Deserialize)]
enum DummyRequest {
    Echo(String),
}

impl Topic for DummyRequest {
    type Feature = Cluster;
    const NAME: &'static str = "dummy";
    type Response = String;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, _: Incoming<'_>) -> Result<String, ClusterError> {
        let Self::Echo(text) = self;
        Ok(text)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_topic_is_served_to_members_only() {
    let folder = tempfile::tempdir().unwrap();
    let (cluster, runtime) = start_node(folder.path()).await.unwrap();
    let tables = Tables { duties: &[], topics: TOPICS };
    let registry = Registry::new(cluster.clone()).with(cluster.clone(), tables);
    let service =
        ClusterService::new(cluster.clone(), registry, runtime.clone(), TaskTracker::new());
    let ask = async |from, bytes: &[u8]| {
        let response = service.handle_request(from, bytes).await;
        wire::decode_response::<String>(&response).map_err(|error| error.code)
    };
    let (member, request) = (cluster.node_id(), DummyRequest::Echo(text()));
    let bytes = wire::encode_request("dummy", &request).unwrap();
    assert_eq!(ask(member, &bytes).await, Ok(text()));
    for length in 0..bytes.len() {
        assert_eq!(ask(member, &bytes[..length]).await, Err(Code::PeerMessageInvalid));
    }
    assert_eq!(ask(member + 1, &bytes).await, Err(Code::MembershipRefused));
    assert!(runtime.drain(Duration::from_secs(20)).await);
}

fn text() -> String {
    "a".to_owned()
}
