//! The limits that ordinary growth reaches. Each has a metric, an alert and a line in `doctor`.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use verdict_time::CalendarInstant;

/// The share of a limit in percent from which its alert fires.
const NEAR_PERCENT: u64 = 80;
/// The time for which a measurement counts. A former leader no longer measures some limits.
const FRESH: Duration = Duration::from_secs(120);

/// A limit. `docs/internals/sizing.md` says what happens at each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Limit {
    /// Its name in metrics and alerts.
    pub name: &'static str,
    /// What an operator can do.
    pub remedy: &'static str,
}

#[expect(missing_docs, reason = "name and remedy describe each")]
impl Limit {
    pub const WINDOW_SERIES: Self =
        Self::new("window_series", "Raise journal.window_keys_max, or move a flow to Valkey.");
    pub const WINDOW_BYTES: Self =
        Self::new("window_bytes", "Raise journal.window_bytes_max, or move a flow to Valkey.");
    pub const VALKEY_BYTES: Self =
        Self::new("valkey_bytes", "Raise Valkey's maxmemory, or add a primary.");
    pub const REQUEST_IDS: Self = Self::new("request_ids", "Raise windows.request_ids_max.");
    pub const LIST_ENTRIES: Self =
        Self::new("list_entries", "Remove old entries from the longest list, or split it.");
    pub const OBJECT_BYTES: Self = Self::new("object_bytes", "Split the largest list or table.");
    pub const EXPERIMENT_ROWS: Self =
        Self::new("experiment_rows", "Raise experiments.rows_max, or add nodes.");
    pub const EXPERIMENT_BYTES: Self =
        Self::new("experiment_bytes", "Raise experiments.rows_bytes_max, or add nodes.");
    pub const CASE_BYTES: Self = Self::new(
        "case_bytes",
        "Close cases of the fullest queue, and check that webhooks arrive.",
    );
    pub const MONITORED_UNITS: Self =
        Self::new("monitored_units", "Set review.idle, or split the flow.");
    pub const ERASURES: Self = Self::new("erasures", "Keep records for fewer days.");
    pub const COUNTED_LABELS: Self =
        Self::new("counted_labels", "Count shorter periods, or query the archive.");
    pub const TRAINING_BYTES: Self = Self::new("training_bytes", "Lower data.rows_max of the job.");
    pub const HOLDS: Self = Self::new("holds", "Release the holds that have ended.");

    const fn new(name: &'static str, remedy: &'static str) -> Self {
        Self { name, remedy }
    }
}

/// The use of a limit.
#[derive(Debug, Clone, Copy)]
pub struct LimitUse {
    /// The limit.
    pub limit: Limit,
    /// The used amount.
    pub used: u64,
    /// The whole amount.
    pub max: u64,
    measured: CalendarInstant,
}

impl LimitUse {
    /// Returns whether the alert fires.
    #[must_use]
    pub const fn is_near(&self) -> bool {
        self.used as u128 * 100 >= self.max as u128 * NEAR_PERCENT as u128
    }

    fn is_fresh(&self) -> bool {
        // Only a pass of monitoring or a job measures these.
        let is_rare = [Limit::MONITORED_UNITS, Limit::TRAINING_BYTES].contains(&self.limit);
        self.measured.elapsed() < if is_rare { Duration::from_hours(24) } else { FRESH }
    }
}

/// The last measurement of each limit on this node.
#[derive(Debug, Default)]
pub struct Limits {
    uses: Mutex<BTreeMap<Limit, LimitUse>>,
    /// The time at which the runtime last measured its own limits.
    pub(crate) measured: Mutex<Option<CalendarInstant>>,
    /// The number of evicted series, and the time at which it last rose.
    pub(crate) evictions: Mutex<(u64, Option<CalendarInstant>)>,
}

impl Limits {
    /// Records a measurement.
    pub fn record(&self, limit: Limit, used: u64, max: u64) {
        metrics::gauge!("verdict_limit_used", "limit" => limit.name).set(used as f64);
        metrics::gauge!("verdict_limit_max", "limit" => limit.name).set(max as f64);
        self.uses
            .lock()
            .insert(limit, LimitUse { limit, used, max, measured: CalendarInstant::now() });
    }

    /// Records the measurement of one of several things, unless a higher one still counts.
    pub fn raise(&self, limit: Limit, used: u64, max: u64) {
        if self.list().iter().all(|it| it.limit != limit || it.used <= used) {
            self.record(limit, used, max);
        }
    }

    /// Returns the measurements that still count.
    #[must_use]
    pub fn list(&self) -> Vec<LimitUse> {
        let mut uses = self.uses.lock();
        for (limit, _) in uses.extract_if(.., |_, it| !it.is_fresh()) {
            metrics::gauge!("verdict_limit_used", "limit" => limit.name).set(0.0);
        }
        uses.values().copied().collect()
    }
}
