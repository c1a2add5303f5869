//! The CSV files of OFAC, the EU, the UK and the US Consolidated Screening List.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use csv::StringRecord;
use verdict_config::Date;

use super::entries::{Part, Reading, UNKNOWN_FORMAT, date, eu_id, find_number_part};
use super::table::{OFAC_FILES, Publisher, Table};
use super::us_screening_list;

/// The columns in which the US and the EU write plain numbers, and dates with the year first.
const ID_COLUMNS: [&str; 3] = ["entity_number", "entity_logicalid", "namealias_logicalid"];
const BIRTH_COLUMNS: [&str; 2] = ["dates_of_birth", "birthdate_birthdate"];

/// The columns of `sdn.csv` that screening does not compare.
const UNREAD_COLUMNS: [(usize, &str); 6] = [
    (4, "Title"),
    (5, "Call_Sign"),
    (6, "Vess_type"),
    (7, "Tonnage"),
    (8, "GRT"),
    (10, "Vess_owner"),
];

/// The length at which `sdn.csv` cuts a remark.
const REMARK_CHARS: usize = 1_000;

/// The cell of a row in a column, whatever the case of its name.
pub type Cells<'r> = &'r dyn Fn(&str) -> &'r str;

/// The rows of OFAC's files, which are read together.
#[derive(Default)]
pub struct OfacFiles(Vec<StringRecord>);

pub fn read(text: &str, reading: &mut Reading) -> Result<Option<Date>, String> {
    let table = Table::find(text)?;
    match table.publisher {
        Publisher::Us => read_rows(&table, us_screening_list::read_row, reading),
        Publisher::Eu => read_rows(&table, read_eu, reading),
        Publisher::Uk => read_rows(&table, read_uk, reading),
        Publisher::Ofac => {
            for row in table.rows() {
                let row = row?;
                table.check_id(&row, 0)?;
                reading.ofac.0.push(row);
            }

            let is_whole =
                text.ends_with(['"', '-']) || text.matches('"').count().is_multiple_of(2);
            if !is_whole {
                return Err("a quote is open: the file is cut or changed".to_owned());
            }
            Ok(None)
        }
    }
}

