//! Reader and writer of the catalogue as a folder of files.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use serde::Serialize;
use serde_json::Value as Json;

use super::flag_files as flags;
use super::{csv_text, ignored_files, yaml_text};
use crate::definition::SourceValue;
use crate::encoding::decode_utf8;
use crate::fault::BoundedFaults;
use crate::flags::parse_strict;
use crate::kinds::{
    FileFormat, FileSpelling, ObjectValue, Ownership, OwnershipFile, deserialize_value,
};
use crate::model::{ModelFile, ModelObject};
use crate::{Code, Fault, Faults, ObjectId, ObjectKind, ObjectName};

/// Maximum size of a catalogue file, in bytes. The blob store limits model files.
pub const FILE_BYTES_MAX: usize = 128 << 20;

/// One object and the file that defines it (for a model: its folder).
#[derive(Debug, Clone, PartialEq)]
pub struct SourceObject {
    /// Kind and name.
    pub id: ObjectId,
    /// The value as JSON.
    pub body: Json,
    /// File relative to the catalogue folder.
    pub file: String,
    /// File beside it that says who answers for the object, if there is one.
    pub ownership_file: Option<String>,
}

/// A parsed folder: its objects, and the text that is needed to locate faults.
#[derive(Debug, Clone, Default)]
pub struct CatalogueText {
    /// Objects in order of kind and name.
    pub objects: BTreeMap<ObjectId, SourceObject>,
    /// Findings about files with their positions, such as ignored files and doubtful comments.
    pub remarks: Faults,
    texts: BTreeMap<String, SourceText>,
}

/// The bytes of a file and the positions of its values. The positions are computed once, on first
/// use, because a file may have many faults.
#[derive(Debug, Clone, Default)]
struct SourceText {
    bytes: Vec<u8>,
    positions: OnceLock<Positions>,
}

/// Positions in a text, by file format.
#[derive(Debug, Clone)]
enum Positions {
    Csv(csv_text::Positions),
    Yaml(yaml_text::Positions),
    /// The text cannot be read.
    None,
}

impl SourceText {
    fn new(bytes: &[u8]) -> Self {
        Self { bytes: bytes.to_vec(), positions: OnceLock::new() }
    }

    /// Returns the position of a path.
    fn position(&self, file: &str, path: &str) -> Option<(u32, u32)> {
        match self.positions.get_or_init(|| Positions::parse(file, &self.bytes)) {
            Positions::Csv(positions) => positions.find(path),
            Positions::Yaml(positions) => Some(positions.find(path)),
            Positions::None => None,
        }
    }

    /// Adds the file and position to a fault: the fault's own position if it has one, else that of
    /// its path.
    fn locate(&self, file: &str, fault: Fault) -> Fault {
        if fault.file.is_some() {
            return fault;
        }
        let known = fault.line.zip(fault.column);
        let position = known.or_else(|| self.position(file, &fault.path));
        let (line, column) = position.unwrap_or((1, 1));
        fault.at(file, line, column)
    }
}

impl Positions {
    fn parse(file: &str, bytes: &[u8]) -> Self {
        if file.ends_with(".csv") {
            return csv_text::Positions::parse(file, bytes).map_or(Self::None, Self::Csv);
        }
        // JSON is valid YAML 1.2, so one reader locates faults in both.
        let text = decode_utf8(bytes).ok();
        text.and_then(yaml_text::Positions::parse).map_or(Self::None, Self::Yaml)
    }
}

impl CatalogueText {
    /// Returns the text of an object's file, if that is YAML.
    #[must_use]
    pub fn yaml_text(&self, id: &ObjectId) -> Option<&str> {
        SourceValue::id_for(id)?;
        decode_utf8(&self.texts.get(&self.objects.get(id)?.file)?.bytes).ok()
    }

    /// Adds file, line and column of the object's path to a fault, as far as they are known.
    #[must_use]
    pub fn locate(&self, id: &ObjectId, fault: Fault) -> Fault {
        let Some(object) = self.objects.get(id).filter(|_| fault.file.is_none()) else {
            return fault;
        };
        let is_ownership = Ownership::FILE_KEYS.contains(&fault.path.as_str());
        let beside = object.ownership_file.as_ref().filter(|_| is_ownership);
        let file = beside.unwrap_or(&object.file);
        let Some(text) = self.texts.get(file) else {
            return Fault { file: Some(file.clone()), ..fault };
        };
        let path = match id.kind {
            ObjectKind::Flag => format!("flags.{}.{}", id.name, fault.path),
            _ => fault.path.clone(),
        };
        let position = text.position(file, path.trim_end_matches('.'));
        let (line, column) = position.unwrap_or((1, 1));
        fault.at(file.clone(), line, column)
    }
}

