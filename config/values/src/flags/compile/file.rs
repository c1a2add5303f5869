//! Compiler of the parts of a flag file that belong to no single flag.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value as Json;

use super::compile_shared;
use crate::flags::compiled::Metadata;
use crate::flags::definition::check_metadata;
use crate::flags::file::FileSetting;
use crate::flags::logic::References;
use crate::flags::targeting_check::RuleLocation;
use crate::{Code, Fault, Faults};

/// Parts of a file that apply to its flags.
#[derive(Debug, Default)]
pub(in crate::flags) struct CompiledFile {
    /// The keys of its flags. If two files list a key, the file with the lower stem in sort order
    /// wins.
    pub(in crate::flags) keys: BTreeSet<Arc<str>>,
    pub(in crate::flags) evaluators: References,
    pub(in crate::flags) metadata: Option<Arc<Metadata>>,
    /// SHA-256 of the setting in canonical form.
    pub(in crate::flags) hash: [u8; 32],
    /// `$evaluators` and metadata as written, which the flags are compiled against.
    sources: [Option<Json>; 2],
}

impl CompiledFile {
    /// Compiles the setting of a file and omits faulty parts. `warnings` receives suspicious but
    /// valid content.
    pub(super) fn compile(setting: &Json, hash: [u8; 32], warnings: &mut Faults) -> (Self, Faults) {
        let setting = FileSetting::read(setting);
        let keys = setting.keys().map(Arc::from).collect();
        let mut faults = setting.faults;
        let mut evaluators = References::default();
        let part = |name| setting.document.and_then(|document| document.get(name));
        let strict = part("strict").and_then(Json::as_bool).unwrap_or(true);
        match part("$evaluators") {
            None => {}
            Some(Json::Object(rules)) => {
                for (name, rule) in rules {
                    let path = format!("$evaluators.{name}");
                    let below = |fault: Fault| fault.under(&path);
                    match compile_shared(
                        name,
                        rule,
                        RuleLocation::Evaluator,
                        strict,
                        &mut evaluators,
                    ) {
                        Ok(found) => warnings.extend(found.into_iter().map(below)),
                        Err(found) => faults.extend(found.into_iter().map(below)),
                    }
                }
            }
            Some(_) => {
                let message = "must be an object of conditions by name";
                faults.push(Fault::new(Code::FlagInvalid, "$evaluators", message));
            }
        }
        let metadata = check_metadata(part("metadata"), "metadata", &mut faults);
        for key in ["flagSetId", "version"] {
            if metadata.and_then(|fields| fields.get(key)).is_some_and(|value| !value.is_string()) {
                let path = format!("metadata.{key}");
                faults.push(Fault::new(Code::FlagInvalid, path, "must be a string"));
            }
        }
        let metadata = metadata.cloned().and_then(Metadata::new);
        let sources = [part("$evaluators").cloned(), part("metadata").cloned()];
        (Self { keys, evaluators, metadata, hash, sources }, faults)
    }
}

/// Returns the flags that a change of a file affects: the flags that were added to or removed from
/// it, or all its flags if the shared parts changed.
pub(super) fn affected_flags(
    before: Option<&CompiledFile>,
    after: Option<&CompiledFile>,
) -> BTreeSet<Arc<str>> {
    let nothing = CompiledFile::default();
    let (before, after) = (before.unwrap_or(&nothing), after.unwrap_or(&nothing));
    if before.sources == after.sources {
        before.keys.symmetric_difference(&after.keys).cloned().collect()
    } else {
        before.keys.union(&after.keys).cloned().collect()
    }
}
