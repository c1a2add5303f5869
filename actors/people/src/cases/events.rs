//! The events that targets choose, and their delivery.
//!
//! ```text
//!  book, journals, catalogue ──read from a feed's position──> batch ──send──> target
//!                                        ▲────────────── commit ───────────────┘
//! ```
//!
//! No event is stored: a feed derives them from its position. Each feed has its own loop, so a dead
//! target delays no other, and many declines delay no resolution.

pub(super) mod cases;
mod declines;
mod drafts;
pub(crate) mod facts;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::{Value as Json, json};
use tokio::time::{sleep, timeout};
use verdict_actors::Handle;
use verdict_alerts::{Alert, AlertSeverity, Webhook};
use verdict_api::WebhookBody;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::watch_step;
use verdict_config::TimestampMs;
use verdict_config::settings::WebhookEvent;
use verdict_config::time::DAY_MS;
use verdict_consensus::Log;
use verdict_outbound::RetryPauses;
use verdict_supervision::clock;

use super::compute;
use crate::People;
use crate::case_book::Book;
use crate::case_book::feeds::{Position, feed_name};

/// The shortest and the longest time between two readings of a feed that has no events left.
const PERIOD: Duration = Duration::from_millis(500);
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The time after which cursors of journals are committed without an event.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// The lag from which an alert fires, in multiples of `alerts.retry_ms`.
const LAG_FACTOR: u32 = 60;

/// The failure of an attempt, with the pause that the receiver asked for.
pub(super) struct Failed(pub String, pub Option<Duration>);

impl From<ClusterError> for Failed {
    fn from(error: ClusterError) -> Self {
        Self(format!("{} {error}", error.code), None)
    }
}

/// One webhook. Its id is the same in every attempt and under every leader.
pub(super) struct Event {
    id: String,
    body: Json,
}

impl Event {
    fn new(id: String, kind: WebhookEvent, timestamp: TimestampMs, data: impl Serialize) -> Self {
        let body = WebhookBody { kind: kind.as_str().to_owned(), timestamp, data };
        Self { id, body: json!(body) }
    }

    /// Makes one attempt, and counts it.
    pub async fn send(self, webhook: &Arc<Webhook>) -> Result<(), Failed> {
        let target = Arc::clone(webhook);
        let sent = compute(move || target.send_event(&self.id, self.body, clock::now())).await?;
        verdict_cluster::alerts::count_delivery(webhook.name().to_owned(), &sent);
        sent.map_err(|error| Failed(format!("{}: {error}", webhook.name()), error.retry_after))
    }
}

/// A target, with the way to what it gets.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub cluster: &'a People,
    pub runtime: &'a Handle,
    pub webhook: &'a Arc<Webhook>,
}

/// The next events of a feed.
struct Batch {
    events: Vec<Event>,
    /// The position once they are sent.
    next: Position,
    left: Left,
    /// Whether events have been dropped before their delivery.
    has_gap: bool,
}

/// What a batch has left.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Left {
    Nothing,
    /// Events that can be read at once.
    More,
    /// The declines of a member that does not respond.
    Silent(u64),
}

/// The loop of one feed in one term.
struct Feeding<'a> {
    target: Target<'a>,
    name: String,
    /// The ids of the present batch that the target has. A failure thus repeats none of them.
    sent: BTreeSet<String>,
    /// A position after the committed one, with no event in between.
    ahead: Option<Position>,
    saved_at: Instant,
    /// The text of the feed's alert, as it is committed.
    trouble: Option<String>,
}

