//! The columns of a flow: its fields, named windows and features under the names that models use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use indexmap::IndexMap;
use sha2::{Digest, Sha256};
use verdict_config::definition::{FeatureDefinition, FlowDefinition};
use verdict_config::model::ModelColumn;
use verdict_config::{FieldType, Schema};
use verdict_rules::{FEATURE_PREFIX, Feature, FeatureSet, MIXED_SUFFIX, WINDOW_PREFIX, WindowRead};

use super::CompiledFlow;
use crate::dependencies::ModelInterface;

/// The place of a column's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnSource {
    /// The slot of a field.
    Field(u32),
    /// A position in [`CompiledFlow::windows`].
    Window(usize),
    /// A position in [`CompiledFlow::features`].
    Feature(usize),
}

/// A value of a decision that a model can read.
#[derive(Debug, Clone)]
pub struct FlowColumn {
    /// The name. A window that has the name of a field keeps its prefix.
    pub name: Arc<str>,
    /// The type of its values.
    pub field_type: FieldType,
    /// Whether it is a sensitive field, or is computed from the value of one.
    pub is_sensitive: bool,
    /// The description, for people.
    pub description: Option<Arc<str>>,
    /// The place of its value.
    pub source: ColumnSource,
}

/// Returns whether a window is computed over a sensitive field, or its key reveals a part of one.
pub(crate) fn is_sensitive_window(read: &WindowRead, schema: &Schema) -> bool {
    let value = read.value_field.and_then(|slot| schema.field(slot));
    value.is_some_and(|(_, field)| field.is_sensitive()) || has_revealing_key(read, schema)
}

/// Returns whether a window groups by a part of a sensitive field, such as `pan.substring(6, 7)`.
pub(super) fn has_revealing_key(read: &WindowRead, schema: &Schema) -> bool {
    let mut fields = read.grouping.revealed_fields().filter_map(|slot| schema.field(slot));
    fields.any(|(_, field)| field.is_sensitive())
}

pub(super) fn is_sensitive_feature(feature: &Feature, set: &FeatureSet, schema: &Schema) -> bool {
    let mut fields = feature.reads.fields.iter().filter_map(|slot| schema.field(*slot));
    let mut windows = feature.reads.windows.iter().filter_map(|at| set.windows.get(*at));
    fields.any(|(_, field)| field.is_sensitive())
        || windows.any(|read| is_sensitive_window(read, schema))
}

fn is_declared_open(feature: &Feature, flow: &FlowDefinition) -> bool {
    let stated = flow.features.get(&*feature.name).and_then(FeatureDefinition::sensitive);
    stated == Some(false) && feature.is_domain_of_field()
}

/// Returns the fields, then the named windows, then the features.
pub(super) fn list(flow: &FlowDefinition, schema: &Schema, set: &FeatureSet) -> Vec<FlowColumn> {
    let fields = (0..).zip(schema.fields()).map(|(slot, (name, field))| FlowColumn {
        name: name.into(),
        field_type: field.field_type,
        is_sensitive: field.is_sensitive(),
        description: field.description.as_deref().map(Arc::from),
        source: ColumnSource::Field(slot),
    });
    let windows = flow.windows.iter().zip(&set.windows).enumerate();
    let windows = windows.map(|(at, ((name, window), read))| FlowColumn {
        name: if flow.fields.contains_key(name) { &read.text } else { name }.as_str().into(),
        field_type: read.result,
        is_sensitive: is_sensitive_window(read, schema),
        description: window.description.as_deref().map(Arc::from),
        source: ColumnSource::Window(at),
    });
    let features = set.features.iter().enumerate().map(|(at, feature)| FlowColumn {
        name: Arc::clone(&feature.name),
        field_type: feature.field_type,
        is_sensitive: is_sensitive_feature(feature, set, schema)
            && !is_declared_open(feature, flow),
        description: flow
            .features
            .get(&*feature.name)
            .and_then(|it| it.description())
            .map(Arc::from),
        source: ColumnSource::Feature(at),
    });
    fields.chain(windows).chain(features).collect()
}

