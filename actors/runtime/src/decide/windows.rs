//! The step of a decision that reads its windows.

use std::time::Instant;

use verdict_decisions::Session;
use verdict_journal::DecisionId;
use verdict_window_counts::{Cause, ReadRequest, Reservations};

use super::Decision;
use crate::error::RuntimeError;

impl Decision<'_> {
    /// Gives a session its window values and their marks. With `reservations`, the decision may be
    /// recorded, so the read also reserves its events.
    pub(super) async fn read_windows(
        &mut self,
        id: DecisionId,
        session: &mut Session,
        reservations: Option<&mut Reservations>,
    ) {
        if session.window_queries().is_empty() {
            // A failed challenger may have left its series.
            reservations.into_iter().for_each(|reserved| reserved.series.clear());
            return;
        }

        let started = Instant::now();
        let request = ReadRequest {
            id,
            state: self.state,
            served: self.served,
            received_at: self.timing.received_at,
            deadline: self.timing.deadline,
            shared_request: self.shared_request,
            requires_windows: self.timing.requires_windows,
            is_out_of_order: self.timing.is_out_of_order,
            has_pending_outcomes: self.timing.has_pending_outcomes,
        };
        let found = self.core.windows.read(request, session, reservations).await;

        self.window_causes = found.causes;
        self.readings = found.readings;
        self.durations.windows = Some(started.elapsed());
        self.durations.starts_us.windows = self.timing.microseconds_until(started) as u32;
    }

    /// Refuses a request without windows if its sender can wait for them.
    pub(super) fn require_windows(&self) -> Result<(), RuntimeError> {
        if self.timing.requires_windows && self.window_causes.has(Cause::Unavailable) {
            return Err(RuntimeError::WindowsUnavailable);
        }
        Ok(())
    }
}
