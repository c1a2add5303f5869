//! Searches and counts over the journals of a node or of the cluster: the topic `search`.
//!
//! Records go to another node only by an order that a voter has signed for a person. The node that has
//! them applies the flows of that person's key, and the regions of the flows.

use std::collections::BTreeSet;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::backtests::Grant;
use verdict_actors::search::{Counts, Lines, Reader, Search, View};
use verdict_actors::{Handle, RuntimeError};
use verdict_api::SearchScope;
use verdict_cluster::journals::{Source, Sources, sources};
use verdict_cluster::keys::Caller;
use verdict_cluster::order_format::Order;
use verdict_cluster::orders::{invalid_proof, with_local_times};
use verdict_cluster::reading::open_journal;
use verdict_cluster::topic::{Senders, Topic};
use verdict_cluster::{ClusterError, Feature};
use verdict_config::Code;
use verdict_journal::Rank;

use crate::Records;
use crate::handle::Incoming;

/// The errors that concern the request and not a member. They fail the whole search.
const REFUSALS: [Code; 7] = [
    Code::RequestInvalid,
    Code::LimitExceeded,
    Code::Forbidden,
    Code::Unauthenticated,
    Code::KeyNotInCatalogue,
    Code::ProofMissing,
    Code::WrongRegion,
];

impl Records {
    /// Has a voter sign the order to read records for a person. It is the order of backtests, which
    /// grants the same records.
    pub(crate) async fn order_records(
        &self,
        runtime: &Handle,
        caller: &Caller,
    ) -> Result<Vec<u8>, ClusterError> {
        let (grant, reader) = (caller.grant(), self.node_id());
        let order = Order::ReadBacktests { grant, reader, expires_ms: 0 };
        self.request_signature(with_local_times(runtime, order), caller.proof()).await
    }

    /// Returns the region of a member, if it is not this node's.
    pub(crate) fn foreign_region(&self, member: u64) -> Option<String> {
        let placement = self.placement();
        let region_of = |node| placement.region_of(node).unwrap_or_default().to_owned();
        Some(region_of(member)).filter(|it| *it != region_of(self.node_id()))
    }

    /// Returns what such an order lets a member read, once this node may show records.
    pub(crate) fn read_grant(&self, from: u64, sealed: &[u8]) -> Result<Grant, ClusterError> {
        let Order::ReadBacktests { grant, .. } = self.read_order(from, sealed)? else {
            return Err(invalid_proof("the order is not one to read records"));
        };
        if !self.may_read() {
            let detail = "The node is starting and may have missed erasures. Try again.";
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }
        Ok(grant)
    }
}

/// The members that a search did not cover.
#[derive(Debug, Clone, Default)]
pub struct Gaps {
    /// The members that did not respond.
    pub silent: BTreeSet<u64>,
    /// The members whose records are missing or incomplete: no copy stands in, or records are lost.
    pub missing: BTreeSet<u64>,
}

/// A search by one person, with the journals that it reads.
pub struct Searcher<'a> {
    cluster: Option<&'a Records>,
    runtime: &'a Handle,
    scope: SearchScope,
    grant: Grant,
    /// The signed order. It is empty if no other member is asked.
    sealed: Result<Vec<u8>, ClusterError>,
    sources: Sources,
    /// The members that the searches so far did not cover.
    pub gaps: Gaps,
}

impl<'a> Searcher<'a> {
    /// Finds the journals of a scope.
    pub async fn new(
        cluster: Option<&'a Records>,
        runtime: &'a Handle,
        caller: &Caller,
        scope: SearchScope,
    ) -> Self {
        let sources = match scope {
            SearchScope::Cluster => sources(cluster.map(Feature::cluster), runtime).await,
            SearchScope::Node => {
                let member = cluster.map_or(0, |cluster| cluster.node_id());
                let owned = runtime.journals().owned().into_iter().map(|it| Source {
                    journal: it.id(),
                    member,
                    role: it.role(),
                    owner: member,
                    is_complete: true,
                });
                Sources { found: owned.collect(), ..Sources::default() }
            }
        };
        let Sources { found, silent, uncovered } = &sources;
        let sealed = match cluster.filter(|own| found.iter().any(|it| it.member != own.node_id())) {
            Some(cluster) => cluster.order_records(runtime, caller).await,
            None => Ok(Vec::new()),
        };
        let gaps = Gaps {
            silent: silent.iter().copied().collect(),
            missing: uncovered.iter().copied().collect(),
        };
        Self { cluster, runtime, scope, grant: caller.grant(), sealed, sources, gaps }
    }

