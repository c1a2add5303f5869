//! The newest request ids of all nodes, which show where a request was decided and whether twice.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use crate::shard::HashedMap;
use crate::{NodeId, Request, Scope, StoreOptions};

/// Entries of a chunk. A snapshot shares full chunks instead of copying them.
const CHUNK_ENTRIES: usize = 1_024;

/// The origin of a first decision in an inherited journal. After a restore, a member can have its node's id.
const INHERITED_ORIGIN: NodeId = 0;

/// The origin of a decision that its node has lost with its counts.
const FORGOTTEN_ORIGIN: NodeId = 1 << 61;

/// The first decision that another node made for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FirstDecision {
    /// The node that made it.
    pub origin: NodeId,
    /// Its id.
    pub decision: u128,
}

impl FirstDecision {
    /// Returns whether a journal that this node has inherited holds it.
    #[must_use]
    pub const fn is_inherited(&self) -> bool {
        self.origin == INHERITED_ORIGIN
    }
}

/// The data of an own request beside its hash and decision.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Announcement {
    pub sequence: u64,
    pub scope: Scope,
}

/// Requests in the order of their arrival. The oldest leave first.
#[derive(Debug, Serialize, Deserialize)]
struct Log<T> {
    /// All chunks but the last are full.
    chunks: VecDeque<Arc<Vec<(Request, T)>>>,
    /// The position of the first entry of the first chunk.
    start: u64,
    /// The position of the newest entry by the low half of its hash.
    #[serde(skip)]
    positions: HashedMap<u64, u64>,
}

impl<T> Default for Log<T> {
    fn default() -> Self {
        Self { chunks: VecDeque::new(), start: 0, positions: HashedMap::default() }
    }
}

impl<T: Copy> Log<T> {
    fn len(&self) -> usize {
        self.chunks.back().map_or(0, |last| (self.chunks.len() - 1) * CHUNK_ENTRIES + last.len())
    }

    fn get(&self, hash: u128) -> Option<(Request, T)> {
        self.at(*self.positions.get(&(hash as u64))?).filter(|entry| entry.0.hash == hash)
    }

    fn entries(&self) -> impl DoubleEndedIterator<Item = (Request, T)> {
        self.chunks.iter().flat_map(|chunk| chunk.iter().copied())
    }

    fn at(&self, position: u64) -> Option<(Request, T)> {
        let index = position.checked_sub(self.start)? as usize;
        self.chunks.get(index / CHUNK_ENTRIES)?.get(index % CHUNK_ENTRIES).copied()
    }

    /// Appends an entry, and drops the oldest chunk if `entries_max` remain without it.
    fn push(&mut self, request: Request, data: T, entries_max: usize) {
        self.positions.insert(request.hash as u64, self.start + self.len() as u64);
        match self.chunks.back_mut().filter(|last| last.len() < CHUNK_ENTRIES) {
            Some(last) => Arc::make_mut(last).push((request, data)),
            None => self.chunks.push_back(Arc::new(vec![(request, data)])),
        }
        while self.len() >= entries_max.saturating_add(CHUNK_ENTRIES) {
            self.drop_oldest_chunk();
        }
    }

    fn drop_oldest_chunk(&mut self) {
        let Some(oldest) = self.chunks.pop_front() else { return };
        for (position, (request, _)) in (self.start..).zip(oldest.iter()) {
            if self.positions.get(&(request.hash as u64)) == Some(&position) {
                self.positions.remove(&(request.hash as u64));
            }
        }
        self.start += CHUNK_ENTRIES as u64;
    }

    /// Drops the oldest chunk if it is full and all its entries may go. Returns its last entry's data.
    fn expire_chunk(&mut self, may_go: impl Fn(Request, T) -> bool) -> Option<T> {
        let oldest = self.chunks.front()?;
        let (_, last) = *oldest.get(CHUNK_ENTRIES - 1)?;
        if !oldest.iter().rev().all(|(request, data)| may_go(*request, *data)) {
            return None;
        }

        self.drop_oldest_chunk();
        Some(last)
    }

    fn without_positions(&self) -> Self {
        Self { chunks: self.chunks.clone(), start: self.start, positions: HashedMap::default() }
    }

