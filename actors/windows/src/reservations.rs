//! The reservations of a decision, from its read to its record. Parallel requests count them meanwhile.

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_decisions::WindowEvent;
use verdict_journal::{
    AppendOptions, Appended, EventReservation, Journal, JournalError, NewRecord, NewWindowEvent,
    RequestGuard,
};
use verdict_windows::valkey::Key;

use crate::exact::Tickets;
use crate::running::NodeReservation;
use crate::series::{ReadSeries, series_of_event};
use crate::valkey::Valkey;

/// The reservations of one decision in Valkey. Those that are left at its end are cancelled.
pub(crate) struct ValkeyReservations {
    pub valkey: Arc<Valkey>,
    pub id: u64,
    pub keys: SmallVec<[Key; 4]>,
}

impl Drop for ValkeyReservations {
    fn drop(&mut self) {
        self.keys.iter().for_each(|key| self.valkey.cancel(*key, self.id));
    }
}

/// Everything that a decision has reserved. Dropping it without a record takes all of that back.
#[derive(Default)]
pub struct Reservations {
    /// The reservation of the request's id, if it has one.
    pub request: Option<RequestGuard>,
    /// The series that the decision has read.
    pub series: ReadSeries,
    pub(crate) on_node: Option<NodeReservation>,
    pub(crate) tickets: Option<Tickets>,
    pub(crate) in_valkey: Option<ValkeyReservations>,
}

impl Reservations {
    /// Creates the reservations of a decision that has only its request id so far.
    #[must_use]
    pub fn new(request: Option<RequestGuard>) -> Self {
        Self { request, ..Self::default() }
    }

    /// Returns whether another node has decided the request, so that it counts no more.
    #[must_use]
    pub fn is_repeat(&self) -> bool {
        self.request.as_ref().is_some_and(RequestGuard::is_repeat)
    }

    /// Writes a record with the request id and with its events, which replace the reservations.
    ///
    /// # Errors
    /// The errors of [`Journal::append_with`].
    pub fn count(
        self,
        journal: &Journal,
        record: NewRecord<'_>,
        events: &[WindowEvent],
        options: AppendOptions<'_>,
    ) -> Result<Appended, JournalError> {
        let Self { request, series, on_node, tickets, in_valkey } = self;
        let marks = tickets.as_ref().map(Tickets::marks).unwrap_or_default();

        let mut named = Vec::with_capacity(events.len());
        for event in events {
            let series = series_of_event(journal, record.flow, event, &series);
            let mark = marks.iter().find(|(marked, _)| *marked == series.name());
            named.push(NewWindowEvent {
                read: &event.read,
                series,
                value: event.value.as_ref(),
                at: event.at,
                settled: mark.map(|(_, mark)| mark),
            });
        }

        let reservation = on_node.as_ref().map(|on_node| on_node as &dyn EventReservation);
        let appended = journal.append_with(
            NewRecord { request, window_events: &named, ..record },
            AppendOptions { reservation, ..options },
        )?;

        if let Some(on_node) = on_node {
            on_node.forget();
        }
        if let Some(mut reserved) = in_valkey {
            reserved
                .keys
                .retain(|key| named.iter().all(|event| Key::of(event.series.name()) != *key));
        }
        if let Some(tickets) = tickets {
            tickets.settle(|series| named.iter().any(|event| event.series.name() == series));
        }
        Ok(appended)
    }
}
