//! The ledger with its cursors and its file, under one window key.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use verdict_disk::parse_json;
use verdict_disk::state_files::WINDOWS_GAPS;
use verdict_journal::{Journal, JournalError, JournalId, Place as Offset, content_hash};
use verdict_rules::window::WindowMeasure;
use verdict_supervision::clock;
use verdict_windows::{COVERAGE_BYTES_MAX, RESTORED_ORIGINS};

use super::coverage::{self, BACKFILLING, COMPLETE, Coverage, Note, Part, inventory_of};
use super::first_events::{LONG_AGO_MS, coverage_id};
use super::imported::import_flow;
use super::inherited::{Inheritance, Pass};
use super::inventory::{Inventory, WHOLE};
use super::ledger::{Cause, Entry, FlowStart, Ledger, Loss, Progress, Statement, WindowId};
use super::migrations;
use super::plan::Plan;
use crate::migrations::window_ages::WindowAges;

/// Maximum flows in the ledger. A flow beyond them counts as one that was always there.
const FLOWS_MAX: usize = 10_000;

#[derive(Serialize, Deserialize)]
struct FileV1 {
    version: u32,
    ledger: Ledger,
}

/// Everything that this node knows about its own parts of the windows.
pub(super) struct Tracker {
    pub ledger: Ledger,
    pub progress: Progress,
    pub inheritances: BTreeMap<u64, Inheritance>,
    /// The ledger as the file has it.
    stored: Option<Ledger>,
    /// The newest event of the series that still have an old name, by length and measure.
    old_names: BTreeMap<(u64, WindowMeasure), i64>,
    /// The windows that count.
    measures: BTreeMap<WindowId, WindowMeasure>,
    /// Records that the current backfill of each window has read.
    pub records: BTreeMap<WindowId, u64>,
    /// The number of inherited journals when they were last searched for flows.
    pub inherited_seen: usize,
    pub passes: Vec<Pass>,
}

/// A part of a journal that a window lacks.
pub(super) struct Unread<'a> {
    /// `None` for this node's own journal.
    pub pass: Option<&'a Pass>,
    pub range: Range<Offset>,
}

impl Unread<'_> {
    /// Returns what the windows of one scan must have in common. An inherited journal may be growing.
    pub fn key(&self) -> (Option<WindowId>, Offset, Option<Offset>) {
        let end = self.pass.is_none().then_some(self.range.end);
        (self.pass.map(|pass| pass.cursor_id(0)), self.range.start, end)
    }
}

impl Tracker {
    /// Deletes the ledger, so that every window is backfilled from the whole journal. Returns the values that
    /// do not depend on this node's counts.
    pub fn forget(journal: &Journal) -> Option<Inventory> {
        let found = WINDOWS_GAPS.read(journal.folder(), parse_json::<FileV1>).intact();
        let _ = std::fs::remove_file(WINDOWS_GAPS.path(journal.folder()));

        let Ledger { key, adoptions, frozen_ms, generation, stale_ms, .. } = found?.ledger;
        let has_key = journal.window_key().is_some_and(|secret| hash_key(&secret) == key);
        has_key.then(|| Inventory {
            adoptions,
            frozen_ms,
            generation,
            stale_ms,
            ..Inventory::default()
        })
    }

    /// Reads the ledger of a key. Without one, every window of the plan lacks the whole journal.
    pub fn open(
        journal: &Journal,
        key: &[u8; 32],
        plan: &Plan,
        ages: &WindowAges,
        inherited: &[Journal],
    ) -> Self {
        let key = hash_key(key);
        let found = WINDOWS_GAPS.read(journal.folder(), parse_json::<FileV1>);
        let ages = (!found.is_corrupted()).then_some(ages);
        let stored = found.intact().map(|file| file.ledger);

        let mut ledger = match stored.clone() {
            Some(ledger) if ledger.key == key => ledger,
            Some(other) => Ledger {
                key,
                flows: other.flows,
                corrupted: other.corrupted,
                first_events_ms: other.first_events_ms,
                accepted_ms: other.accepted_ms,
                ..Ledger::default()
            },
            None => first_ledger(key, plan, ages),
        };
        let end = journal.places().end;
        ledger.cut_to(end);

        let note = coverage::decode_pair(&journal.windows().note());
        let is_of_earlier_release = matches!(note, Some((_, None)));
        let (mut progress, inheritances): (Progress, _) = note.unwrap_or_default();
        for (_, cursor) in progress.iter_mut().filter(|(id, _)| ledger.windows.contains_key(id)) {
            cursor.filled = cursor.filled.min(end);
        }

        let mut tracker = Self {
            ledger,
            progress,
            inheritances: inheritances.unwrap_or_default(),
            stored,
            old_names: BTreeMap::new(),
            measures: BTreeMap::new(),
            records: BTreeMap::new(),
            inherited_seen: 0,
            passes: Vec::new(),
        };
        if is_of_earlier_release {
            migrations::add_inheritances(&mut tracker, inherited);
        }

        // The checkpoint has a copy of what a lost ledger had.
        if let Some(inventory) = inventory_of(journal, None).filter(|_| tracker.stored.is_none()) {
            tracker.take_back(inventory);
        }
        tracker
    }

