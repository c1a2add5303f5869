//! The file of a command's rows. It replaces an earlier file only when it is complete.

use std::fs::File;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde_json::{Map, Value as Json};
use verdict_disk::{Access, PendingFile};
use verdict_tables::{Format, TableWriter};

use crate::output::for_spreadsheet;
use crate::{Failure, data};

/// Options of written rows.
#[derive(Debug, Clone, Default, Args)]
pub struct OutArgs {
    /// Format of --out; default: by its ending, else csv.
    #[arg(long, value_enum, value_name = "FORMAT")]
    format: Option<FormatName>,
    /// In CSV, put an apostrophe before copied cells that a spreadsheet would run as formulas.
    #[arg(long)]
    for_spreadsheet: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum FormatName {
    Csv,
    Jsonl,
    Parquet,
}

/// A table that is being written.
pub struct OutFile {
    path: PathBuf,
    writer: TableWriter,
    /// `None` for a device or a pipe, which cannot be replaced.
    pending: Option<PendingFile>,
    format: Format,
}

impl OutArgs {
    /// Starts the file.
    ///
    /// # Errors
    /// A description with the file's name.
    pub fn create(&self, path: &Path, columns: Vec<String>) -> Result<OutFile, Failure> {
        let format = match self.format {
            Some(FormatName::Csv) => Format::Csv,
            Some(FormatName::Jsonl) => Format::JsonLines,
            Some(FormatName::Parquet) => Format::Parquet,
            None => Format::of_path(path),
        };
        let guards_copies = self.for_spreadsheet && format == Format::Csv;
        if guards_copies
            && let Some(name) = columns.iter().find(|name| for_spreadsheet(name) != **name)
        {
            return Err(Failure::new(format!(
                "a spreadsheet would run the name {name:?}: rename the column"
            )));
        }
        let create = || {
            let (pending, file) = if data::is_stdout(path) || (path.exists() && !path.is_file()) {
                (None, File::options().append(true).open(path)?)
            } else {
                path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
                let (pending, file) =
                    PendingFile::create(&path.with_added_extension("partial"), Access::Shared)?;
                (Some(pending), file)
            };
            let writer = TableWriter::new(file, format, columns)?.guarding_copies(guards_copies);
            Ok(OutFile { path: path.to_owned(), writer, pending, format })
        };
        create().map_err(|error| Failure::new(data::unwritable(path, &error)))
    }
}

impl OutFile {
    /// Returns whether the rows may have other fields than the columns.
    #[must_use]
    pub fn is_json(&self) -> bool {
        self.format == Format::JsonLines
    }

    /// Writes the cells that are copied from the input, and those that the command adds.
    ///
    /// # Errors
    /// A description with the file's name.
    pub fn write(
        &mut self,
        row: Map<String, Json>,
        added: impl Iterator<Item = (String, Json)>,
    ) -> Result<(), Failure> {
        let written = self.writer.write_with(row, added);
        written.map_err(|error| Failure::new(data::unwritable(&self.path, &error)))
    }

    /// Returns the writer, for rows that another crate computes.
    pub const fn writer(&mut self) -> &mut TableWriter {
        &mut self.writer
    }

    /// Completes the file.
    ///
    /// # Errors
    /// A description with the file's name.
    pub fn finish(self) -> Result<(), Failure> {
        let renamed = |()| self.pending.map_or(Ok(()), |pending| pending.rename(&self.path));
        self.writer
            .finish()
            .and_then(renamed)
            .map_err(|error| Failure::new(data::unwritable(&self.path, &error)))
    }
}

/// Returns the names of columns that a command adds. A name gets the prefix `verdict_` if the file
/// already has such a column.
///
/// # Errors
/// The file has both names.
pub fn added_columns<const N: usize>(
    columns: &[String],
    names: [&str; N],
) -> Result<[String; N], Failure> {
    let mut added = names.map(str::to_owned);
    added_names(columns, &mut added)?;
    Ok(added)
}

/// Does what [`added_columns`] does, for any number of names.
///
/// # Errors
/// The file has both names.
pub fn added_names(columns: &[String], added: &mut [String]) -> Result<(), Failure> {
    for name in added.iter_mut().filter(|name| columns.contains(name)) {
        let ours = format!("verdict_{name}");
        if columns.contains(&ours) {
            return Err(Failure::new(format!(
                "the file has the columns `{name}` and `{ours}`, so that there is no name left for ours: rename or remove one of the two"
            )));
        }
        *name = ours;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_columns_do_not_overwrite_those_of_the_file() {
        let added = added_columns(&["a", "score"].map(String::from), ["predicted", "score"]);
        assert_eq!(added.unwrap(), ["predicted", "verdict_score"]);
        assert!(added_columns(&["score", "verdict_score"].map(String::from), ["score"]).is_err());
    }

    #[test]
    fn added_texts_are_no_formulas_and_copied_ones_only_on_request() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows.csv");
        for (for_spreadsheet, copied) in [(false, "=1+1"), (true, "'=1+1")] {
            let columns = ["a", "b", "c"].map(String::from).to_vec();
            let mut file =
                OutArgs { format: None, for_spreadsheet }.create(&path, columns).unwrap();
            let added = [("b".into(), "@cmd".into()), ("c".into(), "-1".into())];
            file.write(Map::from_iter([("a".into(), "=1+1".into())]), added.into_iter()).unwrap();
            file.finish().unwrap();
            assert_eq!(
                std::fs::read_to_string(&path).unwrap(),
                format!("a,b,c\n{copied},'@cmd,-1\n")
            );
        }
    }
}
