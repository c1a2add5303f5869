//! The decisions or the outcomes of one journal in the order of their arrival.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::TimestampMs;
use verdict_config::definition::NOTE_OUTCOME;
use verdict_decisions::decision::REDACTED;
use verdict_journal::{DecisionId, Hit, Place, Rank, SearchQuery, StoredOutcome};

use super::{LeftOut, PAGE_BYTES, Reader, Writer, restrict};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;
use crate::windows::filling::imported::counted_flow;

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
    pub next: Place,
    /// Whether the journal goes on.
    pub more: bool,
    /// Whether retention has dropped records after the start.
    pub has_gap: bool,
    /// The flows that the reader does not get.
    pub left_out: LeftOut,
}

impl Records<'_> {
    /// Reads a page from a place on. It is durable, so its end stays valid after a power loss.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn follow(
        self,
        (kind, from): (StreamKind, Place),
        mut query: SearchQuery,
        reader: Reader,
    ) -> Result<Followed, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let read = move |core: &RuntimeCore| {
            let left_out = restrict(core, &mut query, &reader);
            let kept = core.recording.journal.places();
            // A copy may end before the cursor. What its heir appends must not be skipped.
            let range = from.min(kept.end)..kept.end;
            let (items, next) = match kind {
                StreamKind::Decisions => read_decisions(core, &query, &reader, range)?,
                StreamKind::Outcomes => read_outcomes(core, &query, &reader, range)?,
            };
            let has_gap = from != Place::default() && from < kept.start;
            Ok(Followed { items, next, more: next < kept.end, has_gap, left_out })
        };
        let page = self.handle.blocking("stream", read).await?;
        self.core.recording.journal.sync_all_written().await?;
        Ok(page)
    }
}

type Page = Result<(Vec<String>, Place), RuntimeError>;

fn read_decisions(
    core: &RuntimeCore,
    query: &SearchQuery,
    reader: &Reader,
    range: std::ops::Range<Place>,
) -> Page {
    let (journal, policy) = (&core.recording.journal, core.recording.journal.policy());
    let flows = policy.flows.keys().map(String::as_str).filter(|flow| query.has_flow(flow));
    let page = journal.records_in(&flows.collect::<Vec<_>>(), &range)?;
    let (mut writer, mut items, mut bytes) =
        (Writer::new(core, reader.sees_sensitive), Vec::new(), 0);
    for (place, row) in page.rows {
        if items.len() >= query.limit || bytes > PAGE_BYTES {
            return Ok((items, place));
        }
        let id = DecisionId(row.id);
        let (json, _) = writer.record_or_error(&Hit {
            rank: Rank { at_ms: row.at_ms, node: id.node(), place },
            id,
            at: TimestampMs(row.at_ms),
            // The writer takes the rest from the record.
            flow: String::new(),
            outcome: verdict_config::definition::Outcome::Review,
            reasons: Vec::new(),
            test: false,
        });
        bytes += json.len();
        items.push(json);
    }
    Ok((items, page.next))
}

fn read_outcomes(
    core: &RuntimeCore,
    query: &SearchQuery,
    reader: &Reader,
    range: std::ops::Range<Place>,
) -> Page {
    let journal = &core.recording.journal;
    let (page, mut items) = (journal.reported_in(&range, query.limit)?, Vec::new());
    let has_all = query.flow.is_none() && reader.flows.is_none();
    let is_near = reader.region.as_ref().is_none_or(|it| journal.policy().allows_region(it));
    for (_, StoredOutcome { body, received_at, sender, .. }) in page.rows {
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
        outcome["flow"] = flow.into();
        outcome["source"] = sender.source.into();
        outcome["received_at"] = received_at.to_string().into();
        items.push(outcome.to_string());
    }
    Ok((items, page.next))
}