    /// Adds the nodes that have lost decisions of the search's period to the gaps.
    fn note_losses(&mut self, search: &Search, has_found: bool) {
        let Some(cluster) = self.cluster else { return };
        let (since, until) = (search.query.since, search.query.until);
        let mut nodes = cluster.nodes_with_losses(&self.sources, since, until);
        if self.scope == SearchScope::Node {
            let found = &self.sources.found;
            nodes.retain(|node| found.iter().any(|it| u64::from(it.journal.node()) == *node));
        }

        // A request has one decision. Once that is found, records that may never have existed are no gap.
        if has_found && search.query.request_id.is_some() {
            nodes.retain(|node| self.has_certain_loss(cluster, *node, search));
        }

        self.gaps.missing.extend(nodes);
    }

    fn has_certain_loss(&self, cluster: &Records, node: u64, search: &Search) -> bool {
        let ledger = cluster.ledger();
        let mut losses = ledger.open().filter(|loss| loss.node == node && loss.is_certain);
        let mut journals = ledger.journals.iter().filter(|id| u64::from(id.node()) == node);

        losses.any(|loss| loss.overlaps(search.query.since, search.query.until))
            || journals.any(|id| self.sources.found.iter().all(|source| source.journal != *id))
    }

    /// Returns a page of the decisions that a search finds.
    ///
    /// # Errors
    /// The search is invalid or not permitted, or a journal of the scope `node` cannot be read.
    pub async fn page(&mut self, search: &Search, view: View) -> Result<Lines, ClusterError> {
        let (cursor, limit) = (search.query.cursor.as_deref(), search.query.limit);
        cursor.map(str::parse::<Rank>).transpose().map_err(RuntimeError::from)?;
        let mut shares: Vec<(Source, usize)> =
            self.sources.found.iter().map(|it| (*it, limit)).collect();
        let mut pages = Vec::new();
        // The indexes first show which records the page has, so that no journal reads others.
        if shares.len() > 1 && matches!(view, View::Input | View::Record) {
            let ranks = self.read_pages(search, View::Rank, &shares).await?;
            let merged = Lines::merge(ranks.iter().map(|(_, page)| page.clone()).collect(), limit);
            let share_of = |(source, page): (Source, Lines)| {
                let share = page.lines.iter().filter(|it| Some(it.rank) >= merged.next).count();
                // With one record more, this journal does not end the page early.
                (share > 0).then_some((source, limit.min(share + 1)))
            };
            shares = ranks.into_iter().filter_map(share_of).collect();
            pages.push(Lines { lines: Vec::new(), ..merged });
        }
        pages.extend(self.read_pages(search, view, &shares).await?.into_iter().map(|it| it.1));

        let page = Lines::merge(pages, limit);
        // An earlier page has found the decision, or has named the losses.
        self.note_losses(search, !page.lines.is_empty() || cursor.is_some());
        if view == View::Record {
            self.note_lagging_copies();
        }
        Ok(page)
    }

    /// Adds the silent members that may still decide to the gaps, because an export must be whole.
    fn note_lagging_copies(&mut self) {
        let Some(cluster) = self.cluster else { return };

        let sources = &self.sources;
        let lagging = sources.found.iter().filter(|source| cluster.may_lag(sources, source));
        self.gaps.missing.extend(lagging.map(|source| source.owner));
    }

