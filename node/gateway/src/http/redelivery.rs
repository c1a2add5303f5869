//! A batch with `redelivered=true`: repeats get their first decisions, and only the rest is decided.

use std::time::Instant;

use verdict_actors::retries::Retry;
use verdict_actors::{DecideOptions, DecisionResponse, RuntimeError};
use verdict_decisions::{DecideRequest, RequestRejected};
use verdict_records::redelivery::Redelivered;

use super::{Services, records};

type Item = Result<DecideRequest, RequestRejected>;

/// Returns a result for each item, in order.
pub(super) async fn decide_batch(
    services: &Services,
    flow: &str,
    items: Vec<Item>,
    mut options: DecideOptions,
) -> Result<Vec<Result<DecisionResponse, RuntimeError>>, RuntimeError> {
    let runtime = &services.runtime;
    // An empty batch is refused in another region, from where no id may leave.
    runtime.decide_batch(flow, Vec::new(), options).await?;

    let Redelivered { mut responses, is_incomplete } =
        find(services, flow, &items, options).await?;
    options.timing.is_out_of_order |= is_incomplete;

    let count = items.len();
    let mut new_items = Vec::new();
    for (position, item) in items.into_iter().enumerate() {
        if !responses.contains_key(&position) {
            new_items.push(item);
        }
    }

    let mut decided = runtime.decide_batch(flow, new_items, options).await?.into_iter();
    let result_at =
        |position: usize| responses.remove(&position).map(Ok).or_else(|| decided.next());
    Ok((0..count).filter_map(result_at).collect())
}

async fn find(
    services: &Services,
    flow: &str,
    items: &[Item],
    options: DecideOptions,
) -> Result<Redelivered, RuntimeError> {
    let mut requests = Vec::new();
    for (position, item) in items.iter().enumerate() {
        let Ok(request) = item else { continue };
        let Some(request_id) = request.request_id.clone() else { continue };
        let body_sha256 = request.body_sha256();
        requests.push((position, Retry { flow: flow.to_owned(), request_id, body_sha256 }));
    }

    let runtime = &services.runtime;
    let Some(cluster) = records(services) else {
        let responses = runtime.find_redelivered(requests).await?.into_iter().collect();
        return Ok(Redelivered { responses, is_incomplete: false });
    };

    // The decisions need the other half of the time.
    let timeout = options.timing.deadline.saturating_duration_since(Instant::now()) / 2;
    let state = runtime.serving();
    let regions = state.regions_of_flow(flow).unwrap_or_default();
    Ok(cluster.find_redelivered(runtime, regions, &requests, timeout).await)
}
