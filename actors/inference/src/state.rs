//! State shared by callers and compute threads: the known models, the loaded ones, and the lanes.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use verdict_engines::{Lane, Model, TextEncoder};
use verdict_supervision::supervisor::Gauge;

use super::categories::CategoryCounts;
use super::explanation::{self, ExplanationCache};
use super::lane::LaneState;
use super::model::ModelState;
use super::{InferenceError, InferenceOptions, ModelLoader, ResultCache};

/// Models with their queued work.
pub(crate) struct InferenceState {
    pub(super) options: InferenceOptions,
    pub(super) loader: Arc<dyn ModelLoader>,
    pub(super) models: RwLock<HashMap<Arc<str>, Arc<ModelState>>>,
    pub(super) cache: ResultCache,
    pub(super) explanations: ExplanationCache,
    pub(super) categories: CategoryCounts,
    /// The lanes in the order of [`Lane::ALL`].
    pub(super) lanes: [Arc<LaneState>; 3],
    pub(super) resident_bytes: AtomicU64,
    /// The loaded models. Several content hashes may share one, and then it is listed for each.
    resident: Mutex<Vec<Arc<Model>>>,
    /// The models that are unloaded last.
    pub(super) preferred: Mutex<BTreeSet<Arc<str>>>,
    clock: AtomicU64,
}

/// Sum of the lanes' queues. Without a model, the limit is that of one small model.
impl Gauge for InferenceState {
    fn depth_and_limit(&self) -> (u64, u64) {
        let lanes = self.lanes.iter().map(|lane| lane.depth_and_limit());
        let (depth, limit) =
            lanes.fold((0, 0u64), |sum, lane| (sum.0 + lane.0, sum.1.saturating_add(lane.1)));
        (depth, limit.max(self.options.small.queue_cost_max))
    }
}

impl InferenceState {
    pub(super) fn new(options: InferenceOptions, loader: Arc<dyn ModelLoader>) -> Self {
        Self {
            cache: ResultCache::new(options.cache_results_max),
            lanes: Lane::ALL.map(|lane| Arc::new(LaneState::new(lane, *options.lane(lane)))),
            options,
            loader,
            models: RwLock::default(),
            resident_bytes: AtomicU64::new(0),
            resident: Mutex::default(),
            explanations: explanation::new_cache(),
            categories: CategoryCounts::default(),
            preferred: Mutex::default(),
            clock: AtomicU64::new(0),
        }
    }

    pub(super) const fn lane(&self, lane: Lane) -> &Arc<LaneState> {
        &self.lanes[lane as usize]
    }

    pub(super) fn model_state(&self, content_hash: &Arc<str>) -> Arc<ModelState> {
        if let Some(model) = self.models.read().get(content_hash) {
            return Arc::clone(model);
        }
        let mut models = self.models.write();
        let model = models.entry(Arc::clone(content_hash)).or_insert_with(|| {
            Arc::new(ModelState::new(Arc::clone(content_hash), self.options.breaker))
        });
        Arc::clone(model)
    }

    /// Marks a model as the most recently used one.
    pub(super) fn touch(&self, state: &ModelState) {
        state.used.store(self.clock.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Returns the model from memory, and loads it if necessary. Blocking.
    pub(super) fn load(&self, state: &ModelState) -> Result<Arc<Model>, InferenceError> {
        self.touch(state);
        let turn = state.loading.lock();
        if let Some(model) = state.loaded.load_full() {
            return Ok(model);
        }
        let model = self.loader.load(&state.hash)?;
        self.change_resident(|resident| resident.push(Arc::clone(&model)));
        state.lane.get_or_init(|| model.lane());
        self.lane(model.lane()).add_model();
        state.loaded.store(Some(Arc::clone(&model)));
        drop(turn);
        metrics::counter!("verdict_model_loads_total").increment(1);
        let known = self.models.read().get(&state.hash).map(Arc::as_ptr);
        if known != Some(std::ptr::from_ref(state)) {
            // The model was removed before this last request. Nothing else would unload it.
            self.unload(state);
        }
        self.unload_beyond_limit(&state.hash);
        self.report_memory();
        Ok(model)
    }

    pub(super) fn unload(&self, state: &ModelState) {
        if let Some(model) = state.loaded.swap(None) {
            self.change_resident(|resident| {
                if let Some(position) = resident.iter().position(|known| Arc::ptr_eq(known, &model))
                {
                    resident.swap_remove(position);
                }
            });
            self.lane(model.lane()).remove_model();
            self.report_memory();
        }
    }

    /// Changes the list of loaded models, and counts the memory of each shared model and encoder once.
    fn change_resident(&self, change: impl FnOnce(&mut Vec<Arc<Model>>)) {
        let mut resident = self.resident.lock();
        change(&mut resident);
        resident.sort_unstable_by_key(Arc::as_ptr);
        let (mut bytes, mut encoders) = (0, HashSet::new());
        for model in resident.chunk_by(Arc::ptr_eq).map(|shared| &shared[0]) {
            let weights = model.encoder().map(TextEncoder::shared_weights);
            let counted =
                weights.filter(|(hash, _)| !encoders.insert(*hash)).map_or(0, |(_, bytes)| bytes);
            bytes += model.bytes().saturating_sub(counted) as u64;
        }
        self.resident_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Unloads the least recently used models, but never the one that was just loaded.
    fn unload_beyond_limit(&self, keep: &str) {
        let preferred = self.preferred.lock().clone();
        while self.resident_bytes.load(Ordering::Relaxed) > self.options.resident_bytes_max {
            let oldest = self
                .models
                .read()
                .values()
                .filter(|model| *model.hash != *keep && model.is_loaded())
                .min_by_key(|model| {
                    (preferred.contains(&model.hash), model.used.load(Ordering::Relaxed))
                })
                .cloned();
            let Some(oldest) = oldest else { return };
            self.unload(&oldest);
        }
    }

    fn report_memory(&self) {
        #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
        metrics::gauge!("verdict_model_resident_bytes")
            .set(self.resident_bytes.load(Ordering::Relaxed) as f64);
    }
}
