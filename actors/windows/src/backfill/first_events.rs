//! The time from which the windows have the events of each flow.
//!
//! The empty windows of a new flow are complete, but a model that learnt from a history takes every
//! customer for a new one. The time begins as that of the flow's creation, and imports lower it. The
//! ledger stores it and the coverage carries it, so every member ends up with the lowest one.

use std::collections::BTreeMap;

use parking_lot::RwLock;
use verdict_compiler::ServingState;
use verdict_config::TimestampMs;
use verdict_config::definition::YoungWindowsPolicy;
use verdict_decisions::CompiledFlow;
use verdict_journal::content_hash;
use verdict_supervision::clock;

use super::ledger::WindowId;

/// The time for a flow whose records are older than this bookkeeping. Its windows are never young.
pub(super) const LONG_AGO_MS: i64 = i64::MIN;

/// Returns the id under which a coverage has a flow's time.
pub(super) fn coverage_id(flow: &str) -> WindowId {
    content_hash(format!("first event of {flow}").as_bytes()) as WindowId
}

/// The times by flow, as decisions read them.
#[derive(Default)]
pub struct FirstEvents(RwLock<BTreeMap<String, i64>>);

impl FirstEvents {
    /// Returns the time of a flow.
    pub fn get(&self, flow: &str) -> Option<TimestampMs> {
        self.0.read().get(flow).copied().map(TimestampMs)
    }

    /// Takes an event into account. Returns whether it is the oldest one.
    pub fn lower(&self, flow: &str, at: TimestampMs) -> bool {
        if self.get(flow).is_some_and(|first| first <= at) {
            return false;
        }
        let mut times = self.0.write();
        let first_ms = times.entry(flow.to_owned()).or_insert(at.0);
        *first_ms = at.0.min(*first_ms);
        true
    }

    /// Gives both this and the ledger's times the lower value for each flow of the ledger.
    pub(super) fn merge(&self, stored: &mut BTreeMap<String, i64>) {
        for (flow, stored_ms) in stored {
            self.lower(flow, TimestampMs(*stored_ms));
            *stored_ms = self.get(flow).map_or(*stored_ms, |first| first.0);
        }
    }

    /// Returns each model of a flow whose windows are young at present, and the time at which that ends.
    pub fn young_models(
        &self,
        state: &ServingState,
        flow: &CompiledFlow,
    ) -> Vec<(String, TimestampMs)> {
        let young = flow.deciding_models(&state.flags).into_iter().filter_map(|model| {
            let until = model.young_until(flow.name(), &|counted| self.get(counted))?;
            (until > clock::now()).then(|| (model.interface.name.clone(), until))
        });
        young.collect()
    }

    /// Describes the young models of a flow, and what to do about them.
    pub fn describe_young(&self, state: &ServingState, flow: &CompiledFlow) -> Option<String> {
        let young = self.young_models(state, flow);
        let until = young.iter().map(|(_, until)| *until).max()?;
        let models: Vec<&str> = young.iter().map(|(model, _)| model.as_str()).collect();
        let effect = match flow.definition().on_failure.young_windows {
            Some(YoungWindowsPolicy::Continue) => "regular customers look new",
            Some(YoungWindowsPolicy::RulesOnly) | None => "the flow decides without the model",
        };

        Some(format!(
            "the windows of flow {flow} are far younger than those that model {models} learnt \
             from, so {effect}. Responses say windows_young until {until}: import the history with \
             `verdict import history --flow {flow}`",
            flow = flow.name(),
            models = models.join(", "),
        ))
    }
}
