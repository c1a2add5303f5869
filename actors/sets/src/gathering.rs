//! The gathering of a set on the node that trains.

use std::collections::BTreeMap;

use verdict_actors::job_access::JobAccess;
use verdict_actors::learning::hash_computed;
use verdict_actors::limits::{Limit, Limits};
use verdict_config::Code;
use verdict_config::definition::{SetQuery, SetSource};
use verdict_config::model::{ColumnKind, ModelColumn, ModelValue};
use verdict_decisions::CompiledFlow;
use verdict_experiments::event::UnitId;
use verdict_journal::{JournalId, Place};
use verdict_learning::set::{Candidate, LeftOut, SetRow, TrainingSet, can_name_class};

use crate::backfill::Backfill;
use crate::columns::Columns;
use crate::erasure::is_erased;
use crate::error::SetError;
use crate::pages::{DraftRow, Page, PageRequest};
use crate::sets::TrainingSets;
use crate::tables::Table;

/// The most bytes of a set in memory.
const SET_BYTES_MAX: usize = 512 << 20;
/// The most pages of one pass through a journal.
const PAGES_MAX: usize = 1 << 20;

type Selection = verdict_learning::set::Selection<DraftRow>;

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
        // A champion that learnt from mixed currencies is scored on the windows that it learnt.
        let state = self.access.serving();
        let served = state.flows.get(&query.flow).filter(|_| query.computed.is_some());
        let mut query = query.clone();
        if let Some(served) = served {
            query.columns = served.flow.with_mixed_copies(&query.columns);
        }
        let query = &query;

        // The keys of joins travel as further columns.
        let mut asked = query.clone();
        let keys = query.data.files.iter().filter_map(|file| file.key.clone());
        asked.columns.extend(keys.map(|name| ModelColumn { name, kind: ColumnKind::Category }));
        // Members must agree with this node. A rebuild may follow the change of another window.
        if let Some((hash, served)) = asked.computed.as_mut().zip(served) {
            *hash = hash_computed(served.flow.definition());
        }
        let columns = Columns::find(self.access, &asked)?;
        let limits = self.handle.health().growth();
        let mut gathering =
            Gathering { query: &asked, limits, journals, selection: Selection::new(query.clone()) };

        // A sample can depend on the order of its rows, and any node must be able to rebuild it.
        let mut ordered_keys = journal_keys.to_vec();
        ordered_keys.sort_unstable();
        for key in ordered_keys {
            gathering.add_rows(key, false).await?;
            if query.data.imported == Some(true) {
                gathering.add_rows(key, true).await?;
            }
        }
        let mut backfill = Backfill::new(query, &columns, &mut gathering.selection);
        for &key in journal_keys {
            gathering.add_events(key, &mut backfill).await?;
        }
        let nodes: Vec<u16> = journal_keys.iter().map(|key| JournalId(*key).node()).collect();
        let (mut selection, query) = (gathering.selection, query.clone());
        self.set_work(move |access| {
            backfill.finish(&query, &columns, &mut selection);
            let selection = add_tables(access, &columns.flow, &query, selection)?;
            Ok(finish(access, &query, &columns, &nodes, selection))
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
            let cutoffs = self.selection.cutoffs();
            let full_from = cutoffs.full_from;
            let request = if covers_traffic(self.query) {
                PageRequest::Traffic { before, of_imports, cutoffs }
            } else if of_imports {
                PageRequest::Imports { before, full_from }
            } else {
                PageRequest::Rows { before, full_from }
            };
            let page = self.read(key, request).await?;
            if !page.rows.iter().all(|draft| fits(self.query, draft)) {
                break;
            }
            for draft in page.rows {
                self.selection.add(DraftRow { node: Some(node), ..draft });
            }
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
        let mut from = None;
        for _ in 0..PAGES_MAX {
            let Some(request) = backfill.request(from) else { return Ok(()) };
            let page = self.read(key, request).await?;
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

const fn covers_traffic(query: &SetQuery) -> bool {
    query.stage.is_some() || query.classifier.is_some()
}

/// Returns whether a journal can have given this row.
fn fits(query: &SetQuery, DraftRow { row, .. }: &DraftRow) -> bool {
    let is_finite = |cell: &ModelValue| !matches!(cell, ModelValue::Number(it) if !it.is_finite());
    let has_class = query.label.as_ref().is_some_and(|label| {
        label.classes.contains(&row.label)
            || (query.classifier.is_some() && can_name_class(&row.label, &label.classes))
    });
    let context = &row.context;

    row.cells.len() == query.columns.len()
        && row.cells.iter().all(is_finite)
        && row.at <= query.as_of
        && (1.0..f64::INFINITY).contains(&row.weight)
        && (has_class || (covers_traffic(query) && !row.has_label()))
        && [context.traffic, context.arrived] == [1.0; 2]
        && context.money.into_iter().chain(context.score).all(f64::is_finite)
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
        let rows = selection.rows.values_mut();
        let is_field = |name: &str| flow.schema().slot(name).is_some();
        Table::read(&catalogue, query, file)?.join(query, key_cell, is_field, rows)?;
        selection.bytes = selection.rows.values().map(DraftRow::bytes).sum();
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
            selection.add(DraftRow::of(row));
            check_size(&selection)?;
        }
    }
    Ok(selection)
}

fn finish(
    access: JobAccess<'_>,
    query: &SetQuery,
    columns: &Columns,
    nodes: &[u16],
    mut selection: Selection,
) -> TrainingSet {
    // An erasure may have reached this node before the row's own, or during the gathering.
    let erased = selection.rows.values().filter(|draft| is_erased(access.journal(), &draft.row));
    let erased: Vec<_> = erased.map(|draft| draft.row.order()).collect();
    for key in erased {
        selection.remove(key, LeftOut::Erased);
    }

    let origins: Vec<_> = selection.rows.iter().map(|(key, draft)| (*key, draft.node)).collect();
    let mut set = selection.finish();

    let mut by_node: BTreeMap<u16, u64> = nodes.iter().map(|node| (*node, 0)).collect();
    for (key, node) in origins {
        if let Some(count) = node.and_then(|node| by_node.get_mut(&node)) {
            *count += u64::from(set.rows.binary_search_by_key(&key, SetRow::order).is_ok());
        }
    }
    set.manifest.sources =
        by_node.into_iter().map(|(node, rows)| SetSource { node, rows }).collect();

    if query.computed.is_some() {
        set.manifest.definitions = columns.flow.definitions(&query.columns);
    }
    set
}
