//! Tests of homes, and of the protocol on a model of three members that count one key.

use std::collections::BTreeSet;

use super::*;
use crate::{Settled, Ticket};

const NODES: [u64; 3] = [0, 1, 2];
const LEASE_MS: u64 = 1_000;
const SERIES: u128 = 1;

#[test]
fn slots_spread_over_the_nodes_and_move_only_from_a_node_that_goes() {
    for node in 1..=3 {
        let share = Slot::all().filter(|slot| home_of(*slot, 1..=3) == Some(node)).count();
        assert!((77..=93).contains(&share), "node {node}: {share}");
    }
    for slot in Slot::all().filter(|slot| home_of(*slot, 1..=4) != Some(2)) {
        assert_eq!(home_of(slot, [4, 3, 1]), home_of(slot, 1..=4));
    }
    let keys = (0..4_000).map(|number| Slot::of_key(format!("card-{number}").as_bytes()));
    assert_eq!(keys.collect::<Slots>(), Slots::ALL);
    assert_eq!(home_of(Slot(0), []), None);
}

#[test]
fn a_full_table_refuses_an_event_and_knows_a_repeated_one() {
    let mut events = ProvisionalEvents::new(1);
    let event = |number| Provisional { origin: 1, ticket: Ticket { run: 1, number }, event: () };
    assert!(events.add(SERIES, event(1)) && events.add(SERIES, event(1)));
    assert!(!events.add(SERIES, event(2)));
    events.remove(SERIES, |_, _| true);
    assert!(events.add(SERIES, event(2)));
}

struct Node {
    run: u64,
    router: Router,
    claims: Claims,
    events: ProvisionalEvents<()>,
    /// The part of each origin: count, mark and the time of the copy.
    parts: [(u64, Settled, Option<u64>); 3],
}

impl Node {
    fn start(node: u64, run: u64) -> Self {
        let (mut router, mut claims) =
            (Router::new(node, run, LEASE_MS), Claims::new(node, run, LEASE_MS));
        router.set_members(&NODES);
        claims.set_members(&NODES);
        Self {
            run,
            router,
            claims,
            events: ProvisionalEvents::new(1_000),
            parts: Default::default(),
        }
    }
}

struct Running {
    origin: usize,
    ticket: Ticket,
    /// Whether all its homes have responded.
    is_reserved: bool,
}

struct Region {
    nodes: Vec<Node>,
    slot: Slot,
    now_ms: u64,
    /// Pairs of nodes that cannot reach each other.
    cuts: BTreeSet<(usize, usize)>,
    running: Vec<Running>,
    /// Events that every exact value must count, and all that it may count.
    least: u64,
    most: u64,
}

impl Region {
    fn new(slot: Slot) -> Self {
        let nodes = NODES.iter().map(|node| Node::start(*node, 1)).collect();
        let (cuts, running) = (BTreeSet::new(), Vec::new());
        let mut region = Self { nodes, slot, now_ms: 1, cuts, running, least: 0, most: 0 };
        region.settle();
        region
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        !self.cuts.contains(&(from.min(to), from.max(to)))
    }

    fn batch(&mut self, from: usize, to: usize) {
        if self.reaches(from, to) {
            let (count, settled, _) = self.nodes[from].parts[from].clone();
            self.nodes[to].parts[from] = (count, settled, Some(self.now_ms - 1));
        }
    }

    fn round(&mut self, from: usize) {
        let (origin, now_ms) = (from as u64, self.now_ms);
        for to in 0..3 {
            if !self.reaches(from, to) {
                continue;
            }
            let claim = self.nodes[from].router.claim(to as u64);
            let home = &mut self.nodes[to];
            let is_accepted = home.claims.receive(origin, claim, now_ms);
            let through_ms = if from == to { Some(now_ms) } else { home.parts[from].2 };
            if let Some(oldest) = through_ms.and_then(|at| home.claims.confirm(origin, at)) {
                home.events.remove_everywhere(|of, ticket| of == origin && ticket < oldest);
            }
            let is_confirmed = is_accepted && home.claims.is_confirmed(origin);
            let presence = home.router.presence();
            let exact = home.claims.exact_slots(now_ms);
            let response = ClaimResponse { run: home.run, now_ms, presence, is_confirmed, exact };
            self.nodes[from].router.receive(to as u64, &claim, response, now_ms);
        }
        self.nodes[from].router.choose(now_ms);
    }

    fn settle(&mut self) {
        for step in 0..90 {
            self.now_ms += 20;
            (0..3).for_each(|to| self.batch(step % 3, to));
            self.round(step % 3);
        }
    }

    /// Settles the region, with a decision at each of these nodes in every step. All must be exact.
    fn settle_under_traffic(&mut self, deciding: &[usize]) {
        for step in 0..90 {
            self.now_ms += 20;
            (0..3).for_each(|to| self.batch(step % 3, to));
            self.round(step % 3);
            for node in deciding {
                assert!(self.begin(*node), "slot {:?}, step {step}, node {node}", self.slot);
                self.record(0);
            }
        }
    }

    /// Begins a decision. Checks each exact value, and returns whether it has one.
    fn begin(&mut self, origin: usize) -> bool {
        let router = &mut self.nodes[origin].router;
        let homes: Vec<usize> = router.homes(self.slot).map(|home| home as usize).collect();
        if homes.is_empty() {
            return false;
        }
        let ticket = router.open(SERIES);
        let is_reserved = homes.iter().all(|home| self.reaches(origin, *home));

        let mut has_exact_value = false;
        for home in homes {
            if !self.reaches(origin, home) {
                continue;
            }
            let Node { claims, events, parts, .. } = &mut self.nodes[home];
            let is_exact = claims.exact_slots(self.now_ms).contains(self.slot);
            events.remove(SERIES, |of, ticket| parts[of as usize].1.includes(ticket));
            let value = parts.iter().map(|part| part.0).sum::<u64>() + events.count() as u64;
            let allowed = self.least..=self.most;
            assert!(!is_exact || allowed.contains(&value), "{value} is not in {allowed:?}");
            events.add(SERIES, Provisional { origin: origin as u64, ticket, event: () });
            has_exact_value |= is_exact;
        }
        (self.least, self.most) = (self.least + u64::from(is_reserved), self.most + 1);
        self.running.push(Running { origin, ticket, is_reserved });
        has_exact_value
    }