    fn find_positions(&mut self) {
        let hashes = self.entries().map(|(request, _)| request.hash);
        self.positions = hashes.map(|hash| hash as u64).zip(self.start..).collect();
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Requests {
    own: Log<Announcement>,
    others: Log<NodeId>,
    /// Own decisions that another node made first, until their events are taken out.
    pub doubles: BTreeSet<u128>,
}

const fn time_ms(decision: u128) -> u64 {
    (decision >> 80) as u64
}

/// Returns whether two decisions with one request id belong to one request. A client may use an id
/// again after the time for which nodes remember it.
const fn is_one_request(one: Request, other: Request, options: &StoreOptions) -> bool {
    time_ms(one.decision).abs_diff(time_ms(other.decision)) <= options.request_ms
}

/// Returns whether a decision is the first one of a known request, or a later use of its id.
const fn replaces(request: Request, known: Request, options: &StoreOptions) -> bool {
    if is_one_request(known, request, options) {
        request.decision < known.decision
    } else {
        request.decision > known.decision
    }
}

fn is_remembered(decision: u128, now: TimestampMs, request_ms: u64) -> bool {
    let until_ms = time_ms(decision).saturating_add(request_ms);
    now.0 <= i64::try_from(until_ms).unwrap_or(i64::MAX)
}

impl Requests {
    /// Adds an own request. One without events that another node has decided is the double whatever
    /// its id, and must not make that node take its events out.
    pub fn add_own(
        &mut self,
        request: Request,
        announcement: Announcement,
        has_events: bool,
        options: &StoreOptions,
    ) {
        let other = self.other(request.hash).map(|(other, _)| other);
        if let Some(other) = other.filter(|other| is_one_request(request, *other, options)) {
            if !has_events || other.decision < request.decision {
                self.add_double(request.decision, options);
            }
            if !has_events {
                return;
            }
        }
        self.own.push(request, announcement, options.requests_max);
    }

    pub fn add_other(&mut self, request: Request, origin: NodeId, options: &StoreOptions) {
        if let Some((own, _)) = self.own.get(request.hash)
            && is_one_request(own, request, options)
            && request.decision < own.decision
        {
            self.add_double(own.decision, options);
        }

        // An heir can respond with the record, which a removed member cannot.
        let is_news = self.other(request.hash).is_none_or(|(known, known_origin)| {
            replaces(request, known, options) || (known == request && known_origin != origin)
        });
        if is_news {
            self.others.push(request, origin, options.requests_max);
        }
    }

    /// Adds a request whose record this node has, although it has not announced it.
    pub fn add_missed(
        &mut self,
        request: Request,
        announcement: Announcement,
        is_inherited: bool,
        options: &StoreOptions,
    ) {
        if let Some((known, _)) = self.own.get(request.hash) {
            if !replaces(request, known, options) {
                return;
            }
            if is_inherited {
                // This node has decided a retry before it inherited the first decision.
                self.add_other(request, INHERITED_ORIGIN, options);
            }
        }
        self.add_own(request, announcement, true, options);
    }

    fn add_double(&mut self, decision: u128, options: &StoreOptions) {
        if self.doubles.len() < options.requests_max.saturating_add(CHUNK_ENTRIES) {
            self.doubles.insert(decision);
        }
    }

    pub fn first(&self, hash: u128, now: TimestampMs, request_ms: u64) -> Option<FirstDecision> {
        let (Request { decision, .. }, origin) = self.other(hash)?;
        is_remembered(decision, now, request_ms).then_some(FirstDecision { origin, decision })
    }

    pub fn own(&self, hash: u128, now: TimestampMs, request_ms: u64) -> Option<u128> {
        let (Request { decision, .. }, _) = self.own.get(hash)?;
        is_remembered(decision, now, request_ms).then_some(decision)
    }

    /// Counts in whole chunks.
    pub fn others_since(&self, since: TimestampMs) -> usize {
        let is_old = |(request, _): &(Request, NodeId)| !is_remembered(request.decision, since, 0);
        let old = self.others.chunks.partition_point(|chunk| chunk.last().is_some_and(is_old));
        self.others.len().saturating_sub(old * CHUNK_ENTRIES)
    }

    /// Drops at most one chunk of each log, with decisions from before a time. Own requests after the
    /// sequence number `confirmed` stay. Returns the sequence number of the last own one that went.
    pub fn expire(&mut self, before: TimestampMs, confirmed: u64) -> Option<u64> {
        let is_old = |request: Request| !is_remembered(request.decision, before, 0);
        self.others.expire_chunk(|request, _| is_old(request));

        let last =
            self.own.expire_chunk(|request, own| is_old(request) && own.sequence <= confirmed)?;
        Some(last.sequence)
    }

    fn other(&self, hash: u128) -> Option<(Request, NodeId)> {
        self.others.get(hash).filter(|(_, origin)| *origin != FORGOTTEN_ORIGIN)
    }

    pub fn is_forgotten(&self, hash: u128) -> bool {
        self.others.get(hash).is_some_and(|(_, origin)| origin == FORGOTTEN_ORIGIN)
    }

    pub fn forget_other(&mut self, hash: u128, options: &StoreOptions) {
        if let Some((request, _)) = self.other(hash) {
            self.others.push(request, FORGOTTEN_ORIGIN, options.requests_max);
        }
    }

    /// Forgets the requests of an origin that no heir has announced.
    pub fn forget_origin(&mut self, origin: NodeId) {
        for chunk in &mut self.others.chunks {
            if chunk.iter().any(|(_, known)| *known == origin) {
                let entries = Arc::make_mut(chunk).iter_mut().filter(|(_, known)| *known == origin);
                entries.for_each(|(_, known)| *known = FORGOTTEN_ORIGIN);
            }
        }
    }

    /// Returns the own requests after a sequence number, ascending.
    pub fn own_after(&self, sequence: u64) -> impl Iterator<Item = (Request, Announcement)> {
        let is_sent = move |entry: &(Request, Announcement)| entry.1.sequence <= sequence;
        let chunks = &self.own.chunks;
        let first = chunks.partition_point(|chunk| chunk.last().is_none_or(is_sent));
        chunks
            .range(first..)
            .flat_map(move |chunk| &chunk[chunk.partition_point(is_sent)..])
            .copied()
    }

    /// Returns a copy for a snapshot, which cannot look requests up.
    pub fn to_saved(&self) -> Self {
        let (own, others) = (self.own.without_positions(), self.others.without_positions());
        Self { own, others, doubles: self.doubles.clone() }
    }

    /// Makes the requests of a snapshot ready for lookups.
    pub fn restore(&mut self) {
        self.own.find_positions();
        self.others.find_positions();
    }
}
