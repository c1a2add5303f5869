//! The circuit breaker of a source, and the condition of its alert. Pure.

use std::time::{Duration, Instant};

/// Failures in a row that open the breaker, and the pause between two tries while it is open.
const FAILURES_MAX: u32 = 5;
const PAUSE: Duration = Duration::from_secs(5);

/// The time for which failures must last before the alert fires.
const ALERT_DELAY: Duration = Duration::from_secs(30);
/// An outage ends with this many answers in a row, or after this time without a failure.
const RECOVERY_ANSWERS: u32 = 20;
const RECOVERY_TIME: Duration = Duration::from_secs(600);

/// The hash of a call's path and body.
pub(super) type CallKey = [u8; 32];

#[derive(Default)]
pub(super) struct Breaker {
    failures: u32,
    /// The call that had all these failures, if they were equal. The breaker then stops no other.
    only_call: Option<CallKey>,
    next_try: Option<Instant>,
    /// The end of the pause that the service has asked for.
    paused_until: Option<Instant>,
}

impl Breaker {
    pub fn stops(&self, call: CallKey, now: Instant) -> bool {
        let is_open =
            self.failures >= FAILURES_MAX && self.only_call.is_none_or(|only| only == call);
        Some(now) < self.paused_until || (is_open && Some(now) < self.next_try)
    }

    /// Returns whether a call may go out. An open breaker admits one after each pause.
    pub fn admit(&mut self, call: CallKey, now: Instant) -> bool {
        if self.stops(call, now) {
            return false;
        }

        self.next_try = Some(now + PAUSE);
        true
    }

    /// A response to an earlier call does not end a pause.
    pub const fn note_response(&mut self) {
        self.failures = 0;
    }

    pub fn note_failure(&mut self, call: CallKey, pause: Option<Duration>, now: Instant) {
        // The service has said when to come back, so the breaker adds no pause of its own.
        if let Some(pause) = pause.filter(|pause| !pause.is_zero()) {
            self.paused_until = self.paused_until.max(Some(now + pause));
            return;
        }

        self.only_call = (self.failures == 0 || self.only_call == Some(call)).then_some(call);
        self.failures = self.failures.saturating_add(1);
    }
}

/// The kind of a failure. Each has its own alert, because a firing alert keeps its first text and
/// would hide another kind.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    Failed,
    Refused,
    Invalid,
    Late,
    OverLimit,
}

impl Failure {
    pub const ALL: [Self; 5] =
        [Self::Failed, Self::Refused, Self::Invalid, Self::Late, Self::OverLimit];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Refused => "refused",
            Self::Invalid => "invalid",
            Self::Late => "late",
            Self::OverLimit => "over_limit",
        }
    }
}

/// The outages of a source by kind.
#[derive(Default)]
pub(super) struct Outages {
    by_kind: [Outage; Failure::ALL.len()],
    /// The failure of the last call.
    latest: Option<Failure>,
}

impl Outages {
    pub fn note_answer(&mut self) {
        self.latest = None;
        for outage in &mut self.by_kind {
            outage.answers_in_row = outage.answers_in_row.saturating_add(1);
        }

        // Refusals between answers are about single subjects, not about the source.
        self.by_kind[Failure::Refused as usize].period = None;
    }

    /// Counts a failure. A call that the breaker has stopped has no cause of its own.
    pub fn note_failure(&mut self, kind: Failure, cause: Option<&str>, now: Instant) {
        self.latest = Some(kind);
        self.by_kind[kind as usize].note_failure(cause, now);
    }

    /// Describes an outage if it deserves the alert.
    pub fn describe(&self, kind: Failure, now: Instant) -> Option<String> {
        let outage = &self.by_kind[kind as usize];
        let (first, last) = outage.period_at(now)?;
        let end = if self.latest == Some(kind) { now } else { last };
        let length = end.duration_since(first);

        let Outage { failures, cause, .. } = outage;
        (*failures >= FAILURES_MAX && length >= ALERT_DELAY)
            .then(|| format!("{failures} calls have failed in {} s: {cause}", length.as_secs()))
    }
}

