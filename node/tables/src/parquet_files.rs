//! Conversion between Parquet and JSON lines.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, Write};
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Once};

use parquet::basic::{
    Compression, ConvertedType, LogicalType, Repetition, TimeUnit, Type as Physical,
};
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::record::Field;
use parquet::schema::types::Type;
use rust_decimal::Decimal;
use serde_json::{Map, Value as Json};
use verdict_values::TimestampMs;
use verdict_values::time::DAY_MS;

use crate::json::cell_text;

/// Number of cells after which a row group is written. It bounds the memory.
const GROUP_CELLS: usize = 500_000;

/// Returns the size of a value without its name. A value without a text counts as one byte.
fn value_bytes(field: &Field) -> u64 {
    let content = match field {
        Field::Str(text) => text.len() as u64,
        Field::Bytes(bytes) => bytes.len() as u64,
        Field::Group(row) => row.get_column_iter().map(|(_, field)| value_bytes(field)).sum(),
        Field::ListInternal(list) => list.elements().iter().map(value_bytes).sum(),
        Field::MapInternal(map) => {
            map.entries().iter().map(|(key, field)| value_bytes(key) + value_bytes(field)).sum()
        }
        _ => 0,
    };
    content.max(1)
}

/// Returns the cells of each row, and fails once their values exceed `limit`. The sizes that a file
/// states count a value in a dictionary once, however many rows repeat it.
fn read_rows(
    reader: &SerializedFileReader<File>,
    limit: u64,
) -> io::Result<impl Iterator<Item = io::Result<Vec<(String, Field)>>>> {
    let mut bytes = 0_u64;
    Ok(reader.get_row_iter(None)?.map(move |row| -> io::Result<Vec<(String, Field)>> {
        let cells = row?.into_columns();
        bytes += cells.iter().map(|(_, field)| value_bytes(field)).sum::<u64>();
        if bytes > limit {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(cells)
    }))
}

/// Writes each row as a JSON object. `limit` bounds the unpacked size of the values.
pub fn to_json_lines(
    file: File,
    limit: u64,
    notes: &mut Vec<String>,
    to: &mut impl Write,
) -> io::Result<()> {
    let convert = || {
        let reader = SerializedFileReader::new(file)?;
        let sizes = reader.metadata().row_groups().iter().map(|group| group.total_byte_size());
        if sizes.map(i128::from).sum::<i128>() > limit.into() {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let columns = reader.metadata().file_metadata().schema().get_fields().to_vec();
        let binary = find_binary_columns(&reader, limit)?;
        for column in &columns {
            let name = column.name();
            let is_uuid = column.get_basic_info().logical_type_ref() == Some(&LogicalType::Uuid);
            if binary.contains(name) && !is_uuid {
                notes.push(format!(
                    "column `{name}` has bytes that are no text, so all its values are read as hex, \
                     such as 0x00ff: if it has texts, save it as strings in UTF-8"
                ));
            }
        }

        for row in read_rows(&reader, limit)? {
            let cells = row?.into_iter().zip(&columns).map(|((name, field), column)| {
                let logical = column.get_basic_info().logical_type_ref();
                let cell = to_json(&field, logical, binary.contains(&name));
                (name, cell)
            });
            writeln!(to, "{}", Json::Object(cells.collect()))?;
        }
        Ok(())
    };
    // The library panics on types that it does not know, and on some damage.
    let unsupported =
        || io::Error::other("the Parquet file is damaged, or has a type such as INTERVAL");
    catch_quietly(convert).unwrap_or_else(|| Err(unsupported()))
}

/// Returns the columns with bytes that are no text. Older writers do not mark their texts as such.
fn find_binary_columns(
    reader: &SerializedFileReader<File>,
    limit: u64,
) -> io::Result<BTreeSet<String>> {
    let mut binary = BTreeSet::new();
    let has_bytes = reader.metadata().file_metadata().schema_descr().columns().iter().any(|leaf| {
        matches!(leaf.physical_type(), Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY)
            && matches!(leaf.converted_type(), ConvertedType::NONE | ConvertedType::BSON)
    });

    if has_bytes {
        for row in read_rows(reader, limit)? {
            let cells = row?.into_iter();
            binary.extend(cells.filter(|(_, field)| has_binary(field)).map(|(name, _)| name));
        }
    }
    Ok(binary)
}

/// The Python package `verdict.spark` has the same rule.
fn has_binary(field: &Field) -> bool {
    match field {
        Field::Bytes(bytes) => {
            let is_control = |byte: &u8| *byte < b' ' && !b"\t\n\r".contains(byte);
            str::from_utf8(bytes.data()).is_err() || bytes.data().iter().any(is_control)
        }
        Field::Group(row) => row.get_column_iter().any(|(_, field)| has_binary(field)),
        Field::ListInternal(list) => list.elements().iter().any(has_binary),
        Field::MapInternal(map) => {
            map.entries().iter().any(|(key, field)| has_binary(key) || has_binary(field))
        }
        _ => false,
    }
}

fn to_hex(bytes: &ByteArray) -> String {
    bytes.data().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns `None` if the work panics, and keeps the panic's message and backtrace off the terminal.
fn catch_quietly<T>(work: impl FnOnce() -> T) -> Option<T> {
    thread_local!(static IS_QUIET: Cell<bool> = const { Cell::new(false) });
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_QUIET.get() {
                usual(info);
            }
        }));
    });
    IS_QUIET.set(true);
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    IS_QUIET.set(false);
    result.ok()
}

