//! The daily number of audits: cases for a random sample of a classifier's confident answers. Pure.

use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;

use super::{Book, Index};

impl Book {
    /// Returns how many audits a flow may open now.
    ///
    /// Half of the daily number opens at once, so that a new flow soon has an accuracy. The rest
    /// opens at even intervals, so that the sample of a busy flow covers the whole day.
    pub fn audit_room(&self, flow: &str, per_day: u16, now: TimestampMs) -> usize {
        let opened = self.ascending((Index::Audit, flow), now.0.saturating_sub(DAY_MS));
        let times: Vec<i64> = opened.map(|(opened_ms, ..)| opened_ms).collect();
        let interval_ms = DAY_MS / i64::from(per_day.max(1));
        let is_due = times.last().is_none_or(|last| now.0.saturating_sub(*last) >= interval_ms);

        let per_day = usize::from(per_day);
        let paced = (per_day / 2).saturating_sub(times.len()).max(is_due.into());

        // A queue that nobody works must not grow.
        let waiting = self.ascending((Index::AuditWaiting, flow), i64::MIN).count();
        paced.min(per_day.saturating_sub(times.len().max(waiting)))
    }
}

#[cfg(test)]
mod tests {
    use verdict_actors::reviews::Reviewable;
    use verdict_config::definition::QueueDefinition;
    use verdict_config::time::HOUR_MS;

    use super::*;

    fn open(book: &mut Book, id: u128, is_audit: bool, now: TimestampMs) -> Vec<u64> {
        let flow = "verify".to_owned();
        let unit_hash = Some("shop".to_owned());
        let decision = Reviewable { id, flow, unit_hash, is_audit, ..Reviewable::default() };
        book.open(&QueueDefinition::default(), vec![decision], (None, now)).cases
    }

    /// Returns the audits that a busy flow opens in each hour of three days.
    fn audits_by_hour(are_resolved: bool) -> Vec<usize> {
        let mut book = Book::default();
        let mut by_hour = Vec::new();
        for hour in 0..72 {
            let now = TimestampMs(hour * HOUR_MS);
            let room = book.audit_room("verify", 12, now);
            for _ in 0..room {
                let id = book.head.last_id + 1;
                open(&mut book, id.into(), true, now);
                let mut case = book.case(id).unwrap();
                case.sequence = are_resolved.then_some(id);
                book.put(&case);
            }
            by_hour.push(room);
        }
        by_hour
    }

    #[test]
    fn audits_keep_the_daily_number_and_spread_over_the_day() {
        let by_hour = audits_by_hour(true);
        assert_eq!(by_hour[..3], [6, 0, 1]);
        assert!(by_hour.windows(24).all(|day| day.iter().sum::<usize>() <= 12), "{by_hour:?}");
        assert!(by_hour[48..].chunks(4).all(|hours| hours.contains(&1)), "{by_hour:?}");

        assert_eq!(audits_by_hour(false).iter().sum::<usize>(), 12);
        assert_eq!(Book::default().audit_room("verify", 0, TimestampMs(0)), 0);
    }

    #[test]
    fn an_audit_shares_no_case_and_stays_out_of_the_sample_for_a_threshold() {
        let mut book = Book::default();
        let now = TimestampMs(0);
        let cases = [(1, true), (2, false), (3, true), (4, false)]
            .map(|(id, is_audit)| open(&mut book, id, is_audit, now));
        assert_eq!(cases, [[1], [2], [3], [2]]);
        assert!(book.case(1).unwrap().sampled);
        assert_eq!(book.sample("verify").waiting, 0);
    }
}
