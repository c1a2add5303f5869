//! The gate for models and keys of flows that programs before cluster version 6 cannot serve.
//!
//! Such a program would stay at its last good revision, or ignore a file and compute other scores.
//! The lists below describe that program, so they never grow. Models of later formats wait for later versions.

use serde_json::Value as Json;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::Catalogue;
use crate::{APPLICATIONS_SINCE, FATES_SINCE};

/// The first cluster version without this gate.
const MODEL_FEATURES_SINCE: u16 = 6;
/// The first cluster version that reads a `model.json` of the format 3.
const FORMAT_3_SINCE: u16 = 11;

const OLDER_NETWORKS: [&str; 4] = ["ngram_mlp", "tabular_mlp", "joined_mlp", "isolation_forest"];
const OLDER_FILES: [&str; 3] = ["model.json", "features.json", "weights.safetensors"];
const OLDER_METHODS: [&str; 4] = ["weighted_average", "voting", "stacking", "best_single"];
/// Endings of files that are for people and never affect a score.
const DOCUMENTS: [&str; 4] = ["card.json", ".html", ".md", "LICENSE"];

/// Rejects the objects that need a later version until the cluster has it.
pub(super) fn check(next: &Catalogue, touched: &[ObjectId]) -> Faults {
    if next.version() >= FATES_SINCE {
        return Faults::new();
    }
    let fault = |(position, id): (usize, &ObjectId)| {
        let body = &next.get(id)?.body;
        let format_since = if id.kind == ObjectKind::Model { version_of_format(body) } else { 0 };
        let (feature, since) = if next.version() < format_since {
            ("the format of this model.json".to_owned(), format_since)
        } else if next.version() < MODEL_FEATURES_SINCE {
            (find_feature(id.kind, body)?, MODEL_FEATURES_SINCE)
        } else {
            return None;
        };
        let message = format!(
            "{feature} needs version {since} of the cluster, which has version {}: \
             upgrade every node first, and release the version if it is held",
            next.version()
        );
        Some(Fault::new(Code::UnknownKey, format!("changes[{position}].body"), message))
    };
    touched.iter().enumerate().filter_map(fault).collect()
}

/// Returns the first cluster version that reads a model's manifest, or 0 for the formats 1 and 2.
fn version_of_format(model: &[u8]) -> u16 {
    let model = serde_json::from_slice::<Json>(model).unwrap_or_default();
    let manifest = &model["manifest"];
    if manifest["format"] == 5 {
        return FATES_SINCE;
    }
    if manifest["format"] == 4 {
        return APPLICATIONS_SINCE;
    }
    let has_format_3 = manifest["format"] == 3
        || manifest["task"] == "regression"
        || manifest["definitions"].is_object();
    if has_format_3 { FORMAT_3_SINCE } else { 0 }
}

/// Returns the first part of a value that an older program cannot serve.
fn find_feature(kind: ObjectKind, text: &[u8]) -> Option<String> {
    let parse = || serde_json::from_slice::<Json>(text).ok();
    if kind == ObjectKind::Model {
        find_in_model(&parse()?)
    } else if kind == ObjectKind::Flow {
        find_in_flow(&parse()?)
    } else if kind == ObjectKind::Flag {
        parse()?["variants"].as_object()?.values().find_map(find_in_choice)
    } else {
        None
    }
}

fn find_in_model(model: &Json) -> Option<String> {
    let manifest = &model["manifest"];
    let network = manifest["network"].as_str()?;
    if !OLDER_NETWORKS.contains(&network) {
        return Some(format!("the network `{network}`"));
    }
    if manifest["task"] == "embedding" {
        return Some("the task `embedding`".to_owned());
    }
    if manifest["format"] != 1 || !manifest["verified"].is_null() {
        return Some("the format of this model.json".to_owned());
    }
    let mut paths = model["files"].as_array()?.iter().filter_map(|file| file["path"].as_str());
    let is_document = |path: &str| DOCUMENTS.iter().any(|ending| path.ends_with(*ending));
    let path = paths.find(|path| !OLDER_FILES.contains(path) && !is_document(path))?;
    Some(format!("the model's file `{path}`"))
}

