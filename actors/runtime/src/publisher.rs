//! Publisher of catalogue revisions: it compiles each one and swaps it in.
//!
//! ```text
//! watch<Arc<Catalogue>> ──> compile what changed (blocking thread) ──> load and warm models ──> swap
//!                                │ faults                                │ cannot load
//!                                └ the last good state stays, the status reports the reason
//! ```
//!
//! It owns the order of publications and serves no requests. If it panics, the last good state
//! stays. A burst of changes causes one compilation, because the watch holds only the newest
//! catalogue.
//!
//! A model that cannot be loaded blocks a new state while an older one can be served. At the first
//! start there is none. The state is then served without that model: its calls fail as the flow's
//! policies define, and the status names it.

mod overlays;
mod retired;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use verdict_blobs::{BlobStore, LogSpan};
use verdict_compiler::{
    CatalogueObjects, CompileOptions, LastCompiled, ObjectFault, ObjectFinding, ServedRollouts,
    compile,
};
use verdict_config::definition::ListKey;
use verdict_config::{Code, Fault, ObjectId, ObjectKind, ObjectName};
use verdict_consensus::rollouts::embedded_models;
use verdict_consensus::{Catalogue, Log, LogStatus};
use verdict_inference::Inference;
use verdict_rules::RuleLimits;
use verdict_supervision::spawn::{self, TaskError, catch_panic};
use verdict_supervision::supervisor::{ChildSpec, LoopResult, RestartPolicy, TreeEntry};
use verdict_time::CalendarInstant;
use verdict_window_counts::backfill::Backfill;
use verdict_window_counts::exact::ExactWindows;

pub(crate) use self::retired::retired_models;
use crate::readiness::Staging;
use crate::recording::Recording;
use crate::serving::{FINDINGS_MAX, PublisherStatus, Serving, ServingState};

/// Interval between garbage collections of the blob store.
const GARBAGE_INTERVAL: Duration = Duration::from_secs(300);

/// Time between two swaps after a swap that included several changes, so that a burst of changes
/// needs only one more swap. A writer that waits for each change is not delayed.
const SWAP_INTERVAL: Duration = Duration::from_millis(2);

/// Maximum wait for new windows while another change waits too, which may be a kill switch.
const SHARED_FILL_WAIT: Duration = Duration::from_millis(100);

/// Interval between retries of a catalogue that cannot be served.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The publisher with everything that it uses.
#[derive(Clone)]
pub struct Publisher {
    /// The serving state, which the publisher replaces.
    pub serving: Serving,
    /// Inference, which loads the models.
    pub inference: Inference,
    /// The blob store, for garbage collection.
    pub blobs: BlobStore,
    /// Models that are loaded for future changes.
    pub staging: Staging,
    /// The backfill of new windows.
    pub(crate) backfill: Arc<Backfill>,
    /// The homes of exact windows.
    pub(crate) exact: Arc<ExactWindows>,
    /// The journal, which stores each flow before it is served.
    pub(crate) recording: Recording,
    /// The log. Its range limits garbage collection.
    pub log: Arc<dyn Log>,
    /// This node.
    pub node_id: u64,
    /// The region in this node's settings.
    pub region: String,
    /// Limits of rule sets.
    pub limits: RuleLimits,
    /// The state that was compiled last, by the leader's validator or by the publisher.
    pub compiled: LastCompiled,
    /// Watch channel of the catalogue.
    pub catalogue: watch::Receiver<Arc<Catalogue>>,
}

impl std::fmt::Debug for Publisher {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Publisher({:?})", self.serving)
    }
}

impl Publisher {
    /// Compiles the current catalogue and serves it as the first state. Blocking.
    ///
    /// # Errors
    /// Every fault, if the catalogue cannot be compiled.
    pub fn first_state(
        catalogue: &Catalogue,
        inference: &Inference,
        blobs: &BlobStore,
        limits: RuleLimits,
        compiled: &LastCompiled,
    ) -> Result<Serving, Vec<ObjectFault>> {
        let started = Instant::now();
        let objects = CatalogueObjects::from(catalogue);
        let compilation = compile(&objects, None, CompileOptions { limits, check: false });
        let Some(mut state) = compilation.state else { return Err(compilation.report.faults) };
        state.rollouts = Arc::new(ServedRollouts::read(&state, None));
        for rollout in &state.rollouts.live {
            // The windows of an overlay count from the first request on. Its loader reports faults.
            drop(catch_panic("overlay", || rollout.compile(&state)));
        }
        state.share_lists();
        let state = Arc::new(state);
        compiled.record_served(&state);
        // Loading also fetches a version that this node lacks.
        let retired = retired_models(&state);
        let models_unavailable =
            warm(inference, &state, retired.iter().filter(|hash| blobs.contains(hash)));
        let findings = first_findings(&state);
        log_findings(&findings, &[]);
        let serving = Serving::new(state);
        serving.set_status(PublisherStatus {
            findings,
            serving_revision: catalogue.revision(),
            catalogue_revision: catalogue.revision(),
            models_unavailable,
            compile_us_last: elapsed_us(started),
            ..PublisherStatus::default()
        });
        Ok(serving)
    }