/// Finds a column by its name, which may also be written as rules write it.
pub(super) fn find<'c>(columns: &'c [FlowColumn], name: &str) -> Option<&'c FlowColumn> {
    columns.iter().find(|column| {
        let prefix = match column.source {
            ColumnSource::Field(_) => "",
            ColumnSource::Window(_) => WINDOW_PREFIX,
            ColumnSource::Feature(_) => FEATURE_PREFIX,
        };
        *column.name == *name || name.strip_prefix(prefix) == Some(&column.name)
    })
}

/// Returns the positions of the windows that a column reads.
pub(super) fn windows_of(source: ColumnSource, set: &FeatureSet) -> BTreeSet<usize> {
    match source {
        ColumnSource::Field(_) => BTreeSet::new(),
        ColumnSource::Window(at) => [at].into(),
        ColumnSource::Feature(at) => {
            set.features.get(at).map(|it| it.reads.windows.clone()).unwrap_or_default()
        }
    }
}

/// The texts by which models and records name the windows and features of a flow.
#[derive(Clone, Copy)]
pub(super) struct Definitions<'f> {
    pub set: &'f FeatureSet,
}

impl Definitions<'_> {
    /// With `is_mixed`, the window takes amounts as they are, as before evaluation version 6.
    fn window(self, read: &WindowRead, is_mixed: bool) -> String {
        let series = if is_mixed { read.written_series_text() } else { read.learnt_series_text() };
        let mut text = format!("{}({series}", read.function.as_str());

        if let Some(named) = &read.named {
            let key = read.grouping.text();
            text.extend(named.flow.iter().flat_map(|flow| [" of the flow ", flow]));
            text.extend(named.has_source_key.then_some([" by ", &key]).into_iter().flatten());
        }
        text
    }

    fn column(self, column: &FlowColumn, is_mixed: bool) -> Option<String> {
        let FeatureSet { features, windows } = self.set;
        let feature = match column.source {
            ColumnSource::Field(_) => return None,
            ColumnSource::Window(at) => return Some(self.window(windows.get(at)?, is_mixed)),
            ColumnSource::Feature(at) => features.get(at)?,
        };

        // The text of a call says everything but its currency.
        let windows = feature.reads.windows.iter().filter_map(|at| windows.get(*at));
        let windows =
            windows.filter(|read| read.named.is_some() || (read.money.is_some() && !is_mixed));
        let features = feature.reads.features.iter().filter_map(|at| features.get(*at));
        let parts: BTreeSet<String> = windows
            .map(|read| format!("; {} = {}", read.text, self.window(read, is_mixed)))
            .chain(features.map(|it| format!("; {FEATURE_PREFIX}{} = {}", it.name, it.text)))
            .collect();
        Some(std::iter::once(feature.text.clone()).chain(parts).collect())
    }

    /// Returns whether a model has learnt a column as it is written, but with mixed currencies.
    pub fn was_mixed(self, column: &FlowColumn, learnt: &str) -> bool {
        let is_learnt = |is_mixed| self.column(column, is_mixed).as_deref() == Some(learnt);
        !is_learnt(false) && is_learnt(true)
    }

    /// Returns the column that has the values which such a model has learnt.
    pub fn mixed_copy<'c>(
        self,
        columns: &'c [FlowColumn],
        column: &FlowColumn,
        learnt: &str,
    ) -> Option<&'c FlowColumn> {
        let copy = find(columns, &format!("{}{MIXED_SUFFIX}", column.name))?;
        self.was_mixed(column, learnt).then_some(copy)
    }
}

