//! The flows whose windows count the decisions of a flow: itself, other flows, and overlays.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_decisions::{CompiledFlow, CompletedDecision};

use super::{ServedFlow, ServingState};

/// The reading flows by counted flow.
pub(crate) type WindowReaders = BTreeMap<Arc<str>, Vec<Arc<CompiledFlow>>>;

pub(super) fn readers_of(flows: &BTreeMap<String, Arc<ServedFlow>>) -> WindowReaders {
    let mut readers = WindowReaders::new();
    for served in flows.values() {
        for counted in served.flow.counted_flows() {
            readers.entry(Arc::clone(counted)).or_default().push(Arc::clone(&served.flow));
        }
    }
    readers
}

impl ServingState {
    fn overlay_readers(&self, flow: &str) -> impl Iterator<Item = Arc<CompiledFlow>> {
        let overlays = self.rollouts.live.iter().filter_map(|rollout| rollout.other_flow());
        let overlays =
            overlays.filter(move |it| it.flow.counted_flows().iter().any(|it| **it == *flow));
        overlays.map(|served| Arc::clone(&served.flow))
    }

    /// Lets a decision count in the windows that other flows have on its flow.
    pub fn add_windows_of_readers(&self, decided: &mut CompletedDecision) {
        let CompletedDecision { record, window_events, .. } = decided;
        let flow = &record.open.flow;
        let mut add = |reader: &CompiledFlow| {
            if reader.name() != flow {
                window_events.extend(reader.window_events(record));
            }
        };
        self.readers.get(flow).into_iter().flatten().for_each(|reader| add(reader));
        self.overlay_readers(flow).for_each(|reader| add(&reader));
    }

    /// Returns the outcomes that decide a label which a window counts, each with a reading flow.
    pub fn outcomes_of_windows(&self) -> BTreeMap<String, Arc<str>> {
        let overlays = self.rollouts.live.iter().filter_map(|rollout| rollout.other_flow());
        let mut names = BTreeMap::new();
        for served in self.flows.values().cloned().chain(overlays) {
            let reader = &served.flow;
            let labels = reader.counted_flows().iter().filter_map(|it| reader.counted_label(it));
            let read = labels.flat_map(|label| label.outcome_names());
            names.extend(read.map(|name| (name.to_owned(), Arc::clone(reader.name()))));
        }
        names
    }
}
