//! The book of cases: their checkpoints, and the indexes that the leader derives from them. Pure.

pub(crate) mod aside;
mod audits;
pub(crate) mod closing;
mod differences;
pub(crate) mod feeds;
pub(crate) mod hits;
mod lapses;
pub(crate) mod notes;
mod reopenings;
mod samples;
pub(crate) mod shares;
pub(crate) mod terminations;
pub(crate) mod work;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use verdict_api::{Case, CaseState};
use verdict_config::TimestampMs;
use verdict_consensus::{CASE_PREFIX, CheckpointWrites, OrderedMap};
use verdict_journal::{Cursor, DecisionId, Place};
use verdict_records::followers::Cursors;

use self::aside::Aside;
pub(crate) use self::reopenings::StreamItem;
use self::shares::{Budget, QueuePart, memory_of};
use self::work::Claim;

const HEAD: &str = "case/head";
const INTAKE: &str = "case/intake";

/// This node's access to the book.
#[derive(Default)]
pub(crate) struct Cases {
    pub book: Arc<Mutex<Book>>,
    /// Held during a change, so that changes do not conflict with each other.
    pub writing: tokio::sync::Mutex<()>,
    /// Held during a termination or a reinstatement, so that list and book get them in one order.
    pub terminating: tokio::sync::Mutex<()>,
    /// For each flow, the time before which a journal may have dropped its records.
    pub expired_before: Mutex<BTreeMap<String, i64>>,
}

/// The counters and cursors of all cases. Every write replaces it, and so fences the others.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Head {
    /// The number of writes.
    pub writes: u64,
    /// The cluster that made the last write.
    pub cluster_id: String,
    pub last_id: u64,
    /// The sequence of the newest resolution or reopening.
    pub sequence: u64,
    /// The sequence up to which resolutions have become outcomes, and entries of lists.
    pub recorded: u64,
    pub listed: u64,
    /// The sequence up to which each webhook has them.
    pub delivered: BTreeMap<String, u64>,
    /// The sequence up to which they are dropped: in all flows by fc2ac888, and in each flow since.
    pub dropped: u64,
    pub dropped_by_flow: BTreeMap<String, u64>,
    /// The number of the last case that fc2ac888 opened, which stored no `sanctions_hit`.
    pub unmarked_until: Option<u64>,
}

impl Head {
    /// Returns the newest sequence that is dropped among some flows.
    pub fn last_dropped(&self, is_wanted: impl Fn(&str) -> bool) -> u64 {
        let wanted = self.dropped_by_flow.iter().filter(|(flow, _)| is_wanted(flow));
        wanted.map(|(_, sequence)| *sequence).fold(self.dropped, u64::max)
    }
}

/// How far the decisions of a flow have been read for its queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Intake {
    pub revision: u64,
    pub since_ms: i64,
    /// The cursors of c3f7ba82, until [`Self::take_over`] has read them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub places: BTreeMap<u64, Place>,
    #[serde(default)]
    pub cursors: Cursors,
    #[serde(default)]
    pub recount: Option<Recount>,
    /// Whether a journal has waited for a repair since the last recount began.
    #[serde(default)]
    pub has_seen_repair: bool,
}

/// A second reading of a flow's decisions, which finds those that an older program has skipped, or
/// that a repair has brought back behind the cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Recount {
    /// The time of its start, and the places that an older program had reached.
    pub until_ms: i64,
    pub ends: BTreeMap<u64, Place>,
    pub cursors: Cursors,
    /// Whether it has reached the end of the journals.
    pub is_current: bool,
}

impl Intake {
    /// Returns what a new leader must know even if no case has opened.
    pub fn stage(&self) -> (bool, Option<bool>) {
        (self.has_seen_repair, self.recount.as_ref().map(|recount| recount.is_current))
    }

    /// Begins a recount once the repairs of all journals have ended.
    pub fn follow_repairs(&mut self, is_repairing: bool, now: TimestampMs) {
        if self.has_seen_repair && !is_repairing {
            let ends = self.recount.take().map(|recount| recount.ends).unwrap_or_default();
            self.recount = Some(Recount { until_ms: now.0, ends, ..Recount::default() });
        }
        self.has_seen_repair = is_repairing;
    }

