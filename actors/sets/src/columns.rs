//! The columns of a query in the flow that this node serves, and what each of them reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_actors::RuntimeError;
use verdict_actors::job_access::JobAccess;
use verdict_actors::learning::{check_field, hash_computed, is_window, revealed_by};
use verdict_config::definition::SetQuery;
use verdict_config::{Code, FieldType};
use verdict_decisions::{ColumnSource, CompiledFlow};
use verdict_rules::WindowRead;

use crate::error::SetError;

/// The source of a column that is no field.
#[derive(Debug, Clone, Copy)]
pub(super) enum Computed {
    /// A key of [`Columns::windows`].
    Window(usize),
    /// A position in the flow's features.
    Feature(usize),
}

/// The columns of a query that the flow allows.
pub(super) struct Columns {
    pub flow: Arc<CompiledFlow>,
    /// The windows and features, by column.
    pub computed: BTreeMap<usize, Computed>,
    /// The windows that these read, by a key that is equal on all members.
    pub windows: BTreeMap<usize, Arc<WindowRead>>,
    /// The names whose values the rows reveal: the other columns, and the fields below these.
    pub revealed: BTreeSet<String>,
}

impl Columns {
    /// Finds the columns of a query, and checks that the flow allows each.
    pub fn find(access: JobAccess<'_>, query: &SetQuery) -> Result<Self, SetError> {
        let state = access.serving();
        let served = state.flows.get(&query.flow);
        let flow = &served.ok_or_else(|| RuntimeError::FlowNotFound(query.flow.clone()))?.flow;
        if query.computed.as_ref().is_some_and(|hash| *hash != hash_computed(flow.definition())) {
            let detail = "the windows or features of the flow are changing: try again";
            return Err(SetError { retryable: true, ..SetError::new(Code::TrainingData, detail) });
        }
        let mut columns = Self {
            flow: Arc::clone(flow),
            computed: BTreeMap::new(),
            windows: BTreeMap::new(),
            revealed: BTreeSet::new(),
        };
        for (position, column) in query.columns.iter().enumerate() {
            match query.computed {
                Some(_) => columns.add(position, &column.name)?,
                None => columns.add_plain(position, &column.name)?,
            }
        }
        for name in &columns.revealed {
            check_field(flow.definition(), &query.training, name)?;
        }
        for read in columns.windows.values() {
            let counted = state.flows.get(read.counted_flow(flow.name()));
            let Some(counted) = counted.filter(|it| it.flow.name() != flow.name()) else {
                continue;
            };
            let other = counted.flow.definition();
            for name in columns.revealed_by(read) {
                check_field(other, &other.training.clone().unwrap_or_default(), name)?;
            }
        }
        Ok(columns)
    }

    fn add(&mut self, position: usize, name: &str) -> Result<(), SetError> {
        let flow = Arc::clone(&self.flow);
        let computed = match flow.column(name).map(|column| column.source) {
            Some(ColumnSource::Window(at)) => {
                Computed::Window(self.add_window(&flow.windows()[at]))
            }
            Some(ColumnSource::Feature(at)) => {
                let reads = &flow.features().features[at].reads;
                let fields = reads.fields.iter().filter_map(|slot| flow.schema().field(*slot));
                self.revealed.extend(fields.map(|(name, _)| name.to_owned()));
                for read in reads.windows.iter().filter_map(|at| flow.windows().get(*at)) {
                    self.add_window(read);
                }
                Computed::Feature(at)
            }
            None if is_window(name) => Computed::Window(self.add_window(find_window(&flow, name)?)),
            Some(ColumnSource::Field(_)) | None => {
                self.revealed.insert(name.to_owned());
                return Ok(());
            }
        };
        self.computed.insert(position, computed);
        Ok(())
    }

    /// Returns the key of the window. Members meet the windows of a query in the same order.
    fn add_window(&mut self, read: &Arc<WindowRead>) -> usize {
        if let Some(key) = self.key_of(read) {
            return key;
        }
        if read.counted_flow(self.flow.name()) == &**self.flow.name() {
            let names: Vec<String> = self.revealed_by(read).map(str::to_owned).collect();
            self.revealed.extend(names);
        }
        let key = self.windows.len();
        self.windows.insert(key, Arc::clone(read));
        key
    }

    /// Adds a column of a query without `computed`. The key of a window is its column.
    fn add_plain(&mut self, position: usize, name: &str) -> Result<(), SetError> {
        self.revealed.insert(name.to_owned());
        if !is_window(name) {
            return Ok(());
        }
        let (flow, read) = (&self.flow, find_window(&self.flow, name)?);
        let is_number =
            matches!(read.result, FieldType::Int | FieldType::Decimal | FieldType::Float);
        if !is_number || read.counts_labels() || read.counted_flow(flow.name()) != &**flow.name() {
            return Err(SetError::invalid(format!(
                "{name} is no number, or counts labels or another flow: start a new job"
            )));
        }
        self.revealed.extend(flow.window_fields(read).into_iter().map(str::to_owned));
        self.windows.insert(position, Arc::clone(read));
        self.computed.insert(position, Computed::Window(position));
        Ok(())
    }

    /// Returns the fields of the counted flow that a window's value reveals. The key is only hashed.
    pub fn revealed_by<'a>(&'a self, read: &WindowRead) -> impl Iterator<Item = &'a str> + use<'a> {
        revealed_by(&self.flow, read).into_iter()
    }

    /// Returns the key of a window of the flow, if a column reads it.
    pub fn key_of(&self, read: &WindowRead) -> Option<usize> {
        self.windows.iter().find(|(_, known)| known.text == read.text).map(|(key, _)| *key)
    }

    /// Returns the position among the flow's windows of the window with a key.
    pub fn position_in_flow(&self, key: usize) -> Option<usize> {
        let read = self.windows.get(&key)?;
        self.flow.windows().iter().position(|known| Arc::ptr_eq(known, read))
    }

    /// Returns the keys of the windows that a column reads.
    pub fn windows_of(&self, computed: Computed) -> Vec<usize> {
        match computed {
            Computed::Window(key) => vec![key],
            Computed::Feature(at) => {
                let positions = self.flow.features().features[at].reads.windows.iter();
                positions.filter_map(|at| self.key_of(self.flow.windows().get(*at)?)).collect()
            }
        }
    }
}

fn find_window<'a>(flow: &'a CompiledFlow, name: &str) -> Result<&'a Arc<WindowRead>, SetError> {
    flow.find_window(name).ok_or_else(|| {
        SetError::invalid(format!(
            "no rule of the flow {} reads {name}: name a window of its rules",
            flow.name()
        ))
    })
}
