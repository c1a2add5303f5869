//! The loader of overlays. It works beside the publisher, so that no challenger delays a revision,
//! and on each rollout separately, so that no challenger delays another.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use verdict_compiler::{Overlay, ServedRollout, ServingState};
use verdict_supervision::spawn;
use verdict_supervision::supervisor::ChildSpec;

use super::{Publisher, RETRY_INTERVAL, panic_reason};

impl Publisher {
    /// Returns the child of the supervision tree that prepares overlays.
    pub(crate) fn overlays_child(&self) -> ChildSpec {
        let publisher = self.clone();
        ChildSpec::background("overlays", move || publisher.clone().load_overlays())
    }

    async fn load_overlays(self) {
        let mut revisions = self.serving.watch_revision();
        let (mut busy, mut loading) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            revisions.borrow_and_update();
            let state = self.serving.state();
            for rollout in &state.rollouts.live {
                if rollout.overlay.get().is_none() && busy.insert(rollout.state.run) {
                    loading.push(self.load_overlay(Arc::clone(&state), Arc::clone(rollout)));
                }
            }
            drop(state);
            tokio::select! {
                changed = revisions.changed() => if changed.is_err() { return },
                Some(run) = loading.next() => { busy.remove(&run); }
            }
        }
    }

    /// Makes one attempt, and returns the run when the next one may follow.
    async fn load_overlay(&self, state: Arc<ServingState>, rollout: Arc<ServedRollout>) -> u64 {
        let (publisher, prepared) = (self.clone(), Arc::clone(&rollout));
        let work = move || publisher.prepare_overlay(&state, &prepared);
        let result = spawn::blocking("overlay", work).await.ok();
        match result.unwrap_or_else(|| Err(panic_reason("overlay"))) {
            Ok(overlay) => {
                *rollout.health.failure.lock() = None;
                rollout.overlay.set(Arc::new(overlay));
            }
            Err(reason) => {
                rollout.overlay.release();
                metrics::counter!("verdict_overlay_failures_total").increment(1);
                let known = rollout.health.failure.lock().replace(reason.clone());
                if known.as_ref() != Some(&reason) {
                    tracing::error!(
                        rollout = &*rollout.key,
                        reason,
                        "a challenger cannot be served, so the champion decides: correct the \
                         reason, or abort the rollout"
                    );
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
        rollout.state.run
    }

    /// Compiles an overlay, warms its models and stores its flows. Blocking.
    fn prepare_overlay(
        &self,
        base: &ServingState,
        rollout: &ServedRollout,
    ) -> Result<Overlay, String> {
        let overlay = rollout.compile(base)?;
        let Some(flow) = rollout.flow() else { return Ok(overlay) };
        let served = overlay.state.flows.get(flow).ok_or("its flow does not exist")?;
        let newest = self.serving.state();
        if newest.rollouts.get(&rollout.key).is_some() {
            self.backfill.observe_overlay(served);
            self.inference.prefer(models_of_rollouts(&newest));
        }
        for hash in overlay.models.iter().filter(|hash| !self.inference.is_loaded(hash)) {
            let warmed = self.inference.warm(hash);
            warmed.map_err(|error| format!("model {hash} cannot be loaded: {error}"))?;
        }
        if served.flow.has_exact_window() {
            self.exact.activate(|| false);
        }
        // No revision of the history has this flow, so only the journal can replay its decisions.
        self.recording.store_flows(&overlay.state);
        served.lease.get().ok_or("the journal cannot store its flow: check the disk")?;
        Ok(overlay)
    }
}

/// Returns the content hashes of the models that the arms of all rollouts call.
pub(super) fn models_of_rollouts(state: &ServingState) -> BTreeSet<Arc<str>> {
    let mut hashes = BTreeSet::new();
    for rollout in &state.rollouts.live {
        let Some(flow) = rollout.flow() else { continue };
        hashes.extend(state.called_models(flow));
        hashes.extend(rollout.last_compiled.load().iter().flat_map(|it| it.called_models(flow)));
    }
    hashes
}
