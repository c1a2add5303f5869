//! Patches of lists: their results, their faults, and the way back through the history.

use serde_json::{Value as Json, json};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::catalogue::{decode_snapshot, encode_snapshot};
use verdict_consensus::{
    Catalogue, Change, ChangeRejected, ContentHash, Limits, ListSize, Op, plan_rollback,
};

use crate::support::{after, body, id, put, run};

fn patch(body: &Json) -> Vec<Change> {
    vec![Change::patch("l", body.to_string())]
}

fn whole(entries: &Json) -> Vec<Change> {
    vec![put(ObjectKind::List, "l", &json!({ "entries": entries, "owner": "fraud" }))]
}

/// Returns an entry of which a hundred fill more than one step of a list's hash.
fn long(number: u32) -> Json {
    json!({ "value": format!("é\"{number}"), "comment": "c".repeat(3_000) })
}

#[test]
fn a_patch_removes_updates_and_appends() {
    let check = |before: Json, change: Json, expected: Json| {
        let first = after(&Catalogue::default(), "put", whole(&before));
        let done = run(&first, "patch", patch(&change)).unwrap();
        assert_eq!(done.applied.applied[0].op, Op::Put);
        let found = body(&done.catalogue, ObjectKind::List, "l").unwrap();
        assert_eq!(found, json!({ "entries": expected, "owner": "fraud" }));
        assert!(run(&done.catalogue, "patch", patch(&change)).unwrap().applied.repeated);
    };
    let [a, b] = ["a", "b"].map(|value| json!({ "value": value }));
    let timed = json!({ "value": "a", "expires": "2030-01-01T00:00:00Z" });
    let party = |id: &str| json!({ "value": "a", "qualifiers": { "id": id } });
    check(json!([]), json!({ "add": [a, b, a] }), json!([a, b]));
    check(json!([a, b, a]), json!({ "remove": ["a"] }), json!([b]));
    check(json!([a, b]), json!({ "remove": ["b", "a"] }), json!([]));
    check(json!([a, b]), json!({ "remove": ["a"], "add": [a] }), json!([b, a]));
    check(json!([a, b]), json!({ "add": [timed] }), json!([timed, b]));
    check(json!([timed, b]), json!({ "add": [a] }), json!([a, b]));
    check(json!([party("1")]), json!({ "add": [a, party("2")] }), json!([party("1"), party("2")]));
}

#[test]
fn a_faulty_patch_is_rejected_with_its_place() {
    let first = after(&Catalogue::default(), "put", whole(&json!([{ "value": "a" }])));
    let check = |changes, code, path: &str| {
        let Err(ChangeRejected::Invalid(faults)) = run(&first, "r", changes) else {
            panic!("{path}")
        };
        assert_eq!((faults[0].code, &faults[0].path), (code, &format!("changes[0].body{path}")));
    };
    check(patch(&json!({})), Code::MissingKey, ".add");
    check(patch(&json!({ "entries": [] })), Code::UnknownKey, ".entries");
    check(patch(&json!({ "remove": ["a", "A"] })), Code::UnknownReference, ".remove[1]");
    check(patch(&json!({ "add": [{ "value": " " }] })), Code::InvalidValue, ".add[0].value");
    check(vec![Change::patch("other", "{}")], Code::UnknownReference, "");
    let stale = Change::patch("l", r#"{"remove":["a"]}"#).expecting(0);
    assert!(matches!(run(&first, "r", vec![stale]), Err(ChangeRejected::Conflict(_))));
}

#[test]
fn every_version_of_a_long_list_comes_back_from_a_small_history() {
    let mut entries: Vec<Json> = (0..120).map(long).collect();
    let empty = Catalogue::new(Limits { history_bytes_max: 1 << 20, ..Limits::default() });
    // This order of fields is not the one that a patch writes.
    let odd = json!({ "owner": "fraud", "entries": entries });
    let mut catalogue = after(&empty, "first", vec![put(ObjectKind::List, "l", &odd)]);
    let mut texts = vec![odd.to_string().into_bytes()];
    let list = id(ObjectKind::List, "l");
    for turn in 0..24_u32 {
        let places = [0, entries.len() - 1, turn as usize * 41 % entries.len()];
        let removed = entries.remove(places[turn as usize % 3]);
        let updated = turn as usize * 59 % entries.len();
        entries[updated]["comment"] = json!("short");
        entries.push(long(1_000 + turn));
        let add = [&entries[entries.len() - 1], &entries[updated]];
        let change = patch(&json!({ "remove": [removed["value"]], "add": add }));
        let expected = whole(&json!(entries));
        let text = expected[0].body.clone().unwrap();
        catalogue = after(&catalogue, &turn.to_string(), if turn == 9 { expected } else { change });
        let object = catalogue.get(&list).unwrap();
        assert!(*object.body == *text && object.hash == ContentHash::of(&text), "{turn}");
        let parsed = object.list().unwrap();
        let short = parsed.entries.select("short", |it| it.comment.as_deref() == Some("short"));
        let wanted = (0..entries.len()).filter(|at| entries[*at]["comment"] == "short");
        assert!(short.map(|(position, _)| position).eq(wanted), "{turn}");
        texts.push(text);
    }
    let size = ListSize { entries: 120, bytes: texts[24].len() as u64 };
    assert_eq!(catalogue.list_sizes().collect::<Vec<_>>(), [("l", size)]);
    let restored = decode_snapshot(&encode_snapshot(&catalogue).unwrap()).unwrap();
    assert!(restored == catalogue);
    for (revision, text) in (1..).zip(&texts) {
        assert!(
            *restored.object_at(&list, revision).unwrap().unwrap().body == **text,
            "{revision}"
        );
    }
    let back = plan_rollback(&restored, "back", "test", 4, &[]).unwrap();
    assert!(back.changes[0].body.as_ref() == Some(&texts[3]));
}