    /// Takes the values of this node's own earlier inventory.
    pub fn take_back(&mut self, inventory: Inventory) {
        self.ledger.follow(&inventory);
        self.ledger.stale_ms = self.ledger.stale_ms.max(inventory.stale_ms);
        self.ledger.adoptions.extend(inventory.adoptions);
    }

    /// Returns the bytes that a checkpoint stores with the counts.
    pub fn encode_note(&self) -> Vec<u8> {
        coverage::encode(&(&self.progress, &self.inheritances))
    }

    /// Returns the time before which a journal has dropped records that a window counts.
    pub fn expired_ms(&self, journal: &Journal) -> Option<i64> {
        let flows: BTreeSet<&String> =
            self.ledger.windows.values().filter_map(|entry| entry.flow.as_ref()).collect();
        let times =
            flows.into_iter().filter_map(|flow| journal.dropped_after(flow, Offset::default()));
        times.map(|at| at.0).max()
    }

    /// Freezes the buckets whose records have expired.
    pub fn follow_retention(&mut self, own: &Journal, inherited: &[Journal]) {
        let of_inherited = inherited.iter().filter_map(|journal| self.expired_ms(journal));
        if let Some(expired_ms) = of_inherited.chain(self.expired_ms(own)).max() {
            self.ledger.freeze_expired(expired_ms, clock::now().0);
        }
    }

    /// Looks for series that still have an old name. Returns whether a window may need one.
    pub fn find_old_names(&mut self, journal: &Journal) -> bool {
        self.old_names.clear();
        if !self.ledger.carries {
            return false;
        }
        for (span, measure, last) in journal.windows().local_series() {
            let newest = self.old_names.entry((span.window_ms(), measure)).or_insert(last.0);
            *newest = last.0.max(*newest);
        }
        let (now_ms, mut left) = (clock::now().0, self.old_names.iter());
        left.any(|((length, _), last)| {
            coverage::partial_until_ms(verdict_rules::window::WindowSpan::new(*length), *last)
                > now_ms
        })
    }

    pub fn has_old_names(&self) -> bool {
        !self.old_names.is_empty()
    }

