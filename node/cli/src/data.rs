//! Reading and writing of data files: CSV and JSON lines.

use std::path::{Path, PathBuf};

use csv::QuoteStyle;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};
use verdict_config::csv::{CsvOptions, CsvText, read_csv};
use verdict_config::error_messages::plain_json_error;
use verdict_config::number::is_exact_in_float;
use verdict_config::{Code, Fault};
use verdict_config::{Field, FieldType};
use verdict_disk::{Access, PendingFile};

use super::Failure;
use crate::error_text;

/// Records, and their columns in order of first appearance.
#[derive(Debug, Clone, Default)]
pub struct Records {
    /// Column names.
    pub columns: Vec<String>,
    /// One object per record. CSV cells are strings; empty cells are omitted.
    pub rows: Vec<Map<String, Json>>,
}

impl Records {
    /// Returns the names of columns that a command adds. A name gets the prefix `verdict_` if the
    /// file already has such a column.
    ///
    /// # Errors
    /// The file has both names.
    pub fn added_columns<const N: usize>(&self, names: [&str; N]) -> Result<[String; N], Failure> {
        let has = |name: &str| self.columns.iter().any(|column| column == name);
        let mut added = names.map(str::to_owned);
        for name in &mut added {
            if !has(name) {
                continue;
            }
            let ours = format!("verdict_{name}");
            if has(&ours) {
                return Err(Failure::new(format!(
                    "the file has the columns `{name}` and `{ours}`, so that there is no name left \
                     for ours: rename or remove one of the two"
                )));
            }
            *name = ours;
        }
        Ok(added)
    }
}

/// Reads a file.
///
/// # Errors
/// A description with the file's name.
pub fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    std::fs::read(path).map_err(|error| Failure::new(unreadable(path, &error)))
}

/// Describes why a file cannot be read, with advice.
#[must_use]
pub fn unreadable(path: &Path, error: &std::io::Error) -> String {
    format!("{} cannot be read: {}", path.display(), error_text::io(error))
}

/// Describes why a file cannot be written, with advice.
#[must_use]
pub fn unwritable(path: &Path, error: &std::io::Error) -> String {
    format!("{} cannot be written: {}", path.display(), error_text::io(error))
}

/// Returns whether a path is the standard output, which is reserved for the command's result.
#[must_use]
pub fn is_stdout(path: &Path) -> bool {
    let names = ["/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"];
    names.iter().any(|name| path == Path::new(name))
}

/// Checks before a long operation that a file can be written. It leaves no file behind.
///
/// # Errors
/// A description with the file's name.
pub fn check_out_file(path: &Path, is_json: bool) -> Result<(), Failure> {
    if is_json && is_stdout(path) {
        return Err(Failure::new(format!(
            "--json prints its document on standard output, so that the rows cannot go there too: \
             name a file in place of {}",
            path.display()
        )));
    }
    if path.is_dir() {
        return Err(Failure::new(format!("{} is a folder: name a file", path.display())));
    }
    if path.exists() && !path.is_file() {
        return Ok(());
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    check_out_dir(folder.unwrap_or(Path::new(".")))?;
    if path.is_file() {
        let opened = std::fs::OpenOptions::new().append(true).open(path);
        opened.map_err(|error| Failure::new(unwritable(path, &error)))?;
    }
    Ok(())
}

/// Checks before a long operation that files can be written to a folder, which need not exist yet.
/// It leaves no file behind.
///
/// # Errors
/// A description with the folder's name.
pub fn check_out_dir(folder: &Path) -> Result<(), Failure> {
    let absolute = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned());
    let existing = absolute.ancestors().find(|ancestor| ancestor.exists());
    let existing: PathBuf = existing.map_or_else(|| PathBuf::from("."), Path::to_owned);
    if !existing.is_dir() {
        let text = format!("{} is not a folder: name another place", existing.display());
        return Err(Failure::new(text));
    }
    let probe = tempfile::Builder::new().prefix(".verdict-").tempfile_in(&existing);
    probe.map(drop).map_err(|error| Failure::new(unwritable(folder, &error)))
}

