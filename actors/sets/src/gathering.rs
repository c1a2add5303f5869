//! The gathering of a set on the node that trains.

use std::collections::BTreeMap;

use verdict_actors::job_access::JobAccess;
use verdict_actors::learning::hash_computed;
use verdict_actors::limits::{Limit, Limits};
use verdict_config::Code;
use verdict_config::definition::{SetManifest, SetQuery, SetSource};
use verdict_config::model::{ColumnKind, ModelColumn, ModelValue};
use verdict_decisions::CompiledFlow;
use verdict_experiments::event::UnitId;
use verdict_journal::{JournalId, Place};
use verdict_labels::enforcement::unenforced_note;
use verdict_learning::set::{SetRow, TrainingSet};

use crate::backfill::Backfill;
use crate::columns::Columns;
use crate::error::SetError;
use crate::file::content_hash;
use crate::left_out::{LeftOut, is_erased};
use crate::pages::{DraftRow, Page, PageRequest};
use crate::selection::Selection;
use crate::sets::TrainingSets;
use crate::tables::Table;

/// The most bytes of a set in memory.
const SET_BYTES_MAX: usize = 512 << 20;
/// The most pages of one pass through a journal.
const PAGES_MAX: usize = 1 << 20;

/// The journals from which a set is gathered. The low 16 bits of a key are the node that decided.
pub trait Journals: Sync {
    /// Returns what [`TrainingSets::read_set_page`] returns for a journal.
    fn read_page(
        &self,
        key: u64,
        query: &SetQuery,
        request: PageRequest,
    ) -> impl Future<Output = Result<Page, SetError>> + Send;
}

impl TrainingSets<'_> {
    /// Builds a set from the journals with some keys, one after the other.
    ///
    /// # Errors
    /// `TrainingData` if the flow does not allow a column or a table does not fit, `JobLimit` beyond
    /// 512 MiB, or the error of a journal with its node.
    pub async fn gather_set(
        self,
        query: &SetQuery,
        journal_keys: &[u64],
        journals: &impl Journals,
    ) -> Result<TrainingSet, SetError> {
        if let Some(fault) = query.data.faults().first() {
            return Err(SetError::invalid(format!("data.{}: {}", fault.path, fault.message)));
        }
        // The keys of joins travel as further columns.
        let mut asked = query.clone();
        let keys = query.data.files.iter().filter_map(|file| file.key.clone());
        asked.columns.extend(keys.map(|name| ModelColumn { name, kind: ColumnKind::Category }));
        // Members must agree with this node. A rebuild may follow the change of another window.
        let state = self.access.serving();
        if let Some((hash, served)) = asked.computed.as_mut().zip(state.flows.get(&query.flow)) {
            *hash = hash_computed(served.flow.definition());
        }
        let columns = Columns::find(self.access, &asked)?;
        let limits = self.handle.health().growth();
        let mut gathering =
            Gathering { query: &asked, limits, journals, selection: Selection::new(query) };
        for &key in journal_keys {
            gathering.add_rows(key, false).await?;
            if query.data.imported == Some(true) {
                gathering.add_rows(key, true).await?;
            }
        }
        let mut backfill = Backfill::new(query, &columns, &gathering.selection);
        for &key in journal_keys {
            gathering.add_events(key, &mut backfill).await?;
        }
        let nodes: Vec<u16> = journal_keys.iter().map(|key| JournalId(*key).node()).collect();
        let (mut selection, query) = (gathering.selection, query.clone());
        self.set_work(move |access| {
            backfill.finish(&query, &columns, &mut selection);
            let selection = add_tables(access, &columns.flow, &query, selection)?;
            Ok(finish(access, query, &columns, &nodes, selection))
        })
        .await
    }
}

struct Gathering<'a, J> {
    query: &'a SetQuery,
    journals: &'a J,
    limits: &'a Limits,
    selection: Selection,
}

impl<J: Journals> Gathering<'_, J> {
    async fn read(&self, key: u64, request: PageRequest) -> Result<Page, SetError> {
        let page = self.journals.read_page(key, self.query, request).await;
        page.map_err(|error| SetError { node: error.node.or(Some(JournalId(key).node())), ..error })
    }

    async fn add_rows(&mut self, key: u64, of_imports: bool) -> Result<(), SetError> {
        let node = JournalId(key).node();
        let mut before = Place(u64::MAX);
        for _ in 0..PAGES_MAX {
            let full_from = self.selection.full_from();
            let request = if of_imports {
                PageRequest::Imports { before, full_from }
            } else {
                PageRequest::Rows { before, full_from }
            };
            let page = self.read(key, request).await?;
            if !page.rows.iter().all(|draft| fits(self.query, draft)) {
                break;
            }
            page.rows.into_iter().for_each(|draft| self.selection.add(Some(node), draft));
            page.left_out
                .into_iter()
                .for_each(|(reason, count)| self.selection.count(reason, count));
            self.limits.raise(
                Limit::TRAINING_BYTES,
                self.selection.bytes as u64,
                SET_BYTES_MAX as u64,
            );
            check_size(&self.selection)?;
            match page.next {
                None => return Ok(()),
                Some(next) if next < before => before = next,
                Some(_) => break,
            }
        }
        Err(invalid_pages(node))
    }

    async fn add_events(&self, key: u64, backfill: &mut Backfill) -> Result<(), SetError> {
        let Some(since) = backfill.since() else { return Ok(()) };
        let mut from = None;
        for _ in 0..PAGES_MAX {
            let page = self.read(key, PageRequest::Events { from, since }).await?;
            let next = page.next;
            backfill.add(key, page)?;
            match next {
                None => return Ok(()),
                Some(_) if next > from => from = next,
                Some(_) => break,
            }
        }
        Err(invalid_pages(JournalId(key).node()))
    }
}

