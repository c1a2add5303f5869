//! The arrival time and the deadline of a request.

use std::time::Instant;

use verdict_config::TimestampMs;

/// Arrival time and deadline of a request.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "a sender chooses each of them alone")]
pub struct Timing {
    /// Wall-clock arrival time, for the record.
    pub received_at: TimestampMs,
    /// Monotonic arrival time, for `took_us`.
    pub received: Instant,
    /// Time by which the response must be ready.
    pub deadline: Instant,
    /// Whether the request waits for an overloaded model. A batch does: it limits its own rows.
    pub is_patient: bool,
    /// Whether the sender has a queue, and prefers a refusal to a decision without windows.
    pub requires_windows: bool,
    /// Whether a refusal that can pass also refuses the later items of the batch.
    pub is_ordered: bool,
    /// Whether the sender reports that earlier requests may be undecided.
    pub is_out_of_order: bool,
    /// Whether the sender reports that earlier outcomes may be unreported.
    pub has_pending_outcomes: bool,
}

impl Timing {
    /// Creates the timing of a request that arrives now.
    #[must_use]
    pub fn starting_now(limit: std::time::Duration) -> Self {
        let received = Instant::now();
        Self {
            received_at: verdict_supervision::clock::now(),
            received,
            deadline: received + limit,
            is_patient: false,
            requires_windows: false,
            is_ordered: false,
            is_out_of_order: false,
            has_pending_outcomes: false,
        }
    }

    /// Returns the time until which an ordered batch begins items with sources. Their calls need
    /// the rest of the time, and the sender repeats the other items.
    pub(crate) fn last_start(&self) -> Option<Instant> {
        let now = Instant::now();
        self.is_ordered.then(|| now + self.deadline.saturating_duration_since(now) / 3)
    }

    pub(super) fn microseconds_until(&self, now: Instant) -> u64 {
        u64::try_from((now - self.received).as_micros()).unwrap_or(u64::MAX)
    }
}
