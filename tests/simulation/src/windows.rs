//! The windows of all nodes under load: real stores, and a model of the journal.

mod exchange;
mod oracle;

use std::collections::BTreeSet;
use std::time::Duration;

use verdict_actors::placement::Placement;
use verdict_config::settings::WindowsSettings;
use verdict_windows::exact::{Slot, home_of};
use verdict_windows::{Change, Request, StoreOptions, WindowStore, lag};

use crate::network::{
    MILLISECOND, NODES, Network, Queue, SECOND, id_of, node_of, region_name, region_of,
};
use crate::report::{Check, Checked, Report};
use exchange::Link;
use oracle::{Decision, Flow, KEYS, Oracle};

/// The mean time between two decisions in the cluster.
const DECISION_INTERVAL: u64 = 20 * MILLISECOND;

/// A fault in the simulated nodes, which the checks must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A receiver adds a batch that arrives a second time, although its store has refused it.
    BatchAppliedTwice,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    /// The next phase of a link, unless its turn has changed since.
    Link {
        link: u16,
        turn: u32,
    },
    Decide,
    /// A client's retry of a decision at another node.
    Retry(u32),
}

/// An entry of a node's journal, with the index of a decision.
#[derive(Clone, Copy)]
enum Entry {
    Record(usize),
    TakeOut(usize),
}

struct Node {
    store: WindowStore,
    /// The last checkpoint, and the journal's entries after it.
    checkpoint: Option<Vec<u8>>,
    journal: Vec<Entry>,
    /// The true time of the last change of its own parts.
    changed: u64,
    /// For each origin, the local time before which this node has all its events.
    complete_at: [Option<Duration>; NODES],
}

/// The windows of all nodes.
pub struct Windows {
    settings: WindowsSettings,
    placement: Placement,
    bug: Option<Bug>,
    nodes: Vec<Node>,
    links: Vec<Link>,
    oracle: Oracle,
    steps: Queue<Step>,
    /// Whether clients send requests.
    pub has_load: bool,
    /// Whether the lags of decisions go into the report.
    pub keeps_lags: bool,
}

impl Windows {
    pub fn new(
        network: &mut Network,
        placement: Placement,
        settings: WindowsSettings,
        bug: Option<Bug>,
    ) -> Self {
        let oracle = Oracle::new(&mut network.random, &placement);
        let node = |_| {
            let store = WindowStore::new(StoreOptions::default(), network.random.number());
            store.set_shared(true);
            Node {
                store,
                checkpoint: None,
                journal: Vec::new(),
                changed: 0,
                complete_at: [None; NODES],
            }
        };
        Self {
            nodes: (0..NODES).map(node).collect(),
            links: (0..NODES * NODES).map(|link| Link::new(link, &settings, &oracle)).collect(),
            steps: Queue::new(),
            has_load: true,
            keeps_lags: false,
            settings,
            placement,
            bug,
            oracle,
        }
    }

    /// Begins the exchange and the load.
    pub fn start(&mut self, network: &mut Network, now: u64) {
        (0..NODES).for_each(|node| self.start_links(network, node, now));
        self.steps.push(now, Step::Decide);
    }

    pub fn run_until(&mut self, network: &mut Network, report: &mut Report, until: u64) -> Checked {
        while let Some((now, step)) = self.steps.pop(until) {
            match step {
                Step::Link { link, turn } => self.step_link(network, report, (link, turn), now)?,
                Step::Decide | Step::Retry(_) if !self.has_load => {}
                Step::Decide => {
                    let next = now + network.random.between(0, 2 * DECISION_INTERVAL);
                    self.steps.push(next, Step::Decide);
                    self.decide(network, report, None, now)?;
                }
                Step::Retry(first) => self.decide(network, report, Some(first as usize), now)?,
            }
        }
        Ok(())
    }

    /// Decides a new request or a retry at a random node, and checks what the decision reads.
    fn decide(
        &mut self,
        network: &mut Network,
        report: &mut Report,
        first: Option<usize>,
        now: u64,
    ) -> Checked {
        let random = &mut network.random;
        let first = first.map(|first| &self.oracle.decisions[first]);
        let (series, amount, hash) = match first {
            Some(first) => (first.series, first.amount, first.request.hash),
            None => (random.index(2 * KEYS), random.between(1, 1_000).cast_signed(), random.name()),
        };
        let serving = &self.oracle.flow_of(series).nodes;
        let node = serving[random.index(serving.len())];
        let machine = network.machines[node];
        let at = machine.wall_clock(now);
        let is_known = first.is_some_and(|first| first.node == node)
            || self.nodes[node].store.first_decision(hash, at).is_some();
        if !machine.is_up || is_known {
            return Ok(());
        }
        report.deliveries += serving.len() as u64 - 1;
        let index = self.oracle.decisions.len();
        if first.is_none() && network.random.one_in(10) {
            self.steps.push(now + network.random.between(0, SECOND / 2), Step::Retry(index as u32));
        }
        self.check_reading(network, report, (node, series), now)?;
        let request = Request { hash, decision: (at.0 as u128) << 80 | index as u128 };
        self.oracle.add(Decision { node, series, amount, request, at, now, is_taken_out: false });
        self.write(node, Entry::Record(index));
        self.wake_links(node, now);
        report.decisions += 1;
        Ok(())
    }

