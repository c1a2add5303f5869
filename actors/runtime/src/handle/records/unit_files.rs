//! The part of one journal in the file of a unit. Only ids and hashes leave its node.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::definition::Outcome;
use verdict_config::schema::{CAUSE_FIELD, DISMISSED_FIELD, NEW_HIT};
use verdict_decisions::OpenRecord;
use verdict_decisions::screening::present_fields;
use verdict_experiments::event::UnitId;
use verdict_journal::{DecisionId, SearchQuery};
use verdict_rules::names::NameScratch;
use verdict_supervision::clock;

use super::recorded_flow::flow_of;
use super::reviews::{self, Reviewable, is_unreadable};
use super::screening::{Kept, KeyedHit, Sighting, Sightings, served};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;

/// The most records of a unit that a journal reads for its last known values.
const RECORDS_MAX: usize = 10_000;
const PAGE_RECORDS: usize = 100;

/// A decision that may have carried hits to a reviewer, or have refused its unit for them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Carrier {
    /// The decision as a case knows it.
    pub decision: Reviewable,
    /// Its outcome.
    pub outcome: Outcome,
    /// The revision of its catalogue.
    pub revision: u64,
    /// Whether monitoring made it for a new hit.
    pub is_new_hit: bool,
    /// The keys of the hits among its reasons.
    pub shown: Vec<String>,
}

fn shown_keys(core: &RuntimeCore, kept: &Kept) -> Vec<String> {
    let open = &kept.record.open;
    if kept.is_shadow() || open.reasons.is_empty() {
        return Vec::new();
    }

    // Without the earlier flow every hit is new.
    let Ok(flow) = flow_of(core, open, OpenRecord::stored_flow(&kept.stored.open)) else {
        return Vec::new();
    };
    let response: Json = serde_json::from_slice(&open.answer).unwrap_or_default();
    let hits = flow.recorded_hits(&kept.record, &kept.input);
    let shown = hits.into_iter().filter(|hit| flow.has_shown(&response, hit));
    shown.map(|shown| shown.hit.found.key).collect()
}

fn read_unit(core: &RuntimeCore, name: &str, unit: UnitId) -> Result<Sightings, RuntimeError> {
    crate::handle::journals::apply_policy(core);
    let journal = &core.recording.journal;
    let flow = served(core, name)?;
    let fields = flow.kept_fields();

    let mut query =
        SearchQuery { flow: Some(name.to_owned()), limit: PAGE_RECORDS, ..SearchQuery::default() };
    let mut found = Sightings::default();
    let mut seen_fields = 0_u64;
    for _ in 0..RECORDS_MAX / PAGE_RECORDS {
        let page = journal
            .search_where(&query, &[unit], &|row| row.unit == Some(unit) && !row.is_erased)?;
        for row in page.hits {
            let stored = journal.get(row.id).map_err(RuntimeError::from);
            let kept = match stored.and_then(|stored| Kept::of(core, stored)) {
                Err(error) if is_unreadable(&error) => {
                    found.unreadable.push(row.id.0);
                    continue;
                }
                kept => kept?,
            };
            let Some(kept) = kept else { continue };

            let present = present_fields(&fields, &kept.input);
            seen_fields |= present;
            found.records.push(Sighting {
                id: row.id.0,
                origin: kept.origin().0,
                unit: Some(unit),
                fields: present,
                ..Sighting::default()
            });
        }

        query.cursor = page.next;
        let has_all = seen_fields.count_ones() as usize == fields.len();
        if query.cursor.is_none() || (has_all && !found.records.is_empty()) {
            break;
        }
    }
    Ok(found)
}

#[expect(clippy::missing_errors_doc, reason = "all have the errors of the journal")]
impl Records<'_> {
    /// Returns the newest records of a unit in a flow, back to those with its last known values.
    pub async fn unit_sightings(
        self,
        flow: String,
        unit: UnitId,
    ) -> Result<Sightings, RuntimeError> {
        self.handle.blocking("screening", move |core| read_unit(core, &flow, unit)).await
    }

    /// Returns the hits that an applicant with a decision's input would get now.
    pub async fn current_hits(self, id: DecisionId) -> Result<Option<Vec<KeyedHit>>, RuntimeError> {
        let find = |core: &RuntimeCore, mut kept: Kept| {
            let flow = served(core, &kept.stored.flow)?;
            kept.input.remove(DISMISSED_FIELD);
            let hits = flow.hits_and_gaps(&kept.input, clock::now(), &mut NameScratch::default());
            Ok(hits.into_iter().map(KeyedHit::from).collect())
        };
        self.with_kept(id, find).await
    }

    /// Describes a decision. Its hits need the flow of its time, so they come only on request.
    pub async fn carrier(
        self,
        id: DecisionId,
        with_hits: bool,
    ) -> Result<Option<Carrier>, RuntimeError> {
        let describe = move |core: &RuntimeCore, kept: Kept| {
            Ok(reviews::read(core, id)?.map(|(_, decision)| Carrier {
                decision,
                outcome: kept.record.open.outcome,
                revision: kept.record.open.revision,
                is_new_hit: kept.input.get(CAUSE_FIELD).is_some_and(|cause| cause == NEW_HIT),
                shown: if with_hits { shown_keys(core, &kept) } else { Vec::new() },
            }))
        };
        match self.with_kept(id, describe).await {
            // A corrupted record has carried nothing, and must not hold up a new hit.
            Err(error) if is_unreadable(&error) => Ok(None),
            found => Ok(found?.flatten()),
        }
    }
}