fn find_in_flow(flow: &Json) -> Option<String> {
    if flow.get("principal_reasons").is_some() {
        return Some("the key `principal_reasons`".to_owned());
    }
    if flow["classify"].get("levels").is_some() {
        return Some("the key `classify.levels`".to_owned());
    }
    let risks = flow["models"].as_object().into_iter().flat_map(serde_json::Map::values);
    risks.chain([&flow["classify"]]).find_map(|stage| find_in_choice(&stage["model"]))
}

fn find_in_choice(choice: &Json) -> Option<String> {
    let ensemble = &choice["ensemble"];
    let (method, members) = (ensemble["method"].as_str()?, ensemble["members"].as_array()?);
    if !OLDER_METHODS.contains(&method) {
        return Some(format!("the ensemble method `{method}`"));
    }
    find_other_key(ensemble, ["method", "members"])
        .or_else(|| members.iter().find_map(|member| find_other_key(member, ["model", "weight"])))
}

fn find_other_key(value: &Json, known: [&str; 2]) -> Option<String> {
    let key = value.as_object()?.keys().find(|key| !known.contains(&key.as_str()))?;
    Some(format!("the key `{key}` of an ensemble"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::TimestampMs;

    use super::*;
    use crate::command::{Author, Change, ChangeSet, Command, Propose};
    use crate::validate::DefinitionValidator;

    #[test]
    fn a_regression_and_later_formats_wait_for_their_cluster_version() {
        let model = ObjectKind::Model.object_type().properties().example.1;
        for (old, new, since) in [
            (r#""format":1"#, r#""format":3"#, 11),
            ("classification", "regression", 11),
            (r#""format":1"#, r#""format":4"#, 12),
            (r#""format":1"#, r#""format":5"#, 13),
        ] {
            let change = Change::put(ObjectKind::Model, "x", model.replace(old, new));
            let change_set = ChangeSet::new("r", "w", vec![change]);
            let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
            let command = Command::Propose(propose);
            let [before, after] = [since - 1, since].map(|version| {
                let catalogue = Catalogue::default().at_version(version);
                crate::apply(&catalogue, &command, 1, &DefinitionValidator).err()
            });
            assert!(
                format!("{before:?}").contains(&format!("needs version {since}")),
                "{before:?}"
            );
            assert!(after.is_none(), "{after:?}");
        }
    }

    #[test]
    fn what_older_programs_cannot_serve_waits_for_cluster_version_6() {
        let check = |kind: ObjectKind, value: &Json, is_new: bool| {
            for version in [5, 6] {
                let change_set =
                    ChangeSet::new("r", "w", vec![Change::put(kind, "x", value.to_string())]);
                let propose =
                    Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
                let (catalogue, command) =
                    (Catalogue::default().at_version(version), Command::Propose(propose));
                let error = crate::apply(&catalogue, &command, 1, &DefinitionValidator).err();
                assert_eq!(error.is_some(), is_new && version == 5, "{version} {value}: {error:?}");
            }
        };
        let model = ObjectKind::Model.object_type().properties().example.1;
        for (old, new) in [
            ("ngram_mlp", "ngram_mlp"),
            ("ngram_mlp", "trees"),
            ("classification", "embedding"),
            ("model.json", "calibration.json"),
            (r#""format":1"#, r#""format":2"#),
            (r#""seed":1"#, r#""seed":1,"verified":false"#),
        ] {
            check(
                ObjectKind::Model,
                &serde_json::from_str(&model.replace(old, new)).unwrap(),
                old != new,
            );
        }
        for (method, key, is_new) in
            [("voting", "model", false), ("pool", "model", true), ("voting", "rules", true)]
        {
            let choice = json!({"ensemble": {"method": method, "members": [{key: "a"}]}});
            let flag =
                json!({"state": "ENABLED", "variants": {"a": choice}, "defaultVariant": "a"});
            check(ObjectKind::Flag, &flag, is_new);
        }
        for (key, value, is_new) in [
            ("classify", json!({"scheme": "s"}), false),
            ("classify", json!({"scheme": "s", "levels": []}), true),
            (
                "models",
                json!({"m": {"model": {"ensemble": {"method": "pool", "members": []}}}}),
                true,
            ),
            ("principal_reasons", json!({}), true),
        ] {
            check(ObjectKind::Flow, &json!({"flow": "x", "fields": {}, key: value}), is_new);
        }
    }
}
