//! Tests of the table of kinds: each row is consistent, and a new kind needs no more than a row.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use super::*;
use crate::catalogue::{editor_schemas, read_files, read_yaml, write_files};
use crate::settings::Role;
use crate::{Code, ObjectName};

fn id(kind: ObjectKind, name: &str) -> ObjectId {
    ObjectId { kind, name: ObjectName::new(kind, name).unwrap() }
}

#[test]
fn a_new_kind_is_one_file_and_one_row() {
    let kind: ObjectKind = "dummy".parse().unwrap();
    assert_eq!((kind, kind.to_string()), (ObjectKind::Dummy, "dummy".to_owned()));
    assert_eq!(serde_json::to_value(kind).unwrap(), json!("dummy"));
    let described = schemars::schema_for!(ObjectKind).to_value().to_string();
    assert!(described.contains(r#""const":"dummy""#), "{described}");

    // Values are parsed and checked, in files as in the log.
    let pay = id(kind, "pay");
    let value = json!({ "flow": "payment", "limit": 5 });
    assert!(matches!(pay.parse(&value), Ok(ObjectValue::Dummy(found)) if found.limit == 5));
    let check = |value: Json, code: Code, path: &str| {
        let faults = pay.parse(&value).unwrap_err();
        assert_eq!(faults, pay.object_type().validate_text("pay", value.to_string().as_bytes()));
        assert_eq!((faults[0].code, faults[0].path.as_str()), (code, path));
    };
    check(json!({ "flow": "payment", "limit": 0 }), Code::InvalidValue, "limit");
    check(json!({ "flow": "payment", "limit": 1, "x": 1 }), Code::UnknownKey, "x");

    // References, permissions and the order of change sets.
    let text = value.to_string();
    let references = pay.object_type().references_in_text(text.as_bytes(), &|_, _| BTreeSet::new());
    assert!(references.len() == 1 && references[0].refers_to(&id(ObjectKind::Flow, "payment")));
    let properties = pay.object_type().properties();
    assert_eq!((properties.role, properties.flow), (Role::Releaser, FlowScope::Key));

    // Files and the schema for editors.
    let objects = BTreeMap::from([(pay.clone(), value.clone())]);
    let files = write_files(&objects).unwrap();
    assert_eq!(files.keys().collect::<Vec<_>>(), ["dummies/pay.yaml"]);
    let read = read_files(&files).unwrap();
    assert_eq!(read.objects[&pay].body, value);
    assert!(editor_schemas()["dummy.schema.json"]["properties"]["limit"].is_object());
}

#[test]
fn examples_fit_their_rows() {
    for &object_type in ObjectType::ALL {
        let (kind, properties) = (object_type.kind(), object_type.properties());
        let (name, text) = properties.example;
        let is_shared = object_type == ObjectType::SnoozeList;
        assert!(is_shared || ObjectType::of(kind, name) == object_type, "{object_type:?}");
        let json: Json = serde_json::from_str(text).unwrap();
        assert_eq!(object_type.parse(name, &json).err(), None, "{object_type:?}");
        assert_eq!(object_type.validate_text(name, text.as_bytes()), [], "{object_type:?}");
    }
}

#[test]
fn first_texts_are_valid_for_their_kinds() {
    for kind in ObjectKind::ALL {
        let properties = kind.object_type().properties();
        let Some(text) = properties.first_text else {
            assert_eq!(properties.tab, None, "the tab of {kind} needs a first text");
            continue;
        };
        let text = text.replace("$NAME", "first").replace("$FLOW", "payment");
        let json: Json = if properties.is_yaml() {
            read_yaml("first.yaml", &text).unwrap().json
        } else {
            serde_json::from_str(&text).unwrap()
        };
        assert_eq!(id(kind, "first").parse(&json).err(), None, "{kind}");
    }
}

#[test]
fn each_kind_has_a_title_and_a_tab_of_its_own() {
    let mut titles = BTreeSet::from([""]);
    let mut tabs = BTreeSet::new();
    for kind in ObjectKind::ALL {
        let properties = kind.object_type().properties();
        assert!(titles.insert(properties.title), "{kind}");
        assert!(properties.tab.is_none_or(|tab| tabs.insert(tab)), "{kind}");
    }
}

#[test]
fn every_row_takes_the_ownership_where_the_table_says() {
    let keys = json!({ "owner": "fraud", "purpose": "tests", "review_by": "2026-12-31" });
    let expected: Ownership = serde_json::from_value(keys.clone()).unwrap();
    for &object_type in ObjectType::ALL {
        let (name, example) = object_type.properties().example;
        let mut value: Json = serde_json::from_str(example).unwrap();
        match object_type.properties().ownership {
            OwnershipPlace::Nowhere => continue,
            OwnershipPlace::Keys => Ownership::keep(&keys, &mut value),
            OwnershipPlace::FreeKeys => value = keys.clone(),
            OwnershipPlace::Metadata => value["metadata"] = keys.clone(),
            OwnershipPlace::FileMetadata => value["document"]["metadata"] = keys.clone(),
        }
        let text = value.to_string().into_bytes();
        assert_eq!(object_type.validate_text(name, &text), [], "{object_type:?}");
        assert_eq!(Ownership::of_text(object_type, &text), expected, "{object_type:?}");
    }
}

#[test]
fn objects_are_created_after_the_objects_they_refer_to() {
    for object_type in ObjectType::ALL {
        let properties = object_type.properties();
        // Flags, experiments and flows refer to each other in a circle. The order of an experiment
        // therefore depends on its value.
        for target in properties.refers_to.iter().filter(|kind| **kind != ObjectKind::Experiment) {
            let before = target.object_type().properties().creation_order;
            assert!(before <= properties.creation_order, "{object_type:?} refers to {target}");
        }
    }
}

#[test]
fn names_decide_between_the_rows_of_a_kind() {
    let check = |kind, names: &[(&str, ObjectType)]| {
        for (name, expected) in names {
            assert_eq!(ObjectType::of(kind, name), *expected, "{kind}/{name}");
        }
    };
    check(
        ObjectKind::Member,
        &[
            ("node-4", ObjectType::MemberLocation),
            ("node-04", ObjectType::Member),
            ("node-", ObjectType::Member),
            ("cluster", ObjectType::ClusterPolicy),
            ("authority", ObjectType::ClusterAuthority),
            ("rotation", ObjectType::PendingRotation),
            ("time", ObjectType::TimeReset),
            ("standing-4", ObjectType::MembershipAudit),
            ("join-0a", ObjectType::JoinToken),
            ("clusters", ObjectType::Member),
        ],
    );
    check(
        ObjectKind::Setting,
        &[
            ("snooze-1", ObjectType::Snooze),
            ("snooze", ObjectType::Setting),
            ("flag-file.pay", ObjectType::FlagFile),
            ("flag-file.", ObjectType::Setting),
            ("standing-4", ObjectType::Setting),
        ],
    );
    check(ObjectKind::List, &[("snooze.pay", ObjectType::SnoozeList), ("x", ObjectType::List)]);
}

#[test]
fn kinds_keep_their_positions() {
    // Envelopes in the log store the position of a kind.
    let positions: Vec<(u32, &str)> =
        ObjectKind::ALL.iter().map(|kind| (*kind as u32, kind.as_str())).collect();
    let expected = [
        (0, "flag"),
        (1, "segment"),
        (2, "list"),
        (3, "table"),
        (4, "rule_set"),
        (5, "flow"),
        (6, "model"),
        (7, "alias"),
        (8, "experiment"),
        (9, "rollout"),
        (10, "key"),
        (11, "member"),
        (12, "setting"),
        (13, "metric"),
        (14, "label"),
    ];
    assert_eq!(positions[..expected.len()], expected);
    for kind in ObjectKind::ALL {
        assert_eq!(serde_json::to_value(kind).unwrap(), json!(kind.as_str()));
    }
}
