//! The part of one journal in a termination: a unit's values, and the units that share one.
//!
//! Only ids and keyed hashes leave the journal's node. The search reads records, because no index has parties.

use std::collections::BTreeSet;
use std::time::Instant;

use serde::{Deserialize, Serialize};
use verdict_config::definition::ListKey;
use verdict_decisions::CompiledFlow;
use verdict_decisions::links::LinkSide;
use verdict_experiments::event::UnitId;
use verdict_journal::{DecisionId, Place, SearchQuery};
use verdict_rules::lists::CodeList;
use verdict_supervision::pace::Pace;

use super::reviews::is_unreadable;
use super::screening::{Kept, PAGE_TIME, PAUSE_FACTOR, served};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;

/// The newest records of a unit in a journal whose values are read.
const RECORDS_MAX: usize = 1_000;
/// The number of entries after which no older record is read.
const ENTRIES_MAX: usize = 1_000;

/// The fields that link the units of a flow, with the key of their hashes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct LinkFields {
    /// The flow.
    pub flow: String,
    /// The fields.
    pub names: Vec<String>,
    /// The id of the key.
    pub key: String,
}

/// A value of a record as the entry of a list.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LinkValue {
    /// The id of the record.
    pub id: u128,
    /// Its unit.
    pub unit: UnitId,
    /// The field.
    pub field: String,
    /// The hashed entry.
    pub entry: String,
}

/// The values that a journal has found.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LinkPage {
    /// The values.
    pub values: Vec<LinkValue>,
    /// Whether records were left out, because they are unreadable or beyond a limit.
    pub has_gap: bool,
    /// The start of the next page of a search, if there is one.
    pub next: Option<Place>,
}

impl LinkFields {
    /// Returns each field with each of its hashed texts.
    fn hash(
        &self,
        core: &RuntimeCore,
        flow: &CompiledFlow,
        kept: &Kept,
        side: LinkSide,
    ) -> Vec<(&str, String)> {
        let list_key = ListKey::new(core.log.unit_key());
        let mut entries = Vec::new();
        for name in &self.names {
            let mut texts = flow.link_texts(&kept.input, name, side);
            // A request can name its unit beside the input.
            if texts.is_empty() && flow.definition().unit.as_ref() == Some(name) {
                texts.push(kept.unit.to_string());
            }
            let hashes =
                texts.iter().filter_map(|text| CodeList::keyed_entry(&list_key, &self.key, text));
            entries.extend(hashes.map(|hash| (name.as_str(), hash)));
        }
        entries
    }
}

impl LinkPage {
    fn read(&mut self, core: &RuntimeCore, place: Place) -> Result<Option<Kept>, RuntimeError> {
        let stored = core.recording.journal.record_at(place).map_err(RuntimeError::from);
        match stored.and_then(|stored| Kept::of(core, stored)) {
            Err(error) if is_unreadable(&error) => {
                self.has_gap = true;
                Ok(None)
            }
            kept => kept,
        }
    }
}

fn read_unit(
    core: &RuntimeCore,
    fields: &LinkFields,
    unit: UnitId,
) -> Result<LinkPage, RuntimeError> {
    crate::handle::journals::apply_policy(core);
    let flow = served(core, &fields.flow)?;
    let mut query = SearchQuery {
        flow: Some(fields.flow.clone()),
        limit: RECORDS_MAX,
        ..SearchQuery::default()
    };

    let mut hits = Vec::new();
    loop {
        let page = core
            .recording
            .journal
            .search_where(&query, &[unit], &|row| row.unit == Some(unit) && !row.is_erased)?;
        hits.extend(page.hits);
        query.cursor = page.next;
        if query.cursor.is_none() || hits.len() > RECORDS_MAX {
            break;
        }
    }

    let mut found = LinkPage::default();
    let mut seen = BTreeSet::new();
    for (position, hit) in hits.iter().enumerate() {
        if position == RECORDS_MAX || seen.len() >= ENTRIES_MAX {
            found.has_gap = true;
            break;
        }
        let Some(kept) = found.read(core, hit.rank.place)? else { continue };
        for (field, entry) in fields.hash(core, &flow, &kept, LinkSide::Listed) {
            if seen.insert((field, entry.clone())) {
                found.values.push(LinkValue { id: hit.id.0, unit, field: field.to_owned(), entry });
            }
        }
    }
    Ok(found)
}

fn scan(
    core: &RuntimeCore,
    fields: &LinkFields,
    entries: &BTreeSet<String>,
    from: Place,
) -> Result<LinkPage, RuntimeError> {
    let flow = served(core, &fields.flow)?;
    let no_key = || RuntimeError::Invalid("the node has no key for units yet".to_owned());
    let unit_key = core.log.unit_key().ok_or_else(no_key)?;

    let end = core.recording.journal.places().end;
    let page = core.recording.journal.decisions_in(&fields.flow, &(from..end))?;
    let mut found =
        LinkPage { next: Some(page.next).filter(|next| *next < end), ..LinkPage::default() };

    let started = Instant::now();
    let mut pace =
        Pace::new(started, core.journals.own.records_written()).with_pause_factor(PAUSE_FACTOR);
    for (place, row) in page.rows {
        if started.elapsed() > PAGE_TIME || found.values.len() >= ENTRIES_MAX {
            found.next = Some(place);
            break;
        }
        pace.rest(core.journals.own.records_written());

        let Some(kept) = found.read(core, place)? else { continue };
        for (field, entry) in fields.hash(core, &flow, &kept, LinkSide::Sought) {
            if entries.contains(&entry) {
                let unit = UnitId::new(&unit_key, &kept.unit);
                found.values.push(LinkValue { id: row.id, unit, field: field.to_owned(), entry });
            }
        }
    }
    Ok(found)
}

#[expect(clippy::missing_errors_doc, reason = "all have the errors of the journal")]
impl Records<'_> {
    /// Returns the hashed entries of a list for the values of some fields of a decision.
    pub async fn list_entries(
        self,
        id: DecisionId,
        names: Vec<String>,
        key: String,
    ) -> Result<Option<Vec<String>>, RuntimeError> {
        let hash = move |core: &RuntimeCore, kept: Kept| {
            let flow = served(core, &kept.stored.flow)?;
            let fields = LinkFields { flow: kept.stored.flow.clone(), names, key };
            let entries = fields.hash(core, &flow, &kept, LinkSide::Listed);
            Ok(entries.into_iter().map(|(_, entry)| entry).collect())
        };
        self.with_kept(id, hash).await
    }

    /// Returns the values that a unit has on record, without those of tests.
    pub async fn link_values(
        self,
        fields: LinkFields,
        unit: UnitId,
    ) -> Result<LinkPage, RuntimeError> {
        self.handle.blocking("screening", move |core| read_unit(core, &fields, unit)).await
    }

    /// Reads a page of a flow's records, and returns the values that match one of some entries.
    pub async fn scan_links(
        self,
        fields: LinkFields,
        entries: BTreeSet<String>,
        from: Place,
    ) -> Result<LinkPage, RuntimeError> {
        self.handle.blocking("screening", move |core| scan(core, &fields, &entries, from)).await
    }
}
