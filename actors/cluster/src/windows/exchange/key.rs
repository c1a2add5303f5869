//! The cluster's window key, which gives a series the same name on every member.
//!
//! A checkpoint of the log has the key's fingerprint. The key itself travels only between members,
//! and stays in their journals' folders. So the reader of a log, a snapshot or a backup cannot find
//! the series of a card by trying.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use rand::Rng;
use sha2::{Digest, Sha256};
use verdict_actors::Handle;
use verdict_consensus::Log;

use super::{WindowRequest, WindowResponse};
use crate::duty::{Agent, Duty, DutyResult, Next};
use crate::{Cluster, ClusterError};

const CHECKPOINT: &str = "window-key";
/// The pause between the first attempts to get a key, and their number. A starting node waits.
const EAGER_PAUSE: Duration = Duration::from_millis(10);
const EAGER_ATTEMPTS: u32 = 200;

/// The public name of a key.
pub(super) type Fingerprint = [u8; 16];

pub(super) fn fingerprint(key: &[u8; 32]) -> Fingerprint {
    let digest = Sha256::new_with_prefix(b"verdict window key").chain_update(key).finalize();
    std::array::from_fn(|at| digest[at])
}

fn agreed(cluster: &Cluster) -> Option<Fingerprint> {
    Fingerprint::try_from(&**cluster.log().checkpoints().get(CHECKPOINT)?).ok()
}

/// Returns the agreed fingerprint if this node's windows use that key.
pub(super) fn in_use(cluster: &Cluster, runtime: &Handle) -> Option<Fingerprint> {
    let own = fingerprint(&runtime.windows().window_journal().window_key()?);
    agreed(cluster).filter(|agreed| *agreed == own)
}

/// Returns the key with a fingerprint, if this node has it.
pub(super) fn find(cluster: &Cluster, runtime: &Handle, wanted: Fingerprint) -> Option<[u8; 32]> {
    // In this order, no request misses a key that is being installed.
    let proposed = *cluster.inner.windows.proposed_key.lock();
    let keys = [proposed, runtime.windows().window_journal().window_key()];
    keys.into_iter().flatten().find(|key| fingerprint(key) == wanted)
}

/// The result of asking the members for a key.
enum Search {
    Found([u8; 32]),
    /// Every member has responded, and none has the key.
    Lost,
    /// A member that did not respond may have it.
    Open,
}

async fn search(cluster: &Cluster, runtime: &Handle, wanted: Fingerprint) -> Search {
    if let Some(key) = find(cluster, runtime, wanted) {
        return Search::Found(key);
    }
    let request = WindowRequest::Key(wanted);
    let members = cluster.log().members().members;
    let others = members.iter().filter(|member| member.node_id != cluster.node_id());
    let mut responses: FuturesUnordered<_> =
        others.map(|member| cluster.request(member.node_id, &request)).collect();
    let mut result = Search::Lost;
    while let Some(response) = responses.next().await {
        match response {
            Ok(WindowResponse::Key(Some(key))) if fingerprint(&key) == wanted => {
                return Search::Found(key);
            }
            Ok(WindowResponse::Key(None)) => {}
            _ => result = Search::Open,
        }
    }
    result
}

/// Creates a key, and makes it the cluster's by its fingerprint.
async fn create(
    cluster: &Cluster,
    term: u64,
    replaced: Option<Fingerprint>,
) -> Result<[u8; 32], ClusterError> {
    // A write with an unknown outcome may still apply, so the next attempt proposes the same key.
    let key = *cluster.inner.windows.proposed_key.lock().get_or_insert_with(|| {
        let mut key = [0; 32];
        rand::rng().fill_bytes(&mut key);
        key
    });
    let (before, value) = (replaced.as_ref().map(|it| it.as_slice()), fingerprint(&key).to_vec());
    cluster.log().write_checkpoint(term, CHECKPOINT.to_owned(), before, Some(value)).await?;
    tracing::info!(replaces_lost_key = replaced.is_some(), "the cluster has a new window key");
    Ok(key)
}

/// The duty that gets the agreed key. The leader creates one if there is none, or if no member has
/// it, as after a restore.
pub(crate) struct KeepWindowKey {
    attempts: u32,
}

impl Duty for KeepWindowKey {
    type Feature = Cluster;
    const NAME: &'static str = "window_key";
    const PERIOD: Duration = Duration::from_millis(250);

    fn new(_: &Agent) -> Self {
        Self { attempts: 0 }
    }

    async fn run(&mut self, Agent { cluster, runtime, .. }: &Agent) -> DutyResult {
        let log = cluster.log();
        if in_use(cluster, runtime).is_some() {
            self.attempts = 0;
            return Ok(Next::Change);
        }
        self.attempts = self.attempts.saturating_add(1);
        let again =
            if self.attempts < EAGER_ATTEMPTS { Next::After(EAGER_PAUSE) } else { Next::Period };
        let (term, agreed) = (log.leading_term(), agreed(cluster));
        let found = match agreed {
            Some(wanted) => search(cluster, runtime, wanted).await,
            None => Search::Lost,
        };
        let key = match (found, term) {
            (Search::Found(key), _) => key,
            (Search::Lost, Some(term)) => create(cluster, term, agreed).await?,
            (Search::Lost | Search::Open, _) => return Ok(again),
        };
        let exchange = &cluster.inner.windows;
        *exchange.proposed_key.lock() = Some(key);
        // Batches under another key say nothing about the new series.
        runtime.windows().window_peers().reset_lags();
        runtime.windows().install_window_key(key).await?;
        *exchange.proposed_key.lock() = None;
        exchange.member_returned.notify_waiters();
        Ok(Next::Period)
    }
}