/// Content of a file, from its path inside the catalogue folder.
#[derive(Debug, PartialEq)]
enum FileContent<'a> {
    /// A file of a kind, with its name without the ending.
    Object(ObjectKind, FileFormat, &'a str),
    /// A file of a model's folder.
    ModelFile(&'a str, &'a str),
    /// A file that says who answers for an object.
    Ownership(ObjectKind, &'a str),
    /// A file that is not part of the catalogue.
    Ignored,
    /// A file that the folder cannot contain, with the expected form of paths.
    Unknown(String),
}

fn detect_content(path: &str) -> FileContent<'_> {
    let Some((folder, rest)) = path.split_once('/') else { return FileContent::Ignored };
    let file = rest.rsplit('/').next().unwrap_or(rest);
    if file.ends_with(".md") || ignored_files::belongs_to_other_program(file) {
        return FileContent::Ignored;
    }
    let kinds = ObjectKind::ALL.into_iter();
    let spelled = kinds.filter_map(|kind| Some((kind, kind.object_type().properties().file?)));
    let Some((kind, FileSpelling { format, .. })) =
        spelled.into_iter().find(|(_, file)| file.folder == folder)
    else {
        return FileContent::Ignored;
    };
    let expected = || format!("{folder}/NAME{}", format.endings()[0]);
    let beside = FileFormat::Yaml.endings().iter().find_map(|ending| rest.strip_suffix(ending));
    if let Some(name) = beside.filter(|name| format.has_ownership_file() && !name.contains('/')) {
        return FileContent::Ownership(kind, name);
    }
    if format == FileFormat::ModelFolder {
        let parts = rest.split_once('/');
        return parts.map_or_else(
            || FileContent::Unknown(expected()),
            |(name, file)| FileContent::ModelFile(name, file),
        );
    }
    let name = format.endings().iter().find_map(|ending| rest.strip_suffix(ending));
    name.map_or_else(
        || FileContent::Unknown(expected()),
        |name| FileContent::Object(kind, format, name),
    )
}

/// Parses the files of a folder. The keys are relative paths with `/`.
///
/// # Errors
/// Every fault of every file, with file, line and column. There is no partial result.
pub fn read_files(files: &BTreeMap<String, Vec<u8>>) -> Result<CatalogueText, Faults> {
    read_hashed_files(files, &[])
}

/// Parses a folder whose large model files the caller has hashed. These are in `hashed`, with their
/// paths in the catalogue folder, and not in `files`.
///
/// # Errors
/// Those of [`read_files`].
pub fn read_hashed_files(
    files: &BTreeMap<String, Vec<u8>>,
    hashed: &[ModelFile],
) -> Result<CatalogueText, Faults> {
    let mut catalogue = CatalogueText::default();
    let mut faults = Faults::new();
    let mut models: BTreeMap<&str, Vec<ModelFile>> = BTreeMap::new();
    for file in hashed {
        if let FileContent::ModelFile(name, path) = detect_content(&file.path) {
            models
                .entry(name)
                .or_default()
                .push(ModelFile { path: path.to_owned(), ..file.clone() });
        }
    }
    let mut ownerships = Vec::new();
    for (path, bytes) in files {
        if bytes.len() > FILE_BYTES_MAX && !path.starts_with("models/") {
            let message = format!("the file has {} bytes; {FILE_BYTES_MAX} are read", bytes.len());
            faults.push(Fault::new(Code::LimitExceeded, "", message).at(path, 1, 1));
            continue;
        }
        let found = match detect_content(path) {
            FileContent::Ignored => {
                catalogue.remarks.extend(ignored_files::report_ignored_file(path));
                continue;
            }
            FileContent::Unknown(expected) => {
                let message = format!("files here are {expected}; rename or move the file");
                Err(vec![Fault::new(Code::InvalidName, "", message)])
            }
            FileContent::ModelFile(name, file) => {
                models.entry(name).or_default().push(ModelFile::describe(file, bytes));
                continue;
            }
            FileContent::Ownership(kind, name) => {
                ownerships.push((path, kind, name));
                continue;
            }
            FileContent::Object(_, FileFormat::Flagd, stem) => flags::split_file(stem, bytes),
            FileContent::Object(kind, format, name) => {
                read_value(format, path, bytes, &mut catalogue.remarks)
                    .and_then(|value| single_object(kind, name, value))
            }
        };
        catalogue.add_file(path, bytes, found, &mut faults);
    }
    for (name, folder) in models {
        let file = format!("models/{name}");
        let manifest = files.get(&format!("{file}/model.json")).map(Vec::as_slice);
        let found = ModelObject::from_hashes(manifest, folder)
            .map_err(|message| vec![Fault::new(Code::ModelInvalid, "", message)])
            .and_then(|model| single_object(ObjectKind::Model, name, to_json(&model)));
        catalogue.add_file(&file, &[], found, &mut faults);
    }
    for (path, kind, name) in ownerships {
        let bytes = files.get(path).map(Vec::as_slice).unwrap_or_default();
        if let Err(found) = catalogue.add_ownership(path, kind, name, bytes) {
            let text = SourceText::new(bytes);
            faults.extend(found.into_iter().map(|fault| text.locate(path, fault)));
        }
    }
    if faults.is_empty() { Ok(catalogue) } else { Err(faults) }
}

