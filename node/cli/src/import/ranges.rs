//! The command `verdict import ranges`: publishers' files of IP ranges become one look-up table.

mod csv_files;
mod maxmind;
#[cfg(test)]
mod tests;

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};
use clap::Args;
use serde::Serialize;
use verdict_config::Code;
use verdict_config::definition::ROWS_MAX;
use verdict_rules::tables::KeyRange;

use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure, data};

pub(super) const HELP: &str = "\
The table gets the columns first_ip and last_ip, and those of country, asn and owner that the files have.
A CSV file with a header keeps its own columns. A rule reads the table by lookup(\"NAME\", \"country\", ip).

Example: verdict import ranges /usr/share/tor/geoip /usr/share/tor/geoip6 --out catalogue/tables/ip_countries.csv
         verdict import ranges GeoLite2-ASN.mmdb --out catalogue/tables/ip_owners.csv";

/// The cells by which publishers say that they know nothing.
const PLACEHOLDERS: [&str; 3] = ["-", "??", "ZZ"];

/// Arguments of `import ranges`.
#[derive(Debug, Args)]
pub struct RangesArgs {
    /// The files, unpacked.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Write the table to this file.
    #[arg(long, value_name = "DIR/tables/NAME.csv")]
    out: PathBuf,
    /// Take only these columns. SOURCE is the number of a CSV column, or a field such as continent.code.
    #[arg(long = "column", value_name = "NAME=SOURCE", value_parser = parse_column)]
    columns: Vec<Column>,
}

/// A column of the table, and its place in a file.
#[derive(Debug, Clone)]
struct Column {
    name: String,
    source: String,
}

fn parse_column(text: &str) -> Result<Column, String> {
    let parts = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, source) = parts.ok_or("write NAME=SOURCE, such as country=3")?;
    Ok(Column { name: name.to_owned(), source: source.to_owned() })
}

struct Row {
    range: KeyRange,
    cells: Vec<String>,
}

/// The ranges of one or more files.
#[derive(Default)]
struct Ranges {
    columns: Vec<String>,
    rows: Vec<Row>,
}

impl Ranges {
    /// Adds a row, unless it says nothing about its range.
    fn push(&mut self, row: Row) -> anyhow::Result<()> {
        if row.cells.iter().any(|cell| !cell.is_empty()) {
            ensure!(
                self.rows.len() < ROWS_MAX,
                "a table has at most {ROWS_MAX} rows: take a file of countries or owners, or fewer \
                 columns"
            );
            self.rows.push(row);
        }
        Ok(())
    }

    fn append(&mut self, other: Self) -> anyhow::Result<()> {
        if self.rows.is_empty() {
            self.columns = other.columns;
        } else if self.columns != other.columns {
            let own = other.columns.join(", ");
            let earlier = self.columns.join(", ");
            bail!("the file has {own}, and the files before it {earlier}: make two tables");
        }
        other.rows.into_iter().try_for_each(|row| self.push(row))
    }

    fn to_csv(&self) -> anyhow::Result<Vec<u8>> {
        let mut writer = csv::Writer::from_writer(Vec::new());
        let names = self.columns.iter().map(String::as_str);
        writer.write_record(["first_ip", "last_ip"].into_iter().chain(names))?;

        let spell = |number: u128| Ipv6Addr::from_bits(number).to_canonical().to_string();
        for row in &self.rows {
            let ends = [row.range.first, row.range.last].map(spell);
            writer.write_record(ends.iter().chain(&row.cells))?;
        }
        writer.into_inner().map_err(|error| error.into_error().into())
    }
}

fn to_cell(text: &str) -> String {
    if PLACEHOLDERS.contains(&text) { String::new() } else { text.to_owned() }
}

fn read_file(path: &Path, bytes: &[u8], columns: &[Column]) -> anyhow::Result<Ranges> {
    let is_database = path.extension().is_some_and(|ending| ending == "mmdb");
    let read = if is_database { maxmind::read } else { csv_files::read };
    let ranges = read(bytes, columns)?;
    ensure!(
        !ranges.rows.is_empty(),
        "no range has a value: check the download, or choose columns with --column"
    );
    Ok(ranges)
}

fn read_files(files: &[PathBuf], columns: &[Column]) -> Result<Ranges, Failure> {
    let mut all = Ranges::default();
    for path in files {
        let bytes = data::read_bytes(path)?;
        let added = read_file(path, &bytes, columns).and_then(|ranges| all.append(ranges));
        added.map_err(|error| {
            Failure::new(format!("{}: {error}", path.display())).with_code(Code::InvalidValue)
        })?;
    }
    Ok(all)
}

#[derive(Serialize)]
struct Report<'a> {
    written: &'a Path,
    ranges: usize,
    columns: &'a [String],
}

pub(super) fn import(arguments: &RangesArgs, output: &Output) -> CommandResult {
    let out = &arguments.out;
    if out.extension().is_none_or(|ending| ending != "csv") {
        return Err(Failure::new("--out names a file NAME.csv"));
    }

    let ranges = read_files(&arguments.files, &arguments.columns)?;
    let text = ranges.to_csv()?;
    data::write_together(&[(out.clone(), text.as_slice())])?;

    let report = Report { written: out, ranges: ranges.rows.len(), columns: &ranges.columns };
    if output.is_json() {
        output.json(&report);
    } else {
        let columns = report.columns.join(", ");
        output.print(format!("{} ranges with {columns}: {}", report.ranges, out.display()));
    }
    Ok(EXIT_OK)
}
