//! The content of compacted segments, for tables outside the node.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value as Json;
use verdict_decisions::decision::Exposure;
use verdict_decisions::{DecisionRecord, OpenRecord};
use verdict_experiments::event::UnitId;
use verdict_experiments::export::ExposureRecord;

use super::core::JournalCore;
use super::event_part::Parts;
use super::frame::{KIND_ENCRYPTED_OUTCOME, KIND_ERASURE, KIND_OUTCOME, KIND_RECORD};
use super::head::{ErasureHead, read_head};
use super::pack::Pack;
use super::segment::Segment;
use super::{DecisionId, IMPORT_PREFIX, Journal, JournalError, Place, content_hash};
use super::{JournalFile, Sensitive, StoredOutcome, StoredRecord};

/// A segment that is compacted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompactedSegment {
    /// Its number.
    pub number: u64,
    /// The name of its blocks.
    pub blocks: String,
    /// The name of its index. It changes when records expire or their unit is erased.
    pub index: String,
}

/// A record or an outcome. A `unit_hash` is under the window key, and absent after an erasure.
#[derive(Debug)]
pub enum SegmentEntry<'a> {
    /// A decision.
    Decision {
        /// Its record. No value of the sensitive part may go into a table.
        record: &'a DecisionRecord,
        /// The stored flow that the record names.
        stored_flow: Option<[u8; 32]>,
        /// Whether its unit is erased.
        is_erased: bool,
        /// The hash of its unit.
        unit_hash: Option<u128>,
        /// Its exposures, each with the hash if it is of the decision's own unit.
        exposures: Vec<(Exposure, Option<u128>)>,
    },
    /// A flag evaluation that was an exposure.
    Exposure {
        /// Its open part.
        record: ExposureRecord,
        /// The hash of its unit.
        unit_hash: Option<u128>,
    },
    /// A reported outcome, once.
    Outcome {
        /// The outcome. Its body has no unit, and one of a unit has no id, which may name the unit.
        outcome: StoredOutcome,
        /// The flow of its decision, if the journal has that.
        flow: Option<&'a str>,
        /// The hash of the unit that it names.
        unit_hash: Option<u128>,
    },
}

