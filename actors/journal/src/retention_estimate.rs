//! Estimate of the journal's real retention time, from its size limit and its current growth. If
//! records are dropped before `days_max`, this estimate is the only sign of it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::core::{JournalCore, KeptEstimate};
use super::segment::Segment;

/// The least factor by which compaction shrinks the records of decisions.
const COMPACTION_RATIO: u64 = 4;
/// Minimum time over which the rate is measured, in milliseconds. A short burst says nothing about
/// days.
const MEASURED_MIN_MS: i64 = 60_000;
/// Maximum time over which the rate is measured, in milliseconds: a day including its night.
const MEASURED_MAX_MS: i64 = 86_400_000;
/// An estimate reads the segments of a day, so it stays for a second for each so many segments.
const SEGMENTS_PER_KEPT_SECOND: usize = 250;
const KEPT_SECONDS_MAX: usize = 60;
const DAY_MS: f64 = verdict_config::time::DAY_MS as f64;

/// Size and start time of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentSize {
    pub bytes: u64,
    /// Arrival time of its first record; `i64::MAX` if it has none.
    pub first_ms: i64,
    /// Whether it has imported events. An import happens once, so it says nothing about the rate.
    pub has_imports: bool,
}

/// Returns how many days of records fit into `bytes_max` at the rate of the newest pieces, at most
/// `days_max`. Returns `None` while too little is measured. `pieces` must be in file order.
#[expect(clippy::cast_precision_loss, reason = "an estimate")]
pub fn estimate_days(
    pieces: &[SegmentSize],
    now_ms: i64,
    bytes_max: u64,
    days_max: u32,
) -> Option<f64> {
    let (mut bytes, mut measured, mut until) = (0u64, 0i64, now_ms);
    for piece in pieces.iter().rev().filter(|piece| piece.first_ms != i64::MAX) {
        if measured >= MEASURED_MAX_MS {
            break;
        }
        let since = until.min(piece.first_ms);
        if !piece.has_imports {
            bytes = bytes.saturating_add(piece.bytes);
            measured = measured.saturating_add(until.saturating_sub(since));
        }
        until = since;
    }
    if measured < MEASURED_MIN_MS || bytes == 0 {
        return None;
    }
    let bytes_a_day = bytes as f64 / measured as f64 * DAY_MS;
    Some((bytes_max as f64 / bytes_a_day).min(f64::from(days_max)))
}

impl JournalCore {
    /// Returns the days that the bound in bytes leaves, the longest retention that is wanted, and the
    /// days until the bound begins to cut it short.
    pub fn estimate_retention(&self) -> (Option<f64>, u32, Option<f64>) {
        let retention = self.retention();
        let at_ms = self.now().0;
        let kept_seconds =
            KEPT_SECONDS_MAX.min(self.segments.read().len() / SEGMENTS_PER_KEPT_SECOND);
        if let Some(kept) = &*self.estimate.lock()
            && kept.at_ms.abs_diff(at_ms) < kept_seconds as u64 * 1_000
            && kept.retention.policy.flows == retention.policy.flows
        {
            return kept.days;
        }

        let days = self.compute_estimate();
        *self.estimate.lock() = Some(KeptEstimate { at_ms, retention, days });
        days
    }