    /// Goes on from the places of an older program, if that wrote the intake last.
    pub fn take_over(&mut self, now: TimestampMs) {
        let ends = std::mem::take(&mut self.places);
        if self.cursors.is_empty() && !ends.is_empty() {
            self.cursors = ends.iter().map(|(id, it)| (*id, Cursor::at(*it))).collect();
            self.recount = Some(Recount { until_ms: now.0, ends, ..Recount::default() });
        }
    }
}

/// The indexes, each with its group and its rank.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Index {
    /// Unresolved cases by `QUEUE/FLOW` and due time.
    Due,
    /// The same by falling expected loss.
    Loss,
    /// Cases that decisions can join, by `FLOW/UNIT`.
    Joinable,
    /// Assigned cases by `QUEUE/FLOW/ASSIGNEE` in lower case, and due time.
    Assigned,
    /// Cases by the id of their lease.
    Lease,
    /// Cases by their unit, and the time of their first decision.
    Unit,
    /// Cases by the id of each decision, which can have several. Resolved ones rank lower.
    Decision,
    /// The same by the hash of their request, with the high half of the decision's id.
    Request,
    /// Resolved cases by sequence: all in one group, by `QUEUE/FLOW`, and by `FLOW/PATTERN`.
    Stream,
    Resolved,
    Pattern,
    /// In place of `Pattern`, the cases that a person has closed in bulk, by number, in one group.
    Closed,
    /// All cases by number, in one group.
    Opened,
    /// The cases of the random sample by flow, with and without a resolution.
    SampleResolved,
    SampleWaiting,
    /// The audits by flow and the time of their opening: all, and those without a resolution.
    Audit,
    AuditWaiting,
    /// The cases that a reopening made, by its sequence, in one group.
    Reopening,
}

pub(crate) type Key = (Index, Arc<str>, i64, u64);

/// All cases. Cheap to clone, so a change works on a copy until its writes are committed.
#[derive(Clone, Default)]
pub(crate) struct Book {
    stored: OrderedMap<String, Arc<[u8]>>,
    index: OrderedMap<Key, Option<Arc<Claim>>>,
    writes: BTreeMap<String, Option<Arc<[u8]>>>,
    /// The memory of the cases in each part of each queue.
    usage: OrderedMap<(QueuePart, String), usize>,
    budget: Budget,
    pub head: Head,
    /// The bytes of all checkpoints when the book last followed them.
    pub bytes: usize,
}

/// Returns whether some checkpoints have more than the cursors, which every cluster with a flow has.
pub(crate) fn has_content(stored: &OrderedMap<String, Arc<[u8]>>) -> bool {
    stored.iter().any(|(name, _)| ![HEAD, INTAKE].contains(&name.as_str()))
}

fn name_of(id: u64) -> String {
    format!("{CASE_PREFIX}{id}")
}

fn parse<T: DeserializeOwned>(value: Option<&Arc<[u8]>>) -> Option<T> {
    serde_json::from_slice(value?).ok()
}

fn assigned_group(lane: &str, name: &str) -> String {
    format!("{lane}/{}", name.to_ascii_lowercase())
}