    /// Records the flows that this node serves for the first time.
    pub fn add_flows<'a>(&mut self, names: impl Iterator<Item = &'a String>, end: Offset) {
        // The flows of the first state may have decided before the ledger began.
        let offset = if self.stored.is_some() { end } else { Offset::default() };
        for name in names {
            if self.ledger.flows.len() < FLOWS_MAX && !self.ledger.flows.contains_key(name) {
                self.ledger.flows.insert(name.clone(), FlowStart { offset, at_ms: clock::now().0 });
                self.ledger.first_events_ms.entry(name.clone()).or_insert(clock::now().0);
            }
        }
    }

    /// Records the flows with an unknown past: those of an earlier release, and those that have
    /// records although the ledger lacks them.
    pub fn add_older_flows<'a>(
        &mut self,
        served: impl Iterator<Item = &'a String>,
        journal: &Journal,
    ) {
        let Ledger { flows, first_events_ms, .. } = &mut self.ledger;
        let unlisted = served.filter(|flow| !flows.contains_key(*flow));
        let recorded = unlisted.filter(|flow| last_record_ms(journal, flow).is_some());
        for flow in recorded.cloned().chain(flows.keys().cloned()) {
            first_events_ms.entry(flow).or_insert(LONG_AGO_MS);
        }
    }

    /// Records that the flows of an inherited journal, such as a restored one, have an unknown past.
    pub fn inherit_first_events(&mut self, journal: &Journal) {
        for (flow, first_ms) in &mut self.ledger.first_events_ms {
            if *first_ms != LONG_AGO_MS && last_record_ms(journal, flow).is_some() {
                *first_ms = LONG_AGO_MS;
            }
        }
    }

    /// Takes the times of a member that has older events.
    pub fn adopt_first_events(&mut self, coverage: &Coverage) {
        for (flow, first_ms) in &mut self.ledger.first_events_ms {
            if let Some(part) = coverage.get(&coverage_id(flow)) {
                *first_ms = part.missing_until_ms.min(*first_ms);
            }
        }
    }

    /// Records segments with lost records, and forgets those before the journal's `start`.
    pub fn add_corrupted(&mut self, segments: &[Range<Offset>], start: Offset) {
        let known = &mut self.ledger.corrupted;
        known.retain(|segment| segment.end > start && !segments.contains(segment));
        known.extend_from_slice(segments);
    }

    /// Stops the windows that a plan lacks.
    pub fn stop_others(&mut self, plan: &Plan, end: Offset) {
        self.ledger.stop_others(|id| plan.counters.contains_key(&id), end, clock::now().0);
        self.records.retain(|id, _| plan.counters.contains_key(id));
    }

    /// Starts the windows of a plan.
    pub fn start(&mut self, plan: &Plan, end: Offset) {
        self.measures.clear();
        for (id, counter) in &plan.counters {
            let flow = self.ledger.flows.get(counter.flow()).copied().unwrap_or_default();
            let entry = self.ledger.windows.entry(*id).or_insert_with(|| Entry {
                window_ms: counter.read.window_ms,
                stopped: Some((Offset::default(), flow.at_ms)),
                ..Entry::default()
            });
            entry.flow = Some(counter.flow().to_owned());
            entry.in_valkey = counter.read.storage.in_valkey;
            entry.start(end);
            self.measures.insert(*id, WindowMeasure::of(counter.read.function));
        }
    }

    /// Records that every window lacks events until a time.
    pub fn add_lost(&mut self, until_ms: Option<i64>) {
        let entries = self.ledger.windows.values_mut();
        entries.for_each(|entry| entry.lost_ms = entry.lost_ms.max(until_ms));
    }

    /// Takes a statement about a window, unless it has a newer one.
    pub fn adopt(&mut self, id: WindowId, statement: Statement) {
        if let Some(entry) = self.ledger.windows.get_mut(&id) {
            entry.statement = entry.statement.max(Some(statement));
        }
    }

    /// Returns the first part of the journal that a window has not been backfilled from.
    pub fn next_gap(&self, id: WindowId) -> Option<Range<Offset>> {
        let filled = self.progress.get(&id).map(|cursor| cursor.filled);
        self.ledger.windows.get(&id)?.next_gap(filled.unwrap_or_default())
    }

    /// Returns the same for all journals, beginning with this node's own.
    pub fn next_unread(&self, id: WindowId) -> Option<Unread<'_>> {
        if let Some(range) = self.next_gap(id) {
            return Some(Unread { pass: None, range });
        }

        let (pass, cursor) =
            self.inherited_cursors(id).find(|(_, cursor)| cursor.filled != WHOLE)?;
        let end = pass.journal.places().end;
        Some(Unread { pass: Some(pass), range: cursor.filled.min(end)..end })
    }

    pub fn has_gap(&self) -> bool {
        self.measures.keys().any(|id| self.next_unread(*id).is_some())
    }

    /// Returns the events that a backfilled window lacks for good.
    pub fn loss(&self, id: WindowId) -> Option<Loss> {
        let entry = self.ledger.windows.get(&id)?;
        let marks = [
            (entry.lost_ms.filter(|_| entry.lost_ms > self.ledger.accepted_ms), Cause::Restored),
            (entry.removal_ms, Cause::RemovedMember),
            (self.ledger.stale_ms.filter(|_| entry.in_valkey), Cause::Stale),
        ];
        let marks = marks.into_iter().filter_map(|(at, cause)| Some(Loss { until_ms: at?, cause }));
        let inherited = self.inherited_cursors(id).filter_map(|(_, cursor)| cursor.loss.clone());

        // The last of equal times wins, and only the loss of the state folder can be accepted.
        self.loss_with(id, inherited.chain(marks.rev()).collect())
    }

    /// Returns the same for this node's own journal, without the marks that a later step ends.
    pub fn own_loss(&self, id: WindowId) -> Option<Loss> {
        self.loss_with(id, Vec::new())
    }

    fn loss_with(&self, id: WindowId, further: Vec<Loss>) -> Option<Loss> {
        let entry = self.ledger.windows.get(&id)?;
        let left_ms = self
            .measures
            .get(&id)
            .and_then(|measure| self.old_names.get(&(entry.window_ms, *measure)));
        let of_fill = self.progress.get(&id).and_then(|cursor| cursor.loss.as_ref());
        entry.loss(of_fill, left_ms.copied(), further)
    }

    /// Returns the coverage with its notes and the inventory, as batches carry them.
    pub fn encode_coverage(&self, own: &Journal) -> Vec<u8> {
        let mut parts = self.coverage();
        parts.insert(Note::Generation.id(0, 0), Part::note(self.ledger.generation.id));
        if self.ledger.has_stopped {
            parts.insert(Note::Stopped.id(0, 0), Part::note(0));
        }
        for (&id, &at_ms) in self.ledger.abandoned.iter().filter(|(id, _)| self.has_begun(**id)) {
            let note = parts
                .entry(Note::Recounts.id(JournalId(id).node().into(), 0))
                .or_insert(Part::note(at_ms));
            note.missing_until_ms = at_ms.max(note.missing_until_ms);
        }

        let mut inventory = Inventory {
            written: Some(own.id().0),
            journals: self.list_shares(own),
            adoptions: self.ledger.adoptions.clone(),
            frozen_ms: self.ledger.frozen_ms,
            generation: self.ledger.generation.clone(),
            stale_ms: self.ledger.stale_ms,
            is_migrated: false,
        };
        inventory.adoptions.retain(|origin, _| !RESTORED_ORIGINS.contains(origin));

        let bytes = coverage::encode(&(&parts, &inventory));
        if bytes.len() <= COVERAGE_BYTES_MAX {
            return bytes;
        }

        // Without the journals, an heir keeps no bucket.
        inventory.journals.clear();
        coverage::encode(&(&parts, &inventory))
    }

    fn coverage(&self) -> Coverage {
        let part = |id: WindowId| Part {
            missing_until_ms: match self.next_unread(id) {
                Some(_) => BACKFILLING,
                None => self.loss(id).map_or(COMPLETE, |loss| loss.until_ms),
            },
            statement: self.ledger.windows.get(&id).and_then(|entry| entry.statement),
        };
        let mut coverage: Coverage = self.measures.keys().map(|id| (*id, part(*id))).collect();

        let entries = self.measures.keys().filter_map(|id| self.ledger.windows.get(id));
        for flow in entries.filter_map(|entry| entry.flow.as_ref()) {
            if let Some(&missing_until_ms) = self.ledger.first_events_ms.get(flow) {
                coverage.insert(coverage_id(flow), Part { missing_until_ms, statement: None });
            }
        }
        coverage
    }

    pub fn is_stored(&self) -> bool {
        self.stored.as_ref() == Some(&self.ledger)
    }

    /// Writes the ledger if it has changed.
    pub fn try_store(&mut self, journal: &Journal) -> Result<(), JournalError> {
        if !self.is_stored() {
            let file = FileV1 { version: WINDOWS_GAPS.version, ledger: self.ledger.clone() };
            WINDOWS_GAPS.write_json(journal.folder(), &file)?;
            self.stored = Some(file.ledger);
        }
        Ok(())
    }

    /// Like [`Self::try_store`], but only logs an error: a full disk must not hold up a rollback.
    pub fn store(&mut self, journal: &Journal) {
        if let Err(error) = self.try_store(journal) {
            let file = WINDOWS_GAPS.name;
            tracing::warn!(%error, file, "the gaps of windows cannot be written: check the disk");
        }
    }
}

