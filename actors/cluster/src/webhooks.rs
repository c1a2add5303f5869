//! Duty of the leader: to deliver notifications. Each target has its own loop, so it gets them in
//! order, and a dead target delays no other.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use tokio::time::sleep;
use verdict_alerts::{AlertState, Cursor, DeliveryError, Webhook};
use verdict_outbound::RetryPauses;

use crate::Cluster;
use crate::duty::{Agent, DutyResult, Leader, LeaderDuty, Next, report_failed_step, watch_step};

/// The most deliveries between two writes of the cursor. A new leader may repeat as many.
const BATCH_MAX: usize = 16;

/// Delivers notifications for as long as the term lasts.
pub(crate) struct DeliverAlerts;

impl LeaderDuty for DeliverAlerts {
    type Feature = Cluster;
    const NAME: &'static str = "webhooks";
    const PERIOD: Duration = Duration::from_millis(250);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let cluster = &leader.cluster;
        let targets = cluster.alerts().webhooks.iter().map(|webhook| deliver(cluster, webhook));
        join(join_all(targets), follow_silences(cluster)).await;
        Ok(Next::Period)
    }
}

/// Queues the alerts whose silence has ended.
async fn follow_silences(cluster: &Cluster) {
    loop {
        let update = cluster.alerts().update(cluster.log(), cluster.term, |_| {});
        if let Err(error) = watch_step(update).await {
            report_failed_step("writing the state of alerts", &error);
        }
        sleep(Duration::from_secs(1)).await;
    }
}

async fn deliver(cluster: &Cluster, webhook: &Arc<Webhook>) {
    let (alerts, log, target) = (cluster.alerts(), cluster.log(), webhook.name());
    let mut pauses = RetryPauses::new(alerts.retry);
    // It outlives a failed write, so a leader without a majority repeats no notification.
    let mut progress = Cursor::default();
    loop {
        let state = alerts.state(log);
        if state.pending(target).next().is_none() {
            sleep(DeliverAlerts::PERIOD).await;
            continue;
        }
        let sent = watch_step(send_batch(cluster, webhook, &state, &mut progress)).await;
        match alerts.update(log, cluster.term, |state| state.advance(target, &progress)).await {
            Ok(()) => progress.dropped = 0,
            Err(_) => sleep(DeliverAlerts::PERIOD).await,
        }
        match sent {
            Ok(()) => pauses.reset(),
            Err(error) => sleep(pauses.next_pause(error.retry_after)).await,
        }
    }
}

/// Sends waiting notifications until one needs a retry.
pub(crate) async fn send_batch(
    cluster: &Cluster,
    webhook: &Arc<Webhook>,
    state: &AlertState,
    progress: &mut Cursor,
) -> Result<(), DeliveryError> {
    let done = progress.sequence;
    let waiting = state.pending(webhook.name()).filter(|waiting| waiting.sequence > done);
    let batch: Vec<_> = waiting.take(BATCH_MAX).cloned().collect();
    for notification in batch {
        let sequence = notification.sequence;
        if webhook.accepts(&notification) {
            let sent = cluster.alerts().send(webhook, notification, cluster.log()).await;
            progress.error = sent.as_ref().err().map(ToString::to_string);
            if let Err(error) = sent {
                tracing::warn!(webhook = webhook.name(), sequence, %error, "a delivery failed");
                if !error.is_rejection {
                    return Err(error);
                }
                progress.dropped += 1;
            }
        }
        progress.sequence = sequence;
    }
    Ok(())
}
