//! The decisions or the outcomes of one journal in the order of their arrival.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::definition::NOTE_OUTCOME;
use verdict_config::{Code, TimestampMs};
use verdict_decisions::decision::REDACTED;
use verdict_journal::{
    Cursor, DecisionId, FollowedItem, Hit, Items, JournalError, JournalPart, Place, Progress, Rank,
    SearchQuery, StoredOutcome,
};
use verdict_window_counts::backfill::imported::counted_flow;

use super::{LeftOut, PAGE_BYTES, Reader, Writer, restrict};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;

/// The items of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamKind {
    /// Records of decisions, without tests.
    Decisions,
    /// Reported outcomes.
    Outcomes,
}

/// A page of a journal's stream.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Followed {
    /// The items as JSON.
    pub items: Vec<String>,
    /// The end of the page.
    pub next: Cursor,
    /// Whether the journal goes on.
    pub more: bool,
    /// Whether items after the start are gone.
    pub has_gap: bool,
    /// The flows that the reader does not get.
    pub left_out: LeftOut,
}

impl Records<'_> {
    /// Reads a page from a cursor on. Its items are durable.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn follow(
        self,
        (kind, from): (StreamKind, Cursor),
        mut query: SearchQuery,
        reader: Reader,
    ) -> Result<Followed, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let end = self.core.recording.journal.sync_to_end().await?;
        let read = move |core: &RuntimeCore| {
            let left_out = restrict(core, &mut query, &reader);
            let (items, Progress { next, more, has_gap }) = match kind {
                StreamKind::Decisions => read_decisions(core, &query, &reader, (from, end))?,
                StreamKind::Outcomes => read_outcomes(core, &query, &reader, (from, end))?,
            };
            refuse_during_repair(core, from.to_place(), next.to_place())?;
            Ok(Followed { items, next, more, has_gap, left_out })
        };
        self.handle.blocking("stream", read).await
    }
}

/// Refuses a page that has passed a segment whose repair may add items behind the cursor. Its reader
/// asks again, until the segment is repaired or named as lost.
pub(crate) fn refuse_during_repair(
    core: &RuntimeCore,
    from: Place,
    next: Place,
) -> Result<(), RuntimeError> {
    let passed = JournalPart::Segment(from.segment())..=JournalPart::Segment(next.segment());
    let parts = core.recording.journal.awaited_parts()?;
    match parts.iter().find(|part| from < next && passed.contains(part)) {
        Some(part) => Err(RuntimeError::Journal {
            code: Code::StateDamaged,
            detail: format!("a repair is under way ({part})"),
            retryable: true,
        }),
        None => Ok(()),
    }
}

type Page = Result<(Vec<String>, Progress), RuntimeError>;

fn read_decisions(
    core: &RuntimeCore,
    query: &SearchQuery,
    reader: &Reader,
    range: (Cursor, Place),
) -> Page {
    let (journal, policy) = (&core.recording.journal, core.recording.journal.policy());
    let flows = policy.flows.keys().map(String::as_str).filter(|flow| query.has_flow(flow));
    let flows: Vec<&str> = flows.collect();
    let (mut writer, mut items, mut bytes) =
        (Writer::new(core, reader.sees_sensitive), Vec::<String>::new(), 0);
    let mut take = |item: FollowedItem| -> Result<bool, RuntimeError> {
        if items.len() >= query.limit || bytes > PAGE_BYTES {
            return Ok(false);
        }
        let id = DecisionId(item.id);
        let (json, _) = writer.record_or_error(&Hit {
            rank: Rank { at_ms: item.at_ms, node: id.node(), place: item.place },
            id,
            at: TimestampMs(item.at_ms),
            // The writer takes the rest from the record.
            flow: String::new(),
            outcome: verdict_config::definition::Outcome::Review,
            reasons: Vec::new(),
            test: false,
        });
        bytes += json.len();
        items.push(json);
        Ok(true)
    };
    let progress = journal.follow(Items::Records(&flows), range, &mut take)?;
    Ok((items, progress))
}

fn read_outcomes(
    core: &RuntimeCore,
    query: &SearchQuery,
    reader: &Reader,
    range: (Cursor, Place),
) -> Page {
    let journal = &core.recording.journal;
    let (mut stored, mut has_unreadable) = (Vec::<StoredOutcome>::new(), false);
    let mut take = |item: FollowedItem| -> Result<bool, RuntimeError> {
        if stored.len() >= query.limit {
            return Ok(false);
        }
        match journal.reported_at(item.place) {
            Err(JournalError::Corrupted { .. }) => {
                // The repair may be over by the end of the page.
                refuse_during_repair(core, item.place, item.place.after())?;
                has_unreadable = true;
            }
            outcome => stored.extend(outcome?),
        }
        Ok(true)
    };
    let mut progress = journal.follow(Items::Outcomes, range, &mut take)?;
    progress.has_gap |= has_unreadable;
    let mut items = Vec::new();
    let has_all = query.flow.is_none() && reader.flows.is_none();
    let is_near = reader.region.as_ref().is_none_or(|it| journal.policy().allows_region(it));
    for StoredOutcome { body, received_at, sender, .. } in stored {
        let mut outcome: Json = serde_json::from_slice(&body).map_err(RuntimeError::internal)?;
        let id = outcome["decision_id"].as_str().and_then(|id| id.parse().ok());
        let record = id.and_then(|id| journal.get(id).ok()?);
        let flow = record.as_ref().map(counted_flow);
        // An outcome without a flow may be of any, so it needs the right to all.
        let is_shown = flow.map_or(has_all && is_near, |flow| query.has_flow(flow));
        if !is_shown || outcome["metric"] == NOTE_OUTCOME {
            continue;
        }
        if outcome["unit"].is_string() && !reader.sees_sensitive {
            outcome["unit"] = REDACTED.into();
        }
        if !reader.sees_sensitive && verdict_config::personal::is_in_json(&outcome["value"]) {
            outcome["value"] = REDACTED.into();
        }
        outcome["flow"] = flow.into();
        outcome["source"] = sender.source.into();
        outcome["received_at"] = received_at.to_string().into();
        items.push(outcome.to_string());
    }
    Ok((items, progress))
}
