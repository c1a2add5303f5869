//! In-memory index of the active segment, extended with each record.

use std::collections::HashMap;

use super::RolloutSample;
use super::columns::{Columns, Numbers, request_of};
use super::event_part::Parts;
use super::frame::{
    KIND_ENCRYPTED_OUTCOME, KIND_OUTCOME, KIND_OUTCOME_COPY, KIND_RECORD, KIND_SAMPLE,
    KIND_WINDOW_EVENTS,
};
use super::head::{
    CopyHead, EncryptedOutcomeHead, OutcomeHead, RecordHead, WindowEventsHead, read_head,
    sample_key, window_events_key,
};
use super::series_names::HashedMap;

/// The `body` in the row of a copy. A sample has its run there, which is less.
pub const COPY_BODY: u128 = 1 << 64;

/// The `body` in the row of window events. No run has this number.
pub const WINDOW_EVENTS_BODY: u128 = COPY_BODY - 1;

/// Returns whether a client sent the row's frame. Only then the body is a hash.
pub(super) fn is_reported(row: &OutcomeRow) -> bool {
    row.body > COPY_BODY
}

/// Index entry of one reported outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutcomeRow {
    /// Hash of the client's id.
    pub id: u128,
    /// Hash of the body.
    pub body: u128,
    /// The decision's id or the unit's hash.
    pub target: u128,
    pub offset: u32,
}

/// Time range of a segment's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// Times at which the node received the frames.
    pub at_min: i64,
    pub at_max: i64,
    /// Times in decision ids.
    pub id_min: i64,
    pub id_max: i64,
}

impl Default for Span {
    fn default() -> Self {
        Self { at_min: i64::MAX, at_max: i64::MIN, id_min: i64::MAX, id_max: i64::MIN }
    }
}

impl Span {
    /// The `id_min` of a segment with imported events. It excludes no id, so every program that
    /// reads the sidecar still finds them. With imported decisions, `id_min` is greater by 1 and the
    /// time of the oldest one, which still excludes no id.
    const WITH_IMPORTS: i64 = i64::MIN;

    /// Returns whether the segment has imported events or decisions.
    pub const fn has_imports(&self) -> bool {
        self.id_min < 0
    }

    fn oldest_imported_ms(&self) -> Option<i64> {
        let has_decisions = self.has_imports() && self.id_min != Self::WITH_IMPORTS;
        has_decisions.then(|| self.id_min - (Self::WITH_IMPORTS + 1))
    }

    /// Returns the span with the records' own times as `at_min` and `at_max`.
    pub fn of_records(self) -> Self {
        let Some(oldest_ms) = self.oldest_imported_ms() else { return self };
        Self { at_min: self.at_min.min(oldest_ms), at_max: self.id_max, ..self }
    }

    fn add_record(&mut self, head: &RecordHead<'_>) {
        let id_ms = super::DecisionId(head.id).at().0;
        self.widen(head.written_ms(), Some(id_ms));

        if head.imported_ms().is_some() {
            let oldest_ms = self.oldest_imported_ms().map_or(id_ms, |known| known.min(id_ms));
            self.id_min = Self::WITH_IMPORTS + 1 + oldest_ms;
        } else if !head.is_backdated() {
            // The clock may have gone back between the request and its id.
            self.id_max = self.id_max.max(head.at_ms);
        } else if !self.has_imports() {
            self.id_min = Self::WITH_IMPORTS;
        }
    }

    fn widen(&mut self, at: i64, id: Option<i64>) {
        self.at_min = self.at_min.min(at);
        self.at_max = self.at_max.max(at);
        if let Some(id) = id {
            self.id_min = self.id_min.min(id);
            self.id_max = self.id_max.max(id);
        }
    }
}

#[derive(Debug, Default)]
pub struct Index {
    pub columns: Columns,
    pub outcomes: Vec<OutcomeRow>,
    pub span: Span,
    /// End of the last frame with events; 0 without one.
    pub events_end: u32,
    pub numbers: Numbers,
    /// By decision id, whose low half is random.
    ids: HashedMap<u32>,
    requests: HashMap<u128, u32>,
    /// For a row whose request id was used before, the row of that use.
    earlier_uses: HashMap<u32, u32>,
    outcome_ids: HashMap<u128, u32>,
    targets: HashMap<u128, Vec<u32>>,
}

