//! A node inside the process, for tests.

use std::sync::Arc;

use verdict_actors::{Handle, Runtime, RuntimeOptions};
use verdict_blobs::BlobStore;
use verdict_config::settings::Settings;
use verdict_consensus::Log;

use crate::keys::KeyRing;
use crate::{Cluster, start};

/// Starts a single node with its supervision tree.
pub(crate) async fn start_node(folder: &std::path::Path) -> (Cluster, Handle) {
    let mut settings = Settings::default();
    settings.node.data_dir = folder.display().to_string();
    let blobs = BlobStore::open(folder.join("blobs")).unwrap();
    let http = "127.0.0.1:0".parse().unwrap();
    let opened =
        start::open(&settings, http, None, &blobs, &KeyRing::default(), &Default::default()).await;
    let cluster = opened.map_err(|error| error.to_string()).unwrap().cluster;
    let log = Arc::clone(cluster.log()) as Arc<dyn Log>;
    let mut options = RuntimeOptions::from_settings(folder, log, &settings);
    options.blobs = Some(blobs);
    (cluster, Runtime::start(options).await.unwrap().0)
}
