//! A second, small shop whose model takes one whole turn of the learning loop.
//!
//! Its first model is older than a new fraud. A real job learns that fraud from the imported past, and
//! a real rollout promotes the challenger on live orders. The flow `payment` stays free for the user.

mod training;

use std::path::Path;

use anyhow::{Result, anyhow};
use verdict_actors::{Elsewhere, Handle, HistoryImport, PastRequest, RowResult};
use verdict_config::time::DAY_MS;
use verdict_supervision::clock::now;

use super::jobs::{POLL_INTERVAL, start_job};
use super::past::BATCH_ROWS;
use super::shop::Shop;
use super::{LIVE_INTERVAL, LIVE_REGULAR_SHARE, catalogue};
use crate::demo::generate::{GeneratedPayment, SEED, Scenario, Traffic};

const FLOW: &str = "web_order";
const MODEL: &str = "order-risk";
/// The file that marks the first job as started.
pub(super) const MARK: &str = "generated-orders";

/// The length of the first model's history, and of the imported past that follows it.
const PERIOD_MS: i64 = 120 * DAY_MS;
const ATTACK_AGE_MS: i64 = 90 * DAY_MS;

const FIELDS: [&str; 7] =
    ["card_id", "amount", "channel", "mcc", "device_age_days", "failed_attempts", "distance_km"];

const FLOW_TEXT: &str = "\
flow: web_order
description: Orders of a second shop. Its model retrains itself.
unit: card_id
label: fraud
record: { amount: amount, keep_days: 210 }

fields:
  card_id: { type: symbol }
  amount: { type: decimal }
  channel: { type: symbol }
  mcc: { type: symbol }
  device_age_days: { type: int }
  failed_attempts: { type: int }
  distance_km: { type: float }
";

const LEARNING_TEXT: &str = "\
learning: order-risk
flow: web_order
method: full
schedule: auto
thresholds: { move: true, review_share: 0.01 }
# These steps take a minute, and judge no labels. Without `rollout`, the steps take hours, and the watch
# after the promotion judges the chargebacks.
rollout:
  guardrails:
    - { measure: error_rate, tolerance: 0.01 }
    - { measure: review_rate, tolerance: 0.05 }
    - { measure: decline_rate, tolerance: 0.05 }
  without_guardrails: [latency, brier, missed_rate, lost_declines]
  steps:
    - { share: 100, shadow: true, samples_min: 30, duration_min: 15s }
    - { share: 50, samples_min: 30, duration_min: 30s }
";

/// Starts the turn unless an earlier run has, and then sends orders.
pub(super) async fn run(runtime: Handle, dir: &Path, catalogue: &Path) {
    // The fixed seed gives every user the same past.
    let scenario = || Scenario::orders(now().0 - ATTACK_AGE_MS);
    let mut shop = Shop::new(runtime, Traffic::new(scenario(), SEED));

    if !dir.join(MARK).exists()
        && let Err(error) = start_turn(&mut shop, dir, catalogue).await
    {
        tracing::warn!(%error, "the demo's model does not learn: the next start tries again");
        return;
    }

    shop.traffic = Traffic::new(scenario(), now().0.cast_unsigned());
    loop {
        tokio::time::sleep(LIVE_INTERVAL).await;

        let order = draw_order(&mut shop.traffic, now().0);
        shop.pay(FLOW, order).await;
        shop.report().await;
    }
}

async fn start_turn(shop: &mut Shop, dir: &Path, folder: &Path) -> Result<()> {
    let add = |file: String, text: &str| {
        catalogue::add(folder, &file, text).map_err(|failure| anyhow!("{failure:?}"))
    };
    let history = draw_period(&mut shop.traffic, now().0 - 2 * PERIOD_MS);
    let past = draw_period(&mut shop.traffic, now().0 - PERIOD_MS);

    if !is_model_served(&shop.runtime) {
        add(format!("flows/{FLOW}.yaml"), FLOW_TEXT)?;
        training::train(&history, &dir.join("orders"), folder).await?;
    }
    while !is_model_served(&shop.runtime) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    for orders in past.chunks(BATCH_ROWS) {
        import(shop, orders).await?;
    }

    add(format!("learning/{MODEL}.yaml"), LEARNING_TEXT)?;
    start_job(&shop.runtime, MODEL, "the imported past has a new kind of fraud").await?;
    Ok(std::fs::write(dir.join(MARK), "")?)
}

fn is_model_served(runtime: &Handle) -> bool {
    let state = runtime.serving();
    state.flows.get(FLOW).is_some_and(|served| !served.flow.definition().models.is_empty())
}

/// Returns orders at equal distances, so that the time of day changes no random number.
fn draw_period(traffic: &mut Traffic, start_ms: i64) -> Vec<GeneratedPayment> {
    let gap_ms = DAY_MS as usize / Scenario::ORDERS_A_DAY;
    let times = (start_ms..start_ms + PERIOD_MS).step_by(gap_ms);
    times.map(|at_ms| draw_order(traffic, at_ms)).collect()
}

fn draw_order(traffic: &mut Traffic, at_ms: i64) -> GeneratedPayment {
    let mut order = traffic.payment(at_ms, LIVE_REGULAR_SHARE);
    order.input.retain(|name, _| FIELDS.contains(&name.as_str()));
    order
}

async fn import(shop: &mut Shop, orders: &[GeneratedPayment]) -> Result<()> {
    // An import that was interrupted has other times, so the id comes from the order itself.
    let to_row = |order: &GeneratedPayment| {
        let text =
            |name| order.input.get(name).and_then(|value| value.as_str()).unwrap_or_default();
        PastRequest {
            request_id: format!("{}-{}", text("card_id"), text("amount")),
            at: order.at,
            input: order.input.clone(),
            ..PastRequest::default()
        }
    };

    let rows = orders.iter().map(to_row).collect();
    let import = HistoryImport { flow: FLOW.to_owned(), rows, ..Default::default() };
    let results = shop.runtime.windows().import_history(import, Elsewhere::default()).await?;

    for (order, result) in orders.iter().zip(results) {
        if let RowResult::Imported { id, outcome, .. } = result {
            shop.follow(order, &id.to_string(), outcome);
        }
    }
    shop.report().await;

    Ok(())
}
