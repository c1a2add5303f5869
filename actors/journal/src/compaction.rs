//! Compaction: it writes the frames of a closed segment that stay into compressed blocks.
//!
//! The same step later takes out what has expired, adds a newly indexed field, encrypts a newly marked
//! one, and forgets the terms and texts of an erased unit.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use verdict_config::time::DAY_MS;
use verdict_consensus::ContentHash;
use verdict_decisions::OpenRecord;
use verdict_experiments::event::UnitId;
use verdict_supervision::pace::Pace;

use super::core::JournalCore;
use super::event_part::Parts;
use super::frame::{
    FILE_HEAD_BYTES, Frames, KIND_ENCRYPTED_OUTCOME, KIND_OUTCOME, KIND_RECORD, Step,
};
use super::head::{KeyRef, RecordHead, push_head, push_part, read_head, split_part};
use super::index::{COPY_BODY, Index};
use super::keys::{KeyLookup, NODE_SLOT};
use super::pack::blocks::{self, Effort, Frame, Pause, Writer, Written};
use super::pack::{FlowSummary, Pack, PackName, Shelf, Summary};
use super::policy::{Marks, Policy};
use super::segment::{Segment, SegmentIndex};
use super::{DecisionId, JournalError, Sensitive, StoredRecord, events, files, low_priority, tail};

/// The pauses of a compaction beside decisions, in multiples of its work.
const PAUSE_FACTOR: u32 = 3;
/// The time after a decision in which it still pauses. Requests come in bursts, and on one processor
/// the next one cannot be counted before a pause.
const BUSY_FOR: Duration = Duration::from_millis(20);

/// The frames that a compaction drops, unless a hold keeps them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    Nothing,
    /// Those that are too old at a time.
    Expired(i64),
    All,
}

impl Cut {
    /// Returns whether it drops the frames of a flow until a time.
    pub fn drops(self, keep_days: u32, at_ms: i64) -> bool {
        match self {
            Self::Nothing => false,
            Self::Expired(now_ms) => at_ms < now_ms.saturating_sub(i64::from(keep_days) * DAY_MS),
            Self::All => true,
        }
    }
}

/// A compacted segment that is being built.
pub struct Packer {
    writer: Writer,
    index: Index,
    flows: BTreeMap<String, FlowSummary>,
    end: u32,
    effort: Effort,
}

/// The flow of a frame, which is empty unless it is a record, and its time.
pub struct Origin {
    pub flow: String,
    pub at_ms: i64,
    is_backdated: bool,
    /// The body and the target of its row in the index of outcomes.
    outcome: Option<(u128, u128)>,
}

impl Origin {
    pub fn of(frame: &Frame) -> Result<Self, String> {
        Self::with_head(frame).map(|(origin, _)| origin)
    }

    /// Also returns the head of a record.
    fn with_head(frame: &Frame) -> Result<(Self, Option<RecordHead<'static>>), String> {
        let parts = Parts::split(frame.kind, &frame.payload)?;
        if parts.kind == KIND_RECORD {
            let (head, _) = read_head::<RecordHead>(parts.plain)?;
            let at_ms = head.written_ms().max(parts.recorded_ms.unwrap_or(i64::MIN));
            let is_backdated = head.is_backdated();
            let origin = Self { flow: head.flow.to_string(), at_ms, is_backdated, outcome: None };
            return Ok((origin, Some(head)));
        }

        let mut index = Index::default();
        index.push_frame(frame.kind, &frame.payload, frame.offsets.clone())?;
        let outcome = index.outcomes.first().map(|row| (row.body, row.target));
        let at_ms = index.span.at_max;
        Ok((Self { flow: String::new(), at_ms, is_backdated: false, outcome }, None))
    }
}

/// A record as a compacted segment has it, with what the index needs.
struct Shrunk {
    payload: Vec<u8>,
    /// The time of the events of its units.
    recorded_ms: Option<i64>,
    head: RecordHead<'static>,
    stored: Result<StoredRecord, JournalError>,
}

impl Packer {
    fn new(effort: Effort) -> Self {
        let writer = Writer::new(effort);
        Self { writer, index: Index::default(), flows: BTreeMap::new(), end: 0, effort }
    }

    /// Adds a frame that the index has already.
    fn push(
        &mut self,
        frame: &Frame,
        origin: Origin,
        is_held: bool,
        pause: Pause<'_>,
    ) -> Result<(), JournalError> {
        self.writer.push(frame, origin.is_backdated, pause)?;
        self.end = frame.offsets.end;
        let flow = self.flows.entry(origin.flow).or_insert_with_key(|name| FlowSummary {
            name: name.clone(),
            frames: 0,
            at_max: i64::MIN,
            mark: 0,
            is_held: true,
        });
        flow.frames += 1;
        flow.at_max = flow.at_max.max(origin.at_ms);
        flow.is_held &= is_held;
        Ok(())
    }

