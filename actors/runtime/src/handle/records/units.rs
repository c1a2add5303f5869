//! The records of one unit in one journal, and those of other units that share a value with it.
//!
//! The results have sensitive values in clear text. The caller redacts them.

use std::collections::BTreeSet;

use verdict_decisions::DecisionRecord;
use verdict_experiments::export::ExposureRecord;
use verdict_journal::{
    Hit, Journal, OutcomeTarget, Page, SearchQuery, StoredOutcome, StoredRecord,
};

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;

/// A page ends with the record that makes it larger than this many bytes.
const PAGE_BYTES: usize = 1 << 20;
/// The most searches for one page. Each scans a limited number of rows.
const SEARCHES_MAX: usize = 4;
/// The newest decisions with a value among which other units are looked for.
const SHARING_HITS_MAX: usize = 1_000;
/// The most records of other units that are read for one value.
const SHARING_READS_MAX: usize = 32;

/// A record of a unit.
#[derive(Debug)]
pub enum UnitRecord {
    /// A decision.
    Decision(Box<DecisionRecord>),
    /// The evaluation of a flag.
    Exposure(Box<ExposureRecord>),
}

/// A page of a unit's records, newest first.
#[derive(Debug, Default)]
pub struct UnitPage {
    /// Each record with its outcomes, or the reason why it cannot be read.
    pub records: Vec<(Hit, Result<WithOutcomes, RuntimeError>)>,
    /// The outcomes that name the unit, on the first page. They may be of any flow.
    pub outcomes: Vec<StoredOutcome>,
    /// Cursor of the next page; `None` if there is nothing older.
    pub next: Option<String>,
}

type WithOutcomes = (UnitRecord, Vec<StoredOutcome>);

impl Records<'_> {
    /// Reads a page of the decisions and exposure records of `query.unit`.
    ///
    /// # Errors
    /// An invalid cursor, or an unreadable index.
    pub async fn of_unit(self, query: SearchQuery) -> Result<UnitPage, RuntimeError> {
        let _admitted = self.handle.admit()?;
        self.handle.blocking("unit", move |core| read_page(core, &query)).await
    }

    /// Returns the newest decisions that have `query.values` and are not of `query.unit`, each with
    /// its record, and whether there may be more.
    ///
    /// # Errors
    /// An unreadable index.
    pub async fn sharing(
        self,
        query: SearchQuery,
    ) -> Result<(Vec<(Hit, DecisionRecord)>, bool), RuntimeError> {
        let _admitted = self.handle.admit()?;
        let mut query = SearchQuery { limit: SHARING_HITS_MAX, ..query };
        super::spellings::add_spellings(self.core, &mut query);
        let read = move |core: &RuntimeCore| {
            let journal = &core.recording.journal;
            let all = find(journal, SearchQuery { unit: None, ..query.clone() })?;
            let own: BTreeSet<_> = find(journal, query)?.hits.iter().map(|hit| hit.id).collect();
            let (mut found, mut has_more) = (Vec::new(), all.next.is_some());
            let mut others = all.hits.into_iter().filter(|hit| !own.contains(&hit.id));
            for hit in others.by_ref().take(SHARING_READS_MAX) {
                match stored_of(journal, &hit).and_then(|stored| core.recording.decode(&stored)) {
                    Ok(record) => found.push((hit, record)),
                    Err(_) => has_more = true,
                }
            }
            Ok((found, has_more || others.next().is_some()))
        };
        self.handle.blocking("unit", read).await
    }
}

/// Reads a record by its place. A search by its id may have to open many blocks.
pub(super) fn stored_of(journal: &Journal, hit: &Hit) -> Result<StoredRecord, RuntimeError> {
    let stored = journal.record_at(hit.rank.place)?.filter(|stored| stored.id == hit.id);
    stored.ok_or_else(|| RuntimeError::DecisionNotFound(hit.id.to_string()))
}

/// Searches until a page is full, so that a unit's old records need no empty pages before them.
fn find(journal: &Journal, mut query: SearchQuery) -> Result<Page, RuntimeError> {
    let mut hits = Vec::new();
    for _ in 0..SEARCHES_MAX {
        let page = journal.search(&query)?;
        hits.extend(page.hits);
        query.cursor = page.next;
        if query.cursor.is_none() || hits.len() >= query.limit {
            break;
        }
    }
    Ok(Page { hits, next: query.cursor })
}

fn read_page(core: &RuntimeCore, query: &SearchQuery) -> Result<UnitPage, RuntimeError> {
    crate::handle::apply_policy(core);
    let journal = &core.recording.journal;
    let (mut hits, mut seen) = (Vec::new(), None);
    for exposures in [false, true] {
        let page = find(journal, SearchQuery { exposures, ..query.clone() })?;
        hits.extend(page.hits);
        seen = seen.max(page.next.as_deref().map(str::parse).transpose()?);
    }
    let Page { hits, next } = Page::of(hits, seen, query.limit);
    let (mut page, mut bytes) = (UnitPage { next, ..UnitPage::default() }, 0);
    for hit in hits {
        let (rank, record) = (hit.rank, read_record(core, &hit, &mut bytes));
        page.records.push((hit, record));
        if bytes > PAGE_BYTES {
            page.next = Some(rank.to_string());
            break;
        }
    }
    if let (Some(unit), None) = (&query.unit, &query.cursor) {
        page.outcomes = journal.outcomes_of(OutcomeTarget::Unit(unit))?;
    }
    Ok(page)
}

/// Reads a record with its outcomes, and adds their size to `bytes`.
fn read_record(
    core: &RuntimeCore,
    hit: &Hit,
    bytes: &mut usize,
) -> Result<WithOutcomes, RuntimeError> {
    let journal = &core.recording.journal;
    let stored = stored_of(journal, hit)?;
    let record = if stored.is_exposure() {
        UnitRecord::Exposure(serde_json::from_slice(&stored.open).map_err(RuntimeError::internal)?)
    } else {
        let record = core.recording.decode(&stored)?;
        *bytes += record.open.input.len();
        *bytes += record.sensitive.as_ref().map_or(0, |part| part.input.len());
        UnitRecord::Decision(Box::new(record))
    };
    let outcomes = journal.outcomes_of(OutcomeTarget::Decision(hit.id))?;
    *bytes += outcomes.iter().map(|outcome| outcome.body.len()).sum::<usize>();
    Ok((record, outcomes))
}
