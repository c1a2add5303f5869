//! The round trip of a request: it reads its keys, and reserves its entries.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{try_join, try_join_all};
use verdict_compiler::ServingState;
use verdict_config::definition::allows_region;
use verdict_config::{TimestampMs, Value};
use verdict_decisions::CompiledFlow;
use verdict_rules::WindowRead;
use verdict_rules::window::{WindowReading, WindowSeries};
use verdict_supervision::clock;
use verdict_windows::Query;
use verdict_windows::lag::{self, LAG_UNKNOWN_MS};
use verdict_windows::valkey::{Content, Entry, Key, Source, grace_ms};

use super::Valkey;
use super::client::Client;
use super::cursor::Cursor;
use super::feed::next_offset;
use super::key_read::KeyRequest;
use super::view::View;
use crate::peers::{Horizon, WindowPeer};
use crate::running::follows_requests;

const CANCELLED_MAX: usize = 1_024;

/// The windows that one request reads.
pub(crate) struct Lookup<'a> {
    pub state: &'a ServingState,
    pub flow: &'a CompiledFlow,
    /// Each with its key, and its series in the flow's store.
    pub windows: Vec<(&'a WindowRead, &'a Value, u128)>,
    pub as_of: TimestampMs,
    /// Whether the flow's store lacks events of the past, which the other store may have.
    pub lacks_past: bool,
    pub reader: Source,
    /// How far this node knows the requests of the others; `None` if that does not matter.
    pub horizon: Option<Horizon>,
    pub reserved: Vec<(Key, Entry)>,
    pub deadline: Option<Instant>,
}

impl Lookup<'_> {
    /// Returns the node's time, if later buckets of a window show that the request is out of order.
    fn now_for(&self, read: &WindowRead) -> Option<TimestampMs> {
        follows_requests(read, self.flow.name()).then_some(TimestampMs(self.reader.received_ms))
    }
}

/// The result of a lookup.
#[derive(Default)]
pub(crate) struct Found {
    /// In the order of the windows. An embedded window has one only if Valkey adds to it.
    pub readings: Vec<Option<WindowReading>>,
    pub lag_ms: u64,
    pub is_partial: bool,
    /// Whether Valkey has lost entries that the journals have not sent again yet.
    pub has_lost: bool,
    /// Whether the embedded store, which stands in for the past, may have evicted a series.
    pub was_evicted: bool,
}

struct KeyRead {
    content: Content,
    view: Arc<View>,
    has_lost: bool,
}

impl Valkey {
    /// Ends a reservation that no record will replace.
    pub(crate) fn cancel(&self, key: Key, id: u64) {
        self.journal.valkey().waiting.cancel_local(key, id);

        let mut cancelled = self.lanes[key.lane()].cancelled.lock();
        if cancelled.len() < CANCELLED_MAX && !cancelled.contains(&(key, id)) {
            cancelled.push((key, id));
        }
    }

    /// Returns the name that a series has in the other store.
    fn twin(&self, flow: &CompiledFlow, read: &WindowRead, key: &Value) -> u128 {
        let mut twin = read.clone();
        twin.storage.in_valkey = !read.storage.in_valkey;
        self.journal.series(flow.name(), &twin, key).name()
    }

