//! The rows of a publisher's CSV file, which a spreadsheet may have saved with a title above them.

use csv::StringRecord;

use super::entries::UNKNOWN_FORMAT;

/// The most pieces between line ends that may stand above a header.
const TITLE_LINES_MAX: usize = 40;
/// OFAC's sign for an empty cell.
const BLANK: &str = "-0-";

/// OFAC's files have no header, so their numbers of columns tell them apart.
pub const OFAC_FILES: [(usize, &str); 4] = [
    (12, "sdn.csv, which has the entries"),
    (5, "alt.csv, which has the aliases"),
    (6, "add.csv, which has the countries of companies"),
    (2, "sdn_comments.csv, which has the ends of long remarks"),
];

/// The columns without which a file would lose names or numbers.
const HEADERS: [(Publisher, &[&str]); 3] = [
    (Publisher::Us, &["source", "entity_number", "name", "alt_names", "ids"]),
    (Publisher::Eu, &["Entity_LogicalId", "NameAlias_WholeName"]),
    (Publisher::Uk, &["Unique ID", "Name 1", "Name 6"]),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Publisher {
    Ofac,
    Us,
    Eu,
    Uk,
}

impl Publisher {
    /// Returns the further columns that screening compares. A file without one gets a warning.
    pub const fn compared_columns(self) -> &'static [&'static str] {
        match self {
            Self::Ofac => &[],
            Self::Us => &["type", "addresses", "dates_of_birth", "citizenships", "nationalities"],
            Self::Eu => &[
                "Entity_SubjectType",
                "BirthDate_BirthDate",
                "Citizenship_CountryIso2Code",
                "Identification_Number",
            ],
            Self::Uk => &[
                "Name 2",
                "Name 3",
                "Name 4",
                "Name 5",
                "Name non-latin script",
                "Alias strength",
                "Designation Type",
                "D.O.B",
                "Nationality(/ies)",
                "Address Country",
                "National Identifier number",
                "Passport number",
                "Business registration number (s)",
                "IMO number",
            ],
        }
    }
}

pub struct Table<'t> {
    pub publisher: Publisher,
    /// The lines above the header.
    pub title: &'t str,
    body: &'t str,
    separator: u8,
}

fn parse(text: &str, separator: u8) -> impl Iterator<Item = csv::Result<StringRecord>> {
    csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(separator)
        .from_reader(text.as_bytes())
        .into_records()
}

fn parse_first(text: &str, separator: u8) -> StringRecord {
    parse(text, separator).next().and_then(Result::ok).unwrap_or_default()
}

fn is_of_ofac(text: &str) -> bool {
    let first = parse_first(text, b',');
    OFAC_FILES.iter().any(|(columns, _)| *columns == first.len())
        && first[0].trim().parse::<u32>().is_ok()
        && (first.len() == 2 || text.contains(BLANK))
}

impl<'t> Table<'t> {
    pub fn find(text: &'t str) -> Result<Self, String> {
        if is_of_ofac(text) {
            return Ok(Self { publisher: Publisher::Ofac, title: "", body: text, separator: b',' });
        }

        let mut start = 0;
        let mut lacking = None;
        for line in text.split_inclusive(['\n', '\r']).take(TITLE_LINES_MAX) {
            let count = |sign: &u8| line.matches(char::from(*sign)).count();
            let separator = b"\t;,".iter().copied().max_by_key(count).unwrap_or(b',');
            let cells = parse_first(line, separator);
            let has = |name: &str| cells.iter().any(|cell| cell.trim().eq_ignore_ascii_case(name));

            for (publisher, columns) in HEADERS {
                let absent: Vec<&str> = columns.iter().copied().filter(|name| !has(name)).collect();
                if absent.is_empty() {
                    let (title, body) = text.split_at(start);
                    return Ok(Self { publisher, title, body, separator });
                }
                if 2 * absent.len() <= columns.len() {
                    lacking = Some(absent.join(" and "));
                }
            }
            start += line.len();
        }

        Err(match lacking {
            Some(names) => format!("the header lacks {names}: give the file as it was downloaded"),
            // Without a header, a title cannot be told from the rest of a row that is cut.
            None if text.contains(BLANK) => format!(
                "line 1 begins with \"{:.30}\", but OFAC's files have no title or header, and each \
                 row has a plain number first and 12, 6 or 5 cells between commas: give the file \
                 as it was downloaded",
                text.lines().next().unwrap_or_default()
            ),
            None => UNKNOWN_FORMAT.to_owned(),
        })
    }

    /// Returns the header, if the publisher has one, and the rows that are not blank.
    pub fn rows(&self) -> impl Iterator<Item = Result<StringRecord, String>> {
        let width = parse_first(self.body, self.separator).len();
        parse(self.body, self.separator).filter_map(move |row| match row {
            Err(error) => Some(Err(error.to_string())),
            Ok(row) if row.as_slice().trim().is_empty() => None,
            Ok(row) if row.len() == width => Some(Ok(row)),
            Ok(row) => Some(Err(format!(
                "line {} has another number of cells than the first: the file is cut or changed",
                self.find_line(&row)
            ))),
        })
    }

    /// Checks that a cell is a plain number. Another spelling of an id would end its dismissals.
    pub fn check_id(&self, row: &StringRecord, column: usize) -> Result<(), String> {
        let id = row[column].trim();
        let is_absent = id.is_empty() && self.publisher != Publisher::Ofac;
        if is_absent || id.parse::<u64>().is_ok() {
            return Ok(());
        }

        Err(format!(
            "line {}, column {}: the id \"{id:.40}\" is no plain number, so a spreadsheet may have \
             changed it: give the file as it was downloaded",
            self.find_line(row),
            column + 1
        ))
    }

    fn find_line(&self, row: &StringRecord) -> usize {
        // A row's position is before the line ends that precede it.
        let start = row.position().and_then(|position| usize::try_from(position.byte()).ok());
        let rest = start.and_then(|start| self.body.get(start..)).unwrap_or_default();
        let before = &self.body[..self.body.len() - rest.trim_start_matches(['\n', '\r']).len()];
        self.title.lines().count() + before.lines().count() + 1
    }
}