    async fn read_pages(
        &mut self,
        search: &Search,
        view: View,
        shares: &[(Source, usize)],
    ) -> Result<Vec<(Source, Lines)>, ClusterError> {
        let mut asking = Vec::new();
        for &(source, limit) in shares {
            let mut search = search.clone();
            search.query.limit = limit;
            asking.push(self.ask(source, search, Question::Page(view)));
        }
        let (responses, mut pages) = (join_all(asking).await, Vec::new());
        for (&(source, _), response) in shares.iter().zip(responses) {
            match response {
                Ok(response) => pages.push((source, response.page)),
                Err(error) => self.note_failure(source, error)?,
            }
        }
        Ok(pages)
    }

    /// Counts the decisions that a search finds.
    ///
    /// # Errors
    /// Those of [`Self::page`], or there are too many intervals or outcomes.
    pub async fn count(
        &mut self,
        search: &Search,
        interval_ms: i64,
    ) -> Result<Counts, ClusterError> {
        let (sources, mut total) = (self.sources.found.clone(), Counts::default());
        let counting: Vec<_> =
            sources.iter().map(|source| self.count_at(*source, search, interval_ms)).collect();
        let responses = join_all(counting).await;
        for (source, counts) in sources.into_iter().zip(responses) {
            match counts {
                Ok(counts) => total.add(counts)?,
                Err(error) => self.note_failure(source, error)?,
            }
        }

        self.note_losses(search, !total.buckets.is_empty());
        Ok(total)
    }

    async fn count_at(
        &self,
        source: Source,
        search: &Search,
        interval_ms: i64,
    ) -> Result<Counts, ClusterError> {
        let (mut total, mut next) = (Counts::default(), Some(u64::MAX));
        while let Some(end) = next {
            let question = Question::Counts { interval_ms, end };
            let counts = self.ask(source, search.clone(), question).await?.counts;
            next = counts.next.filter(|next| *next < end);
            total.add(counts)?;
        }
        Ok(total)
    }

    async fn ask(
        &self,
        source: Source,
        search: Search,
        question: Question,
    ) -> Result<SearchResponse, ClusterError> {
        if let Some(cluster) = self.cluster.filter(|own| own.node_id() != source.member) {
            let request = SearchRequest { sealed: self.sealed.clone()?, search, question };
            return cluster.request_at(source, &request).await;
        }
        let runtime =
            open_journal(self.cluster.map(Feature::cluster), self.runtime, source.journal).await?;
        question.answer(&runtime, search, self.grant.clone(), None).await
    }

    fn note_failure(&mut self, source: Source, error: ClusterError) -> Result<(), ClusterError> {
        if self.scope == SearchScope::Node || REFUSALS.contains(&error.code) {
            return Err(error);
        }
        let (node, code) = (source.member, error.code);
        tracing::warn!(node, %code, %error, "a search lacks the records of a member: check that node");
        self.gaps.silent.insert(source.member);
        self.gaps.missing.insert(source.owner);
        Ok(())
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Question {
    Page(View),
    Counts { interval_ms: i64, end: u64 },
}

impl Question {
    async fn answer(
        self,
        runtime: &Handle,
        search: Search,
        grant: Grant,
        region: Option<String>,
    ) -> Result<SearchResponse, ClusterError> {
        let reader = Reader { flows: grant.flows, sees_sensitive: grant.sees_sensitive, region };
        let (records, mut response) = (runtime.records(), SearchResponse::default());
        match self {
            Self::Page(view) => response.page = records.page(search, reader, view).await?,
            Self::Counts { interval_ms, end } => {
                response.counts = records.count(search, reader, interval_ms, end).await?;
            }
        }
        Ok(response)
    }
}

/// A search of one journal, with the order that permits it.
#[derive(Serialize, Deserialize)]
pub(crate) struct SearchRequest {
    sealed: Vec<u8>,
    search: Search,
    question: Question,
}

/// The response of one journal. The part that the question does not ask for is empty.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SearchResponse {
    page: Lines,
    counts: Counts,
}

impl Topic for SearchRequest {
    type Feature = Records;
    const NAME: &'static str = "search";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = SearchResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<SearchResponse, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        let grant = cluster.read_grant(from, &self.sealed)?;
        if let Some(flow) = &self.search.query.flow {
            runtime.regions().check_flow_receiver(flow, from)?;
        }
        self.question.answer(runtime, self.search, grant, cluster.foreign_region(from)).await
    }
}
