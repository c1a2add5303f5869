//! The topic `backup_stores`: a member's work in its region's store, on the leader's request.

use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;

use super::keys::erase_keys;
use super::places::{Step, time_of};
use super::region_messages::{StoreRequest, StoreTask, TaskResult};
use super::shared::blocking;
use super::verifying::verify_and_note;
use super::writing::{begin, finish, summarise};
use crate::Records;
use crate::handle::Incoming;

impl Topic for StoreRequest {
    type Feature = Records;
    const NAME: &'static str = "backup_stores";
    type Response = Option<TaskResult>;

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let polled = poll(incoming.cluster, incoming.runtime, self);
        polled.map_err(|detail| ClusterError::new(Code::StorageFailed, detail, false))
    }
}

/// Begins a task unless another one of its kind runs. Returns its result once it has one.
fn poll(
    cluster: &Records,
    runtime: &Handle,
    request: StoreRequest,
) -> Result<Option<TaskResult>, String> {
    let StoreRequest { number, task } = request;
    // An erasure must not wait for a verification.
    let kind = usize::from(matches!(task, StoreTask::Erase));
    let mut last = cluster.backups.store_tasks[kind].lock();
    match &*last {
        Some((_, None)) => return Ok(None),
        Some((known, Some(result))) if *known == number => return result.clone().map(Some),
        _ => *last = Some((number, None)),
    }

    let node = cluster.clone();
    let handle = runtime.clone();
    runtime.spawn_background("backup", async move {
        let result = run(&node, &handle, task).await.map_err(|error| error.to_string());
        *node.backups.store_tasks[kind].lock() = Some((number, Some(result)));
    });
    Ok(None)
}

async fn run(cluster: &Records, runtime: &Handle, task: StoreTask) -> Step<TaskResult> {
    let node = cluster.clone();
    match task {
        StoreTask::Begin { id, log_index } => {
            time_of(&id).ok_or("the id of the backup is invalid")?;
            let backup = id.clone();
            if blocking(move || has_state(&node, &backup)).await? {
                return Ok(TaskResult::SharedStore);
            }
            begin(cluster, runtime, &id, log_index).await.map(|_| TaskResult::Done)
        }
        StoreTask::Summarise { id } => summarise(cluster, &id).await.map(TaskResult::Summary),
        StoreTask::Finish { id, elsewhere } => {
            finish(cluster, &id, elsewhere).await.map(|()| TaskResult::Done)
        }
        StoreTask::Verify { id } => {
            verify_and_note(cluster, &id, true, Vec::new()).await.map(TaskResult::Checks)
        }
        StoreTask::Erase => {
            let failure = erase_keys(cluster, false).await?;
            Ok(failure.map_or(TaskResult::Done, TaskResult::Unerased))
        }
    }
}

/// Returns whether a member of another region has begun a backup in this node's store.
fn has_state(cluster: &Records, id: &str) -> Step<bool> {
    let places = cluster.backups.places()?;
    if !places.data.list(&format!("backups/{id}/state"))?.is_empty() {
        return Ok(true);
    }

    // Each store rotates by itself, and would delete the keys of the other one's backups.
    if !places.keys.list(&format!("keys/{id}/"))?.is_empty() {
        return Err("a region with its own archive.url needs its own backup.keys.url".into());
    }
    Ok(false)
}
