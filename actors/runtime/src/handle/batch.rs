//! Order of the requests of a batch. Requests that share a window's key run one after the other, so that
//! each counts those before it. All others run concurrently. Sources read no window, so a request
//! asks them ahead of its turn.

use std::collections::HashMap;

use tokio::sync::{Mutex, watch};
use tokio::task::coop::unconstrained;
use verdict_decisions::{CompiledFlow, DecideRequest};
use verdict_journal::{Journal, SeriesId};

/// Order in which the requests of a batch run. Requests are added in the order of the batch.
pub(super) struct BatchOrder<'a> {
    journal: &'a Journal,
    flow: &'a CompiledFlow,
    /// The flow of a rollout's other arm, if it has other windows.
    other: Option<&'a CompiledFlow>,
    /// Signal for the end of the last request with each key. The sender is dropped at the end.
    last_ends: HashMap<SeriesId, watch::Receiver<()>>,
    /// The same by request id. A request that asks ahead has not yet reserved its id.
    last_ends_by_id: HashMap<Box<str>, watch::Receiver<()>>,
    has_sources: bool,
}

/// Turn of one request. The default turn waits for no other request.
#[derive(Default)]
pub(super) struct BatchTurn {
    earlier_ends: Vec<watch::Receiver<()>>,
    end_signal: Option<watch::Sender<()>>,
    /// Whether the request asks its sources before it waits.
    pub asks_ahead: bool,
}

/// The queue in which requests start in the order of their batch. They share one `as_of`, so a
/// backtest of a new window has only the order of their records.
pub(super) struct StartQueue {
    /// The number of started requests. The lock is fair.
    started: Mutex<usize>,
    requests_per_pause: usize,
}

impl StartQueue {
    pub(super) fn new(requests_per_pause: usize) -> Self {
        Self { started: Mutex::new(0), requests_per_pause }
    }

    /// Waits for the requests that have entered earlier.
    pub(super) async fn pass(&self) {
        // Tokio resumes paused futures in reverse order, so only the holder of the lock may pause.
        let mut started = unconstrained(self.started.lock()).await;
        // Most decisions wait for nothing. Without a pause, a batch would keep other requests from
        // this thread.
        if started.is_multiple_of(self.requests_per_pause) {
            tokio::task::yield_now().await;
        }
        *started += 1;
    }
}

impl<'a> BatchOrder<'a> {
    pub(super) fn new(
        journal: &'a Journal,
        flow: &'a CompiledFlow,
        other: Option<&'a CompiledFlow>,
        has_sources: bool,
    ) -> Self {
        Self {
            journal,
            flow,
            other,
            last_ends: HashMap::new(),
            last_ends_by_id: HashMap::new(),
            has_sources,
        }
    }

    /// Adds the next request. Its turn comes after the last earlier request with any of its keys.
    pub(super) fn add(&mut self, request: &DecideRequest) -> BatchTurn {
        let mut keys = self.flow.window_keys(request);
        keys.extend(self.other.into_iter().flat_map(|other| other.window_keys(request)));
        if keys.is_empty() && !self.has_sources {
            return BatchTurn::default();
        }
        let (end_signal, end) = watch::channel(());
        let series =
            keys.iter().map(|(read, key)| self.journal.series(self.flow.name(), read, key));
        let mut earlier_ends: Vec<_> = series
            .filter_map(|series| self.last_ends.insert(series, end.clone()))
            // Both arms may have a series, and a request must not wait for itself.
            .filter(|earlier| !earlier.same_channel(&end))
            .collect();

        let id = request.request_id.as_deref().filter(|_| self.has_sources);
        let same_id = id.and_then(|id| self.last_ends_by_id.insert(id.into(), end));
        let asks_ahead = self.has_sources && !keys.is_empty() && same_id.is_none();
        earlier_ends.extend(same_id);

        BatchTurn { earlier_ends, end_signal: Some(end_signal), asks_ahead }
    }
}

impl BatchTurn {
    /// Waits for the turn. The caller drops the returned sender when the request has ended.
    pub(super) async fn wait(self) -> Option<watch::Sender<()>> {
        for mut end in self.earlier_ends {
            // An error means that the sender was dropped, so the other request has ended.
            drop(unconstrained(end.changed()).await);
        }
        self.end_signal
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::StreamExt;

    use super::*;

    #[tokio::test]
    async fn requests_start_in_the_order_of_their_batch() {
        let queue = &StartQueue::new(200);
        let started = &Cell::new(0_usize);
        let requests = (0..500).map(|_| async move {
            queue.pass().await;
            started.replace(started.get() + 1)
        });

        let positions: Vec<usize> = futures::stream::iter(requests).buffered(200).collect().await;
        assert!(positions.is_sorted(), "{positions:?}");
    }
}