fn keys_of(case: &Case) -> Vec<Key> {
    let key = |index, group: &str, rank: i64| (index, Arc::from(group), rank, case.id);
    let decisions: Vec<DecisionId> = case.decisions.iter().flat_map(|id| id.parse()).collect();
    let mut keys: Vec<Key> = case
        .decisions
        .iter()
        .map(|id| key(Index::Decision, id, -i64::from(case.sequence.is_some())))
        .collect();
    keys.push(key(Index::Opened, "", case.id.cast_signed()));
    for (decision, request) in &case.request_hashes {
        let rank = decision.parse::<DecisionId>().map(|id| (id.0 >> 64) as i64);
        keys.extend(rank.map(|rank| key(Index::Request, request, rank)));
    }
    let (flow, lane) = (&case.flow, format!("{}/{}", case.queue, case.flow));
    if let Some(unit) = &case.unit_hash {
        let first_ms = decisions.iter().map(|id| id.at().0).min().unwrap_or_default();
        keys.push(key(Index::Unit, unit, first_ms));
        let is_joinable =
            case.state == CaseState::Open && !case.audit && case.rollout_run.is_none();
        keys.extend(is_joinable.then(|| key(Index::Joinable, &format!("{flow}/{unit}"), 0)));
    }
    keys.extend(
        case.assignee
            .iter()
            .map(|name| key(Index::Assigned, &assigned_group(&lane, name), case.due_at.0)),
    );
    if let Some(reopening) = &case.reopens {
        keys.push(key(Index::Reopening, "", reopening.sequence.cast_signed()));
    }
    if case.audit {
        keys.push(key(Index::Audit, flow, case.opened_at.0));
        keys.extend(case.sequence.is_none().then(|| key(Index::AuditWaiting, flow, 0)));
    } else if case.sampled && case.rollout_run.is_none() && case.reopened.is_none() {
        let index = case.sequence.map_or(Index::SampleWaiting, |_| Index::SampleResolved);
        keys.push(key(index, flow, 0));
    }
    keys.extend(case.lease.iter().map(|lease| key(Index::Lease, &lease.id, 0)));
    match case.sequence.map(u64::cast_signed) {
        Some(sequence) => keys.extend([
            key(Index::Stream, "", sequence),
            key(Index::Resolved, &lane, sequence),
            match closing::is_closed(case) {
                true => key(Index::Closed, "", case.id.cast_signed()),
                false => key(Index::Pattern, &format!("{flow}/{}", case.pattern), sequence),
            },
        ]),
        None => keys.extend([
            key(Index::Due, &lane, case.due_at.0),
            key(Index::Loss, &lane, case.expected_loss.cast_signed().saturating_neg()),
        ]),
    }
    keys
}

fn claim_of(case: &Case) -> Option<Arc<Claim>> {
    let claim = case.sequence.is_none().then(|| Claim::of(case))?;
    (claim != Claim::default()).then(|| Arc::new(claim))
}

impl Book {
    pub fn new(budget: Budget) -> Self {
        Self { budget, ..Self::default() }
    }

    /// Brings the indexes up to the committed checkpoints. It reads only those that differ.
    pub fn follow(&mut self, (stored, bytes): (&OrderedMap<String, Arc<[u8]>>, usize)) {
        let before = std::mem::replace(&mut self.stored, stored.clone());
        for changed in stored.changed_since(&before, |old, new| old == new) {
            self.remove_from_indexes(changed.before);
            if let Some((case, json)) = parse::<Case>(changed.after).zip(changed.after) {
                self.add_to_indexes(&case, json.len());
            }
        }
        (self.head, self.bytes) = (parse(self.stored_head()).unwrap_or_default(), bytes);
    }

    fn add_to_indexes(&mut self, case: &Case, json_bytes: usize) {
        let keys = keys_of(case);
        let bytes = memory_of(json_bytes, keys.len());
        self.count_usage(case, |used| used + bytes);

        let claim = claim_of(case);
        for key in keys {
            self.index.insert(key, claim.clone());
        }
    }

    fn remove_from_indexes(&mut self, stored: Option<&Arc<[u8]>>) {
        let Some((case, json)) = parse::<Case>(stored).zip(stored) else { return };
        let keys = keys_of(&case);
        let bytes = memory_of(json.len(), keys.len());
        self.count_usage(&case, |used| used.saturating_sub(bytes));

        for key in &keys {
            self.index.remove(key);
        }
    }

    pub fn stored_head(&self) -> Option<&Arc<[u8]>> {
        self.stored.get(&HEAD.to_owned())
    }

    pub fn case(&self, id: u64) -> Option<Case> {
        parse(self.stored.get(&name_of(id)))
    }

    /// Returns the unresolved case that has a decision, or else its newest one.
    pub fn case_of(&self, id: DecisionId) -> Option<Case> {
        let (_, number) = self.descending((Index::Decision, &id.to_string()), 1).next()?;
        self.case(number)
    }

    pub fn has_case(&self, id: DecisionId) -> bool {
        self.descending((Index::Decision, &id.to_string()), 1).next().is_some()
    }

    fn write(&mut self, name: String, value: &impl Serialize) {
        let value: Arc<[u8]> = serde_json::to_vec(value).unwrap_or_default().into();
        if self.stored.get(&name) != Some(&value) {
            self.stored.insert(name.clone(), Arc::clone(&value));
            self.writes.insert(name, Some(value));
        }
    }

