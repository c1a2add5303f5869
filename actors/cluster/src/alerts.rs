//! Alerts of the cluster. Their state is a checkpoint, so it survives a change of the leader, makes
//! no revision, and is not subject to a freeze.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use verdict_alerts::{
    Alert, AlertSeverity, AlertState, AlertStatus, DeliveryError, Notification, Pager, Sender,
    Webhook,
};
use verdict_config::definition::SilenceDefinition;
use verdict_config::settings::AlertsSettings;
use verdict_config::{Fault, ObjectKind, TimestampMs};
use verdict_consensus::{Catalogue, Log, ProposeError, RaftLog};
use verdict_supervision::clock;
use verdict_supervision::spawn;

use crate::error::ClusterError;

const CHECKPOINT: &str = "alerts";

/// This node's webhooks, and its access to the state of alerts.
pub struct Alerts {
    pub(crate) webhooks: Vec<Arc<Webhook>>,
    /// The targets that get events in place of alerts.
    pub of_events: Vec<Arc<Webhook>>,
    /// The time from which this node has had these targets.
    pub started_at: TimestampMs,
    /// Pause before the first retry.
    pub retry: Duration,
    /// Silence of a voter from which an alert fires.
    pub voter_down: Duration,
    pub(crate) pager: Mutex<Pager>,
    /// The checkpoint that was parsed last.
    parsed: Mutex<(Arc<[u8]>, Arc<AlertState>)>,
    /// Held during a write, so that the leader's duties do not conflict with each other.
    writing: tokio::sync::Mutex<()>,
    /// Held during a test, which bounds the threads that tests take.
    testing: tokio::sync::Mutex<()>,
}

impl Alerts {
    /// Reads the secrets of the targets. It blocks.
    pub(crate) fn open(settings: &AlertsSettings) -> Result<Self, Fault> {
        let targets = Webhook::open_all(settings)?.into_iter().map(Arc::new);
        let (webhooks, of_events) = targets.partition(|it| it.gets_alerts());
        let voter_down = Duration::from_millis(settings.voter_down_ms);
        Ok(Self {
            webhooks,
            of_events,
            started_at: clock::now(),
            retry: Duration::from_millis(settings.retry_ms),
            voter_down,
            pager: Mutex::new(Pager::new(voter_down)),
            parsed: Mutex::default(),
            writing: tokio::sync::Mutex::default(),
            testing: tokio::sync::Mutex::default(),
        })
    }

    /// Returns the state that this node has applied.
    pub fn state(&self, log: &RaftLog) -> Arc<AlertState> {
        self.parse(log.checkpoints().get(CHECKPOINT))
    }

    /// An unreadable state counts as empty: duties report their alerts again.
    fn parse(&self, stored: Option<&Arc<[u8]>>) -> Arc<AlertState> {
        let Some(stored) = stored else { return Arc::default() };
        let mut parsed = self.parsed.lock();
        if !Arc::ptr_eq(&parsed.0, stored) {
            let state = serde_json::from_slice(stored).unwrap_or_else(|error| {
                tracing::error!(%error, "the state of alerts is unreadable and starts anew");
                AlertState::default()
            });
            *parsed = (Arc::clone(stored), Arc::new(state));
        }
        Arc::clone(&parsed.1)
    }

    /// Changes the state as the leader of a term, and queues the notifications that are due.
    pub(crate) async fn update(
        &self,
        log: &RaftLog,
        term: Option<u64>,
        change: impl FnOnce(&mut AlertState),
    ) -> Result<(), ClusterError> {
        let term = term.ok_or(ProposeError::NoLeader)?;
        let _writing = self.writing.lock().await;
        let stored = log.checkpoints().get(CHECKPOINT).cloned();
        let before = self.parse(stored.as_ref());
        let mut state = AlertState::clone(&before);
        state.register(&self.webhooks.iter().map(|webhook| webhook.name()).collect::<Vec<_>>());
        if !self.webhooks.is_empty() {
            state.origin.get_or_insert_with(|| log.cluster_id().to_owned());
        }
        change(&mut state);
        let now = clock::now();
        let is_silenced = silence_filter(&log.catalogue(), now);
        self.pager.lock().label(&mut state, &is_silenced, Instant::now(), now);
        state.notify(is_silenced, now);
        if state != *before {
            let value = serde_json::to_vec(&state).unwrap_or_default();
            log.write_checkpoint(term, CHECKPOINT.to_owned(), stored.as_deref(), Some(value))
                .await?;
            log_difference(&before, &state);
        }
        Ok(())
    }

