//! The options, progress and notes of every command that reads or writes rows.

mod exports;
mod fields;
mod writing;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use verdict_config::cell::{DateOrder, DecimalMark, Spelling, TimeSteps};
use verdict_config::csv::CsvText;
use verdict_config::time::parse_duration_ms;
use verdict_engines::dataset::ROWS_MAX;
use verdict_tables::{ReadOptions, TableReader};

pub use exports::is_export;
pub use fields::{field_reader, read_keys};
pub use verdict_tables::{Fields as FieldReader, plain_time};
pub use writing::{OutArgs, OutFile, added_columns, added_names};

pub use crate::meter::Meter;
use crate::output::Output;
use crate::{Failure, data};

/// Options that settle what is ambiguous in a table.
#[derive(Debug, Clone, Default, PartialEq, Args)]
pub struct TableArgs {
    /// Mark before the fraction of a number; default: as the cells show.
    #[arg(long, value_enum, value_name = "MARK", help_heading = HEADING)]
    decimal: Option<Mark>,
    /// Order of day and month in dates such as 01/02/2026; default: as the cells show.
    #[arg(long, value_enum, value_name = "ORDER", help_heading = HEADING)]
    date_order: Option<Order>,
    /// Zone of times that name none, such as Europe/Berlin; default: UTC.
    #[arg(long, value_name = "ZONE", help_heading = HEADING)]
    time_zone: Option<String>,
    /// Unit of times that are steps or seconds from a start.
    #[arg(long, value_parser = TIME_UNITS, value_name = "UNIT", help_heading = HEADING)]
    time_unit: Option<String>,
    /// Time of step 0; default: 1970-01-01.
    #[arg(long, value_name = "TIME", requires = "time_unit", help_heading = HEADING)]
    time_origin: Option<String>,
    /// Sheet of a spreadsheet that has several.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    sheet: Option<String>,
    /// Encoding of a text without a byte-order mark, such as windows-1252 from Excel; default: UTF-8.
    #[arg(long, value_name = "NAME", value_parser = parse_encoding, help_heading = HEADING)]
    encoding: Option<&'static Encoding>,
}

fn parse_encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .ok_or("write an encoding such as windows-1252, macintosh, utf-16le or shift_jis")
}

const TIME_UNITS: [&str; 5] = ["ms", "s", "m", "h", "d"];
const HEADING: &str = "Tables (CSV, TSV, JSON, xlsx, Parquet, gzip; - is standard input)";

#[derive(Debug, Clone, Copy, PartialEq, ValueEnum)]
enum Mark {
    Point,
    Comma,
}

#[derive(Debug, Clone, Copy, PartialEq, ValueEnum)]
enum Order {
    Dmy,
    Mdy,
}

/// What a command does with the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// It learns or measures, so rows without any value are skipped.
    Summary,
    /// It takes the rows as past requests, and computes their windows itself.
    History,
    /// Each row counts, also one without any value.
    EachRow,
    /// It reports faulty rows itself, and takes the others.
    Import,
}

impl TableArgs {
    /// Opens a table, and prints what the reader has skipped or assumed.
    ///
    /// # Errors
    /// The faults of the file, with their lines.
    pub fn open(
        &self,
        path: &Path,
        purpose: Purpose,
        output: &Output,
    ) -> Result<TableReader, Failure> {
        self.open_for_flow(path, purpose, None, output)
    }

    /// Does what [`Self::open`] does, and leaves out the records of other flows in an export.
    ///
    /// # Errors
    /// Those of [`Self::open`].
    pub fn open_for_flow(
        &self,
        path: &Path,
        purpose: Purpose,
        flow: Option<&str>,
        output: &Output,
    ) -> Result<TableReader, Failure> {
        let reader = self.open_as_written(path, purpose, output)?;
        if purpose == Purpose::Import || !is_export(&columns(reader.header())) {
            return Ok(reader);
        }
        exports::flatten(reader, purpose, flow, output)
    }

