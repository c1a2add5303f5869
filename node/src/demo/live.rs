//! The living demo: an imported past of generated payments, and then a few each second.

mod catalogue;
mod directory;
mod jobs;
mod merchants;
mod orders;
mod past;
mod shop;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use verdict_actors::Handle;
use verdict_cli::{Failure, data};
use verdict_config::time::DAY_MS;
use verdict_supervision::clock::now;
use verdict_supervision::supervisor::ChildSpec;

use super::generate::{Scenario, Traffic};
use shop::{FLOW, Shop};

/// Estimates learn the delay of chargebacks from payments that are older than the label's 90 days.
const HISTORY_MS: i64 = 105 * DAY_MS;
const LIVE_INTERVAL: Duration = Duration::from_millis(500);
/// Live payments are so frequent that more regular customers would all exceed the velocity limits.
const LIVE_REGULAR_SHARE: f64 = 0.05;
/// The chance that a merchant applies beside a payment.
const MERCHANT_CHANCE: f64 = 0.03;
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The file that marks a state as generated. It has the start of the past, until that is complete.
const MARK: &str = "generated";
const COMPLETE: &str = "complete";

/// The generator of a development node.
#[derive(Debug, Clone)]
pub struct LiveDemo {
    dir: PathBuf,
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
        Ok(Self { dir: dir.to_owned(), catalogue: catalogue.to_owned(), percent: Arc::default() })
    }

    /// Returns the child of the supervision tree that sends the requests.
    pub(crate) fn child(self, runtime: Handle) -> ChildSpec {
        ChildSpec::background("live_demo", move || self.clone().run(runtime.clone()))
    }

    async fn run(self, runtime: Handle) {
        let traffic = Traffic::new(Scenario::demo(), now().0.cast_unsigned());
        let mut shop = Shop::new(runtime.clone(), traffic);

        while let Err(error) = self.fill(&mut shop).await {
            tracing::warn!(?error, "the demo's past cannot be imported yet");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        self.percent.store(100, Ordering::Relaxed);

        tokio::join!(
            Self::send_traffic(shop),
            orders::run(runtime.clone(), &self.dir, &self.catalogue),
            directory::run(runtime, &self.dir, &self.catalogue),
        );
    }

    async fn send_traffic(mut shop: Shop) {
        let mut ticks = tokio::time::interval(LIVE_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;

            let payment = shop.traffic.payment(now().0, LIVE_REGULAR_SHARE);
            shop.pay(FLOW, payment).await;

            let message = shop.traffic.message();
            shop.decide("message", message).await;

            if shop.traffic.draw() < MERCHANT_CHANCE {
                shop.onboard().await;
            }
            shop.report().await;
        }
    }

    async fn fill(&self, shop: &mut Shop) -> Result<(), Failure> {
        let path = self.dir.join(MARK);
        let mark = std::fs::read_to_string(&path).unwrap_or_default();
        if mark == COMPLETE {
            return Ok(());
        }

        let start_ms = mark.parse().unwrap_or(now().0 - HISTORY_MS);
        data::write_bytes(&path, start_ms.to_string().as_bytes())?;

        let imported = past::import(shop, start_ms, &self.percent).await;
        imported.map_err(|error| Failure::new(error.to_string()))?;

        catalogue::start_trials(&self.catalogue)?;
        data::write_bytes(&path, COMPLETE.as_bytes())
    }
}
