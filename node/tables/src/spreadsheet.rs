//! Conversion of one sheet of an xlsx file to CSV. A row keeps its number as its line.

use std::fs::File;
use std::io::{self, BufReader, Write};

use calamine::{DataRef, Reader, SheetVisible, Xlsx};

/// The limits of a sheet in the format.
const ROWS_MAX: u32 = 1 << 20;
const COLUMNS_MAX: u32 = 1 << 14;

/// Writes the named sheet, or the only visible one that has cells.
pub fn to_csv(
    file: File,
    sheet: Option<&str>,
    limit: u64,
    notes: &mut Vec<String>,
    to: &mut impl Write,
) -> io::Result<()> {
    // The library keeps all texts of a workbook in memory. It checks these sizes while it unpacks.
    let mut archive = zip::ZipArchive::new(&file).map_err(not_xlsx)?;
    let mut room = limit;
    for position in 0..archive.len() {
        let size = archive.by_index_raw(position).map_err(not_xlsx)?.size();
        room = room.checked_sub(size).ok_or(io::ErrorKind::FileTooLarge)?;
    }
    let mut book = Xlsx::new(BufReader::new(file)).map_err(not_xlsx)?;
    let name = choose_sheet(&mut book, sheet)?;
    let (mut first, mut last, mut errors) = (u32::MAX, 0, 0_u64);
    for_each_cell(&mut book, &name, |(_, column), value| {
        (first, last) = (first.min(column), last.max(column));
        errors += u64::from(matches!(value, DataRef::Error(_)));
        Ok(())
    })?;
    if errors > 0 {
        notes.push(format!("{errors} cells hold the error of a formula, such as #DIV/0!"));
    }
    let commas = |from: u32, until: u32| ",".repeat(until.saturating_sub(from) as usize);
    // The row and the column of the last cell.
    let mut place: Option<(u32, u32)> = None;
    for_each_cell(&mut book, &name, |(row, column), value| {
        let gap = match place {
            Some(last) if last >= (row, column) => return Err(not_xlsx("cells are out of order")),
            Some((same, before)) if same == row => commas(before, column),
            Some((above, before)) => {
                commas(before, last) + &"\n".repeat((row - above) as usize) + &commas(first, column)
            }
            None => "\n".repeat(row as usize) + &commas(first, column),
        };
        place = Some((row, column));
        write!(to, "{gap}\"{}\"", cell_text(value).replace('"', "\"\""))
    })?;
    place.map_or(Ok(()), |(_, before)| writeln!(to, "{}", commas(before, last)))
}

fn not_xlsx(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!(
        "it is a ZIP archive, but no valid .xlsx ({error}): unpack it, or save it as .xlsx or CSV"
    ))
}

fn choose_sheet(book: &mut Xlsx<BufReader<File>>, wanted: Option<&str>) -> io::Result<String> {
    let sheets = book.sheets_metadata().to_vec();
    let mut names = Vec::new();
    for sheet in sheets {
        if wanted == Some(&sheet.name) {
            return Ok(sheet.name);
        }
        let cells =
            book.worksheet_cells_reader(&sheet.name).and_then(|mut cells| cells.next_cell());
        if sheet.visible == SheetVisible::Visible && cells.is_ok_and(|cell| cell.is_some()) {
            names.push(sheet.name);
        }
    }
    match (wanted, &names[..]) {
        (None, [only]) => Ok(only.clone()),
        (None, []) => Err(io::Error::other("its sheets are empty")),
        _ => Err(io::Error::other(format!("it has the sheets {names:?}: name one with --sheet"))),
    }
}

/// Visits the cells that are not empty.
fn for_each_cell(
    book: &mut Xlsx<BufReader<File>>,
    sheet: &str,
    mut visit: impl FnMut((u32, u32), &DataRef<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut cells = book.worksheet_cells_reader(sheet).map_err(not_xlsx)?;
    while let Some(cell) = cells.next_cell().map_err(not_xlsx)? {
        let (row, column) = cell.get_position();
        if row >= ROWS_MAX || column >= COLUMNS_MAX {
            return Err(not_xlsx("a cell is outside the sheet"));
        }
        if *cell.get_value() != DataRef::Empty {
            visit((row, column), cell.get_value())?;
        }
    }
    Ok(())
}

fn cell_text(value: &DataRef<'_>) -> String {
    match value {
        DataRef::Int(number) => number.to_string(),
        DataRef::Float(number) => number.to_string(),
        DataRef::Bool(truth) => truth.to_string(),
        DataRef::SharedString(text) => (*text).to_owned(),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => {
            text.clone()
        }
        // A time of day has no date, and counts as seconds like a duration.
        DataRef::DateTime(time) if time.is_duration() || !(1.0..3e6).contains(&time.as_f64()) => {
            ((time.as_f64() * 86_400_000.0).round() / 1_000.0).to_string()
        }
        DataRef::DateTime(time) => match time.to_ymd_hms_milli() {
            (year, month, day, 0, 0, 0, 0) => format!("{year:04}-{month:02}-{day:02}"),
            (year, month, day, hour, minute, second, ms) => {
                let fraction = if ms == 0 { String::new() } else { format!(".{ms:03}") };
                format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{fraction}")
            }
        },
        DataRef::Error(error) => error.to_string(),
        DataRef::Empty => String::new(),
    }
}
