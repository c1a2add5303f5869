//! A node inside the process, for the tests of this crate and of features.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use verdict_actors::{Handle, Runtime, RuntimeOptions};
use verdict_blobs::BlobStore;
use verdict_config::settings::Settings;
use verdict_consensus::Log;

use crate::keys::KeyRing;
use crate::{Cluster, start};

/// Starts a single node with its supervision tree, but without duties.
///
/// # Errors
/// The folder cannot be used.
pub async fn start_node(folder: &Path) -> Result<(Cluster, Handle), Box<dyn Error>> {
    let settings = settings(folder);
    let blobs = BlobStore::open(folder.join("blobs"))?;
    let http = "127.0.0.1:0".parse()?;
    let opened =
        start::open(&settings, http, None, &blobs, &KeyRing::default(), &Default::default()).await;
    let cluster = opened?.cluster;
    let log = Arc::clone(cluster.log()) as Arc<dyn Log>;
    let mut options = RuntimeOptions::from_settings(folder, log, &settings);
    options.blobs = Some(blobs);
    Ok((cluster, Runtime::start(options).await?.0))
}

/// Returns the settings of such a node.
#[must_use]
pub fn settings(folder: &Path) -> Settings {
    let mut settings = Settings::default();
    settings.node.data_dir = folder.display().to_string();
    settings
}