/// Reads a table with a header, and returns the date that it states.
fn read_rows(
    table: &Table<'_>,
    read_row: fn(Cells<'_>, &mut Reading),
    reading: &mut Reading,
) -> Result<Option<Date>, String> {
    let dated = table.title.rsplit(['\n', '\r']).find(|line| line.contains("Report Date"));
    let mut published = dated.and_then(date);

    let mut rows = table.rows();
    let header = rows.next().ok_or(UNKNOWN_FORMAT)??;
    // The EU repeats the names of some columns, and only the first is always filled.
    let names: Vec<_> = header.iter().map(|name| name.trim().to_lowercase()).zip(0..).collect();
    let columns: HashMap<String, usize> = names.into_iter().rev().collect();

    let mut absent = table.publisher.compared_columns().to_vec();
    absent.retain(|name| !columns.contains_key(&name.to_lowercase()));
    if !absent.is_empty() {
        let names = absent.join(", ");
        reading.edits.insert(format!("the header lacks {names}, which screening compares"));
    }

    let is_read = vec![Cell::new(false); header.len()];
    for row in rows {
        let row = row?;
        for at in ID_COLUMNS.iter().filter_map(|name| columns.get(*name)) {
            table.check_id(&row, *at)?;
        }

        let cell = |name: &str| {
            let Some(&at) = columns.get(&name.to_lowercase()) else { return "" };
            is_read[at].set(true);
            row[at].trim()
        };
        published = published.or_else(|| date(cell("fileGenerationDate")));
        if BIRTH_COLUMNS.iter().any(|name| cell(name).contains('/')) {
            let edit = "births have slashes, so a spreadsheet may have put their month first";
            reading.edits.insert(edit.to_owned());
        }
        read_row(&cell, reading);

        for (at, text) in row.iter().enumerate() {
            if !text.is_empty() && !is_read[at].get() {
                reading.skip(header[at].trim());
            }
        }
    }
    Ok(published)
}

fn read_eu(cell: Cells<'_>, reading: &mut Reading) {
    let id = &eu_id(cell("Entity_EU_ReferenceNumber"), cell("Entity_LogicalId"));
    // One of these has a letter, and the other its word.
    for text in ["Entity_SubjectType", "Entity_SubjectType_ClassificationCode"].map(cell) {
        reading.add(
            id,
            Part::Type,
            match text {
                "P" => "person",
                "E" => "company",
                word => word,
            },
        );
    }
    for (part, column) in [
        (Part::Programme, "Entity_Regulation_Programme"),
        (Part::Country, "Citizenship_CountryIso2Code"),
        (Part::Country, "Address_CountryIso2Code"),
    ] {
        reading.add(id, part, cell(column));
    }
    let kind = cell("Identification_TypeCode");
    reading.add_of_kind(id, Part::Number, kind, cell("Identification_Number"));
    reading.add_of_kind(id, Part::FurtherNumber, kind, cell("Identification_LatinNumber"));
    reading.add_remark(id, cell("Entity_Remark"));
    reading.add_eu_name(id, cell("NameAlias_Remark"), |name| cell(&format!("NameAlias_{name}")));
    reading.add_eu_birth(id, |name| cell(&format!("BirthDate_{name}")));
}

fn read_uk(cell: Cells<'_>, reading: &mut Reading) {
    let id = cell("Unique ID");
    let (part, other) = match cell("Alias strength").to_lowercase().starts_with("low") {
        _ if cell("Name type").eq_ignore_ascii_case("primary name") => (Part::Name, Part::Alias),
        true => (Part::WeakAlias, Part::WeakAlias),
        false => (Part::Alias, Part::Alias),
    };
    reading.add(id, part, &[1, 2, 3, 4, 5, 6].map(|at| cell(&format!("Name {at}"))).join(" "));
    for (part, column) in [
        (other, "Name non-latin script"),
        (Part::Type, "Designation Type"),
        (Part::Born, "D.O.B"),
        (Part::Programme, "Regime Name"),
        (Part::Country, "Nationality(/ies)"),
        (Part::Country, "Address Country"),
        (Part::Country, "Current believed flag of ship"),
        (Part::Number, "National Identifier number"),
        (Part::Number, "Passport number"),
        (Part::Number, "Business registration number (s)"),
        (Part::Number, "IMO number"),
        (Part::FurtherNumber, "Hull identification number (HIN)"),
    ] {
        let text =
            (1..10).fold(cell(column).to_owned(), |text, at| text.replace(&format!("({at})"), ";"));
        reading.add(id, part, &text);
    }
    reading.add_remark(id, cell("Other Information"));
}

impl OfacFiles {
    /// Refuses entries without the files that have their other names and numbers.
    pub fn check_complete(&self) -> Result<(), String> {
        let has_file = |columns: usize| self.0.iter().any(|row| row.len() == columns);
        let is_cut =
            |row: &StringRecord| row.get(11).is_some_and(|text| text.len() >= REMARK_CHARS);
        let lacks = |columns: usize| match columns {
            5 => has_file(12) && !has_file(5),
            2 => self.0.iter().any(is_cut) && !has_file(2),
            _ => false,
        };

        match OFAC_FILES.iter().find(|(columns, _)| lacks(*columns)) {
            Some((_, file)) => Err(format!(
                "the import lacks OFAC's {file}, so listed parties would pass: give all four files, \
                 or SDN.XML"
            )),
            None => Ok(()),
        }
    }

    /// Adds the entries, and returns a note for each file that is missing.
    pub fn finish(mut self, reading: &mut Reading) -> Result<Vec<String>, String> {
        self.0.sort_by_key(|row| std::cmp::Reverse(row.len()));
        let mut remarks = BTreeMap::<&str, String>::new();
        for row in &self.0 {
            let id = row[0].trim();
            match (row.len(), remarks.get_mut(id)) {
                (12, _) => {
                    reading.add(id, Part::Name, &row[1]);
                    let has_type = row[2].contains(char::is_alphabetic);
                    reading.add(id, Part::Type, if has_type { &row[2] } else { "company" });
                    reading.add(id, Part::Programme, &row[3].replace(['[', ']'], ";"));
                    reading.add(id, Part::Country, &row[9]);
                    for (at, name) in UNREAD_COLUMNS {
                        skip_cell(&row[at], name, reading);
                    }
                    remarks.insert(id, row[11].to_owned());
                }
                (_, None) => {
                    return Err(format!(
                        "OFAC's files name the entry {id}, which sdn.csv lacks: it is absent, cut, or of another day"
                    ));
                }
                (5, _) => {
                    reading.add(id, Part::Alias, &row[3]);
                    skip_cell(&row[4], "remarks", reading);
                }
                (6, _) => {
                    reading.add(id, Part::Country, &row[4]);
                    for (at, name) in [(2, "Address"), (3, "City"), (5, "remarks")] {
                        skip_cell(&row[at], name, reading);
                    }
                }
                // A remark is cut at 1,000 characters, also within a word.
                (_, Some(start)) => start.push_str(&row[1]),
            }
        }
        for (id, text) in remarks {
            text.trim_end_matches('.')
                .split(';')
                .for_each(|remark| read_remark(id, remark, reading));
        }
        let given: BTreeSet<usize> = self.0.iter().map(StringRecord::len).collect();
        let missing =
            OFAC_FILES.iter().filter(|(columns, _)| !given.is_empty() && !given.contains(columns));
        Ok(missing.map(|(_, file)| format!("the import lacks OFAC's {file}")).collect())
    }
}

fn skip_cell(text: &str, field: &str, reading: &mut Reading) {
    if !["", "-0-"].contains(&text.trim()) {
        reading.skip(field);
    }
}

fn read_remark(id: &str, remark: &str, reading: &mut Reading) {
    let remark = remark.trim().trim_start_matches("alt. ");
    let (word, rest) = remark.split_once(' ').unwrap_or_default();
    match word {
        "DOB" => reading.add(id, Part::Born, rest),
        "nationality" | "citizen" => reading.add(id, Part::Country, rest),
        "a.k.a." | "f.k.a." | "n.k.a." => reading.add(id, Part::WeakAlias, rest.trim_matches('\'')),
        "SWIFT/BIC" => reading.add_labelled(id, word, rest),
        "Digital" if rest.starts_with("Currency Address") => {
            reading.add(id, Part::FurtherNumber, rest.rsplit(' ').next().unwrap_or_default());
        }
        _ => {
            let label =
                remark.split_once(|sign: char| sign.is_ascii_digit()).map(|(label, _)| label);
            match label.filter(|label| !label.contains("issued")).and_then(find_number_part) {
                Some(part) => reading.add(id, part, remark),
                None if label.is_some() && remark != "-0-" => {
                    reading.ignore("details that are no known kind of number", remark)
                }
                None => skip_cell(remark, "remarks", reading),
            }
        }
    }
}