/// Returns whether a journal can have given this row.
fn fits(query: &SetQuery, DraftRow { row, .. }: &DraftRow) -> bool {
    let is_finite = |cell: &ModelValue| !matches!(cell, ModelValue::Number(it) if !it.is_finite());
    row.cells.len() == query.columns.len()
        && row.cells.iter().all(is_finite)
        && row.at <= query.as_of
        && (1.0..f64::INFINITY).contains(&row.weight)
        && query.label.as_ref().is_some_and(|label| label.classes.contains(&row.label))
}

fn invalid_pages(node: u16) -> SetError {
    let error = SetError::new(Code::PeerMessageInvalid, "its pages do not fit the query");
    SetError { node: Some(node), ..error }
}

fn check_size(selection: &Selection) -> Result<(), SetError> {
    if selection.bytes <= SET_BYTES_MAX {
        return Ok(());
    }
    let (rows, mib) = (selection.rows.len(), SET_BYTES_MAX >> 20);
    let detail = format!(
        "{rows} rows take more than {mib} MiB of memory (training_bytes): lower data.rows_max"
    );
    Err(SetError::new(Code::JobLimit, detail))
}

/// Joins the tables with a key, and then adds the rows of the others.
fn add_tables(
    access: JobAccess<'_>,
    flow: &CompiledFlow,
    query: &SetQuery,
    mut selection: Selection,
) -> Result<Selection, SetError> {
    let (catalogue, files) = (access.log().catalogue(), &query.data.files);
    for (key_cell, file) in (query.columns.len()..).zip(files.iter().filter(|it| it.key.is_some()))
    {
        let rows = selection.rows.values_mut().map(|(_, draft)| draft);
        let is_field = |name: &str| flow.schema().slot(name).is_some();
        Table::read(&catalogue, query, file)?.join(query, key_cell, is_field, rows)?;
        selection.bytes = selection.rows.values().map(|(_, draft)| draft.bytes()).sum();
        check_size(&selection)?;
    }
    let unit_key = access.log().unit_key();
    let hash_unit = |unit: &str| Some(u128::from_le_bytes(UnitId::new(&unit_key?, unit).0));
    for (number, file) in files.iter().enumerate().filter(|(_, file)| file.label.is_some()) {
        let table = Table::read(&catalogue, query, file)?;
        for row in table.rows(query, number, (flow.definition().unit.as_deref(), hash_unit))? {
            let row = row?;
            if is_erased(access.journal(), &row) {
                selection.count(LeftOut::Erased, 1);
                continue;
            }
            selection.add(None, DraftRow::of(row));
            check_size(&selection)?;
        }
    }
    Ok(selection)
}

/// Removes the count of charged-back declines from the reasons, and returns a warning if it is high.
fn take_unenforced_declines(selection: &mut Selection, rows: &[SetRow]) -> Option<String> {
    let charged_back = selection.left_out.remove(&LeftOut::UnenforcedDecline)?;
    let silent = selection.left_out.get(&LeftOut::DeclinedWithoutLabel).copied().unwrap_or(0);

    // Only a control group has weights, and its payments were approved.
    let labelled = rows.iter().filter(|row| row.declined && row.weight <= 1.0).count() as u64;
    let note = unenforced_note(silent.saturating_add(labelled.max(charged_back)), charged_back)?;
    Some(note + " The set has only the declines with an outcome, so it overstates their risk.")
}

fn finish(
    access: JobAccess<'_>,
    query: SetQuery,
    columns: &Columns,
    nodes: &[u16],
    mut selection: Selection,
) -> TrainingSet {
    let mut by_node: BTreeMap<u16, u64> = nodes.iter().map(|node| (*node, 0)).collect();
    let mut rows = Vec::with_capacity(selection.rows.len());
    for (node, DraftRow { mut row, .. }) in std::mem::take(&mut selection.rows).into_values() {
        // An erasure may have reached this node before the row's own, or during the gathering.
        if is_erased(access.journal(), &row) {
            selection.count(LeftOut::Erased, 1);
            continue;
        }
        if let Some(count) = node.and_then(|node| by_node.get_mut(&node)) {
            *count += 1;
        }
        row.cells.truncate(query.columns.len());
        rows.push(row);
    }
    let mut labels = BTreeMap::new();
    rows.iter().for_each(|row| *labels.entry(&row.label).or_insert(0) += 1);
    let warning = take_unenforced_declines(&mut selection, &rows);
    let left_out = selection.left_out.iter();
    let definitions = query.computed.as_ref().map(|_| columns.flow.definitions(&query.columns));
    let manifest = SetManifest {
        definitions: definitions.unwrap_or_default(),
        query,
        content_hash: content_hash(&rows),
        rows: rows.len() as u64,
        labels: labels.into_iter().map(|(label, count)| (label.clone(), count)).collect(),
        left_out: left_out.map(|(reason, count)| (reason.as_str().to_owned(), *count)).collect(),
        sources: by_node.into_iter().map(|(node, rows)| SetSource { node, rows }).collect(),
        gaps: Vec::new(),
        warnings: warning.into_iter().collect(),
        backfilled: rows.iter().filter(|row| row.backfilled).count() as u64,
    };
    TrainingSet { manifest, rows }
}
