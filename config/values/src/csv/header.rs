//! Checks of a CSV header: unique column names, and names that the reader knows.

use super::{CsvFault, CsvOptions, CsvRecord, quote_excerpt};
use crate::invisible::is_invisible;
use crate::name_suggestions::suggest_name;

/// Columns that the reader of a file supports.
#[derive(Debug, Clone, Copy, Default)]
pub struct ExpectedColumns<'w> {
    /// Required columns.
    pub required: &'w [&'w str],
    /// Optional columns.
    pub known: &'w [&'w str],
    /// Synonyms, each with the column that it probably means.
    pub synonyms: &'w [(&'w str, &'w str)],
}

impl<'w> ExpectedColumns<'w> {
    fn names(&self) -> impl Iterator<Item = &'w str> {
        self.required.iter().chain(self.known).copied()
    }

    fn is_known(&self, name: &str) -> bool {
        self.names().any(|known| known == name)
    }

    /// Returns the column that a name probably means.
    #[must_use]
    pub fn suggest_column(&self, name: &str) -> Option<&'w str> {
        let same = |word: &&(&str, &str)| crate::name_suggestions::is_similar(word.0, name);
        let synonym = self.synonyms.iter().find(same).map(|(_, column)| *column);
        synonym.or_else(|| suggest_name(name, self.names()))
    }
}

/// Checks a header for missing and misspelt columns. Returns the positions of the columns that
/// `wanted` does not contain and that resemble none of its names.
///
/// # Errors
/// A required column is missing, or a column resembles one in `wanted`.
pub fn check_header(
    header: &CsvRecord,
    wanted: &ExpectedColumns<'_>,
) -> Result<Vec<usize>, Vec<CsvFault>> {
    let mut faults = Vec::new();
    let mut others = Vec::new();
    let mut suggested = Vec::new();
    for (column, name) in header.iter().enumerate() {
        if wanted.is_known(name) {
            continue;
        }
        let Some(near) = wanted.suggest_column(name) else {
            others.push(column);
            continue;
        };
        suggested.push(near);
        let message = if header.find_column(near).is_some() {
            format!(
                "the column {} resembles the column {} of the same file: remove or rename it",
                quote_excerpt(name),
                quote_excerpt(near)
            )
        } else {
            format!(
                "nothing reads a column {}; did you mean {}? Rename or remove it",
                quote_excerpt(name),
                quote_excerpt(near)
            )
        };
        faults.push(CsvFault::new(header.position(column), message));
    }
    for required in wanted.required {
        if header.find_column(required).is_none() && !suggested.contains(required) {
            let names: Vec<String> = header.iter().take(20).map(quote_excerpt).collect();
            let message = format!(
                "the first line must name a column {}; it names {}",
                quote_excerpt(required),
                names.join(", ")
            );
            faults.push(CsvFault::new((header.line(), 1), message));
        }
    }
    if faults.is_empty() { Ok(others) } else { Err(faults) }
}

/// Rejects names that are empty, repeated, or contain an invisible character.
pub(super) fn check_names(header: &CsvRecord, options: &CsvOptions) -> Result<(), CsvFault> {
    if header.len() > 2 && header.iter().skip(1).all(str::is_empty) {
        let message = "the first line must name the columns, but only its first cell has a text: \
                       remove titles and empty rows above the line of names";
        return Err(CsvFault::new(header.position(0), message));
    }
    let mut seen = std::collections::HashSet::with_capacity(header.len());
    for (column, name) in header.iter().enumerate() {
        let fault = |message: String| Err(CsvFault::new(header.position(column), message));
        if name.is_empty() && options.is_export && header.len() > 1 {
            continue;
        }
        if options.has_trailing_separators
            && column > 0
            && header.iter().skip(column).all(str::is_empty)
        {
            break;
        }
        if name.is_empty() {
            return fault(format!(
                "column {} has no name: name it, or remove it (is there a separator at the end of each line, or a \
                 title above the names?)",
                column + 1
            ));
        }
        if let Some(character) = name.chars().find(|character| is_invisible(*character)) {
            let code = u32::from(character);
            return fault(format!(
                "the name {} holds the invisible character U+{code:04X}: type the name again",
                quote_excerpt(name)
            ));
        }
        let is_comment = options.comment_columns && name.starts_with('#');
        if !is_comment && !seen.insert(name) {
            return fault(format!(
                "the column {} is named twice: rename or remove one",
                quote_excerpt(name)
            ));
        }
    }
    Ok(())
}