    /// Returns the child of the supervision tree that publishes.
    #[must_use]
    pub fn child(&self) -> ChildSpec {
        let publisher = self.clone();
        let entry = TreeEntry::new("publisher", "service");
        ChildSpec::task(entry, RestartPolicy::branch(), move |stop| publisher.clone().run(stop))
    }

    async fn run(mut self, stop: CancellationToken) -> LoopResult {
        let mut garbage = tokio::time::interval(GARBAGE_INTERVAL);
        garbage.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut again = tokio::time::interval(RETRY_INTERVAL);
        again.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut steps = verdict_time::watch_steps();
        let mut retry = false;
        let mut swapped: Option<tokio::time::Instant> = None;
        loop {
            if let Some(last) = swapped.take() {
                tokio::time::sleep_until(last + SWAP_INTERVAL).await;
            }
            let newest = Arc::clone(&self.catalogue.borrow_and_update());
            if std::mem::take(&mut retry)
                || newest.revision() != self.serving.status().catalogue_revision
            {
                let taken_in =
                    newest.revision().saturating_sub(self.serving.status().catalogue_revision);
                let (publisher, revision) = (self.clone(), newest.revision());
                let published = self.blocking("publish", move || publisher.publish(&newest)).await;
                published.inspect_err(|_| self.report_unfinished(revision))?;
                swapped = (taken_in > 1).then(tokio::time::Instant::now);
            }
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                changed = self.catalogue.changed() => {
                    if changed.is_err() {
                        // The log is closed. The serving state stays until the node stops too.
                        stop.cancelled().await;
                        return Ok(());
                    }
                }
                // A model that blocked the newest catalogue may be available now.
                _ = again.tick() => retry = !self.serving.status().faults.is_empty(),
                Ok(()) = steps.changed() => garbage.reset_immediately(),
                _ = garbage.tick() => {
                    let (publisher, newest) = (self.clone(), Arc::clone(&self.catalogue.borrow()));
                    self.blocking("garbage", move || {
                        publisher.collect_garbage(&newest);
                        // The disk may now have room for a flow that could not be stored.
                        publisher.recording.store_flows(&publisher.serving.state());
                    }).await?;
                }
            }
        }
    }

    async fn blocking(
        &self,
        name: &'static str,
        work: impl FnOnce() + Send + 'static,
    ) -> Result<(), String> {
        match spawn::blocking(name, work).await {
            Ok(()) => Ok(()),
            Err(TaskError::Panicked) => Err(panic_reason(name)),
            Err(error) => Err(error.to_string()),
        }
    }

    fn region_in<'a>(&'a self, state: &'a ServingState) -> &'a str {
        state.regions.get(&self.node_id).map_or(self.region.as_str(), |region| &**region)
    }

    /// Compiles a catalogue and swaps it in, or records why it cannot be served.
    fn publish(&self, catalogue: &Catalogue) {
        let started = Instant::now();
        let before = self.serving.state();
        let objects = CatalogueObjects::from(catalogue);
        // A new member gets the key with the log.
        let list_key = ListKey::new(self.log.unit_key());
        let options =
            CompileOptions { limits: RuleLimits { list_key, ..self.limits }, check: false };
        let mut status = PublisherStatus {
            catalogue_revision: catalogue.revision(),
            ..(*self.serving.status()).clone()
        };
        // A leader compiled this catalogue before it was committed.
        let last = self.compiled.get().filter(|last| last.revision >= before.revision);
        let last = before.rollouts.find_adopted(&objects).or(last);
        let compilation = compile(&objects, Some(last.as_ref().unwrap_or(&before)), options);
        status.compile_us_last = elapsed_us(started);
        metrics::histogram!("verdict_publish_seconds").record(started.elapsed().as_secs_f64());
        let Some(mut state) = compilation.state else {
            return self.report_faults(status, compilation.report.faults);
        };
        state.rollouts = Arc::new(ServedRollouts::read(&state, Some(&before)));
        let state = Arc::new(state);
        let known = &self.serving.status().models_unavailable;
        // Otherwise every change of a flag would run each encoder, and load the evicted ones again.
        let served = before.models.iter().filter(|(name, _)| !known.contains_key(*name));
        // A model of other regions must not hold up this one. It is loaded on its first use.
        let [was_foreign, foreign] =
            [&before, &state].map(|state| state.foreign_models(self.region_in(state)));
        let was_retired = retired_models(&before);
        let retired = retired_models(&state);
        let skipped = served
            .map(|(_, model)| &model.content_hash)
            .filter(|hash| !before.rollouts.optional_models.contains(*hash))
            .filter(|hash| !was_foreign.contains(*hash))
            .filter(|hash| !was_retired.contains(*hash) || retired.contains(*hash))
            .chain(&state.rollouts.optional_models)
            .chain(&foreign);
        let unavailable = warm(&self.inference, &state, skipped);
        let newly: Vec<ObjectFault> = unavailable
            .iter()
            .filter(|(name, reason)| known.get(*name) != Some(*reason))
            .map(|(name, reason)| fault_of_model(name, reason))
            .collect();
        if !newly.is_empty() {
            return self.report_faults(status, newly);
        }
        let mut retained: BTreeSet<Arc<str>> =
            models_of(&state).chain(models_of(&before)).collect();
        self.staging.release(&retained);
        // Other changes unload nothing, so a version that requests name is not loaded after each one.
        if retired != was_retired {
            retained.retain(|hash| !was_retired.contains(hash) || !retired.contains(hash));
        }
        retained.extend(self.staging.retained(Instant::now()));
        self.compiled.record_served(&state);
        state.share_lists();
        if self.backfill.prepare(&state) {
            // The node is ready while it waits.
            self.serving.set_status(PublisherStatus { faults: Vec::new(), ..status.clone() });
            let waiting = Instant::now();
            self.backfill.wait_for_members(&state, &before, || {
                let newest = Arc::clone(&self.catalogue.borrow());
                is_urgent(&newest, before.revision, waiting.elapsed())
            });
        }
        self.backfill.observe(&state);
        // A change of flags alone stores nothing and has no findings.
        if !Arc::ptr_eq(&state.flows, &before.flows) {
            self.activate_exact_windows(&state, &before, &status);
            for switch in state.switches_to_shadow(&before, &[]) {
                tracing::warn!(effect = switch.message, "a flow no longer enforces its outcomes");
            }
            self.recording.store_flows(&state);
            let findings = first_findings(&state);
            log_findings(&findings, &status.findings);
            status.findings = findings;
        }
        let in_rollouts = overlays::models_of_rollouts(&state);
        retained.extend(in_rollouts.iter().cloned());
        self.inference.prefer(in_rollouts);
        self.serving.publish(state);
        // Requests may still use the previous state, and a rollback would most likely return to it.
        self.inference.retain(&retained);
        status.serving_revision = catalogue.revision();
        status.faults.clear();
        status.models_unavailable = unavailable;
        status.swaps += 1;
        tracing::debug!(
            revision = catalogue.revision(),
            compile_us = status.compile_us_last,
            "a catalogue is served"
        );
        self.serving.set_status(status);
    }

    /// Waits for the homes, if a state has the first exact window.
    fn activate_exact_windows(
        &self,
        state: &ServingState,
        before: &ServingState,
        status: &PublisherStatus,
    ) {
        if !state.flows.values().any(|served| served.flow.has_exact_window()) {
            return;
        }

        // The node is ready while it waits.
        self.serving.set_status(PublisherStatus { faults: Vec::new(), ..status.clone() });
        let waiting = Instant::now();
        self.exact.activate(|| {
            let newest = Arc::clone(&self.catalogue.borrow());
            is_urgent(&newest, before.revision, waiting.elapsed())
        });
    }

    /// Records a panic as a fault, so that the same catalogue is not retried at once.
    fn report_unfinished(&self, catalogue_revision: u64) {
        let faults = vec![fault_of_publisher("the publication did not come to an end")];
        let known = (*self.serving.status()).clone();
        self.serving.set_status(PublisherStatus { catalogue_revision, faults, ..known });
    }

    fn report_faults(&self, mut status: PublisherStatus, faults: Vec<ObjectFault>) {
        tracing::error!(
            revision = status.catalogue_revision,
            faults = faults.len(),
            first = faults.first().map(|fault| fault.fault.to_string()),
            "the newest catalogue cannot be served: the revision before goes on; correct \
                 the first fault"
        );
        metrics::counter!("verdict_publish_failures_total").increment(1);
        status.faults = faults;
        self.serving.set_status(status);
    }

    fn collect_garbage(&self, catalogue: &Catalogue) {
        let mut referenced = referenced_models(catalogue);
        referenced.extend(catalogue.blob_hashes().map(|hash| hash.to_hex()));
        let LogStatus { purged_index, snapshot_index, last_index, .. } = self.log.status();
        let span = LogSpan { purged_index, snapshot_index, last_index };
        match self.blobs.collect_garbage(&referenced, span, CalendarInstant::now()) {
            Ok(removed) => {
                for hash in removed {
                    tracing::info!(hash, "blob removed: no retained revision names it");
                }
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    "unused blobs cannot be removed yet: check the folder blobs of the state \
                     folder"
                )
            }
        }
    }
}

