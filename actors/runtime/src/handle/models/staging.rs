//! Distribution of models and large objects to the nodes' blob stores before a change names them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use verdict_backoff::BackOff;
use verdict_blobs::{BlobError, BlobStore, Files, FolderWriter};
use verdict_config::TimestampMs;
use verdict_config::model::{ModelFile, ModelObject};
use verdict_consensus::rollouts::is_withdrawal;
use verdict_consensus::{BlobRef, ChangeSet, ContentHash, Evidence, Member, NodeAttributes, Proof};

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Models;
use crate::placement::{Placement, Progress, ReadinessQuorum};
use crate::readiness::{Preparation, PreparationState, RequiredBlobs};

/// First interval between readiness requests; it doubles.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// Timeout for a node's response to a readiness request.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(2);

/// A node's readiness for a model.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct NodeReadiness {
    /// The node.
    pub node_id: u64,
    /// The node's region.
    pub region: String,
    /// Whether the node is a voter.
    pub voter: bool,
    /// Whether the node is reachable. A change does not wait for an unreachable node.
    pub reachable: bool,
    /// Whether the node has fetched, verified, loaded and warmed the model.
    pub ready: bool,
    /// The reason if the node is not ready, else `null`.
    pub reason: Option<String>,
}

impl<'a> Models<'a> {
    /// Returns the store of model folders and large objects.
    #[must_use]
    pub fn blobs(self) -> &'a BlobStore {
        &self.core.blobs
    }

    /// Stores a model folder from memory, and describes it for the change set that will name it.
    /// Without such a change set, the folder is removed after an hour.
    ///
    /// # Errors
    /// `Model` for an invalid model folder or a disk error.
    pub async fn stage_model(self, files: Files) -> Result<ModelObject, RuntimeError> {
        let writing = self.handle.blocking("stage", move |core| {
            let mut writer = core.blobs.writer().map_err(model_error)?;
            for (path, bytes) in &files {
                writer.add(path, &mut &bytes[..]).map_err(model_error)?;
            }
            Ok(writer)
        });
        self.stage_written(writing.await?).await
    }

    /// Completes a model folder that was written file by file, as [`crate::Models::stage_model`] does.
    /// Also asks the other nodes to fetch it.
    ///
    /// # Errors
    /// The errors of [`crate::Models::stage_model`].
    pub async fn stage_written(self, writer: FolderWriter) -> Result<ModelObject, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let object = self.handle.blocking("stage", move |core| finish(core, writer)).await?;
        let needs =
            RequiredBlobs { models: vec![object.content_hash.clone()], ..RequiredBlobs::default() };
        let handle = self.handle.clone();
        // The nodes start now, and the change that names the model waits for them.
        drop(self.core.spawner.spawn("tell to fetch", async move {
            handle.models().request_preparation(&handle.models().members(), &needs).await;
        }));
        Ok(object)
    }

    /// Returns the file list of a model folder in this node's store.
    ///
    /// # Errors
    /// `Model` for an absent or corrupted folder.
    pub async fn describe_model(self, hash: String) -> Result<Vec<ModelFile>, RuntimeError> {
        let handle = self.handle.clone();
        let describe = move |core: &RuntimeCore| {
            let described = core.blobs.describe(&hash);
            described
                .inspect_err(|error| handle.models().repair_in_background(&hash, error))
                .map_err(model_error)
        };
        self.handle.blocking("describe", describe).await
    }

    /// Returns a piece of a file in a model folder. `span` is its offset and its maximum length.
    ///
    /// # Errors
    /// `Model` for an absent folder or an invalid path.
    pub async fn model_piece(
        self,
        hash: String,
        path: String,
        span: (u64, usize),
    ) -> Result<Vec<u8>, RuntimeError> {
        let piece =
            move |core: &RuntimeCore| core.blobs.piece(&hash, &path, span).map_err(model_error);
        self.handle.blocking("piece", piece).await
    }

    /// Returns a piece of a large object's value.
    ///
    /// # Errors
    /// `Model` for an absent or corrupted value.
    pub async fn object_piece(
        self,
        hash: String,
        span: (u64, usize),
    ) -> Result<Vec<u8>, RuntimeError> {
        let handle = self.handle.clone();
        let piece = move |core: &RuntimeCore| {
            let piece = core.blobs.object_piece(&hash, span);
            piece
                .inspect_err(|error| handle.models().repair_in_background(&hash, error))
                .map_err(model_error)
        };
        self.handle.blocking("piece", piece).await
    }

    /// Returns the files of a model folder, fetched from another node if necessary.
    ///
    /// # Errors
    /// `Model` for an absent or corrupted folder.
    pub async fn model_files(self, content_hash: String) -> Result<Files, RuntimeError> {
        let read =
            move |core: &RuntimeCore| core.blobs.read_or_fetch(&content_hash).map_err(model_error);
        self.handle.blocking("model files", read).await
    }

    /// Starts to prepare what is not ready yet, and returns the progress of each item: models, then
    /// objects. Missing blobs are requested from node `from` first.
    #[must_use]
    pub fn prepare(self, needs: &RequiredBlobs, from: Option<u64>) -> Vec<Preparation> {
        let models = needs.models.iter().map(|hash| self.prepare_model(hash, from));
        let objects = needs.objects.iter().map(|object| self.prepare_object(*object, from));
        models.chain(objects).collect()
    }

    fn prepare_model(self, hash: &str, from: Option<u64>) -> Preparation {
        let (key, now) = (Arc::<str>::from(hash), Instant::now());
        let staging = &self.core.staging;
        match (self.core.inference.is_loaded(&key), staging.is_known(&key)) {
            // A served model has been loaded and run before.
            (true, false) => {
                staging.record_result(&key, Ok(verdict_supervision::clock::now().0), now)
            }
            // If the model was loaded before, it has been unloaded to free memory.
            (false, true) => staging.forget_ready(&key),
            _ => {}
        }
        let (preparation, begin) = staging.request(&key, now);
        if begin {
            self.begin_preparation(key, move |core, hash| load(core, hash, from));
        }
        preparation
    }

    fn prepare_object(self, object: BlobRef, from: Option<u64>) -> Preparation {
        let key = Arc::<str>::from(object.hash.to_hex());
        let (preparation, begin) = self.core.staging.request(&key, Instant::now());
        if begin {
            self.begin_preparation(key, move |core, hash| {
                core.blobs.fetch_object(hash, object.bytes, from).map_err(|e| e.to_string())
            });
        }
        preparation
    }

    fn begin_preparation(
        self,
        key: Arc<str>,
        work: impl FnOnce(&RuntimeCore, &Arc<str>) -> Result<(), String> + Send + 'static,
    ) {
        let core = Arc::clone(self.core);
        let working = move || {
            let caught = std::panic::AssertUnwindSafe(|| work(&core, &key));
            let result = std::panic::catch_unwind(caught)
                .unwrap_or_else(|panic| Err(verdict_supervision::spawn::panic_text(&*panic)));
            let result = result.map(|()| verdict_supervision::clock::now().0);
            core.staging.record_result(&key, result, Instant::now());
        };
        drop(self.core.spawner.spawn_blocking("prepare", working));
    }

    /// Returns every member's readiness for a model, and asks the other members to fetch it.
    pub async fn model_readiness(
        self,
        content_hash: &str,
        proof: Option<&Proof>,
    ) -> Vec<NodeReadiness> {
        let models = vec![content_hash.to_owned()];
        let needs = RequiredBlobs { models, objects: Vec::new(), proof: proof.cloned() };
        let members = self.members();
        let states = self.request_preparation(&members, &needs).await;
        let placement = Placement::new(&members, &self.core.log.catalogue());
        let readiness_of = |member: &Member| {
            let state = states.get(&member.node_id);
            let reachable = !matches!(state, None | Some(PreparationState::Unreachable(_)));
            let reason = state.and_then(PreparationState::reason);
            let (node_id, voter) = (member.node_id, member.voter);
            let region = placement.region_of(node_id).unwrap_or_default().to_owned();
            NodeReadiness { node_id, region, voter, reachable, ready: reason.is_none(), reason }
        };
        members.iter().map(readiness_of).collect()
    }

    /// Waits, within limits, until enough nodes of some regions have loaded the models of a change,
    /// and adds the evidence to the change set.
    pub async fn wait_for_models(
        self,
        set: &mut ChangeSet,
        models: Vec<String>,
        regions: &[String],
        proof: Option<&Proof>,
    ) -> Result<(), RuntimeError> {
        if models.is_empty() {
            return Ok(());
        }
        let needs = RequiredBlobs { models, objects: Vec::new(), proof: proof.cloned() };
        let states =
            self.wait_until_ready(&needs, regions, || ReadinessQuorum::EveryLiveNode).await?;
        set.evidence.clear();
        for (node_id, state) in &states {
            let PreparationState::Ready(since) = state else { continue };
            for (model, at_ms) in needs.models.iter().zip(since) {
                let mut hash = [0; 32];
                if hex::decode_to_slice(model, &mut hash).is_ok() {
                    let (model, at) = (ContentHash(hash), TimestampMs(*at_ms));
                    set.evidence.push(Evidence { model, node_id: *node_id, at });
                }
            }
        }
        Ok(())
    }

    /// Stores large values in this node's store, so that the log carries only their hashes. For a
    /// new change, also waits until the configured number of nodes has them.
    pub async fn store_large_values(
        self,
        mut set: ChangeSet,
        new: bool,
        regions: &[String],
        proof: Option<&Proof>,
    ) -> Result<ChangeSet, RuntimeError> {
        if set.changes.iter().all(|change| change.blob.is_none()) {
            return Ok(set);
        }
        let storing = self.handle.blocking("store bodies", move |core| {
            let bodies = set.changes.iter().filter(|change| change.blob.is_some());
            for body in bodies.filter_map(|change| change.body.as_ref()) {
                let hash = core.blobs.put_object(body).map_err(model_error)?;
                core.staging.record_result(
                    &hash.into(),
                    Ok(verdict_supervision::clock::now().0),
                    Instant::now(),
                );
            }
            Ok(set)
        });
        set = storing.await?;
        if !new {
            return Ok(set);
        }
        let objects = set.changes.iter().filter_map(|change| change.blob).collect();
        let needs = RequiredBlobs { models: Vec::new(), objects, proof: proof.cloned() };
        if is_withdrawal(&set.changes) && self.majority_has(&needs).await {
            return Ok(set);
        }
        let (count, log) = (self.core.options.blob_replicas, Arc::clone(&self.core.log));
        let replicas = || ReadinessQuorum::Replicas { count, leader: log.leader() };
        self.wait_until_ready(&needs, regions, replicas).await?;
        Ok(set)
    }

    /// Returns whether the leader and a majority soon have the values. It waits for no other node,
    /// so a silent one does not delay a rollback.
    async fn majority_has(self, needs: &RequiredBlobs) -> bool {
        let members = self.members();
        let placement = Placement::new(&members, &self.core.log.catalogue());
        let quorum = ReadinessQuorum::Replicas { count: 1, leader: self.core.log.leader() };
        let mut polls = FuturesUnordered::new();
        for member in members.chunks(1) {
            polls.push(async move {
                loop {
                    let state = self.request_preparation(member, needs).await.pop_first();
                    if let Some((node_id, PreparationState::Ready(_))) = state {
                        return node_id;
                    }
                    tokio::time::sleep(POLL_INTERVAL_MIN).await;
                }
            });
        }
        let mut ready = Vec::new();
        while let Ok(Some(node_id)) = tokio::time::timeout(PREPARE_TIMEOUT, polls.next()).await {
            ready.push(node_id);
            let progress = |id| if ready.contains(&id) { Progress::Ready } else { Progress::Away };
            if placement.is_ready(quorum, progress) {
                return true;
            }
        }
        false
    }

    async fn wait_until_ready(
        self,
        needs: &RequiredBlobs,
        regions: &[String],
        quorum: impl Fn() -> ReadinessQuorum,
    ) -> Result<BTreeMap<u64, PreparationState>, RuntimeError> {
        let until = tokio::time::Instant::now() + self.core.options.activation_wait;
        let mut pauses = BackOff::new(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX);
        loop {
            let mut members = self.members();
            let placement = Placement::new(&members, &self.core.log.catalogue());
            if needs.objects.is_empty() {
                members.retain(|member| placement.may_receive(regions, member.node_id));
            }
            let mut polls = FuturesUnordered::new();
            for member in members.chunks(1) {
                polls.push(self.request_preparation(member, needs));
            }
            let mut states: BTreeMap<u64, PreparationState> = BTreeMap::new();
            // A silent member of another region does not delay the change.
            loop {
                let has_responded =
                    placement.serving(regions).iter().all(|id| states.contains_key(id));
                let progress =
                    |id| states.get(&id).map_or(Progress::Away, PreparationState::progress);
                if has_responded && placement.is_ready_in(regions, quorum(), progress) {
                    return Ok(states);
                }
                let Some(state) = polls.next().await else { break };
                states.extend(state);
            }
            if tokio::time::Instant::now() >= until {
                let unready = states
                    .iter()
                    .filter_map(|(node_id, state)| state.reason().map(|reason| (*node_id, reason)));
                return Err(RuntimeError::NotReady(unready.collect()));
            }
            tokio::time::sleep(pauses.next_pause()).await;
        }
    }

    /// Returns the members; without a cluster, only this node.
    fn members(self) -> Vec<Member> {
        let members = self.core.log.members().members;
        if !members.is_empty() {
            return members;
        }
        let node_id = u64::from(self.core.options.node_id);
        vec![Member { node_id, voter: true, attributes: NodeAttributes::default() }]
    }

    /// Asks all members concurrently.
    async fn request_preparation(
        self,
        members: &[Member],
        needs: &RequiredBlobs,
    ) -> BTreeMap<u64, PreparationState> {
        let here = u64::from(self.core.options.node_id);
        let asking = members.iter().map(|member| async move {
            let node_id = member.node_id;
            if node_id == here {
                return (
                    node_id,
                    PreparationState::from_response(Ok(self.prepare(needs, None)), needs),
                );
            }
            let Some(peers) = &self.core.peers else {
                return (
                    node_id,
                    PreparationState::Unreachable("this node asks nobody".to_owned()),
                );
            };
            let answer = tokio::time::timeout(PREPARE_TIMEOUT, peers.prepare(node_id, needs)).await;
            let answer = answer.unwrap_or_else(|_| Err("it does not answer".to_owned()));
            (node_id, PreparationState::from_response(answer, needs))
        });
        futures::future::join_all(asking).await.into_iter().collect()
    }
}