/// Writes a file atomically: a temporary file is renamed, so that readers never see a partial file.
///
/// # Errors
/// A description with the file's name.
pub fn write_bytes(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    // Devices and pipes (`--out /dev/stdout`) cannot be replaced, so they are written directly.
    if path.exists() && !path.is_file() {
        return std::fs::write(path, bytes).map_err(|error| Failure::new(unwritable(path, &error)));
    }
    write_together(&[(path.to_owned(), bytes)])
}

/// Writes temporary files, and renames them when all are complete. A full disk thus leaves the old
/// files, and a node that watches the folder gets all new ones within its quiet period.
///
/// # Errors
/// A description with the name of the first file that failed.
pub fn write_together(files: &[(std::path::PathBuf, &[u8])]) -> Result<(), Failure> {
    let prepare = |path: &Path, bytes: &[u8]| {
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        let partial = path.with_added_extension("partial");
        let (pending, mut file) = PendingFile::create(&partial, Access::Shared)?;
        std::io::Write::write_all(&mut file, bytes).map(|()| pending)
    };
    let failed = |path: &Path, error: std::io::Error| Failure::new(unwritable(path, &error));
    let mut prepared = Vec::new();
    for (path, bytes) in files {
        prepared.push((path, prepare(path, bytes).map_err(|error| failed(path, error))?));
    }
    for (path, pending) in prepared {
        pending.rename(path).map_err(|error| failed(path, error))?;
    }
    Ok(())
}

/// Returns whether a path has an extension for JSON lines (`.jsonl`, `.ndjson`, `.json`).
#[must_use]
pub fn is_json_lines(path: &Path) -> bool {
    let ending = path.extension().and_then(|ending| ending.to_str()).unwrap_or_default();
    matches!(ending.to_ascii_lowercase().as_str(), "jsonl" | "ndjson" | "json")
}

/// Reads records from CSV with a header line, or from JSON lines.
///
/// # Errors
/// All faults with file and line.
pub fn read_records(path: &Path) -> Result<Records, Failure> {
    parse_records(path, &read_bytes(path)?)
}

/// Parses records from a file's bytes.
///
/// # Errors
/// Those of [`read_records`].
pub fn parse_records(path: &Path, bytes: &[u8]) -> Result<Records, Failure> {
    if is_json_lines(path) { parse_json_lines(path, bytes) } else { parse_csv(path, bytes) }
}

/// Adds the file's name to faults, so that they are shown with their location.
#[must_use]
pub fn in_file(mut faults: Vec<Fault>, path: &Path) -> Failure {
    for fault in &mut faults {
        fault.file.get_or_insert_with(|| path.display().to_string());
    }
    Failure::Faults(faults)
}

fn parse_json_lines(path: &Path, bytes: &[u8]) -> Result<Records, Failure> {
    let mut records = Records::default();
    let refused = |line: u32, column: usize, message: String| {
        let column = u32::try_from(column).unwrap_or(u32::MAX).max(1);
        let fault = Fault::new(Code::InvalidSyntax, "", message);
        Failure::Faults(vec![fault.at(path.display().to_string(), line, column)])
    };
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        let message = "the file is text in UTF-16: save it in UTF-8, one JSON object a line";
        return Err(refused(1, 1, message.to_owned()));
    }
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    if bytes.trim_ascii_start().starts_with(b"[") {
        let message = "the file is a JSON list: write its objects without the list around them, one a \
                       line (`jq -c '.[]' FILE` does so)";
        return Err(refused(1, 1, message.to_owned()));
    }
    for (line, text) in (1..).zip(bytes.split(|byte| *byte == b'\n')) {
        if text.iter().all(u8::is_ascii_whitespace) {
            continue;
        }
        let JsonLine(members) = serde_json::from_slice(text).map_err(|error| {
            let message = format!(
                "expected one JSON object a line, for example {{\"amount\": 12}}; {}",
                json_line_reason(&error)
            );
            refused(line, error.column(), message)
        })?;
        let mut row = Map::new();
        for (column, raw) in members {
            let value = json_value(&raw).ok_or_else(|| {
                let message = format!("the value of `{column}` is no JSON that can be read");
                refused(line, 1, message)
            })?;
            if !records.columns.contains(&column) {
                records.columns.push(column.clone());
            }
            if row.insert(column.clone(), value).is_some() {
                let message = format!("the key `{column}` occurs twice: remove one of the two");
                return Err(refused(line, 1, message));
            }
        }
        records.rows.push(row);
    }
    Ok(records)
}