/// Loads and warms the models of a state except the `skipped` ones, as far as memory allows. Returns
/// those that failed, with the reason.
fn warm<'a>(
    inference: &Inference,
    state: &'a ServingState,
    skipped: impl IntoIterator<Item = &'a Arc<str>>,
) -> BTreeMap<String, String> {
    let mut unavailable = BTreeMap::new();
    let mut done: BTreeMap<&Arc<str>, Result<(), String>> =
        skipped.into_iter().map(|hash| (hash, Ok(()))).collect();
    for (name, model) in &*state.models {
        let hash = &model.content_hash;
        let result = done
            .entry(hash)
            .or_insert_with(|| inference.warm(hash).map_err(|error| error.to_string()));
        if let Err(reason) = result {
            unavailable.insert(name.clone(), reason.clone());
        }
    }
    unavailable
}

/// Returns whether the changes after the `served` revision must wait no longer for new windows. A
/// rollback or a step of a rollout never waits.
fn is_urgent(newest: &Catalogue, served: u64, waited: Duration) -> bool {
    let mut entries = newest.history_entries().take_while(|it| it.head.revision > served);
    (newest.revision() > served.saturating_add(1) && waited >= SHARED_FILL_WAIT)
        || entries
            .any(|it| it.head.restores.is_some() || it.object.kind == ObjectKind::RolloutState)
}

