//! The reading of the cluster's records from journals, copies and inherited journals.

use futures::future::{BoxFuture, join_all};
use verdict_actors::Handle;
use verdict_journal::{JournalId, JournalRole};

use crate::journals::{Source, Sources, listings};
use crate::topic::{Incoming, Topic};
use crate::{Cluster, ClusterError, Feature};

/// A part of the cluster's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The journal into which a member decides.
    Member(u64),
    /// A copy or an inherited journal.
    Other(Source),
}

impl Part {
    /// Returns a number that no other part has. Its low 16 bits are the node of its decisions.
    pub const fn key(self) -> u64 {
        match self {
            Self::Member(node_id) => node_id,
            Self::Other(source) => source.journal.0,
        }
    }

    /// Returns the member that serves it.
    pub const fn member(self) -> u64 {
        match self {
            Self::Member(node_id) => node_id,
            Self::Other(source) => source.member,
        }
    }

    /// Returns the member that writes it.
    pub const fn owner(self) -> u64 {
        match self {
            Self::Member(node_id) => node_id,
            Self::Other(source) => source.owner,
        }
    }
}

/// Opens a journal of this node, with the outcomes that wait for it in the outbox.
pub async fn open_journal(
    cluster: Option<&Cluster>,
    runtime: &Handle,
    id: JournalId,
) -> Result<Handle, ClusterError> {
    let opened = runtime.journals().open(id).await?;
    if let Some(cluster) = cluster {
        opened.outcomes().take_waiting(&cluster.inner.outbox).await?;
    }
    Ok(opened)
}

/// Returns the copies and inherited journals that may have the decisions of a node.
pub fn candidates(sources: &Sources, node: u16) -> impl Iterator<Item = Source> {
    let fits = move |it: &Source| it.role != JournalRole::Own && it.journal.node() == node;
    sources.found.iter().copied().filter(fits)
}

/// Returns whether a complete journal or copy has the decisions of a node that is no member.
pub fn has_records_of(parts: &[Part], node_id: u64) -> bool {
    let fits = |source: &Source| source.is_complete && u64::from(source.journal.node()) == node_id;
    parts.iter().any(|part| matches!(part, Part::Other(source) if fits(source)))
}

impl Cluster {
    /// Returns whether a request to a member would only wait for its timeout. For a member that
    /// responds, it sends nothing.
    pub async fn is_known_away(&self, node_id: u64) -> bool {
        self.seems_away(node_id) && self.listing_of(node_id).await.is_none()
    }

    /// Finds the place of each journal, without waiting for the member `away`.
    pub async fn sources_without(&self, runtime: &Handle, away: Option<u64>) -> Sources {
        let mut all = listings(None, runtime).await;
        let others = self.member_ids().into_iter().filter(|node_id| *node_id != self.node_id());
        let list = |node_id: u64| async move {
            (node_id, if Some(node_id) == away { None } else { self.listing_of(node_id).await })
        };
        all.extend(join_all(others.map(list)).await);
        Sources::of(&all)
    }

    /// Returns a silent member that may have decisions of a node which no source has.
    pub fn silent_keeper(&self, sources: &Sources, node: u16) -> Option<u64> {
        let (mut silent, node_id) = (sources.silent.iter().copied(), u64::from(node));
        let is_unlocated =
            self.log().is_removed(node_id) && candidates(sources, node).next().is_none();
        silent.find(|member| {
            let is_partial = |it: Source| it.owner == *member && !it.is_complete;
            *member == node_id || is_unlocated || candidates(sources, node).any(is_partial)
        })
    }

    /// Returns the parts that have each record of some regions once. A silent member without
    /// complete copies stays a part, so that the reader fails on it.
    pub async fn record_parts(&self, runtime: &Handle, regions: &[String]) -> Vec<Part> {
        let members = self.placement().serving(regions);
        let Sources { found, silent, uncovered } = self.sources_without(runtime, None).await;
        let is_covered = |member: &u64| {
            let is_live =
                |it: &Source| it.owner == *member && u64::from(it.journal.node()) == *member;
            !uncovered.contains(member) && found.iter().any(is_live)
        };
        let (covered, lacking): (Vec<u64>, Vec<u64>) = silent.into_iter().partition(is_covered);
        let own = members.iter().copied().filter(|member| !covered.contains(member));
        let others = found.iter().copied().filter(|it| {
            it.role != JournalRole::Own
                && members.contains(&it.member)
                && !lacking.contains(&it.owner)
        });
        own.map(Part::Member).chain(others.map(Part::Other)).collect()
    }
}

/// The reading of a part of the records, for the topics of any feature.
pub trait AskPart: Feature {
    /// Has a request handled with a part of the records, on this node or on another.
    fn ask_part<'a, T: Topic<Feature = Self>>(
        &'a self,
        runtime: &'a Handle,
        part: Part,
        request: T,
    ) -> BoxFuture<'a, Result<T::Response, ClusterError>> {
        Box::pin(async move {
            let cluster = self.cluster();
            let from = cluster.node_id();
            let runtime = &match part {
                Part::Member(node_id) if node_id == from => runtime.clone(),
                Part::Member(node_id) => return cluster.request(node_id, &request).await,
                Part::Other(source) if source.member == from => {
                    open_journal(Some(cluster), runtime, source.journal).await?
                }
                Part::Other(source) => return cluster.request_at(source, &request).await,
            };
            request.handle(Incoming { from, cluster: self, runtime }).await
        })
    }
}

impl<F: Feature> AskPart for F {}
