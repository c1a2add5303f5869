//! The bytes of a key in Valkey, against the embedded store.

use std::sync::Arc;

use proptest::prelude::*;
use verdict_config::Value;
use verdict_rules::window::WindowFunction::{Count, Distinct, Last, Max, Sum};
use verdict_windows::Event;
use verdict_windows::valkey::{Content, Entry, Folded, Parts, Source};

use crate::support::*;

fn append(bytes: &mut Vec<u8>, source: Source, events: [Event; 4]) {
    for (_, entry) in
        Entry::of_frame(source, &events.map(|event| Event { in_valkey: true, ..event }))
    {
        bytes.extend(entry.encode());
    }
}

fn content(bytes: &[u8], request: Option<u128>) -> Option<Content> {
    let parts = Parts::split(bytes)?;
    Some(Content::new(
        Arc::new(Folded::decode(parts.folded)?),
        Entry::decode_all(parts.tail)?,
        &Source::new(0, request, NOW.0),
    ))
}

proptest! {
    #[test]
    fn any_folds_give_the_values_of_the_embedded_store(
        steps in prop::collection::vec((-3_000..9_000_i64, 0..90_i64, any::<bool>()), 1..80),
    ) {
        let (store, mut bytes, mut ms) = (store(1), vec![0; 10], 0);
        for (id, (step_ms, value, folds)) in (1..).zip(steps) {
            ms += step_ms;
            record(&store, &events(1, after(ms), value), None);
            append(&mut bytes, Source::new(id, Some(id), NOW.0), events(1, after(ms), value));
            if folds {
                bytes = Parts::split(&bytes).unwrap().fold([1; 6], NOW).unwrap();
            }
            for query in [Count, Sum, Max, Distinct, Last].map(|it| query(1, it, after(ms))) {
                let read = content(&bytes, None).unwrap().read(query, None, false);
                prop_assert_eq!(read, store.read(query));
            }
        }
        prop_assert!(content(&bytes[..bytes.len() - 1], None).is_none());
    }
}

#[test]
fn two_attempts_count_once_before_and_after_the_double_is_taken_out() {
    let mut bytes = vec![0; 10];
    let [first, double] = [1, 2].map(|id| Source::new(id, Some(7), NOW.0));
    for source in [first, double, Source { takes_out: true, request: None, ..double }] {
        append(&mut bytes, source, events(1, NOW, 5));
        let sum =
            |request| content(&bytes, request).unwrap().read(query(1, Sum, NOW), None, true).value;
        assert_eq!([sum(None), sum(Some(7))], [Ok(Value::Int(5)), Ok(Value::Int(0))]);
    }
}
