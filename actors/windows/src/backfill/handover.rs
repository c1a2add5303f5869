//! The inheritance of counts from a removed member, or from a backup, to their heir.
//!
//! There is one way to recover. The heir adopts the old part's frozen buckets, drops the others, and
//! counts the journals again. In a planned inheritance all buckets are frozen, so nothing is left to count.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use verdict_journal::{Journal, JournalError, JournalId, Place as Offset};
use verdict_supervision::clock;
use verdict_windows::lag::{Departure, Holding};
use verdict_windows::{Frozen, RESTORED_ORIGINS};

use super::coverage::inventory_of;
use super::inherited::Inheritance;
use super::inventory::{Handover, Inventory, WHOLE};
use super::ledger::Adoption;
use super::tracker::Tracker;
use super::{Backfill, migrations};

/// The inventories of the origins that have a part of their own in this node's store.
pub(super) struct Inventories(pub BTreeMap<u64, Inventory>);

impl Inventories {
    pub fn read(own: &Journal) -> Self {
        let origins = own.windows().origins().into_iter();
        let origins = origins.filter(|origin| *origin < RESTORED_ORIGINS.end);
        Self(
            origins.filter_map(|origin| Some((origin, inventory_of(own, Some(origin))?))).collect(),
        )
    }

    fn has_owner(&self, journal: JournalId) -> bool {
        self.0.values().any(|inventory| inventory.owned().any(|id| id == journal.0))
    }

    /// Returns the adoption of a removed member, by this node or by another one.
    pub fn find_adoption(&self, tracker: &Tracker, node_id: u64) -> Option<Adoption> {
        let announced = self.0.values().map(|inventory| &inventory.adoptions);
        [&tracker.ledger.adoptions]
            .into_iter()
            .chain(announced)
            .find_map(|all| all.get(&node_id))
            .copied()
    }
}

/// A removed member whose inheritance needs a step of this node, or of another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenHandover {
    /// The member.
    pub gone: Departure,
    /// Whether this node has adopted its counts, so that only the marks remain. Otherwise no node has.
    pub is_adopted: bool,
}

fn find_journal(inherited: &[Journal], id: u64) -> Option<&Journal> {
    inherited.iter().find(|journal| journal.id().0 == id)
}

fn has_all_journals(inherited: &[Journal], inventory: &Inventory) -> bool {
    let mut needed = inventory.owned().chain(inventory.written);
    inventory.written.is_some() && needed.all(|id| find_journal(inherited, id).is_some())
}

/// Returns whether this node had a recent batch of a member at its removal.
fn was_current(gone: &Departure) -> bool {
    let has = |wanted| gone.flows.values().any(|holding| *holding == wanted);
    has(Holding::Complete) && !has(Holding::Partial)
}

/// Marks all windows while a journal waits for its scan, unless another part has its counts.
fn mark_waiting(tracker: &mut Tracker, others: &Inventories, inherited: &[Journal]) {
    let waiting = inherited
        .iter()
        .filter(|journal| !tracker.has_begun(journal.id().0) && !others.has_owner(journal.id()));
    let until_ms = waiting.filter_map(|journal| journal.last_frame_ms(journal.places().end)).max();

    for entry in tracker.ledger.windows.values_mut() {
        entry.removal_ms = entry.removal_ms.max(until_ms);
    }
}

/// The calls for removed members and lost records.
pub struct Recovery<'a> {
    pub(crate) backfill: &'a Backfill,
}

impl Backfill {
    /// Plans the adoptions that are due and the scans of inherited journals. Returns the origins that
    /// the store must adopt, together with the tracker's next coverage and note.
    pub(super) fn follow_handovers(
        &self,
        tracker: &mut Tracker,
        inherited: &[Journal],
    ) -> Vec<(u64, Frozen)> {
        let others = Inventories::read(&self.journal);
        others.0.values().for_each(|inventory| tracker.ledger.follow(inventory));
        tracker.follow_retention(&self.journal, inherited);

        self.claim_restored(tracker, &others);
        for gone in self.peers.departures().iter() {
            let inventory = others.0.get(&gone.node_id);
            if inventory.is_some_and(|inventory| has_all_journals(inherited, inventory))
                && others.find_adoption(tracker, gone.node_id).is_none()
            {
                self.claim(tracker, gone, inventory, inherited);
            }
        }

        let adopted = self.take_over_claimed(tracker, &others, inherited);
        let all: Vec<&Inventory> = others.0.values().collect();
        for journal in inherited {
            if !tracker.has_begun(journal.id().0)
                && !self.may_have_other_owner(tracker, &others, journal.id())
            {
                tracker.begin_journal(&self.journal, journal, &all);
            }
        }

        if tracker.plan_inherited(inherited) || !adopted.is_empty() {
            self.needs_checkpoint.store(true, Ordering::Release);
        }
        self.follow_departures(tracker, &others);
        mark_waiting(tracker, &others, inherited);
        adopted
    }