/// The failures of one kind since the source last worked.
#[derive(Default)]
struct Outage {
    /// The times of the first and the last failure.
    period: Option<(Instant, Instant)>,
    failures: u32,
    answers_in_row: u32,
    cause: String,
}

impl Outage {
    fn period_at(&self, now: Instant) -> Option<(Instant, Instant)> {
        self.period.filter(|(_, last)| {
            self.answers_in_row < RECOVERY_ANSWERS && now.duration_since(*last) < RECOVERY_TIME
        })
    }

    fn note_failure(&mut self, cause: Option<&str>, now: Instant) {
        let first = self.period_at(now).map(|(first, _)| first);
        self.failures = if first.is_some() { self.failures.saturating_add(1) } else { 1 };
        self.period = Some((first.unwrap_or(now), now));
        self.answers_in_row = 0;

        if let Some(cause) = cause {
            cause.clone_into(&mut self.cause);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_failures_of_one_call_stop_no_other() {
        let now = Instant::now();
        let mut breaker = Breaker::default();

        for _ in 0..FAILURES_MAX {
            assert!(breaker.admit([1; 32], now));
            breaker.note_failure([1; 32], None, now);
        }
        assert!(!breaker.admit([1; 32], now));
        assert!(breaker.admit([2; 32], now));

        breaker.note_failure([2; 32], None, now);
        assert!(!breaker.admit([3; 32], now));
        assert!(breaker.admit([3; 32], now + PAUSE));
        assert!(!breaker.admit([4; 32], now + PAUSE));
    }

    #[test]
    fn a_pause_lasts_as_long_as_the_service_has_asked() {
        let now = Instant::now();
        let pause = Duration::from_secs(2);
        let mut breaker = Breaker::default();

        for call in 0..9 {
            breaker.note_failure([call; 32], Some(pause), now);
        }
        assert!((0..9).all(|call| breaker.admit([call; 32], now + pause)));

        breaker.note_response();
        assert!(!breaker.admit([9; 32], now + pause / 2));
    }

    #[test]
    fn only_a_lasting_outage_raises_the_alert() {
        let start = Instant::now();
        let later = start + ALERT_DELAY;
        let kind = Failure::Failed;
        let mut outages = Outages::default();

        (0..FAILURES_MAX).for_each(|_| outages.note_failure(kind, Some("status 401"), start));
        assert_eq!(outages.describe(kind, start), None);
        assert!(outages.describe(kind, later).is_some());

        outages.note_answer();
        assert_eq!(outages.describe(kind, later), None);

        outages.note_failure(kind, None, later);
        assert_eq!(
            outages.describe(kind, later).unwrap(),
            "6 calls have failed in 30 s: status 401"
        );
        assert_eq!(outages.describe(kind, later + RECOVERY_TIME), None);

        (0..RECOVERY_ANSWERS).for_each(|_| outages.note_answer());
        assert_eq!(outages.describe(kind, later), None);
    }

    #[test]
    fn refusals_between_answers_raise_no_alert_and_no_kind_hides_another() {
        let mut now = Instant::now();
        let mut outages = Outages::default();

        for _ in 0..2 * FAILURES_MAX {
            now += ALERT_DELAY;
            outages.note_answer();
            outages.note_failure(Failure::Refused, Some("status 403"), now);
            assert_eq!(outages.describe(Failure::Refused, now), None);
        }

        for _ in 0..FAILURES_MAX {
            now += ALERT_DELAY;
            outages.note_failure(Failure::Failed, Some("status 500"), now);
            outages.note_failure(Failure::Refused, Some("status 403"), now);
        }
        assert!(outages.describe(Failure::Failed, now).unwrap().ends_with("status 500"));
        assert!(outages.describe(Failure::Refused, now).unwrap().ends_with("status 403"));
    }
}
