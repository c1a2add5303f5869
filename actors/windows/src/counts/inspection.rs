//! The windows of one key, as an operator sees them.

use std::time::Instant;

use verdict_compiler::{ServedFlow, ServingState};
use verdict_config::{TimestampMs, Value};
use verdict_decisions::Counting;
use verdict_journal::slot_of_key;
use verdict_rules::WindowRead;
use verdict_windows::valkey::Source;
use verdict_windows::{Origin, Query};

use super::WindowCounts;
use crate::valkey::Lookup;

/// One window of a key, as this node has it.
#[derive(Debug, Clone, PartialEq)]
pub struct WindowParts {
    /// The value over all nodes, if it is known.
    pub value: Option<Value>,
    /// Whether a decision would say `windows_partial`.
    pub is_partial: bool,
    /// The home of an exact window.
    pub home: Option<u64>,
    /// The value over the events of each node that has any.
    pub by_node: Vec<(u64, Option<Value>)>,
    /// The value without events.
    pub empty: Option<Value>,
}

impl WindowCounts {
    /// Returns a window of a flow for a key, by node. It counts nothing.
    pub async fn inspect(
        &self,
        state: &ServingState,
        served: &ServedFlow,
        read: &WindowRead,
        key: &Value,
        as_of: TimestampMs,
    ) -> Option<WindowParts> {
        let started = Instant::now();
        let journal = &self.journal;
        let horizon = self.peers.horizon(state, &served.flow, as_of);
        let lacks_past = self.backfill.lacks_past(state, served, as_of, |it| it.text == read.text);
        let query = Query::of(journal.series(served.flow.name(), read, key).name(), read, as_of)?;
        let (total, parts) =
            (journal.windows().read(query), journal.windows().read_by_origin(query));
        let node_of = |origin| match origin {
            Origin::Own => self.node_id,
            Origin::Member(node) => node,
        };
        let empty = verdict_rules::window::read_merged([], read.function, read.result, as_of);
        let has_home = self.exact.has_peers() && served.flow.counting_of(read) == Counting::Exact;
        let mut parts = WindowParts {
            value: total.value.ok(),
            is_partial: lacks_past
                || !total.complete
                || horizon.is_some_and(|it| self.peers.judge(it).1),
            home: self.exact.homes_of(slot_of_key(key)).first().copied().filter(|_| has_home),
            by_node: parts
                .into_iter()
                .map(|(origin, it)| (node_of(origin), it.value.ok()))
                .collect(),
            empty: empty.value.ok(),
        };
        let lookup = Lookup {
            state,
            flow: &served.flow,
            windows: vec![(read, key, query.series)],
            as_of,
            lacks_past,
            reader: Source::new(0, None, as_of.0),
            horizon,
            reserved: Vec::new(),
            deadline: None,
        };
        let mut lag_ms = horizon.map_or(0, |horizon| self.peers.judge(horizon).0);
        if read.storage.in_valkey {
            parts = WindowParts { value: None, is_partial: true, home: None, ..parts };
        }
        if let Some(valkey) = self.valkey.as_ref().filter(|_| read.storage.in_valkey || lacks_past)
            && let Some(mut found) = valkey.look_up(&lookup).await
            && let Some(reading) = found.readings.pop().flatten()
        {
            lag_ms = lag_ms.max(found.lag_ms);
            parts.value = reading.value.ok();
            parts.is_partial =
                lacks_past || found.is_partial || horizon.is_some_and(|it| it.has_gap);
        }

        let peers = &self.peers;
        parts.is_partial |= read.counts_labels() && lag_ms >= peers.settings().partial_after_ms;
        parts.is_partial |= peers.may_lack_label(&served.flow, read, started, lag_ms);
        Some(parts)
    }
}
