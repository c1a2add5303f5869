//! The part of one journal in the monitoring of units. Only ids and hashes leave its node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::schema::{CAUSE_FIELD, ORIGIN_FIELD, is_supplied};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_decisions::screening::{ChangedEntries, FlowHit, Glance, present_fields};
use verdict_decisions::{CompiledFlow, DecideRequest, DecisionRecord, OpenRecord};
use verdict_experiments::event::UnitId;
use verdict_journal::{DecisionId, Place, StoredRecord};
use verdict_rules::names::NameScratch;
use verdict_supervision::clock;
use verdict_supervision::pace::Pace;

use super::recorded_flow::flow_of;
use super::reviews::{self, is_unreadable};
use crate::core::RuntimeCore;
use crate::decide::{Timing, catch_panic, decide};
pub use crate::dismissals::NOTES_PREFIX;
use crate::error::RuntimeError;
use crate::handle::parts::Records;
use crate::recording::{Recording, record_error};

/// The time after which a page ends.
pub(super) const PAGE_TIME: Duration = Duration::from_millis(500);
/// The pauses of a scan beside decisions, in multiples of its work.
pub(super) const PAUSE_FACTOR: u32 = 3;
const DECISION_TIMEOUT: Duration = Duration::from_secs(8);

/// A screening that has reached every unit.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Baseline {
    /// The revision with its lists.
    pub revision: u64,
    /// The content hash of its flow.
    pub flow_hash: [u8; 32],
    /// The time before which it has seen all records.
    pub seen_before: TimestampMs,
}

/// The question for a page of a flow's records.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Scan {
    /// The flow.
    pub flow: String,
    /// The [`CompiledFlow::screening_hash`] that the node must serve.
    pub screening_hash: [u8; 32],
    /// The last revision in which people changed a screened list. The node must have it.
    pub edited_at: u64,
    /// The screening since which only entries have changed.
    pub baseline: Option<Baseline>,
    /// The start of the page.
    pub from: Place,
}

/// A record as monitoring knows it.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Sighting {
    /// Its id.
    pub id: u128,
    /// The id of the client's decision with the same input.
    pub origin: u128,
    /// Its unit, unless it has none or is erased.
    pub unit: Option<UnitId>,
    /// Whether it may have a new hit.
    pub may_hit: bool,
    /// Whether it has no name, or one that cannot be compared.
    pub is_unclear: bool,
    /// Whether it has names in a field that the flow no longer has.
    pub is_outgrown: bool,
    /// Whether it is past the flow's days.
    pub is_old: bool,
    /// The [`present_fields`] among those that the flow keeps.
    pub fields: u64,
}

/// The response to a [`Scan`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Sightings {
    /// The records.
    pub records: Vec<Sighting>,
    /// The ids of those that cannot be read.
    pub unreadable: Vec<u128>,
    /// The start of the next page, if there is one.
    pub next: Option<Place>,
}

/// A hit without any name of a party.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct KeyedHit {
    /// The hash of list, party and entry.
    pub key: String,
    /// The field.
    pub field: String,
    /// The position of the party.
    pub party: u32,
    /// The list.
    pub list: String,
    /// The entry.
    pub entry_id: String,
    /// Whether it is among the reasons of a recorded decision.
    pub is_shown: bool,
}

impl From<FlowHit<'_>> for KeyedHit {
    fn from(FlowHit { field, list, hit }: FlowHit<'_>) -> Self {
        let (field, list, entry_id) =
            (field.to_owned(), list.to_owned(), hit.entry_id().to_owned());
        Self { key: hit.found.key, field, party: hit.party, list, entry_id, is_shown: false }
    }
}

/// A live record of a unit that is not erased.
pub(super) struct Kept {
    pub stored: StoredRecord,
    pub record: DecisionRecord,
    pub input: Map<String, Json>,
    pub unit: Arc<str>,
}

