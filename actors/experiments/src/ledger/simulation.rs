//! A seeded simulation of ledgers. Events are numbers, and rows are sets of them.
//!
//! Nodes learn of members late, act on old ledgers of others, lose responses, crash, and are away.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::plan::{Ledgers, Step, count_sole_copies, next_step, rank_copies};
use super::*;

/// The shards with events. The others behave alike.
const USED: u16 = 4;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Faults {
    /// Nodes join, crash and leave in order.
    Orderly,
    /// Also, the regions that may hold rows change.
    Regions,
    /// Also, one disk or shard is lost at a time.
    Single,
    /// Disks and shards are lost at any time.
    Any,
}

#[derive(Default)]
struct Node {
    ledger: Ledger,
    saved: Ledger,
    journal: Vec<u64>,
    rows: BTreeSet<u64>,
    receipts: BTreeMap<NodeId, Receipt>,
    planned: Vec<(u16, Step)>,
    away: bool,
}

struct World {
    random: StdRng,
    nodes: BTreeMap<NodeId, Node>,
    serial: u64,
    /// Events that the result must have.
    owed: BTreeSet<u64>,
    /// One bit for each of three regions that may hold rows; `None` for shared homes.
    regions: Option<u8>,
}

fn shard_of(event: u64) -> u16 {
    (event % u64::from(USED)) as u16
}

fn cursor(length: usize) -> EventCursor {
    EventCursor { segment: 0, offset: length as u64 }
}

