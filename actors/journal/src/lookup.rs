//! Journal reads: by id, by request and by search.

use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_config::time::HOUR_MS;

use super::columns::Columns;
use super::core::JournalCore;
use super::event_part::Parts;
use super::frame::KIND_RECORD;
use super::head::{RecordHead, read_head, split_part};
use super::keys::KeyLookup;
use super::query::{Page, SearchQuery};
use super::requests::RequestGuard;
use super::segment::{Segment, SegmentIndex};
use super::sidecar::Sidecar;
use super::{DecisionId, JournalError, Reservation, Sensitive, StoredRecord, content_hash};

const PAGE_DEFAULT: usize = 50;
const PAGE_MAX: usize = 1_000;
/// Maximum segments whose columns stay in memory.
const COLUMNS_CACHED_MAX: usize = 4;

impl JournalCore {
    pub fn get(&self, id: DecisionId) -> Result<Option<StoredRecord>, JournalError> {
        for segment in self.newest_first() {
            if let Some(row) = segment.find_id(id)? {
                return self.stored(&segment, id, row.offset).map(Some);
            }
        }
        Ok(None)
    }

    fn stored(
        &self,
        segment: &Segment,
        id: DecisionId,
        offset: u32,
    ) -> Result<StoredRecord, JournalError> {
        let damaged = |detail: &str| JournalError::corrupted(&segment.path, offset.into(), detail);
        let (kind, payload) = segment.frame(offset)?;
        let parts = Parts::split(kind, &payload).map_err(|detail| damaged(&detail))?;
        let events = parts.decode_events(&self.keys).unwrap_or_default();
        let (head, rest) =
            read_head::<RecordHead>(parts.plain).map_err(|detail| damaged(&detail))?;
        if parts.kind != KIND_RECORD || head.id != id.0 {
            return Err(damaged("another record stands there"));
        }
        let (open, sealed) = split_part(rest).ok_or_else(|| damaged("the open part is cut off"))?;
        let sensitive = match &head.key {
            None => Sensitive::None,
            Some(reference) => match self.keys.find(reference)? {
                KeyLookup::Erased => Sensitive::Erased,
                KeyLookup::Corrupted => return Err(damaged("the key of its unit cannot be read")),
                KeyLookup::Key(key) => key
                    .open(sealed, &id.0.to_le_bytes())
                    .map(Sensitive::Plain)
                    .ok_or_else(|| damaged("the sensitive part does not open with its key"))?,
            },
        };
        Ok(StoredRecord {
            id,
            at: TimestampMs(head.at_ms),
            flow: head.flow.into_owned(),
            outcome: head.outcome,
            test: head.test,
            open: open.to_vec(),
            sensitive,
            events: self.tombstones.filter(events),
        })
    }

    pub fn contains(&self, id: DecisionId) -> Result<bool, JournalError> {
        for segment in self.newest_first() {
            if segment.find_id(id)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reserves a request id, or returns the request or decision that has it. Bodies are compared
    /// by a keyed hash. Records of older programs contain a plain hash, which is compared as well.
    pub fn reserve(
        &self,
        request: u128,
        body_sha256: &[u8; 32],
    ) -> Result<Reservation, JournalError> {
        let body = self.keys.hash(b"request body", &[body_sha256]);
        // The shard stays locked during the lookup. A request is in an index before it leaves its
        // shard, so it is always found.
        let mut shard = self.in_flight.shard(request);
        if let Some(pending) = shard.get(&request) {
            let same_body = pending.body == body;
            return Ok(Reservation::InFlight { same_body, ended: pending.ended() });
        }
        if let Some((id, known)) = self.find_request(request)? {
            let same_body = known == body || known == content_hash(body_sha256);
            return Ok(Reservation::Known { id, same_body });
        }
        Ok(Reservation::New(RequestGuard::take(&self.in_flight, &mut shard, request, body)))
    }

    fn find_request(&self, request: u128) -> Result<Option<(DecisionId, u128)>, JournalError> {
        let hours = i64::from(self.options.request_hours);
        let since = self.now().0.saturating_sub(hours.saturating_mul(HOUR_MS));
        for segment in self.segments.read().iter().rev() {
            if segment.span().at_max < since {
                continue;
            }
            if let Some(row) = segment.find_request(request)?.filter(|row| row.at_ms >= since) {
                return Ok(Some((DecisionId(row.id), row.body)));
            }
        }
        Ok(None)
    }

    pub fn search(&self, query: &SearchQuery) -> Result<Page, JournalError> {
        let wanted = if query.limit == 0 { PAGE_DEFAULT } else { query.limit.min(PAGE_MAX) };
        let (from, mut before) = match query.cursor.as_deref() {
            None => (u64::MAX, usize::MAX),
            Some(cursor) => read_cursor(cursor).ok_or(JournalError::Cursor)?,
        };
        let mut page = Page::default();
        let mut budget = self.options.search_rows_max;
        let segments = self.newest_first();
        for segment in segments.iter().filter(|segment| segment.number <= from) {
            if segment.number != from {
                before = usize::MAX;
            }
            let span = segment.span();
            let outside = query.since.is_some_and(|since| span.at_max < since.0)
                || query.until.is_some_and(|until| span.at_min >= until.0);
            if outside {
                continue;
            }
            let mut scan = |columns: &Columns| {
                columns.search(query, before, wanted, &mut budget, &mut page.hits)
            };
            // One lock covers the choice and the scan, because the segment may be sealed meanwhile.
            let ended = match &*segment.index.read() {
                SegmentIndex::Live(index) => scan(&index.columns),
                SegmentIndex::Sealed(sidecar) => scan(&*self.columns_of(segment, sidecar)?),
            };
            if page.hits.len() == wanted || budget == 0 {
                let is_last =
                    ended == 0 && segments.last().is_some_and(|s| s.number == segment.number);
                page.next = (!is_last).then(|| format!("{}.{ended}", segment.number));
                break;
            }
        }
        Ok(page)
    }

    /// Returns the columns of a sealed segment.
    pub fn columns_of(
        &self,
        segment: &Segment,
        sidecar: &Sidecar,
    ) -> Result<Arc<Columns>, JournalError> {
        let mut cached = self.columns.lock();
        if let Some(at) = cached.iter().position(|(number, _)| *number == segment.number) {
            let found = cached.remove(at);
            let columns = Arc::clone(&found.1);
            cached.push(found);
            return Ok(columns);
        }
        drop(cached);
        let columns = Arc::new(sidecar.columns()?);
        let mut cached = self.columns.lock();
        if cached.len() >= COLUMNS_CACHED_MAX {
            cached.remove(0);
        }
        cached.push((segment.number, Arc::clone(&columns)));
        Ok(columns)
    }
}

fn read_cursor(text: &str) -> Option<(u64, usize)> {
    let (segment, row) = text.split_once('.')?;
    let place: (u64, usize) = (segment.parse().ok()?, row.parse().ok()?);
    // Accept only text that a page returned: no sign and no leading zeros.
    (format!("{}.{}", place.0, place.1) == text).then_some(place)
}