impl Kept {
    pub fn of(
        core: &RuntimeCore,
        stored: Option<StoredRecord>,
    ) -> Result<Option<Self>, RuntimeError> {
        let Some(stored) = stored.filter(|stored| stored.imported_at.is_none()) else {
            return Ok(None);
        };
        let record = core.recording.decode(&stored)?;
        let journals = [&core.recording.journal, &core.journals.own];
        let is_erased = |unit: &str| {
            record.is_erased() || journals.iter().any(|it| it.is_name_erased(unit, stored.at))
        };
        let Some(unit) = record.unit().filter(|unit| !is_erased(unit)).cloned() else {
            return Ok(None);
        };
        Ok(Some(Self { input: record.input().map_err(record_error)?, stored, record, unit }))
    }

    /// Returns whether the flow was in shadow mode. Nobody has seen the hits of such a decision, so
    /// they are new when the flow goes live.
    pub fn is_shadow(&self) -> bool {
        self.record.open.shadow_outcome().is_some() && !self.record.open.is_imported()
    }

    pub fn origin(&self) -> DecisionId {
        let origin = self.input.get(ORIGIN_FIELD).and_then(|it| it.as_str()?.parse().ok());
        origin.unwrap_or(self.stored.id)
    }

    /// Returns whether the decision screened a field that a later flow lacks.
    fn is_outgrown(&self, core: &RuntimeCore, later: &CompiledFlow) -> bool {
        let is_lost = |name: &str| {
            self.input.contains_key(name)
                && later.schema().slot(name).is_none()
                && !is_supplied(name)
        };
        let has_screened = |flow: Arc<CompiledFlow>| {
            flow.screens()
                .filter_map(|it| flow.schema().field(it.slots().0))
                .any(|(name, _)| is_lost(name))
        };
        self.input.keys().any(|name| is_lost(name))
            && flow_of(core, &self.record.open, OpenRecord::stored_flow(&self.stored.open))
                .is_ok_and(has_screened)
    }

    /// Checks that a decision by a later flow would neither lose names nor lay a sensitive field open.
    fn check_copy(&self, core: &RuntimeCore, later: &CompiledFlow) -> Result<(), RuntimeError> {
        let open: Map<String, Json> =
            serde_json::from_slice(&self.record.open.input).unwrap_or_default();
        let mut plain = later.definition().fields.iter().filter(|(_, field)| !field.is_sensitive());
        // The new record also seals what it recognises by its form.
        let needs_mark = |name: &str| {
            !open.contains_key(name)
                && self
                    .input
                    .get(name)
                    .is_some_and(|value| !verdict_config::personal::is_in_json(value))
        };
        let cause = match plain.find(|(name, _)| needs_mark(name)) {
            Some((name, _)) => {
                format!("its field {name} is sensitive, and no longer so in the flow")
            }
            None if self.is_outgrown(core, later) => {
                "the flow has lost a field with its names".to_owned()
            }
            None => return Ok(()),
        };
        Err(RuntimeError::Invalid(cause))
    }
}

/// Returns the hits that a decision had, also if it has no unit; `None` if it is gone or erased.
fn read_hits(core: &RuntimeCore, id: DecisionId) -> Result<Option<Vec<KeyedHit>>, RuntimeError> {
    let Some((record, _)) = reviews::read(core, id)? else { return Ok(None) };
    let Some(stored) = core.recording.journal.get(id)? else { return Ok(None) };
    let flow = flow_of(core, &record.open, OpenRecord::stored_flow(&stored.open))?;
    let input = record.input().map_err(record_error)?;
    let response: Json = serde_json::from_slice(&record.open.answer).unwrap_or_default();

    let mut hits = Vec::new();
    for hit in flow.recorded_hits(&record, &input) {
        let is_shown = flow.has_shown(&response, &hit);
        hits.push(KeyedHit { is_shown, ..hit.into() });
    }
    Ok(Some(hits))
}

pub(super) fn served(core: &RuntimeCore, flow: &str) -> Result<Arc<CompiledFlow>, RuntimeError> {
    let found = core.serving.state().flows.get(flow).map(|served| Arc::clone(&served.flow));
    found.ok_or_else(|| RuntimeError::FlowNotFound(flow.to_owned()))
}