impl World {
    fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    fn hosts(&self) -> Option<Vec<NodeId>> {
        let regions = self.regions?;
        Some(self.ids().into_iter().filter(|id| regions >> (id % 3) & 1 == 1).collect())
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    fn connects(&self, from: NodeId, to: NodeId) -> bool {
        let accepts = |one, other| {
            self.nodes
                .get(&one)
                .is_some_and(|node| !node.away && node.ledger.members.contains(&other))
        };
        accepts(from, to) && accepts(to, from)
    }

    fn ledgers(&self, id: NodeId) -> Ledgers {
        let reached = self.nodes.iter().filter(|(other, _)| self.connects(id, **other));
        reached.map(|(other, node)| (*other, node.ledger.clone())).collect()
    }

    fn join(&mut self) {
        self.serial += 1;
        self.nodes.insert(self.serial, Node::default());
        self.restart(self.serial);
        self.adopt(self.serial);
    }

    fn restart(&mut self, id: NodeId) {
        let (seed, node) = (self.random.random(), self.node(id));
        node.ledger = node.saved.clone();
        node.ledger.reopen(id, seed, node.rows.iter().copied().map(shard_of).collect());
        node.receipts.clear();
        node.planned.clear();
    }

    fn adopt(&mut self, id: NodeId) {
        let (members, hosts, node) = (self.ids(), self.hosts(), self.node(id));
        if node.ledger.members != members || node.ledger.hosts != hosts {
            node.ledger.adopt(members, hosts, 1);
            node.ledger.copies.retain(|shard, _| *shard < USED);
            node.receipts.clear();
            node.saved = node.ledger.clone();
        }
    }

    fn save(&mut self, id: NodeId) {
        let Node { ledger, saved, receipts, .. } = self.node(id);
        let hosts = ledger.hosts().to_vec();
        ledger.released.advance(hosts.iter().map(|to| receipts.get(to)?.saved));
        *saved = ledger.clone();
    }

    fn write(&mut self, id: NodeId, events: &[u64]) {
        self.node(id).rows.extend(events);
        self.node(id).ledger.wrote(events.iter().copied().map(shard_of).collect());
    }

    fn record(&mut self, id: NodeId, is_outcome: bool) {
        self.serial += 1;
        let event = self.serial;
        self.node(id).journal.push(event);
        let mut stores = rank_for_shard(self.nodes[&id].ledger.hosts(), shard_of(event));
        stores.retain(|to| is_outcome && self.connects(id, *to));
        stores.iter().take(2).for_each(|to| self.write(*to, &[event]));
        self.owed.extend((stores.len() >= 2).then_some(event));
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, count: usize, responds: bool) {
        if !self.connects(from, to) {
            return;
        }
        let Node { ledger, journal, receipts, .. } = &self.nodes[&from];
        let shards: ShardSet =
            (0..USED).filter(|shard| holders(ledger.hosts(), *shard).contains(&to)).collect();
        let resume = receipts.get(&to).copied().unwrap_or_default().resume;
        let (start, after) = ledger.released.start(resume);
        let end = journal.len().min(start.offset as usize + count);
        let (is_first, journal_end) = (!receipts.contains_key(&to), cursor(journal.len()));
        let mut events = journal[start.offset as usize..end].to_vec();
        events.retain(|event| shards.contains(shard_of(*event)));
        let origin = Origin { floor: ledger.released.floor(), ..Origin::default() };
        let span = Span { shards, after, through: Mark { cursor: cursor(end), at_ms: 1 }, origin };
        self.write(to, &events);
        let holder = self.node(to);
        let receipt = holder.ledger.receive(from, &span, &holder.saved);
        let receipt = receipt.bounded(is_first, cursor(end), journal_end);
        self.node(from).receipts.extend(responds.then_some((to, receipt)));
    }

    fn plan(&mut self, id: NodeId) {
        let (ledgers, node) = (self.ledgers(id), self.node(id));
        let step = |shard| Some((shard, next_step(&node.ledger, &ledgers, shard)?));
        node.planned = (0..USED).filter_map(step).collect();
        ledgers.values().for_each(|other| node.ledger.learn_removals(other));
    }

    fn rows(&self, id: NodeId, shard: u16) -> Vec<u64> {
        self.nodes[&id].rows.iter().copied().filter(|event| shard_of(*event) == shard).collect()
    }

    fn act(&mut self, id: NodeId) {
        let Some((shard, step)) = self.node(id).planned.pop() else { return };
        match step {
            Step::Merge { from, source } if self.connects(id, from) => {
                let now = self.nodes[&from].ledger.copies.get(&shard);
                if now.is_some_and(|now| now.generation == source.generation) {
                    self.write(id, &self.rows(from, shard));
                    self.node(id).ledger.merge(shard, from, &source);
                }
            }
            Step::WriteOff(gaps) => self.node(id).ledger.write_off(shard, &gaps, 1),
            Step::Drop(stamp) if self.node(id).ledger.forget(shard, stamp) => {
                self.node(id).rows.retain(|event| shard_of(*event) != shard);
            }
            _ => return,
        }
        self.save(id);
    }

    fn settle(&mut self) {
        self.nodes.values_mut().for_each(|node| node.away = false);
        self.ids().into_iter().for_each(|id| self.adopt(id));
        for _ in 0..40 {
            let before: Vec<Ledger> = self.nodes.values().map(|node| node.ledger.clone()).collect();
            for id in self.ids() {
                self.ids().repeat(2).into_iter().for_each(|to| self.deliver(id, to, 10_000, true));
                self.plan(id);
                (0..USED).for_each(|_| self.act(id));
                self.save(id);
            }
            if self.nodes.values().map(|node| &node.ledger).eq(&before) {
                return;
            }
        }
        panic!("the moves do not end");
    }

    fn drain(&mut self, id: NodeId) {
        self.ids().repeat(2).into_iter().for_each(|to| self.deliver(id, to, 10_000, true));
        let (ledgers, node) = (self.ledgers(id), &self.nodes[&id]);
        let agree = node.ledger.members == self.ids()
            && (node.ledger.hosts.is_none() || node.ledger.hosts().iter().any(|host| *host != id));
        if agree
            && ledgers.len() == self.nodes.len()
            && count_sole_copies(&node.ledger, &ledgers) == 0
        {
            self.owed.extend(self.nodes.remove(&id).unwrap().journal);
        }
    }

    fn lose(&mut self, id: NodeId, faults: Faults) {
        if self.random.random() {
            self.nodes.remove(&id);
        } else {
            let node = self.node(id);
            node.rows.retain(|event| shard_of(*event) != 0);
            node.saved.corrupt(0);
            self.restart(id);
        }
        if faults == Faults::Single {
            self.settle();
        }
    }

    fn step(&mut self, faults: Faults) {
        let ids = self.ids();
        let [id, other] = [(); 2].map(|()| ids[self.random.random_range(0..ids.len())]);
        match self.random.random_range(0..200) {
            roll @ 0..30 => self.record(id, roll % 2 == 0),
            roll @ 30..100 => self.deliver(id, other, roll % 7, roll % 5 > 0),
            100..115 => self.save(id),
            115..130 => self.plan(id),
            130..170 => self.act(id),
            170..180 => self.adopt(id),
            180..184 => self.restart(id),
            roll @ 184..190 => self.node(id).away = roll == 184,
            190..193 if ids.len() < 6 => self.join(),
            193..197 if ids.len() > 2 => {
                self.drain(id);
                if faults == Faults::Single {
                    self.settle();
                }
            }
            197..200 if faults == Faults::Regions => {
                self.regions = Some(self.random.random_range(1..8));
            }
            197 if ids.len() > 2 && faults != Faults::Orderly => self.lose(id, faults),
            _ => self.check_marks(),
        }
    }

    /// A copy that reports no loss has every event up to its marks.
    fn check_marks(&self) {
        for (origin, holder) in
            self.nodes.values().flat_map(|a| self.nodes.values().map(move |b| (a, b)))
        {
            for (position, event) in origin.journal.iter().enumerate() {
                let claims = holder.ledger.copies.get(&shard_of(*event)).is_some_and(|copy| {
                    copy.lost_ms.is_none()
                        && copy.cursor(origin.ledger.node_id) > Some(cursor(position))
                });
                assert!(!claims || holder.rows.contains(event), "a mark claims event {event}");
            }
        }
    }
}

/// Runs one history, and returns the number of shards that report a loss.
fn simulate(seed: u64, faults: Faults) -> usize {
    let random = StdRng::seed_from_u64(seed);
    let regions = (faults == Faults::Regions).then_some(0b111);
    let mut world =
        World { random, nodes: BTreeMap::new(), serial: 0, owed: BTreeSet::new(), regions };
    world.join();
    if faults == Faults::Single {
        world.join();
        world.settle();
    }
    (0..1_000).for_each(|_| world.step(faults));
    if world.hosts().is_some_and(|hosts| hosts.is_empty()) {
        world.regions = Some(0b111);
    }
    world.settle();
    world.check_marks();
    let (ids, case) = (world.ids(), format!("seed {seed}, {faults:?}"));
    let ledgers = world.ledgers(ids[0]);
    let ends = world.nodes.iter().map(|(id, node)| (*id, cursor(node.journal.len()))).collect();
    let (hosts, mut lost) = (world.hosts().unwrap_or_else(|| ids.clone()), 0);
    for shard in 0..USED {
        let choices = rank_copies(&ledgers[&ids[0]], &ledgers, &ends, shard);
        let with_copy = ledgers.values().filter(|ledger| ledger.copies.contains_key(&shard));
        assert_eq!([choices.len(), with_copy.count()], [hosts.len().min(2); 2], "{case}");
        for choice in &choices {
            let rows = world.rows(choice.node_id, shard);
            assert!(choice.is_whole && hosts.contains(&choice.node_id), "{case}");
            assert!(ends.iter().all(|(id, end)| choice.copy.cursor(*id) == Some(*end)), "{case}");
            assert_eq!(rows, world.rows(choices[0].node_id, shard), "{case}");
            let mut owed = world.owed.iter().filter(|event| shard_of(**event) == shard);
            assert!(faults == Faults::Any || owed.all(|event| rows.contains(event)), "{case}");
        }
        lost += usize::from(choices[0].copy.lost_ms.is_some());
    }
    lost
}

// The single seeds are histories that show rare faults.
#[test]
fn joins_crashes_and_drains_lose_no_event() {
    (0..20)
        .chain([570, 838])
        .for_each(|seed| assert_eq!(simulate(seed, Faults::Orderly), 0, "seed {seed}"));
}

#[test]
fn changes_of_the_regions_lose_no_event_and_leave_no_copy_outside() {
    (0..200).for_each(|seed| assert_eq!(simulate(seed, Faults::Regions), 0, "seed {seed}"));
}

#[test]
fn one_lost_disk_loses_no_acknowledged_outcome() {
    (0..20).for_each(|seed| assert_eq!(simulate(seed, Faults::Single), 0, "seed {seed}"));
}

#[test]
fn copies_converge_after_any_loss_and_report_it() {
    assert!((0..20).chain([50, 604]).map(|seed| simulate(seed, Faults::Any)).sum::<usize>() > 0);
}

#[test]
fn a_forged_mark_ends_no_delivery() {
    let (mut holder, mut forged) = (Ledger::default(), ShardCopy::default());
    forged.raise(1, Mark { cursor: cursor(1_000), at_ms: 1 });
    holder.merge(0, 3, &forged);
    let (shards, through) = (ShardSet::from_iter([0]), Mark { cursor: cursor(5), at_ms: 1 });
    let span = Span { shards, after: None, through, origin: Origin::default() };
    let receipt = holder.receive(1, &span, &holder.clone());
    for (is_first, end, believed) in [(true, 9, 5), (false, 2_000, 5), (true, 2_000, 1_000)] {
        let Receipt { resume, saved } = receipt.bounded(is_first, cursor(5), cursor(end));
        assert_eq!((resume, saved), (cursor(believed), Some(cursor(believed))));
    }
}
