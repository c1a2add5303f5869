//! Reset of the log's time by an operator: the object `time` of the kind `member`.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, Properties, Restoration};
use crate::{Code, Fault, Faults, TimestampMs};

/// Name of the object with the [`TimeReset`].
pub const TIME_RESET_NAME: &str = "time";

/// An order to move the log's time back, because timestamps are ahead of the true time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TimeReset {
    /// The newest timestamp before the reset. The order is valid only for this timestamp.
    pub from: TimestampMs,
    /// The true time, according to the node that received the order.
    pub to: TimestampMs,
}

impl TimeReset {
    /// Checks the value and returns its faults.
    #[must_use]
    pub fn faults(&self) -> Faults {
        if self.to < self.from {
            return Faults::new();
        }
        vec![Fault::new(Code::InvalidValue, "to", "the time is not before the stamp in `from`")]
    }
}

impl Kind for TimeReset {
    const PROPERTIES: Properties = Properties {
        changed_only_by: Some("POST /v1/admin/time changes this object"),
        restoration: Restoration::Never("is changed by `verdict admin clock reset` alone"),
        example: (
            TIME_RESET_NAME,
            r#"{"from":"2030-01-01T00:00:00Z","to":"2026-01-01T00:00:00Z"}"#,
        ),
        ..Properties::MEMBER
    };

    fn validate(&self, _: &str) -> Faults {
        self.faults()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_can_only_be_reset_backwards() {
        let reset = |from, to| TimeReset { from: TimestampMs(from), to: TimestampMs(to) };
        assert!(reset(2, 1).faults().is_empty());
        assert_eq!(reset(1, 1).faults().len(), 1);
        assert_eq!(reset(1, 2).faults().len(), 1);
    }
}