    /// Writes the files as the successor of `old`. Without a policy the rows count as lacking facts.
    fn finish(
        self,
        shelf: &Arc<Shelf>,
        (old, length): (PackName, u64),
        policy: Option<&Policy>,
    ) -> Result<Pack, JournalError> {
        let Written { file, table, content } = self.writer.finish()?;
        let generation =
            verdict_supervision::clock::now().0.cast_unsigned().max(old.generation + 1);
        let name = PackName { generation, content, ..old };
        // Blocks that are in the archive only stay there. Those on the disk may be corrupted.
        if name.content != old.content || shelf.folder.join(name.blocks()).exists() {
            files::ensure_file(&shelf.folder, &name.blocks(), &file)?;
            files::sync_folder(&shelf.folder)?;
        }
        let mut flows: Vec<FlowSummary> = self.flows.into_values().collect();
        flows.iter_mut().for_each(|it| it.mark = policy.map_or(0, |policy| policy.mark(&it.name)));
        let holds = policy.map_or(0, Policy::holds_mark);
        let summary = Summary { bytes: file.len() as u64, flows, holds };
        let length = length.max(self.end.into());
        let blocks = (&summary, &*file, &*table);
        Pack::write(shelf, (name, length), &self.index, blocks, self.effort)
    }

    /// Builds a lost index again. Returns it with the number of corrupted blocks, which it drops.
    pub fn rebuild(shelf: &Arc<Shelf>, name: PackName) -> Result<(Pack, u64), JournalError> {
        let (mut packer, mut corrupted) = (Self::new(Effort::THOROUGH), 0);
        for frames in blocks::read_file(&shelf.read_blocks(name)?) {
            corrupted += u64::from(frames.is_none());
            for frame in frames.iter().flatten() {
                let Ok(origin) = Origin::of(frame) else { continue };
                let _ = packer.index.push_frame(frame.kind, &frame.payload, frame.offsets.clone());
                packer.push(frame, origin, false, &mut || ())?;
            }
        }
        Ok((packer.finish(shelf, (name, 0), None)?, corrupted))
    }
}

impl JournalCore {
    /// Adds a frame to an index, a record with its facts.
    pub fn index_frame(
        &self,
        index: &mut Index,
        (kind, payload): (u8, &[u8]),
        offsets: Range<u32>,
        marks: &mut Marks<'_>,
    ) -> Result<(), JournalError> {
        let offset = offsets.start;
        let damaged = |detail: &str| JournalError::corrupted(&self.folder, offset.into(), detail);
        if index.push_frame(kind, payload, offsets).map_err(|detail| damaged(&detail))?.is_some() {
            self.index_facts(index, offset, self.read_record(kind, payload, &damaged), marks)?;
        }
        Ok(())
    }

    /// Does the same for a record that is decoded already, and returns its payload.
    fn index_shrunk(
        &self,
        index: &mut Index,
        record: Shrunk,
        offsets: Range<u32>,
        marks: &mut Marks<'_>,
    ) -> Result<Vec<u8>, JournalError> {
        let offset = offsets.start;
        if let Some(recorded_ms) = record.recorded_ms {
            index.push_events(recorded_ms, offsets.end.into());
        }
        index.push_record(&record.head, offset);
        self.index_facts(index, offset, record.stored, marks)?;
        Ok(record.payload)
    }

    fn index_facts(
        &self,
        index: &mut Index,
        offset: u32,
        stored: Result<StoredRecord, JournalError>,
        marks: &mut Marks<'_>,
    ) -> Result<(), JournalError> {
        let facts = match stored {
            Err(JournalError::Corrupted { .. }) => self.facts_of_unreadable()?,
            stored => self.facts_of(&stored?, marks.policy),
        };
        index.columns.set_facts(&mut index.numbers, [(offset, facts)], marks);
        Ok(())
    }

    /// Replaces a closed segment by a compacted one, or drops it if no frame stays.
    pub fn compact(&self, segment: &Arc<Segment>, cut: Cut) -> Result<(), JournalError> {
        self.compact_without(segment, cut, &BTreeSet::new())
    }

