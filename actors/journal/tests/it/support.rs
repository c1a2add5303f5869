//! A journal in a temporary folder, with a clock that the test sets.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use verdict_config::definition::Outcome;
use verdict_config::{FieldType, TimestampMs, Value};
use verdict_journal::{
    Appended, DecisionId, Hit, Journal, JournalError, JournalOptions, JournalRecovery, NewRecord,
    NewWindowEvent, RequestGuard, SearchQuery,
};
use verdict_rules::{WindowFunction, WindowRead};

pub const DAY_MS: i64 = 86_400_000;
/// Start time of the clocks, far enough from the epoch for windows to reach back.
pub const START_MS: i64 = 1_800_000_000_000;
pub const FLOW: &str = "payment";

pub struct Bench {
    pub folder: tempfile::TempDir,
    pub now: Arc<AtomicI64>,
    pub options: JournalOptions,
}

impl Bench {
    pub fn new() -> Self {
        Self::with(|_| {})
    }

    pub fn with(change: impl FnOnce(&mut JournalOptions)) -> Self {
        let mut options = JournalOptions { sync_ms_max: 5, ..JournalOptions::default() };
        change(&mut options);
        let folder = tempfile::tempdir().unwrap();
        Self { folder, now: Arc::new(AtomicI64::new(START_MS)), options }
    }

    pub fn open(&self) -> (Journal, JournalRecovery) {
        self.try_open().unwrap()
    }

    pub fn try_open(&self) -> Result<(Journal, JournalRecovery), JournalError> {
        let now = Arc::clone(&self.now);
        let clock = Arc::new(move || TimestampMs(now.load(Ordering::Relaxed)));
        Journal::open(self.path(), self.options.clone(), 7, clock)
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    pub fn pass(&self, ms: i64) {
        self.now.fetch_add(ms, Ordering::Relaxed);
    }

    pub fn at(&self) -> TimestampMs {
        TimestampMs(self.now.load(Ordering::Relaxed))
    }

    /// Writes a record with the given values and defaults for the rest.
    pub fn append(&self, journal: &Journal, values: RecordValues<'_>) -> (DecisionId, Appended) {
        self.try_append(journal, values).unwrap()
    }

    pub fn try_append(
        &self,
        journal: &Journal,
        values: RecordValues<'_>,
    ) -> Result<(DecisionId, Appended), JournalError> {
        let id = journal.next_id();
        let reasons: Vec<Arc<str>> = values.reasons.iter().map(|&reason| reason.into()).collect();
        let read = count("1h");
        let key = Value::Text(values.key.into());
        let event = NewWindowEvent {
            read: &read,
            series: journal.series(values.flow, &read, &key),
            value: None,
            at: self.at(),
            settled: None,
        };
        let appended = journal.append(NewRecord {
            id,
            at: self.at(),
            flow: values.flow,
            outcome: values.outcome,
            reasons: &reasons,
            test: values.test,
            request: values.request,
            unit: values.unit,
            open: values.open,
            sensitive: values.sensitive,
            window_events: if values.key.is_empty() { &[] } else { std::slice::from_ref(&event) },
        })?;
        Ok((id, appended))
    }
}

pub struct RecordValues<'a> {
    pub flow: &'a str,
    pub outcome: Outcome,
    pub reasons: &'a [&'a str],
    pub test: bool,
    pub request: Option<RequestGuard>,
    pub unit: Option<&'a str>,
    pub open: &'a [u8],
    pub sensitive: Option<&'a [u8]>,
    /// Key in the window of one hour; an empty key does not count.
    pub key: &'a str,
}

impl Default for RecordValues<'_> {
    fn default() -> Self {
        Self {
            flow: FLOW,
            outcome: Outcome::Approve,
            reasons: &[],
            test: false,
            request: None,
            unit: None,
            open: b"open",
            sensitive: None,
            key: "",
        }
    }
}

/// Returns a window that counts decisions by card.
pub fn count(window: &str) -> WindowRead {
    read(WindowFunction::Count, window)
}

pub fn read(function: WindowFunction, window: &str) -> WindowRead {
    let name = function.as_str();
    let value = function != WindowFunction::Count;
    let fields = if value { "card, amount" } else { "card" };
    WindowRead {
        function,
        window_ms: match window {
            "1h" => 3_600_000,
            "24h" => 86_400_000,
            other => panic!("{other}"),
        },
        grouping: Default::default(),
        key_field: 0,
        value_field: value.then_some(1),
        result: FieldType::Int,
        text: format!("{name}(\"{window}\", {fields})"),
        exact: false,
        named: None,
        money: None,
        storage: Default::default(),
    }
}

pub fn counted(journal: &Journal, key: &str, at: TimestampMs) -> i64 {
    let reading = read_window(journal, &count("1h"), &Value::Text(key.into()), at).unwrap();
    match reading.value {
        Ok(Value::Int(count)) => count,
        other => panic!("{other:?}"),
    }
}

/// Returns all hits of a query, page by page.
pub fn all(journal: &Journal, query: &SearchQuery) -> Vec<Hit> {
    let mut hits = Vec::new();
    let mut query = query.clone();
    loop {
        let page = journal.search(&query).unwrap();
        hits.extend(page.hits);
        query.cursor = page.next;
        if query.cursor.is_none() {
            return hits;
        }
    }
}

/// Returns the last file of a folder, by name, with this prefix and suffix.
pub fn last_file(folder: &Path, prefix: &str, suffix: &str) -> std::path::PathBuf {
    let mut names: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| {
            let name = path.file_name().unwrap().to_str().unwrap();
            name.starts_with(prefix) && name.ends_with(suffix)
        })
        .collect();
    names.sort();
    names.pop().unwrap()
}

/// Reads a window of [`FLOW`] for a key.
pub fn read_window(
    journal: &Journal,
    read: &WindowRead,
    key: &Value,
    at: TimestampMs,
) -> Option<verdict_rules::window::WindowReading> {
    journal.read_series(journal.series(FLOW, read, key), read, at)
}
