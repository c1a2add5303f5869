//! The upkeep of closed segments: which are compacted, cut, dropped, or left to the archive.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use verdict_config::time::DAY_MS;
use verdict_consensus::is_disk_full;

use super::compaction::Cut;
use super::core::JournalCore;
use super::pack::Pack;
use super::policy::{Policy, Retention};
use super::segment::{Segment, SegmentIndex};
use super::segment_tree::{Extent, Order};
use super::tail::unread_range;
use super::{
    DecisionId, IMPORT_PREFIX, Journal, JournalError, JournalPart, JournalRole, files, sidecar,
};

/// Time after which a segment that could not be compacted is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(600);
/// The same after a full disk, which may have room again soon.
const FULL_RETRY_AFTER: Duration = Duration::from_secs(20);

impl JournalCore {
    /// Returns the closed segments, oldest first.
    fn closed_segments(&self) -> impl Iterator<Item = Arc<Segment>> {
        self.segments_where(0..self.newest(), Order::OldestFirst, |_| true)
    }

    /// Returns the closed segments that may free space on the disk, oldest first.
    pub fn local_segments(&self) -> impl Iterator<Item = Arc<Segment>> {
        let has_archive = self.shelf.archive.is_some();
        let is_local = move |extent: &Extent| extent.has_local || !has_archive;
        self.segments_where(0..self.newest(), Order::OldestFirst, is_local)
    }

    /// Returns the bytes of all segments and stored flows on the disk.
    pub fn disk_bytes(&self) -> u64 {
        let segments = self.segments.read().disk_bytes();
        segments + self.flows.bytes()
    }

    /// Returns what may be dropped from a segment by age. Events that are not released keep it.
    fn cut_by_age(&self, segment: &Segment, policy: &Policy) -> Cut {
        let is_released = || unread_range(segment, self.release.cursor()).is_none();
        match policy.is_current && (self.may_expire)() && is_released() {
            true => Cut::Expired(self.now().0),
            false => Cut::Nothing,
        }
    }

    /// Drops the oldest segments while the journal is too large or all their records are too old.
    /// The active segment always stays. A stored flow is dropped with its last record. With an
    /// archive, nothing is dropped for its size.
    pub fn apply_retention(&self) -> Result<(), JournalError> {
        let _turn = self.upkeep.lock();
        let (first, retention) = (self.oldest(), self.retention());
        let (policy, mut bytes) = (&retention.policy, self.disk_bytes());
        self.flows.collect(first)?;
        let has_archive = self.shelf.archive.is_some();
        let holds_mark = policy.holds_mark();
        for segment in self.closed_segments() {
            let is_too_large =
                (bytes > self.options.bytes_max || self.is_displaced(&segment)) && !has_archive;
            if !policy.holds.is_empty() {
                // Only a compaction can tell the records with a hold from the others.
                if !is_too_large || !retention.has_policy {
                    break;
                }
                let is_cut = |pack: &Pack| {
                    pack.summary.holds == holds_mark
                        && pack.summary.flows.iter().all(|flow| flow.is_held)
                };
                if segment.with_pack(is_cut) == Some(true) {
                    continue;
                }
                self.count_undelivered(&segment);
                self.require_checkpoint(&segment)?;
                // A corrupted segment stays, and the next one makes room.
                match self.compact(&segment, Cut::All) {
                    Err(JournalError::Corrupted { .. }) => {}
                    cut => cut?,
                }
            } else {
                let longest = policy.keep_days("", self.options.days_max);
                let at_max = segment.span().at_max;
                let is_too_old = Cut::Expired(self.now().0).drops(longest, at_max)
                    && self.cut_by_age(&segment, policy) != Cut::Nothing;
                if !is_too_large && !is_too_old {
                    break;
                }
                self.count_undelivered(&segment);
                // A disk that is too full for the checkpoint needs the space all the more.
                if self.windows.rests_until.lock().is_some() {
                    drop(self.require_checkpoint(&segment));
                }
                self.replace_segment(&segment, None)?;
            }
            self.flows.collect(self.oldest())?;
            bytes = self.disk_bytes();
        }
        self.collect_unheld_flows()?;
        if self.collected.swap(self.oldest(), Ordering::Relaxed) != self.oldest() {
            self.keys.collect(self.oldest())?;
            self.tombstones.collect(self.oldest())?;
        }
        self.release.store(&self.folder)
    }

