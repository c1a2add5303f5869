//! Reader and writer of lists and tables as CSV, and the positions of their values in the text.

use ::csv::{QuoteStyle, WriterBuilder};

use crate::cell::{Spelling, SpellingEvidence};
use crate::csv::{
    CsvFault, CsvOptions, CsvReader, CsvRecord, CsvRow, CsvText, ExpectedColumns, check_header,
    decode_table, read_csv,
};
use crate::definition::{
    COLUMNS_MAX, ENTRIES_MAX, LISTED_UNIT, ListDefinition, ListEntry, ROWS_MAX, SIGNATURE_COLUMNS,
    TableDefinition,
};
use crate::fault::BoundedFaults;
use crate::{Code, Fault, Faults, TimestampMs};

/// Qualifiers that `name_match` reads, and the qualifier `rule` of snooze lists.
pub(crate) const QUALIFIERS: [&str; 4] = ["country", "identifier", "aliases", "rule"];

/// Further qualifiers. Lists of earlier releases may have similar columns, so none is taken for a typo.
const PARTY_QUALIFIERS: [&str; 8] =
    ["id", "type", "born", "weak_aliases", "programme", "topics", "datasets", "dismissal_link"];

/// Common other names for the columns of a list.
const SYNONYMS: [(&str, &str); 22] = [
    ("name", "value"),
    ("entry", "value"),
    ("expiry", "expires"),
    ("expired", "expires"),
    ("expiration", "expires"),
    ("expiration_date", "expires"),
    ("expiry_date", "expires"),
    ("expires_at", "expires"),
    ("expires_on", "expires"),
    ("valid_until", "expires"),
    ("until", "expires"),
    ("exp", "expires"),
    ("expire_date", "expires"),
    ("valid_to", "expires"),
    ("valid_till", "expires"),
    ("end_date", "expires"),
    ("aka", "aliases"),
    ("also_known_as", "aliases"),
    ("alternative_name", "aliases"),
    ("other_name", "aliases"),
    ("alt_name", "aliases"),
    ("country_code", "country"),
];

/// An empty column that marks a list whose formulas have an apostrophe before them. Other files mean
/// their apostrophes.
const GUARD_COLUMN: &str = "#apostrophes";

/// Returns whether a spreadsheet would run a cell, or would do so without its apostrophes.
fn needs_guard(cell: &str) -> bool {
    cell.trim_start_matches('\'').trim_start().starts_with(['=', '+', '-', '@'])
}

fn with_guard(cell: String) -> String {
    if needs_guard(&cell) { format!("'{cell}") } else { cell }
}

fn without_guard(cell: &str) -> &str {
    cell.strip_prefix('\'').filter(|rest| needs_guard(rest)).unwrap_or(cell)
}

fn options() -> CsvOptions {
    CsvOptions {
        trim: true,
        comment_columns: true,
        rows_max: ROWS_MAX as u64,
        ..CsvOptions::default()
    }
}

/// A row of only separators is no entry. In a table it would match every input, so it stays a fault.
/// A title is skipped only if the column `value` follows it, so that no entry passes for a title.
fn list_options(bytes: &[u8]) -> CsvOptions {
    let plain = CsvOptions {
        rows_max: ENTRIES_MAX as u64,
        skip_blank_rows: true,
        has_trailing_separators: true,
        ..options()
    };
    let titled = CsvOptions { is_export: true, ..plain.clone() };

    let text = decode_table(bytes);
    let finds_values = |options: &CsvOptions| {
        CsvReader::new(&text[..], options).is_ok_and(|reader| {
            reader.header().iter().any(|name| name.eq_ignore_ascii_case("value"))
        })
    };
    if !finds_values(&plain) && finds_values(&titled) { titled } else { plain }
}

fn read_records(file: &str, bytes: &[u8], options: &CsvOptions) -> Result<CsvText, Faults> {
    read_csv(bytes, options).map_err(|found| with_file(file, found))
}

