//! Check of a flag that neither refers to other objects nor is referred to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;

use super::flag::FlagCompiler;
use crate::Faults;
use crate::flags::definition::{CheckedFlag, check_flag};
use crate::flags::logic::References;

/// Returns the faults of a flag that refers to no other object. Returns `None` for a flag that
/// does, because its check needs all flags. If no other flag refers to this one, these are all the
/// faults that the flag adds to a set.
#[must_use]
pub fn check_standalone_flag(key: &str, body: &Json) -> Option<Faults> {
    let CheckedFlag { faults, parts, .. } = check_flag(key, body);
    let Some(parts) = parts else { return Some(faults) };
    let (key, nothing) = (Arc::from(key), References::default());
    let mut compiler = FlagCompiler {
        key: &key,
        parts: &parts,
        references: &[&nothing, &nothing],
        experiments: &BTreeMap::new(),
        named: BTreeSet::new(),
        faults,
        warnings: Vec::new(),
    };
    compiler.compile(None, [0; 32]);
    let alone = compiler.named.is_empty()
        && parts.extensions.prerequisites.is_empty()
        && parts.extensions.experiment_key.is_none();
    alone.then_some(compiler.faults)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::flags::{FlagSet, FlagSources};

    #[test]
    fn the_standalone_check_finds_the_same_faults_as_a_flag_set() {
        let flag = |rest: Json| {
            let mut body = json!({
                "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": "on",
            });
            body.as_object_mut().expect("an object").extend(rest.as_object().expect("one").clone());
            body
        };
        let split =
            |weight: i64| json!({ "targeting": { "fractional": [["on", weight], ["off", 50]] } });
        for (body, named) in [
            (flag(json!({})), false),
            (flag(json!({ "defaultVariant": "none" })), false),
            (flag(json!({ "variants": { "on": true, "off": 1 } })), false),
            (flag(json!({ "targeting": { "no_such_operator": [1] } })), false),
            (flag(split(50)), false),
            (flag(split(-1)), false),
            (flag(json!({ "regions": [] })), false),
            (flag(json!({ "regions": ["eu"], "off": "off" })), false),
            (json!(3), false),
            (flag(json!({ "experiment": "e" })), true),
            (flag(json!({ "targeting": { "$ref": "staff" } })), true),
            (flag(json!({ "segments": { "any": ["staff"] } })), true),
            (flag(json!({ "prerequisites": [{ "flag": "g", "variant": "on" }] })), true),
        ] {
            let found = check_standalone_flag("f", &body);
            assert_eq!(found.is_none(), named, "{body}: {found:?}");
            let Some(found) = found else { continue };
            let flags = BTreeMap::from([("f", &body)]);
            let whole = FlagSet::compile(&FlagSources { flags, ..FlagSources::default() });
            let whole = whole.err().unwrap_or_default().into_iter().map(|fault| {
                let path = fault.path.strip_prefix("flag/f").expect("the flag's");
                (fault.code, path.trim_start_matches('.').to_owned())
            });
            let found: Vec<_> = found.into_iter().map(|fault| (fault.code, fault.path)).collect();
            assert_eq!(found, whole.collect::<Vec<_>>(), "{body}");
        }
    }
}