    /// Deletes the stored flows whose records have expired around held ones. Otherwise one monitored
    /// merchant would keep each later version of every flow, with its lists.
    fn collect_unheld_flows(&self) -> Result<(), JournalError> {
        let repairs = self.repairs();
        let mut held: HashMap<String, u64> = HashMap::new();
        let mut end = 0;
        for segment in self.segments_where(0..u64::MAX, Order::OldestFirst, |_| true) {
            end = segment.number;
            let flows = segment.with_pack(|pack| pack.summary.flows.clone());
            let Some(flows) = flows.filter(|flows| flows.iter().all(|flow| flow.is_held)) else {
                break;
            };

            for flow in flows {
                let name = flow.name.strip_prefix(IMPORT_PREFIX).unwrap_or(&flow.name);
                held.entry(name.to_owned()).or_insert(end);
            }
        }
        if held.is_empty() {
            return Ok(());
        }

        // A segment that returns may have records of any flow.
        for part in repairs.pending.keys().chain(repairs.lost.keys()) {
            if let JournalPart::Segment(number) = part {
                end = end.min(*number);
            }
        }

        self.flows.collect_unheld(end, &held)
    }

    fn count_undelivered(&self, segment: &Segment) {
        let undelivered = self.count_events(segment, self.release.cursor());
        if undelivered > 0 {
            self.release.count_dropped(undelivered);
        }
    }

    /// Makes sure that the windows need no event of a segment after a restart.
    fn require_checkpoint(&self, segment: &Segment) -> Result<(), JournalError> {
        if self.is_checkpointed(segment) { Ok(()) } else { self.checkpoint_windows() }
    }

    fn is_checkpointed(&self, segment: &Segment) -> bool {
        segment.number < self.windows.checkpointed.load(Ordering::Acquire)
    }

    /// Puts a compacted segment in the place of another one, or drops that one.
    pub fn replace_segment(&self, old: &Segment, pack: Option<Pack>) -> Result<(), JournalError> {
        let successor = pack.as_ref().map(|pack| pack.name);
        let new = pack.map(|pack| Arc::new(Segment::packed(&self.shelf, pack)));
        if self.find_segment(old.number).is_some() {
            self.segments.write().replace(old.number, new);
        }
        self.described.clear();
        self.note_change();
        if successor.is_none() {
            let part = JournalPart::Segment(old.number);
            self.update_repairs(|repairs| {
                // The next start reports one that is dropped for its damage.
                if repairs.pending.remove(&part).is_none() {
                    repairs.lost.remove(&part);
                }
            });
            self.store_dropped();
        }
        if old.with_pack(|pack| pack.retire(successor)).is_none() {
            std::fs::remove_file(&old.path).map_err(|error| JournalError::io(&old.path, &error))?;
            let _ = std::fs::remove_file(self.folder.join(sidecar::name(old.number)));
        }
        if successor.is_none() {
            self.counts.segments_dropped.fetch_add(1, Ordering::Relaxed);
            self.release.store(&self.folder)?;
        }
        // After a crash, the records must not return without their flows.
        files::sync_folder(&self.folder)
    }

    /// Notes that a segment has lost the frames of some flows, each until a time.
    pub fn note_expired(
        &self,
        number: u64,
        flows: BTreeMap<String, i64>,
    ) -> Result<(), JournalError> {
        self.update_retention(|retention| {
            for (flow, at_ms) in flows.into_iter().filter(|(flow, _)| !flow.is_empty()) {
                let (segment, until_ms) = retention.expired.entry(flow).or_insert((0, i64::MIN));
                (*segment, *until_ms) =
                    (number.max(*segment), at_ms.saturating_add(1).max(*until_ms));
            }
        })
    }