fn row_number(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

impl Index {
    pub fn push_record(&mut self, head: &RecordHead<'_>, offset: u32) {
        let row = row_number(self.columns.rows.len());
        self.ids.insert(head.id, row);
        if let Some(earlier) = request_of(head).and_then(|(key, _)| self.requests.insert(key, row))
        {
            self.earlier_uses.insert(row, earlier);
        }
        self.span.add_record(head);
        self.columns.push(&mut self.numbers, head, offset);
    }

    pub fn push_outcome(&mut self, row: OutcomeRow, at_ms: i64) {
        let number = row_number(self.outcomes.len());
        self.outcome_ids.insert(row.id, number);
        self.targets.entry(row.target).or_default().push(number);
        self.span.widen(at_ms, None);
        self.outcomes.push(row);
    }

    pub fn push_copy(&mut self, head: &CopyHead, offset: u32) {
        let row = OutcomeRow { id: head.id, body: COPY_BODY, target: head.unit, offset };
        self.push_outcome(row, head.received_ms);
    }

    pub fn push_encrypted_outcome(&mut self, head: &EncryptedOutcomeHead, offset: u32) {
        let row = OutcomeRow { id: head.id, body: head.body, target: head.key.unit, offset };
        self.push_outcome(row, head.received_ms);
    }

    pub fn push_sample(&mut self, sample: &RolloutSample, offset: u32) {
        let id = sample_key(sample.decision);
        let target = sample.unit.map_or(id, sample_key);
        self.push_outcome(OutcomeRow { id, body: sample.run.into(), target, offset }, sample.at_ms);
    }

    pub fn push_window_events(&mut self, head: &WindowEventsHead, offset: u32) {
        let id = window_events_key(head.id, head.takes_out);
        self.push_outcome(
            OutcomeRow { id, body: WINDOW_EVENTS_BODY, target: id, offset },
            head.received_ms,
        );
    }

    /// Adds the events of the frame that ends at `end`.
    pub fn push_events(&mut self, recorded_ms: i64, end: u64) {
        self.span.widen(recorded_ms, None);
        self.events_end = u32::try_from(end).unwrap_or(u32::MAX);
    }

    /// Adds a frame that was read. Returns a record's head, or why the frame is unreadable.
    pub fn push_frame(
        &mut self,
        kind: u8,
        payload: &[u8],
        offsets: std::ops::Range<u32>,
    ) -> Result<Option<RecordHead<'static>>, String> {
        let (offset, end) = (offsets.start, offsets.end.into());
        let Parts { kind, recorded_ms, plain: payload, .. } = Parts::split(kind, payload)?;
        if let Some(recorded_ms) = recorded_ms {
            self.push_events(recorded_ms, end);
        }
        match kind {
            KIND_RECORD => {
                let (head, _) = read_head::<RecordHead>(payload)?;
                self.push_record(&head, offset);
                Ok(Some(head))
            }
            KIND_OUTCOME => {
                let (head, body) = read_head::<OutcomeHead>(payload)?;
                let (id, body) =
                    (super::content_hash(head.id.as_bytes()), super::content_hash(body));
                let row = OutcomeRow { id, body, target: head.target, offset };
                self.push_outcome(row, head.received_ms);
                Ok(None)
            }
            KIND_OUTCOME_COPY => {
                self.push_copy(&read_head(payload)?.0, offset);
                Ok(None)
            }
            KIND_ENCRYPTED_OUTCOME => {
                self.push_encrypted_outcome(&read_head(payload)?.0, offset);
                Ok(None)
            }
            KIND_SAMPLE => {
                self.push_sample(&RolloutSample::decode(payload)?, offset);
                Ok(None)
            }
            KIND_WINDOW_EVENTS => {
                self.push_window_events(&read_head(payload)?.0, offset);
                Ok(None)
            }
            // Frames of unknown kinds are from newer programs.
            _ => Ok(None),
        }
    }

    pub fn find_id(&self, id: u128) -> Option<usize> {
        self.ids.get(&id).map(|row| *row as usize)
    }

    /// Returns the newest row of a request.
    pub fn find_request(&self, request: u128) -> Option<usize> {
        self.requests.get(&request).map(|row| *row as usize)
    }

    /// Returns the ids of at most `limit` records of a request.
    pub fn ids_of_request(&self, request: u128, limit: usize) -> Vec<u128> {
        let rows =
            std::iter::successors(self.requests.get(&request), |row| self.earlier_uses.get(*row));
        rows.take(limit).filter_map(|row| Some(self.columns.rows.get(*row as usize)?.id)).collect()
    }

    /// Returns a reported outcome by the hash of its id.
    pub fn find_outcome(&self, id: u128) -> Option<OutcomeRow> {
        self.outcomes.get(*self.outcome_ids.get(&id)? as usize).copied()
    }

    /// Returns the offsets of a target's reported outcomes.
    pub fn outcomes_of(&self, target: u128) -> Vec<u32> {
        let rows = self.targets.get(&target).map(Vec::as_slice).unwrap_or_default();
        rows.iter().filter_map(|row| self.outcomes.get(*row as usize)).map(|o| o.offset).collect()
    }
}
