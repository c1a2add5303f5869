//! This node's overlays: their status, and the flags that they give to units of a canary.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use verdict_compiler::rollouts::health::{Fallback, OverlayStatus};
use verdict_compiler::{Overlay, ServingState};
use verdict_config::definition::FLAG_FILE_PREFIX;
use verdict_config::flags::{EvaluationContext, FlagSet, FlagSource, FlagUpdate, RolloutArm};
use verdict_config::{ObjectId, ObjectKind, ObjectName, TimestampMs};

use crate::handle::parts::Rollouts;

/// The most combinations of canaries whose flags stay compiled.
const MERGED_MAX: usize = 256;

impl Rollouts<'_> {
    /// Returns this node's report about a rollout; `None` unless the served revision has its overlay.
    #[must_use]
    pub fn overlay_status(self, key: &str) -> Option<OverlayStatus> {
        let state = self.handle.serving();
        let rollout = state.rollouts.get(key)?;
        let is_ready = rollout.overlay.get().is_some();
        Some(rollout.health.status(rollout.state.run, rollout.state.epoch, is_ready))
    }

    /// Returns a watch channel of the number of trips of all challengers' breakers.
    #[must_use]
    pub fn watch_trips(self) -> tokio::sync::watch::Receiver<u64> {
        self.core.trips.subscribe()
    }

    /// Returns the flags of a context: the state's, with those of each challenger whose canary has the
    /// targeting key. A context without a key gets the champion's.
    pub async fn flags_for(
        self,
        state: &ServingState,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> Arc<FlagSet> {
        let (mut runs, mut overlays) = (Vec::new(), Vec::new());
        for rollout in &state.rollouts.live {
            let is_canary = |unit| rollout.assign(unit, context, at).0 == RolloutArm::Canary;
            if !rollout.splits_flags() || !context.targeting_key().is_some_and(is_canary) {
                continue;
            }
            let deadline = Instant::now() + self.core.options.revision_wait;
            match self.core.wait_for_overlay(state, rollout, deadline).await {
                Ok(overlay) => {
                    runs.push(rollout.state.run);
                    overlays.push(&**overlay);
                }
                Err(fallback) => rollout.health.count_fallback(fallback),
            }
        }
        if overlays.len() < 2 {
            return Arc::clone(overlays.first().map_or(&state.flags, |only| &only.state.flags));
        }
        let mut merged = state.rollouts.merged_flags.lock();
        if merged.len() >= MERGED_MAX && !merged.contains_key(&runs) {
            merged.pop_last();
        }
        let flags = merged.entry(runs.clone()).or_insert_with(|| merge_flags(state, &overlays));
        if Arc::ptr_eq(flags, &state.flags) {
            let rollouts = state.rollouts.live.iter().filter(|it| runs.contains(&it.state.run));
            rollouts.for_each(|rollout| rollout.health.count_fallback(Fallback::Unready));
        }
        Arc::clone(flags)
    }
}

/// Compiles the flags of several challengers together. Returns the champion's if they conflict.
fn merge_flags(state: &ServingState, overlays: &[&Overlay]) -> Arc<FlagSet> {
    let owners: BTreeMap<&ObjectId, &ServingState> = overlays
        .iter()
        .flat_map(|overlay| overlay.replacements.ids().map(|id| (id, &*overlay.state)))
        .collect();
    let body = |source, name: &str| {
        let (kind, name) = match source {
            FlagSource::Flag => (ObjectKind::Flag, name.to_owned()),
            FlagSource::Segment => (ObjectKind::Segment, name.to_owned()),
            FlagSource::File => (ObjectKind::Setting, format!("{FLAG_FILE_PREFIX}{name}")),
        };
        let id = ObjectId { kind, name: ObjectName::new(kind, name).ok()? };
        owners.get(&id).unwrap_or(&state).objects.get(&id)?.json().ok().map(Cow::Owned)
    };
    let names =
        |kind| owners.keys().filter(|id| id.kind == kind).map(|id| id.name.as_str()).collect();
    let update = FlagUpdate {
        flags: names(ObjectKind::Flag),
        segments: names(ObjectKind::Segment),
        files: [].into(),
        experiments: BTreeMap::new(),
        body: &body,
    };
    state.flags.update(&update).map_or_else(|_| Arc::clone(&state.flags), Arc::new)
}
