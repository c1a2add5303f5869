//! Tests of the end of series.

use verdict_config::Value;
use verdict_rules::window::WindowFunction;

use crate::support::{NOW, after, count_one, query, store};

#[test]
fn a_series_ends_by_the_time_of_its_flow_and_a_later_read_of_it_is_incomplete() {
    let (store, tomorrow) = (store(1), after(86_400_000));
    let read = |key, at| store.read(query(key, WindowFunction::Count, at));
    count_one(&store, 1, NOW);
    // The flow's requests may be a day late.
    assert_eq!(store.forget_ended(tomorrow, |_| true), 0);
    count_one(&store, 2, after(90_000));
    assert_eq!(store.forget_ended(tomorrow, |_| true), 0, "it ended less than a window ago");
    assert_eq!(read(1, NOW).value, Ok(Value::Int(1)));

    count_one(&store, 2, after(150_000));
    assert_eq!(store.forget_ended(NOW, |_| true), 0, "the clock has not reached its end");
    assert_eq!(store.forget_ended(tomorrow, |_| true), 1);
    assert!(!read(1, NOW).complete);
    assert!(read(1, after(150_000)).complete);
    assert_eq!(read(2, after(150_000)).value, Ok(Value::Int(1)));
    assert_eq!(store.forget_ended(tomorrow, |_| false), 1, "a deleted flow goes by the clock");
}
