//! The window values that the newest decisions with a request id have read, for their retries.
//!
//! A bucket cannot forget one event of a maximum, and the outcome of a silent node's decision is
//! unknown. So batches carry these values, and a retry decides with those of its first attempt. A
//! checksum of the body goes with them, so that another request with the same id is refused.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_config::Value;
use verdict_config::time::DAY_MS;
use verdict_decisions::record::StoredValue;
use verdict_journal::DecisionId;
use verdict_rules::WindowFunction;
use verdict_windows::Batch;

/// The memory for the decisions of one node. Each node has its own, so that the last decisions of a
/// node that has died stay, however busy the others are.
const NODE_BYTES_MAX: usize = 2 << 20;
/// The estimated memory of a decision beside its encoded values.
const ENTRY_BYTES: usize = 96;

/// The value of one window.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reading {
    /// The low half of the series' name.
    series: u64,
    function: WindowFunction,
    pub(crate) value: Option<StoredValue>,
}

impl Reading {
    pub(crate) fn new(series: u128, function: WindowFunction, value: Option<&Value>) -> Self {
        Self { series: series as u64, function, value: value.map(StoredValue::from) }
    }

    pub(crate) fn is_of(&self, series: u128, function: WindowFunction) -> bool {
        self.series == series as u64 && self.function == function
    }
}

/// The encoded readings of the decisions that a batch announces.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BatchReadings(Vec<(u128, Arc<[u8]>)>);

impl BatchReadings {
    /// Returns an estimate of the encoded size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.0.iter().map(|(_, encoded)| size_of::<u128>() + 2 + encoded.len()).sum()
    }
}

/// The encoded readings of one node's decisions.
#[derive(Debug, Default)]
struct NodeReadings {
    by_decision: HashMap<u128, Arc<[u8]>>,
    /// The decisions in the order of their arrival.
    order: VecDeque<u128>,
    bytes: usize,
}

impl NodeReadings {
    fn add(&mut self, decision: u128, encoded: Arc<[u8]>) {
        if self.by_decision.contains_key(&decision) {
            return;
        }
        self.bytes += ENTRY_BYTES + encoded.len();
        self.by_decision.insert(decision, encoded);
        self.order.push_back(decision);
        while self.bytes > NODE_BYTES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.by_decision.remove(&oldest).map_or(0, |it| ENTRY_BYTES + it.len());
        }
    }

    fn is_older_than(&self, at_ms: i64) -> bool {
        self.order.back().is_none_or(|newest| DecisionId(*newest).at().0 < at_ms)
    }
}

/// The readings of the newest decisions of each member. They are in memory only.
#[derive(Debug, Default)]
pub struct Readings {
    by_node: Mutex<BTreeMap<u16, NodeReadings>>,
}

impl Readings {
    /// Keeps the readings of an own decision, with the keyed checksum of its body.
    pub fn add_own(&self, id: DecisionId, body: u32, readings: &[Reading]) {
        let config = bincode::config::standard();
        if let Ok(encoded) = bincode::serde::encode_to_vec((body, readings), config) {
            self.add(id, encoded.into());
        }
    }

    /// Returns the checksum of a decision's body and its readings, if they are kept.
    pub fn of_decision(&self, id: DecisionId) -> Option<(u32, Vec<Reading>)> {
        let config = bincode::config::standard().with_limit::<NODE_BYTES_MAX>();
        let (decoded, _) = bincode::serde::decode_from_slice(&self.encoded(id)?, config).ok()?;
        Some(decoded)
    }

    /// Returns the readings that go with an own batch.
    #[must_use]
    pub fn of_batch(&self, batch: &Batch) -> BatchReadings {
        let decisions = batch.requests().iter().map(|request| request.decision);
        let with_readings = |decision| Some((decision, self.encoded(DecisionId(decision))?));
        BatchReadings(decisions.filter_map(with_readings).collect())
    }

    /// Keeps the readings that came with a member's batch, apart from those of other nodes.
    pub fn receive(&self, origin: u64, readings: BatchReadings) {
        for (decision, encoded) in readings.0 {
            if u64::from(DecisionId(decision).node()) == origin {
                self.add(DecisionId(decision), encoded);
            }
        }
    }

    fn encoded(&self, id: DecisionId) -> Option<Arc<[u8]>> {
        self.by_node.lock().get(&id.node())?.by_decision.get(&id.0).cloned()
    }

    fn add(&self, id: DecisionId, encoded: Arc<[u8]>) {
        let mut by_node = self.by_node.lock();
        if !by_node.contains_key(&id.node()) {
            // A new member may replace one that is gone.
            by_node.retain(|_, readings| !readings.is_older_than(id.at().0 - DAY_MS));
        }
        by_node.entry(id.node()).or_default().add(id.0, encoded);
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;

    use super::*;

    #[test]
    fn a_busy_node_displaces_only_its_own_readings() {
        let id = |node, number| DecisionId::new(TimestampMs(1_000), node, number);
        let read = [Reading::new(7, WindowFunction::Max, Some(&Value::Int(3)))];
        let (readings, count) = (Readings::default(), (NODE_BYTES_MAX / ENTRY_BYTES) as u64);
        readings.add_own(id(1, 0), 9, &read);
        (0..=count).for_each(|number| readings.add_own(id(2, number), 9, &read));
        assert_eq!(readings.of_decision(id(1, 0)), Some((9, read.to_vec())));
        assert_eq!(readings.of_decision(id(2, count)), Some((9, read.to_vec())));
        assert!(readings.of_decision(id(2, 0)).is_none());
    }
}