fn hash_key(key: &[u8; 32]) -> u64 {
    content_hash(&[b"window ledger", &key[..]].concat()) as u64
}

/// Returns the time of a flow's newest decision or import; the present if the journal is unreadable.
pub(super) fn last_record_ms(journal: &Journal, flow: &str) -> Option<i64> {
    let last_ms = |name: &str| {
        let mut before = Offset(u64::MAX);
        loop {
            let Ok(page) = journal.decisions_before(name, before) else {
                return Some(clock::now().0);
            };
            let page = page?;
            if let Some((offset, row)) = page.rows.first() {
                let is_live = journal.is_imported(*offset, row) == Ok(false);
                return Some(if is_live { row.at_ms } else { journal.newest_time_at(*offset).0 });
            }
            before = page.next;
        }
    };
    last_ms(flow).max(last_ms(&import_flow(flow)))
}

/// Returns the ledger of a node that has counted under its own names so far.
fn first_ledger(key: u64, plan: &Plan, ages: Option<&WindowAges>) -> Ledger {
    let entries = plan.counters.iter().map(|(id, counter)| {
        // The tokens of distinct values change with the key, so only records can restore them.
        let can_rename = WindowMeasure::of(counter.read.function) != WindowMeasure::Values
            && !counter.read.storage.in_valkey;
        let ages = ages.filter(|_| can_rename);
        let entry = Entry {
            window_ms: counter.read.window_ms,
            stopped: Some((Offset::default(), 0)),
            is_carried: true,
            renamed_since_ms: ages.and_then(|it| it.counted_since(&counter.reader, &counter.read)),
            ..Entry::default()
        };
        (*id, entry)
    });
    Ledger { key, carries: true, windows: entries.collect(), ..Ledger::default() }
}
