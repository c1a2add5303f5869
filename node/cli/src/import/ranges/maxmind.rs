//! MaxMind DB files, which MaxMind, DB-IP and IPinfo publish.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use anyhow::{Context, ensure};
use maxminddb::{Reader, WithinOptions};
use serde_json::Value as Json;
use verdict_rules::tables::KeyRange;

use super::{Column, Ranges, Row, to_cell};

/// The usual columns, each with the fields in which publishers write it.
const USUAL_COLUMNS: [(&str, &str); 3] = [
    ("country", "country.iso_code country_code country"),
    ("asn", "autonomous_system_number asn"),
    ("owner", "autonomous_system_organization as_name"),
];

/// Returns the first of a column's fields that a record has.
fn read_cell(record: &Json, column: &Column) -> String {
    let read = |path: &str| match record.pointer(&format!("/{}", path.replace('.', "/")))? {
        Json::String(text) => Some(to_cell(text)),
        value @ (Json::Number(_) | Json::Bool(_)) => Some(value.to_string()),
        Json::Null | Json::Array(_) | Json::Object(_) => None,
    };
    column.source.split(' ').find_map(read).unwrap_or_default()
}

pub(super) fn read(bytes: &[u8], chosen: &[Column]) -> anyhow::Result<Ranges> {
    let reader = Reader::from_source(bytes)?;
    let usual = USUAL_COLUMNS
        .map(|(name, source)| Column { name: name.to_owned(), source: source.to_owned() });
    let columns = if chosen.is_empty() { usual.as_slice() } else { chosen };

    let mut ranges = Ranges::default();
    // Many networks share one record.
    let mut decoded: HashMap<Option<usize>, Vec<String>> = HashMap::new();
    for found in reader.networks(WithinOptions::default())? {
        let found = found?;
        let network = found.network()?;
        let range = KeyRange::between(network.network(), network.broadcast())
            .context("a network is invalid: download the file again")?;
        let cells = match decoded.entry(found.offset()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let record = found.decode::<Json>()?.unwrap_or_default();
                place.insert(columns.iter().map(|column| read_cell(&record, column)).collect())
            }
        };

        // The file cuts each range into networks. Joining them again saves many rows.
        match ranges.rows.last_mut() {
            Some(row)
                if row.range.last.checked_add(1) == Some(range.first) && row.cells == *cells =>
            {
                row.range.last = range.last;
            }
            _ => ranges.push(Row { range, cells: cells.clone() })?,
        }
    }

    for (position, column) in columns.iter().enumerate().rev() {
        if ranges.rows.iter().any(|row| !row.cells[position].is_empty()) {
            ranges.columns.insert(0, column.name.clone());
            continue;
        }
        ensure!(chosen.is_empty(), "no network has the field {}: check --column", column.source);
        for row in &mut ranges.rows {
            row.cells.remove(position);
        }
    }
    Ok(ranges)
}