/// The members of a JSON object in their original order and notation.
struct JsonLine(Vec<(String, Box<RawValue>)>);

impl<'de> Deserialize<'de> for JsonLine {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members;
        impl<'de> Visitor<'de> for Members {
            type Value = JsonLine;
            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("an object")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<JsonLine, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = map.next_entry()? {
                    members.push(member);
                }
                Ok(JsonLine(members))
            }
        }
        deserializer.deserialize_map(Members)
    }
}

/// Converts a member's value. A number that a float would round stays a string, so that decimal
/// fields read it exactly.
fn json_value(raw: &RawValue) -> Option<Json> {
    let text = raw.get();
    let is_number = text.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    let read = serde_json::from_str::<Json>(text).ok();
    let is_kept = |number: &Json| {
        number.is_i64()
            || number.is_u64()
            || number.as_f64().is_some_and(|float| is_exact_in_float(text, float))
    };
    if is_number && !read.as_ref().is_some_and(is_kept) {
        return Some(text.into());
    }
    read
}

/// Like [`error_text::json`], for a single line with a known position.
fn json_line_reason(error: &serde_json::Error) -> String {
    use serde_json::error::Category;
    match error.classify() {
        Category::Eof => "this line ends too early (an object may not span lines)".to_owned(),
        Category::Data => "this line holds something else".to_owned(),
        Category::Syntax | Category::Io => {
            format!("this line is not JSON: {}", plain_json_error(error))
        }
    }
}

fn parse_csv(path: &Path, bytes: &[u8]) -> Result<Records, Failure> {
    let file = path.display().to_string();
    let options = CsvOptions { skip_blank_rows: true, ..CsvOptions::default() };
    let CsvText { header, rows } = read_csv(bytes, &options).map_err(|faults| {
        let placed = faults.into_iter().map(|fault| fault.into_fault(Code::InvalidSyntax, &file));
        Failure::Faults(placed.collect())
    })?;
    let columns: Vec<String> = header.iter().map(str::to_owned).collect();
    let rows = rows.iter().map(|row| {
        let cells = columns.iter().cloned().zip(row.iter());
        let given = cells.filter(|(_, cell)| !cell.is_empty());
        given.map(|(column, cell)| (column, Json::from(cell))).collect()
    });
    Ok(Records { rows: rows.collect(), columns })
}

/// Writes records as CSV or JSON lines, depending on the file's extension.
///
/// # Errors
/// A description with the file's name.
pub fn write_records(path: &Path, records: &Records) -> Result<(), Failure> {
    let bytes = if is_json_lines(path) {
        to_json_lines(records)
    } else {
        to_csv(records, QuoteStyle::Necessary)
    };
    let bytes = bytes.map_err(|error| Failure::new(format!("{}: {error}", path.display())))?;
    write_bytes(path, &bytes)
}

fn to_json_lines(records: &Records) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for row in &records.rows {
        serde_json::to_writer(&mut bytes, row)?;
        bytes.push(b'\n');
    }
    Ok(bytes)
}

pub(super) fn to_csv(records: &Records, style: QuoteStyle) -> anyhow::Result<Vec<u8>> {
    let mut writer = csv::WriterBuilder::new().quote_style(style).from_writer(Vec::new());
    writer.write_record(&records.columns)?;
    for row in &records.rows {
        writer.write_record(records.columns.iter().map(|column| match row.get(column) {
            None | Some(Json::Null) => String::new(),
            Some(Json::String(text)) => text.clone(),
            Some(other) => other.to_string(),
        }))?;
    }
    Ok(writer.into_inner().map_err(|error| error.into_error())?)
}

