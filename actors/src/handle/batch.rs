//! Order of the requests of a batch. Requests that share a window's key run one after the other, so that
//! each counts those before it. All others run concurrently.

use std::collections::HashMap;

use tokio::sync::watch;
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
}

/// Turn of one request. The default turn waits for no other request.
#[derive(Default)]
pub(super) struct BatchTurn {
    earlier_ends: Vec<watch::Receiver<()>>,
    end_signal: Option<watch::Sender<()>>,
}

impl<'a> BatchOrder<'a> {
    pub(super) fn new(
        journal: &'a Journal,
        flow: &'a CompiledFlow,
        other: Option<&'a CompiledFlow>,
    ) -> Self {
        Self { journal, flow, other, last_ends: HashMap::new() }
    }

    /// Adds the next request. Its turn comes after the last earlier request with any of its keys.
    pub(super) fn add(&mut self, request: &DecideRequest) -> BatchTurn {
        let mut keys = self.flow.window_keys(request);
        keys.extend(self.other.into_iter().flat_map(|other| other.window_keys(request)));
        if keys.is_empty() {
            return BatchTurn::default();
        }
        let (end_signal, end) = watch::channel(());
        let series =
            keys.iter().map(|(read, key)| self.journal.series(self.flow.name(), read, key));
        let earlier_ends = series
            .filter_map(|series| self.last_ends.insert(series, end.clone()))
            // Both arms may have a series, and a request must not wait for itself.
            .filter(|earlier| !earlier.same_channel(&end))
            .collect();
        BatchTurn { earlier_ends, end_signal: Some(end_signal) }
    }
}

impl BatchTurn {
    /// Waits for the turn. The caller drops the returned sender when the request has ended.
    pub(super) async fn wait(self) -> Option<watch::Sender<()>> {
        for mut end in self.earlier_ends {
            // An error means that the sender was dropped, so the other request has ended.
            drop(end.changed().await);
        }
        self.end_signal
    }
}
