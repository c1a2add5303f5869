//! Journal reads: by id and by request.

use verdict_config::TimestampMs;
use verdict_config::time::HOUR_MS;

use super::columns::Columns;
use super::core::JournalCore;
use super::event_part::Parts;
use super::frame::KIND_RECORD;
use super::head::{RecordHead, read_head, split_part};
use super::keys::KeyLookup;

use super::requests::RequestGuard;
use super::segment::{Segment, SegmentIndex};

use super::{DecisionId, JournalError, Reservation, Sensitive, StoredRecord, content_hash};

const NO_RECORD: &str = "another record stands there";

impl JournalCore {
    pub fn get(&self, id: DecisionId) -> Result<Option<StoredRecord>, JournalError> {
        let Some((segment, offset)) = self.find_record(id)? else { return Ok(None) };
        let stored = self.record_at(&segment, offset)?;
        let other = || JournalError::corrupted(&segment.path, offset.into(), NO_RECORD);
        if stored.id == id { Ok(Some(stored)) } else { Err(other()) }
    }

    pub fn record_at(&self, segment: &Segment, offset: u32) -> Result<StoredRecord, JournalError> {
        let damaged = |detail: &str| JournalError::corrupted(&segment.path, offset.into(), detail);
        let (kind, payload) = segment.frame(offset)?;
        self.read_record(kind, &payload, &damaged)
    }

    pub fn read_record(
        &self,
        kind: u8,
        payload: &[u8],
        damaged: &dyn Fn(&str) -> JournalError,
    ) -> Result<StoredRecord, JournalError> {
        let parts = Parts::split(kind, payload).map_err(|detail| damaged(&detail))?;
        let events = parts.decode_events(&self.keys).unwrap_or_default();
        let (head, rest) =
            read_head::<RecordHead>(parts.plain).map_err(|detail| damaged(&detail))?;
        if parts.kind != KIND_RECORD {
            return Err(damaged(NO_RECORD));
        }
        let (open, sealed) = split_part(rest).ok_or_else(|| damaged("the open part is cut off"))?;
        let mut stored = self.decrypt_record(&head, open.to_vec(), sealed, damaged)?;
        if let Some(parts) = self.protect(&head, &stored) {
            stored.open = parts.open;
            stored.sensitive = parts.sensitive;
        }
        Ok(StoredRecord { events: self.tombstones.filter(events), ..stored })
    }

    /// Returns a record from its parts, without the events of its units. No reader may get it before
    /// [`Self::protect`].
    pub fn decrypt_record(
        &self,
        head: &RecordHead<'_>,
        open: Vec<u8>,
        sealed: &[u8],
        damaged: &dyn Fn(&str) -> JournalError,
    ) -> Result<StoredRecord, JournalError> {
        let id = DecisionId(head.id);
        let sensitive = match &head.key {
            None => Sensitive::None,
            Some(reference) => match self.keys.find(reference)? {
                KeyLookup::Erased => Sensitive::Erased,
                KeyLookup::Corrupted => {
                    self.shelf.suspects.lock().insert(super::JournalPart::UnitKeys);
                    return Err(damaged("the key of its unit cannot be read"));
                }
                KeyLookup::Key(key) => key
                    .open(sealed, &id.0.to_le_bytes())
                    .map(Sensitive::Plain)
                    .ok_or_else(|| damaged("the sensitive part does not open with its key"))?,
            },
        };
        Ok(StoredRecord {
            id,
            at: TimestampMs(head.at_ms),
            imported_at: head.imported_ms().map(TimestampMs),
            flow: head.flow.to_string(),
            outcome: head.outcome,
            test: head.test,
            open,
            sensitive,
            events: Vec::new(),
        })
    }

    pub fn contains(&self, id: DecisionId) -> Result<bool, JournalError> {
        Ok(self.find_record(id)?.is_some())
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
            let same_body = known == body as u64 || known == content_hash(body_sha256) as u64;
            return Ok(Reservation::Known { id, same_body });
        }
        Ok(Reservation::New(RequestGuard::take(&self.in_flight, &mut shard, request, body)))
    }

    fn find_request(&self, request: u128) -> Result<Option<(DecisionId, u64)>, JournalError> {
        let hours = i64::from(self.options.request_hours);
        let since = self.now().0.saturating_sub(hours.saturating_mul(HOUR_MS));

        // An older segment may be in the archive only, and its requests no longer count.
        let candidates = self.segments_with_request(request, since);
        for segment in candidates.iter().filter(|segment| segment.span().at_max >= since) {
            if let Some(row) = segment.find_request(request)?.filter(|row| row.at_ms >= since) {
                return Ok(Some((DecisionId(row.id), row.body)));
            }
        }
        Ok(None)
    }

    /// Calls `read` with the columns of a segment. Decisions wait meanwhile if it is the active one.
    pub fn with_columns<T>(
        &self,
        segment: &Segment,
        read: impl FnOnce(&Columns) -> T,
    ) -> Result<T, JournalError> {
        // One lock covers the choice and the read, because the segment may be sealed meanwhile.
        let columns = match &*segment.index.read() {
            SegmentIndex::Live(index) => return Ok(read(&index.columns)),
            SegmentIndex::Sealed(sidecar) => {
                self.columns.load((segment.number, 0), || sidecar.columns())
            }
            SegmentIndex::Packed(pack) => {
                self.columns.load((segment.number, pack.name.generation), || pack.columns())
            }
        };
        Ok(read(&*columns?))
    }
}
