//! Conversion of flagd files to catalogue objects and back.
//!
//! A file becomes one `flag` object for each flag, with the value unchanged, and one `setting`
//! object `flag-file.STEM`:
//!
//! ```json
//! {"form": "object", "document": {"$schema": "…", "flags": ["a", "b"], "$evaluators": {…}}}
//! ```
//!
//! `document` is the file with the flags' keys, in order, in place of the flags. `form` says
//! whether the flags were in an object or in a list. The conversion therefore loses only spaces and
//! the notation of numbers and escapes. `$evaluators` and `metadata` stay with the flags of their
//! file.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json};

use super::compile::SetCompiler;
use super::json::parse_strict;
use super::reference_expansion;
use super::set::{FlagSet, FlagSource, FlagUpdate};
use super::targeting_check::{RuleLocation, check_rule};
use super::value_path::ValuePath;
use crate::fault::BoundedFaults;
use crate::{Code, Fault, Faults};

/// Prefix of the names of the settings that flag files have.
pub const FLAG_FILE_PREFIX: &str = "flag-file.";

/// Maximum size of a flagd file in bytes.
pub const FLAG_FILE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A flagd file, split into catalogue objects.
#[derive(Debug, Clone, PartialEq)]
pub struct FlagFile {
    /// The value of the setting `flag-file.STEM`.
    pub setting: Json,
    /// Keys and values of its flags, in the file's order.
    pub flags: Vec<(String, Json)>,
}

/// Parses a flagd file strictly: its text, its structure, every flag, and every shared condition.
/// References to objects outside the file (segments, prerequisites) are checked with the whole
/// catalogue.
///
/// # Errors
/// Every fault, with a path into the file (`flags.my-flag.targeting.if[0]`). Invalid JSON gives one
/// fault with line and column.
pub fn parse_file(bytes: &[u8]) -> Result<FlagFile, Faults> {
    if bytes.len() > FLAG_FILE_BYTES_MAX {
        let message = format!("a flag file has at most {FLAG_FILE_BYTES_MAX} bytes");
        return Err(vec![Fault::new(Code::LimitExceeded, "", message)]);
    }
    let text = crate::encoding::decode_utf8(bytes).map_err(|fault| vec![fault])?;
    let document = parse_strict(text.as_bytes()).map_err(|fault| vec![fault.into()])?;
    let file = split_file(document)?;
    let flags: BTreeMap<&str, &Json> =
        file.flags.iter().map(|(key, body)| (key.as_str(), body)).collect();
    let body = |source: FlagSource, name: &str| match source {
        FlagSource::Flag => flags.get(name).map(|body| Cow::Borrowed(*body)),
        FlagSource::Segment => None,
        FlagSource::File => Some(Cow::Borrowed(&file.setting)),
    };
    let update = FlagUpdate {
        flags: flags.keys().copied().collect(),
        segments: BTreeSet::new(),
        // The only file needs no name.
        files: BTreeSet::from([""]),
        experiments: BTreeMap::new(),
        body: &body,
    };
    let faults = SetCompiler::new(&FlagSet::default(), &update).check_objects();
    let faults = BoundedFaults::bound(faults);
    if faults.is_empty() {
        return Ok(file);
    }
    let is_list = FileSetting::read(&file.setting).is_list;
    let paths = file.flags.iter().enumerate().map(|(at, (key, _))| {
        let path = if is_list { format!("flags[{at}]") } else { format!("flags.{key}") };
        (key.as_str(), path)
    });
    let paths: BTreeMap<&str, String> = paths.collect();
    Err(faults.into_iter().map(|fault| with_file_path(fault, &paths)).collect())
}

/// Result of [`relax_document`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RelaxReport {
    /// Violations of flagd's schema that flagd accepts, and suspicious but valid content, with
    /// paths into the file.
    pub findings: Faults,
    /// Whether the function changed the document.
    pub is_changed: bool,
}

/// Sets `"strict": false` wherever flagd accepts a violation of its own schema: on the flags
/// concerned, and on the file if its `$evaluators` are concerned. It also marks flags whose `$ref`
/// names neither an evaluator of the file nor one of the segments. Everything else stays unchanged.
pub fn relax_document(document: &mut Json, segments: &BTreeSet<String>) -> RelaxReport {
    let mut relaxed = RelaxReport::default();
    let Some(fields) = document.as_object_mut() else { return relaxed };
    if let Some(evaluators) = fields.get_mut("$evaluators").and_then(Json::as_object_mut) {
        for name in reference_expansion::expand_references(evaluators) {
            relaxed.is_changed = true;
            let message = "refers to other conditions, which are written out in their places";
            let path = format!("$evaluators.{name}");
            relaxed.findings.push(Fault::new(Code::UnknownReference, path, message));
        }
    }
    let mut violations = Vec::new();
    let mut known = segments.clone();
    for (name, rule) in fields.get("$evaluators").and_then(Json::as_object).into_iter().flatten() {
        known.insert(name.clone());
        let found = check_rule(
            rule,
            RuleLocation::Evaluator,
            &ValuePath::start(&format!("$evaluators.{name}")),
        );
        violations.extend(found.schema_violations);
        relaxed.findings.extend(found.suspicious);
    }
    if !violations.is_empty() {
        relaxed.is_changed |= fields.get("strict") != Some(&Json::Bool(false));
        fields.insert("strict".to_owned(), Json::Bool(false));
    }
    relaxed.findings.extend(violations);
    let flags: Box<dyn Iterator<Item = (String, &mut Json)>> = match fields.get_mut("flags") {
        Some(Json::Object(flags)) => {
            Box::new(flags.iter_mut().map(|(key, flag)| (format!("flags.{key}"), flag)))
        }
        Some(Json::Array(flags)) => Box::new(
            flags.iter_mut().enumerate().map(|(index, flag)| (format!("flags[{index}]"), flag)),
        ),
        _ => return relaxed,
    };
    for (path, flag) in flags {
        let found = relax(flag, &path, Some(&known));
        relaxed.is_changed |= found.is_changed;
        relaxed.findings.extend(found.findings);
    }
    relaxed
}

