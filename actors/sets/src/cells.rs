//! The cells of a row. A record gives those that it has, and the node that trains computes the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::definition::SetQuery;
use verdict_config::model::{ColumnKind, ModelValue};
use verdict_config::schema::{Decimals, read_value_as};
use verdict_config::{Facts, TimestampMs, Value};
use verdict_decisions::flow::cell;
use verdict_decisions::record::StoredValue;
use verdict_decisions::{ColumnSource, CompiledFlow, DecisionRecord, ListEdits};
use verdict_journal::Journal;
use verdict_learning::set::{MoneyField, SetRow};

use crate::columns::{Columns, Computed};
use crate::pages::{DraftRow, Pending};

/// A version of the flow, with the places in its records of the values that the served flow defines alike.
pub(super) struct Version {
    pub flow: Arc<CompiledFlow>,
    /// The sources of the rules that read no model.
    pub early_rules: BTreeSet<Arc<str>>,
    pub money: Option<MoneyField>,
    /// By the key of a window.
    windows: BTreeMap<usize, usize>,
    /// By the position of a served feature.
    features: BTreeMap<usize, usize>,
}

impl Version {
    pub fn new(flow: Arc<CompiledFlow>, columns: &Columns) -> Self {
        let served = &columns.flow;
        let windows = columns.windows.iter().filter_map(|(key, read)| {
            let definition = served.window_definition(read);
            let mut own = flow.windows().iter();
            Some((*key, own.position(|it| flow.window_definition(it) == definition)?))
        });
        let features_of = |flow: &CompiledFlow| -> Vec<(Option<String>, usize)> {
            let features = flow.computed_columns().iter().filter_map(|it| match it.source {
                ColumnSource::Feature(at) => Some((flow.column_definition(it), at)),
                ColumnSource::Field(_) | ColumnSource::Window(_) => None,
            });
            features.collect()
        };
        let own: BTreeMap<_, _> = features_of(&flow).into_iter().collect();
        let features = features_of(served).into_iter();
        let features = features.filter_map(|(definition, at)| {
            Some((at, flow.windows().len() + own.get(&definition)?))
        });
        let (windows, features) = (windows.collect(), features.collect());

        // A field may have become sensitive since.
        let money = MoneyField::of(flow.definition()).filter(|money| {
            !served.schema().fields().any(|(name, field)| field.is_sensitive() && money.reads(name))
        });
        Self { early_rules: flow.early_rule_sources(), money, flow, windows, features }
    }
}

/// A decision or an imported event.
pub(super) struct Source<'a> {
    pub input: &'a Map<String, Json>,
    pub as_of: TimestampMs,
    /// The record of a decision, with the flow that decided.
    pub decided: Option<(&'a DecisionRecord, &'a Version)>,
}

