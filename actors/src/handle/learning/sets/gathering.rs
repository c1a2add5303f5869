//! The gathering of a set on the node that trains.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::definition::{SetManifest, SetQuery, SetSource};
use verdict_config::model::{ColumnKind, ModelColumn, ModelValue};
use verdict_config::{Code, TimestampMs};
use verdict_decisions::CompiledFlow;
use verdict_experiments::event::UnitId;
use verdict_journal::Place;
use verdict_learning::set::TrainingSet;

use super::backfill::Backfill;
use super::extraction::{WindowColumns, check_columns};
use super::file::content_hash;
use super::pages::{DecisionEvents, DraftRow, Page, PageRequest};
use super::selection::Selection;
use super::tables::Table;
use super::{LeftOut, SetError, is_erased};
use crate::core::RuntimeCore;
use crate::handle::parts::Learning;

/// The most bytes of a set in memory.
const SET_BYTES_MAX: usize = 512 << 20;
/// The most pages of one pass through a journal.
const PAGES_MAX: usize = 1 << 20;

/// The journals from which a set is gathered.
pub trait Journals: Sync {
    /// Returns what [`crate::Learning::read_set_page`] returns on a node.
    fn read_page(
        &self,
        node: u16,
        query: &SetQuery,
        request: PageRequest,
    ) -> impl Future<Output = Result<Page, SetError>> + Send;
}

impl Learning<'_> {
    /// Builds a set from the journals of some nodes, one after the other.
    ///
    /// # Errors
    /// `TrainingData` if the flow does not allow a column or a table does not fit, `JobLimit` beyond
    /// 512 MiB, or the error of a journal with its node.
    pub async fn gather_set(
        self,
        query: &SetQuery,
        nodes: &[u16],
        journals: &impl Journals,
    ) -> Result<TrainingSet, SetError> {
        if let Some(fault) = query.data.faults().first() {
            return Err(SetError::invalid(format!("data.{}: {}", fault.path, fault.message)));
        }
        // The keys of joins travel as further columns.
        let mut asked = query.clone();
        let keys = query.data.files.iter().filter_map(|file| file.key.clone());
        asked.columns.extend(keys.map(|name| ModelColumn { name, kind: ColumnKind::Category }));
        let (flow, windows) = check_columns(self.core, &asked)?;
        let mut gathering = Gathering { query: &asked, journals, selection: Selection::new(query) };
        for &node in nodes {
            gathering.add_rows(node).await?;
        }
        gathering.fill_windows(nodes, &windows).await?;
        let (selection, query, nodes) = (gathering.selection, query.clone(), nodes.to_vec());
        self.set_work(move |core| {
            let selection = add_tables(core, &flow, &query, selection)?;
            Ok(finish(core, query, &nodes, selection))
        })
        .await
    }
}

/// The events of one node's journal that a backfill has not counted yet.
struct EventStream {
    node: u16,
    page: std::vec::IntoIter<DecisionEvents>,
    /// The start of the next page; `None` for the first.
    from: Option<Place>,
    is_last_page: bool,
    pages: usize,
}

struct Gathering<'a, J> {
    query: &'a SetQuery,
    journals: &'a J,
    selection: Selection,
}