    /// Sends a test alert and its end to each target of this node, past queue and silences.
    /// Returns the result by the name of the target.
    pub async fn test(
        &self,
        log: &RaftLog,
        author: &str,
    ) -> Vec<(String, Result<(), DeliveryError>)> {
        let _testing = self.testing.lock().await;
        tracing::info!(author, "the targets of alerts are tested");
        let subject = format!("member/node-{}", log.node_id());
        let alert =
            &Alert::new("test", subject, AlertSeverity::Info, format!("a test by {author}"));
        let at = clock::now();
        let build = |status| Notification {
            sequence: 0,
            status,
            alert: alert.clone(),
            since: at,
            at,
            page: false,
        };
        let tests = self.webhooks.iter().chain(&self.of_events).map(|webhook| async move {
            let both = async {
                self.send(webhook, build(AlertStatus::Firing), log).await?;
                self.send(webhook, build(AlertStatus::Resolved), log).await
            };
            (webhook.name().to_owned(), both.await)
        });
        futures::future::join_all(tests).await
    }

    /// Makes one attempt on a blocking thread, and counts it.
    pub async fn send(
        &self,
        webhook: &Arc<Webhook>,
        notification: Notification,
        log: &RaftLog,
    ) -> Result<(), DeliveryError> {
        let (target, cluster_id) = (webhook.name().to_owned(), log.cluster_id().to_owned());
        let webhook = Arc::clone(webhook);
        let state = self.state(log);
        let work = move || {
            let origin = state.origin.as_deref().unwrap_or(&cluster_id);
            webhook.send(&notification, Sender { cluster_id: &cluster_id, origin }, clock::now())
        };
        let sent = spawn::blocking("webhook", work).await.ok();
        let sent = sent.unwrap_or_else(|| {
            let detail = "the delivery panicked: report the log of the node".to_owned();
            Err(DeliveryError { detail, is_rejection: false, retry_after: None })
        });
        count_delivery(target, &sent);
        sent
    }
}

/// Counts an attempt to deliver to a target.
pub fn count_delivery(target: String, sent: &Result<(), DeliveryError>) {
    let result = match sent {
        Ok(()) => "delivered",
        Err(error) if error.is_rejection => "rejected",
        Err(_) => "failed",
    };
    metrics::counter!("verdict_alert_deliveries_total", "target" => target, "result" => result)
        .increment(1);
}

/// Returns whether a silence covers an alert. Nobody can hide their own emergency.
#[must_use]
pub fn is_held_back(
    silence: &SilenceDefinition,
    alert: &str,
    subject: &str,
    now: TimestampMs,
) -> bool {
    alert != "approval_overridden" && silence.covers(alert, subject, now)
}

/// Returns the silences with their names, also those that have ended.
#[must_use]
pub fn silences(catalogue: &Catalogue) -> Vec<(String, SilenceDefinition)> {
    let objects = catalogue.of_kind(ObjectKind::Silence);
    objects.filter_map(|object| Some((object.id.name.to_string(), object.parse().ok()?))).collect()
}

/// Returns the test whether any silence covers an alert.
pub(crate) fn silence_filter(
    catalogue: &Catalogue,
    now: TimestampMs,
) -> impl Fn(&Alert) -> bool + use<> {
    let silences = silences(catalogue);
    move |alert: &Alert| {
        silences.iter().any(|(_, silence)| is_held_back(silence, &alert.name, &alert.subject, now))
    }
}

/// Logs alerts that begin or end, also silenced ones.
fn log_difference(before: &AlertState, after: &AlertState) {
    for alert in after.firing.iter().map(|known| &known.alert) {
        if !before.firing.iter().any(|known| known.alert == *alert) {
            let Alert { name, subject, severity, summary, .. } = alert;
            let runbook = alert.runbook();
            tracing::warn!(alert = name, subject, ?severity, summary, runbook, "an alert fires");
        }
    }
    for alert in after.firing.iter().filter(|known| known.page).map(|known| &known.alert) {
        if !before.firing.iter().any(|known| known.page && known.alert.is_same(alert)) {
            tracing::warn!(alert = alert.name, subject = alert.subject, "an alert pages");
        }
    }
    for alert in before.firing.iter().map(|known| &known.alert) {
        if !after.firing.iter().any(|known| known.alert.is_same(alert)) {
            tracing::info!(alert = alert.name, subject = alert.subject, "an alert is resolved");
        }
    }
}