    /// Returns the closed segments in which compaction may have work, newest first. After a new policy,
    /// an erasure or damage, that is each one.
    fn due_segments(&self, retention: &Arc<Retention>) -> impl Iterator<Item = Arc<Segment>> {
        let examined = std::mem::replace(&mut *self.examined.lock(), Arc::clone(retention));
        let mut erasures = retention.unscrubbed.iter();
        let has_erasure = erasures.any(|(unit, at)| examined.unscrubbed.get(unit) != Some(at));
        let has_damage = self.shelf.has_damaged_index.swap(false, Ordering::AcqRel);
        if has_erasure || has_damage || examined.policy != retention.policy {
            self.segments.write().tree.make_all_due();
        }

        let now_ms = self.now().0;
        let is_due = move |extent: &Extent| extent.due_ms <= now_ms;
        self.segments_where(0..self.newest(), Order::NewestFirst, is_due)
    }

    /// Returns the time after which all frames of some flow in a segment are too old.
    fn expiry_ms(&self, pack: &Pack, policy: &Policy) -> i64 {
        let mut expiry_ms = i64::MAX;
        for flow in &pack.summary.flows {
            if !flow.is_held || pack.summary.holds != policy.holds_mark() {
                let days = i64::from(policy.keep_days(&flow.name, self.options.days_max));
                expiry_ms = expiry_ms.min(flow.at_max.saturating_add(days * DAY_MS));
            }
        }
        expiry_ms
    }

    /// Does the most urgent compaction. Returns whether there was one.
    pub fn compact_next(&self) -> Result<bool, JournalError> {
        let mut failures = self.upkeep.lock();
        failures.retain(|_, retry_at| Instant::now() < *retry_at);
        let retention = self.retention();
        let policy = &retention.policy;
        // A record's window events go only if a lost checkpoint can be filled again.
        let can_fill = self.role != JournalRole::Own || self.keys.window_key().is_some();
        let may_compact = retention.has_policy && can_fill;
        // After a start, compacted segments may have an erased unit before the policy allows work.
        let mut is_scrubbed = may_compact || self.segments.read().packed_flows().is_empty();
        let may_wait = self.windows.is_resting() && retention.unscrubbed.is_empty();
        let is_ready = |segment: &Arc<Segment>| !may_wait || self.is_checkpointed(segment);
        for segment in self.due_segments(&retention).take_while(|_| may_compact).filter(is_ready) {
            let segment = &segment;
            let has_erased = |pack: &Pack| {
                retention.unscrubbed.iter().any(|(unit, until_ms)| {
                    // Later records of the unit keep their terms.
                    let is_erased = |offsets: Vec<u32>| {
                        let has_erased = |columns: &super::columns::Columns| {
                            let mut rows = offsets.iter().filter_map(|it| columns.row_at(*it));
                            rows.any(|row| row.at_ms <= *until_ms)
                        };
                        !offsets.is_empty() && self.with_columns(segment, has_erased) != Ok(false)
                    };
                    pack.offsets_of(self.unit_term(*unit)).map_or(true, is_erased)
                })
            };
            let is_due = |pack: &Pack, cut: Cut| {
                pack.summary.flows.iter().any(|flow| {
                    cut.drops(policy.keep_days(&flow.name, self.options.days_max), flow.at_max)
                        && !(flow.is_held && pack.summary.holds == policy.holds_mark())
                })
            };
            let cut = self.cut_by_age(segment, policy);
            let must_scrub = segment.with_pack(has_erased) == Some(true);
            let needs_work = segment.with_pack(|pack| {
                is_due(pack, cut) || pack.is_stale(policy) || pack.index.is_damaged()
            });
            let is_corrupted = self.is_pending(&JournalPart::Segment(segment.number));
            if is_corrupted || failures.contains_key(&segment.number) {
                is_scrubbed &= !must_scrub;
            } else if must_scrub || needs_work != Some(false) {
                let done =
                    self.require_checkpoint(segment).and_then(|()| self.compact(segment, cut));
                if let Err(error) = &done {
                    let is_full = is_disk_full(&error.to_string());
                    let pause = if is_full { FULL_RETRY_AFTER } else { RETRY_AFTER };
                    failures.insert(segment.number, Instant::now() + pause);
                }
                return done.map(|()| true);
            } else if let Some(due_ms) = segment.with_pack(|pack| self.expiry_ms(pack, policy)) {
                self.segments.write().tree.set_due(segment.number, due_ms);
            }
        }
        if is_scrubbed && !retention.unscrubbed.is_empty() {
            self.forget_facts();
            let done = &retention.unscrubbed;
            self.update_retention(|it| {
                it.unscrubbed.retain(|unit, at| done.get(unit) != Some(at))
            })?;
        }
        self.forget_unused().map(|()| false)
    }