/// Delivers the events of one type for as long as the term lasts.
pub(super) async fn deliver(target: Target<'_>, kind: WebhookEvent) {
    let Target { cluster, runtime, webhook } = target;
    let mut feeding = Feeding {
        target,
        name: feed_name(webhook.name(), kind),
        sent: BTreeSet::new(),
        ahead: None,
        saved_at: Instant::now(),
        trouble: None,
    };
    let follower = format!("webhook/{}", feeding.name);
    let mut changes = match kind {
        WebhookEvent::DraftWaiting => runtime.watch_revision(),
        _ => cluster.log().watch_applied(),
    };
    let mut pauses = RetryPauses::new(cluster.alerts().retry);
    let mut behind_since: Option<Instant> = None;
    loop {
        changes.mark_unchanged();
        cluster.records.note_behind(&follower);
        let since = *behind_since.get_or_insert_with(Instant::now);
        let result = watch_step(feeding.send_batch()).await;
        if result.is_ok() {
            pauses.reset();
        }
        let (cause, pause) = match result {
            Ok(Left::Nothing) => (None, PERIOD),
            Ok(Left::More) => (Some("the target is too slow for them".to_owned()), Duration::ZERO),
            Ok(Left::Silent(node)) => (Some(format!("node {node} does not respond")), PERIOD),
            Err(Failed(error, asked)) => {
                tracing::warn!(feed = feeding.name, error, "events wait for another attempt");
                (Some(error), pauses.next_pause(asked))
            }
        };
        let is_current = cause.is_none();
        if is_current {
            behind_since = None;
            cluster.records.note_current(&follower);
        }
        if is_current || since.elapsed() + pause > cluster.alerts().retry * LAG_FACTOR {
            feeding.note_trouble(cause).await;
        }
        sleep(pause).await;
        // A decision changes nothing in the log.
        if is_current && kind != WebhookEvent::DecisionDeclined {
            let _ = timeout(IDLE_MAX, changes.changed()).await;
        }
    }
}

impl Feeding<'_> {
    /// Sends the next events, and commits the position after them.
    async fn send_batch(&mut self) -> Result<Left, Failed> {
        let Target { cluster, webhook, .. } = self.target;
        let book = cluster.book().await?;
        let Some(feed) = book.feed(&self.name) else {
            return Err(Failed("this node has not applied the feed yet".to_owned(), None));
        };
        self.trouble = feed.trouble;
        let batch = match self.ahead.clone().unwrap_or_else(|| feed.position.clone()) {
            Position::Opened(done) => cases::read_opened(self.target, &book, done).await?,
            Position::Resolved(done) => cases::read_resolved(self.target, &book, done).await?,
            Position::Declined { since_ms, cursors } => {
                declines::read(self.target, since_ms, cursors).await
            }
            Position::Drafts(known) => {
                let catalogue = cluster.log().catalogue();
                compute(move || drafts::read(&catalogue, known, clock::now())).await?
            }
        };
        let Batch { events, next, left, has_gap } = batch;
        let is_quiet = events.is_empty() && !has_gap && matches!(next, Position::Declined { .. });
        if is_quiet && self.saved_at.elapsed() < SAVE_INTERVAL {
            self.ahead = Some(next);
            return Ok(left);
        }
        self.sent.retain(|id| events.iter().any(|event| event.id == *id));
        for event in events {
            if !self.sent.contains(&event.id) {
                let id = event.id.clone();
                event.send(webhook).await?;
                self.sent.insert(id);
            }
        }
        if has_gap || next != feed.position {
            let name = &self.name;
            let committing = cluster.change_book(|book| {
                book.update_feed(name, |feed| {
                    feed.position = next;
                    feed.lost_at = has_gap.then(clock::now).or(feed.lost_at);
                });
                Ok(())
            });
            committing.await?;
        }
        (self.ahead, self.saved_at) = (None, Instant::now());
        Ok(left)
    }

    /// Commits the beginning or the end of the feed's alert. The first cause stays its text.
    async fn note_trouble(&self, cause: Option<String>) {
        if cause.is_some() == self.trouble.is_some() {
            return;
        }
        let noting = self.target.cluster.change_book(|book| {
            book.update_feed(&self.name, |feed| feed.trouble = cause);
            Ok(())
        });
        if let Err(error) = noting.await {
            tracing::debug!(feed = self.name, %error, "the alert of a feed was not written");
        }
    }
}

/// Returns the alerts of the feeds that the leader's settings have.
pub(super) fn find_alerts(book: &Book, now: TimestampMs) -> Vec<Alert> {
    let mut alerts = Vec::new();
    for (name, feed) in book.feeds().into_iter().filter(|(_, feed)| feed.absent_since.is_none()) {
        let subject = format!("webhook/{name}");
        if let Some(cause) = feed.trouble {
            let summary = format!("events are late: {cause}");
            alerts.push(Alert::new("events_waiting", &subject, AlertSeverity::Warning, summary));
        }
        if feed.lost_at.is_some_and(|at| now.0 - at.0 < DAY_MS) {
            let summary =
                "cases or records were dropped or lost before the target had their events";
            alerts.push(Alert::new("events_lost", &subject, AlertSeverity::Warning, summary));
        }
    }
    alerts
}
