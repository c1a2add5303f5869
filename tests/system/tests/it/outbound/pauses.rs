//! The pauses between attempts.

use std::time::{Duration, UNIX_EPOCH};

use verdict_backoff::BackOff;
use verdict_outbound::{RetryPauses, read_retry_after};

#[test]
fn a_back_off_doubles_to_its_limit_and_begins_again() {
    let mut pauses = BackOff::new(Duration::from_secs(1), Duration::from_secs(12));
    assert_eq!([(); 6].map(|()| pauses.next_pause().as_secs()), [1, 2, 4, 8, 12, 12]);
    assert_eq!(pauses.next_pause_up_to(Duration::from_secs(5)).as_secs(), 5);
    assert_eq!(pauses.next_pause().as_secs(), 10);
    pauses.reset();
    assert_eq!(pauses.next_pause().as_secs(), 1);

    let mut endless = BackOff::new(Duration::from_secs(1), Duration::MAX);
    assert_eq!((0..100).map(|_| endless.next_pause()).last(), Some(Duration::MAX));
}

#[test]
fn pauses_double_vary_and_follow_a_date_for_at_most_an_hour() {
    let mut pauses = RetryPauses::new(Duration::from_secs(1));
    for seconds in [1, 2, 4, 8, 16, 32, 64, 64].map(Duration::from_secs) {
        assert!((seconds..seconds * 5 / 4).contains(&pauses.next_pause(None)));
    }
    let first = pauses.next_pause(None);
    assert!((0..100).any(|_| pauses.next_pause(None) != first));
    let mut ask = |text: &str| {
        let headers = [(http::header::RETRY_AFTER, text.parse().unwrap())].into_iter().collect();
        pauses.next_pause(read_retry_after(&headers, UNIX_EPOCH)).as_secs()
    };
    assert!((600..750).contains(&ask("Thu, 01 Jan 1970 00:10:00 GMT")));
    assert!((3_600..4_500).contains(&ask("18446744073709551615")));
    assert!((100..125).contains(&ask("99.5")));
    for invalid in ["soon", "-100", "inf", "NaN"] {
        assert!((64..80).contains(&ask(invalid)), "{invalid}");
    }
}
