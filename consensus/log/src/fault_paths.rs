//! The objects that the paths of a rejection's faults name.

use verdict_config::name::FLAG_KEY_BYTES_MAX;
use verdict_config::{ObjectId, ObjectName};

use crate::command::Change;

/// Returns the object of a fault's path, and the path within it. `changes[2].body.rules[0].when`
/// refers to the third change's object, and `rule_set/risk.rules[0].when` to the named one.
pub fn split_fault_path(
    path: &str,
    changes: &[Change],
    exists: impl Fn(&ObjectId) -> bool,
) -> Option<(ObjectId, String)> {
    let indexed = path.strip_prefix("changes[").and_then(|rest| {
        let (position, path) = rest.split_once(']')?;
        let change = changes.get(position.parse::<usize>().ok()?)?;
        let path = path.trim_start_matches('.');
        let path = path.strip_prefix("body").unwrap_or(path).trim_start_matches('.');
        Some((change.object().ok()?, path.to_owned()))
    });
    indexed.or_else(|| {
        let (kind, rest) = path.split_once('/')?;
        let kind = kind.parse().ok()?;
        // Names can contain dots and brackets themselves. The shortest existing name is used.
        let ends = rest.match_indices(['.', '[']).map(|(end, _)| end).chain([rest.len()]);
        ends.take_while(|end| *end <= FLAG_KEY_BYTES_MAX).find_map(|end| {
            let id = ObjectId { kind, name: ObjectName::new(kind, &rest[..end]).ok()? };
            exists(&id).then(|| (id, rest[end..].trim_start_matches('.').to_owned()))
        })
    })
}