/// Completes a model folder and loads it, which verifies that it is a model.
fn finish(core: &RuntimeCore, writer: FolderWriter) -> Result<ModelObject, RuntimeError> {
    let staged = writer.finish().map_err(model_error)?;
    let described = describe(core, &staged.hash, staged.files).and_then(|object| {
        let hash: Arc<str> = object.content_hash.as_str().into();
        core.inference.warm(&hash).map_err(|error| RuntimeError::Model {
            code: error.code(),
            detail: error.to_string(),
        })?;
        core.staging.record_result(&hash, Ok(verdict_supervision::clock::now().0), Instant::now());
        Ok(object)
    });
    if described.is_err() && staged.new {
        drop(core.blobs.discard(&staged.hash));
    }
    described
}

fn describe(
    core: &RuntimeCore,
    hash: &str,
    files: Vec<ModelFile>,
) -> Result<ModelObject, RuntimeError> {
    let invalid =
        |detail: String| RuntimeError::Model { code: verdict_config::Code::ModelInvalid, detail };
    let listed = core.blobs.list(hash).map_err(model_error)?;
    let manifest = listed.into_iter().find(|(path, _)| path == "model.json");
    let (_, place) = manifest.ok_or_else(|| invalid("the folder has no model.json".to_owned()))?;
    let bytes = std::fs::read(place).map_err(|error| model_error(error.into()))?;
    let manifest = serde_json::from_slice(&bytes);
    let manifest = manifest.map_err(|error| {
        invalid(format!(
            "model.json: {}",
            verdict_config::error_messages::plain_json_error_at(&error)
        ))
    })?;
    Ok(ModelObject::new(manifest, files, hash.to_owned()))
}

/// Fetches a model if necessary, and loads it.
fn load(core: &RuntimeCore, hash: &Arc<str>, from: Option<u64>) -> Result<(), String> {
    if from.is_some() && !core.inference.is_loaded(hash) && !core.blobs.contains(hash) {
        core.blobs.fetch(hash, from).map_err(|error| error.to_string())?;
    }
    core.inference.warm(hash).map_err(|error| error.to_string())
}

pub(super) fn model_error(error: BlobError) -> RuntimeError {
    RuntimeError::Model { code: error.code(), detail: error.to_string() }
}