impl<J: Journals> Gathering<'_, J> {
    async fn read(&self, node: u16, request: PageRequest) -> Result<Page, SetError> {
        let page = self.journals.read_page(node, self.query, request).await;
        page.map_err(|error| SetError { node: Some(node), ..error })
    }

    async fn add_rows(&mut self, node: u16) -> Result<(), SetError> {
        let mut before = Place(u64::MAX);
        for _ in 0..PAGES_MAX {
            let full_from = self.selection.full_from();
            let page = self.read(node, PageRequest::Rows { before, full_from }).await?;
            if !page.rows.iter().all(|draft| fits(self.query, draft)) {
                break;
            }
            page.rows.into_iter().for_each(|draft| self.selection.add(Some(node), draft));
            page.left_out
                .into_iter()
                .for_each(|(reason, count)| self.selection.count(reason, count));
            check_size(&self.selection)?;
            match page.next {
                None => return Ok(()),
                Some(next) if next < before => before = next,
                Some(_) => break,
            }
        }
        Err(invalid_pages(node))
    }

    /// Passes the events of all nodes through the backfill, in the order of their decisions' ids.
    async fn fill_windows(
        &mut self,
        nodes: &[u16],
        windows: &WindowColumns,
    ) -> Result<(), SetError> {
        let mut backfill = Backfill::new(windows, &self.selection);
        let Some(since) = backfill.since() else { return Ok(()) };
        let mut streams = Vec::with_capacity(nodes.len());
        for &node in nodes {
            let page = Vec::new().into_iter();
            let mut stream = EventStream { node, page, from: None, is_last_page: false, pages: 0 };
            self.refill(&mut stream, since).await?;
            streams.push(stream);
        }
        while !backfill.is_done() {
            let heads = streams.iter_mut().filter(|stream| stream.page.len() > 0);
            let next_id =
                |stream: &EventStream| stream.page.as_slice().first().map(|it| it.decision);
            let Some(stream) = heads.min_by_key(|stream| next_id(stream)) else { break };
            if let Some(decision) = stream.page.next() {
                backfill.add(&decision, &mut self.selection);
            }
            self.refill(stream, since).await?;
        }
        Ok(())
    }

    /// Reads pages until the stream has an event or its journal ends.
    async fn refill(&self, stream: &mut EventStream, since: TimestampMs) -> Result<(), SetError> {
        while stream.page.len() == 0 && !stream.is_last_page {
            let page =
                self.read(stream.node, PageRequest::Events { from: stream.from, since }).await?;
            stream.pages += 1;
            if stream.pages > PAGES_MAX || (page.next.is_some() && page.next <= stream.from) {
                return Err(invalid_pages(stream.node));
            }
            (stream.from, stream.is_last_page) = (page.next, page.next.is_none());
            stream.page = page.events.into_iter();
        }
        Ok(())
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
    let detail = format!("{rows} rows take more than {mib} MiB of memory: lower data.rows_max");
    Err(SetError::new(Code::JobLimit, detail))
}

/// Joins the tables with a key, and then adds the rows of the others.
fn add_tables(
    core: &RuntimeCore,
    flow: &Arc<CompiledFlow>,
    query: &SetQuery,
    mut selection: Selection,
) -> Result<Selection, SetError> {
    let (catalogue, files) = (core.log.catalogue(), &query.data.files);
    for (key_cell, file) in (query.columns.len()..).zip(files.iter().filter(|it| it.key.is_some()))
    {
        let rows = selection.rows.values_mut().map(|(_, draft)| draft);
        let is_field = |name: &str| flow.schema().slot(name).is_some();
        Table::read(&catalogue, query, file)?.join(query, key_cell, is_field, rows)?;
        selection.bytes = selection.rows.values().map(|(_, draft)| draft.bytes()).sum();
        check_size(&selection)?;
    }
    let unit_key = core.log.unit_key();
    let hash_unit = |unit: &str| Some(u128::from_le_bytes(UnitId::new(&unit_key?, unit).0));
    for (number, file) in files.iter().enumerate().filter(|(_, file)| file.label.is_some()) {
        let table = Table::read(&catalogue, query, file)?;
        for row in table.rows(query, number, (flow.definition().unit.as_deref(), hash_unit))? {
            let row = row?;
            if is_erased(&core.recording.journal, &row) {
                selection.count(LeftOut::Erased, 1);
                continue;
            }
            selection.add(None, DraftRow { row, absent: Vec::new(), windows: Vec::new() });
            check_size(&selection)?;
        }
    }
    Ok(selection)
}

fn finish(
    core: &RuntimeCore,
    query: SetQuery,
    nodes: &[u16],
    mut selection: Selection,
) -> TrainingSet {
    let mut by_node: BTreeMap<u16, u64> = nodes.iter().map(|node| (*node, 0)).collect();
    let mut rows = Vec::with_capacity(selection.rows.len());
    for (node, DraftRow { mut row, .. }) in std::mem::take(&mut selection.rows).into_values() {
        // An erasure may have reached this node before the row's own, or during the gathering.
        if is_erased(&core.recording.journal, &row) {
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
    let left_out = selection.left_out.iter();
    let manifest = SetManifest {
        query,
        content_hash: content_hash(&rows),
        rows: rows.len() as u64,
        labels: labels.into_iter().map(|(label, count)| (label.clone(), count)).collect(),
        left_out: left_out.map(|(reason, count)| (reason.as_str().to_owned(), *count)).collect(),
        sources: by_node.into_iter().map(|(node, rows)| SetSource { node, rows }).collect(),
        gaps: Vec::new(),
        backfilled: rows.iter().filter(|row| row.backfilled).count() as u64,
    };
    TrainingSet { manifest, rows }
}
