//! The start of the demo's learning jobs, which the schedule would start only after days.

use std::time::Duration;

use anyhow::Result;
use verdict_actors::{Handle, Proposal};
use verdict_consensus::Author;
use verdict_consensus::experiments::Intent;
use verdict_consensus::learning::{LearningChange, Verb, read_definitions};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
const AUTHOR: &str = "demo";

/// Waits until the node has read a model's learning object from the folder, and starts a job.
pub(super) async fn start_job(runtime: &Handle, model: &str, why: &str) -> Result<()> {
    while !has_learning_object(runtime, model) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    let start = LearningChange {
        request_id: format!("{AUTHOR}-{model}"),
        why: why.to_owned(),
        by: AUTHOR.to_owned(),
        verb: Verb::Start(model.to_owned()),
    };
    let (change_set, _) = runtime.changes().plan(Intent::Learning(Box::new(start))).await?;
    runtime.changes().propose(Proposal { change_set, author: Author::named(AUTHOR) }).await?;
    Ok(())
}

fn has_learning_object(runtime: &Handle, model: &str) -> bool {
    read_definitions(&runtime.log().catalogue()).any(|definition| definition.learning == model)
}
