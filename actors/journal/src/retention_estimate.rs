//! Estimate of the journal's real retention time, from its size limit and its current growth. If
//! records are dropped before `days_max`, this estimate is the only sign of it.

/// Minimum time over which the rate is measured, in milliseconds. A short burst says nothing about
/// days.
const MEASURED_MIN_MS: i64 = 60_000;
/// Maximum time over which the rate is measured, in milliseconds: a day including its night.
const MEASURED_MAX_MS: i64 = 86_400_000;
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