fn with_file(file: &str, found: Vec<CsvFault>) -> Faults {
    found.into_iter().map(|fault| fault.into_fault(Code::InvalidSyntax, file)).collect()
}

/// Returns a fault for each cell with a line break, except in comments. The usual cause is a quote
/// that was never closed.
fn reject_line_breaks(
    file: &str,
    text: &CsvText,
    is_comment: impl Fn(&str) -> bool,
) -> BoundedFaults {
    let mut faults = BoundedFaults::default();
    for row in text.rows.iter() {
        for (column, (name, cell)) in text.header.iter().zip(row.iter()).enumerate() {
            if cell.contains(['\n', '\r']) && !is_comment(name) {
                let message = "the quoted cell goes over several lines: close its quote in the \
                               line where it opens";
                let (line, position) = row.position(column);
                let fault = Fault::new(Code::InvalidSyntax, "", message);
                faults.push(fault.at(file, line, position));
            }
        }
    }
    faults
}

/// Returns the columns of a list except `value`.
fn known_columns() -> Vec<&'static str> {
    ["expires", "comment"].into_iter().chain(QUALIFIERS).collect()
}

/// Returns the probable meaning of an unknown qualifier: `aliases` for `Aliases`.
#[must_use]
pub fn suggest_qualifier(name: &str) -> Option<&'static str> {
    let known = known_columns();
    let wanted = ExpectedColumns { required: &[], known: &known, synonyms: &SYNONYMS };
    let meant = wanted.suggest_column(name).filter(|_| !QUALIFIERS.contains(&name))?;
    known.iter().copied().find(|column| *column == meant)
}

/// Reads `lists/NAME.csv`: `value`, and optionally `expires`, `comment` and qualifiers. Unknown
/// columns add remarks.
///
/// # Errors
/// Every fault with its line and column.
pub fn read_list(file: &str, bytes: &[u8], remarks: &mut Faults) -> Result<ListDefinition, Faults> {
    let mut text = read_records(file, bytes, &list_options(bytes))?;
    text.header = list_header(file, &text)?;
    let known = known_columns();
    let wanted = ExpectedColumns { required: &["value"], known: &known, synonyms: &SYNONYMS };
    let others = check_header(&text.header, &wanted).map_err(|found| {
        let mut faults = with_file(file, found);
        faults.iter_mut().for_each(|fault| fault.code = Code::UnknownKey);
        faults
    })?;
    let mut unread = BoundedFaults::default();
    for column in others {
        let name = text.header.get(column).unwrap_or_default();
        if name.starts_with('#')
            || PARTY_QUALIFIERS.contains(&name)
            || SIGNATURE_COLUMNS.contains(&name)
            || name == LISTED_UNIT
        {
            continue;
        }
        let message = format!(
            "nothing reads the column {}: lists have value, expires, country, identifier, aliases, \
             weak_aliases, id, type, born, programme, topics, datasets and comment",
            crate::csv::quote_excerpt(name)
        );
        let (line, position) = text.header.position(column);
        unread.push(Fault::new(Code::UnknownKey, "", message).at(file, line, position));
    }
    let values = text
        .header
        .find_column("value")
        .filter(|_| text.header.iter().all(|it| it != GUARD_COLUMN));
    if let Some(column) = values
        && let Some(row) = text
            .rows
            .iter()
            .find(|row| row.iter().nth(column).is_some_and(|it| without_guard(it) != it))
    {
        let message = format!(
            "the apostrophe is part of this value, unless the file has a column {GUARD_COLUMN}"
        );
        let (line, position) = row.position(column);
        unread.push(Fault::new(Code::InvalidValue, "", message).at(file, line, position));
    }
    remarks.extend(unread.finish());
    let mut faults = reject_line_breaks(file, &text, |name| name == "comment");
    let dates = expiry_spelling(&text);
    let mut entries = Vec::with_capacity(text.rows.len());
    for row in text.rows.iter() {
        match read_entry(&text.header, row, &dates) {
            Ok(entry) => entries.push(entry),
            Err((column, message)) => {
                let (line, position) = row.position(column);
                let path = format!("entries[{}].expires", entries.len());
                let fault = Fault::new(Code::InvalidValue, path, message);
                faults.push(fault.at(file, line, position));
            }
        }
    }
    if faults.is_empty() {
        Ok(ListDefinition { entries: entries.into(), ..ListDefinition::default() })
    } else {
        Err(faults.finish())
    }
}

