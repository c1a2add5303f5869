//! The journals of the cluster: which exist, and at which member each can be read.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::journals::JournalInfo;
use verdict_config::error_messages::plain_io_error;
use verdict_consensus::Log;
use verdict_journal::{JournalId, JournalRole};

use crate::sightings::{Contact, Sighting};
use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError, wire};

/// Time after which a member counts as away. It answers from its memory.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a member that the exchange of windows does not reach. It may have just returned.
const SUSPECT_TIMEOUT: Duration = Duration::from_millis(400);

/// The requests about a member's journals. They reveal no record, so they need no proof of a person.
#[derive(Serialize, Deserialize)]
pub(crate) enum JournalRequest {
    List,
}

/// The journals of a member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Listing {
    /// Its own, inherited ones and copies.
    pub journals: Vec<JournalInfo>,
    /// The conditions that endanger records, each with the name of its alert.
    pub troubles: Vec<(String, String)>,
}

/// The listing of each member; `None` for one that did not respond.
pub type Listings = BTreeMap<u64, Option<Listing>>;

impl Listing {
    fn of(runtime: &Handle) -> Self {
        Self { journals: runtime.journals().list(), troubles: runtime.journals().troubles() }
    }
}

impl Topic for JournalRequest {
    type Feature = Cluster;
    const NAME: &'static str = "journals";
    type Response = Listing;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Listing, ClusterError> {
        Ok(Listing::of(incoming.runtime))
    }
}

/// The place at which a journal is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Source {
    /// The journal.
    pub journal: JournalId,
    /// The member that has it. On this node, `runtime.journals().open` gives its handle.
    pub member: u64,
    /// What it is to that member.
    pub role: JournalRole,
    /// The member that writes it.
    pub owner: u64,
    /// Whether it has all older records. A copy may still be getting them.
    pub is_complete: bool,
}

/// One source for each journal of the cluster.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    /// The journal at its owner if that answered, and else its most advanced copy.
    pub found: Vec<Source>,
    /// The members that did not answer.
    pub silent: Vec<u64>,
    /// The members whose records are missing or incomplete: no whole copy stands in for them.
    pub uncovered: Vec<u64>,
}

impl Sources {
    /// Chooses the sources among the listings of all members.
    #[must_use]
    pub fn of(listings: &Listings) -> Self {
        let mut all: Vec<(u64, &JournalInfo)> = Vec::new();
        for (member, listing) in listings {
            all.extend(listing.iter().flat_map(|it| &it.journals).map(|info| (*member, info)));
        }
        // The best of each journal comes first.
        all.sort_by_key(|(member, it)| {
            (
                it.id,
                it.role == JournalRole::Copy,
                std::cmp::Reverse((it.end, it.is_complete)),
                *member,
            )
        });
        all.dedup_by_key(|(_, info)| info.id);
        let source = |(member, info): (u64, &JournalInfo)| {
            let &JournalInfo { id: journal, role, owner, is_complete, .. } = info;
            Source { journal, member, role, owner, is_complete }
        };
        let found: Vec<Source> = all.into_iter().map(source).collect();
        let silent: Vec<u64> =
            listings.iter().filter(|it| it.1.is_none()).map(|it| *it.0).collect();
        let has_none = |member: &&u64| !found.iter().any(|it| it.owner == **member);
        let partial = found.iter().filter(|it| !it.is_complete).map(|it| it.owner);
        let mut uncovered: Vec<u64> =
            silent.iter().filter(has_none).copied().chain(partial).collect();
        uncovered.sort_unstable();
        uncovered.dedup();
        Self { found, silent, uncovered }
    }
}

/// Asks all members for their journals.
pub async fn listings(cluster: Option<&Cluster>, runtime: &Handle) -> Listings {
    let own = Listing::of(runtime);
    let own_id = own.journals.first().map_or(0, |journal| journal.owner);
    let mut listings = BTreeMap::from([(own_id, Some(own))]);
    if let Some(cluster) = cluster {
        let members = cluster.log().members().members.into_iter().map(|member| member.node_id);
        let others = members.filter(|member| *member != own_id);
        let asking = others.map(|member| async move { (member, cluster.listing_of(member).await) });
        listings.extend(join_all(asking).await);
    }
    listings
}

/// Finds the place at which each journal of the cluster is read.
pub async fn sources(cluster: Option<&Cluster>, runtime: &Handle) -> Sources {
    Sources::of(&listings(cluster, runtime).await)
}

/// Returns whether any flow has a window.
pub(crate) fn has_windows(runtime: &Handle) -> bool {
    runtime.serving().flows.values().any(|served| !served.flow.windows().is_empty())
}

/// Returns whether a request failed because nothing listens at the member's address.
pub(crate) fn is_refused(error: &ClusterError) -> bool {
    error.detail.ends_with(&plain_io_error(&std::io::ErrorKind::ConnectionRefused.into()))
}

impl Cluster {
    pub(crate) fn seems_away(&self, node_id: u64) -> bool {
        self.inner.windows.links.lock().get(&node_id).is_some_and(|link| link.is_unreachable)
    }

    /// Asks another member for its journals, and notes what it has, or how the request fails.
    pub async fn listing_of(&self, node_id: u64) -> Option<Listing> {
        let limit = if self.seems_away(node_id) { SUSPECT_TIMEOUT } else { LIST_TIMEOUT };
        let asked = tokio::time::timeout(limit, self.request(node_id, &JournalRequest::List)).await;
        let contact = match asked {
            Ok(Ok(listing)) => {
                self.inner.sightings.note_listing(node_id, &listing.journals);
                return Some(listing);
            }
            Ok(Err(error)) if is_refused(&error) => Contact::Ended,
            Ok(Err(_)) => Contact::Unclear,
            Err(_) => Contact::CutOff,
        };
        self.inner.sightings.note_failure(node_id, contact);
        None
    }

    /// Returns the last listing of a journal by another member that wrote it, since this node's start.
    #[must_use]
    pub fn sighting_of(&self, id: JournalId) -> Option<Sighting> {
        self.inner.sightings.get(id)
    }

    /// Notes that an owner had nothing to push to a copy with this end.
    pub fn note_idle_copy(&self, id: JournalId, end: verdict_journal::Place) {
        self.inner.sightings.note_end(id, end);
    }

    /// Notes whether a member will send a notice before it responds with a further decision.
    pub fn note_rest(&self, node_id: u64, is_resting: bool) {
        self.inner.sightings.note_rest(node_id, is_resting);
    }

    /// Returns whether another member is known to have the window counts of a member.
    #[must_use]
    pub fn has_shared_windows(&self, runtime: &Handle, node_id: u64) -> bool {
        if !has_windows(runtime) {
            return true;
        }
        if node_id == self.node_id() {
            let links = self.inner.windows.links.lock();
            return links.values().any(|link| link.is_served && !link.is_unreachable);
        }
        let peers = runtime.windows().window_peers();
        let lag_max = Duration::from_millis(peers.settings().partial_after_ms);
        peers.lag_of(node_id).is_some_and(|lag| lag < lag_max)
    }

    /// Sends a request to another member, which handles it with one of its journals in place of its own.
    /// The topic must have [`Topic::FOR_ANY_JOURNAL`].
    pub async fn request_at<T: Topic>(
        &self,
        source: Source,
        request: &T,
    ) -> Result<T::Response, ClusterError> {
        let request = wire::encode_request(T::NAME, request)?;
        let bytes = [&wire::JOURNAL_MAGIC[..], &source.journal.0.to_le_bytes(), &request].concat();
        wire::decode_response(&self.exchange(source.member, T::CHANNEL, bytes).await?)
    }
}