fn changes_since(
    core: &RuntimeCore,
    flow: &CompiledFlow,
    revision: u64,
) -> Option<Arc<ChangedEntries>> {
    let (mut cache, key) = (core.changed_entries.lock(), (*flow.content_hash(), revision));
    cache.take_if(|(known, _)| *known != key);
    let compile = || {
        let before = core.log.catalogue().at_revision(revision).ok()?;
        // An entry that people had removed then is new when it returns.
        let read = |name: &str| {
            let value = before.find(ObjectKind::List, name)?.list().ok()?;
            Some(before.rows_of(name).merged(&value, before.at()))
        };
        flow.changes_since(read).map(Arc::new)
    };
    cache.get_or_insert_with(|| (key, compile())).1.clone()
}

fn scan(core: &RuntimeCore, scan: &Scan) -> Result<Sightings, RuntimeError> {
    let (journal, flow) = (&core.recording.journal, served(core, &scan.flow)?);
    let is_same = flow.screening_hash() == scan.screening_hash
        && core.serving.state().revision >= scan.edited_at;
    let Some(unit_key) = core.log.unit_key().filter(|_| is_same) else {
        let cause = "the node serves another version of the flow";
        return Err(RuntimeError::Invalid(cause.to_owned()));
    };
    let rescreens = flow.definition().rescreens();
    let changed = scan.baseline.and_then(|it| changes_since(core, &flow, it.revision));
    let fields = flow.kept_fields();
    let (end, old_before_ms) = (journal.places().end, journal.expired_before(&scan.flow));
    let page = journal.decisions_in(&scan.flow, &(scan.from..end))?;
    let mut found =
        Sightings { next: Some(page.next).filter(|next| *next < end), ..Sightings::default() };
    let (started, now, mut scratch) = (Instant::now(), clock::now(), NameScratch::default());
    let mut pace =
        Pace::new(started, core.journals.own.records_written()).with_pause_factor(PAUSE_FACTOR);
    for (place, row) in page.rows {
        if started.elapsed() > PAGE_TIME {
            found.next = Some(place);
            break;
        }
        pace.rest(core.journals.own.records_written());
        let kept =
            match journal.record_at(place).map_err(Into::into).and_then(|it| Kept::of(core, it)) {
                Err(error) if is_unreadable(&error) => {
                    found.unreadable.push(row.id);
                    continue;
                }
                kept => kept?,
            };
        let outdated = kept
            .as_ref()
            .filter(|it| rescreens && it.record.open.flow_hash != *flow.content_hash());
        // The same flow may have approved a listed party, so a file needs every record screened.
        let screened = kept.as_ref().filter(|_| rescreens);
        let glance = screened.map(|kept| {
            let has_seen = |baseline: Baseline| kept.stored.at < baseline.seen_before;
            let changed = changed.as_deref().filter(|_| scan.baseline.is_some_and(has_seen));
            let changed = changed.filter(|_| !kept.is_shadow());
            flow.glance(&kept.input, changed, now, &mut scratch)
        });
        let is_imported = journal.is_imported(place, &row)?;
        let written_ms = if is_imported { journal.newest_time_at(place).0 } else { row.at_ms };
        found.records.push(Sighting {
            id: row.id,
            is_outgrown: outdated.is_some_and(|kept| kept.is_outgrown(core, &flow)),
            origin: kept.as_ref().map_or(row.id, |kept| kept.origin().0),
            fields: kept.as_ref().map_or(0, |kept| present_fields(&fields, &kept.input)),
            unit: kept.map(|kept| UnitId::new(&unit_key, &kept.unit)),
            may_hit: matches!(glance, Some(Glance::Hit | Glance::Unclear)),
            is_unclear: matches!(glance, Some(Glance::Unclear | Glance::Nameless)),
            is_old: written_ms < old_before_ms,
        });
    }
    Ok(found)
}