impl Source<'_> {
    /// Returns the recorded value of a window or a feature, if the record has one that is complete.
    fn recorded(&self, columns: &Columns, computed: Computed) -> Option<Option<Value>> {
        let (record, _) = self.decided?;
        let reads_windows = match computed {
            Computed::Window(_) => true,
            Computed::Feature(at) => !columns.flow.features().features[at].reads.windows.is_empty(),
        };
        let is_complete =
            !reads_windows || (record.open.windows_read && !record.open.windows_partial);
        is_complete.then(|| self.served(computed))?
    }

    /// Returns the value that the decision had, complete or not, if its flow defined it alike.
    fn served(&self, computed: Computed) -> Option<Option<Value>> {
        let (record, version) = self.decided?;
        let position = match computed {
            Computed::Window(key) => *version.windows.get(&key)?,
            Computed::Feature(at) => *version.features.get(&at)?,
        };
        let is_bound = !record.open.windows_read && matches!(computed, Computed::Window(_));
        let value = || record.computed(position).filter(|_| !is_bound);
        (position < record.open.windows.len()).then(value)
    }

    /// Fills the lacking cells with their partial values, which stay if no better ones are computed.
    fn fill_partial(
        &self,
        row: &mut SetRow,
        lacking: &[usize],
        query: &SetQuery,
        columns: &Columns,
    ) {
        for &position in lacking {
            let served =
                columns.computed.get(&position).and_then(|computed| self.served(*computed));
            let Some(value) = served else { return };
            row.cells[position] = cell_of(query.columns[position].kind, value.as_ref());
        }
        row.context.has_partial_windows = !lacking.is_empty();
    }

    /// Fills the cells of a row, and lists what the others need.
    pub fn draft(
        &self,
        row: SetRow,
        query: &SetQuery,
        columns: &Columns,
        journal: &Journal,
    ) -> DraftRow {
        let (served, mut draft) = (&columns.flow, DraftRow::of(row));
        let mut pending = Pending { as_of: self.as_of, ..Pending::default() };
        for (position, column) in query.columns.iter().enumerate() {
            let found = match (columns.computed.get(&position), self.decided) {
                (Some(_), Some((record, version))) if query.computed.is_none() => {
                    let read = columns.windows.get(&position);
                    read.and_then(|read| version.flow.recorded_window(served, read, record))
                }
                (Some(computed), _) => {
                    self.recorded(columns, *computed).map(|it| cell_of(column.kind, it.as_ref()))
                }
                (None, decided) => {
                    let flow = decided.map_or(served, |(_, version)| &version.flow);
                    flow.recorded_cell(column, self.input)
                }
            };
            let is_computed = columns.computed.contains_key(&position);
            let lacking = if is_computed { &mut pending.columns } else { &mut draft.absent };
            lacking.extend(found.is_none().then_some(position));
            draft.row.cells.push(found.unwrap_or(ModelValue::Missing));
        }
        if query.stage.is_some() {
            self.fill_partial(&mut draft.row, &pending.columns, query, columns);
        }

        let lacking = pending.columns.iter().filter_map(|position| columns.computed.get(position));
        let lacking: Vec<Computed> = lacking.copied().collect();
        let keys: BTreeSet<usize> = lacking.iter().flat_map(|it| columns.windows_of(*it)).collect();
        for (key, read) in columns.windows.iter().filter(|(key, _)| keys.contains(*key)) {
            let recorded = self.recorded(columns, Computed::Window(*key));
            if let Some(value) = recorded.filter(|_| query.computed.is_some()) {
                pending.windows.extend(value.as_ref().map(|value| (*key, value.into())));
            } else if let Some(value) = served.recorded_key(read, self.input) {
                draft.windows.push((*key, journal.series(&query.flow, read, &value).0));
            }
        }
        self.add_feature_inputs(&mut pending, columns, &lacking);
        draft.pending = (query.computed.is_some() && !lacking.is_empty()).then_some(pending);
        draft
    }

    /// Adds the fields and the recorded features that the lacking features read.
    fn add_feature_inputs(&self, pending: &mut Pending, columns: &Columns, lacking: &[Computed]) {
        let (flow, mut slots, mut features) = (&columns.flow, BTreeSet::new(), BTreeSet::new());
        for computed in lacking {
            if let Computed::Feature(at) = computed {
                let reads = &flow.features().features[*at].reads;
                slots.extend(reads.fields.iter().copied());
                features.extend(reads.features.iter().copied());
            }
        }
        let read = |slot: u32| {
            let (name, field) = flow.schema().field(slot)?;
            let value = read_value_as(field, self.input.get(name)?, Decimals::Rounded).ok()?;
            Some((slot, StoredValue::from(&value)))
        };
        pending.fields = slots.into_iter().filter_map(read).collect();
        let recorded = |at: usize| {
            let value = self.recorded(columns, Computed::Feature(at))?;
            Some((at, value.as_ref().map(StoredValue::from)))
        };
        pending.features = features.into_iter().filter_map(recorded).collect();
    }
}

/// Computes the cells that a row lacks. The backfill has added its windows to `pending`.
pub(super) fn complete(
    row: &mut SetRow,
    pending: &Pending,
    query: &SetQuery,
    columns: &Columns,
    lists: &ListEdits,
) {
    let flow = &columns.flow;
    let window = |key: usize| {
        pending.windows.iter().find(|(known, _)| *known == key).map(|(_, it)| Value::from(it))
    };
    let mut features = None;
    let evaluate = || {
        let mut slots = vec![None; flow.schema().fields().count()];
        for (slot, value) in &pending.fields {
            if let Some(place) = slots.get_mut(*slot as usize) {
                *place = Some(value.into());
            }
        }
        let windows = flow.windows().iter().map(|read| window(columns.key_of(read)?));
        let recorded = |at: usize| {
            let (_, value) = pending.features.iter().find(|(known, _)| *known == at)?;
            Some(value.as_ref().map(Value::from))
        };
        let windows: Vec<_> = windows.collect();
        let mut facts = Facts::new(slots);
        lists.attach_to(&mut facts);
        flow.features().evaluate(&facts, &windows, pending.as_of, recorded)
    };
    for position in &pending.columns {
        let value = match columns.computed.get(position) {
            Some(Computed::Window(key)) => window(*key),
            Some(Computed::Feature(at)) => {
                features.get_or_insert_with(&evaluate).get(*at).cloned().flatten()
            }
            None => continue,
        };
        if let Some((place, column)) =
            row.cells.get_mut(*position).zip(query.columns.get(*position))
        {
            *place = cell_of(column.kind, value.as_ref());
            row.backfilled = true;
        }
    }
}

/// Converts a computed value. A query does not know the type of a slice, so a text stays a text.
fn cell_of(kind: ColumnKind, value: Option<&Value>) -> ModelValue {
    cell(if matches!(value, Some(Value::Text(_))) { ColumnKind::Category } else { kind }, value)
}
