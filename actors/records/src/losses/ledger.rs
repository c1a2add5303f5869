//! The list of losses, with the journals that must exist. It is one checkpoint, so backups have it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use verdict_api::LossReport;
use verdict_config::TimestampMs;
use verdict_config::model::sha256_hex;
use verdict_consensus::Checkpoints;
use verdict_journal::JournalId;

use crate::migrations::add_loss_kinds;

pub(crate) const CHECKPOINT: &str = "losses";
/// The entries from which accepted ones go, and new losses of a node share one entry.
const ENTRIES_MAX: usize = 256;
/// The entries with those that are shared.
const ALL_ENTRIES_MAX: usize = 1_024;
const JOURNALS_MAX: usize = 4_096;
const TEXT_CHARS_MAX: usize = 240;
const ID_CHARS: usize = 12;

/// What a loss concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LossKind {
    /// Some of a node's records.
    Records,
    /// A journal that no member has.
    Journal,
    /// Only window counts, as for the kinds below.
    Counts,
    /// The counts of a journal that waits in the store of another region.
    RegionalCounts,
    /// The counts that `recover --journal` may have got wrong.
    RecoveredCounts,
}

impl LossKind {
    /// Returns whether records are lost. Searches and streams ignore the other losses.
    pub(super) const fn is_of_records(self) -> bool {
        matches!(self, Self::Records | Self::Journal)
    }
}

/// Records that the cluster no longer has. Node, journal and part identify the loss.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The node that made the decisions.
    pub node: u64,
    /// Their journal, if it is known.
    pub journal: Option<JournalId>,
    /// What it concerns.
    pub kind: LossKind,
    /// What is lost, for people, such as `segment 7`.
    pub part: String,
    /// What happened, as a clause after "because". Alerts have it, so it holds no input of a decision.
    pub cause: String,
    /// Whether the records are known to have existed.
    pub is_certain: bool,
    /// The earliest time of the records, if it is known.
    pub since: Option<TimestampMs>,
    /// Their latest time, if it is known.
    pub until: Option<TimestampMs>,
}

impl Loss {
    /// Creates the certain loss of a part of a journal, whose times are unknown.
    #[must_use]
    pub fn new(journal: JournalId, part: impl Into<String>, cause: impl Into<String>) -> Self {
        Self {
            node: journal.node().into(),
            journal: Some(journal),
            kind: LossKind::Records,
            part: part.into(),
            cause: cause.into(),
            is_certain: true,
            since: None,
            until: None,
        }
    }

    fn id(&self) -> String {
        let journal = self.journal.map(|id| id.to_string()).unwrap_or_default();
        let mut id = sha256_hex(format!("{} {journal} {}", self.node, self.part).as_bytes());
        id.truncate(ID_CHARS);
        id
    }

    /// Returns whether a period may have had some of the records.
    pub(crate) fn overlaps(&self, since: Option<TimestampMs>, until: Option<TimestampMs>) -> bool {
        let ends_before = self.until.zip(since).is_some_and(|(end, start)| end < start);
        let begins_after = self.since.zip(until).is_some_and(|(start, end)| start >= end);
        !ends_before && !begins_after
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub id: String,
    pub loss: Loss,
    pub found_at: TimestampMs,
    /// An accepted loss stays listed, so that a repeated report does not open it again.
    pub accepted_by: Option<String>,
}

impl Entry {
    pub const fn is_open(&self) -> bool {
        self.accepted_by.is_none()
    }

    pub fn report(&self) -> LossReport {
        let Self { id, loss, found_at, accepted_by } = self.clone();
        LossReport {
            id,
            node_id: loss.node,
            journal: loss.journal.map(|id| id.to_string()),
            part: loss.part,
            certain: loss.is_certain,
            since: loss.since,
            until: loss.until,
            cause: loss.cause,
            found_at,
            accepted_by,
        }
    }
}

/// A member that a new cluster leaves behind.
pub(crate) struct OldMember {
    pub node: u64,
    /// Whether the new cluster has its journal, from a copy or a backup.
    pub has_journal: bool,
    /// The time before which that journal is known to be whole.
    pub whole_until: Option<TimestampMs>,
}

/// The content of the checkpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ledger {
    /// The journals that a member has listed, and that are not named as lost.
    pub journals: BTreeSet<JournalId>,
    pub(super) entries: Vec<Entry>,
}

fn shorten(text: &str) -> String {
    text.chars().filter(|it| !it.is_control()).take(TEXT_CHARS_MAX).collect()
}