    fn check_reading(
        &self,
        network: &Network,
        report: &mut Report,
        (node, series): (usize, usize),
        now: u64,
    ) -> Checked {
        let (machine, state) = (network.machines[node], &self.nodes[node]);
        let clock = machine.clock(now);
        let lag_of = |origin: usize| match origin == node {
            true => 0,
            false => lag::lag_ms(state.complete_at[origin], clock),
        };
        let promised = |origin| {
            let time = clock.checked_sub(Duration::from_millis(lag_of(origin)));
            time.map_or(0, |time| machine.true_time(time))
        };
        report.absorb(self.oracle.check_reading(&state.store, (node, series), promised, now)?);
        let lag_ms = self.oracle.flow_of(series).nodes.iter().map(|origin| lag_of(*origin)).max();
        report.partial += u64::from(lag_ms >= Some(self.settings.partial_after_ms));
        report.lags_ms.extend(lag_ms.filter(|_| self.keeps_lags));
        Ok(())
    }

    fn write(&mut self, node: usize, entry: Entry) {
        self.nodes[node].journal.push(entry);
        self.replay(node, entry);
    }

    fn replay(&self, node: usize, entry: Entry) {
        let (Entry::Record(index) | Entry::TakeOut(index)) = entry;
        let (store, decision) = (&self.nodes[node].store, &self.oracle.decisions[index]);
        let events = &self.oracle.events(decision);
        let (scope, request) = (self.oracle.flow_of(decision.series).scope, decision.request);
        match entry {
            Entry::Record(_) => {
                store.record(&Change { scope, events, request: Some(request) }, decision.at);
            }
            Entry::TakeOut(_) => store.take_out(request.decision, events),
        }
    }

    /// Takes out the decisions of a node that another one made first, each only once.
    fn take_out_doubles(&mut self, report: &mut Report, node: usize, now: u64) {
        for id in self.nodes[node].store.doubles(usize::MAX) {
            let index = id as u32 as usize;
            if std::mem::replace(&mut self.oracle.decisions[index].is_taken_out, true) {
                self.nodes[node].store.take_out(id, &[]);
            } else {
                self.write(node, Entry::TakeOut(index));
                report.doubles += 1;
            }
        }
        self.wake_links(node, now);
    }

    pub fn checkpoint(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        node.store.begin_snapshot();
        if let Some(snapshot) = node.store.finish_snapshot() {
            let mut bytes = Vec::new();
            snapshot.encode_into(&mut bytes);
            (node.checkpoint, node.journal) = (Some(bytes), Vec::new());
        }
    }

    /// Starts a node after a crash, from its checkpoint and its journal.
    pub fn restart(&mut self, network: &mut Network, node: usize, now: u64) -> Checked {
        let (options, epoch) = (StoreOptions::default(), network.random.number());
        let state = &mut self.nodes[node];
        state.store = WindowStore::new(options, epoch);
        if let Some(bytes) = &state.checkpoint {
            match WindowStore::restore(options, epoch, bytes) {
                Ok(store) => state.store = store,
                Err(error) => Check::Convergence.require(false, now, || error.to_string())?,
            }
        }
        state.store.set_shared(true);
        state.complete_at = [None; NODES];
        self.nodes[node].journal.iter().for_each(|entry| self.replay(node, *entry));
        self.start_links(network, node, now);
        Ok(())
    }

    /// Returns whether every node has a lag that promises every change of every origin.
    pub fn is_complete(&self, network: &Network) -> bool {
        (0..NODES).all(|node| {
            (0..NODES).filter(|origin| *origin != node).all(|origin| {
                let complete_at = self.nodes[node].complete_at[origin];
                let changed = self.nodes[origin].changed;
                complete_at.is_some_and(|time| network.machines[node].true_time(time) > changed)
            })
        })
    }

    /// Compares every window of every node with the oracle.
    pub fn check_totals(&self, report: &mut Report, now: u64) -> Checked {
        for (node, state) in self.nodes.iter().enumerate() {
            report.absorb(self.oracle.check_totals(&state.store, node, now)?);
        }
        Ok(())
    }

    /// Checks that each running node has live homes in its region, and that only the slots of lost
    /// nodes have moved. A node counts a member as live while its windows are not partial.
    pub fn check_homes(&self, network: &Network, now: u64) -> Checked {
        for node in (0..NODES).filter(|node| network.machines[*node].is_up) {
            let members = self.placement.in_region(&region_name(region_of(node)));
            let clock = network.machines[node].clock(now);
            let is_live = |id: &u64| {
                let lag_ms = lag::lag_ms(self.nodes[node].complete_at[node_of(*id)], clock);
                *id == id_of(node) || lag_ms < self.settings.partial_after_ms
            };
            let live: BTreeSet<u64> = members.iter().copied().filter(is_live).collect();
            let is_up = |id: &u64| network.machines[node_of(*id)].is_up;
            // A member may be partial for a moment after a broken connection.
            let stays = |id: &u64| is_up(id) && live.contains(id);
            for slot in Slot::all() {
                let (usual, home) = (home_of(slot, members.clone()), home_of(slot, live.clone()));
                let is_right = home.is_some_and(|id| is_up(&id) && members.contains(&id))
                    && (home == usual || !usual.as_ref().is_some_and(stays));
                let detail = || format!("node {} has {home:?} for {slot:?}", id_of(node));
                Check::Placement.require(is_right, now, detail)?;
            }
        }
        Ok(())
    }

    const fn flows(&self) -> &[Flow; 2] {
        &self.oracle.flows
    }
}
