//! The streams of decisions and outcomes: the topic `streams`.
//!
//! A stream's cursor has one for each journal. So items of one node come in order, and a silent node delays
//! only its own.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use verdict_actors::Handle;
use verdict_actors::backtests::Grant;
use verdict_actors::search::{Followed, Reader, StreamKind};
use verdict_api::{StreamPage, StreamParameters};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Source;
use verdict_cluster::keys::Caller;
use verdict_cluster::reading::open_journal;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;
use verdict_journal::{Cursor, Progress, SearchQuery};

use crate::Records;
use crate::followers::Cursors;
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

/// The cursor of a stream. Its text is the prefix, `JOURNAL.CURSOR-JOURNAL.CURSOR`, and `_LOSS`.
#[derive(Debug, Default, PartialEq, Eq)]
struct Token {
    cursors: Cursors,
    /// The time of the newest named loss of which the reader has been told; 0 without one.
    loss_ms: u64,
}

impl Token {
    fn parse(kind: StreamKind, text: &str) -> Option<Self> {
        let number = |text: &str| u64::from_str_radix(text, 16).ok();
        let text = text.strip_prefix(prefix_of(kind))?;
        let (pairs, loss) = text.split_once('_').unwrap_or((text, "0"));
        let read = |pair: &str| {
            let (journal, cursor) = pair.split_once('.')?;
            Some((number(journal)?, Cursor::parse(cursor)?))
        };
        let cursors = pairs.split('-').map(read).collect::<Option<Cursors>>()?;
        Some(Self { cursors, loss_ms: number(loss)? })
    }

    fn text(&self, kind: StreamKind) -> String {
        let pairs = self.cursors.iter().map(|(journal, cursor)| format!("{journal:x}.{cursor}"));
        let text = prefix_of(kind).to_owned() + &pairs.collect::<Vec<_>>().join("-");
        if self.loss_ms == 0 { text } else { format!("{text}_{:x}", self.loss_ms) }
    }
}

/// A page of one journal, with the order that permits it.
#[derive(Serialize, Deserialize)]
pub(crate) struct StreamRequest {
    sealed: Vec<u8>,
    kind: StreamKind,
    from: Cursor,
    query: SearchQuery,
}

impl StreamRequest {
    async fn answer(
        self,
        runtime: &Handle,
        grant: Grant,
        region: Option<String>,
    ) -> Result<Followed, ClusterError> {
        let Self { kind, from, query, .. } = self;
        let reader = Reader { flows: grant.flows, sees_sensitive: grant.sees_sensitive, region };
        Ok(runtime.records().follow((kind, from), query, reader).await?)
    }
}

impl Topic for StreamRequest {
    type Feature = Records;
    const NAME: &'static str = "streams";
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
        StreamParameters { cursor, flow, limit, .. }: StreamParameters,
    ) -> Result<StreamPage, ClusterError> {
        flow.iter().try_for_each(|flow| caller.require_flow(flow))?;
        let is_now = cursor.as_deref() == Some("now");
        let given = cursor.filter(|_| !is_now);
        let given = given.map(|text| Token::parse(kind, &text).ok_or_else(invalid_cursor));
        let given = given.transpose()?;
        // The reader may not have got the records of a loss before they were lost.
        let losses = self.list_losses().losses;
        let loss_ms = losses.iter().map(|it| it.found_at.0.unsigned_abs()).max().unwrap_or(0);
        let is_open = !is_now && losses.iter().any(|loss| loss.accepted_by.is_none());
        let has_loss = given.as_ref().map_or(is_open, |token| token.loss_ms < loss_ms);
        let mut token = given.unwrap_or_default();
        token.loss_ms = token.loss_ms.max(loss_ms);

        let journals = self.readable_journals(runtime).await;
        let sealed = match journals.sources.iter().any(|it| it.member != self.node_id()) {
            true => self.order_records(runtime, caller).await?,
            false => Vec::new(),
        };
        let limit = (limit.unwrap_or(100) as usize).div_ceil(journals.sources.len().max(1));
        let ask = |source: Source, from: Option<Cursor>| {
            let from = from.unwrap_or(if is_now { Cursor::END } else { Cursor::default() });
            let query = SearchQuery { flow: flow.clone(), limit, ..SearchQuery::default() };
            let request = StreamRequest { sealed: sealed.clone(), kind, from, query };
            self.read_page(runtime, caller, source, request)
        };
        let round = journals.read(&mut token.cursors, ask).await;
        if let Some(node) = round.silent.first().filter(|_| is_now || token.cursors.is_empty()) {
            let detail = format!("A new cursor needs node {node}, which does not respond.");
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }
        let mut page = StreamPage {
            cursor: token.text(kind),
            more: round.more,
            has_gap: round.has_gap || has_loss,
            silent: round.silent,
            ..StreamPage::default()
        };
        for (_, Followed { items, left_out, .. }) in round.pages {
            page.items.extend(items.into_iter().flat_map(RawValue::from_string));
            page.flows_left_out.extend(left_out.flows);
        }
        Ok(page)
    }

    async fn read_page(
        &self,
        runtime: &Handle,
        caller: &Caller,
        source: Source,
        request: StreamRequest,
    ) -> Result<(Followed, Progress), ClusterError> {
        let page = if source.member == self.node_id() {
            let opened = open_journal(Some(self), runtime, source.journal).await?;
            request.answer(&opened, caller.grant(), None).await?
        } else {
            self.request_at(source, &request).await?
        };
        let progress = Progress { next: page.next, more: page.more, has_gap: page.has_gap };
        Ok((page, progress))
    }
}

#[cfg(test)]
mod tests {
    use verdict_journal::Place;

    use super::*;

    #[test]
    fn cursors_of_older_programs_and_of_this_one_keep_their_text() {
        let parse = |text| Token::parse(StreamKind::Decisions, text);
        let older = "d_a10001.300000a40-b20002.100000018";
        assert_eq!(parse(older).unwrap().cursors[&0xa1_0001], Cursor::at(Place::new(3, 0xa40)));
        for text in [older, "d_a10001.300000a41.9f.6b49d200.4.1_1a3"] {
            assert_eq!(parse(text).unwrap().text(StreamKind::Decisions), text);
        }
        for text in ["", "d_", "o_1.1", "d_1", "d_1.1.1", "d_1.1_", "d_1.1.1.1.1.100000000"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
