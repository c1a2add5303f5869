//! Export of the exposures and outcomes of one experiment from this node's journal.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::TimestampMs;
use verdict_experiments::design::Design;
use verdict_experiments::event::{Event, EventKind, UnitId};
use verdict_experiments::export::{ExportSelection, ExportedEvent};
use verdict_journal::{DecisionId, EventCursor, EventFrame};

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::NewOutcomeInput;
use crate::handle::parts::Experiments;
use crate::handle::regions::Router;

/// A page ends with the record that makes its JSON larger than this many bytes.
const PAGE_BYTES: usize = 2 << 20;
/// Maximum time in milliseconds by which `until` may be ahead of this node's clock.
const UNTIL_AHEAD_MS_MAX: i64 = 60_000;

/// A request for a page of one node's events.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct EventQuery {
    /// Earliest time of recording in milliseconds since the epoch, inclusive.
    pub since_ms: i64,
    /// Latest time of recording, exclusive.
    pub until_ms: i64,
    /// The start of the page.
    pub cursor: EventCursor,
    /// The page ends with the record that completes this many lines.
    pub limit: usize,
}

/// A page of one node's events, in the order of its journal.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct EventPage {
    /// The lines.
    pub lines: Vec<ExportedEvent>,
    /// The start of the next page; `None` at the end.
    pub next: Option<EventCursor>,
    /// Corrupted records and ranges that the page lacks.
    pub unreadable: u64,
    /// The time before which retention has dropped records, if they belong to this page.
    pub retained_since: Option<TimestampMs>,
}

impl Experiments<'_> {
    /// Reads a page of an experiment's events. From then on no record gets a time before
    /// `query.until_ms`, so the export that begins there misses and repeats nothing.
    ///
    /// # Errors
    /// `until_ms` is in this node's future, or the journal fails.
    pub async fn export_events(
        self,
        design: Arc<Design>,
        query: EventQuery,
        sees_units: bool,
    ) -> Result<EventPage, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let (until, now) = (TimestampMs(query.until_ms), verdict_supervision::clock::now());
        if until.0.saturating_sub(now.0) > UNTIL_AHEAD_MS_MAX {
            let text = format!("the export ends at {until}, but this node's clock shows {now}");
            return Err(RuntimeError::Invalid(text));
        }
        let journal = &self.core.recording.journal;
        journal.close_period(until);
        let reading =
            self.handle.blocking("export", move |core| read_page(core, &design, query, sees_units));
        let page = reading.await?;
        journal.sync_all_written().await?;
        Ok(page)
    }
}

fn read_page(
    core: &RuntimeCore,
    design: &Design,
    query: EventQuery,
    sees_units: bool,
) -> Result<EventPage, RuntimeError> {
    let (journal, selection) = (&core.recording.journal, ExportSelection::new(design));
    let (mut page, mut bytes) = (EventPage::default(), 0);
    // An export has the same events as the rows of its experiment.
    let router = Router::new(core, BTreeSet::new());
    let homes = design.experiment.own_homes.then(|| design.experiment.run_id());
    let scan =
        journal.scan_events(query.cursor, &(query.since_ms..query.until_ms), &mut |frame| {
            let flow = router.flow_of_frame(&frame);
            for event in &frame.events {
                let Some(line) = selection.select(event) else { continue };
                let completed = match router.route(homes, event.clone(), flow.as_deref()) {
                    Ok(Some(_)) => complete_line(core, &frame, event, line, sees_units),
                    withheld => withheld.map(|_| None),
                };
                match completed {
                    Ok(Some(line)) => {
                        bytes += serde_json::to_vec(&line).map_or(0, |json| json.len());
                        page.lines.push(line);
                    }
                    Ok(None) => {}
                    Err(_) => page.unreadable += 1,
                }
            }
            let is_full = page.lines.len() >= query.limit || bytes > PAGE_BYTES;
            if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
    page.next = (!scan.is_end).then_some(scan.next);
    page.unreadable += scan.unreadable;
    let needed_since = query.since_ms.max(first_relevant_ms(design));
    page.retained_since = journal.retained_since(query.cursor).filter(|at| at.0 >= needed_since);
    Ok(page)
}

/// Returns the start of an experiment, less the longest window of its covariates.
pub fn first_relevant_ms(design: &Design) -> i64 {
    let windows = design.metrics.iter().filter_map(|metric| metric.covariate.as_ref()?.window);
    let longest = windows.map(|window| window.0).max().unwrap_or(0);
    design.experiment.started_at.map_or(i64::MAX, |started| started.0.saturating_sub(longest))
}

/// Adds to a line what only its record has. Returns `None` if the record is erased.
fn complete_line(
    core: &RuntimeCore,
    frame: &EventFrame<'_>,
    event: &Event,
    mut line: ExportedEvent,
    sees_units: bool,
) -> Result<Option<ExportedEvent>, RuntimeError> {
    (line.node_id, line.recorded_at) = (core.recording.journal.id().node(), frame.recorded_at);
    let decision = match &event.kind {
        EventKind::Decision(decision) => {
            line.id = DecisionId(decision.id).to_string();
            Some(DecisionId(decision.id))
        }
        EventKind::Outcome(outcome) => {
            let Some(stored) = frame.outcome().map_err(RuntimeError::Internal)? else {
                return Ok(None);
            };
            let input: NewOutcomeInput =
                serde_json::from_slice(&stored.body).map_err(RuntimeError::internal)?;
            (line.id, line.metric) = (input.id, Some(input.metric));
            line.text = input.value.as_str().map(str::to_owned);
            line.unit = input.unit.filter(|_| sees_units);
            outcome.decision.map(DecisionId)
        }
        EventKind::Erasure => return Ok(None),
    };
    line.decision_id = decision.map(|id| id.to_string());
    if let Some(id) = decision.filter(|_| sees_units) {
        line.unit = find_unit(core, id, event.unit);
    }
    Ok(Some(line))
}

/// Finds the text with a unit's hash in a record: its own unit, or the value of a field. A line
/// is complete without it, so an unreadable record gives `None`.
fn find_unit(core: &RuntimeCore, id: DecisionId, unit: UnitId) -> Option<String> {
    let key = core.log.unit_key()?;
    let is_unit = |text: &String| UnitId::new(&key, text) == unit;
    let stored = core.recording.journal.get(id).ok()??;
    core.recording.unit_of(&stored).ok()?.filter(is_unit).or_else(|| {
        let input = core.recording.decode(&stored).ok()?.input().ok()?;
        let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        input.values().map(text).find(is_unit)
    })
}