type Visitor<'a> = &'a mut dyn FnMut(SegmentEntry<'_>) -> Result<(), JournalError>;

impl JournalCore {
    fn is_unit_erased(&self, unit: &str, at_ms: i64) -> bool {
        let key = self.retention().policy.unit_key;
        key.is_some_and(|key| self.tombstones.covers(UnitId::new(&key, unit), at_ms))
    }

    /// Hashes a unit under the window key. The key of units would not do, because backups have it.
    fn outside_hash(&self, unit: &str, at_ms: i64) -> Option<u128> {
        self.keys.window_key().filter(|_| !self.is_unit_erased(unit, at_ms))?;
        Some(self.keys.window_hash(b"table unit", &[unit.as_bytes()]))
    }

    fn visit_record(&self, stored: &StoredRecord, visit: Visitor<'_>) -> Result<(), JournalError> {
        let detail = format!("the record {} cannot be decoded", stored.id);
        let damaged = || JournalError::corrupted(&self.folder, 0, &detail);
        if stored.is_exposure() {
            let record = serde_json::from_slice(&stored.open).map_err(|_| damaged())?;
            let unit = match &stored.sensitive {
                Sensitive::Plain(unit) => str::from_utf8(unit).ok(),
                Sensitive::None | Sensitive::Erased => None,
            };
            let unit_hash = unit.and_then(|unit| self.outside_hash(unit, stored.at.0));
            return visit(SegmentEntry::Exposure { record, unit_hash });
        }
        let record: DecisionRecord = self.decode(stored).ok_or_else(damaged)?;
        let unit = record.unit().map(|unit| &**unit);
        let unit_hash = unit.and_then(|unit| self.outside_hash(unit, stored.at.0));
        let exposures = record.open.exposures();
        let input = if exposures.is_empty() { None } else { record.input().ok() };
        // The erasure of another unit would not reach this segment.
        let with_hash = |exposure: &Exposure| {
            let is_own = match input.as_ref().and_then(|input| input.get(&*exposure.unit)) {
                Some(Json::String(text)) => unit == Some(text.as_str()),
                Some(other) => unit == Some(other.to_string().as_str()),
                None => true,
            };
            (exposure.clone(), unit_hash.filter(|_| is_own))
        };
        let exposures = exposures.iter().map(with_hash).collect();

        let stored_flow = OpenRecord::stored_flow(&stored.open);
        let is_erased =
            record.is_erased() || unit.is_some_and(|unit| self.is_unit_erased(unit, stored.at.0));
        visit(SegmentEntry::Decision {
            record: &record,
            stored_flow,
            is_erased,
            unit_hash,
            exposures,
        })
    }

    /// Visits outcomes in the order of their decisions, so that each block of those is read once.
    fn visit_outcomes(
        &self,
        outcomes: Vec<StoredOutcome>,
        visit: Visitor<'_>,
    ) -> Result<(), JournalError> {
        let body_of = |outcome: &StoredOutcome| -> Json {
            serde_json::from_slice(&outcome.body).unwrap_or_default()
        };
        let with_decision = |outcome: StoredOutcome| {
            let id = body_of(&outcome)["decision_id"].as_str().and_then(|id| id.parse().ok());
            (id, outcome)
        };
        let mut outcomes: Vec<(Option<DecisionId>, _)> =
            outcomes.into_iter().map(with_decision).collect();
        outcomes.sort_by_key(|(id, _)| *id);
        for (id, mut outcome) in outcomes {
            let record = match id.map(|id| self.get(id)) {
                None | Some(Err(JournalError::Corrupted { .. })) => None,
                Some(record) => record?.filter(|record| !record.is_exposure()),
            };
            let flow = record.as_ref().map(|record| record.flow.trim_start_matches(IMPORT_PREFIX));
            let (mut body, mut unit_hash) = (body_of(&outcome), None);
            if let Some(Json::String(unit)) = body.get_mut("unit").map(Json::take) {
                if self.is_unit_erased(&unit, outcome.received_at.0) {
                    continue;
                }
                unit_hash = self.outside_hash(&unit, outcome.received_at.0);
                (outcome.id, outcome.body) = (String::new(), body.to_string().into_bytes());
            }
            visit(SegmentEntry::Outcome { outcome, flow, unit_hash })?;
        }
        Ok(())
    }
}

fn describe_compacted(newest_first: &[Arc<Segment>]) -> Vec<CompactedSegment> {
    let describe = |pack: &Pack| CompactedSegment {
        number: pack.name.number,
        blocks: pack.name.blocks(),
        index: pack.name.index(),
    };
    newest_first.iter().rev().filter_map(|segment| segment.with_pack(describe)).collect()
}

impl Journal {
    /// Hashes a sensitive value for a table, equally on all nodes. It needs the cluster's window key.
    #[must_use]
    pub fn table_hash(&self, value: &str) -> Option<u128> {
        let keys = &self.core().keys;
        keys.window_key().map(|_| keys.window_hash(b"table value", &[value.as_bytes()]))
    }

    /// Returns the compacted segments, oldest first.
    #[must_use]
    pub fn compacted_segments(&self) -> Vec<CompactedSegment> {
        describe_compacted(&self.core().newest_first())
    }

    /// Returns [`Self::compacted_segments`] and [`Self::files`], but only of some segments.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn list_segments(
        &self,
        numbers: &BTreeSet<u64>,
    ) -> Result<(Vec<CompactedSegment>, Vec<JournalFile>), JournalError> {
        let found = numbers.iter().rev().filter_map(|number| self.core().find_segment(*number));
        let segments: Vec<_> = found.collect();
        Ok((describe_compacted(&segments), self.files_of(&segments, self.places().end)?))
    }

    /// Visits the entries of a closed segment, without imported events and doubles. Returns the older
    /// segments with outcomes of the units that this one erases. Blocking.
    ///
    /// # Errors
    /// A frame cannot be read, or `visit` fails.
    pub fn read_entries(
        &self,
        number: u64,
        visit: Visitor<'_>,
    ) -> Result<BTreeSet<u64>, JournalError> {
        let (core, start) = (self.core(), Place::new(number, 0));
        let (mut outcomes, mut ids, mut outdated) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        let Some(segment) = self.first_segment(&(start..start.after())) else {
            return Ok(outdated);
        };
        let older_with = |key| {
            core.segments_with_outcome(key).into_iter().filter(move |other| other.number < number)
        };
        core.each_frame(&segment, &mut |frame| {
            let at = frame.offsets.start.into();
            let damaged = |detail: &str| JournalError::corrupted(&segment.path, at, detail);
            let parts = Parts::split(frame.kind, &frame.payload).map_err(|it| damaged(&it))?;
            match parts.kind {
                KIND_RECORD => {
                    let stored = core.read_record(frame.kind, &frame.payload, &damaged)?;
                    let is_double =
                        core.has_window_events(stored.id.0, true)? && self.is_double(stored.id)?;
                    if !stored.is_import() && !is_double {
                        core.visit_record(&stored, &mut *visit)?;
                    }
                }
                KIND_OUTCOME | KIND_ENCRYPTED_OUTCOME => {
                    let outcome = core.read_outcome(&parts).map_err(|it| damaged(&it))?;
                    let Some(outcome) = outcome else { return Ok(()) };
                    let id = content_hash(outcome.id.as_bytes());
                    // A repeat gets a second frame only if it adds events.
                    let mut is_new = ids.insert(id);
                    for other in older_with(id).filter(|_| parts.recorded_ms.is_some()) {
                        is_new &= other.find_outcome(id)?.is_none();
                    }
                    outcomes.extend(is_new.then_some(outcome));
                }
                KIND_ERASURE => {
                    let head = read_head::<ErasureHead>(parts.plain).map_err(|it| damaged(&it))?.0;
                    for other in older_with(head.unit) {
                        let has_unit = !other.outcomes_of(head.unit, 1)?.is_empty();
                        outdated.extend(has_unit.then_some(other.number));
                    }
                }
                _ => {}
            }
            Ok(())
        })?;
        core.visit_outcomes(outcomes, visit).map(|()| outdated)
    }
}