    /// Does what [`Self::compact`] does. The hold of their flow does not keep the records in `unneeded`.
    pub fn compact_without(
        &self,
        segment: &Arc<Segment>,
        cut: Cut,
        unneeded: &BTreeSet<DecisionId>,
    ) -> Result<(), JournalError> {
        let span = segment.span();
        let effort = Effort::of_segment(segment.length(), span.at_max.abs_diff(span.at_min));
        let (retention, mut packer) = (self.retention(), Packer::new(effort));
        let (policy, mut dropped) = (&retention.policy, BTreeMap::new());
        let mut marks = Marks::new(policy);
        let records = || self.counts.records.load(Ordering::Relaxed);
        let mut pace =
            Pace::new(Instant::now(), records()).with_pause_factor(PAUSE_FACTOR).busy_for(BUSY_FOR);
        // A rewrite erases or frees space, and keeps its segment's index locked.
        let may_rest = cut != Cut::All && segment.with_pack(|_| ()).is_none();
        let mut pause = || {
            if may_rest && self.maintenance.has_time() {
                pace.rest(records());
            }
        };
        self.each_frame(segment, &mut |mut frame| {
            pause();
            let at = frame.offsets.start.into();
            let (origin, head) = Origin::with_head(&frame)
                .map_err(|detail| JournalError::corrupted(&segment.path, at, detail))?;
            let keep_days = policy.keep_days(&origin.flow, self.options.days_max);
            let is_due = cut.drops(keep_days, origin.at_ms);
            if is_due && !self.is_held(&frame, &origin, policy, unneeded)? {
                let at_max = dropped.entry(origin.flow).or_insert(i64::MIN);
                *at_max = origin.at_ms.max(*at_max);
                return Ok(());
            }

            let offsets = frame.offsets.clone();
            let shrunk = head.and_then(|head| self.shrink(&frame, head));
            if let Some(record) = shrunk {
                frame.payload =
                    self.index_shrunk(&mut packer.index, record, offsets, &mut marks)?;
            } else {
                let content = (frame.kind, frame.payload.as_slice());
                self.index_frame(&mut packer.index, content, offsets, &mut marks)?;
            }
            packer.push(&frame, origin, is_due, &mut pause)
        })?;
        self.note_expired(segment.number, dropped)?;
        if packer.flows.is_empty() {
            return self.replace_segment(segment, None);
        }
        // The records must not be durable before their keys.
        self.keys.sync()?;
        files::write_format(&self.folder)?;
        let first = PackName { number: segment.number, generation: 0, content: 0 };
        let old = segment.with_pack(|pack| pack.name).unwrap_or(first);
        let finish = || packer.finish(&self.shelf, (old, segment.length()), Some(policy));
        let has_time = may_rest && self.maintenance.has_time();
        let pack = low_priority::run(segment.length(), has_time, finish)?;
        self.replace_segment(segment, Some(pack))
    }

    /// Visits all frames of a closed segment. It refuses a corrupted one, which then stays as it is.
    pub fn each_frame(
        &self,
        segment: &Segment,
        visit: &mut dyn FnMut(Frame) -> Result<(), JournalError>,
    ) -> Result<(), JournalError> {
        let damaged = |at| {
            self.shelf.suspect(segment.number);
            JournalError::corrupted(&segment.path, at, "it cannot be compacted")
        };
        if let SegmentIndex::Packed(pack) = &*segment.index.read() {
            let file = self.shelf.read_blocks(pack.name)?;
            if file.len() as u64 != pack.summary.bytes {
                return Err(damaged(file.len() as u64));
            }
            return blocks::read_file(&file).try_for_each(|frames| {
                frames.ok_or_else(|| damaged(0))?.into_iter().try_for_each(&mut *visit)
            });
        }
        let mut next = FILE_HEAD_BYTES as u64;
        while next < segment.length() {
            let (start, chunk) = (next, tail::read_chunk(segment, next..segment.length())?);
            for step in Frames::new(&chunk, 0) {
                let Step::Frame { header, payload, .. } = step else { break };
                let frame = Frame::new(next as u32, header.kind, payload);
                next = frame.offsets.end.into();
                visit(frame)?;
            }
            if next == start {
                return Err(damaged(next));
            }
        }
        Ok(())
    }