    fn record(&mut self, index: usize) {
        let Running { origin, ticket, .. } = self.running.swap_remove(index);
        let node = &mut self.nodes[origin];
        node.parts[origin].0 += 1;
        node.parts[origin].1.join(&node.router.mark(SERIES, ticket));
        node.router.close(ticket);
    }

    /// Restarts a node. Its running decisions fail, and it keeps its journal.
    fn crash(&mut self, node: usize) {
        let failed = self.running.extract_if(.., |running| running.origin == node);
        self.least -= failed.filter(|running| running.is_reserved).count() as u64;
        let mut started = Node::start(node as u64, self.nodes[node].run + 1);
        started.parts[node].0 = self.nodes[node].parts[node].0;
        self.nodes[node] = started;
    }

    fn home(&self) -> usize {
        self.nodes[0].router.homes(self.slot).next().unwrap() as usize
    }

    fn isolate(&mut self, node: usize) {
        let others = (0..3).filter(|other| *other != node);
        self.cuts.extend(others.map(|other| (node.min(other), node.max(other))));
    }
}

#[test]
fn an_exact_value_counts_each_reserved_event_once_through_cuts_drains_and_crashes() {
    let mut exact = 0;
    for seed in 0..40_u8 {
        let mut region = Region::new(Slot(seed));
        let mut draws =
            (0_u32..).map(|at| Slot::of_key(&[&[seed][..], &at.to_le_bytes()].concat()));
        let mut draw = |bound: usize| usize::from(draws.next().unwrap().0) % bound;
        for _ in 0..3_000 {
            region.now_ms += 1 + draw(20) as u64;
            let (node, other) = (draw(3), draw(3));
            match draw(256) {
                0 if node != other => drop(region.cuts.insert((node.min(other), node.max(other)))),
                1 => region.cuts.clear(),
                2 if region.cuts.is_empty() => {
                    region.crash(node);
                    region.round(node);
                }
                3 => region.nodes[node].router.set_presence(Presence::Draining),
                4 => region.nodes[node].router.set_presence(Presence::Serving),
                5..60 => exact += u32::from(region.begin(node)),
                60..130 if !region.running.is_empty() => region.record(draw(region.running.len())),
                130..200 => region.batch(node, other),
                _ => region.round(node),
            }
        }
        region.cuts.clear();
        (0..region.running.len()).for_each(|_| region.record(0));
        region.nodes.iter_mut().for_each(|node| node.router.set_presence(Presence::Serving));
        region.settle();
        assert!((0..3).all(|node| region.begin(node)), "seed {seed} does not recover");
    }
    assert!(exact > 5_000, "only {exact} values were checked");
}

#[test]
fn a_silent_home_is_replaced_and_nothing_is_exact_until_it_is_back_or_removed() {
    let mut region = Region::new(Slot(0));
    let (home, other) = (region.home(), (region.home() + 1) % 3);
    region.isolate(home);
    region.settle();
    assert!(region.nodes[other].router.homes(region.slot).all(|node| node != home as u64));
    assert!(!region.begin(other));
    let rest: Vec<u64> = NODES.into_iter().filter(|node| *node != home as u64).collect();
    for node in &mut region.nodes {
        node.router.set_members(&rest);
        node.claims.set_members(&rest);
    }
    assert!(region.begin(other));
}

#[test]
fn a_region_stays_exact_while_a_drained_member_is_away() {
    let mut region = Region::new(Slot(0));
    let (home, other) = (region.home(), (region.home() + 1) % 3);
    assert!(region.begin(home));
    region.record(0);
    region.nodes[home].router.set_presence(Presence::Stopped);
    region.settle();
    assert!(region.nodes[home].router.is_steady(region.now_ms));
    region.isolate(home);
    region.settle();
    assert!(region.begin(other));
}

#[test]
fn every_value_stays_exact_through_a_planned_restart() {
    for slot in (0..12).map(Slot) {
        let mut region = Region::new(slot);

        region.nodes[2].router.set_presence(Presence::Draining);
        region.settle_under_traffic(&[0, 1, 2]);
        assert!(!region.nodes[2].claims.is_claimed(region.now_ms));
        region.nodes[2].router.set_presence(Presence::Stopped);
        region.settle_under_traffic(&[0, 1]);

        region.crash(2);
        region.nodes[2].router.set_presence(Presence::Stopped);
        region.settle_under_traffic(&[0, 1]);
        region.nodes[2].router.set_presence(Presence::Serving);
        region.settle_under_traffic(&[0, 1, 2]);

        for node in &region.nodes {
            assert!(node.router.is_steady(region.now_ms) && node.router.is_exact(region.now_ms));
            assert_eq!(
                node.router.homes(slot).collect::<Vec<_>>(),
                [home_of(slot, NODES).unwrap()]
            );
        }
    }
}

#[test]
fn a_member_that_joins_leaves_the_region_exact() {
    let mut region = Region::new(Slot(0));
    for node in &mut region.nodes {
        node.router.set_members(&[0, 1, 2, 3]);
        node.claims.set_members(&[0, 1, 2, 3]);
    }
    region.settle_under_traffic(&[0, 1, 2]);
}