    pub fn put(&mut self, case: &Case) {
        let name = name_of(case.id);
        self.remove_from_indexes(self.stored.get(&name).cloned().as_ref());
        self.write(name.clone(), case);

        let json_bytes = self.stored.get(&name).map_or(0, |json| json.len());
        self.add_to_indexes(case, json_bytes);
    }

    pub fn remove(&mut self, id: u64) {
        self.remove_from_indexes(self.stored.get(&name_of(id)).cloned().as_ref());
        self.stored.remove(&name_of(id));
        self.writes.insert(name_of(id), None);
        for kind in [Aside::Outcomes, Aside::Lists] {
            self.clear_aside(kind, &id.to_string());
        }
    }

    /// Returns the intake of each flow.
    pub fn intake(&self) -> BTreeMap<String, Intake> {
        parse(self.stored.get(&INTAKE.to_owned())).unwrap_or_default()
    }

    pub fn set_intake(&mut self, intake: &BTreeMap<String, Intake>) {
        self.write(INTAKE.to_owned(), intake);
    }

    /// Returns the writes of all changes with the head first, or `None` if nothing has changed.
    pub fn into_writes(mut self) -> Option<CheckpointWrites> {
        let is_head_same =
            parse::<serde_json::Value>(self.stored_head()) == serde_json::to_value(&self.head).ok();
        if self.writes.is_empty() && (is_head_same || self.stored_head().is_none()) {
            return None;
        }
        self.head.writes += 1;
        let head = (HEAD.to_owned(), Some(serde_json::to_vec(&self.head).ok()?.into()));
        Some(std::iter::once(head).chain(self.writes).collect())
    }

    /// Iterates over a whole index.
    pub fn all(&self, index: Index) -> impl Iterator<Item = &Key> {
        let keys = self.index.range_by(move |key| key.0 < index).map(|(key, _)| key);
        keys.take_while(move |key| key.0 == index)
    }

    /// Iterates over a group from a rank on: rank, case and claim.
    pub fn ascending<'a>(
        &'a self,
        (index, group): (Index, &'a str),
        from: i64,
    ) -> impl Iterator<Item = (i64, u64, Option<&'a Claim>)> {
        let entries =
            self.index.range_by(move |key| (key.0, &*key.1, key.2) < (index, group, from));
        let entries = entries.take_while(move |(key, _)| key.0 == index && &*key.1 == group);
        entries.map(|(key, claim)| (key.2, key.3, claim.as_deref()))
    }

    /// Returns the number of a group's cases up to a rank, without reading them.
    pub fn count_until(&self, (index, group): (Index, &str), last: i64) -> usize {
        let before = self.index.count_by(|key| (key.0, &*key.1) < (index, group));
        self.index.count_by(|key| (key.0, &*key.1, key.2) <= (index, group, last)) - before
    }

    /// Iterates backwards over a group below a rank: rank and case.
    pub fn descending<'a>(
        &'a self,
        (index, group): (Index, &'a str),
        below: i64,
    ) -> impl Iterator<Item = (i64, u64)> + 'a {
        let keys = self.index.range_before(&(index, group.into(), below, 0)).map(|(key, _)| key);
        keys.take_while(move |key| key.0 == index && &*key.1 == group).map(|key| (key.2, key.3))
    }

    /// Returns the groups of an index by `QUEUE/FLOW`, as queue, flow and group.
    pub fn lanes(&self, index: Index) -> Vec<(&str, &str, &str)> {
        let (mut lanes, mut after) = (Vec::new(), "");
        while let Some((key, _)) =
            self.index.range_by(move |key| (key.0, &*key.1) <= (index, after)).next()
            && key.0 == index
        {
            lanes.extend(key.1.split_once('/').map(|(queue, flow)| (queue, flow, &*key.1)));
            after = &key.1;
        }
        lanes
    }

    /// Iterates over the resolved cases after a sequence, oldest first.
    pub fn resolved_after(&self, sequence: u64) -> impl Iterator<Item = Case> {
        let from = sequence.cast_signed().saturating_add(1);
        self.ascending((Index::Stream, ""), from).filter_map(|(_, id, _)| self.case(id))
    }
}
