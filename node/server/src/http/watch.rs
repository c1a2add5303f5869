//! The route `/v1/watch`: every change set from a given revision on, once and in order. Clients use
//! resumable server-sent events or long polling.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures::Stream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use verdict_api::{self as api, PolledChanges};
use verdict_cluster::keys::Reader;
use verdict_config::Code;
use verdict_consensus::{Catalogue, ChangeSummary};

use super::changes::summary_response;
use super::consistency::parse_revision;
use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::runtime_errors::{problem_of, rejection_problem};
use super::{Handled, Incoming, Reply, Services, SharedServices, WATCHERS_MAX, caller, json};

/// Number of change sets read from the history at once.
const PAGE_CHANGE_SETS: usize = 64;
/// Interval of keep-alive messages on an idle stream.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Streams changes of the catalogue as server-sent events.
///
/// Each event has `id: N`, `event: change`, and `data` as in `/v1/history`.
pub(super) async fn get(
    State(services): SharedServices,
    request: Incoming<api::WatchParameters>,
) -> Handled<PolledChanges> {
    let caller = caller(&request)?;
    let api::WatchParameters { from, poll_ms } = request.parameters()?;
    let resumed = request.headers().get("last-event-id");
    let resumed = resumed.map(|id| parse_revision("Last-Event-ID", id)).transpose()?;
    let catalogues = services.runtime.log().watch();
    if let Some(seen) = resumed.or(from) {
        catch_up(&services, seen).await?;
    }
    let catalogue = Arc::clone(&catalogues.borrow());
    let from = resumed.or(from).unwrap_or(catalogue.revision());
    if let Err(oldest) = catalogue.changes_since(from, 1) {
        let detail =
            format!("The history reaches back to revision {oldest}; read anew from there.");
        return Err(Problem::new(Code::RevisionNotRetained, detail));
    }
    let slot = Arc::clone(&services.watchers).try_acquire_owned().map_err(|_| {
        Problem::new(Code::Overloaded, format!("{WATCHERS_MAX} watchers are connected."))
    })?;
    let watcher =
        Watcher { seen: from, waiting: VecDeque::new(), catalogues, services, caller, _slot: slot };
    if let Some(poll_ms) = poll_ms {
        return poll(watcher, poll_ms).await;
    }
    let keep_alive = KeepAlive::new().interval(KEEP_ALIVE_INTERVAL);
    Ok(Reply::unchecked(Sse::new(events(watcher)).keep_alive(keep_alive).into_response()))
}

/// Ensures that a watcher misses no change after the revision it has seen. The revision may belong
/// to another cluster, or this node may not have reached it yet.
async fn catch_up(services: &Services, seen: u64) -> HandlerResult<()> {
    let catalogue = services.runtime.log().catalogue();
    catalogue.check_revision_exists(seen).map_err(|refused| rejection_problem(&refused))?;
    if catalogue.revision() < seen {
        let reached = services.runtime.wait_for_revision(seen, services.revision_wait).await;
        reached.map_err(|error| problem_of(&error))?;
    }
    Ok(())
}

/// Returns the available changes, or waits for the first one until the timeout.
async fn poll(mut watcher: Watcher, poll_ms: u64) -> Handled<PolledChanges> {
    let wait_ms = poll_ms.min(watcher.services.http.request_timeout_ms / 2);
    let first = tokio::time::timeout(Duration::from_millis(wait_ms), watcher.next()).await;
    let changes = first.ok().flatten().into_iter().chain(watcher.waiting.drain(..));
    let changes: Vec<_> = changes.map(|change| summary_response(&change)).collect();
    let next = changes.last().map_or(watcher.seen, |change| change.revision);
    json(&PolledChanges { changes, next })
}

/// State of one watcher.
struct Watcher {
    seen: u64,
    waiting: VecDeque<ChangeSummary>,
    catalogues: watch::Receiver<Arc<Catalogue>>,
    services: Arc<Services>,
    caller: Caller,
    _slot: OwnedSemaphorePermit,
}

impl Watcher {
    /// Returns the next change set. `None` ends the stream: the node drains, the key is no longer
    /// accepted, or the history no longer contains the watcher's revision. In the last case the
    /// client gets an error when it reconnects.
    async fn next(&mut self) -> Option<ChangeSummary> {
        loop {
            if let Some(change) = self.waiting.pop_front() {
                self.seen = change.revision;
                return Some(change);
            }
            let catalogue = Arc::clone(&self.catalogues.borrow_and_update());
            if !self.services.keys.still_accepts(&self.caller) {
                return None;
            }
            if catalogue.revision() > self.seen {
                self.waiting = catalogue.changes_since(self.seen, PAGE_CHANGE_SETS).ok()?.into();
                let reader = self.caller.reader(&catalogue);
                self.waiting.iter_mut().for_each(|summary| hide_unreadable(summary, &reader));
                if !self.waiting.is_empty() {
                    continue;
                }
            }
            tokio::select! {
                () = self.services.draining.cancelled() => return None,
                changed = self.catalogues.changed() => changed.ok()?,
            }
        }
    }
}

/// Removes the changes that the caller may not read. The revision stays, so the stream has no gaps.
fn hide_unreadable(summary: &mut ChangeSummary, reader: &Reader<'_>) {
    summary.changes.retain(|change| reader.reads_name(&change.object));
    if summary.changes.is_empty() {
        summary.author.clear();
        summary.why.clear();
    }
}

fn events(watcher: Watcher) -> impl Stream<Item = Result<Event, Infallible>> {
    futures::stream::unfold(watcher, |mut watcher| async move {
        let change = watcher.next().await?;
        let data = serde_json::to_string(&summary_response(&change)).ok()?;
        let event = Event::default().id(change.revision.to_string()).event("change").data(data);
        Some((Ok(event), watcher))
    })
}
