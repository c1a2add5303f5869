//! The newest backup of this cluster and the last verification, as a node last saw them in the store.
//!
//! A date may come from a wrong clock, and so may the present. So the node also counts the age of a
//! backup on the monotonic clock.

use std::collections::BTreeSet;
use std::time::Duration;

use verdict_config::TimestampMs;
use verdict_supervision::clock::now;
use verdict_time::CalendarInstant;

use super::places::time_of;
use super::verified::Verification;

/// The most by which a date may lie ahead because clocks differ a little.
const CLOCK_DIFFERENCE_MS: i64 = 60_000;

/// Returns the time from a date until the present, or `None` if the date lies in the future.
pub(crate) fn age_at(date: TimestampMs, present: TimestampMs) -> Option<Duration> {
    let age_ms = present.0.saturating_sub(date.0);
    (age_ms >= -CLOCK_DIFFERENCE_MS).then(|| Duration::from_millis(age_ms.max(0).unsigned_abs()))
}

/// The newest complete backup.
#[derive(Clone)]
pub(crate) struct Newest {
    pub id: String,
    /// When this node first saw it.
    pub seen: CalendarInstant,
    age_when_seen: Option<Duration>,
}

impl Newest {
    pub fn new(id: &str, present: TimestampMs) -> Self {
        let age_when_seen = time_of(id).and_then(|date| age_at(date, present));
        Self { id: id.to_owned(), seen: CalendarInstant::now(), age_when_seen }
    }

    /// Returns its age. It is unknown if this node has only seen its date in the future.
    pub fn age(&self) -> Option<Duration> {
        self.age_after(self.seen.elapsed(), now())
    }

    fn age_after(&self, waited: Duration, present: TimestampMs) -> Option<Duration> {
        let counted = self.age_when_seen.map(|age| age + waited);
        let dated = time_of(&self.id).and_then(|date| age_at(date, present));
        counted.into_iter().chain(dated).min().map(|age| age.max(waited))
    }
}

/// What the last look at the store has found.
#[derive(Clone, Default)]
pub(crate) struct Found {
    pub newest: Option<Newest>,
    /// The result for the newest backup that has one.
    pub verification: Option<Verification>,
    /// The regions whose stores have other parts of this cluster's backups.
    pub other_regions: BTreeSet<String>,
}

/// The backups at the last look, so that the next one reads no manifest unless they have changed.
#[derive(Default)]
pub(crate) struct Listed {
    pub complete: Vec<String>,
    /// Those of this cluster, newest first.
    pub own: Vec<String>,
    pub other_regions: BTreeSet<String>,
    pub adopted: BTreeSet<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    /// Returns the age in hours of a backup of hour 100, two hours after a node first saw it.
    fn age(clock_when_seen: i64, clock: i64) -> Option<u64> {
        let id = ulid::Ulid::from_parts(100 * HOUR_MS.unsigned_abs(), 0).to_string();
        let newest = Newest::new(&id, TimestampMs(clock_when_seen * HOUR_MS));
        let age = newest.age_after(Duration::from_secs(7_200), TimestampMs(clock * HOUR_MS));
        age.map(|age| age.as_secs() / 3_600)
    }

    #[test]
    fn a_wrong_clock_makes_a_backup_neither_young_nor_old() {
        assert_eq!(age(101, 103), Some(3));
        for wrong in [0, 900] {
            assert_eq!(age(101, wrong), Some(3));
            assert_eq!(age(wrong, 103), Some(3));
        }
        assert_eq!(age(10, 12), None);
        assert_eq!(age(98, 100), Some(2));
    }
}