/// Returns the names of a list's columns, without the capitals and the empty columns of a spreadsheet.
fn list_header(file: &str, text: &CsvText) -> Result<CsvRecord, Faults> {
    let has_capitals = text.header.find_column("value").is_none();
    let mut header = CsvRecord::default();

    for (column, name) in text.header.iter().enumerate() {
        let name = if has_capitals { name.to_ascii_lowercase() } else { name.to_owned() };
        if name.is_empty() && text.rows.iter().all(|row| row.get(column) == Some("")) {
            continue;
        }

        let (line, position) = text.header.position(column);
        if name.is_empty() || (!name.starts_with('#') && header.find_column(&name).is_some()) {
            let message =
                format!("column {} has no name of its own: name or remove it", column + 1);
            return Err(vec![
                Fault::new(Code::InvalidSyntax, "", message).at(file, line, position),
            ]);
        }
        header.push(&name, (line, position));
    }
    Ok(header)
}

/// Returns the order of day and month that the column `expires` shows.
fn expiry_spelling(text: &CsvText) -> Spelling {
    let column = text.header.find_column("expires");
    let cells = text.rows.iter().filter_map(|row| row.get(column?));

    let mut evidence = SpellingEvidence::default();
    cells.filter(|cell| cell.contains('/')).for_each(|cell| evidence.add(cell));
    Spelling { date_order: evidence.date_order(), ..Spelling::default() }
}

/// Reads a time, or a date with a whole year as a spreadsheet saves it. `12/31/99` may mean "never".
fn read_expiry(cell: &str, dates: &Spelling) -> Result<TimestampMs, String> {
    TimestampMs::parse(cell).or_else(|reason| {
        let parts = cell.split(['/', '.', '-', ' ', ',']).filter(|part| !part.is_empty());
        let date: Vec<&str> = parts.take(3).collect();
        let has_year = matches!(date[..], [first, _, last] if is_year(first) || is_year(last));
        dates.time(cell).ok().filter(|_| has_year).ok_or(reason)
    })
}