    fn claim_restored(&self, tracker: &mut Tracker, others: &Inventories) {
        for origin in self.journal.windows().origins() {
            if RESTORED_ORIGINS.contains(&origin) && !tracker.ledger.adoptions.contains_key(&origin)
            {
                let is_described = others.0.get(&origin).is_some_and(Inventory::describes_part);
                let frozen = if is_described { tracker.ledger.frozen() } else { Frozen::Nothing };
                tracker.ledger.adoptions.insert(origin, Adoption { frozen, is_settled: true });
                tracker.ledger.mark_stale(clock::now().0);
            }
        }
    }

    /// Makes this node the heir of a removed member, and chooses the frozen buckets.
    fn claim(
        &self,
        tracker: &mut Tracker,
        gone: &Departure,
        inventory: Option<&Inventory>,
        inherited: &[Journal],
    ) {
        let node_id = gone.node_id;
        let was_settled = self.peers.is_settled(node_id);
        let has_journals = match inventory {
            Some(inventory) => has_all_journals(inherited, inventory),
            None => inherited.iter().any(|journal| u64::from(journal.id().node()) == node_id),
        };

        let frozen = match inventory.filter(|inventory| inventory.describes_part()) {
            Some(inventory)
                if inventory.is_migrated && migrations::keeps_part(tracker, gone, was_settled) =>
            {
                Frozen::All
            }
            Some(inventory) if self.is_planned(gone, inventory, inherited) => Frozen::All,
            Some(_) => tracker.ledger.frozen(),
            None => Frozen::Nothing,
        };

        if !has_journals && frozen == Frozen::All {
            // This node cannot count those buckets again, so no later rebuild may drop them.
            tracker.ledger.frozen_ms = tracker.ledger.frozen_ms.max(Some(gone.removed_at.0));
        } else if !has_journals && !was_current(gone) && !was_settled {
            // Only the owner of a journal can detect that Valkey has more of it.
            tracker.ledger.mark_stale(clock::now().0);
        }

        let is_settled =
            was_settled || (frozen == Frozen::All && has_journals && was_current(gone));
        tracker.ledger.adoptions.insert(node_id, Adoption { frozen, is_settled });
        tracing::info!(
            node_id,
            ?frozen,
            "this node takes over the window counts of a removed member"
        );
    }

    /// Returns whether this node's copy of a part has exactly the events that the inventory lists.
    fn is_planned(&self, gone: &Departure, inventory: &Inventory, inherited: &[Journal]) -> bool {
        let store = self.journal.windows();
        let written = inventory.written.and_then(|id| find_journal(inherited, id));
        let sent = store.sent_offset(gone.node_id).map(Offset);
        let lacks_records = written.is_some_and(|journal| Some(journal.places().end) < sent);

        was_current(gone)
            && !store.cursor(gone.node_id).is_in_backlog()
            && !inventory.is_backfilling()
            && !lacks_records
    }

    /// Takes the inventories of the claimed origins that the store has not adopted, also after a crash.
    fn take_over_claimed(
        &self,
        tracker: &mut Tracker,
        others: &Inventories,
        inherited: &[Journal],
    ) -> Vec<(u64, Frozen)> {
        let pending = |tracker: &Tracker| -> Vec<(u64, Frozen)> {
            let claimed = tracker
                .ledger
                .adoptions
                .iter()
                .map(|(origin, adoption)| (*origin, adoption.frozen));
            claimed.filter(|(origin, _)| !self.journal.windows().is_heir_of(*origin)).collect()
        };

        let mut listed = Vec::new();
        for (origin, frozen) in pending(tracker) {
            if let Some(inventory) = others.0.get(&origin) {
                let inventory = match inventory.is_migrated {
                    true => {
                        migrations::complete_inventory(&self.journal, tracker, origin, inherited)
                    }
                    false => inventory.clone(),
                };
                listed.extend(inventory.owned());
                self.take_over(tracker, (origin, frozen), inventory, inherited);
            }
        }

        for journal in listed.into_iter().filter_map(|id| find_journal(inherited, id)) {
            if !tracker.has_begun(journal.id().0) {
                tracker.begin_journal(&self.journal, journal, &[]);
            }
        }
        pending(tracker)
    }

