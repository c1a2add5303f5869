//! Three nodes under any order of events, pages, losses, repetitions, crashes and evictions, compared
//! with the plain definition of a window.

use proptest::prelude::*;
use verdict_config::{FieldType, TimestampMs, Value};
use verdict_rules::window::{
    WindowFunction, WindowMeasure, WindowSeries, WindowUnknown, aggregate, read_merged,
};
use verdict_windows::{Batch, Request, WindowStore};

use crate::support::{
    MINUTE, NOW, after, bounded, catch_up, events, query, record, restored, snapshot_bytes,
};

const NODES: usize = 3;
const KEYS: u64 = 4;
const FUNCTIONS: [WindowFunction; 6] = [
    WindowFunction::Count,
    WindowFunction::Sum,
    WindowFunction::Min,
    WindowFunction::Max,
    WindowFunction::Distinct,
    WindowFunction::Last,
];

#[derive(Debug, Clone, Copy, PartialEq)]
struct Decision {
    key: u64,
    at: TimestampMs,
    value: i64,
}

#[derive(Debug, Clone)]
enum Step {
    Record(usize, Decision),
    TakeOut(usize, usize),
    /// A batch from one node for another, which stays on the link.
    Build(usize, usize, usize),
    /// The arrival of any batch that was ever built.
    Deliver(usize),
    Pull(usize, usize, usize),
    BeginSnapshot(usize),
    FinishSnapshot(usize),
    /// A crash that loses some of the last frames, as a power loss does.
    Crash(usize, usize),
}

fn step() -> impl Strategy<Value = Step> {
    let node = || 0..NODES;
    let bytes = || prop_oneof![Just(1), Just(200), Just(1 << 16)];
    let second = prop_oneof![8 => 0..4i64, 1 => 0..130i64];
    let decision = (0..KEYS, second, 0..3i64, -5..20i64).prop_map(|(key, second, ms, value)| {
        Decision { key, at: after(second * 1_000 + ms), value }
    });
    prop_oneof![
        8 => (node(), decision).prop_map(|(node, decision)| Step::Record(node, decision)),
        2 => (node(), 0..8usize).prop_map(|(node, which)| Step::TakeOut(node, which)),
        3 => (node(), 1..NODES, bytes()).prop_map(|(from, to, bytes)| Step::Build(from, to, bytes)),
        4 => (0..4usize).prop_map(Step::Deliver),
        8 => (node(), 1..NODES, bytes()).prop_map(|(from, to, bytes)| Step::Pull(from, to, bytes)),
        1 => node().prop_map(Step::BeginSnapshot),
        1 => node().prop_map(Step::FinishSnapshot),
        1 => (node(), 0..3usize).prop_map(|(node, lost)| Step::Crash(node, lost)),
    ]
}

#[derive(Debug, Clone, Copy)]
enum Frame {
    Add(Decision),
    /// The removal of the decision at an index of the journal.
    TakeOut(usize),
}

struct Node {
    store: WindowStore,
    journal: Vec<Frame>,
    /// The last snapshot, with the number of frames that it holds.
    checkpoint: (Vec<u8>, usize),
    /// The number of frames when the snapshot in progress began.
    begun: Option<usize>,
    /// The first frame whose events the store keeps apart.
    recent_from: usize,
}

impl Node {
    fn count(&self, index: usize) {
        match self.journal[index] {
            Frame::Add(Decision { key, at, value }) => {
                let request = Request { hash: index as u128, decision: 0 };
                record(&self.store, &events(key, at, value), Some(request));
            }
            Frame::TakeOut(added) => {
                let Frame::Add(Decision { key, at, value }) = self.journal[added] else { panic!() };
                self.store.take_out(0, &events(key, at, value));
            }
        }
    }

    fn write(&mut self, frame: Frame) {
        self.journal.push(frame);
        self.count(self.journal.len() - 1);
    }

    /// Returns the decisions that are not taken out, with their index.
    fn decisions(&self) -> impl Iterator<Item = (usize, Decision)> {
        let is_out =
            |index| self.journal.iter().any(|f| matches!(f, Frame::TakeOut(i) if *i == index));
        self.journal.iter().enumerate().filter_map(move |(index, frame)| match frame {
            Frame::Add(decision) if !is_out(index) => Some((index, *decision)),
            _ => None,
        })
    }
}

struct Cluster {
    nodes: Vec<Node>,
    link: Vec<(usize, usize, Batch)>,
    series_max: usize,
    epoch: u64,
    /// Whether an event was taken out that was no longer apart.
    has_late_removal: bool,
}

impl Cluster {
    fn new(series_max: usize) -> Self {
        let node = |epoch| {
            let store = bounded(series_max, epoch);
            let checkpoint = (snapshot_bytes(&store), 0);
            Node { store, journal: Vec::new(), checkpoint, begun: None, recent_from: 0 }
        };
        let nodes = (1..=NODES as u64).map(node).collect();
        Self { nodes, link: Vec::new(), series_max, epoch: 100, has_late_removal: false }
    }

    fn build(&self, from: usize, distance: usize, bytes: usize) -> (usize, usize, Batch) {
        let to = (from + distance) % NODES;
        let cursor = self.nodes[to].store.cursor(from as u64);
        (from, to, self.nodes[from].store.batch(&cursor, &|_| true, bytes))
    }

