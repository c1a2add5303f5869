//! The retention of records that a label needs.

use super::{DataPlan, KEEP_DAYS_MAX};
use crate::time::{DAY_MS, DurationMs};

/// Time for late outcomes, and for building a training set again.
const SPARE_MS: i64 = 30 * DAY_MS;

/// Returns a `record.keep_days` that covers a label's maturity and a default training set.
#[must_use]
pub fn keep_days_for_label(mature_after: DurationMs) -> u32 {
    let needed_ms = mature_after.0.saturating_add(DataPlan::default().window.0 + SPARE_MS);
    (needed_ms / DAY_MS).clamp(1, KEEP_DAYS_MAX.into()) as u32
}
