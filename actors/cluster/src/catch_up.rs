//! Catching up with the cluster at the start.

use std::time::Duration;

use tokio_util::sync::CancellationToken;
use verdict_actors::Handle;
use verdict_consensus::{Log, ReadError};

use crate::Cluster;

/// Pause between attempts to reach the cluster.
const CATCH_UP_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum time that a node waits for its first catalogue after joining.
const JOINED_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum time that a restarted node tries to reach the others before it continues alone.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until this node serves the catalogue that was committed when it started. After a timeout
/// the node continues with the revision it has.
pub async fn catch_up(cluster: &Cluster, runtime: &Handle, joined: bool, stop: &CancellationToken) {
    let limit = if joined { JOINED_CATCH_UP_TIMEOUT } else { CATCH_UP_TIMEOUT };
    let reaching = async {
        loop {
            match cluster.log().linearizable().await {
                Ok(catalogue) => {
                    let revision = catalogue.revision();
                    return runtime.wait_for_revision(revision, limit).await.is_ok();
                }
                // A log that has stopped stays so, and the probes must show that at once.
                Err(ReadError::Closed(_)) => return false,
                Err(error) => tracing::debug!(%error, "the cluster is not reached yet"),
            }
            tokio::time::sleep(CATCH_UP_RETRY_INTERVAL).await;
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        reached = tokio::time::timeout(limit, reaching) => if reached != Ok(true) {
            let revision = runtime.serving().revision;
            tracing::warn!(
                revision,
                "no voter can be reached: this node serves the revision that it has"
            );
        }
    }
}
