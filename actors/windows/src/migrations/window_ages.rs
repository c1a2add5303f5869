//! Start times of this node's velocity windows, until it has the cluster's window key and backfills them.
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
use verdict_compiler::{FlowWindows, ServedFlow, ServingState};
use verdict_config::{FieldType, TimestampMs};
use verdict_decisions::CompiledFlow;
use verdict_disk::state_files::WINDOWS_SINCE;
use verdict_disk::{Stored, parse_json};
use verdict_journal::{Journal, JournalError, SearchQuery};
use verdict_rules::WindowRead;
use verdict_rules::window::WindowMeasure;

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

#[derive(Debug, Default)]
struct KnownWindows {
    since: WindowStarts,
    /// Whether no start times were stored yet. All current windows then count as complete.
    first: bool,
    /// Whether the file is up to date.
    written: bool,
    /// Whether some windows may be those of an overlay, which can end without a change of any flow.
    has_overlays: bool,
}

/// Returns the name of a window's series, without its key. Windows with the same measure, length
/// and fields share a series. A key or a distinct value of another type is another value (5 is not
/// "5"), so the name contains each type that is no text.
fn series_text(flow: &CompiledFlow, read: &WindowRead) -> String {
    let (measure, value_field) = match WindowMeasure::of(read.function) {
        WindowMeasure::Events => ("events", None),
        WindowMeasure::Amounts => ("amounts", None),
        WindowMeasure::Squares => ("squares", None),
        WindowMeasure::Values => ("values", read.value_field),
        WindowMeasure::Last => ("last", read.value_field),
    };
    let mut series = format!("{measure}({}", read.series_text());
    if let Some(named) = &read.named
        && let Some(counted) = &named.flow
    {
        series.extend([" of ", counted, " ", named.value_type.map_or("", FieldType::as_str)]);
    }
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
        let known = match WINDOWS_SINCE.read(folder, parse) {
            Stored::Intact(since) => {
                KnownWindows { since, written: true, ..KnownWindows::default() }
            }
            Stored::Absent => KnownWindows { first: true, ..KnownWindows::default() },
            Stored::Corrupted => KnownWindows::default(),
        };
        Self { folder: folder.to_owned(), journal, known: Mutex::new(known) }
    }

    /// Records the windows of a state that is about to be served. New windows start now. Blocking.
    pub(crate) fn observe(&self, state: &ServingState, now: TimestampMs) {
        let mut known = self.known.lock();
        let gone = known.since.keys().any(|flow| !state.flows.contains_key(flow));
        let settled = state.flows.values().all(|served| served.windows.get().is_some());
        let has_overlays = !state.rollouts.live.is_empty();
        let had_overlays = std::mem::replace(&mut known.has_overlays, has_overlays);
        if settled && !gone && known.written && !had_overlays {
            return;
        }
        let mut next = WindowStarts::new();
        let overlays = state.rollouts.live.iter().filter_map(|rollout| rollout.other_flow());
        for served in state.flows.values().cloned().chain(overlays) {
            self.add_flow(&served, &known, now, &mut next);
        }
        known.first = false;
        self.store(&mut known, next);
    }

    /// Adds the windows of an overlay's flow, which count from now on. Blocking.
    pub(crate) fn observe_overlay(&self, served: &ServedFlow, now: TimestampMs) {
        let mut known = self.known.lock();
        let mut next = known.since.clone();
        self.add_flow(served, &known, now, &mut next);
        known.has_overlays = true;
        self.store(&mut known, next);
    }

    fn add_flow(
        &self,
        served: &ServedFlow,
        known: &KnownWindows,
        now: TimestampMs,
        next: &mut WindowStarts,
    ) {
        let name: &str = served.flow.name();
        let (old, since) = (known.since.get(name), next.entry(name.to_owned()).or_default());
        let mut decided: Option<bool> = None;
        let mut until_ms = Vec::new();
        for read in served.flow.windows() {
            let series = series_text(&served.flow, read);
            let at = match old.and_then(|old| old.get(&series)) {
                Some(at) => *at,
                None if known.first => COMPLETE,
                None if *decided.get_or_insert_with(|| self.has_decided(name)) => now.0,
                None => COMPLETE,
            };
            since.insert(series, at);
            until_ms.push(at.saturating_add_unsigned(if at == COMPLETE {
                0
            } else {
                read.window_ms
            }));
        }
        let last_ms = until_ms.iter().copied().max().unwrap_or(COMPLETE);
        // A flow that is shared with the previous state has its times already.
        drop(served.windows.set(FlowWindows { until_ms: until_ms.into(), last_ms }));
    }

    fn store(&self, known: &mut KnownWindows, next: WindowStarts) {
        if next == known.since && known.written {
            return;
        }
        known.since = next;
        let result = write(&self.folder, &known.since);
        known.written = result.is_ok();
        if let Err(error) = result {
            tracing::warn!(
                %error,
                file = WINDOWS_SINCE.name,
                "the ages of windows cannot be written: check the disk"
            );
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

    /// Returns the time since which a window has counted; `i64::MIN` if it has from the beginning.
    pub(crate) fn counted_since(&self, flow: &CompiledFlow, read: &WindowRead) -> Option<i64> {
        self.known.lock().since.get(flow.name().as_ref())?.get(&series_text(flow, read)).copied()
    }

    /// Returns whether the journal has a decision of a flow that windows count.
    pub(crate) fn has_decided(&self, flow: &str) -> bool {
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

fn parse(body: &[u8]) -> Result<WindowStarts, String> {
    let file: FileV1 = parse_json(body)?;

    let times = |windows: BTreeMap<String, Option<i64>>| {
        windows.into_iter().map(|(series, at)| (series, at.unwrap_or(COMPLETE))).collect()
    };
    Ok(file.flows.into_iter().map(|(flow, windows)| (flow, times(windows))).collect())
}

fn write(folder: &Path, since: &WindowStarts) -> Result<(), JournalError> {
    let times = |windows: &BTreeMap<String, i64>| {
        let at = |at: &i64| (*at != COMPLETE).then_some(*at);
        windows.iter().map(|(series, time)| (series.clone(), at(time))).collect()
    };
    let flows = since.iter().map(|(flow, windows)| (flow.clone(), times(windows))).collect();
    Ok(WINDOWS_SINCE.write_json(folder, &FileV1 { version: WINDOWS_SINCE.version, flows })?)
}
