//! The tables of `data.files`: further columns by a key, and further old rows.

use std::collections::HashMap;

use verdict_actors::learning::find_column;
use verdict_config::TimestampMs;
use verdict_config::csv::quote_excerpt;
use verdict_config::definition::{DataFile, SetQuery, TableDefinition};
use verdict_config::model::{ColumnKind, ModelValue};
use verdict_consensus::{Catalogue, ContentHash};
use verdict_learning::set::{RowContext, SetRow};

use crate::error::SetError;
use crate::pages::DraftRow;

/// A table at the hash that a query names.
pub(super) struct Table<'a> {
    file: &'a DataFile,
    content: TableDefinition,
}

impl<'a> Table<'a> {
    /// Reads a table from the catalogue or from its history.
    pub fn read(
        catalogue: &Catalogue,
        query: &SetQuery,
        file: &'a DataFile,
    ) -> Result<Self, SetError> {
        let hash = query.tables.get(&file.table).and_then(|text| hex::decode(text).ok());
        let hash = hash.and_then(|bytes| bytes.try_into().ok()).map(ContentHash);
        let bytes = hash.and_then(|hash| catalogue.blob(hash)?.1);
        let content = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        content.map(|content| Self { file, content }).ok_or_else(|| {
            SetError::invalid(format!(
                "the table {} has changed, and the history no longer has the set's version: publish \
                 that version again, or start a new job",
                file.table
            ))
        })
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.content.columns.iter().position(|column| column == name)
    }

    fn fault(&self, row: usize, problem: &str) -> SetError {
        SetError::invalid(format!("table {}, row {}: {problem}", self.file.table, row + 1))
    }

    fn text(&self, row: usize, column: usize) -> &str {
        self.content.rows.get(row).and_then(|cells| cells.get(column)).map_or("", String::as_str)
    }

    fn cell(&self, row: usize, column: usize, kind: ColumnKind) -> Result<ModelValue, SetError> {
        let number = match (self.text(row, column), kind) {
            ("", _) => return Ok(ModelValue::Missing),
            (text, ColumnKind::Text | ColumnKind::Category) => {
                return Ok(ModelValue::Text(text.to_owned()));
            }
            ("true", ColumnKind::Number) => Some(1.0),
            ("false", ColumnKind::Number) => Some(0.0),
            (text, ColumnKind::Number) => {
                text.trim().parse().ok().filter(|it: &f64| it.is_finite())
            }
        };
        number.map(ModelValue::Number).ok_or_else(|| {
            let name = self.content.columns.get(column).map_or("", String::as_str);
            self.fault(row, &format!("write a number in the column {name:?}, or leave it empty"))
        })
    }

    /// Fills the cells that the records lack. `key_cell` is the position of the key among a row's
    /// cells, and `is_field` says whether the flow has a column's field now.
    pub fn join<'r>(
        &self,
        query: &SetQuery,
        key_cell: usize,
        is_field: impl Fn(&str) -> bool,
        rows: impl Iterator<Item = &'r mut DraftRow>,
    ) -> Result<(), SetError> {
        let key_column = find_column(&self.content, self.file, self.file.key.as_ref())?;
        let mut by_key = HashMap::new();
        for row in 0..self.content.rows.len() {
            if let Some(first) = by_key.insert(self.text(row, key_column), row) {
                let problem = format!("row {} has the same key: remove one of them", first + 1);
                return Err(self.fault(row, &problem));
            }
        }
        let sources: Vec<_> = query.columns.iter().map(|it| self.position(&it.name)).collect();
        for DraftRow { row, absent, .. } in rows {
            let Some(ModelValue::Text(key)) = row.cells.get(key_cell) else { continue };
            let Some(&found) = by_key.get(key.as_str()) else { continue };
            for &position in &*absent {
                let Some(&Some(source)) = sources.get(position) else { continue };
                // An earlier table outranks a later one.
                if let Some(cell @ ModelValue::Missing) = row.cells.get_mut(position) {
                    let column = &query.columns[position];
                    *cell = self.cell(found, source, column.kind)?;
                    row.backfilled |= *cell != ModelValue::Missing && is_field(&column.name);
                }
            }
        }
        Ok(())
    }

    /// Returns the table's rows as labelled rows, in its order. `number` is the table's position in
    /// the plan, and `unit` the name of the unit's column with the hash of units.
    pub fn rows<'s>(
        &'s self,
        query: &'s SetQuery,
        number: usize,
        unit: (Option<&str>, impl Fn(&str) -> Option<u128> + 's),
    ) -> Result<impl Iterator<Item = Result<SetRow, SetError>> + 's, SetError> {
        let label_column = find_column(&self.content, self.file, self.file.label.as_ref())?;
        let (unit_column, hash_unit) = (unit.0.and_then(|name| self.position(name)), unit.1);
        let classes = query.label.as_ref().map_or(&[][..], |label| &label.classes);
        let sources: Vec<_> = query.columns.iter().map(|it| self.position(&it.name)).collect();
        Ok((0..self.content.rows.len()).map(move |row| {
            let label = self.text(row, label_column);
            if !classes.iter().any(|class| class == label) {
                let problem =
                    format!("{} is no label of the model: correct it", quote_excerpt(label));
                return Err(self.fault(row, &problem));
            }
            let cells = query.columns.iter().zip(&sources).map(|(column, source)| {
                source.map_or(Ok(ModelValue::Missing), |source| self.cell(row, source, column.kind))
            });
            let unit = unit_column.map(|column| self.text(row, column));
            Ok(SetRow {
                decision: (number as u128) << 32 | row as u128,
                unit: unit.filter(|unit| !unit.is_empty()).and_then(&hash_unit),
                at: TimestampMs(0),
                cells: cells.collect::<Result<_, _>>()?,
                label: label.to_owned(),
                labelled_at: TimestampMs(0),
                key: None,
                source: None,
                weight: 1.0,
                declined: false,
                backfilled: false,
                context: RowContext::default(),
            })
        }))
    }
}
