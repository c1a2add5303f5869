//! The gaps between arrivals of positive labels: the usual ones, and those that may be outages.

use std::ops::Range;

use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;

use super::HOLD_MS_MAX;
use crate::set::SetRow;

/// Labels may be this much later than usual, as over a long weekend or before a weekly file.
pub(super) const SLACK_MS: i64 = 4 * DAY_MS;
/// The assumed gap between files until a feed has shown its own.
pub(super) const FIRST_GAP_MS: i64 = 7 * DAY_MS;
/// The labels that an outage must have cost. The longest of many gaps is long by chance.
const EXPECTED_MIN: f64 = 10.0;
/// The same for a gap of [`HOLD_MS_MAX`], which may have held a small firm's job.
const LONG_GAP_EXPECTED_MIN: f64 = 5.0;

/// A long gap whose labels did not follow at its end, as those of a monthly file would.
pub(super) struct Outage {
    pub span: Range<TimestampMs>,
    /// The labels that usually arrive in so much time.
    pub expected: f64,
}

pub(super) const fn length_ms(span: &Range<TimestampMs>) -> i64 {
    span.end.0.saturating_sub(span.start.0)
}

/// Returns whether a pause is half as long again as the usual gap, and longer than a long weekend.
pub(super) const fn is_overdue(pause_ms: i64, gap_ms: i64) -> bool {
    pause_ms >= SLACK_MS && pause_ms / 3 > gap_ms / 2
}

/// Returns the outages between ascending times of arrival.
pub(super) fn find_outages(arrivals: &[TimestampMs]) -> Vec<Outage> {
    let whole_ms = total_ms(gaps(arrivals).map(|gap| length_ms(&gap)));
    let arrived_by = |at: i64| arrivals.partition_point(|arrival| arrival.0 <= at);
    let expected_in = |span: &Range<TimestampMs>, working_ms: i64| {
        arrivals.len() as f64 * length_ms(span) as f64 / working_ms.max(1) as f64
    };

    let is_suspect = |gap: &Range<TimestampMs>| {
        let expected = expected_in(gap, whole_ms.saturating_sub(length_ms(gap)));
        let backlog = arrived_by(gap.end.0.saturating_add(DAY_MS)) - arrived_by(gap.start.0);
        expected >= LONG_GAP_EXPECTED_MIN && (backlog as f64) < expected / 2.0
    };
    let long_gaps = gaps(arrivals).filter(|gap| length_ms(gap) >= SLACK_MS);
    let suspects: Vec<_> = long_gaps.filter(is_suspect).collect();

    // One outage must not lower the rate by which another is judged.
    let working_ms = whole_ms.saturating_sub(total_ms(suspects.iter().map(length_ms)));
    let confirm = |span: Range<TimestampMs>| {
        let expected = expected_in(&span, working_ms);
        let is_long = length_ms(&span) >= HOLD_MS_MAX;
        (is_long || expected >= EXPECTED_MIN).then_some(Outage { span, expected })
    };
    suspects.into_iter().filter_map(confirm).collect()
}

/// Returns the second longest time between live arrivals, apart from outages. The longest one may
/// have been an outage whose labels followed.
pub(super) fn usual_gap_ms(positives: &[&SetRow]) -> i64 {
    let live = positives.iter().filter(|row| !row.context.is_imported);
    let live: Vec<TimestampMs> = live.map(|row| row.labelled_at).collect();
    let outages = find_outages(&live);

    let usual = gaps(&live).filter(|gap| outages.iter().all(|outage| outage.span != *gap));
    let mut lengths: Vec<i64> = usual.map(|gap| length_ms(&gap)).collect();
    lengths.sort_unstable();
    lengths.pop();

    let has_shown_rhythm = total_ms(lengths.iter().copied()) >= FIRST_GAP_MS;
    let longest_ms = gaps(&live).map(|gap| length_ms(&gap)).fold(FIRST_GAP_MS, i64::max);
    lengths.pop().filter(|_| has_shown_rhythm).unwrap_or(longest_ms)
}

fn gaps(arrivals: &[TimestampMs]) -> impl Iterator<Item = Range<TimestampMs>> {
    arrivals.windows(2).map(|pair| pair[0]..pair[1])
}

fn total_ms(lengths: impl Iterator<Item = i64>) -> i64 {
    lengths.fold(0, i64::saturating_add)
}
