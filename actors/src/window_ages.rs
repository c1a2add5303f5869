//! Start times of this node's velocity windows.
//!
//! A window that a flow had from its start has counted all of the flow's decisions. A window that a
//! change adds later has not. Until it has counted for its full length, responses say
//! `windows_partial`.
//!
//! A small file next to the journal stores the start times, so that a restart does not make a
//! window look complete. A journal without that file was written by an older program, and its
//! windows count as complete.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_config::{FieldType, TimestampMs};
use verdict_decisions::CompiledFlow;
use verdict_rules::WindowRead;
use verdict_rules::window::WindowMeasure;

use crate::catalogue::{FlowWindows, ServingState};
use crate::journal::{Journal, JournalError, SearchQuery, files};

const FILE_NAME: &str = "windows.since";
const VERSION: u32 = 1;
/// Start time of a window that has counted from the beginning.
const COMPLETE: i64 = i64::MIN;
/// Maximum pages of the search for one decision of a flow. Beyond them, the flow counts as one that
/// has decided.
const PAGES_MAX: usize = 16;

/// Start time of each window, by flow and series.
type WindowStarts = BTreeMap<String, BTreeMap<String, i64>>;

#[derive(Serialize, Deserialize)]
struct FileV1 {
    version: u32,
    /// Milliseconds since the epoch; `null`: from the beginning.
    flows: BTreeMap<String, BTreeMap<String, Option<i64>>>,
}

/// Start times of this node's windows.
pub(crate) struct WindowAges {
    folder: PathBuf,
    journal: Journal,
    known: Mutex<KnownWindows>,
}

impl std::fmt::Debug for WindowAges {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "WindowAges({:?})", self.known.lock())
    }
}

#[derive(Debug)]
struct KnownWindows {
    since: WindowStarts,
    /// Whether no start times were stored yet. All current windows then count as complete.
    first: bool,
    /// Whether the file is up to date.
    written: bool,
}

/// Returns the name of a window's series, without its key. Windows with the same measure, length
/// and fields share a series. A key or a distinct value of another type is another value (5 is not
/// "5"), so the name contains each type that is no text.
fn series_text(flow: &CompiledFlow, read: &WindowRead) -> String {
    let (measure, value_field) = match WindowMeasure::of(read.function) {
        WindowMeasure::Events => ("events", None),
        WindowMeasure::Amounts => ("amounts", None),
        WindowMeasure::Values => ("values", read.value_field),
    };
    let fields = read.text.split_once('(').map_or(read.text.as_str(), |(_, fields)| fields);
    let mut series = format!("{measure}({fields}");
    for slot in [Some(read.key_field), value_field].into_iter().flatten() {
        let Some((name, field)) = flow.schema().field(slot) else { continue };
        if !matches!(field.field_type, FieldType::Symbol | FieldType::String) {
            series.extend([" ", name, ": ", field.field_type.as_str()]);
        }
    }
    series
}

impl WindowAges {
    /// Reads the start times from the journal's folder. If the file is unreadable, every window
    /// counts as new. Responses then say `windows_partial`; taking a window for complete would be a
    /// silent error.
    pub(crate) fn open(folder: &Path, journal: Journal) -> Self {
        let known = match read(folder) {
            Ok(Some(since)) => KnownWindows { since, first: false, written: true },
            Ok(None) => KnownWindows { since: WindowStarts::new(), first: true, written: false },
            Err(detail) => {
                tracing::warn!(
                    file = FILE_NAME,
                    detail,
                    "the ages of windows are lost: decisions say windows_partial until each \
                         window is full again"
                );
                KnownWindows { since: WindowStarts::new(), first: false, written: false }
            }
        };
        Self { folder: folder.to_owned(), journal, known: Mutex::new(known) }
    }

