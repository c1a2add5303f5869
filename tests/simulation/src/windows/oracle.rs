//! The oracle of windows: a plain list of all decisions, without buckets or batches.

use std::collections::{BTreeMap, BTreeSet};

use verdict_actors::placement::Placement;
use verdict_config::{FieldType, TimestampMs, Value};
use verdict_rules::WindowFunction;
use verdict_rules::window::{WindowMeasure, WindowReading, WindowSpan};
use verdict_windows::{Event, EventValue, Origin, Query, Request, Scope, WindowStore};

use crate::network::{NODES, Random, id_of, node_of, region_name};
use crate::report::{Check, Checked};

/// The keys of each flow.
pub const KEYS: usize = 24;
/// The window. It has buckets of 5 s, and no event leaves it during a run.
const SPAN: WindowSpan = WindowSpan::new(300_000).unwrap();
/// The end of every reading. It is after all events, whatever the clock of their node showed.
const AS_OF: TimestampMs = TimestampMs(1_800_000_290_000);
/// The measures of each key, with the function that is compared.
const WINDOWS: [(WindowMeasure, WindowFunction); 3] = [
    (WindowMeasure::Events, WindowFunction::Count),
    (WindowMeasure::Amounts, WindowFunction::Sum),
    (WindowMeasure::Values, WindowFunction::Distinct),
];
/// The number of different tokens. Distinct counts of so few values are exact.
const TOKENS: i64 = 40;

/// A flow, and the nodes that serve it.
pub struct Flow {
    pub scope: Scope,
    pub nodes: Vec<usize>,
    /// For each node, whether it may receive the flow's windows.
    pub receivers: [bool; NODES],
}

pub struct Decision {
    pub node: usize,
    /// The key, counted over both flows.
    pub series: usize,
    pub amount: i64,
    pub request: Request,
    /// The time by the node's wall clock.
    pub at: TimestampMs,
    /// The true time.
    pub now: u64,
    pub is_taken_out: bool,
}

pub struct Oracle {
    /// A flow of all regions, and one of the first two.
    pub flows: [Flow; 2],
    pub decisions: Vec<Decision>,
    /// For each key, the names of its windows and the indexes of its decisions.
    keys: Vec<([u128; 3], Vec<usize>)>,
}

fn number(reading: &WindowReading) -> i64 {
    if let Ok(Value::Int(number)) = reading.value { number } else { -1 }
}

impl Oracle {
    pub fn new(random: &mut Random, placement: &Placement) -> Self {
        let flow = |name, regions: &[String]| Flow {
            scope: Scope::of_flow(name),
            nodes: placement.serving(regions).into_iter().map(node_of).collect(),
            receivers: std::array::from_fn(|node| placement.may_receive(regions, id_of(node))),
        };
        Self {
            flows: [flow("payment", &[]), flow("login", &[0, 1].map(region_name))],
            decisions: Vec::new(),
            keys: (0..2 * KEYS).map(|_| (WINDOWS.map(|_| random.name()), Vec::new())).collect(),
        }
    }

    pub const fn flow_of(&self, series: usize) -> &Flow {
        &self.flows[series / KEYS]
    }

    pub fn add(&mut self, decision: Decision) {
        self.keys[decision.series].1.push(self.decisions.len());
        self.decisions.push(decision);
    }

    pub fn events(&self, decision: &Decision) -> [Event; 3] {
        let (amount, names) = (decision.amount, self.keys[decision.series].0);
        let values =
            [None, Some(EventValue::Int(amount)), Some(EventValue::Token(amount % TOKENS))];
        std::array::from_fn(|window| Event {
            series: names[window],
            span: SPAN,
            measure: WINDOWS[window].0,
            at: decision.at,
            value: values[window].clone(),
            settled: None,
            in_valkey: false,
        })
    }

    fn query(&self, series: usize, window: usize) -> Query {
        let (series, function) = (self.keys[series].0[window], WINDOWS[window].1);
        Query { series, span: SPAN, function, result: FieldType::Int, as_of: AS_OF }
    }

    fn decisions_of(&self, series: usize) -> impl Iterator<Item = &Decision> {
        self.keys[series].1.iter().map(|index| &self.decisions[*index])
    }

    /// Checks a node's count of a key, and returns it. `promised` gives for each origin the true time
    /// before which the reported lag promises all its events.
    pub fn check_reading(
        &self,
        store: &WindowStore,
        (node, series): (usize, usize),
        promised: impl Fn(usize) -> u64,
        now: u64,
    ) -> Checked<u64> {
        let (mut least, mut most, mut seen) = ([0; NODES], [0; NODES], [0; NODES]);
        for decision in self.decisions_of(series) {
            let is_due = !decision.is_taken_out && decision.now < promised(decision.node);
            least[decision.node] += i64::from(is_due);
            most[decision.node] += 1;
        }
        let (query, reader) = (self.query(series, 0), id_of(node));
        for (origin, reading) in store.read_by_origin(query) {
            let origin = if let Origin::Member(id) = origin { node_of(id) } else { node };
            if let Some(seen) = seen.get_mut(origin) {
                *seen = number(&reading);
            }
        }
        for origin in 0..NODES {
            let (seen, least, most, origin) =
                (seen[origin], least[origin], most[origin], id_of(origin));
            let detail =
                |bound| format!("node {reader} has {seen} events of node {origin}, not {bound}");
            Check::Lag.require(seen >= least, now, || detail(least))?;
            Check::NoDoubleCount.require(seen <= most, now, || detail(most))?;
        }
        let (total, most) = (number(&store.read(query)), most.iter().sum::<i64>());
        let detail = || format!("node {reader} counts {total} of {most} events");
        Check::NoDoubleCount.require(total <= most, now, detail)?;
        Ok(total.unsigned_abs())
    }

    /// Checks that a node has each request of its flows once, and nothing of other flows. Returns the
    /// sum of all values.
    pub fn check_totals(&self, store: &WindowStore, node: usize, now: u64) -> Checked<u64> {
        let mut sum = 0;
        for series in 0..self.keys.len() {
            let is_served = self.flow_of(series).nodes.contains(&node);
            let decisions = self.decisions_of(series).filter(|_| is_served);
            let requests: BTreeMap<u128, i64> =
                decisions.map(|decision| (decision.request.hash, decision.amount)).collect();
            let tokens: BTreeSet<i64> = requests.values().map(|amount| amount % TOKENS).collect();
            let expected = [requests.len() as i64, requests.values().sum(), tokens.len() as i64];
            let check = if is_served { Check::Convergence } else { Check::Placement };
            for (window, expected) in expected.into_iter().enumerate() {
                let reading = store.read(self.query(series, window));
                check.require(number(&reading) == expected && reading.complete, now, || {
                    let (node, function) = (id_of(node), WINDOWS[window].1);
                    format!("node {node} has {reading:?} as {function:?} of key {series}, not {expected}")
                })?;
                sum += expected.unsigned_abs();
            }
        }
        Ok(sum)
    }
}
