//! Tests of `owner`, `purpose` and `review_by` in catalogue files: they survive every round trip,
//! and values without them stay as they are.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use verdict_config::catalogue::{
    CatalogueText, are_equivalent, plan_files, read_files, write_files,
};
use verdict_config::kinds::Ownership;
use verdict_config::{Code, ObjectId};

type Files = BTreeMap<String, Vec<u8>>;

fn files(texts: &[(&str, &str)]) -> Files {
    texts.iter().map(|(path, text)| ((*path).to_owned(), text.as_bytes().to_vec())).collect()
}

fn values(text: &CatalogueText) -> BTreeMap<ObjectId, Json> {
    text.objects.iter().map(|(id, object)| (id.clone(), object.body.clone())).collect()
}

const OWNED: &str = "owner: fraud-team\npurpose: Confirmed fraud\nreview_by: 2026-09-30\n";

fn folder() -> Files {
    let flow = format!("flow: payment\n{OWNED}fields: {{ amount: {{ type: int }} }}\n");
    let flag = r#"{"flags":{"new":{"state":"ENABLED","variants":{"on":true},"metadata":{"owner":"shop","review_by":"2026-01-31"}}}}"#;
    files(&[
        ("flows/payment.yaml", &flow),
        ("flags/shop.flagd.json", flag),
        ("lists/devices.csv", "value\nd1\n"),
        ("lists/devices.yaml", OWNED),
        ("tables/codes.csv", "mcc,risk\n7995,high\n"),
        ("tables/codes.yml", "owner: fraud-team\n"),
        ("lists/plain.csv", "value\nx\n"),
    ])
}

#[test]
fn every_format_holds_the_ownership() {
    let read = read_files(&folder()).unwrap();
    let found: BTreeMap<String, Ownership> = read
        .objects
        .values()
        .map(|object| {
            let text = object.body.to_string();
            (object.id.to_string(), Ownership::of_text(object.id.object_type(), text.as_bytes()))
        })
        .filter(|(_, ownership)| !ownership.is_empty())
        .collect();
    let owned = json!({
        "flag/new": { "owner": "shop", "review_by": "2026-01-31" },
        "list/devices":
            { "owner": "fraud-team", "purpose": "Confirmed fraud", "review_by": "2026-09-30" },
        "table/codes": { "owner": "fraud-team" },
        "flow/payment":
            { "owner": "fraud-team", "purpose": "Confirmed fraud", "review_by": "2026-09-30" },
    });
    assert_eq!(json!(found), owned);
    let plain = read.objects.values().find(|object| object.id.name.as_str() == "plain").unwrap();
    assert_eq!(plain.body, json!({ "entries": [{ "value": "x" }] }));

    let written = write_files(&values(&read)).unwrap();
    assert!(
        written.contains_key("lists/devices.yaml") && !written.contains_key("lists/plain.yaml")
    );
    assert_eq!(written["lists/devices.csv"], b"value\nd1\n");
    // The written flow also has the defaults of its keys.
    let again = values(&read_files(&written).unwrap());
    assert_eq!(again.len(), read.objects.len());
    for (id, object) in &read.objects {
        assert!(are_equivalent(id, &again[id], &object.body), "{id}: {}", again[id]);
    }
}

#[test]
fn a_folder_follows_changes_of_the_ownership() {
    let read = read_files(&folder()).unwrap();
    let unchanged = plan_files(&read, &values(&read)).unwrap();
    assert!(unchanged.writes.is_empty() && unchanged.deletes.is_empty(), "{unchanged:?}");
    let change = |name: &str, edit: &dyn Fn(&mut Json)| {
        let mut objects = values(&read);
        let (_, value) = objects.iter_mut().find(|(id, _)| id.name.as_str() == name).unwrap();
        edit(value);
        let plan = plan_files(&read, &objects).unwrap();
        let writes: Vec<String> = plan.writes.into_keys().collect();
        (writes, plan.deletes.into_iter().collect::<Vec<_>>())
    };
    let paths = |paths: &[&str]| paths.iter().map(|&path| path.to_owned()).collect::<Vec<_>>();
    // Only the file that holds the changed part is written, under the name that it has.
    let later = change("codes", &|value| value["review_by"] = json!("2027-01-31"));
    assert_eq!(later, (paths(&["tables/codes.yml"]), paths(&[])));
    let new = change("plain", &|value| value["owner"] = json!("shop"));
    assert_eq!(new, (paths(&["lists/plain.yaml"]), paths(&[])));
    let more = change("devices", &|value| value["entries"] = json!([{ "value": "d2" }]));
    assert_eq!(more, (paths(&["lists/devices.csv"]), paths(&[])));
    let nobody = change("devices", &|value| *value = json!({ "entries": [{ "value": "d1" }] }));
    assert_eq!(nobody, (paths(&[]), paths(&["lists/devices.yaml"])));

    let mut objects = values(&read);
    objects.retain(|id, _| id.name.as_str() != "devices");
    let plan = plan_files(&read, &objects).unwrap();
    assert_eq!(Vec::from_iter(plan.deletes), ["lists/devices.csv", "lists/devices.yaml"]);
}

#[test]
fn faults_of_the_ownership_are_located() {
    let check = |path: &str, text: &str, line: u32, code: Code| {
        let mut folder = folder();
        folder.insert(path.to_owned(), text.as_bytes().to_vec());
        let fault = &read_files(&folder).unwrap_err()[0];
        let found = (fault.file.as_deref(), fault.line, fault.code);
        assert_eq!(found, (Some(path), Some(line), code), "{fault}");
    };
    check("lists/devices.yaml", "owner: a\nreview_by: soon\n", 2, Code::InvalidValue);
    check("lists/devices.yaml", "owner: a\nreviewed: yes\n", 2, Code::UnknownKey);
    check("lists/gone.yaml", "owner: a\n", 1, Code::UnknownReference);
    let flow = "flow: payment\nreview_by: 2026-02-30\nfields: {}\n";
    check("flows/payment.yaml", flow, 2, Code::InvalidValue);
}