    fn run(&mut self, step: &Step) {
        match *step {
            // A store cannot tell which of two equal events is taken out, and their order may matter.
            Step::Record(node, new) if self.nodes[node].decisions().any(|(_, old)| old == new) => {}
            Step::Record(node, decision) => self.nodes[node].write(Frame::Add(decision)),
            Step::TakeOut(node, which) => {
                let node = &mut self.nodes[node];
                let Some((index, _)) = node.decisions().nth(which) else { return };
                self.has_late_removal |= index < node.recent_from;
                node.write(Frame::TakeOut(index));
            }
            Step::Build(from, to, bytes) => self.link.push(self.build(from, to, bytes)),
            Step::Deliver(age) => {
                if let Some((from, to, batch)) = self.link.iter().rev().nth(age) {
                    let _ = self.nodes[*to].store.apply(*from as u64, batch, NOW);
                }
            }
            Step::Pull(from, to, bytes) => {
                let (from, to, batch) = self.build(from, to, bytes);
                self.nodes[to].store.apply(from as u64, &batch, NOW).unwrap();
            }
            Step::BeginSnapshot(node) => {
                let node = &mut self.nodes[node];
                if node.store.begin_snapshot() {
                    node.begun = Some(node.journal.len());
                }
            }
            Step::FinishSnapshot(node) => {
                let node = &mut self.nodes[node];
                let frames = node.begun.take().unwrap_or(node.journal.len());
                node.checkpoint = (snapshot_bytes(&node.store), frames);
            }
            Step::Crash(node, lost) => self.crash(node, lost),
        }
    }

    fn crash(&mut self, node: usize, lost: usize) {
        let node = &mut self.nodes[node];
        let saved = node.checkpoint.1;
        self.epoch += 1;
        node.journal.truncate(node.journal.len().saturating_sub(lost).max(saved));
        node.store = restored(&node.checkpoint.0, self.series_max, self.epoch);
        (node.begun, node.recent_from) = (None, saved);
        for index in saved..node.journal.len() {
            self.has_late_removal |= matches!(node.journal[index], Frame::TakeOut(i) if i < saved);
            node.count(index);
        }
    }

    /// Returns the newest value. Ties go by the order of a journal, and between nodes by the merge.
    fn last_value(&self, key: u64, as_of: TimestampMs) -> Result<Value, WindowUnknown> {
        let series_of = |node: &Node| {
            let mut series = WindowSeries::new(MINUTE, WindowMeasure::Last);
            for (_, one) in node.decisions() {
                if one.key == key && MINUTE.holds(as_of, one.at) {
                    series.add(one.at, Some(&Value::Int(one.value)));
                }
            }
            series
        };
        let parts: Vec<WindowSeries> = self.nodes.iter().map(series_of).collect();
        read_merged(&parts, WindowFunction::Last, FieldType::Int, as_of).value
    }

    /// Heals the links and compares each complete reading. Returns the number of incomplete ones.
    fn check(&self, as_of: TimestampMs) -> usize {
        for (to, from) in (0..NODES).flat_map(|to| (0..NODES).map(move |from| (to, from))) {
            if to != from {
                catch_up(&self.nodes[to].store, from as u64, &self.nodes[from].store, 300);
            }
        }
        let mut incomplete = 0;
        for key in 0..KEYS {
            let all = self.nodes.iter().flat_map(Node::decisions).filter(|(_, one)| one.key == key);
            let all: Vec<_> = all.map(|(_, one)| (one.at, Value::Int(one.value))).collect();
            for &function in &FUNCTIONS[..if self.has_late_removal { 2 } else { FUNCTIONS.len() }] {
                let all = all.iter().map(|(at, value)| (*at, Some(value)));
                let mut expected = aggregate(MINUTE, all, function, FieldType::Int, as_of);
                if function == WindowFunction::Last {
                    expected.value = self.last_value(key, as_of);
                }
                for (number, node) in self.nodes.iter().enumerate() {
                    let reading = node.store.read(query(key, function, as_of));
                    if reading.complete {
                        assert_eq!(reading, expected, "node {number}, key {key}, {function:?}");
                    }
                    incomplete += usize::from(!reading.complete);
                }
            }
        }
        incomplete
    }
}

proptest! {
    #[test]
    fn all_nodes_read_the_events_of_all_journals(steps in prop::collection::vec(step(), 0..120)) {
        let mut cluster = Cluster::new(1 << 20);
        steps.iter().for_each(|step| cluster.run(step));
        cluster.check(after(3_000));
        cluster.check(after(61_000));
        prop_assert_eq!(cluster.check(after(130_000)), 0);
    }

    #[test]
    fn small_stores_read_all_events_or_say_incomplete(
        steps in prop::collection::vec(step(), 0..80),
        shard_max in 4..16usize,
    ) {
        let mut cluster = Cluster::new(shard_max * 64);
        steps.iter().for_each(|step| cluster.run(step));
        for as_of in [3_000, 61_000, 64_000, 130_000] {
            cluster.check(after(as_of));
        }
        prop_assert_eq!(cluster.check(after(200_000)), 0);
    }
}

#[test]
fn an_event_that_is_taken_out_after_its_eviction_is_in_no_complete_reading() {
    let record = |node, key, ms, value| Step::Record(node, Decision { key, at: after(ms), value });
    let steps = [
        record(2, 2, 0, 0),
        record(1, 1, 0, 0),
        record(1, 0, 0, 4),
        record(2, 0, 0, 0),
        record(1, 3, 2_000, 0),
        record(2, 2, 0, 1),
        record(2, 0, 1, 0),
        record(2, 3, 0, 1),
        record(0, 1, 2_001, 0),
        Step::Pull(2, 2, 1 << 16),
        Step::Pull(0, 2, 200),
        record(2, 2, 1_000, 0),
        record(0, 0, 1_001, 0),
        Step::TakeOut(2, 4),
    ];
    let mut cluster = Cluster::new(13 * 64);
    steps.iter().for_each(|step| cluster.run(step));
    assert!(cluster.check(after(3_000)) > 0);
}
