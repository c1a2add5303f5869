//! The simulated world: regions, links, clocks and a queue of events.
//!
//! Nodes are indexes from 0. True times are microseconds since the start of the run.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use verdict_config::TimestampMs;

pub const REGIONS: usize = 5;
pub const NODES: usize = 50;
pub const MILLISECOND: u64 = 1_000;
pub const SECOND: u64 = 1_000_000;
/// The wall time at the start of a run, in milliseconds since the epoch.
const START_MS: i64 = 1_800_000_000_000;

/// Returns the region of a node. So the first five nodes are in five regions.
pub const fn region_of(node: usize) -> usize {
    node % REGIONS
}

pub fn region_name(region: usize) -> String {
    format!("region-{region}")
}

pub const fn id_of(node: usize) -> u64 {
    node as u64 + 1
}

pub const fn node_of(id: u64) -> usize {
    id as usize - 1
}

pub const fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}

/// SplitMix64 (Steele, Lea and Flood, 2014). No update of a library can change what a seed does.
pub struct Random(pub u64);

impl Random {
    pub const fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let value = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        value ^ (value >> 31)
    }

    /// Returns a number from `least` up to, but without, `end`.
    pub const fn between(&mut self, least: u64, end: u64) -> u64 {
        least + self.number() % (end - least)
    }

    pub const fn index(&mut self, count: usize) -> usize {
        self.between(0, count as u64) as usize
    }

    pub const fn one_in(&mut self, count: u64) -> bool {
        self.number().is_multiple_of(count)
    }

    pub const fn name(&mut self) -> u128 {
        (self.number() as u128) << 64 | self.number() as u128
    }
}

/// Events in the order of their time, and then of their values.
pub struct Queue<Event>(BinaryHeap<Reverse<(u64, Event)>>);

impl<Event: Ord> Queue<Event> {
    pub const fn new() -> Self {
        Self(BinaryHeap::new())
    }

    pub fn push(&mut self, at: u64, event: Event) {
        self.0.push(Reverse((at, event)));
    }

    /// Takes the next event, if it is due at `until`.
    pub fn pop(&mut self, until: u64) -> Option<(u64, Event)> {
        self.0.peek().filter(|Reverse((at, _))| *at <= until)?;
        self.0.pop().map(|Reverse(event)| event)
    }
}

/// A machine with its clocks.
#[derive(Clone, Copy)]
pub struct Machine {
    pub is_up: bool,
    /// The true time of its last start.
    pub started: u64,
    /// The further delay of its links, in each direction.
    pub slowness: u64,
    /// The microseconds that its monotonic clock counts in a true second.
    rate: u64,
    skew_ms: i64,
}

impl Machine {
    /// Returns the monotonic time since the machine's start.
    pub const fn clock(&self, now: u64) -> Duration {
        Duration::from_micros((now - self.started) * self.rate / SECOND)
    }

    /// Returns the first true time at which the monotonic clock shows `time`.
    pub const fn true_time(&self, time: Duration) -> u64 {
        self.started + (micros(time) * SECOND).div_ceil(self.rate)
    }

    pub const fn wall_clock(&self, now: u64) -> TimestampMs {
        TimestampMs(START_MS + (now / MILLISECOND).cast_signed() + self.skew_ms)
    }
}

/// The machines and the links between them.
pub struct Network {
    pub random: Random,
    pub machines: Vec<Machine>,
    /// The region that is cut off from the others.
    pub cut_region: Option<usize>,
    one_way: [[u64; REGIONS]; REGIONS],
}

impl Network {
    /// Creates regions 40 to 100 ms apart, and clocks that differ by up to 4 s and 0.08 percent.
    pub fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let mut one_way = [[0; REGIONS]; REGIONS];
        for (one, other) in (0..REGIONS).flat_map(|one| (0..one).map(move |other| (one, other))) {
            one_way[one][other] = random.between(40, 101) * MILLISECOND;
            one_way[other][one] = one_way[one][other];
        }
        let machine = |_| Machine {
            is_up: true,
            started: 0,
            slowness: 0,
            rate: random.between(SECOND - 400, SECOND + 401),
            skew_ms: random.between(0, 4_001).cast_signed() - 2_000,
        };
        let machines = (0..NODES).map(machine).collect();
        Self { random, machines, cut_region: None, one_way }
    }

    /// Returns whether both nodes run, and no cut lies between them.
    pub fn connects(&self, one: usize, other: usize) -> bool {
        let is_inside = |node| Some(region_of(node)) == self.cut_region;
        self.machines[one].is_up && self.machines[other].is_up && is_inside(one) == is_inside(other)
    }

    /// Returns the delay of one message. Between regions it varies by 20 ms, and 1 percent of the
    /// messages wait 200 ms for a retransmission.
    pub fn delay(&mut self, from: usize, to: usize) -> u64 {
        let slowness = self.machines[from].slowness + self.machines[to].slowness;
        let distance = self.one_way[region_of(from)][region_of(to)];
        if distance == 0 {
            return slowness + self.random.between(100, 1_000);
        }
        let held = if self.random.one_in(100) { 200 * MILLISECOND } else { 0 };
        slowness + held + distance - 20 * MILLISECOND + self.random.between(0, 40 * MILLISECOND)
    }

    /// Returns whether a message arrives now. Connections break for 1 in 2,000 messages.
    pub fn delivers(&mut self, from: usize, to: usize) -> bool {
        self.connects(from, to) && !self.random.one_in(2_000)
    }
}
