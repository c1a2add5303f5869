//! Readiness of other nodes for a change: what they must fetch and load before it is proposed.
//!
//! ```text
//!  change set ─> models that it activates ──> every node: fetch, verify, load, warm
//!             └> values above 32 KiB ───────> as many nodes as configured: fetch, verify
//!       enough nodes ready? ─ yes ─> propose, with the evidence
//!                           └ no, and timed out ─> reject, naming each node that is not ready
//! ```
//!
//! [`Placement`](crate::placement::Placement) decides whether enough nodes are ready.

use std::collections::{BTreeSet, HashMap};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_blobs::UNREFERENCED_RETENTION;
use verdict_compiler::{FlowChange, TrialCounts};
use verdict_consensus::{BlobRef, Proof};

use crate::placement::Progress;

/// Maximum concurrent preparations. Further ones start when they are requested again.
const PREPARATIONS_MAX: usize = 2;
/// Maximum items whose state is remembered.
const ITEMS_MAX: usize = 4_096;
/// Pause before a failed preparation is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The progress of a node in preparing a model or an object. Nodes send it to each other, so new
/// variants go at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Preparation {
    /// The preparation is in progress.
    Loading,
    /// The data is stored and verified. A model is also loaded and warm.
    Ready {
        /// The time when it was ready by the node's clock, in milliseconds since the epoch.
        at_ms: i64,
    },
    /// The preparation failed. The next request starts it again.
    Failed {
        /// The reason.
        detail: String,
    },
}

/// Blobs that a change needs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RequiredBlobs {
    /// Content hashes of model folders.
    pub models: Vec<String>,
    /// Values that are stored outside the log.
    pub objects: Vec<BlobRef>,
    /// Proof of the person who makes the change. Without it, voters prepare nothing for a learner.
    pub proof: Option<Proof>,
}

impl RequiredBlobs {
    /// Returns whether there is nothing to prepare.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.models.is_empty() && self.objects.is_empty()
    }

    const fn len(&self) -> usize {
        self.models.len() + self.objects.len()
    }
}

/// The response of a node, or the reason why there is none.
pub type PreparedFuture<'a> =
    Pin<Box<dyn Future<Output = Result<Vec<Preparation>, String>> + Send + 'a>>;

/// The counts of a node, or the reason why there are none.
pub type TrialFuture<'a> = Pin<Box<dyn Future<Output = Result<TrialCounts, String>> + Send + 'a>>;

/// Interface for asking other nodes whether they are ready for a change.
pub trait ReadyPeers: Send + Sync {
    /// Asks a node to prepare. It responds at once with its progress: models, then objects.
    fn prepare<'a>(&'a self, node_id: u64, needs: &'a RequiredBlobs) -> PreparedFuture<'a>;

    /// Asks a node to try a changed flow with its recent requests.
    fn try_requests<'a>(
        &'a self,
        node_id: u64,
        change: &'a FlowChange,
        proof: Option<&'a Proof>,
    ) -> TrialFuture<'a>;
}

/// A node's readiness for everything that a change needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PreparationState {
    /// The node is unreachable.
    Unreachable(String),
    /// Preparation is in progress.
    Loading,
    /// A preparation failed.
    Failed(String),
    /// Everything is ready. Contains since when, in milliseconds since the epoch, in the order of
    /// the needs.
    Ready(Vec<i64>),
}

impl PreparationState {
    pub(crate) fn from_response(
        response: Result<Vec<Preparation>, String>,
        needs: &RequiredBlobs,
    ) -> Self {
        let preparations = match response {
            Ok(preparations) if preparations.len() == needs.len() => preparations,
            Ok(_) => return Self::Failed("it answered about something else".to_owned()),
            Err(reason) => return Self::Unreachable(reason),
        };
        let mut since = Vec::new();
        let mut loading = false;
        for preparation in preparations {
            match preparation {
                Preparation::Ready { at_ms } => since.push(at_ms),
                Preparation::Loading => loading = true,
                Preparation::Failed { detail } => return Self::Failed(detail),
            }
        }
        if loading { Self::Loading } else { Self::Ready(since) }
    }

    /// Returns the progress for the decision whether enough nodes are ready.
    pub(crate) const fn progress(&self) -> Progress {
        match self {
            Self::Ready(_) => Progress::Ready,
            Self::Loading | Self::Failed(_) => Progress::Behind,
            Self::Unreachable(_) => Progress::Away,
        }
    }

