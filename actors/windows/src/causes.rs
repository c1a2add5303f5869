//! The causes for which window values may be wrong, and the marks that follow from them. It is pure.

/// One reason to doubt the windows of a decision.
#[derive(Debug, Clone, Copy)]
pub enum Cause {
    /// A member that may be deciding is silent or behind.
    Lag,
    /// A member has not finished the backfill of a window.
    Backfill,
    /// Records are lost, have expired, or lack a field.
    MissingEvents,
    /// The request's time is too far ahead or behind.
    Time,
    /// The sender may have earlier requests that are undecided, or outcomes that are unreported.
    Order,
    /// An acknowledged outcome waits for the journal of its decision.
    PendingLabel,
    /// A window may include the first attempt of this retry.
    Retry,
    /// A full store or Valkey has dropped counts.
    Evicted,
    /// Valkey did not respond.
    Unavailable,
    /// A window whose author wrote `exact` has no confirmed value of its home.
    Inexact,
    /// A window that is exact by default has none. A partial decision needs no second mark for it.
    Unconfirmed,
    /// A window in the record lacks events, whether or not the decision uses it.
    RecordLacksPast,
}

/// The causes of `windows_partial`, with their names in the metric and the status.
const PARTIAL: [(Cause, &str); 8] = [
    (Cause::Lag, "windows_lag"),
    (Cause::Backfill, "windows_backfill"),
    (Cause::MissingEvents, "windows_missing_events"),
    (Cause::Time, "windows_time"),
    (Cause::Order, "windows_order"),
    (Cause::PendingLabel, "windows_pending_label"),
    (Cause::Retry, "windows_retry"),
    (Cause::Evicted, "windows_evicted"),
];

/// A set of causes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Causes(u16);

/// What a decision and its record report about their windows.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// Whether the response says `windows_partial`.
    pub is_partial: bool,
    /// Whether only the record has that mark.
    pub is_record_partial: bool,
    /// Whether the flow's `on_failure.windows` applies.
    pub has_failed: bool,
    /// Whether the response says `windows_inexact`.
    pub is_inexact: bool,
}

impl Causes {
    /// Adds a cause.
    pub const fn add(&mut self, cause: Cause) {
        self.add_if(cause, true);
    }

    pub(crate) const fn add_if(&mut self, cause: Cause, holds: bool) {
        self.0 |= (holds as u16) << cause as u16;
    }

    /// Returns whether the set has a cause.
    #[must_use]
    pub const fn has(self, cause: Cause) -> bool {
        self.0 & (1 << cause as u16) != 0
    }

    /// Returns the names of the causes that make a decision partial.
    pub fn partial_names(self) -> impl Iterator<Item = &'static str> {
        PARTIAL.iter().filter(move |(cause, _)| self.has(*cause)).map(|(_, name)| *name)
    }

    /// Returns the marks that follow from the causes.
    #[must_use]
    pub fn marks(self) -> Marks {
        if self.0 == 0 {
            return Marks::default();
        }
        if self.has(Cause::Unavailable) {
            // The values are only bounds, which the mark of the outage says.
            return Marks { has_failed: true, ..Marks::default() };
        }

        let is_partial = self.partial_names().next().is_some();
        Marks {
            is_partial,
            is_record_partial: !is_partial && self.has(Cause::RecordLacksPast),
            has_failed: self.has(Cause::Evicted),
            is_inexact: self.has(Cause::Inexact) || (!is_partial && self.has(Cause::Unconfirmed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marks_of(list: &[Cause]) -> Marks {
        let mut causes = Causes::default();
        list.iter().for_each(|cause| causes.add(*cause));
        causes.marks()
    }

    #[test]
    fn only_a_doubt_about_a_used_value_makes_a_decision_partial() {
        let none = Marks::default;

        assert_eq!(
            marks_of(&[Cause::RecordLacksPast]),
            Marks { is_record_partial: true, ..none() }
        );
        assert_eq!(
            marks_of(&[Cause::RecordLacksPast, Cause::Lag]),
            Marks { is_partial: true, ..none() }
        );
        assert_eq!(
            marks_of(&[Cause::Evicted]),
            Marks { is_partial: true, has_failed: true, ..none() }
        );
        assert_eq!(
            marks_of(&[Cause::Unavailable, Cause::Backfill]),
            Marks { has_failed: true, ..none() }
        );
        assert_eq!(marks_of(&[Cause::Inexact]), Marks { is_inexact: true, ..none() });
        assert_eq!(marks_of(&[Cause::Unconfirmed]), Marks { is_inexact: true, ..none() });
        assert_eq!(
            marks_of(&[Cause::Unconfirmed, Cause::Lag]),
            Marks { is_partial: true, ..none() }
        );
    }
}
