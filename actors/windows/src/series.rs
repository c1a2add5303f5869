//! The names of the series that a request reads. A series has the buckets of one window and one key.

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_config::Value;
use verdict_decisions::{CompiledFlow, Session, WindowEvent, WindowQuery};
use verdict_journal::{Journal, KeyWindows, SeriesId};
use verdict_rules::WindowRead;

/// The series that a request has read, each with its window.
pub type ReadSeries = Vec<(Arc<WindowRead>, SeriesId)>;

/// Series of the keys of one request. It computes one hash for each key.
struct RequestKeys<'a> {
    journal: &'a Journal,
    flow: &'a CompiledFlow,
    keys: SmallVec<[KeySeries<'a>; 2]>,
}

struct KeySeries<'a> {
    key_field: u32,
    key: &'a Value,
    /// In the order of the flow's windows.
    series: Arc<[SeriesId]>,
    /// Position of the key's next query.
    next: usize,
}

impl<'a> RequestKeys<'a> {
    /// Returns the series of the next query. Queries come in the order of the flow's windows, and
    /// those of a key are complete.
    fn next_series(&mut self, query: &'a WindowQuery) -> SeriesId {
        let key_field = query.read.key_group();
        let windows = KeyWindows {
            flow: self.flow.name(),
            flow_hash: self.flow.content_hash(),
            windows: self.flow.windows(),
            key_field,
        };

        let known = self.keys.iter().position(|key| key.key_field == key_field);
        let position = known.unwrap_or_else(|| {
            let series = self.journal.series_of_key(windows, &query.key);
            self.keys.push(KeySeries { key_field, key: &query.key, series, next: 0 });
            self.keys.len() - 1
        });

        let key = &mut self.keys[position];
        // Windows over the money of two flows may differ in the currency that their keys hold.
        if *key.key != query.key {
            key.key = &query.key;
            key.series = self.journal.series_of_key(windows, &query.key);
        }
        key.next += 1;
        let series = key.series.get(key.next - 1).copied();
        series.unwrap_or_else(|| self.journal.series(self.flow.name(), &query.read, &query.key))
    }
}

/// Returns the series of a session's windows.
#[must_use]
pub fn series_of_session(journal: &Journal, session: &Session) -> ReadSeries {
    let mut keys = RequestKeys { journal, flow: session.flow(), keys: SmallVec::new() };
    let queries = session.window_queries().iter();
    queries.map(|query| (Arc::clone(&query.read), keys.next_series(query))).collect()
}

/// Returns the series of an event. Most series were already read for the same request.
pub(crate) fn series_of_event(
    journal: &Journal,
    flow: &str,
    event: &WindowEvent,
    read: &ReadSeries,
) -> SeriesId {
    let known = read.iter().find(|(read, _)| Arc::ptr_eq(read, &event.read));
    match known.filter(|_| event.read.adds_to_read_series()) {
        Some((_, series)) => *series,
        None => journal.series(flow, &event.read, &event.key),
    }
}
