//! Export of records: each decision as it was sent, with its input and its reported outcomes.

use serde_json::{Map, Value as Json};
use verdict_decisions::decision::REDACTED;
use verdict_decisions::{DecisionRecord, ExplainOptions};
use verdict_journal::{Hit, SearchQuery};

use super::replay::outcomes_of;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;
use crate::recording::record_error;

/// A page ends with the record that makes it larger than this many bytes.
const PAGE_BYTES: usize = 2 << 20;

/// The content of one record.
#[derive(Debug, Clone, PartialEq)]
pub struct ExportedRecord {
    /// The response as it was sent.
    pub decision: Map<String, Json>,
    /// Content hash of the compiled flow.
    pub flow_hash: [u8; 32],
    /// The input. Sensitive fields are redacted unless the reader may see them, and absent after an
    /// erasure.
    pub input: Map<String, Json>,
    /// The unit, which is treated like its field.
    pub unit: Option<String>,
    /// Whether the unit was erased.
    pub erased: bool,
    /// Outcomes that were reported for the decision, oldest first.
    pub observed: Vec<Json>,
}

/// A page of records, newest first.
#[derive(Debug, Default)]
pub struct ExportPage {
    /// Each record, or the reason why it cannot be read.
    pub records: Vec<(Hit, Result<ExportedRecord, RuntimeError>)>,
    /// Cursor of the next page; `None` if there is nothing older.
    pub next: Option<String>,
}

impl Records<'_> {
    /// Reads the records that a search finds, at most `query.limit` and about 2 MiB.
    ///
    /// # Errors
    /// An invalid cursor, or an unreadable index.
    pub async fn export(
        self,
        query: SearchQuery,
        options: ExplainOptions,
    ) -> Result<ExportPage, RuntimeError> {
        let _admitted = self.handle.admit()?;
        self.handle.blocking("export", move |core| read_page(core, query, options)).await
    }
}

fn read_page(
    core: &RuntimeCore,
    mut query: SearchQuery,
    options: ExplainOptions,
) -> Result<ExportPage, RuntimeError> {
    // Each search finds one record, so that the page has a cursor wherever its size ends it.
    let limit = std::mem::replace(&mut query.limit, 1);
    let (mut records, mut bytes) = (Vec::new(), 0);
    loop {
        let mut found = core.recording.journal.search(&query)?;
        query.cursor = found.next;
        let Some(hit) = found.hits.pop() else { break };
        let record = read_record(core, &hit.id.to_string(), options).map(|(record, size)| {
            bytes += size;
            record
        });
        records.push((hit, record));
        if query.cursor.is_none() || records.len() >= limit || bytes > PAGE_BYTES {
            break;
        }
    }
    Ok(ExportPage { records, next: query.cursor })
}

/// Returns a record with the approximate size of its JSON in bytes.
fn read_record(
    core: &RuntimeCore,
    id: &str,
    options: ExplainOptions,
) -> Result<(ExportedRecord, usize), RuntimeError> {
    let (_, mut record) = core.recording.read(id)?;
    let mut exported = ExportedRecord {
        decision: serde_json::from_slice(&record.open.answer).map_err(RuntimeError::internal)?,
        flow_hash: record.open.flow_hash,
        input: record.input().map_err(record_error)?,
        unit: record.unit().map(ToString::to_string),
        erased: record.is_erased(),
        observed: outcomes_of(core, id)?,
    };
    let sensitive_bytes = record.sensitive.take().map_or(0, |part| part.input.len());
    if !options.may_see_sensitive {
        redact(&mut exported, &record)?;
    }
    let observed_bytes: usize = exported.observed.iter().map(|one| one.to_string().len()).sum();
    let open_bytes = record.open.answer.len() + record.open.input.len();
    Ok((exported, open_bytes + sensitive_bytes + observed_bytes))
}

/// Redacts everything that is not in `open`, the record without its sensitive part.
fn redact(exported: &mut ExportedRecord, open: &DecisionRecord) -> Result<(), RuntimeError> {
    let visible = open.input().map_err(record_error)?;
    for (_, value) in exported.input.iter_mut().filter(|(name, _)| !visible.contains_key(*name)) {
        *value = REDACTED.into();
    }
    if let (Some(unit), None) = (&mut exported.unit, open.unit()) {
        REDACTED.clone_into(unit);
    }
    Ok(())
}