impl CatalogueText {
    /// Adds the ownership of an object, which is in a file beside that of the object.
    fn add_ownership(
        &mut self,
        path: &str,
        kind: ObjectKind,
        name: &str,
        bytes: &[u8],
    ) -> Result<(), Faults> {
        let value = read_value(FileFormat::Yaml, path, bytes, &mut self.remarks)?;
        let ownership: OwnershipFile = deserialize_value(&value, "")?;
        let id = ObjectName::new(kind, name).map(|name| ObjectId { kind, name });
        let object = id.ok().and_then(|id| self.objects.get_mut(&id)).ok_or_else(|| {
            let message = format!("the folder has no {kind} {name}: rename or remove the file");
            vec![Fault::new(Code::UnknownReference, "", message)]
        })?;
        if let (Json::Object(keys), Json::Object(added)) = (&mut object.body, to_json(&ownership)) {
            keys.extend(added);
        }
        object.ownership_file = Some(path.to_owned());
        self.texts.insert(path.to_owned(), SourceText::new(bytes));
        Ok(())
    }

    /// Adds the objects of one file, or its faults with their positions.
    fn add_file(
        &mut self,
        file: &str,
        bytes: &[u8],
        found: Result<Vec<(ObjectId, Json)>, Faults>,
        faults: &mut Faults,
    ) {
        let text = SourceText::new(bytes);
        let objects = match found {
            Ok(objects) => objects,
            Err(found) => {
                let found = BoundedFaults::bound(found);
                faults.extend(found.into_iter().map(|fault| text.locate(file, fault)));
                return;
            }
        };
        if !bytes.is_empty() {
            self.texts.insert(file.to_owned(), text);
        }
        let mut of_file = BoundedFaults::default();
        for (id, body) in objects {
            if let Some(other) = self.objects.get(&id) {
                let message = format!("{id} is also defined in {}", other.file);
                of_file.push(Fault::new(Code::DuplicateName, "", message).at(file, 1, 1));
                continue;
            }
            let checked = id.parse(&body);
            self.objects.insert(
                id.clone(),
                SourceObject { id: id.clone(), body, file: file.to_owned(), ownership_file: None },
            );
            if let Err(found) = checked {
                of_file.extend(found.into_iter().map(|fault| self.locate(&id, fault)));
            }
        }
        faults.extend(of_file.finish());
    }
}

type FileObjects = Result<Vec<(ObjectId, Json)>, Faults>;

fn single_object(kind: ObjectKind, name: &str, body: Json) -> FileObjects {
    let name = ObjectName::new(kind, name).map_err(|fault| vec![fault])?;
    Ok(vec![(ObjectId { kind, name }, body)])
}