    /// Does what [`Self::open`] does, but leaves the records of `export-decisions` as they are.
    ///
    /// # Errors
    /// Those of [`Self::open`].
    pub fn open_as_written(
        &self,
        path: &Path,
        purpose: Purpose,
        output: &Output,
    ) -> Result<TableReader, Failure> {
        let zone = self.time_zone.as_deref().map(verdict_config::time_zone).transpose();
        let mut spelling = Spelling {
            decimal: self
                .decimal
                .map(|it| if it == Mark::Point { DecimalMark::Point } else { DecimalMark::Comma }),
            date_order: self.date_order.map(|it| {
                if it == Order::Dmy { DateOrder::DayFirst } else { DateOrder::MonthFirst }
            }),
            zone: zone.map_err(|reason| Failure::new(format!("--time-zone: {reason}")))?,
            ..Spelling::default()
        };
        let origin = self.time_origin.as_deref().map(|text| spelling.time(text)).transpose();
        let origin = origin.map_err(|reason| Failure::new(format!("--time-origin: {reason}")))?;
        let unit_ms =
            self.time_unit.as_ref().and_then(|unit| parse_duration_ms(&format!("1{unit}")));
        spelling.steps =
            unit_ms.map(|unit_ms| TimeSteps { unit_ms, origin: origin.unwrap_or_default() });
        let options = ReadOptions {
            spelling,
            sheet: self.sheet.clone(),
            encoding: self.encoding,
            keeps_blank_rows: purpose == Purpose::EachRow,
            passes_faults: purpose == Purpose::Import,
        };
        let mut meter = Meter::new(output, "reading");
        let mut progress = |done, all| meter.update(done, all, "");
        let name = name_of(path);
        let reader = if path == Path::new("-") {
            TableReader::from_stream(std::io::stdin().lock(), &name, &options, &mut progress)?
        } else if path.is_dir() {
            return Err(Failure::new(format!("{name} is a folder: name a file")));
        } else {
            let file =
                File::open(path).map_err(|error| Failure::new(data::unreadable(path, &error)))?;
            TableReader::open(file, &name, &options, &mut progress)?
        };
        drop(meter);
        reader.notes().iter().for_each(|note| output.warn(format!("{name}: {note}.")));
        Ok(reader)
    }

    /// Takes an option from `history.yaml`, unless the command has it.
    ///
    /// # Errors
    /// What to write in place of an unknown name or value.
    pub fn set_saved(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        let text = match name {
            "decimal" => {
                self.decimal
                    .get_or_insert(Mark::from_str(value, true).or(Err("write point or comma"))?);
                return Ok(());
            }
            "date_order" => {
                self.date_order
                    .get_or_insert(Order::from_str(value, true).or(Err("write dmy or mdy"))?);
                return Ok(());
            }
            "encoding" => {
                self.encoding.get_or_insert(parse_encoding(value)?);
                return Ok(());
            }
            "time_unit" if !TIME_UNITS.contains(&value) => return Err("write ms, s, m, h or d"),
            "time_unit" => &mut self.time_unit,
            "time_zone" => &mut self.time_zone,
            "time_origin" => &mut self.time_origin,
            "sheet" => &mut self.sheet,
            _ => {
                return Err(
                    "write decimal, date_order, time_zone, time_unit, time_origin, sheet or encoding",
                );
            }
        };
        text.get_or_insert_with(|| value.to_owned());
        Ok(())
    }

    /// Returns the options as `history.yaml` has them.
    #[must_use]
    pub fn to_saved(&self) -> BTreeMap<String, String> {
        let name = |value: clap::builder::PossibleValue| value.get_name().to_owned();
        let given = [
            ("decimal", self.decimal.and_then(|it| it.to_possible_value()).map(name)),
            ("date_order", self.date_order.and_then(|it| it.to_possible_value()).map(name)),
            ("time_zone", self.time_zone.clone()),
            ("time_unit", self.time_unit.clone()),
            ("time_origin", self.time_origin.clone()),
            ("sheet", self.sheet.clone()),
            ("encoding", self.encoding.map(|encoding| encoding.name().to_owned())),
        ];
        given.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }

    /// Reads a whole table into memory.
    ///
    /// # Errors
    /// Those of [`Self::open`], or too many rows.
    pub fn read(&self, path: &Path, purpose: Purpose, output: &Output) -> Result<CsvText, Failure> {
        Ok(self.open(path, purpose, output)?.read_all(ROWS_MAX)?)
    }
}

/// Returns the name of a table for messages.
#[must_use]
pub fn name_of(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// Returns the names of a table's columns.
#[must_use]
pub fn columns(header: &verdict_config::csv::CsvRecord) -> Vec<String> {
    header.iter().map(str::to_owned).collect()
}

/// Says what the reader assumes about the times of a column.
pub fn note_zone(table: &TableReader, column: &str, output: &Output) {
    for note in table.time_notes(column) {
        output.note(format!("Note: {note}."));
    }
}
