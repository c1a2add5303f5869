//! Hierarchy of codes: the code of a label at each level, by prefix or by table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::definition::{ClassifyDefinition, CodeLevel, TableDefinition};
use verdict_config::name::is_plain_name;
use verdict_config::{Code, Fault, Faults};

use super::FlowModel;

/// Maximum number of levels.
const LEVELS_MAX: usize = 8;

type Tables = BTreeMap<String, Arc<TableDefinition>>;

/// The levels of a classification. It is empty if the flow declares none.
#[derive(Debug, Default)]
pub(crate) struct Hierarchy {
    /// The levels, coarsest first.
    pub levels: Vec<HierarchyLevel>,
    /// Reasons why the labels of models do not fit the levels, by content hash.
    misfits: BTreeMap<Arc<str>, String>,
}

/// One level of a hierarchy.
#[derive(Debug)]
pub(crate) struct HierarchyLevel {
    pub name: Arc<str>,
    pub min_confidence: f64,
    mapping: Mapping,
}

#[derive(Debug)]
enum Mapping {
    Label,
    Prefix(usize),
    Table { by_key: BTreeMap<String, String>, codes: BTreeSet<String> },
}

impl HierarchyLevel {
    /// Returns the code of a label at this level.
    pub fn code<'a>(&'a self, label: &'a str) -> Option<&'a str> {
        let mut prefixes =
            label.char_indices().map(|(start, last)| &label[..start + last.len_utf8()]);
        match &self.mapping {
            Mapping::Label => Some(label),
            Mapping::Prefix(length) => prefixes.nth(length - 1),
            Mapping::Table { by_key, codes } => {
                let found = prefixes.rev().find_map(|prefix| by_key.get(prefix));
                found.or_else(|| codes.get(label)).map(String::as_str)
            }
        }
    }
}

impl Hierarchy {
    /// Reads the levels of a classification, and checks the labels of the models against them.
    ///
    /// # Errors
    /// Faults with paths below `classify.levels`.
    pub(super) fn read(
        classify: &ClassifyDefinition,
        tables: &Tables,
        models: &BTreeMap<String, Arc<FlowModel>>,
    ) -> Result<Self, Faults> {
        let mut hierarchy = Self::default();
        match classify.levels.len() {
            0 => return Ok(hierarchy),
            2..=LEVELS_MAX => {}
            _ => {
                let message =
                    format!("a hierarchy has 2 to {LEVELS_MAX} levels, the last for the labels");
                return Err(vec![Fault::new(Code::InvalidValue, "classify.levels", message)]);
            }
        }
        let mut faults = Faults::new();
        for position in 0..classify.levels.len() {
            match read_level(classify, position, tables) {
                Ok(level) => hierarchy.levels.push(level),
                Err(message) => faults.push(Fault::new(
                    Code::InvalidValue,
                    format!("classify.levels[{position}]"),
                    message,
                )),
            }
        }
        for interface in models.values().map(|model| &model.interface) {
            if let Err(reason) = hierarchy.check_labels(&interface.labels) {
                let message = format!("model {} does not fit the levels: {reason}", interface.name);
                hierarchy.misfits.insert(Arc::clone(&interface.content_hash), message);
            }
        }
        if faults.is_empty() { Ok(hierarchy) } else { Err(faults) }
    }

    /// Returns the reason why the labels of a model do not fit the levels.
    pub fn misfit(&self, model: &FlowModel) -> Option<String> {
        self.misfits.get(&model.interface.content_hash).cloned()
    }

    /// Returns the coarsest level at which a rule's label is a code.
    pub fn level_of(&self, label: &str) -> usize {
        let own = self.levels.iter().position(|level| level.code(label) == Some(label));
        own.unwrap_or(self.levels.len().saturating_sub(1))
    }

    /// Checks that every label has a code at each level, and that every code has one parent.
    fn check_labels(&self, labels: &[Arc<str>]) -> Result<(), String> {
        let mut parents: BTreeMap<(usize, &str), &str> = BTreeMap::new();
        for label in labels {
            let mut parent = "";
            for (position, level) in self.levels.iter().enumerate() {
                let name = &level.name;
                let code = level.code(label).ok_or_else(|| {
                    format!("its label {label:?} has no code at the level {name}")
                })?;
                let known = *parents.entry((position, code)).or_insert(parent);
                if known != parent {
                    return Err(format!(
                        "{name} {code:?} is part of both {known:?} and {parent:?}"
                    ));
                }
                parent = code;
            }
        }
        Ok(())
    }
}

fn read_level(
    classify: &ClassifyDefinition,
    position: usize,
    tables: &Tables,
) -> Result<HierarchyLevel, String> {
    let CodeLevel { name, prefix, table, key, column, min_confidence } = &classify.levels[position];
    let coarser = &classify.levels[..position];
    if !is_plain_name(name) || coarser.iter().any(|level| level.name == *name) {
        return Err(format!("{name:?} is invalid or used twice. {}", Code::InvalidName.advice()));
    }
    let min_confidence = min_confidence.unwrap_or(classify.min_confidence);
    if !(0.0..=1.0).contains(&min_confidence) {
        return Err(format!("min_confidence is a number from 0 to 1, got {min_confidence}"));
    }
    if prefix.is_some() && coarser.iter().any(|level| level.prefix >= *prefix) {
        return Err("prefixes must grow: write the coarsest level first".to_owned());
    }
    let is_last = position + 1 == classify.levels.len();
    let mapping = match (is_last, *prefix, table, key, column) {
        (true, None, None, None, None) => Mapping::Label,
        (true, ..) => {
            return Err(
                "the last level is that of the labels: add one with only a `name`".to_owned()
            );
        }
        (false, Some(length @ 1..), None, None, None) => Mapping::Prefix(usize::from(length)),
        (false, None, Some(name), Some(key), Some(column)) => {
            let table = tables.get(name).ok_or_else(|| format!("there is no table {name}"))?;
            read_table(table, key, column).map_err(|reason| format!("table {name} {reason}"))?
        }
        (false, ..) => {
            return Err("write a `prefix` above 0, or `table`, `key` and `column`".to_owned());
        }
    };
    Ok(HierarchyLevel { name: name.as_str().into(), min_confidence, mapping })
}

fn read_table(table: &TableDefinition, key: &str, column: &str) -> Result<Mapping, String> {
    let find = |name: &str| {
        let position = table.columns.iter().position(|known| known == name);
        position.ok_or_else(|| format!("has no column {name:?}"))
    };
    let (key, column) = (find(key)?, find(column)?);
    let mut by_key = BTreeMap::new();
    let pairs = table.rows.iter().filter_map(|row| row.get(key).zip(row.get(column)));
    for (key, code) in pairs.filter(|(key, code)| !key.is_empty() && !code.is_empty()) {
        if let Some(other) = by_key.insert(key.clone(), code.clone()).filter(|other| other != code)
        {
            return Err(format!("gives {key:?} the codes {other:?} and {code:?}: keep one"));
        }
    }
    Ok(Mapping::Table { codes: by_key.values().cloned().collect(), by_key })
}