    /// Reads windows; `None` if Valkey is away.
    pub(crate) async fn look_up(&self, lookup: &Lookup<'_>) -> Option<Found> {
        let Lookup { flow, as_of, .. } = *lookup;
        let client = self.client.load_full()?;
        let in_valkey = flow.definition().uses_valkey();
        let name_of = |(read, key, series): &(&WindowRead, &Value, u128)| {
            if in_valkey { *series } else { self.twin(flow, read, key) }
        };
        let names: Vec<u128> = lookup.windows.iter().map(name_of).collect();
        let mut keys: Vec<Key> = Vec::new();
        for key in names
            .iter()
            .flat_map(|name| [Key::of(*name), Key::of(*name).unit()])
            .chain(lookup.reserved.iter().map(|(key, _)| *key))
        {
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        let mut reads = Vec::with_capacity(keys.len());
        for key in &keys {
            reads.push(async { self.read_key(&client, *key, lookup).await.ok_or(()) });
        }
        let deadline = Instant::now() + Duration::from_millis(self.settings().valkey_timeout_ms);
        let deadline = lookup.deadline.map_or(deadline, |own| own.min(deadline));
        let frozen = async {
            if client.earlier_names.is_empty() {
                return Ok(Vec::new());
            }
            Box::pin(self.read_frozen(&client, lookup, &names)).await.ok_or(())
        };
        let reading = try_join(try_join_all(reads), frozen);
        let (reads, mut frozen) =
            tokio::time::timeout_at(deadline.into(), reading).await.ok()?.ok()?;
        let lag_ms = lookup.horizon.map(|it| self.backfill.peers.judge(it).0);
        let known_ms = lag_ms.map(|it| clock::now().0.saturating_sub_unsigned(it));
        let read_of = |key: Key| reads.get(keys.iter().position(|known| *known == key)?);

        let mut found = Found { is_partial: !self.is_current(&client), ..Found::default() };
        found.is_partial |= frozen.iter().any(|part| part.is_marked);

        for (window, ((read, key, series), name)) in lookup.windows.iter().zip(names).enumerate() {
            let of_key = read_of(Key::of(name))?;
            let mut parts: Vec<_> = frozen
                .extract_if(.., |part| part.window == window)
                .map(|part| part.buckets)
                .collect();
            if in_valkey && lookup.lacks_past {
                parts.extend(self.replica_parts(&of_key.view, name));
            }

            let query = Query::of(name, read, as_of)?;
            let embedded = lookup
                .lacks_past
                .then(|| if in_valkey { self.twin(flow, read, key) } else { *series });
            found.was_evicted |= embedded.is_some_and(|series| {
                self.journal.windows().may_be_evicted(Query { series, ..query })
            });
            let embedded = embedded.and_then(|name| self.journal.windows().merged(name));
            let counts = in_valkey
                || parts.iter().any(|part| part.buckets().len() > 0)
                || of_key.content.exceeds(query, embedded.as_ref());
            let reading = counts.then(|| {
                of_key.content.read_with(query, &parts, embedded.as_ref(), lookup.now_for(read))
            });
            found.is_partial |= reading.as_ref().is_some_and(|it| !it.complete);
            found.is_partial |= counts && read_of(Key::of(name).unit())?.content.marks(query);
            found.is_partial |= known_ms.is_some_and(|it| of_key.content.may_count_twice(it));
            found.readings.push(reading);
            found.has_lost |= of_key.has_lost;

            let regions = lookup.state.regions_of_flow(read.counted_flow(flow.name()));
            self.judge(
                &of_key.view,
                query,
                regions.unwrap_or_default(),
                lookup.reader.received_ms,
                &mut found,
            );
        }

        // A full server takes no events, so a lag is then a failure of Valkey.
        let is_lagging = found.lag_ms >= self.settings().partial_after_ms;
        found.has_lost |= is_lagging && keys.iter().any(|key| self.storage.is_full(key.lane()));
        found.is_partial |= found.has_lost || is_lagging;
        Some(found)
    }

    /// Returns what replicas add to a series. A member that still writes to Valkey sends its own backfill.
    fn replica_parts(&self, view: &View, series: u128) -> impl Iterator<Item = WindowSeries> {
        let parts = self.journal.windows().replica_parts(series).into_iter();
        parts.filter(|(member, _)| self.is_silence(view.age_of(*member))).map(|(_, part)| part)
    }

    /// Returns the values over this node's own events, after [`Self::look_up`] has failed.
    pub(crate) fn local_values(&self, lookup: &Lookup<'_>) -> Vec<Option<Value>> {
        let mut keys: Vec<Key> = Vec::new();
        let read_keys = lookup.windows.iter().map(|(_, _, series)| Key::of(*series));
        for key in read_keys.chain(lookup.reserved.iter().map(|(key, _)| *key)) {
            if !keys.contains(&key) {
                keys.push(key);
            }
        }

        let mut values = vec![None; lookup.windows.len()];
        for key in keys {
            let reserved = lookup.reserved.iter().find(|(known, _)| *known == key);
            let reserved = reserved.map(|(_, entry)| entry);
            self.journal.valkey().waiting.read_local(key, &lookup.reader, reserved, |content| {
                for ((read, _, series), value) in lookup.windows.iter().zip(&mut values) {
                    if Key::of(*series) == key
                        && let Some(query) = Query::of(*series, read, lookup.as_of)
                    {
                        *value = content.read(query, None, lookup.now_for(read)).value.ok();
                    }
                }
            });
        }
        values
    }

    /// Adds what a lane may lack of a window.
    fn judge(
        &self,
        view: &View,
        Query { span, as_of, .. }: Query,
        regions: &[String],
        now_ms: i64,
        found: &mut Found,
    ) {
        // A key expires by the clock, so a request that is later than the grace may miss events.
        let kept_from_ms = now_ms - grace_ms(span);
        let first_end = span.leaves_at(TimestampMs(view.started_ms.unwrap_or(now_ms)));
        found.is_partial |= as_of.max(first_end).0 < kept_from_ms;

        let loss = self.loss(view, span, as_of, regions);
        found.is_partial |= loss.is_partial;
        found.has_lost |= loss.has_failed;

        let peers = &self.backfill.peers;
        if peers.is_alone() {
            return;
        }
        for peer in peers.roster().iter().filter(|peer| allows_region(regions, &peer.region)) {
            found.lag_ms = found.lag_ms.max(member_lag_ms(view, peer, peers.now()));
        }
        for gone in peers.departures().iter().filter(|it| as_of < span.leaves_at(it.removed_at)) {
            let last_ms = gone.removed_at.0 - peers.last_counts_wait().as_millis() as i64;
            found.is_partial |=
                !view.has_until(gone.node_id, last_ms) && !peers.is_settled(gone.node_id);
        }
    }

    /// Returns whether decisions are partial because a member is away without an orderly stop.
    pub fn waits_for(&self, peer: &WindowPeer) -> bool {
        let now = self.backfill.peers.now();
        let is_lagging = |lane: usize| {
            let view = self.lanes[lane].view.load();
            self.is_up(lane) && member_lag_ms(&view, peer, now) >= self.settings().partial_after_ms
        };
        self.is_away(peer.node_id) && (0..self.lanes.len()).any(is_lagging)
    }

    async fn read_key(&self, client: &Client, key: Key, lookup: &Lookup<'_>) -> Option<KeyRead> {
        let lane = key.lane();
        if !self.is_up(lane) {
            return None;
        }

        // These are taken before the read, so that they claim nothing that it lacks.
        let lacks_inherited =
            self.journals().iter().skip(1).any(|journal| self.is_behind(journal, lane));
        let view = self.lanes[lane].view.load_full();
        let (floor, mut waiting) = self.journal.valkey().waiting.of_key(key);

        // No batch would end the reservations of a lane that is behind or held.
        let may_reserve = !self.is_behind(&self.journal, lane) && !self.holds_writes(lane);
        let reserved = lookup.reserved.iter().find(|(known, _)| *known == key && may_reserve);
        let journal = self.journal.id();
        let request = KeyRequest {
            key,
            journal,
            reader: &lookup.reader,
            reserved: reserved.map(|(_, entry)| entry),
            waiting: &waiting,
        };
        let stored = self.storage.read(client, client.lane_keys(lane), request).await?;
        for id in &stored.expired {
            self.cancel(key, *id);
        }

        let cursor = Cursor::decode(&stored.cursor)?;
        let sent = next_offset(&self.journal, &cursor);
        waiting.retain(|placed| placed.place >= sent);

        let known = view.cursor(journal);
        let has_new_gap = cursor.gap.map(|gap| gap.events_ms) > known.gap.map(|gap| gap.events_ms);
        let is_set_back = cursor.complete_ms < known.complete_ms || has_new_gap;
        let has_lost = sent < floor || lacks_inherited || is_set_back;
        Some(KeyRead { content: stored.into_content(waiting, &lookup.reader), view, has_lost })
    }
}

/// Returns how far a lane may be behind a member.
fn member_lag_ms(view: &View, peer: &WindowPeer, now: Duration) -> u64 {
    let since = now.saturating_sub(view.asked);
    let lag_ms = view
        .age_of(peer.node_id)
        .map_or(LAG_UNKNOWN_MS, |age| (age + since).as_millis() as u64 + 1);

    // A member announces its stop only once Valkey has all its events.
    let is_known = lag_ms != LAG_UNKNOWN_MS || !peer.quiet.has_stopped();
    let quiet_ms = lag::lag_ms(peer.quiet.until().filter(|_| is_known), now);
    lag_ms.min(quiet_ms)
}
