//! The living demo: two months of generated payments and chargebacks, and then a few each second.
//!
//! Every request takes the path of a real one. Only the time of its arrival is given, which no route
//! can do.

mod catalogue;
mod merchants;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use serde_json::{Map, Value as Json, json};
use verdict_actors::{DecideOptions, DecisionResponse, Handle, NewOutcomeInput};
use verdict_cli::{Failure, data};
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_config::time::DAY_MS;
use verdict_decisions::DecideRequest;
use verdict_records::outcomes::record_here;
use verdict_supervision::clock::now;
use verdict_supervision::supervisor::ChildSpec;

use super::generate::{GeneratedPayment, Scenario, Traffic};

const HISTORY_MS: i64 = 60 * DAY_MS;
const LIVE_INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(10);
/// The file that marks a state as generated. It has the time that the history has reached.
const MARK: &str = "generated";
const COMPLETE: &str = "complete";

/// The generator of a development node.
#[derive(Debug, Clone)]
pub struct LiveDemo {
    mark: PathBuf,
    catalogue: PathBuf,
    /// The progress of the history.
    pub percent: Arc<AtomicU8>,
}

/// Returns whether the node in a folder has generated data.
#[must_use]
pub fn is_generated(dir: &Path) -> bool {
    dir.join(MARK).exists()
}

impl LiveDemo {
    /// Prepares the demo's catalogue for generated data.
    ///
    /// # Errors
    /// The folder lacks the demo's flow, or cannot be written.
    pub fn prepare(dir: &Path, catalogue: &Path) -> Result<Self, Failure> {
        let mark = dir.join(MARK);
        catalogue::prepare(catalogue)?;
        if !mark.exists() {
            data::write_bytes(&mark, b"")?;
        }
        Ok(Self { mark, catalogue: catalogue.to_owned(), percent: Arc::default() })
    }

    /// Returns the child of the supervision tree that sends the requests.
    pub(crate) fn child(self, runtime: Handle) -> ChildSpec {
        ChildSpec::background("live_demo", move || self.clone().run(runtime.clone()))
    }

    async fn run(self, runtime: Handle) {
        let traffic = Traffic::new(Scenario::demo(), now().0.cast_unsigned());
        let mut shop = Shop { runtime, traffic, waiting: Vec::new() };
        let reached = std::fs::read_to_string(&self.mark).unwrap_or_default();
        if reached != COMPLETE {
            let start = reached.parse().unwrap_or(0).max(now().0 - HISTORY_MS);
            if let Err(error) = self.fill(&mut shop, start).await {
                tracing::warn!(?error, "the demo's folder cannot be written: check the disk");
            }
        }
        self.percent.store(100, Ordering::Relaxed);
        let mut ticks = tokio::time::interval(LIVE_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let (at, message) = (now().0, shop.traffic.message());
            let delay_ms = 10_000.0 + 35_000.0 * shop.traffic.draw();
            shop.pay(at, 0.05, at + delay_ms as i64).await;
            shop.decide("message", message, at).await;
            if shop.traffic.draw() < 0.03 {
                shop.onboard(at).await;
            }
            shop.report(at).await;
        }
    }

    async fn fill(&self, shop: &mut Shop, mut at: i64) -> Result<(), Failure> {
        while at < now().0 {
            let day_end = at + DAY_MS;
            while at < day_end.min(now().0) {
                let delay_ms = (1.0 + 12.0 * shop.traffic.draw()) * DAY_MS as f64;
                shop.pay(at, 0.9, (at + delay_ms as i64).min(now().0)).await;
                at = shop.traffic.next_time(at);
            }
            shop.onboard(now().0).await;
            shop.report(now().0).await;
            data::write_bytes(&self.mark, at.to_string().as_bytes())?;
            let percent = 99 - (now().0 - at).clamp(0, HISTORY_MS) * 99 / HISTORY_MS;
            self.percent.store(percent as u8, Ordering::Relaxed);
        }
        catalogue::start_trials(&self.catalogue)?;
        data::write_bytes(&self.mark, COMPLETE.as_bytes())
    }
}

/// The application that asks for decisions, and later reports the frauds.
struct Shop {
    runtime: Handle,
    traffic: Traffic,
    /// Outcomes of the last minute or of one past day, until their time comes.
    waiting: Vec<NewOutcomeInput>,
}

impl Shop {
    async fn onboard(&mut self, at: i64) {
        let input = merchants::application(at, || self.traffic.draw());
        self.decide("merchant_onboarding", input, at).await;
    }

    async fn decide(
        &self,
        flow: &str,
        input: Map<String, Json>,
        at: i64,
    ) -> Option<DecisionResponse> {
        let request_id = Some(format!("{flow}-{at}"));
        let request = DecideRequest { input, request_id, ..DecideRequest::default() };
        let mut options = DecideOptions::within(TIMEOUT);
        options.timing.received_at = TimestampMs(at);
        // The history must not keep a thread from real requests.
        tokio::task::yield_now().await;
        let decided = self.runtime.decide(flow, request, options).await;
        decided.inspect_err(|error| tracing::debug!(%error, "a generated request failed")).ok()
    }

    async fn pay(&mut self, at: i64, regulars: f64, reported_at: i64) {
        let GeneratedPayment { input, fraud, .. } = self.traffic.payment(at, regulars);
        let amount = input.get("amount").and_then(|it| it.as_str()?.parse::<f64>().ok());
        let Some(decided) = self.decide("payment", input, at).await.filter(|_| fraud.is_some())
        else {
            return;
        };
        let is_stopped = matches!(decided.outcome, Outcome::Decline | Outcome::Block);
        self.waiting.push(NewOutcomeInput {
            id: format!("dispute-{at}"),
            decision_id: Some(decided.decision_id.to_string()),
            unit: None,
            metric: if is_stopped { "fraud_report" } else { "chargeback" }.to_owned(),
            value: json!(amount),
            at: Some(TimestampMs(reported_at)),
            source: Some("generated".to_owned()),
            key: None,
            is_forwarded: false,
        });
    }

    async fn report(&mut self, until: i64) {
        let due = self.waiting.extract_if(.., |outcome| outcome.at <= Some(TimestampMs(until)));
        let due: Vec<_> = due.collect();
        if !due.is_empty()
            && let Err(error) = record_here(&self.runtime, None, due).await
        {
            tracing::warn!(%error, "generated outcomes were refused: check the demo's label");
        }
    }
}