    #[expect(clippy::cast_precision_loss, reason = "an estimate")]
    fn compute_estimate(&self) -> (Option<f64>, u32, Option<f64>) {
        let (retention, now_ms) = (self.retention(), self.now().0);
        let keep_days = |flow: &str| retention.policy.keep_days(flow, self.options.days_max);
        // The rate is measured over the last day.
        let list = self.segments.read();
        let older = list.iter().rposition(|it| it.span().at_min < now_ms - MEASURED_MAX_MS);
        let segments = list[older.unwrap_or(0).saturating_sub(1)..].to_vec();
        drop(list);
        let mut frames: BTreeMap<u32, f64> = BTreeMap::new();
        let piece = |segment: &Arc<Segment>| {
            let packed = segment.with_pack(|pack| {
                for flow in pack.summary.flows.iter().filter(|flow| !flow.name.is_empty()) {
                    *frames.entry(keep_days(&flow.name)).or_default() += flow.frames as f64;
                }
                pack.summary.bytes + pack.index.file_bytes()
            });
            let (bytes, span) =
                (packed.unwrap_or(segment.length() / COMPACTION_RATIO), segment.span());
            SegmentSize { bytes, first_ms: span.at_min, has_imports: span.has_imports() }
        };
        let pieces: Vec<SegmentSize> = segments.iter().map(piece).collect();
        let longest = frames.keys().next_back().copied().unwrap_or_else(|| keep_days(""));
        let bytes_max = self.options.bytes_max.saturating_sub(self.flows.bytes());
        let Some(full_days) = estimate_days(&pieces, now_ms, bytes_max, u32::MAX) else {
            return (None, longest, None);
        };
        // The oldest records go first, so flows with a shorter retention leave room for the others.
        let (mut room, mut share, total) = (full_days, 1.0, frames.values().sum::<f64>());
        for (&days, count) in frames.range(..longest) {
            if f64::from(days) * share < room {
                (room, share) = (room - f64::from(days) * count / total, share - count / total);
            }
        }
        let held = if self.shelf.archive.is_some() { f64::MAX } else { room / share };
        let free = 1.0 - self.disk_bytes() as f64 / self.options.bytes_max as f64;
        let until_cut = (held < f64::from(longest)).then_some(free.max(0.0) * full_days);
        (Some(held.min(longest.into())), longest, until_cut)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    fn check(pieces: &[(u64, i64)], now_ms: i64, expected: Option<f64>) {
        let pieces: Vec<SegmentSize> = pieces
            .iter()
            .map(|(bytes, first_ms)| SegmentSize {
                bytes: *bytes,
                first_ms: *first_ms,
                has_imports: false,
            })
            .collect();
        let days = estimate_days(&pieces, now_ms, 2 << 30, 90);
        let close = match (days, expected) {
            (Some(days), Some(expected)) => (days - expected).abs() < 0.01,
            (None, None) => true,
            _ => false,
        };
        assert!(close, "{pieces:?}: {days:?}, expected {expected:?}");
    }

    #[test]
    fn days_follow_from_the_size_limit_and_the_rate() {
        // Ten payments of 3.8 kB a second fill 2 GiB in about 15.7 hours.
        let rate = 38_000u64 * 3_600;
        check(&[(rate, 0)], HOUR, Some(0.654));
        check(&[(rate / 2, 0), (rate / 2, HOUR / 2)], HOUR, Some(0.654));
        check(&[(1_000, 0)], HOUR, Some(90.0));
        // A busy day long ago does not count.
        check(&[(rate * 100, 0), (1_000, 240 * HOUR)], 300 * HOUR, Some(90.0));
    }

    #[test]
    fn a_segment_with_imports_counts_with_neither_its_bytes_nor_its_time() {
        let live = SegmentSize { bytes: 38_000 * 3_600, first_ms: 0, has_imports: false };
        let import = SegmentSize { bytes: 1 << 30, first_ms: HOUR, has_imports: true };
        let days = |pieces: &[SegmentSize], now_ms| estimate_days(pieces, now_ms, 2 << 30, 90);
        assert_eq!(days(&[import], 2 * HOUR), None);
        assert_eq!(days(&[live, import], 2 * HOUR), days(&[live], HOUR));
    }

    #[test]
    fn too_short_a_measurement_gives_no_estimate() {
        check(&[], HOUR, None);
        check(&[(4_096, i64::MAX)], HOUR, None);
        check(&[(1 << 20, HOUR - 1_000)], HOUR, None);
        check(&[(1 << 20, HOUR + 1_000)], HOUR, None);
    }
}
