//! The gate for objects that programs before cluster version 7 cannot read, or would not apply.

use serde_json::Value as Json;
use verdict_config::{Code, Fault, ObjectKind};

use super::read_flag;
use crate::catalogue::Catalogue;
use crate::command::EXPERIMENTS_SINCE;

/// Rejects a newer kind, and a value that needs version 7 or 8, until the cluster has the version.
/// A delete has an empty text.
pub(super) fn check(catalogue: &Catalogue, kind: ObjectKind, text: &[u8]) -> Option<Fault> {
    let version = catalogue.version();
    let newer = crate::kind_version::check(catalogue, kind);
    if newer.is_some() || version >= EXPERIMENTS_SINCE {
        return newer;
    }
    let member = |key| serde_json::from_slice::<Json>(text).ok()?.get(key).cloned();
    let feature = match kind {
        ObjectKind::Flow if member("label").is_some() => "the key `label`",
        ObjectKind::Flag if read_flag(text)["experiment"].is_string() => "the key of an experiment",
        // Older programs store any value and ignore it, which is right for a draft.
        ObjectKind::Experiment if member("state").is_some_and(|state| state != "draft") => {
            "the start of an experiment"
        }
        _ => return None,
    };
    let message = format!(
        "{feature} needs version {EXPERIMENTS_SINCE} of the cluster, which has version {version}: \
         upgrade every node first, and release the version if it is held"
    );
    Some(Fault::new(Code::UnknownKey, "", message))
}
