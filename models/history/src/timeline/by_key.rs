//! The work of a timeline, split by the keys of its windows.
//!
//! A series depends only on the events of its key. So any process that gets the work of one key in
//! the order of time computes the values of one run, and needs memory for that key alone.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::{TimestampMs, Value};
use verdict_decisions::record::StoredValue;
use verdict_decisions::{CountedDecision, Session, WindowEvent};
use verdict_windows::{Query, canonical_bytes};

use super::{KeyHashes, PastDecision, Timeline, counted, empty_store, hash};

/// Maximum series of finished keys. A new store for each key would be slower.
const FINISHED_SERIES_MAX: u64 = 4_096;

/// What one decision reads and adds under one key. Windows are positions in the flow.
#[derive(Debug, Serialize, Deserialize)]
pub struct KeyWork {
    key: StoredValue,
    reads: Vec<usize>,
    events: Vec<KeyEvent>,
}

#[derive(Debug, Serialize, Deserialize)]
struct KeyEvent {
    /// The number and the arrival of the label that causes it.
    label: Option<(usize, i64)>,
    window: usize,
    after_decision_ms: i64,
    value: Option<StoredValue>,
}

impl KeyWork {
    /// Returns the read of one window. A training set has no keys, so it numbers its series.
    #[must_use]
    pub fn read(series: i64, window: usize) -> Self {
        Self { key: (&Value::Int(series)).into(), reads: vec![window], events: Vec::new() }
    }

    /// Returns one event of a numbered series, at the time of [`Timeline::apply`].
    #[must_use]
    pub fn event(series: i64, window: usize, value: Option<StoredValue>) -> Self {
        let event = KeyEvent { label: None, window, after_decision_ms: 0, value };
        Self { key: (&Value::Int(series)).into(), reads: Vec::new(), events: vec![event] }
    }
}

fn find_work<'w>(all: &'w mut Vec<(u128, KeyWork)>, hash: u128, key: &Value) -> &'w mut KeyWork {
    let position = all.iter().position(|(known, _)| *known == hash).unwrap_or(all.len());
    if position == all.len() {
        all.push((hash, KeyWork { key: key.into(), reads: Vec::new(), events: Vec::new() }));
    }
    &mut all[position].1
}

impl Timeline {
    /// Sets whether the caller gives all values to [`Self::begin_with`], so that nothing is counted.
    #[must_use]
    pub fn with_given_windows(self, is_split: bool) -> Self {
        Self { is_split, ..self }
    }

    /// Counts only the windows over outcomes. The caller gives the others to [`Self::begin_with`].
    #[must_use]
    pub fn counting_only_outcomes(self) -> Self {
        let windows = self.flow.windows();
        let is_given = |position: &usize| !self.flow.counts_outcomes(&windows[*position]);
        let given: Vec<usize> = (0..windows.len()).filter(is_given).collect();
        let is_split = given.len() == windows.len();
        Self { given, is_split, ..self }
    }

    /// Returns the work of a decision, by the hash of each key. A rejected request has none.
    pub fn split(&mut self, past: &PastDecision, is_read: bool) -> Vec<(u128, KeyWork)> {
        let Ok(session) = self.open_session(past) else { return Vec::new() };
        let events = session.window_events(past.outcome, &mut self.scratch);
        self.split_events(self.flow.name(), past, events, is_read.then_some(&session))
    }

    /// Returns the work that [`Self::count_only`] would do, by the hash of each key.
    #[must_use]
    pub fn split_counted(&mut self, flow: &str, past: &PastDecision) -> Vec<(u128, KeyWork)> {
        self.move_lists_to(past);
        let events = self.events_of(&counted(flow, past, past.outcome));
        self.split_events(flow, past, events, None)
    }

    fn split_events(
        &self,
        flow: &str,
        past: &PastDecision,
        events: Vec<WindowEvent>,
        reader: Option<&Session>,
    ) -> Vec<(u128, KeyWork)> {
        let mut causes = vec![(None, events)];
        for (number, &(value, arrival)) in past.labels.iter().enumerate() {
            let decision = counted(flow, past, past.outcome);
            let label = CountedDecision { label: Some((value, arrival)), ..decision };
            causes.push((Some((number, arrival.0)), self.events_of(&label)));
        }
        let mut all = Vec::new();
        let mut keys = KeyHashes::default();
        for query in reader.into_iter().flat_map(Session::window_queries) {
            let work = find_work(&mut all, keys.of(&query.key), &query.key);
            work.reads.extend(self.position(&query.read));
        }
        for (label, events) in &causes {
            for WindowEvent { read, key, value, at } in events {
                let Some(window) = self.position(read) else { continue };
                find_work(&mut all, keys.of(key), key).events.push(KeyEvent {
                    label: *label,
                    window,
                    after_decision_ms: at.0.wrapping_sub(past.as_of.0),
                    value: value.as_ref().map(Into::into),
                });
            }
        }
        all
    }

    /// Returns the known values of the windows that a decision reads, and then counts its events.
    pub fn apply(&mut self, work: &KeyWork, as_of: TimestampMs) -> Vec<(usize, StoredValue)> {
        self.advance(as_of);
        let key = match &work.key {
            // The usual conversion sorts a set, but the order of a pair matters.
            StoredValue::Set(parts) => {
                Value::Set(parts.iter().map(|it| it.as_str().into()).collect())
            }
            single => Value::from(single),
        };
        let key_hash = hash(&canonical_bytes(&key));
        let read = |&window: &usize| {
            let name = (*self.series.get(window)?)? ^ key_hash;
            let query = Query::of(name, &self.flow.windows()[window], as_of)?;
            Some((window, StoredValue::from(&self.store.read(query).value.ok()?)))
        };
        let values = work.reads.iter().filter_map(read).collect();
        for cause in work.events.chunk_by(|one, next| one.label == next.label) {
            let events = cause.iter().filter_map(|event| {
                Some(WindowEvent {
                    read: Arc::clone(self.flow.windows().get(event.window)?),
                    key: key.clone(),
                    value: event.value.as_ref().map(Into::into),
                    at: TimestampMs(as_of.0.wrapping_add(event.after_decision_ms)),
                })
            });
            let events = self.stored(&events.collect::<Vec<_>>());
            match cause[0].label {
                Some((_, at)) => self.waiting.entry(TimestampMs(at)).or_default().extend(events),
                None => self.add(&events, as_of),
            }
        }
        values
    }

    /// Ends the work of the keys so far. The next key may begin at an earlier time.
    pub fn finish_key(&mut self) {
        self.waiting.clear();
        if self.store.series_count() > FINISHED_SERIES_MAX {
            self.store = empty_store();
        }
    }
}