    /// Returns why the node is not ready; `None` if it is.
    pub(crate) fn reason(&self) -> Option<String> {
        match self {
            Self::Ready(_) => None,
            Self::Loading => Some("it is still fetching or loading".to_owned()),
            Self::Failed(detail) => Some(detail.clone()),
            Self::Unreachable(detail) => Some(format!("it cannot be reached: {detail}")),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum ItemState {
    Loading,
    Ready { at_ms: i64 },
    Failed { detail: String, at: Instant },
}

struct StagedItem {
    state: ItemState,
    /// Time of the last request for the item.
    requested_at: Instant,
}

/// Preparations of this node. Prepared items are kept for an hour. Clones share the state.
#[derive(Clone, Default)]
pub struct Staging {
    items: Arc<Mutex<HashMap<Arc<str>, StagedItem>>>,
}

impl std::fmt::Debug for Staging {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Staging({} known)", self.items.lock().len())
    }
}

impl Staging {
    /// Returns the progress of an item, and whether the caller must start its preparation.
    pub(crate) fn request(&self, key: &Arc<str>, now: Instant) -> (Preparation, bool) {
        let mut known = self.items.lock();
        known.retain(|_, known| {
            known.state == ItemState::Loading
                || now.saturating_duration_since(known.requested_at) < UNREFERENCED_RETENTION
        });
        let loading = known.values().filter(|known| known.state == ItemState::Loading).count();
        if let Some(known) = known.get_mut(key) {
            known.requested_at = now;
            match &known.state {
                ItemState::Loading => return (Preparation::Loading, false),
                ItemState::Ready { at_ms } => return (Preparation::Ready { at_ms: *at_ms }, false),
                ItemState::Failed { detail, at }
                    if loading >= PREPARATIONS_MAX
                        || now.saturating_duration_since(*at) < RETRY_PAUSE =>
                {
                    return (Preparation::Failed { detail: detail.clone() }, false);
                }
                ItemState::Failed { .. } => {}
            }
        }
        if loading >= PREPARATIONS_MAX || (known.len() >= ITEMS_MAX && !known.contains_key(key)) {
            return (Preparation::Loading, false);
        }
        known.insert(Arc::clone(key), StagedItem { state: ItemState::Loading, requested_at: now });
        (Preparation::Loading, true)
    }

    /// Records the result of a preparation.
    pub(crate) fn record_result(&self, key: &Arc<str>, result: Result<i64, String>, now: Instant) {
        let state = match result {
            Ok(at_ms) => ItemState::Ready { at_ms },
            Err(detail) => ItemState::Failed { detail, at: now },
        };
        let mut known = self.items.lock();
        if known.len() < ITEMS_MAX || known.contains_key(key) {
            known.insert(Arc::clone(key), StagedItem { state, requested_at: now });
        }
    }

    /// Returns whether the item has a recorded state.
    pub(crate) fn is_known(&self, key: &str) -> bool {
        self.items.lock().contains_key(key)
    }

    /// Forgets an item that was ready, so that the next request prepares it again.
    pub(crate) fn forget_ready(&self, key: &str) {
        let mut known = self.items.lock();
        if known.get(key).is_some_and(|known| matches!(known.state, ItemState::Ready { .. })) {
            known.remove(key);
        }
    }

    /// Releases served models: they are no longer kept for a future change.
    pub(crate) fn release(&self, served: &BTreeSet<Arc<str>>) {
        let mut known = self.items.lock();
        known.retain(|key, known| known.state == ItemState::Loading || !served.contains(key));
    }

    /// Returns what is loaded, or being loaded, for future changes.
    pub(crate) fn retained(&self, now: Instant) -> Vec<Arc<str>> {
        let known = self.items.lock();
        let recent = known.iter().filter(|(_, known)| {
            !matches!(known.state, ItemState::Failed { .. })
                && now.saturating_duration_since(known.requested_at) < UNREFERENCED_RETENTION
        });
        recent.map(|(key, _)| Arc::clone(key)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_response_defines_a_nodes_preparation_state() {
        let needs = RequiredBlobs { models: vec![String::new(); 2], ..RequiredBlobs::default() };
        let (ready, loading) = (Preparation::Ready { at_ms: 5 }, Preparation::Loading);
        let failed = Preparation::Failed { detail: "no".to_owned() };
        let combine = |all: Vec<Preparation>| PreparationState::from_response(Ok(all), &needs);
        assert_eq!(
            combine(vec![ready.clone(), ready.clone()]),
            PreparationState::Ready(vec![5, 5])
        );
        assert_eq!(combine(vec![ready.clone(), loading.clone()]), PreparationState::Loading);
        assert_eq!(combine(vec![loading, failed]), PreparationState::Failed("no".to_owned()));
        assert!(matches!(combine(vec![ready]), PreparationState::Failed(_)));
        assert!(matches!(
            PreparationState::from_response(Err("x".to_owned()), &needs),
            PreparationState::Unreachable(_)
        ));
    }

    #[test]
    fn two_items_are_prepared_at_a_time_and_kept_for_an_hour() {
        let (staging, start) = (Staging::default(), Instant::now());
        let key = |name: &str| Arc::<str>::from(name);
        let ask = |name: &str, after: Duration| staging.request(&key(name), start + after);
        assert_eq!(ask("a", Duration::ZERO), (Preparation::Loading, true));
        assert_eq!(ask("a", Duration::ZERO), (Preparation::Loading, false));
        assert_eq!(ask("b", Duration::ZERO), (Preparation::Loading, true));
        assert_eq!(ask("c", Duration::ZERO), (Preparation::Loading, false));
        staging.record_result(&key("a"), Ok(7), start);
        assert_eq!(ask("a", Duration::ZERO), (Preparation::Ready { at_ms: 7 }, false));
        staging.record_result(&key("b"), Err("no".to_owned()), start);
        let failed = Preparation::Failed { detail: "no".to_owned() };
        assert_eq!(ask("b", Duration::ZERO), (failed, false));
        assert_eq!(ask("b", RETRY_PAUSE), (Preparation::Loading, true));
        let mut retained = staging.retained(start);
        retained.sort();
        assert_eq!(retained, [key("a"), key("b")]);
        staging.record_result(&key("b"), Ok(8), start);
        staging.release(&BTreeSet::from([key("b")]));
        assert_eq!(staging.retained(start), [key("a")], "what was served goes with its state");
        staging.record_result(&key("b"), Ok(8), start);
        assert!(staging.retained(start + UNREFERENCED_RETENTION).is_empty());
        assert_eq!(ask("a", UNREFERENCED_RETENTION), (Preparation::Loading, true));
    }
}