    fn take_over(
        &self,
        tracker: &mut Tracker,
        (origin, frozen): (u64, Frozen),
        inventory: Inventory,
        inherited: &[Journal],
    ) {
        let store = self.journal.windows();
        let cursor = store.cursor(origin);
        let written = inventory.written.and_then(|id| find_journal(inherited, id));
        let absent_end = if frozen == Frozen::All { WHOLE } else { Offset::default() };
        let handover = Handover {
            frozen,
            is_whole: !cursor.is_in_backlog(),
            withheld: cursor.withheld(),
            written_end: written.map_or(absent_end, |journal| journal.places().end),
        };

        for (id, mut shares) in inventory.journals {
            let known = tracker.inheritances.get(&id);
            if known.is_some_and(|known| known.end.is_some() || known.shares.heirs > shares.heirs) {
                continue;
            }

            let sent = store.sent_offset(origin).filter(|_| Some(id) == inventory.written);
            shares.pass_on(&handover, sent.map_or(WHOLE, Offset));
            shares.absent_since_ms.get_or_insert(clock::now().0);
            tracker.inheritances.insert(id, Inheritance { shares, end: None });
        }

        tracker.ledger.stale_ms = tracker.ledger.stale_ms.max(inventory.stale_ms);
        // A restored cluster uses the ids of the old one again.
        if !RESTORED_ORIGINS.contains(&origin) {
            for (node_id, adoption) in inventory.adoptions {
                tracker.ledger.adoptions.entry(node_id).or_insert(adoption);
            }
        }
    }

    /// Returns whether a part without an heir may have counts of a journal, so that its scan must wait.
    fn may_have_other_owner(
        &self,
        tracker: &Tracker,
        others: &Inventories,
        journal: JournalId,
    ) -> bool {
        let lacks_heir = |node_id: u64| others.find_adoption(tracker, node_id).is_none();
        let writer = u64::from(journal.node());

        others.has_owner(journal)
            || (tracker.ledger.writers.get(&writer) == Some(&journal.0) && lacks_heir(writer))
            || self.peers.departures().iter().any(|gone| lacks_heir(gone.node_id))
    }
}

impl Recovery<'_> {
    /// Returns the removed members without an heir, and those whose marks only this node can end. Blocking.
    pub fn open_handovers(&self) -> Vec<OpenHandover> {
        let known = self.backfill.known.lock();
        let Some(tracker) = &known.tracker else { return Vec::new() };
        let others = Inventories::read(&self.backfill.journal);

        let mut open = Vec::new();
        for gone in self.backfill.peers.departures().iter() {
            let own = tracker.ledger.adoptions.get(&gone.node_id);
            let lacks_heir = others.find_adoption(tracker, gone.node_id).is_none();
            if lacks_heir || own.is_some_and(|adoption| !adoption.is_settled) {
                open.push(OpenHandover { gone: gone.clone(), is_adopted: !lacks_heir });
            }
        }
        open
    }

    /// Adopts the counts of a removed member, although this node may lack some of its journals. Blocking.
    pub fn adopt(&self, gone: &Departure, inherited: Vec<Journal>) -> Result<(), JournalError> {
        let Some(tracker) = &mut self.backfill.known.lock().tracker else { return Ok(()) };
        let others = Inventories::read(&self.backfill.journal);
        if others.find_adoption(tracker, gone.node_id).is_some() {
            return Ok(());
        }

        tracker.follow_retention(&self.backfill.journal, &inherited);
        self.backfill.claim(tracker, gone, others.0.get(&gone.node_id), &inherited);
        *self.backfill.inherited.lock() = inherited;
        self.backfill.announce(tracker);
        tracker.try_store(&self.backfill.journal)
    }

    /// Ends the marks of an adopted member on all nodes. Blocking.
    pub fn settle(&self, node_id: u64) -> Result<(), JournalError> {
        let Some(tracker) = &mut self.backfill.known.lock().tracker else { return Ok(()) };
        if let Some(adoption) = tracker.ledger.adoptions.get_mut(&node_id) {
            adoption.is_settled = true;
        }

        self.backfill.announce(tracker);
        tracker.try_store(&self.backfill.journal)
    }

    /// Marks the windows that a member had not backfilled when it was removed. Blocking.
    pub fn follow_removals(&self) {
        self.backfill.keep_up(false);
    }
}