impl CompiledFlow {
    const fn definition_texts(&self) -> Definitions<'_> {
        Definitions { set: &self.features }
    }

    /// Returns the fields, then the named windows, then the features.
    #[must_use]
    pub fn columns(&self) -> &[FlowColumn] {
        &self.columns
    }

    /// Returns the named windows and the features.
    #[must_use]
    pub fn computed_columns(&self) -> &[FlowColumn] {
        &self.columns[self.field_names.len()..]
    }

    /// Returns a column by its name, or by `windows.NAME` or `features.NAME`.
    #[must_use]
    pub fn column(&self, name: &str) -> Option<&FlowColumn> {
        find(&self.columns, name)
    }

    /// Returns whether decisions depend on exchange rates.
    #[must_use]
    pub const fn converts_money(&self) -> bool {
        !self.conversions.is_empty()
    }

    /// Returns the compiled features.
    #[must_use]
    pub const fn features(&self) -> &FeatureSet {
        &self.features
    }

    /// Returns the positions in [`Self::windows`] that a column reads.
    #[must_use]
    pub fn column_windows(&self, column: &FlowColumn) -> BTreeSet<usize> {
        windows_of(column.source, &self.features)
    }

    /// Returns the slots of the fields that a request needs for a column, with the keys of its windows.
    #[must_use]
    pub fn column_fields(&self, column: &FlowColumn) -> BTreeSet<u32> {
        let mut slots = match column.source {
            ColumnSource::Field(slot) => BTreeSet::from([slot]),
            ColumnSource::Window(_) => BTreeSet::new(),
            ColumnSource::Feature(at) => self.features.features[at].reads.fields.clone(),
        };
        for position in self.column_windows(column) {
            slots.extend(self.windows[position].key_fields().iter());
        }
        slots
    }

    /// Returns a text that two windows share exactly if they count alike, whatever their names.
    #[must_use]
    pub fn window_definition(&self, read: &WindowRead) -> String {
        self.definition_texts().window(read, false)
    }

    /// Returns the definition of a window or a feature, with those of all that it reads. The entries
    /// of lists and tables are data, and no part of it.
    #[must_use]
    pub fn column_definition(&self, column: &FlowColumn) -> Option<String> {
        self.definition_texts().column(column, false)
    }

    /// Returns the settings by which a request's values become that of a column.
    pub(crate) fn describe_column(&self, column: &FlowColumn) -> serde_json::Value {
        let slots = self.column_fields(column).into_iter();
        let fields: BTreeMap<_, _> = slots
            .filter_map(|slot| self.schema.field(slot))
            .map(|(name, it)| {
                let in_files = (&it.column, &it.spelling, &it.unit);
                (name, (&it.field_type, &it.normalise, &it.empty, &it.absent, in_files))
            })
            .collect();
        serde_json::json!([self.column_definition(column), fields])
    }

    /// Returns a short hash of a window's name and definition. It tells the reader of an export
    /// whether a recorded value is that of its own window.
    #[must_use]
    pub fn window_id(&self, column: &FlowColumn) -> Option<String> {
        let ColumnSource::Window(at) = column.source else { return None };
        let text = format!("{} {}", column.name, self.window_definition(self.windows.get(at)?));
        Some(format!("{:08x}", u32::from_be_bytes(*Sha256::digest(text).first_chunk()?)))
    }

    /// Returns what a model with these columns remembers in its manifest.
    #[must_use]
    pub fn definitions(&self, columns: &[ModelColumn]) -> IndexMap<String, String> {
        let define = |it: &ModelColumn| {
            Some((it.name.clone(), self.column_definition(self.column(&it.name)?)?))
        };
        columns.iter().filter_map(define).collect()
    }

    /// Returns the columns of a training set, followed by the copies that stored models read instead.
    #[must_use]
    pub fn with_mixed_copies(&self, columns: &[ModelColumn]) -> Vec<ModelColumn> {
        let written = columns.iter().filter(|column| !column.name.ends_with(MIXED_SUFFIX));
        let copies = written.clone().map(|column| ModelColumn {
            name: format!("{}{MIXED_SUFFIX}", column.name),
            kind: column.kind,
        });
        written.cloned().chain(copies.filter(|copy| self.column(&copy.name).is_some())).collect()
    }

    /// Returns the path and a message for each column that a model learnt from another definition.
    #[must_use]
    pub fn changed_definitions(&self, model: &ModelInterface) -> Vec<(String, String)> {
        let compare = |(name, learnt): (&String, &String)| {
            let column = self.column(name)?;
            if self.definition_texts().mixed_copy(&self.columns, column, learnt).is_some() {
                return None;
            }

            let now = self.column_definition(column).unwrap_or_else(|| "a field".to_owned());
            let path = match column.source {
                ColumnSource::Field(_) => format!("fields.{name}"),
                ColumnSource::Window(at) => self.windows.get(at)?.text.clone(),
                ColumnSource::Feature(_) => format!("{FEATURE_PREFIX}{}", column.name),
            };
            let describe = || {
                format!(
                    "model {} learnt {name} as `{learnt}`, and the flow {} defines it as `{now}`: \
                     train the model again, or give the new definition another name",
                    model.name, self.name
                )
            };
            (now != *learnt).then(|| (path, describe()))
        };
        model.definitions.iter().filter_map(compare).collect()
    }
}