fn to_json(field: &Field, logical: Option<&LogicalType>, is_binary: bool) -> Json {
    let stamp = match logical {
        Some(LogicalType::Timestamp(stamp)) => Some(stamp),
        _ => None,
    };
    let time = |ms: i64| {
        let text = TimestampMs(ms).to_string();
        let is_local = stamp.is_some_and(|stamp| !stamp.is_adjusted_to_u_t_c);
        Json::from(if is_local { text.trim_end_matches('Z') } else { &text })
    };
    let nested = |field: &Field| to_json(field, None, is_binary);
    match field {
        Field::Null => Json::Null,
        Field::Bool(truth) => (*truth).into(),
        Field::Str(text) => text.as_str().into(),
        Field::Bytes(bytes) if logical == Some(&LogicalType::Uuid) && bytes.len() == 16 => {
            let hex = to_hex(bytes);
            [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-").into()
        }
        // Without the prefix, some keys would look like numbers.
        Field::Bytes(bytes) if is_binary => format!("0x{}", to_hex(bytes)).into(),
        Field::Bytes(bytes) => String::from_utf8_lossy(bytes.data()).into(),
        Field::Long(ns) if stamp.is_some_and(|stamp| stamp.unit == TimeUnit::NANOS) => {
            time(ns.div_euclid(1_000_000))
        }
        Field::TimestampMicros(us) => time(us.div_euclid(1_000)),
        Field::TimestampMillis(ms) => time(*ms),
        Field::Date(days) => {
            TimestampMs(i64::from(*days) * DAY_MS).to_string().trim_end_matches("T00:00:00Z").into()
        }
        Field::TimeMillis(ms) => (f64::from(*ms) / 1e3).into(),
        Field::TimeMicros(us) => (*us as f64 / 1e6).into(),
        Field::Double(number) => float(*number),
        // The shortest text of 32 bits: 0.1 stays 0.1.
        Field::Float(number) => float(number.to_string().parse().unwrap_or(f64::NAN)),
        Field::Float16(number) => float(number.to_f64()),
        Field::Decimal(_) => {
            let text = field.to_string();
            text.parse::<Decimal>().map_or(text, |number| number.to_string()).into()
        }
        Field::Group(row) => {
            row.get_column_iter().map(|(name, field)| (name.clone(), nested(field))).collect()
        }
        Field::ListInternal(list) => list.elements().iter().map(nested).collect(),
        Field::MapInternal(map) => map
            .entries()
            .iter()
            .map(|(key, field)| (cell_text(&nested(key)).into_owned(), nested(field)))
            .collect(),
        whole => whole.to_string().parse().unwrap_or_default(),
    }
}

/// JSON has no infinity. As a text it gets the message of an infinity in CSV.
fn float(number: f64) -> Json {
    if number.is_infinite() { number.to_string().into() } else { number.into() }
}

/// The narrowest type that holds all values of a column so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ColumnType {
    #[default]
    Empty,
    Bool,
    Whole,
    Float,
    Text,
}

impl ColumnType {
    pub fn widen(&mut self, value: &Json) {
        *self = match (*self, value) {
            (same, Json::Null) => same,
            (Self::Empty | Self::Bool, Json::Bool(_)) => Self::Bool,
            (Self::Empty | Self::Whole, _) if value.is_i64() => Self::Whole,
            (Self::Empty | Self::Whole | Self::Float, _) if value.is_i64() || value.is_f64() => {
                Self::Float
            }
            _ => Self::Text,
        };
    }

    const fn physical(self) -> Physical {
        match self {
            Self::Bool => Physical::BOOLEAN,
            Self::Whole => Physical::INT64,
            Self::Float => Physical::DOUBLE,
            Self::Empty | Self::Text => Physical::BYTE_ARRAY,
        }
    }
}

