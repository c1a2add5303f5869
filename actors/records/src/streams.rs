//! The streams of decisions and outcomes: the topic `streams`.
//!
//! A cursor has a place in each journal. So items of one node come in order, and a silent node delays
//! only its own.

use std::collections::BTreeMap;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use verdict_actors::Handle;
use verdict_actors::backtests::Grant;
use verdict_actors::search::{Followed, Reader, StreamKind};
use verdict_api::{StreamPage, StreamParameters};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::{Source, Sources, sources};
use verdict_cluster::keys::Caller;
use verdict_cluster::reading::open_journal;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;
use verdict_consensus::guards::PEOPLE_SINCE;
use verdict_journal::{Place, SearchQuery};

use crate::Records;
use crate::handle::Incoming;

/// Returns the error for a cursor that no stream has given.
pub fn invalid_cursor() -> ClusterError {
    let detail = "`cursor` is none of this stream: send that of the previous page, or `now`.";
    ClusterError::new(Code::RequestInvalid, detail, false)
}

/// Returns the start of a stream's cursors. With the cursor of the other stream, it would skip items.
const fn prefix_of(kind: StreamKind) -> &'static str {
    match kind {
        StreamKind::Decisions => "d_",
        StreamKind::Outcomes => "o_",
    }
}

/// Reads the prefix, then `JOURNAL.PLACE-JOURNAL.PLACE`.
fn read_cursor(kind: StreamKind, text: &str) -> Option<BTreeMap<u64, Place>> {
    let number = |text| u64::from_str_radix(text, 16).ok();
    let read = |pair| {
        str::split_once(pair, '.').and_then(|it| Some((number(it.0)?, Place(number(it.1)?))))
    };
    text.strip_prefix(prefix_of(kind))?.split('-').map(read).collect()
}

/// A page of one journal, with the order that permits it.
#[derive(Serialize, Deserialize)]
pub(crate) struct StreamRequest {
    sealed: Vec<u8>,
    kind: StreamKind,
    from: Place,
    query: SearchQuery,
}

impl StreamRequest {
    async fn answer(
        self,
        runtime: &Handle,
        grant: Grant,
        region: Option<String>,
    ) -> Result<Followed, ClusterError> {
        let reader = Reader { flows: grant.flows, sees_sensitive: grant.sees_sensitive, region };
        Ok(runtime.records().follow((self.kind, self.from), self.query, reader).await?)
    }
}

impl Topic for StreamRequest {
    type Feature = Records;
    const NAME: &'static str = "streams";
    const VERSION: u16 = 1;
    const SINCE: u16 = PEOPLE_SINCE;
    const FOR_ANY_JOURNAL: bool = true;
    type Response = Followed;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Followed, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        let grant = cluster.read_grant(from, &self.sealed)?;
        self.answer(runtime, grant, cluster.foreign_region(from)).await
    }
}

impl Records {
    /// Returns the next page of a stream.
    ///
    /// # Errors
    /// The cursor is invalid, the caller may not read the flow, or a member is silent for `now`.
    pub async fn read_stream(
        &self,
        runtime: &Handle,
        caller: &Caller,
        kind: StreamKind,
        StreamParameters { cursor, flow, limit }: StreamParameters,
    ) -> Result<StreamPage, ClusterError> {
        flow.iter().try_for_each(|flow| caller.require_flow(flow))?;
        let is_now = cursor.as_deref() == Some("now");
        let places = cursor
            .filter(|_| !is_now)
            .map(|text| read_cursor(kind, &text).ok_or_else(invalid_cursor));
        let mut places = places.transpose()?.unwrap_or_default();
        let Sources { found, uncovered, .. } = sources(Some(self), runtime).await;
        let sealed = match found.iter().any(|it| it.member != self.node_id()) {
            true => self.order_records(runtime, caller).await?,
            false => Vec::new(),
        };
        let limit = (limit.unwrap_or(100) as usize).div_ceil(found.len().max(1));
        let ask = |source: &Source| {
            let start = Place(if is_now { u64::MAX } else { 0 });
            let from = places.get(&source.journal.0).copied().unwrap_or(start);
            let query = SearchQuery { flow: flow.clone(), limit, ..SearchQuery::default() };
            let (source, request) =
                (*source, StreamRequest { sealed: sealed.clone(), kind, from, query });
            async move {
                if source.member != self.node_id() {
                    return self.request_at(source, &request).await;
                }
                let opened = open_journal(Some(self), runtime, source.journal).await?;
                request.answer(&opened, caller.grant(), None).await
            }
        };
        let complete: Vec<Source> = found.into_iter().filter(|it| it.is_complete).collect();
        let asking: Vec<_> = complete.iter().map(ask).collect();
        let mut page = StreamPage { silent: uncovered, ..StreamPage::default() };
        for (source, response) in complete.iter().zip(join_all(asking).await) {
            let Ok(Followed { items, next, more, has_gap, left_out }) = response else {
                page.silent.push(source.owner);
                continue;
            };
            places.insert(source.journal.0, next);
            page.items.extend(items.into_iter().flat_map(RawValue::from_string));
            page.flows_left_out.extend(left_out.flows);
            (page.more, page.has_gap) = (page.more || more, page.has_gap || has_gap);
        }
        if let Some(node) = page.silent.first().filter(|_| is_now || places.is_empty()) {
            let detail = format!("A new cursor needs node {node}, which does not respond.");
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }
        let pairs = places.iter().map(|(journal, place)| format!("{journal:x}.{:x}", place.0));
        let cursor = prefix_of(kind).to_owned() + &pairs.collect::<Vec<_>>().join("-");
        Ok(StreamPage { cursor, ..page })
    }
}