/// Marks one flag, like [`relax_document`], but does not check its references. The paths of
/// findings begin with `path`.
pub fn relax_flag(flag: &mut Json, path: &str) -> RelaxReport {
    relax(flag, path, None)
}

/// Marks one flag as not strict if it needs that. `known` has the names that `$ref` may use; with
/// `None` the references are not checked.
fn relax(flag: &mut Json, path: &str, known: Option<&BTreeSet<String>>) -> RelaxReport {
    let mut findings = Vec::new();
    let mut suspicious = Vec::new();
    let Some(fields) = flag.as_object_mut() else { return RelaxReport::default() };
    let mut check = |rule: &Json, path: &str| {
        let found = check_rule(rule, RuleLocation::Targeting, &ValuePath::start(path));
        findings.extend(found.schema_violations);
        suspicious.extend(found.suspicious);
        let is_unknown = |name: &str| known.is_some_and(|known| !known.contains(name));
        for (name, path) in found.references.iter().filter(|(name, _)| is_unknown(name)) {
            let message =
                format!("{name:?} is no evaluator of the file: evaluating is a PARSE_ERROR");
            findings.push(Fault::new(Code::UnknownReference, path, message));
        }
    };
    if let Some(rule) = fields.get("targeting") {
        check(rule, &format!("{path}.targeting"));
    }
    let windows = fields.get("schedule").and_then(Json::as_array).into_iter().flatten();
    for (index, window) in windows.enumerate() {
        if let Some(rule) = window.get("targeting") {
            check(rule, &format!("{path}.schedule[{index}].targeting"));
        }
    }
    let is_marked = fields.get("strict") == Some(&Json::Bool(false));
    let is_changed = !findings.is_empty() && !is_marked;
    if is_changed {
        fields.insert("strict".to_owned(), Json::Bool(false));
    }
    findings.extend(suspicious);
    RelaxReport { findings, is_changed }
}

/// Splits a flagd document into catalogue objects. It checks only the outer structure.
///
/// # Errors
/// Every fault of the outer structure: not an object, no flags, flags in the wrong form, a missing
/// or duplicate key.
pub fn split_file(document: Json) -> Result<FlagFile, Faults> {
    let fault = |path: &str, code, message: &str| vec![Fault::new(code, path, message)];
    let Json::Object(mut document) = document else {
        return Err(fault("", Code::FlagInvalid, "a flag file is an object with \"flags\""));
    };
    let schema = document.get("$schema").and_then(Json::as_str).unwrap_or_default();
    let object_only = schema.rsplit('/').next() == Some("flags.json");
    let (form, flags) = match document.get_mut("flags") {
        None => return Err(fault("flags", Code::MissingKey, "must be there: the flags by key")),
        Some(Json::Object(flags)) => ("object", std::mem::take(flags).into_iter().collect()),
        Some(Json::Array(_)) if object_only => {
            let message =
                "the schema flags.json has flags in an object; for a list name flagd.json";
            return Err(fault("flags", Code::FlagInvalid, message));
        }
        Some(Json::Array(flags)) => ("list", flags_by_key(std::mem::take(flags))?),
        Some(_) => {
            return Err(fault("flags", Code::FlagInvalid, "must be an object, or a list"));
        }
    };
    let keys = flags.iter().map(|(key, _)| Json::from(key.as_str())).collect();
    document.insert("flags".to_owned(), keys);
    let mut setting = Map::new();
    setting.insert("form".to_owned(), form.into());
    setting.insert("document".to_owned(), Json::Object(document));
    Ok(FlagFile { setting: Json::Object(setting), flags })
}

