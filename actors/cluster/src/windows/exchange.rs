//! The exchange of velocity windows between members: the topic `windows`, and its duties.
//!
//! ```text
//!  receiver                                    origin
//!  Batch { my cursor } ──────────────────────> holds it until a change or the heartbeat
//!  applies it, renews the lag <─────────────── what changed after the cursor, and how long it held
//!  Batch { the next cursor } ────────────────> ...
//! ```
//!
//! Each member pulls from each other one, on a connection of its own. The receiver owns the cursor,
//! so a restart, a healed partition and a join are the same request, and no origin keeps a queue.

mod absence;
mod announcements;
mod backfill;
mod departures;
mod key;
mod origin;
mod receiver;
mod retries;
mod stop_reports;
mod stops;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;
use verdict_actors::Handle;
use verdict_consensus::{Log, PeerChannel};
use verdict_supervision::spawn;
use verdict_window_counts::backfill::ReplicaPage;
use verdict_window_counts::peers::OutcomeNames;
use verdict_window_counts::readings::BatchReadings;
use verdict_windows::Origin;

use crate::topic::{Incoming, Senders, Topic};
use crate::windows::links::task_error;
use crate::{Cluster, ClusterError};
pub(crate) use announcements::AnnounceRequests;
pub(crate) use backfill::BackfillFromMembers;
pub use departures::flows_of_region;
pub(crate) use key::KeepWindowKey;
pub(crate) use receiver::ExchangeWindows;
pub(crate) use retries::RetryRequest;
pub use stops::announce_stop;

/// The longest time that a starting node waits for the key and for the first batches.
const START_WAIT: Duration = Duration::from_secs(3);
const START_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The requests of the topic `windows`.
#[derive(Serialize, Deserialize)]
pub(crate) enum WindowRequest {
    /// Asks for the window key with this fingerprint.
    Key(key::Fingerprint),
    /// Asks for the next batch.
    Batch(origin::BatchRequest),
    /// Asks for the events that a replica adds to a window.
    Replica(backfill::ReplicaRequest),
    /// Asks whether a third member is still stopped.
    Stop(stop_reports::StopRequest),
}

/// The responses of the topic `windows`.
#[derive(Serialize, Deserialize)]
pub(crate) enum WindowResponse {
    /// The key, if the member has it.
    Key(Option<[u8; 32]>),
    /// The next batch.
    Batch {
        response: Box<origin::BatchResponse>,
        /// The window values that its requests have read.
        readings: BatchReadings,
        /// The outcomes that wait in the origin's outbox.
        pending: OutcomeNames,
    },
    /// The events, if the member has the window.
    Replica(Option<ReplicaPage>),
    /// The state of that member's stop.
    Stop(stop_reports::StopReport),
}

impl Topic for WindowRequest {
    type Feature = Cluster;
    const NAME: &'static str = "windows";
    const CHANNEL: PeerChannel = PeerChannel::Windows;
    type Response = WindowResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<WindowResponse, ClusterError> {
        Ok(match self {
            Self::Key(fingerprint) => {
                WindowResponse::Key(key::find(incoming.cluster, incoming.runtime, fingerprint))
            }
            Self::Batch(request) => {
                let (response, readings) = next_batch(incoming, request).await?;
                let pending =
                    incoming.runtime.windows().window_peers().pending_outcomes(Origin::Own);
                WindowResponse::Batch { response: Box::new(response), readings, pending }
            }
            Self::Stop(request) => {
                let Incoming { cluster, runtime, .. } = incoming;
                let runtime = runtime.clone();
                let report = move || stop_reports::report(&runtime, &request);
                WindowResponse::Stop(cluster.inner.windows.run_blocking(report).await?)
            }
            Self::Replica(request) => {
                WindowResponse::Replica(backfill::respond(incoming, request).await?)
            }
        })
    }
}

async fn next_batch(
    Incoming { from, cluster, runtime }: Incoming<'_>,
    request: origin::BatchRequest,
) -> Result<(origin::BatchResponse, BatchReadings), ClusterError> {
    let responding = origin::respond(cluster.clone(), runtime.clone(), from, request);
    let response = spawn::task_on(&cluster.inner.windows.threads, "windows", responding).await;
    response.map_err(task_error)?
}

/// Waits until this node has the window key and has exchanged windows with every member that it can
/// reach. After a timeout the node serves nevertheless, and its responses say `windows_partial`.
pub async fn wait_for_windows(cluster: &Cluster, runtime: &Handle, stop: &CancellationToken) {
    let waiting = async {
        while !has_started(cluster, runtime) {
            tokio::time::sleep(START_POLL_INTERVAL).await;
        }
    };
    if stop
        .run_until_cancelled(tokio::time::timeout(START_WAIT, waiting))
        .await
        .is_some_and(|waited| waited.is_err())
    {
        tracing::info!(
            "the windows of some members have not arrived yet: decisions say windows_partial"
        );
    }
    stop.run_until_cancelled(stops::hold_start(cluster, runtime)).await;
    stop.run_until_cancelled(runtime.windows().wait_for_filling()).await;
}

fn has_started(cluster: &Cluster, runtime: &Handle) -> bool {
    let (log, peers) = (cluster.log(), runtime.windows().window_peers());
    let (members, roster) = (log.members().members, peers.roster());
    let mut others = members.iter().map(|it| it.node_id).filter(|id| *id != cluster.node_id());
    if !others.all(|id| roster.iter().any(|peer| peer.node_id == id)) {
        return false;
    }
    if key::in_use(cluster, runtime).is_none() {
        // Without a leader, no key is agreed soon.
        return log.leader().is_none() && !roster.is_empty();
    }
    if peers.departures().iter().any(|gone| departures::lacks_counts(runtime, gone)) {
        return false;
    }
    let has_windows = runtime.serving().flows.values().any(|it| !it.flow.windows().is_empty());
    roster.iter().all(|peer| {
        let link = cluster.inner.windows.link(peer.node_id, |link| link.clone());
        let has_batch = peers.complete_at(peer.node_id).is_some();
        link.is_unreachable || (has_batch && (link.is_served || !has_windows))
    })
}