/// Reads the value of an object from a file of its own.
fn read_value(
    format: FileFormat,
    path: &str,
    bytes: &[u8],
    remarks: &mut Faults,
) -> Result<Json, Faults> {
    match format {
        FileFormat::ListCsv => csv_text::read_list(path, bytes, remarks).map(|list| to_json(&list)),
        FileFormat::TableCsv => csv_text::read_table(path, bytes).map(|table| to_json(&table)),
        FileFormat::Yaml => {
            let text = decode_utf8(bytes).map_err(|fault| vec![fault])?;
            let found = yaml_text::read(path, text)?;
            remarks.extend(found.findings);
            Ok(found.json)
        }
        FileFormat::Json | FileFormat::Flagd | FileFormat::ModelFolder => {
            let text = decode_utf8(bytes).map_err(|fault| vec![fault])?;
            parse_strict(text.as_bytes()).map_err(|fault| vec![fault.into()])
        }
    }
}

fn to_json<T: Serialize>(value: &T) -> Json {
    // These types have only text keys, so serialisation cannot fail.
    serde_json::to_value(value).unwrap_or_default()
}

/// Returns the file of an object that has its own file, or the folder of a model. Flags share
/// files.
#[must_use]
pub fn file_path(id: &ObjectId) -> Option<String> {
    let FileSpelling { folder, format } = id.object_type().properties().file?;
    let name = &id.name;
    match format {
        FileFormat::Flagd => None,
        FileFormat::ModelFolder => Some(format!("{folder}/{name}")),
        _ => Some(format!("{folder}/{name}{}", format.endings()[0])),
    }
}

/// Returns the file beside an object's own one that says who answers for the object, for kinds that
/// need it.
#[must_use]
pub fn ownership_path(id: &ObjectId) -> Option<String> {
    let FileSpelling { folder, format } = id.object_type().properties().file?;
    format.has_ownership_file().then(|| format!("{folder}/{}.yaml", id.name))
}

/// Writes objects as files. Models are omitted, because their bytes are in the blob store.
///
/// # Errors
/// A fault for each value that is invalid for its kind.
pub fn write_files(
    objects: &BTreeMap<ObjectId, Json>,
) -> Result<BTreeMap<String, Vec<u8>>, Faults> {
    let mut files = flags::join_files(objects);
    let mut faults = Faults::new();
    for (id, body) in objects {
        let Some(file) = file_path(id) else { continue };
        if let Some((file, text)) = ownership_path(id).zip(ownership_text(body)) {
            files.insert(file, text);
        }
        match file_text(id, body) {
            Ok(Some(text)) => {
                files.insert(file, text);
            }
            Ok(None) => {}
            Err(found) => faults
                .extend(found.into_iter().map(|fault| Fault { file: Some(file.clone()), ..fault })),
        }
    }
    if faults.is_empty() { Ok(files) } else { Err(faults) }
}

fn ownership_text(body: &Json) -> Option<Vec<u8>> {
    let keys = Ownership::FILE_KEYS.into_iter().filter_map(|key| Some((key, body.get(key)?)));
    let keys: BTreeMap<&str, &Json> = keys.collect();
    let text = serde_saphyr::to_string(&keys).ok().filter(|_| !keys.is_empty())?;
    Some((schema_line("ownership") + &text).into_bytes())
}

/// Returns the line by which editors find the JSON Schema of a file.
#[must_use]
pub fn schema_line(schema: &str) -> String {
    format!("# yaml-language-server: $schema=../schemas/{schema}.schema.json\n")
}

/// Returns the text of an object's own file, or `None` if the object has no such file.
pub(super) fn file_text(id: &ObjectId, body: &Json) -> Result<Option<Vec<u8>>, Faults> {
    let Some(FileSpelling { format, .. }) = id.object_type().properties().file else {
        return Ok(None);
    };
    Ok(match format {
        FileFormat::Flagd | FileFormat::ModelFolder => None,
        FileFormat::Json => serde_json::to_vec_pretty(body).ok().map(|mut text| {
            text.push(b'\n');
            text
        }),
        FileFormat::ListCsv | FileFormat::TableCsv => match id.parse(body)? {
            ObjectValue::List(list) | ObjectValue::SnoozeList(list) => {
                Some(csv_text::write_list(&list))
            }
            ObjectValue::Table(table) => Some(csv_text::write_table(&table)),
            _ => None,
        },
        FileFormat::Yaml => {
            let text = id.parse(body)?.to_yaml().ok();
            text.map(|text| (schema_line(id.kind.as_str()) + &text).into_bytes())
        }
    })
}