impl Ledger {
    pub fn read(checkpoints: &Checkpoints) -> Self {
        let Some(stored) = checkpoints.get(CHECKPOINT) else { return Self::default() };
        let parsed = serde_json::from_slice(stored)
            .or_else(|_| serde_json::from_value(add_loss_kinds(stored)?));
        parsed.unwrap_or_else(|error| {
            tracing::error!(%error, "the list of losses is unreadable and starts anew");
            Self::default()
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Returns the losses of records that no operator has accepted.
    pub fn open(&self) -> impl Iterator<Item = &Loss> {
        let open = self.entries.iter().filter(|entry| entry.accepted_by.is_none());
        open.map(|entry| &entry.loss).filter(|loss| loss.kind.is_of_records())
    }

    pub fn has(&self, loss: &Loss) -> bool {
        let id = loss.id();
        self.entries.iter().any(|entry| entry.id == id)
    }

    pub fn has_accepted(&self, loss: &Loss) -> bool {
        let id = loss.id();
        self.entries.iter().any(|entry| entry.id == id && entry.accepted_by.is_some())
    }

    pub fn add(&mut self, mut loss: Loss, now: TimestampMs) {
        if self.has(&loss) {
            return;
        }
        while self.entries.len() >= ENTRIES_MAX
            && let Some(oldest) = self.entries.iter().position(|it| it.accepted_by.is_some())
        {
            self.entries.remove(oldest);
        }
        if self.entries.len() >= ENTRIES_MAX {
            let part = "further records".to_owned();
            loss = Loss {
                journal: None,
                kind: LossKind::Records,
                part,
                is_certain: true,
                since: None,
                until: None,
                ..loss
            };
        }
        if !self.has(&loss) && self.entries.len() < ALL_ENTRIES_MAX {
            let id = loss.id();
            let loss = Loss { part: shorten(&loss.part), cause: shorten(&loss.cause), ..loss };
            self.entries.push(Entry { id, loss, found_at: now, accepted_by: None });
        }
    }

    /// Adds a loss whose cause goes on, also after its acceptance.
    pub fn keep_open(&mut self, loss: Loss, now: TimestampMs) {
        let id = loss.id();
        self.entries.retain(|entry| entry.id != id || entry.accepted_by.is_none());
        self.add(loss, now);
    }

    /// Accepts losses. The error is an id that the list lacks.
    pub fn accept(&mut self, ids: &[String], by: &str) -> Result<(), String> {
        for id in ids {
            let entry = self.entries.iter_mut().find(|entry| entry.id == *id);
            entry.ok_or_else(|| id.clone())?.accepted_by.get_or_insert_with(|| shorten(by));
        }
        Ok(())
    }

    /// Notes the journals that members have. One that has come back may still lack its end.
    pub fn note_journals(&mut self, found: &BTreeSet<JournalId>) {
        let is_found = |loss: &Loss| loss.journal.is_some_and(|id| found.contains(&id));
        self.entries
            .retain(|entry| entry.loss.kind != LossKind::RegionalCounts || !is_found(&entry.loss));

        let is_back =
            |entry: &mut Entry| entry.loss.kind == LossKind::Journal && is_found(&entry.loss);
        let back: Vec<Entry> = self.entries.extract_if(.., is_back).collect();
        for Entry { loss, found_at, .. } in back.into_iter().filter(|it| it.accepted_by.is_none()) {
            let cause = "the journal was lost, and may have come back from a backup".to_owned();
            let part = "the newest records".to_owned();
            self.add(
                Loss { kind: LossKind::Records, part, cause, is_certain: false, ..loss },
                found_at,
            );
        }
        for id in found {
            if self.journals.len() < JOURNALS_MAX {
                self.journals.insert(*id);
            }
        }
    }

    /// Names each known journal as lost that is not among those of all members.
    pub fn name_absent_journals(&mut self, found: &BTreeSet<JournalId>, now: TimestampMs) {
        let absent: Vec<JournalId> = self.journals.difference(found).copied().collect();
        for id in absent {
            self.journals.remove(&id);
            let loss =
                Loss::new(id, "the whole journal", "no member has the journal or a copy of it");
            self.add(Loss { kind: LossKind::Journal, until: Some(now), ..loss }, now);
        }
    }

    /// Names the records of a removed member that left before any member had listed its journal.
    pub fn name_unlisted(&mut self, node: u64, now: TimestampMs) {
        let is_known = self.journals.iter().any(|id| u64::from(id.node()) == node)
            || self.entries.iter().any(|entry| entry.loss.node == node);
        if is_known {
            return;
        }

        let loss = Loss {
            node,
            journal: None,
            kind: LossKind::Records,
            part: "all records".to_owned(),
            cause: "the node left before any member had a copy of its journal".to_owned(),
            is_certain: false,
            since: None,
            until: Some(now),
        };
        self.add(loss, now);
    }

    /// Names what a new cluster lacks of the members of the old one.
    pub fn note_new_cluster(
        checkpoints: &mut Checkpoints,
        old_cluster: &str,
        members: &[OldMember],
        cause: &str,
        now: TimestampMs,
    ) {
        let mut ledger = Self::read(checkpoints);
        for &OldMember { node, has_journal, whole_until } in members {
            // The leader names a known journal with its id.
            if !has_journal && ledger.journals.iter().any(|id| u64::from(id.node()) == node) {
                continue;
            }
            let extent = if has_journal { "the newest" } else { "all" };
            let loss = Loss {
                node,
                journal: None,
                kind: LossKind::Records,
                part: format!("{extent} records in the cluster {old_cluster}"),
                cause: cause.to_owned(),
                is_certain: !has_journal,
                since: whole_until,
                until: Some(now),
            };
            ledger.add(loss, now);
        }
        if let Err(error) = checkpoints.set(CHECKPOINT, Some(ledger.encode().into())) {
            tracing::warn!(error, "the list of losses lacks the records of the old cluster");
        }
    }

    /// Returns the journals whose backups may have records that the cluster lacks. Of each, the newest
    /// backup that began before the time must stay.
    pub fn journals_to_keep(&self) -> Vec<(JournalId, TimestampMs)> {
        let open = self.entries.iter().filter(|it| it.accepted_by.is_none() && it.loss.is_certain);
        let lost = open.filter_map(|entry| Some((entry.loss.journal?, entry.found_at)));
        // A known journal may be gone before the leader has named it.
        self.journals.iter().map(|id| (*id, TimestampMs::FOR_EVER)).chain(lost).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: TimestampMs = TimestampMs(1_000);

    #[test]
    fn an_absent_journal_is_lost_and_after_its_return_only_its_end_may_be() {
        let mut ledger = Ledger::default();
        let both = BTreeSet::from([JournalId(1), JournalId(2)]);
        let one = BTreeSet::from([JournalId(1)]);
        ledger.note_journals(&both);
        ledger.name_absent_journals(&one, NOW);
        let [loss] = ledger.open().collect::<Vec<_>>()[..] else { panic!("{ledger:?}") };
        assert_eq!(loss.node, 2);
        assert!(loss.overlaps(None, None) && loss.overlaps(Some(NOW), None));
        assert!(!loss.overlaps(Some(TimestampMs(1_001)), None));
        ledger.note_journals(&both);
        let certain: Vec<bool> = ledger.open().map(|loss| loss.is_certain).collect();
        assert_eq!((certain, ledger.journals), (vec![false], both));
    }

    #[test]
    fn a_repeated_report_does_not_open_an_accepted_loss() {
        let (mut ledger, loss) =
            (Ledger::default(), Loss::new(JournalId(1), "segment 7", "a test"));
        ledger.add(loss.clone(), NOW);
        assert_eq!(ledger.accept(&["other".to_owned()], "alice"), Err("other".to_owned()));
        ledger.accept(&[loss.id()], "alice").unwrap();
        ledger.add(loss, NOW);
        assert_eq!((ledger.open().count(), ledger.entries.len()), (0, 1));
    }

    #[test]
    fn a_loss_that_a_release_stored_gets_the_kind_of_its_text() {
        let kinds = [
            ("segment 7", LossKind::Records),
            ("the whole journal", LossKind::Journal),
            ("window counts in Valkey since 7", LossKind::Counts),
            ("window counts in a regional backup", LossKind::RegionalCounts),
            ("window counts of a recovered journal on node 2", LossKind::RecoveredCounts),
        ];
        let mut ledger = Ledger::default();
        for (part, kind) in kinds {
            ledger.add(Loss { kind, ..Loss::new(JournalId(1), part, "a test") }, NOW);
        }

        let mut stored = serde_json::to_value(&ledger).unwrap();
        for entry in stored["entries"].as_array_mut().unwrap() {
            entry["loss"].as_object_mut().unwrap().remove("kind").unwrap();
        }
        let mut checkpoints = Checkpoints::default();
        checkpoints.set(CHECKPOINT, Some(stored.to_string().into_bytes().into())).unwrap();

        assert_eq!(Ledger::read(&checkpoints), ledger);
    }

    #[test]
    fn a_full_list_still_names_each_node() {
        let mut ledger = Ledger::default();
        for number in 0..2 * ENTRIES_MAX {
            ledger.add(Loss::new(JournalId(1), format!("segment {number}"), "a test"), NOW);
        }
        ledger.add(Loss::new(JournalId(2), "segment 1", "a test"), NOW);
        assert_eq!(ledger.entries.len(), ENTRIES_MAX + 2);
        assert!(ledger.open().any(|loss| loss.node == 2));
    }
}