    /// Drops the facts in memory. Searches read them again, and leave out those of erased units.
    fn forget_facts(&self) {
        let _turn = self.describing.lock();
        self.described.clear();
        for segment in self.plain_segments() {
            if let SegmentIndex::Live(index) = &mut *segment.index.write() {
                index.columns.forget_facts();
            }
        }
    }

    /// Frees the policies of deleted flows without records.
    fn forget_unused(&self) -> Result<(), JournalError> {
        let retention = self.retention();
        let deleted = retention.policy.flows.keys().filter(|it| !retention.served.contains(*it));
        let unused: BTreeSet<&String> = deleted.filter(|flow| !self.may_have_flow(flow)).collect();
        if unused.is_empty() {
            return Ok(());
        }
        self.update_retention(|it| {
            it.policy.flows.retain(|flow, _| it.served.contains(flow) || !unused.contains(flow));
        })
    }

    /// Returns the number of the oldest segment. One that waits for its repair keeps its keys and flows.
    pub fn oldest(&self) -> u64 {
        let first = self.segments.read().first().map_or(0, |segment| segment.number);
        self.repairs().pending_segments().fold(first, u64::min)
    }
}

impl Journal {
    /// Drops records of a monitored flow that are past their days, unless their unit has a hold. Blocking.
    ///
    /// # Errors
    /// The disk fails.
    pub fn let_go(&self, ids: &BTreeSet<DecisionId>) -> Result<(), JournalError> {
        let mut numbers = BTreeSet::new();
        for id in ids {
            numbers.extend(self.place_of(*id)?.map(|place| place.segment()));
        }
        let core = self.core();
        let _turn = core.upkeep.lock();
        for segment in numbers.into_iter().filter_map(|number| core.find_segment(number)) {
            let cut = core.cut_by_age(&segment, &core.retention().policy);
            let is_corrupted = core.is_pending(&JournalPart::Segment(segment.number));
            if cut != Cut::Nothing && !is_corrupted && segment.with_pack(|_| ()).is_some() {
                core.compact_without(&segment, cut, ids)?;
            }
        }
        Ok(())
    }

    /// Closes the active segment unless it is empty, and does all upkeep that is due. Blocking.
    ///
    /// # Errors
    /// The journal is closed or a copy, or the disk fails.
    pub fn compact(&self) -> Result<(), JournalError> {
        self.core().close_segment(|_| true)?;
        while self.core().compact_next()? {}
        self.core().apply_retention()?;
        self.core().index_ids()
    }

    /// Deletes the oldest blocks from the disk while the journal exceeds its bound, if `is_archived`
    /// accepts the name of their file. Returns whether it is within the bound. Blocking.
    ///
    /// # Errors
    /// The disk fails.
    pub fn evict(&self, is_archived: &dyn Fn(&str) -> bool) -> Result<bool, JournalError> {
        let core = self.core();
        let _turn = core.upkeep.lock();
        let is_too_large = || core.disk_bytes() > core.options.bytes_max;
        let must_leave = |segment: &Arc<Segment>| is_too_large() || core.is_displaced(segment);
        let may_leave = |pack: &Pack| pack.is_local() && is_archived(&pack.name.blocks());

        for segment in core.local_segments().take_while(must_leave) {
            if segment.with_pack(may_leave) == Some(true) {
                core.update_retention(|retention| retention.has_evicted = true)?;
                let evicted = segment.with_pack(Pack::evict);
                core.segments.write().refresh(segment.number);
                core.note_change();
                evicted.transpose()?;
            }
        }
        Ok(!is_too_large())
    }
}
