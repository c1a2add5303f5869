//! The buckets of the first layout, which 38e8aa1b wrote. The next fold of a key converts them.
//!
//! A sweep cannot convert all keys at once: their names are keyed hashes, and the documented user of
//! Valkey may not list them. A refill cannot replace them, because `ever` outlasts the journal.

use super::attempts::Attempts;
use super::buckets::FoldedSeries;
use super::labels::Labels;
use super::receipts::Receipts;
use super::ties::Winners;
use super::{Folded, decode};
use crate::series::Series;

/// The time until which events are missing, each series with its name and expiry, and the requests.
/// Its bincode begins with 0 or 1.
type FirstLayout = (Option<i64>, Vec<(u64, i64, Series)>, Attempts);

/// Reads buckets of the first layout; `None` for invalid bytes.
pub(super) fn decode_first_layout(mut bytes: &[u8]) -> Option<Folded> {
    let (missing_until_ms, stored, attempts): FirstLayout = decode(&mut bytes)?;

    let series = stored.into_iter().map(|(name, expiry_ms, series)| FoldedSeries {
        name,
        expiry_ms,
        series,
        winners: Winners::default(),
    });

    // The layout has no times of receipt, so any erasure may concern its buckets.
    let receipts = Receipts::unknown();
    Some(Folded {
        missing_until_ms,
        series: series.collect(),
        attempts,
        receipts,
        labels: Labels::default(),
    })
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;
    use verdict_rules::window::{WindowMeasure, WindowSpan};

    use super::*;
    use crate::shard::encode_into;
    use crate::valkey::Parts;

    #[test]
    fn a_fold_converts_the_buckets_and_leaves_their_receipts_unknown() {
        let now = TimestampMs(1_790_000_000_000);
        let span = WindowSpan::delayed(3_600_000, 0).unwrap();
        let mut series = FoldedSeries::empty(7, span, WindowMeasure::Events).series;
        series.add(now, None);
        series.add(now, None);

        let stored: FirstLayout = (Some(5), vec![(7, i64::MAX, series)], Attempts::default());
        let mut first = Vec::new();
        encode_into(&mut first, &stored);

        let bytes = Parts { folded: &first, ..Parts::default() }.fold([1; 6], now).unwrap();
        let compact = Parts::split(&bytes).unwrap().folded;
        assert_eq!(compact[..13], [&[2][..], &[0; 6], &[u8::MAX; 6]].concat());

        let folded = Folded::decode(compact).unwrap();
        assert_eq!(folded.missing_until_ms, Some(5));
        assert_eq!(folded.series[0].name, 7);
        assert_eq!(folded.series[0].series.slots()[0].cell.count(), 2);
    }
}