    /// Returns a record without what a compacted segment does not need, and with its open
    /// part in full, which the block then compresses beside its neighbours.
    fn shrink(&self, frame: &Frame, mut head: RecordHead<'static>) -> Option<Shrunk> {
        let Parts { plain, recorded_ms, .. } = Parts::split(frame.kind, &frame.payload).ok()?;
        let (_, rest) = split_part(plain)?;
        let (open, sealed) = split_part(rest)?;
        let low = |hash: u128| u128::from(hash as u64);
        head.request = head.request.map(|(request, body)| (low(request), low(body)));
        head.key.iter_mut().for_each(|key| key.unit = 0);
        head.windows = events::strip(&head.windows).unwrap_or(head.windows);

        let mut open = self.expand(open);
        let mut sealed = Cow::Borrowed(sealed);
        let at = frame.offsets.start.into();
        let damaged = |detail: &str| JournalError::corrupted(&self.folder, at, detail);
        let mut stored = self.decrypt_record(&head, open.clone(), &sealed, &damaged);
        if let Ok(stored) = &mut stored
            && let Some(parts) = self.protect(&head, stored)
        {
            if self.reseal(&mut head, &mut sealed, &parts.sensitive).is_some() {
                open = self.expand(&parts.open);
            }
            stored.open = parts.open;
            stored.sensitive = parts.sensitive;
        }

        // A record has no sender, so its plain part is the end of the payload.
        let mut payload = Vec::with_capacity(frame.payload.len() + open.len());
        payload.extend_from_slice(&frame.payload[..frame.payload.len() - plain.len()]);
        push_head(&mut payload, &head).ok()?;
        push_part(&mut payload, &open);
        payload.extend_from_slice(&sealed);
        Some(Shrunk { payload, recorded_ms, head, stored })
    }

    fn expand(&self, open: &[u8]) -> Vec<u8> {
        let template = OpenRecord::stored_flow(open).map(|it| self.flows.template(ContentHash(it)));
        let full = template.and_then(|template| OpenRecord::expand(open, &template.ok()?).ok());
        full.unwrap_or_else(|| open.to_vec())
    }

    /// Replaces the sealed part of a record. Returns `None` if the record must stay as it is.
    fn reseal(
        &self,
        head: &mut RecordHead<'_>,
        sealed: &mut Cow<'_, [u8]>,
        sensitive: &Sensitive,
    ) -> Option<()> {
        let Sensitive::Plain(plain) = sensitive else {
            // Without an erasure the key was lost, and a repair may bring it back.
            self.tombstones.may_cover(head.at_ms).then_some(())?;
            // No erasure destroys the node's key, so the sealed part itself must go.
            if head.key.take_if(|key| key.slot == NODE_SLOT).is_some() {
                *sealed = Cow::Borrowed(&[]);
            }
            return Some(());
        };

        // A new key of the unit could outlive an erasure that is on its way. Tombstones cover the node's.
        let reference = head.key.unwrap_or(KeyRef { slot: NODE_SLOT, id: 0, unit: 0 });
        let KeyLookup::Key(key) = self.keys.find(&reference).ok()? else { return None };
        *sealed = Cow::Owned(key.seal(plain, &head.id.to_le_bytes()).ok()?);
        head.key = Some(reference);
        Some(())
    }

    /// Returns whether a frame is of a unit with a hold, or is an outcome of such a unit's decision.
    fn is_held(
        &self,
        frame: &Frame,
        origin: &Origin,
        policy: &Policy,
        unneeded: &BTreeSet<DecisionId>,
    ) -> Result<bool, JournalError> {
        if policy.holds.is_empty() {
            return Ok(false);
        }
        let damaged = |detail: &str| JournalError::corrupted(&self.folder, 0, detail);
        let parts = Parts::split(frame.kind, &frame.payload).map_err(|detail| damaged(&detail))?;
        let record = match origin.outcome {
            Some((COPY_BODY, unit)) => {
                return Ok(policy.holds.contains(&UnitId(unit.to_le_bytes())));
            }
            Some((_, target)) if matches!(parts.kind, KIND_OUTCOME | KIND_ENCRYPTED_OUTCOME) => {
                let body = self.read_outcome(&parts).ok().flatten().map(|outcome| outcome.body);
                let body: serde_json::Value =
                    serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
                if let Some((key, unit)) = policy.unit_key.zip(body["unit"].as_str()) {
                    return Ok(policy.holds.contains(&UnitId::new(&key, unit)));
                }
                self.get(DecisionId(target))?
            }
            _ => frame
                .id
                .map(|_| self.read_record(frame.kind, &frame.payload, &damaged))
                .transpose()?,
        };
        let is_needed = record.as_ref().is_some_and(|it| !it.test && !unneeded.contains(&it.id));
        if is_needed && policy.holds.contains(&Policy::flow_hold(&origin.flow)) {
            return Ok(true);
        }
        let unit = record.and_then(|record| self.facts_of(&record, policy).unit);
        Ok(unit.is_some_and(|unit| policy.holds.contains(&unit)))
    }
}
