//! Stores, events and links for the tests.

use serde::Serialize;
use serde::de::DeserializeOwned;
use verdict_config::{FieldType, TimestampMs, Value};
use verdict_rules::window::{WindowFunction, WindowMeasure, WindowReading, WindowSpan};
use verdict_windows::{
    Batch, Change, Event, EventValue, Query, Request, Scope, StoreOptions, WindowStore,
};

pub const NOW: TimestampMs = TimestampMs(1_800_000_000_000);
pub const MINUTE: WindowSpan = WindowSpan::new(60_000).unwrap();
pub const PAGE_BYTES: usize = 64 << 10;

pub const fn after(ms: i64) -> TimestampMs {
    TimestampMs(NOW.0 + ms)
}

pub fn payment() -> Scope {
    Scope::of_flow("payment")
}

pub fn store(epoch: u64) -> WindowStore {
    bounded(StoreOptions::default().series_max, epoch)
}

pub fn bounded(series_max: usize, epoch: u64) -> WindowStore {
    let store = WindowStore::new(StoreOptions { series_max, ..StoreOptions::default() }, epoch);
    store.set_shared(true);
    store
}

/// Returns the name of a key's series. Keys below 1,000 share a shard.
pub fn name(key: u64, measure: WindowMeasure) -> u128 {
    let low = (key * 4 + measure as u64 + 1).wrapping_mul(0xd6e8_feb8_6659_fd93);
    u128::from((1 << 40) + key / 1_000) << 64 | u128::from(low)
}

pub fn event(key: u64, measure: WindowMeasure, at: TimestampMs, value: i64) -> Event {
    let value = EventValue::of(measure, &Value::Int(value));
    Event {
        series: name(key, measure),
        span: MINUTE,
        measure,
        at,
        value,
        settled: None,
        in_valkey: false,
    }
}

/// Returns the events of one decision, one of each measure.
pub fn events(key: u64, at: TimestampMs, value: i64) -> [Event; 4] {
    [WindowMeasure::Events, WindowMeasure::Amounts, WindowMeasure::Values, WindowMeasure::Last]
        .map(|measure| event(key, measure, at, value))
}

pub fn record(store: &WindowStore, events: &[Event], request: Option<Request>) {
    store.record(&Change { scope: payment(), events, request }, NOW);
}

pub fn count_one(store: &WindowStore, key: u64, at: TimestampMs) {
    record(store, &[event(key, WindowMeasure::Events, at, 0)], None);
}

pub fn query(key: u64, function: WindowFunction, as_of: TimestampMs) -> Query {
    let series = name(key, WindowMeasure::of(function));
    Query { series, span: MINUTE, function, result: FieldType::Int, as_of }
}

/// Returns the count of a key, and whether it is complete.
pub fn count(store: &WindowStore, key: u64, as_of: TimestampMs) -> (i64, bool) {
    match store.read(query(key, WindowFunction::Count, as_of)) {
        WindowReading { value: Ok(Value::Int(count)), complete, .. } => (count, complete),
        other => panic!("{other:?}"),
    }
}

pub fn encode(message: &impl Serialize) -> Vec<u8> {
    bincode::serde::encode_to_vec(message, bincode::config::standard()).unwrap()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let config = bincode::config::standard().with_limit::<{ 16 << 20 }>();
    bincode::serde::decode_from_slice(bytes, config).ok().map(|(message, _)| message)
}

/// Sends batches through their encoding until the receiver has everything, and returns them.
pub fn catch_up(to: &WindowStore, origin: u64, from: &WindowStore, bytes: usize) -> Vec<Batch> {
    let mut batches: Vec<Batch> = Vec::new();
    while batches.last().is_none_or(|last| !last.is_end) {
        let batch = decode(&encode(&from.batch(&to.cursor(origin), &|_| true, bytes))).unwrap();
        to.apply(origin, &batch, NOW).unwrap();
        batches.push(batch);
        assert!(batches.len() < 10_000, "paging does not end");
    }
    batches
}

pub fn snapshot_bytes(store: &WindowStore) -> Vec<u8> {
    let mut bytes = Vec::new();
    store.begin_snapshot();
    store.finish_snapshot().unwrap().encode_into(&mut bytes);
    bytes
}

pub fn restored(bytes: &[u8], series_max: usize, epoch: u64) -> WindowStore {
    let options = StoreOptions { series_max, ..StoreOptions::default() };
    let store = WindowStore::restore(options, epoch, bytes).unwrap();
    store.set_shared(true);
    store
}