/// Converts a CSV cell to the field's type. Invalid values stay strings, so that the flow reports
/// the error.
pub fn typed_value(field: &Field, value: &Json) -> Json {
    let Some(text) = value.as_str() else { return value.clone() };
    let plain = text.trim();
    let is_number =
        matches!(field.field_type, FieldType::Int | FieldType::Float | FieldType::Decimal);
    // Numbers are parsed like in training, so that a model decides the same file the same way.
    // Whitespace counts as an empty cell, except in free text.
    if (is_number && verdict_engines::is_missing_value(plain))
        || (plain.is_empty() && field.field_type != FieldType::String)
    {
        return Json::Null;
    }
    match field.field_type {
        FieldType::Bool => match plain.to_ascii_lowercase().as_str() {
            "true" | "1" | "yes" => true.into(),
            "false" | "0" | "no" => false.into(),
            _ => value.clone(),
        },
        FieldType::Int | FieldType::Float => {
            let number = serde_json::from_str::<serde_json::Number>(plain).ok();
            let float = || plain.parse::<f64>().ok().and_then(serde_json::Number::from_f64);
            number.or_else(float).map_or_else(|| value.clone(), Json::Number)
        }
        // An export may contain the items as a JSON list.
        FieldType::Set if plain.starts_with('[') => {
            let items = serde_json::from_str::<Vec<String>>(plain);
            items.map_or_else(|_| value.clone(), Json::from)
        }
        FieldType::Set => {
            let items = plain.split([';', '|']).map(str::trim).filter(|item| !item.is_empty());
            items.collect()
        }
        FieldType::Decimal | FieldType::Time => plain.into(),
        FieldType::Symbol => plain.into(),
        FieldType::String => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_records_are_read_unchanged() {
        let folder = tempfile::tempdir().unwrap();
        let row: Map<String, Json> =
            serde_json::from_str(r#"{"name":"a, \"b\"\nc","amount":"1"}"#).unwrap();
        let records =
            Records { columns: vec!["name".into(), "amount".into()], rows: vec![row.clone()] };
        for name in ["rows.csv", "rows.jsonl"] {
            let path = folder.path().join("below").join(name);
            write_records(&path, &records).unwrap();
            let read = read_records(&path).unwrap();
            assert_eq!(read.rows, std::slice::from_ref(&row), "{name}");
            assert_eq!(read.columns, records.columns);
        }
    }

    #[test]
    fn errors_contain_the_line_number() {
        let folder = tempfile::tempdir().unwrap();
        let check = |name: &str, text: &str, line: u32| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            let Err(Failure::Faults(faults)) = read_records(&path) else { panic!("it was read") };
            assert_eq!(faults[0].line, Some(line), "{faults:?}");
            assert!(faults[0].file.as_ref().is_some_and(|file| file.ends_with(name)));
        };
        check("rows.jsonl", "{}\n\n[1]\n", 3);
        check("rows.csv", "a,b\n1,\"2\n3,4\n5,6\n", 2);
        check("rows.csv", "a;b\n1;2\n", 1);
    }

    #[test]
    fn json_lines_preserve_digits_and_keys() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows.jsonl");
        let read = |text: &str| {
            std::fs::write(&path, text).unwrap();
            read_records(&path)
        };
        let text = "{\"a\":1.5,\"b\":12345678901234567.89,\"c\":9007199254740993,\"d\":1e400,\
                    \"e\":[1.5]}\n";
        let records = read(text).unwrap();
        let row = Json::Object(records.rows[0].clone());
        let expected = serde_json::json!({
            "a": 1.5, "b": "12345678901234567.89", "c": 9_007_199_254_740_993_i64, "d": "1e400",
            "e": [1.5],
        });
        assert_eq!(row, expected);
        for (text, part) in [
            ("{}\n{\"a\":1,\"a\":2}\n", "`a` occurs twice"),
            ("\u{feff}7\n", "this line holds something else"),
            ("\u{feff}\n[{\"a\":1}]\n", "the file is a JSON list"),
        ] {
            let Err(Failure::Faults(faults)) = read(text) else { panic!("{text} was read") };
            assert!(faults[0].message.contains(part), "{faults:?}");
        }
        std::fs::write(&path, b"\xff\xfe{\x00}\x00").unwrap();
        assert!(read_records(&path).is_err());
    }

    #[test]
    fn trailing_empty_rows_are_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows.csv");
        std::fs::write(&path, "a,b\r\n1,\r\n,,\r\n , \r\n,\r\n").unwrap();
        assert_eq!(read_records(&path).unwrap().rows.len(), 1);
        // A JSON object without members is a record, also when it is converted for a model.
        let records = Records { columns: vec!["a".into(), "b".into()], rows: vec![Map::new()] };
        std::fs::write(&path, to_csv(&records, QuoteStyle::Always).unwrap()).unwrap();
        assert_eq!(read_records(&path).unwrap().rows.len(), 1);
    }

    #[test]
    fn added_columns_do_not_overwrite_those_of_the_file() {
        let records = |columns: &[&str]| Records {
            columns: columns.iter().map(|&name| name.to_owned()).collect(),
            rows: Vec::new(),
        };
        let added = records(&["a", "score"]).added_columns(["predicted", "score"]).unwrap();
        assert_eq!(added, ["predicted", "verdict_score"]);
        assert!(records(&["score", "verdict_score"]).added_columns(["score"]).is_err());
    }

    #[test]
    fn unwritable_paths_are_detected_without_leaving_files() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        std::fs::write(&file, "x").unwrap();
        assert!(check_out_file(&file.join("below.csv"), false).is_err());
        assert!(check_out_dir(&file).is_err());
        assert!(check_out_file(folder.path(), false).is_err());
        assert!(check_out_file(Path::new("/dev/stdout"), true).is_err());
        check_out_file(&folder.path().join("new/below.csv"), false).unwrap();
        check_out_dir(&folder.path().join("new/below")).unwrap();
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    fn check(field_type: FieldType, text: &str, expected: Json) {
        let field: Field =
            serde_json::from_value(serde_json::json!({ "type": field_type.as_str() })).unwrap();
        assert_eq!(typed_value(&field, &Json::from(text)), expected, "{text}");
    }

    #[test]
    fn cells_are_converted_to_the_field_type() {
        check(FieldType::Bool, "TRUE", serde_json::json!(true));
        check(FieldType::Bool, "maybe", serde_json::json!("maybe"));
        check(FieldType::Int, "12", serde_json::json!(12));
        check(FieldType::Float, ".5", serde_json::json!(0.5));
        check(FieldType::Float, "much", serde_json::json!("much"));
        check(FieldType::Decimal, " 10.10 ", serde_json::json!("10.10"));
        for cell in ["n/a", "NA", "-", "NaN", " "] {
            check(FieldType::Float, cell, Json::Null);
            check(FieldType::Decimal, cell, Json::Null);
        }
        check(FieldType::Symbol, "NA", serde_json::json!("NA"));
        check(FieldType::Symbol, "0742", serde_json::json!("0742"));
        check(FieldType::Symbol, " GB ", serde_json::json!("GB"));
        check(FieldType::String, " GB ", serde_json::json!(" GB "));
        check(FieldType::Time, " ", Json::Null);
        check(FieldType::Decimal, " ", Json::Null);
        check(FieldType::Int, "\t", Json::Null);
        check(FieldType::Set, "a; b|c", serde_json::json!(["a", "b", "c"]));
        check(FieldType::Set, r#"["a;1", "b"]"#, serde_json::json!(["a;1", "b"]));
        check(FieldType::Set, r#"["a","#, serde_json::json!(r#"["a","#));
    }
}