fn is_year(text: &str) -> bool {
    text.len() == 4 && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Reads a row. The error contains the position of the column.
fn read_entry(
    header: &CsvRecord,
    row: CsvRow<'_>,
    dates: &Spelling,
) -> Result<ListEntry, (usize, String)> {
    let mut entry = ListEntry {
        value: String::new(),
        expires: None,
        comment: None,
        qualifiers: indexmap::IndexMap::new(),
    };
    let is_guarded = header.iter().any(|name| name == GUARD_COLUMN);
    for (column, (name, cell)) in header.iter().zip(row.iter()).enumerate() {
        let [name, cell] = [name, cell].map(|it| if is_guarded { without_guard(it) } else { it });
        match name {
            _ if cell.is_empty() => {}
            "value" => cell.clone_into(&mut entry.value),
            "expires" => {
                entry.expires =
                    Some(read_expiry(cell, dates).map_err(|message| (column, message))?);
            }
            "comment" => entry.comment = Some(cell.to_owned()),
            other => {
                entry.qualifiers.insert(other.to_owned(), cell.to_owned());
            }
        }
    }
    Ok(entry)
}

/// Reads `tables/NAME.csv`.
///
/// # Errors
/// Every fault with its line.
pub fn read_table(file: &str, bytes: &[u8]) -> Result<TableDefinition, Faults> {
    let columns = CsvOptions { columns_max: COLUMNS_MAX, ..options() };
    let text = read_records(file, bytes, &columns)?;
    let mut faults = reject_line_breaks(file, &text, |name| name.starts_with('#'));
    let has_commas = CsvReader::new(&decode_table(bytes)[..], &columns)
        .is_ok_and(|reader| reader.layout().separator == b',');
    if !has_commas {
        reject_doubtful_points(file, &text, &mut faults);
    }
    if !faults.is_empty() {
        return Err(faults.finish());
    }
    Ok(TableDefinition {
        columns: text.header.iter().map(str::to_owned).collect(),
        rows: text.rows.iter().map(|row| row.iter().map(str::to_owned).collect()).collect(),
        ..TableDefinition::default()
    })
}

/// Adds a fault for each number like `1.500` in a decision table. Programs that do not separate cells
/// by commas often mean 1500. Look-up tables are left alone, because their cells are texts.
fn reject_doubtful_points(file: &str, text: &CsvText, faults: &mut BoundedFaults) {
    const OPERATORS: [char; 7] = ['<', '>', '=', '[', ']', '(', ')'];
    let has_outputs = text.header.iter().any(|name| name.starts_with("then."));
    for row in text.rows.iter() {
        for (column, (name, cell)) in text.header.iter().zip(row.iter()).enumerate() {
            if name.starts_with('#') || !(has_outputs || cell.starts_with(OPERATORS)) {
                continue;
            }
            let words = cell.split(|c| c == ' ' || c == ',' || OPERATORS.contains(&c));
            let mut numbers = words.flat_map(|word| word.split(".."));
            let Some(number) = numbers.find(|number| has_doubtful_point(number)) else { continue };
            let message = format!(
                "{number} has two readings in a file that is not separated by commas: write {} or \
                 {number}0, or save the file with commas",
                number.replace('.', "")
            );
            let (line, position) = row.position(column);
            faults.push(Fault::new(Code::InvalidValue, "", message).at(file, line, position));
        }
    }
}

/// Returns whether a text is a number whose point may separate thousands.
fn has_doubtful_point(text: &str) -> bool {
    text.trim_start_matches(['+', '-']).split_once('.').is_some_and(|(whole, fraction)| {
        let is_digits = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
        is_digits
            && (1..=3).contains(&whole.len())
            && !whole.starts_with('0')
            && fraction.len() == 3
    })
}

/// Positions in a CSV text, for faults detected in the value that was read from it.
#[derive(Debug, Clone)]
pub struct Positions(CsvText);

impl Positions {
    /// Reads a text. Returns `None` if the text itself has faults.
    #[must_use]
    pub fn parse(file: &str, bytes: &[u8]) -> Option<Self> {
        let options = if file.starts_with("lists/") { list_options(bytes) } else { options() };
        read_csv(bytes, &options).ok().map(Self)
    }

    /// Returns the line and column of `entries[N].KEY`, `rows[N].columns[KEY]`, `rows[N]` or
    /// `columns[KEY]`.
    #[must_use]
    pub fn find(&self, path: &str) -> Option<(u32, u32)> {
        let CsvText { header, rows, .. } = &self.0;
        if let Some(name) = path.strip_prefix("columns[").and_then(|rest| rest.strip_suffix(']')) {
            return header.find_column(name).map(|column| header.position(column));
        }
        let (_, rest) = path.split_once('[')?;
        let (index, rest) = rest.split_once(']')?;
        let row = rows.get(index.parse::<usize>().ok()?)?;
        let key = [".columns[", ".qualifiers.", ".qualifiers[", "."]
            .into_iter()
            .find_map(|lead| rest.strip_prefix(lead))
            .map(|key| key.strip_suffix(']').unwrap_or(key));
        let column = key.and_then(|key| header.find_column(key));
        Some(row.position(column.unwrap_or(0)))
    }
}

fn write_csv(header: &[&str], rows: impl Iterator<Item = Vec<String>> + Clone) -> Vec<u8> {
    let text = |style: QuoteStyle| {
        let mut writer = WriterBuilder::new().quote_style(style).from_writer(Vec::new());
        // Writing to memory does not fail, and every row has the header's length.
        let _ = writer.write_record(header);
        for row in rows.clone() {
            let _ = writer.write_record(&row);
        }
        writer.into_inner().unwrap_or_default()
    };
    let plain = text(QuoteStyle::Necessary);
    // An unquoted name like `a;b` or `sep=x` would look like another format.
    let read = CsvReader::new(plain.as_slice(), &options());
    if read.is_ok_and(|read| read.layout().separator == b',' && read.layout().line == 1) {
        return plain;
    }
    text(QuoteStyle::Always)
}

/// Writes a list as CSV, without columns that no entry uses. No cell is a formula.
#[must_use]
pub fn write_list(list: &ListDefinition) -> Vec<u8> {
    let mut qualifiers = indexmap::IndexSet::new();
    for entry in list.entries.iter() {
        qualifiers.extend(entry.qualifiers.into_keys());
    }
    let with_expires = list.entries.iter().any(|entry| entry.expires.is_some());
    let with_comment = list.entries.iter().any(|entry| entry.comment.is_some());
    let mut header = vec!["value"];
    header.extend(with_expires.then_some("expires"));
    header.extend(qualifiers.iter().map(String::as_str));
    header.extend(with_comment.then_some("comment"));
    let has_formula = list.entries.iter().any(|entry| {
        let qualifiers = entry.qualifiers.iter().flat_map(|(name, cell)| [name, cell]);
        qualifiers.chain(&entry.comment).chain([&entry.value]).any(|cell| needs_guard(cell))
    });
    header.extend((has_formula && !qualifiers.contains(GUARD_COLUMN)).then_some(GUARD_COLUMN));
    let rows = list.entries.iter().map(|entry| {
        header
            .iter()
            .map(|column| match *column {
                "value" => entry.value.clone(),
                "expires" => entry.expires.map(|at| at.to_string()).unwrap_or_default(),
                "comment" => entry.comment.clone().unwrap_or_default(),
                other => entry.qualifiers.get(other).cloned().unwrap_or_default(),
            })
            .map(with_guard)
            .collect()
    });
    let names: Vec<String> = header.iter().map(|name| with_guard((*name).to_owned())).collect();
    write_csv(&names.iter().map(String::as_str).collect::<Vec<_>>(), rows)
}

/// Writes a table as CSV.
#[must_use]
pub fn write_table(table: &TableDefinition) -> Vec<u8> {
    let header: Vec<&str> = table.columns.iter().map(String::as_str).collect();
    write_csv(&header, table.rows.iter().cloned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_list(file: &str, bytes: &[u8]) -> Result<ListDefinition, Faults> {
        super::read_list(file, bytes, &mut Faults::new())
    }

    #[test]
    fn a_written_list_has_no_formula_and_reads_back_unchanged() {
        let read = |bytes: &[u8]| read_list("lists/a.csv", bytes).unwrap();
        let list = read(b"value,@x,comment\n+49,-1,=A1\n'=kept,,'t Hooft\n");
        assert_eq!(list.entries.iter().nth(1).unwrap().value, "'=kept");
        let written = String::from_utf8(write_list(&list)).unwrap();
        assert_eq!(written, "value,'@x,comment,#apostrophes\n'+49,'-1,'=A1,\n''=kept,,'t Hooft,\n");
        assert_eq!(read(written.as_bytes()), list);
    }

    #[test]
    fn a_header_that_resembles_another_format_round_trips() {
        for name in ["SQLite format 3", "sep=x", "<html", "PAR1", "[", "a;b", "a|b"] {
            let (columns, rows) = (vec![name.to_owned()], vec![vec!["1".to_owned()]]);
            let table = TableDefinition { columns, rows, ..TableDefinition::default() };
            assert_eq!(read_table("t.csv", &write_table(&table)), Ok(table), "{name}");
        }
    }

    #[test]
    fn a_list_round_trips_through_its_file() {
        let text = "value,expires,country,comment\n\"a, b\",2026-01-01T00:00:00Z,,x\nc,,XX,\n";
        let list = read_list("l.csv", text.as_bytes()).unwrap();
        assert_eq!(list.entries.get(0).unwrap().value, "a, b");
        assert_eq!(list.entries.get(1).unwrap().qualifiers["country"], "XX");
        assert_eq!(read_list("l.csv", &write_list(&list)).unwrap(), list);
    }

    #[test]
    fn faults_name_line_and_column() {
        let fault = &read_list("l.csv", b"value,expires\nok,\n\"a,b\",soon\n").unwrap_err()[0];
        assert_eq!((fault.line, fault.column), (Some(3), Some(7)));
        let fault = &read_table("t.csv", b"a,b\n1,2\n3\n").unwrap_err()[0];
        assert_eq!(fault.line, Some(3));
        let check = |text: &str, path: &str, expected: Option<(u32, u32)>| {
            let file = if path.starts_with("entries") { "lists/a.csv" } else { "tables/a.csv" };
            let positions = Positions::parse(file, text.as_bytes()).unwrap();
            assert_eq!(positions.find(path), expected, "{path}");
        };
        check("a,b\n1,2\n3,4\n", "rows[1].columns[b]", Some((3, 3)));
        check("a,b\n1,2\n3,4\n", "rows[1]", Some((3, 1)));
        check("a,then.points\n1,2\n", "rows[0].columns[then.points]", Some((2, 3)));
        check("a,then.points\n1,2\n", "columns[then.points]", Some((1, 3)));
        check("value,aliases\n1,2\n", "entries[0].qualifiers.aliases", Some((2, 3)));
        check("value,aliases\n1,2\n", "entries[0].value", Some((2, 1)));
        check("value\n1\n", "entries[5].value", None);
        check("value,comment\n,\na,\n,,\nb,\n", "entries[1].value", Some((5, 1)));
        check("a,b\n,\n1,2\n", "rows[1]", Some((3, 1)));
    }

    #[test]
    fn a_point_that_may_separate_thousands_needs_a_file_with_commas() {
        let read = |text: String| read_table("t.csv", text.as_bytes());
        for cell in ["1.500", "> 1.500", "[10..12.500)", "not(-1.500)"] {
            assert!(read(format!("amount,then.points\n{cell},5\n")).is_ok(), "{cell}");
            for separator in [';', '\t'] {
                let text = format!("amount{separator}then.points\n{cell}{separator}5\n");
                let fault = &read(text).unwrap_err()[0];
                assert!(fault.message.contains("two readings") && fault.line == Some(2), "{fault}");
            }
        }
        for cell in ["1.5", "1.5000", "0.125", "1500.250", "v1.200", "2026-01-31T12:00:10.500Z"] {
            assert!(read(format!("amount;then.points\n{cell};5\n")).is_ok(), "{cell}");
        }
        assert!(read("code;risk\n250.100;high\n".to_owned()).is_ok());
    }

    #[test]
    fn misspelt_list_columns_are_rejected() {
        let check = |header: &str, column: u32, part: &str| {
            let cells = header.split(',').map(|_| "x").collect::<Vec<_>>().join(",");
            let faults = read_list("l.csv", format!("{header}\n{cells}\n").as_bytes()).unwrap_err();
            assert_eq!((faults[0].line, faults[0].column), (Some(1), Some(column)), "{header}");
            assert!(faults[0].message.contains(part), "{}", faults[0]);
        };
        check("value,alias", 7, "did you mean `aliases`?");
        check("value,Aliases", 7, "did you mean `aliases`?");
        check("value,Expires", 7, "did you mean `expires`?");
        check("value,expiry", 7, "did you mean `expires`?");
        check("value,Valid Until", 7, "did you mean `expires`?");
        check("value,countries", 7, "did you mean `country`?");
        check("Values", 1, "did you mean `value`?");
        check("value,value", 7, "twice");
        check("word,comment", 1, "must name a column `value`");
    }

    #[test]
    fn a_list_may_come_from_a_spreadsheet() {
        let read =
            |text: &str| read_list("l.csv", text.as_bytes()).map(|list| write_list(&list)).ok();

        let plain = read("value,expires\na,2026-03-14\nb,2026-04-01\n").unwrap();
        let titled = "Blocked cards\nvalue,expires\na,2026/03/14\nb,1 Apr 2026\n";
        assert_eq!(read(titled).as_ref(), Some(&plain));
        assert_eq!(read("value,expires\na,12/31/99\n"), None);
        assert_eq!(read("VALUE,EXPIRES,\na,3/14/2026,\nb,4/1/2026,\n"), Some(plain));
        assert_eq!(read("value,expires\nb,4/1/2026\n"), None);
        assert_eq!(read("value,\na,b\n"), None);
    }

    #[test]
    fn misspelt_qualifiers_get_a_suggestion() {
        let check = |name: &str, expected: Option<&str>| {
            assert_eq!(suggest_qualifier(name), expected, "{name}");
        };
        check("aliases", None);
        check("Aliases", Some("aliases"));
        check("other names", Some("aliases"));
        check("expiry", Some("expires"));
        check("valid to", Some("expires"));
        check("colour", None);
    }

    #[test]
    fn blank_lines_and_comment_lines_are_skipped() {
        let mut remarks = Faults::new();
        let text = b"value,#,#\n   \nKP,why,who\n\t\n";
        let list = super::read_list("l.csv", text, &mut remarks).unwrap();
        assert_eq!((list.entries.len(), remarks), (1, Faults::new()));
    }

    #[test]
    fn an_unused_column_is_a_finding() {
        let mut remarks = Faults::new();
        let list = super::read_list("l.csv", b"value,colour\nx,red\n", &mut remarks).unwrap();
        assert_eq!(list.entries.get(0).unwrap().qualifiers["colour"], "red");
        assert_eq!((remarks[0].line, remarks[0].column), (Some(1), Some(7)), "{}", remarks[0]);
    }

    #[test]
    fn unclosed_quotes_hide_no_entry() {
        let faults = read_list("l.csv", b"value\n\"Acme\nBolt\nCrag\"\nDune\n").unwrap_err();
        assert_eq!((faults[0].line, faults[0].column), (Some(2), Some(1)), "{}", faults[0]);
        let faults = read_table("t.csv", b"a,b,#\nx,\"1\ny\",2\n").unwrap_err();
        assert_eq!((faults[0].line, faults[0].column), (Some(2), Some(3)), "{}", faults[0]);
        assert!(read_table("t.csv", b"a,b,#\nx,1,\"two\nlines\"\n").is_ok());
    }

    #[test]
    fn rows_and_columns_over_the_limit_are_rejected_while_reading() {
        let header = vec!["a"; COLUMNS_MAX + 1].join(",");
        let fault = &read_table("t.csv", header.as_bytes()).unwrap_err()[0];
        assert_eq!((fault.code, fault.line), (Code::LimitExceeded, Some(1)), "{fault}");
        let fault =
            &read_list("l.csv", "value\n".repeat(ENTRIES_MAX + 3).as_bytes()).unwrap_err()[0];
        let line = u32::try_from(ENTRIES_MAX + 2).unwrap();
        assert_eq!((fault.code, fault.line), (Code::LimitExceeded, Some(line)), "{fault}");
    }

    #[test]
    fn faulty_cells_over_the_limit_are_counted() {
        let text = format!("value,expires\n{}", "x,soon\n".repeat(1_000));
        let faults = read_list("l.csv", text.as_bytes()).unwrap_err();
        assert_eq!((faults.len(), faults[100].line), (101, Some(102)));
        assert!(faults[100].message.contains("900 more"), "{}", faults[100]);
        let text = format!("a,b\n{}", "1\n".repeat(1_000));
        let faults = read_table("t.csv", text.as_bytes()).unwrap_err();
        assert!(faults[100].message.contains("900 more"), "{}", faults[100]);
    }
}
