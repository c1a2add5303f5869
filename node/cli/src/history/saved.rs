//! The reader of `history.yaml`, the saved description of a team's files.

use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};
use verdict_config::catalogue::{HISTORY_FILE, YamlPositions, decode_utf8, read_yaml};
use verdict_config::csv::decode_table;
use verdict_config::{Code, Fault, Faults};
use verdict_history_files::description::{Description, FileDescription};
use verdict_tables::TableReader;

use crate::output::Output;
use crate::tables::TableArgs;
use crate::{Failure, data};

/// Maximum entries of the current folder in which a description is sought.
const ENTRIES_MAX: usize = 1_000;
/// The lists for which one name may stand.
const LISTS: [&str; 5] =
    ["/decisions/time", "/outcomes/time", "/outcomes/ignore", "/later", "/personal"];

/// Parses a description. `file` stands in the faults.
pub fn parse(file: &str, bytes: &[u8]) -> Result<Description, Faults> {
    let bytes = decode_table(bytes);
    let text =
        decode_utf8(&bytes).map_err(|fault| vec![Fault { file: Some(file.into()), ..fault }])?;
    let mut document = read_yaml(file, text)?.json;
    for pointer in LISTS {
        if let Some(name @ Json::String(_)) = document.pointer_mut(pointer) {
            *name = json!([name.take()]);
        }
    }

    let locate = |fault: Fault| {
        let (line, column) =
            YamlPositions::parse(text).map_or((1, 1), |positions| positions.find(&fault.path));
        vec![fault.at(file, line, column)]
    };
    let description: Description = serde_path_to_error::deserialize(document).map_err(|error| {
        locate(Fault::new(Code::InvalidValue, error.path().to_string(), error.inner().to_string()))
    })?;

    for (name, value) in &description.spelling {
        let set = TableArgs::default().set_saved(name, value);
        set.map_err(|advice| {
            locate(Fault::new(Code::InvalidValue, format!("spelling.{name}"), advice))
        })?;
    }
    description.find_fault().map_or(Ok(description), |fault| Err(locate(fault)))
}

/// Reads the description in a catalogue folder. Its paths then lead from the current folder.
pub fn read(folder: &Path) -> Result<Option<Description>, Failure> {
    let path = folder.join(HISTORY_FILE);
    if !path.is_file() {
        return Ok(None);
    }

    let mut description = parse(&path.display().to_string(), &data::read_bytes(&path)?)?;
    for file in
        [&mut description.decisions.file, &mut description.outcomes.file].into_iter().flatten()
    {
        let joined = folder.join(&*file);
        *file = path_from(Path::new("."), &joined).unwrap_or(joined);
    }
    Ok(Some(description))
}

/// Returns the description of a flow's files, or an empty one. Without a catalogue, it takes the only
/// one in the current folder or right below it that names `file`.
pub fn find(
    catalogue: Option<&Path>,
    flow: Option<&str>,
    file: Option<&Path>,
    output: &Output,
) -> Result<Description, Failure> {
    let is_of_flow = |description: &Description| flow.is_none_or(|flow| description.flow == flow);
    if let Some(folder) = catalogue {
        if !folder.is_dir() {
            return Err(Failure::new(format!("{} is no folder of a catalogue", folder.display())));
        }

        let mut description = read(folder)?;
        if let Some(other) = description.take_if(|description| !is_of_flow(description)) {
            output.note(format!(
                "{HISTORY_FILE} is not read, because it describes the flow {}.",
                other.flow
            ));
        }
        return Ok(description.unwrap_or_default());
    }

    let below = std::fs::read_dir(".").into_iter().flatten().flatten().take(ENTRIES_MAX);
    let mut found = Vec::new();
    for folder in below
        .map(|entry| entry.path())
        .chain([PathBuf::from(".")])
        .filter(|folder| folder.join("flows").is_dir())
    {
        let Ok(description) = read(&folder) else {
            output.warn(format!(
                "{} has errors, and is not read: --catalogue shows them.",
                folder.join(HISTORY_FILE).display()
            ));
            continue;
        };
        let Some(description) = description.filter(is_of_flow) else { continue };

        let named = [&description.decisions.file, &description.outcomes.file];
        if file.is_none() || named.iter().any(|named| is_same_file(named.as_deref(), file)) {
            found.push((folder, description));
        }
    }

    let Some((folder, description)) = found.pop() else { return Ok(Description::default()) };
    if found.iter().any(|(_, other)| *other != description) {
        output.warn(format!("Several folders have a {HISTORY_FILE} for this file, so none is read: name one with --catalogue."));
        return Ok(Description::default());
    }
    output.note(format!(
        "The columns are read as {} describes them.",
        folder.join(HISTORY_FILE).display()
    ));
    Ok(description)
}

/// Returns the options for a table, with the saved ones where the command has none.
pub fn spelling(
    description: &Description,
    given: &TableArgs,
    file: Option<&Path>,
) -> Result<TableArgs, Failure> {
    let named = [&description.decisions.file, &description.outcomes.file];
    let is_named = named.iter().any(|named| is_same_file(named.as_deref(), file));

    let mut options = given.clone();
    let applies = |name: &str| is_named || !matches!(name, "sheet" | "encoding");
    for (name, value) in description.spelling.iter().filter(|(name, _)| applies(name)) {
        options.set_saved(name, value).map_err(Failure::new)?;
    }
    Ok(options)
}

/// Returns the saved columns for a table. Another file than the saved one need not have them all.
pub fn columns_of(
    saved: &FileDescription,
    path: Option<&Path>,
    table: &TableReader,
) -> FileDescription {
    let mut columns = saved.clone();
    if is_same_file(saved.file.as_deref(), path) {
        return columns;
    }
    if table.has_attachment() {
        return FileDescription::default();
    }

    columns.fit_to(table);
    columns
}

/// Names the saved columns that a table lacks.
pub fn note_absent(saved: &FileDescription, table: &TableReader, output: &Output) {
    let absent = saved.clone().fit_to(table).join(", ");
    if !absent.is_empty() && !table.has_attachment() {
        output.note(format!(
            "{} lacks the columns {absent}, which {HISTORY_FILE} names.",
            table.name()
        ));
    }
}

pub fn is_same_file(one: Option<&Path>, other: Option<&Path>) -> bool {
    let [one, other] = [one, other].map(|path| path?.canonicalize().ok());
    one.is_some() && one == other
}

/// Returns the path that leads from a folder to a file. An absolute path stays, and a pipe has none.
pub fn path_from(folder: &Path, file: &Path) -> Option<PathBuf> {
    if file.is_absolute() || !file.is_file() {
        return file.is_file().then(|| file.to_owned());
    }

    // The file itself may be a link to the newest download.
    let parent = std::path::absolute(file).ok()?.parent()?.canonicalize().ok()?;
    let folder = folder.canonicalize().ok()?;
    let (steps, rest) = folder
        .ancestors()
        .enumerate()
        .find_map(|(steps, above)| Some((steps, parent.strip_prefix(above).ok()?)))?;
    Some(std::iter::repeat_n("..", steps).collect::<PathBuf>().join(rest).join(file.file_name()?))
}