    /// Records the windows of a state that is about to be served. New windows start now. Blocking.
    pub(crate) fn observe(&self, state: &ServingState, now: TimestampMs) {
        let mut known = self.known.lock();
        let gone = known.since.keys().any(|flow| !state.flows.contains_key(flow));
        let settled = state.flows.values().all(|served| served.windows.get().is_some());
        if settled && !gone && known.written {
            return;
        }
        let before = std::mem::take(&mut known.since);
        let first = std::mem::take(&mut known.first);
        for (name, served) in state.flows.iter() {
            let old = before.get(name);
            let mut since = BTreeMap::new();
            let mut decided: Option<bool> = None;
            for read in served.flow.windows() {
                let series = series_text(&served.flow, read);
                let at = match old.and_then(|old| old.get(&series)) {
                    Some(at) => *at,
                    None if first => COMPLETE,
                    None if *decided.get_or_insert_with(|| self.has_decided(name)) => now.0,
                    None => COMPLETE,
                };
                since.insert(series, at);
            }
            let until = |read: &std::sync::Arc<WindowRead>| {
                let at = since.get(&series_text(&served.flow, read)).copied().unwrap_or(COMPLETE);
                at.saturating_add_unsigned(if at == COMPLETE { 0 } else { read.window_ms })
            };
            let until_ms: Box<[i64]> = served.flow.windows().iter().map(until).collect();
            let last_ms = until_ms.iter().copied().max().unwrap_or(COMPLETE);
            // A flow that is shared with the previous state has its times already.
            drop(served.windows.set(FlowWindows { until_ms, last_ms }));
            known.since.insert(name.clone(), since);
        }
        if before != known.since || !known.written {
            known.written = match write(&self.folder, &known.since) {
                Ok(()) => true,
                Err(error) => {
                    tracing::warn!(
                        %error,
                        file = FILE_NAME,
                        "the ages of windows cannot be written: check the disk"
                    );
                    false
                }
            };
        }
    }

    /// Returns the windows that would start to count with a flow that is not served yet, although
    /// the flow has decided on this node. Blocking.
    pub(crate) fn young_windows(&self, flow: &CompiledFlow) -> Vec<String> {
        let known = self.known.lock().since.get(flow.name().as_ref()).cloned().unwrap_or_default();
        let mut seen = BTreeSet::new();
        let new =
            flow.windows().iter().filter(|read| !known.contains_key(&series_text(flow, read)));
        let new: Vec<String> = new
            .filter(|read| seen.insert(series_text(flow, read)))
            .map(|read| read.text.clone())
            .collect();
        if new.is_empty() || !self.has_decided(flow.name()) { Vec::new() } else { new }
    }

    /// Returns whether the journal has a decision of a flow that windows count.
    fn has_decided(&self, flow: &str) -> bool {
        let mut query =
            SearchQuery { flow: Some(flow.to_owned()), limit: 1, ..SearchQuery::default() };
        for _ in 0..PAGES_MAX {
            match self.journal.search(&query) {
                Ok(page) if !page.hits.is_empty() => return true,
                Ok(page) => match page.next {
                    Some(next) => query.cursor = Some(next),
                    None => return false,
                },
                Err(_) => return true,
            }
        }
        true
    }
}

fn read(folder: &Path) -> Result<Option<WindowStarts>, String> {
    let bytes = match std::fs::read(folder.join(FILE_NAME)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    let file: FileV1 = serde_json::from_slice(&bytes)
        .map_err(|error| verdict_config::error_messages::plain_json_error_at(&error))?;
    if file.version != VERSION {
        return Err(format!("version {} is not known to this program", file.version));
    }
    let times = |windows: BTreeMap<String, Option<i64>>| {
        windows.into_iter().map(|(series, at)| (series, at.unwrap_or(COMPLETE))).collect()
    };
    Ok(Some(file.flows.into_iter().map(|(flow, windows)| (flow, times(windows))).collect()))
}

fn write(folder: &Path, since: &WindowStarts) -> Result<(), JournalError> {
    let times = |windows: &BTreeMap<String, i64>| {
        let at = |at: &i64| (*at != COMPLETE).then_some(*at);
        windows.iter().map(|(series, time)| (series.clone(), at(time))).collect()
    };
    let flows = since.iter().map(|(flow, windows)| (flow.clone(), times(windows))).collect();
    let text = serde_json::to_vec(&FileV1 { version: VERSION, flows }).unwrap_or_default();
    files::replace_file(folder, FILE_NAME, &text)
}