#[expect(clippy::missing_errors_doc, reason = "all have the errors of the journal")]
impl Records<'_> {
    /// Reads a page of a monitored flow, and compares its names with the lists.
    pub async fn scan_units(self, question: Scan) -> Result<Sightings, RuntimeError> {
        self.handle.blocking("screening", move |core| scan(core, &question)).await
    }

    /// Reads something of a record; `None` if it is gone or erased.
    pub(super) async fn with_kept<T: Send + 'static>(
        self,
        id: DecisionId,
        read: impl FnOnce(&RuntimeCore, Kept) -> Result<T, RuntimeError> + Send + 'static,
    ) -> Result<Option<T>, RuntimeError> {
        let work = move |core: &RuntimeCore| {
            Kept::of(core, core.recording.journal.get(id)?)?
                .map(|kept| read(core, kept))
                .transpose()
        };
        self.handle.blocking("screening", work).await
    }

    /// Returns the hits that a decision had.
    pub async fn recorded_hits(
        self,
        id: DecisionId,
    ) -> Result<Option<Vec<KeyedHit>>, RuntimeError> {
        self.handle.blocking("screening", move |core| read_hits(core, id)).await
    }

    /// Decides the input of a record again, durably, in this node's own journal. A repetition adds nothing.
    /// Returns the new decision, unless the record is gone.
    pub async fn decide_again(
        self,
        id: DecisionId,
        cause: &str,
    ) -> Result<Option<DecisionId>, RuntimeError> {
        let _admitted = self.handle.admit()?;
        // An erasure that follows the read also covers the new record.
        let timing = Timing { is_patient: true, ..Timing::starting_now(DECISION_TIMEOUT) };
        let state = self.core.serving.state();
        let flows = Arc::clone(&state.flows);
        let check = move |core: &RuntimeCore, kept: Kept| {
            let absent = || RuntimeError::FlowNotFound(kept.stored.flow.clone());
            let flow = Arc::clone(&flows.get(&kept.stored.flow).ok_or_else(absent)?.flow);
            kept.check_copy(core, &flow).map(|()| (kept, flow))
        };
        let Some((kept, flow)) = self.with_kept(id, check).await? else { return Ok(None) };
        let given = [(CAUSE_FIELD, cause.to_owned()), (ORIGIN_FIELD, kept.origin().to_string())];
        let given = given.into_iter().map(|(name, text)| (name.to_owned(), text.into()));
        let own =
            kept.input.into_iter().filter(|(name, _)| flow.definition().fields.contains_key(name));
        let request = DecideRequest {
            input: own.collect(),
            unit: Some(kept.unit.to_string()),
            request_id: Some(format!("{cause}-{id}-{}", hex::encode(&flow.content_hash()[..4]))),
            supplied: vec![(*flow.content_hash(), given.collect())],
            ..DecideRequest::default()
        };
        let recording = Recording { journal: self.core.journals.own.clone() };
        let core = RuntimeCore { recording, shared: Arc::clone(&self.core.shared) };
        let decided =
            catch_panic(Box::pin(decide(&core, &state, flow.name(), request, timing, None)))
                .await?;
        core.recording.journal.sync_all_written().await?;
        Ok(decided.decision_id.parse().ok())
    }

    /// Drops old records that no monitoring needs.
    pub async fn let_go(self, ids: Vec<u128>) -> Result<(), RuntimeError> {
        let ids = ids.into_iter().map(DecisionId).collect();
        self.handle
            .blocking("screening", move |core| Ok(core.recording.journal.let_go(&ids)?))
            .await
    }

    /// Returns the time of a unit's newest decision in a flow, without tests.
    pub async fn last_decided(
        self,
        flow: String,
        unit: UnitId,
    ) -> Result<Option<TimestampMs>, RuntimeError> {
        let search = move |core: &RuntimeCore| {
            crate::handle::journals::apply_policy(core);
            let mut query =
                verdict_journal::SearchQuery { flow: Some(flow), limit: 1, ..Default::default() };
            loop {
                let page = core
                    .recording
                    .journal
                    .search_where(&query, &[unit], &|it| it.unit == Some(unit) && !it.is_erased)?;
                query.cursor = page.next;
                if !page.hits.is_empty() || query.cursor.is_none() {
                    return Ok(page.hits.first().map(|hit| hit.at));
                }
            }
        };
        self.handle.blocking("screening", search).await
    }
}