/// Returns the findings that block changes of a state's objects, as many as fit into a status.
fn first_findings(state: &ServingState) -> Arc<[ObjectFinding]> {
    state.refusals().into_iter().take(FINDINGS_MAX).collect()
}

/// Logs findings that are not in `known`.
fn log_findings(findings: &[ObjectFinding], known: &[ObjectFinding]) {
    for finding in findings.iter().filter(|finding| !known.contains(finding)) {
        tracing::warn!(
            object = %finding.object,
            path = finding.path,
            finding = finding.message,
            "an object is served although its next change will be refused: correct it"
        );
    }
}

fn models_of(state: &ServingState) -> impl Iterator<Item = Arc<str>> + '_ {
    state.models.values().map(|model| Arc::clone(&model.content_hash))
}

/// Returns the content hashes of all models in the catalogue and its retained history.
fn referenced_models(catalogue: &Catalogue) -> BTreeSet<String> {
    #[derive(serde::Deserialize)]
    struct ModelReference {
        content_hash: String,
    }
    let mut referenced = BTreeSet::new();
    let mut add = |body: &[u8]| {
        if let Ok(named) = serde_json::from_slice::<ModelReference>(body) {
            referenced.insert(named.content_hash);
        }
    };
    catalogue.of_kind(ObjectKind::Model).for_each(|object| add(&object.body));
    let models = catalogue.history_entries().filter(|entry| entry.object.kind == ObjectKind::Model);
    let versions = models.flat_map(|entry| [&entry.before, &entry.after].into_iter().flatten());
    versions.filter_map(|version| version.body.as_ref()).for_each(|body| add(body));
    for kind in [ObjectKind::Rollout, ObjectKind::RolloutUndo, ObjectKind::ChangeDraft] {
        let embedded = catalogue.of_kind(kind).flat_map(|it| embedded_models(kind, &it.body));
        referenced.extend(embedded.map(|model| model.content_hash));
    }
    referenced
}

fn fault_of_model(name: &str, reason: &str) -> ObjectFault {
    let kind = ObjectKind::Model;
    let fault = Fault::new(Code::ModelInvalid, "", format!("cannot be loaded: {reason}"));
    match ObjectName::new(kind, name) {
        Ok(name) => ObjectFault { object: ObjectId { kind, name }, fault },
        Err(_) => fault_of_publisher(reason),
    }
}

fn fault_of_publisher(reason: &str) -> ObjectFault {
    let fault = Fault::new(Code::Internal, "", reason.to_owned());
    let kind = ObjectKind::Setting;
    match ObjectName::new(kind, "publisher") {
        Ok(name) => ObjectFault { object: ObjectId { kind, name }, fault },
        Err(_) => unreachable!("a plain name"),
    }
}

fn panic_reason(name: &str) -> String {
    format!("a fault of the program ended the task {name}")
}

fn elapsed_us(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX)
}