/// Pairs each flag of a list with its member `key`, which must be unique.
fn flags_by_key(flags: Vec<Json>) -> Result<Vec<(String, Json)>, Faults> {
    let mut faults = Vec::new();
    let mut seen = BTreeSet::new();
    let mut keyed = Vec::with_capacity(flags.len());
    for (index, flag) in flags.into_iter().enumerate() {
        let path = format!("flags[{index}].key");
        match flag.get("key").and_then(Json::as_str).map(str::to_owned) {
            None => {
                let message = "must be there: the flag's key, a string";
                faults.push(Fault::new(Code::MissingKey, path, message));
            }
            Some(key) if !seen.insert(key.clone()) => {
                let message = format!("there is another flag {key:?} in this list");
                faults.push(Fault::new(Code::DuplicateName, path, message));
            }
            Some(key) => keyed.push((key, flag)),
        }
    }
    if faults.is_empty() { Ok(keyed) } else { Err(faults) }
}

/// Joins a file's setting and flags to the original document of [`split_file`]. Flags that the
/// setting does not list come last. Listed flags that no longer exist are omitted.
#[must_use]
pub fn join_file(setting: &Json, flags: &[(&str, &Json)]) -> Json {
    let setting = FileSetting::read(setting);
    let mut order: Vec<(&str, &Json)> = Vec::with_capacity(flags.len());
    let mut placed = BTreeSet::new();
    let by_key: BTreeMap<&str, &Json> = flags.iter().copied().collect();
    for key in setting.keys() {
        if let Some(body) = by_key.get(key)
            && placed.insert(key)
        {
            order.push((key, body));
        }
    }
    order.extend(flags.iter().filter(|(key, _)| placed.insert(key)));
    let flags = if setting.is_list {
        order.into_iter().map(|(key, body)| with_key(key, body)).collect()
    } else {
        Json::Object(order.into_iter().map(|(key, body)| (key.to_owned(), body.clone())).collect())
    };
    let mut document = setting.document.cloned().unwrap_or_default();
    // Replaces the list of keys at the same position.
    document.insert("flags".to_owned(), flags);
    Json::Object(document)
}

/// Formats a document as file text, with two spaces per level and a newline at the end.
#[must_use]
pub fn file_text(document: &Json) -> String {
    format!("{document:#}\n")
}

/// Returns a flag for the list form, in which each flag contains its own key.
fn with_key(key: &str, body: &Json) -> Json {
    match body {
        Json::Object(fields) if !fields.contains_key("key") => {
            let mut keyed = Map::new();
            keyed.insert("key".to_owned(), key.into());
            keyed.extend(fields.clone());
            Json::Object(keyed)
        }
        other => other.clone(),
    }
}

/// The parsed setting of a flag file.
#[derive(Debug)]
pub(super) struct FileSetting<'c> {
    /// The file with the flags' keys in place of the flags.
    pub document: Option<&'c Map<String, Json>>,
    /// Whether the flags were in a list.
    is_list: bool,
    /// Faults of the setting.
    pub faults: Faults,
}

impl<'c> FileSetting<'c> {
    /// Parses the value of a setting.
    pub fn read(setting: &'c Json) -> Self {
        let mut faults = Vec::new();
        let document = setting.get("document").and_then(Json::as_object);
        if document.is_none() {
            faults.push(Fault::new(Code::FlagInvalid, "document", "must be an object"));
        }
        let is_list = match setting.get("form").and_then(Json::as_str) {
            Some("list") => true,
            Some("object") => false,
            _ => {
                let message = "must be \"object\" or \"list\"";
                faults.push(Fault::new(Code::FlagInvalid, "form", message));
                false
            }
        };
        let keys = document.and_then(|document| document.get("flags")).and_then(Json::as_array);
        if document.is_some() && !keys.is_some_and(|keys| keys.iter().all(Json::is_string)) {
            let message = "must be the list of the file's flag keys";
            faults.push(Fault::new(Code::FlagInvalid, "document.flags", message));
        }
        Self { document, is_list, faults }
    }

    /// Returns the keys of the file's flags, in order.
    pub fn keys(&self) -> impl Iterator<Item = &'c str> {
        let keys = self.document.and_then(|document| document.get("flags")?.as_array());
        keys.into_iter().flatten().filter_map(Json::as_str)
    }
}

/// Converts a path of the flag set to a path of the file.
fn with_file_path(mut fault: Fault, paths: &BTreeMap<&str, String>) -> Fault {
    if let Some(rest) = fault.path.strip_prefix("flag/") {
        // Keys may contain dots and brackets. The flag's key is the longest one that the path
        // starts with.
        let ends = |rest: &str| rest.is_empty() || rest.starts_with(['.', '[']);
        let path = paths
            .iter()
            .filter_map(|(key, path)| Some((path, rest.strip_prefix(key)?)))
            .filter(|(_, rest)| ends(rest))
            .min_by_key(|(_, rest)| rest.len());
        if let Some((path, rest)) = path {
            fault.path = format!("{path}{rest}");
        }
    } else if let Some(rest) = fault.path.strip_prefix("setting/flag-file.") {
        fault.path = rest.trim_start_matches('.').to_owned();
    }
    fault
}

/// Returns `pay` for the setting `flag-file.pay`, and `None` for a setting of no flag file.
#[must_use]
pub fn stem_of_setting(name: &str) -> Option<&str> {
    name.strip_prefix(FLAG_FILE_PREFIX).filter(|stem| !stem.is_empty())
}