/// Writes JSON lines as a Parquet file.
pub fn from_json_lines(
    lines: impl BufRead,
    columns: &[(&String, ColumnType)],
    to: impl Write + Send,
) -> io::Result<()> {
    let fields = columns.iter().map(|(name, kind)| {
        let logical = (kind.physical() == Physical::BYTE_ARRAY).then_some(LogicalType::String);
        let field = Type::primitive_type_builder(name, kind.physical()).with_logical_type(logical);
        field.with_repetition(Repetition::OPTIONAL).build().map(Arc::new)
    });
    let schema = Type::group_type_builder("rows").with_fields(fields.collect::<Result<_, _>>()?);
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
    let mut writer =
        SerializedFileWriter::new(to, Arc::new(schema.build()?), Arc::new(properties))?;
    let mut lines = lines.lines().peekable();
    while lines.peek().is_some() {
        let group = lines.by_ref().take(GROUP_CELLS.div_ceil(columns.len().max(1)));
        let rows = group.map(|line| Ok(serde_json::from_str(&line?)?));
        let rows: Vec<Map<String, Json>> = rows.collect::<io::Result<_>>()?;
        let mut group = writer.next_row_group()?;
        for (name, kind) in columns {
            let Some(mut column) = group.next_column()? else { break };
            let cells = rows.iter().map(|row| row.get(*name).filter(|cell| !cell.is_null()));
            match kind {
                ColumnType::Bool => {
                    write::<BoolType>(&mut column, cells.map(|cell| cell?.as_bool()))
                }
                ColumnType::Whole => {
                    write::<Int64Type>(&mut column, cells.map(|cell| cell?.as_i64()))
                }
                ColumnType::Float => {
                    write::<DoubleType>(&mut column, cells.map(|cell| cell?.as_f64()))
                }
                ColumnType::Empty | ColumnType::Text => {
                    let texts = cells.map(|cell| Some(ByteArray::from(&*cell_text(cell?))));
                    write::<ByteArrayType>(&mut column, texts)
                }
            }?;
            column.close()?;
        }
        group.close()?;
    }
    Ok(writer.close().map(drop)?)
}

fn write<T: DataType>(
    column: &mut SerializedColumnWriter<'_>,
    cells: impl Iterator<Item = Option<T::T>>,
) -> io::Result<()> {
    let mut levels = Vec::new();
    let values: Vec<T::T> =
        cells.inspect(|cell| levels.push(i16::from(cell.is_some()))).flatten().collect();
    Ok(column.typed::<T>().write_batch(&values, Some(&levels), None).map(drop)?)
}

#[cfg(test)]
mod tests {
    use parquet::schema::parser::parse_message_type;

    use super::*;

    /// Returns the cells and the notes.
    fn read_back(keys: &[&[u8]]) -> (Vec<Json>, String) {
        let file = tempfile::tempfile().unwrap();
        let schema = Arc::new(parse_message_type("message rows { optional binary key; }").unwrap());
        let mut writer = SerializedFileWriter::new(&file, schema, Arc::default()).unwrap();
        let mut group = writer.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();

        let cells = keys.iter().map(|key| Some(ByteArray::from(key.to_vec())));
        write::<ByteArrayType>(&mut column, cells).unwrap();
        column.close().unwrap();
        group.close().unwrap();
        writer.close().unwrap();

        let mut lines = Vec::new();
        let mut notes = Vec::new();
        to_json_lines(file, u64::MAX, &mut notes, &mut lines).unwrap();
        let rows = serde_json::Deserializer::from_slice(&lines).into_iter::<Json>();
        (rows.map(|row| row.unwrap()["key"].take()).collect(), notes.join("; "))
    }

    #[test]
    fn binary_keys_stay_distinct_and_unmarked_texts_stay_texts() {
        assert_eq!(read_back(&[b"-", b"\xfe", b"\xff"]).0, ["0x2d", "0xfe", "0xff"]);
        assert_eq!(read_back(&[b"a", b"a\0"]).0, ["0x61", "0x6100"]);
        assert_eq!(read_back(&[b"DE", b"a\nb"]).0, ["DE", "a\nb"]);
    }

    #[test]
    fn a_value_of_a_dictionary_counts_in_each_row() {
        let lines = format!("{{\"text\":\"{}\"}}\n", "a".repeat(1_000)).repeat(100);
        let file = tempfile::tempfile().unwrap();
        from_json_lines(lines.as_bytes(), &[(&"text".to_owned(), ColumnType::Text)], &file)
            .unwrap();

        let read = |limit| {
            let file = file.try_clone().unwrap();
            to_json_lines(file, limit, &mut Vec::new(), &mut io::sink())
                .map_err(|error| error.kind())
        };
        assert_eq!(read(100_000), Ok(()));
        assert_eq!(read(99_999), Err(io::ErrorKind::FileTooLarge));
    }

    #[test]
    fn a_column_that_is_read_as_hex_gets_a_note() {
        assert!(read_back(&[b"Bar", b"Caf\xe9"]).1.starts_with("column `key` has bytes"));
        assert_eq!(read_back(&[b"Bar"]).1, "");
    }
}
