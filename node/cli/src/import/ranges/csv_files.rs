//! CSV files of IP ranges. Each row begins with a network, or with the first and the last address.

use anyhow::{Context, bail, ensure};
use csv::{ReaderBuilder, StringRecord, Trim};
use verdict_config::csv::decode_table;
use verdict_rules::tables::KeyRange;

use super::{Column, Ranges, Row, to_cell};

/// The name of a column in the table, and its position in the file.
type Choice = (String, usize);

fn records(text: &[u8]) -> impl Iterator<Item = csv::Result<StringRecord>> {
    let mut builder = ReaderBuilder::new();
    builder.has_headers(false).comment(Some(b'#')).trim(Trim::All);
    builder.from_reader(text).into_records()
}

/// Parses the range in the first one or two cells of a row.
fn parse_range(record: &StringRecord, key_cells: usize) -> Option<KeyRange> {
    let last = if key_cells == 2 { record.get(1)? } else { "" };
    KeyRange::parse_addresses(record.get(0)?, last)
}

fn count_key_cells(record: &StringRecord) -> Option<usize> {
    [2, 1].into_iter().find(|key_cells| parse_range(record, *key_cells).is_some())
}

/// Finds the country, or the number and the owner of the network, in a file without a header.
fn guess_columns(text: &[u8], key_cells: usize) -> anyhow::Result<Vec<Choice>> {
    let has_values =
        |record: &StringRecord| record.iter().skip(key_cells).all(|cell| !to_cell(cell).is_empty());
    let example = records(text).map_while(Result::ok).find(has_values).unwrap_or_default();
    let find = |fits: fn(&str) -> bool| -> Vec<usize> {
        (key_cells..example.len()).filter(|position| fits(&example[*position])).collect()
    };
    let countries =
        find(|cell| cell.len() == 2 && cell.bytes().all(|byte| byte.is_ascii_uppercase()));
    let numbers = find(|cell| cell.parse::<u32>().is_ok());

    match (countries.as_slice(), numbers.as_slice()) {
        (_, &[asn]) if asn + 2 == example.len() && countries.iter().all(|at| *at > asn) => {
            Ok(vec![("asn".to_owned(), asn), ("owner".to_owned(), asn + 1)])
        }
        (&[country], _) => Ok(vec![("country".to_owned(), country)]),
        _ => bail!("the file has no header: name its columns, such as --column country=3"),
    }
}

fn find_column(column: &Column, width: usize) -> anyhow::Result<Choice> {
    let number = column.source.parse::<usize>().ok().filter(|number| (1..=width).contains(number));
    let number = number.with_context(|| {
        format!("there is no column {:?}: write a number from 1 to {width}", column.source)
    })?;
    Ok((column.name.clone(), number - 1))
}

pub(super) fn read(bytes: &[u8], columns: &[Column]) -> anyhow::Result<Ranges> {
    ensure!(
        !bytes.starts_with(b"PK\x03\x04") && !bytes.starts_with(b"\x1f\x8b"),
        "the file is compressed: unpack it"
    );
    let text = decode_table(bytes);
    let mut rows = records(&text).peekable();

    let is_header = |record: &StringRecord| count_key_cells(record).is_none();
    let header = rows.next_if(|record| record.as_ref().is_ok_and(is_header)).transpose()?;
    let first = rows.next().context("the file has no range: check the download")??;
    let key_cells = count_key_cells(&first).unwrap_or(1);

    let chosen: Vec<Choice> = if !columns.is_empty() {
        let found = columns.iter().map(|column| find_column(column, first.len()));
        found.collect::<anyhow::Result<_>>()?
    } else if let Some(header) = header {
        header.iter().map(str::to_owned).zip(0..).skip(key_cells).collect()
    } else {
        guess_columns(&text, key_cells)?
    };

    let columns = chosen.iter().map(|(name, _)| name.clone()).collect();
    let mut ranges = Ranges { columns, rows: Vec::new() };
    for record in std::iter::once(Ok(first)).chain(rows) {
        let record = record?;
        let range = parse_range(&record, key_cells).with_context(|| {
            let line = record.position().map_or(0, csv::Position::line);
            format!(
                "line {line} has no range: begin it with a network, or with the first and the \
                 last address"
            )
        })?;
        let read_cell = |(_, position): &Choice| to_cell(record.get(*position).unwrap_or_default());
        ranges.push(Row { range, cells: chosen.iter().map(read_cell).collect() })?;
    }
    Ok(ranges)
}
