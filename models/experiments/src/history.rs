//! The history of a run: everything in a result that the present summary cannot give.
//!
//! The leader writes it through the log, so every node reads the same looks. Its size depends on the
//! numbers of arms and metrics, and never on the age of the experiment.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use crate::result::{ExperimentResult, PlannedLook, TimelinePoint};

/// The newest format that this program reads.
const VERSION: u32 = 1;
/// Maximum points of a timeline.
const POINTS_MAX: usize = 48;
/// Maximum intervals in all points together.
const INTERVALS_MAX: usize = 512;

/// The looks, the timeline and the last merged statistics of one run. It is stored as JSON.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct History {
    version: Version,
    pub(crate) run: u64,
    /// The fingerprint of the summary behind `last`.
    pub(crate) fingerprint: u64,
    pub(crate) timeline: Vec<TimelinePoint>,
    /// By the key of the test, because metrics can be added after the start.
    pub(crate) looks: BTreeMap<String, Looks>,
    /// By the name of the metric.
    pub(crate) arrivals: BTreeMap<String, LastArrival>,
    /// The metrics that were added after units had been exposed, and may lack earlier values.
    #[serde(default)]
    pub(crate) late_metrics: BTreeSet<String>,
    pub(crate) last: Option<ExperimentResult>,
}

/// The version of the format. A newer one fails to load, so that no program overwrites its looks.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
struct Version;

impl TryFrom<u32> for Version {
    type Error = String;

    fn try_from(version: u32) -> Result<Self, String> {
        (version == VERSION).then_some(Self).ok_or_else(|| {
            format!("it has version {version}, and this program reads {VERSION}; upgrade the node")
        })
    }
}

impl From<Version> for u32 {
    fn from(_: Version) -> Self {
        VERSION
    }
}

/// The looks of one test.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct Looks {
    pub taken: Vec<PlannedLook>,
    /// For each arm after the control: the most significant look, or the last if none is.
    pub evidence: Vec<Option<Evidence>>,
}

/// A planned test of one arm, before the correction.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Evidence {
    pub look: Option<usize>,
    pub estimate: f64,
    pub half_width: Option<f64>,
    pub p_value: f64,
    /// The p-value over all arms of the metric, where Dunnett's method applies.
    pub p_dunnett: Option<f64>,
}

/// The state of a run when a metric last received a value.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct LastArrival {
    pub at_ms: i64,
    pub exposures: u64,
    /// The longest wait for a value so far.
    pub gap_ms: i64,
    /// The time from which exposures came without values.
    pub quiet_since_ms: Option<i64>,
}

/// The error of reading a stored history.
#[derive(Debug, thiserror::Error)]
#[error("the history of the experiment cannot be read: {0}")]
pub struct HistoryError(#[from] serde_json::Error);

impl History {
    /// Records that a metric of a run was created after units had been exposed.
    pub fn add_late_metric(&mut self, run: u64, metric: &str) {
        if self.run != run {
            *self = Self::new(run);
        }
        self.late_metrics.insert(metric.to_owned());
    }

    pub(crate) fn new(run: u64) -> Self {
        Self { run, ..Self::default() }
    }

    /// Returns the stored form.
    #[must_use]
    pub fn encode(&self) -> String {
        // All keys are texts, so this cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// [`HistoryError`] for another version or a corrupted text.
    pub fn decode(text: &str) -> Result<Self, HistoryError> {
        Ok(serde_json::from_str(text)?)
    }

    /// Returns the exposed units at the last checkpoint.
    #[must_use]
    pub fn units(&self) -> u64 {
        self.last.as_ref().map_or(0, |last| last.units)
    }

    /// Returns the number of looks of all tests together.
    #[must_use]
    pub fn looks(&self) -> usize {
        self.looks.values().map(|looks| looks.taken.len()).sum()
    }

    /// Returns the time of the last checkpoint.
    #[must_use]
    pub fn at(&self) -> Option<TimestampMs> {
        self.last.as_ref().map(|last| last.computed_at)
    }

    /// Returns the timeline with one more point, if that is newer and differs from the last one.
    /// A full timeline loses the point whose neighbours are closest, so it stays evenly spread.
    pub(crate) fn timeline_with(&self, point: TimelinePoint) -> Vec<TimelinePoint> {
        let mut points = self.timeline.clone();
        let points_max = POINTS_MAX.min(INTERVALS_MAX / point.intervals.len().max(1));
        let is_new = points.last().map_or(point.units > 0, |last| {
            last.at < point.at && (last.units, &last.intervals) != (point.units, &point.intervals)
        });
        points.extend(is_new.then_some(point));
        if points.len() > points_max {
            let gap = |inner: &usize| points[inner + 1].at.0.abs_diff(points[inner - 1].at.0);
            if let Some(densest) = (1..points.len() - 1).min_by_key(gap) {
                points.remove(densest);
            }
        }
        points
    }
}
