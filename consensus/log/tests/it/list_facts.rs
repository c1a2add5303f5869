//! The entries of publishers and reviewers under rollbacks, old files and daily imports.

use serde_json::{Value as Json, json};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::catalogue::{ListValues, decode_snapshot, encode_snapshot};
use verdict_consensus::experiments::{Intent, PlanTime};
use verdict_consensus::lists::EditionTime::{self, Downloaded, Stated};
use verdict_consensus::lists::{HASHING_AUTHOR, note_withdrawn};
use verdict_consensus::{
    Author, Catalogue, Change, ChangeSet, Command, DefinitionValidator, Limits, Propose,
    RollbackOptions, Version, apply, plan_rollback, plan_rollback_with_notes,
};

use crate::support::{DAY_MS, HOUR_MS, after, body, command, id, put, run, setting};

fn list(value: &Json) -> Change {
    put(ObjectKind::List, "l", value)
}

fn edition(day: u32, names: &[&str]) -> Json {
    let entry = |name: &&str| json!({ "value": name, "qualifiers": { "id": name } });
    let entries: Vec<_> = names.iter().map(entry).collect();
    json!({ "entries": entries, "published": format!("2026-03-{day:02}") })
}

fn stored(catalogue: &Catalogue) -> Json {
    body(catalogue, ObjectKind::List, "l").unwrap()
}

fn merged(catalogue: &Catalogue) -> Json {
    json!(catalogue.merged_list("l").unwrap())
}

fn commit(catalogue: &Catalogue, set: ChangeSet) -> Catalogue {
    apply(catalogue, &command(set, 1_000), 0, &DefinitionValidator).unwrap().catalogue
}

/// Rolls back past a new setting. Returns the list as people read it, and the kinds of the notes.
fn roll_back(catalogue: &Catalogue, revision: u64, is_named: bool) -> (Json, Vec<&'static str>) {
    let catalogue = after(catalogue, "setting", vec![setting("s", 7)]);
    let named = [id(ObjectKind::List, "l"), id(ObjectKind::Setting, "s")];
    let objects = if is_named { named.as_slice() } else { &[] };

    let (set, notes) = plan_rollback_with_notes(
        &catalogue,
        "back".into(),
        "w".into(),
        revision,
        objects,
        RollbackOptions::default(),
    )
    .unwrap();
    (merged(&commit(&catalogue, set)), notes.iter().map(|note| note.kind).collect())
}

#[test]
fn an_edition_goes_back_only_on_request() {
    let old = edition(1, &["a"]);
    let first = after(&Catalogue::default(), "first", vec![list(&old)]);

    for day in [1, 2] {
        let new = edition(day, &["a", "b"]);
        let second = after(&first, "edition-2", vec![list(&new)]);
        assert_eq!(roll_back(&second, 0, false), (new.clone(), vec!["entries_kept"]));
        assert_eq!(roll_back(&second, 1, false), (new.clone(), vec!["entries_kept"]));
        assert_eq!(roll_back(&second, 1, true), (old.clone(), vec!["older_edition"]));

        let file = Intent::Changes(ChangeSet::new("file", "w", vec![list(&old).expecting(2)]));
        let planned = file.plan(&second, PlanTime::Now(TimestampMs(1))).unwrap();
        let third = commit(&second, planned.clone());
        assert_eq!(stored(&third), new);
        assert_eq!(file.plan(&third, PlanTime::Now(TimestampMs(2))).unwrap(), planned);

        assert!(run(&second, "edition-3", vec![list(&old)]).is_err());
        let asked = ChangeSet::new("asked", "older edition: a cut file", vec![list(&old)]);
        assert_eq!(stored(&commit(&second, asked)), old);
    }
}

#[test]
fn a_withdrawn_edition_returns_only_on_request() {
    for is_declared in [true, false] {
        let file = |day: u32, name: &str| {
            let mut value = edition(day, &[name]);
            if is_declared {
                value["managed_by"] = json!("publisher");
            }
            vec![list(&value)]
        };
        let patch = || vec![Change::patch("l", r#"{"add":[{"value":"x"}]}"#)];
        let good = after(&Catalogue::default(), "edition-1", file(1, "good"));
        let broken = after(&after(&good, "edition-2", file(2, "cut")), "patch", patch());

        let older = ChangeSet::new("edition-3", "older edition: cut", file(1, "good"));
        let rollback = plan_rollback(&broken, "back", "cut", 1, &[id(ObjectKind::List, "l")]);
        for withdrawal in [older, rollback.unwrap()] {
            let back = commit(&broken, withdrawal);
            let notes = note_withdrawn(&back, &ChangeSet::new("edition-4", "w", file(2, "cut")));
            assert!(notes[0].message.contains("ann withdrew in revision 4"), "{notes:?}");

            let download = format!("edition-4{}", Downloaded(TimestampMs(1)).to_suffix());
            assert_eq!(run(&back, "edition-4", file(2, "cut")).is_err(), is_declared);
            assert_eq!(run(&back, &download, file(3, "cut")).is_err(), is_declared);
            assert!(run(&back, "edition-4", file(2, "corrected")).is_ok());
            assert!(run(&back, "edition-4", file(3, "cut")).is_ok());

            let asked = ChangeSet::new("edition-4", "older edition: it is right", file(2, "cut"));
            let patched = after(&commit(&back, asked), "again", patch());
            assert!(run(&patched, "edition-5", file(2, "cut")).is_ok());
        }
    }
}

#[test]
fn a_withdrawn_edition_is_known_in_another_reading() {
    let file = |day: u32, name: &str, qualifiers: Json| {
        let mut value = edition(day, &[name]);
        value["managed_by"] = json!("publisher");
        value["entries"][0]["qualifiers"] = qualifiers;
        vec![list(&value)]
    };
    let good = after(&Catalogue::default(), "edition-1", file(1, "good", json!({ "id": "1" })));

    for (request_id, is_of_old_reader) in [("old", true), ("edition-2", false)] {
        let cut = file(2, "Fox", json!({ "aliases": "Ora" }));
        let broken = commit(&good, ChangeSet::new(request_id, "verdict import sanctions", cut));
        let rollback = plan_rollback(&broken, "back", "cut", 1, &[id(ObjectKind::List, "l")]);
        let back = commit(&broken, rollback.unwrap());
        let is_refused = |name: &str, qualifiers: Json| {
            run(&back, "edition-4", file(2, name, qualifiers)).is_err()
        };

        let fuller = json!({ "weak_aliases": "Fox", "identifier": "VLKBXXMM" });
        assert_eq!(is_refused("Ora", fuller), is_of_old_reader);
        assert!(is_refused("Fox", json!({ "aliases": "Ora", "dismissal_link": "7" })));
        assert!(!is_refused("Fox", json!({ "aliases": "Ora;Vest" })));
    }
}

#[test]
fn times_and_entries_order_the_editions_that_dates_do_not() {
    let import = |catalogue: &Catalogue, time: EditionTime, value: Json| {
        let request_id = format!("edition-{}{}", catalogue.revision(), time.to_suffix());
        let set = ChangeSet::new(request_id, "w", vec![list(&value)]);
        let applied = apply(catalogue, &command(set, DAY_MS), 0, &DefinitionValidator);
        applied.ok().map(|done| done.catalogue)
    };
    let hour = |hours: i64| TimestampMs(hours * HOUR_MS);
    let first = after(&Catalogue::default(), "first", vec![list(&edition(1, &["a"]))]);

    let dated = import(&first, Stated(hour(12)), edition(1, &["b"])).unwrap();
    assert!(import(&dated, Stated(hour(9)), edition(2, &["c"])).is_none());
    assert!(import(&dated, Stated(hour(12)), edition(1, &["a"])).is_none());
    assert!(import(&dated, Stated(hour(18)), edition(1, &["a"])).is_some());

    let undated = import(&first, Downloaded(hour(12)), edition(2, &["b"])).unwrap();
    assert!(import(&undated, Downloaded(hour(9)), edition(2, &["c"])).is_none());
    assert!(import(&undated, Downloaded(hour(18)), edition(3, &["a"])).is_none());
    assert!(import(&undated, Downloaded(hour(18)), edition(2, &["c"])).is_some());

    let repeated = import(&undated, Downloaded(hour(18)), edition(3, &["b"])).unwrap();
    let patched = after(&repeated, "patch", vec![Change::patch("l", r#"{"add":[{"value":"x"}]}"#)]);
    assert!(import(&patched, Downloaded(hour(20)), edition(4, &["b"])).is_some());
}

#[test]
fn only_patches_change_the_entries_of_reviewers() {
    let seed = json!({ "entries": [{ "value": "freed" }], "managed_by": "reviewers" });
    let first = after(&Catalogue::default(), "first", vec![list(&seed)]);
    let add = json!([{ "value": "thief", "qualifiers": { "author": "bob", "case": "7" } }]);
    let patch = |value: Json| vec![Change::patch("l", value.to_string())];
    let second = after(&first, "patch", patch(json!({ "remove": ["freed"], "add": add })));
    let second = after(&second, "again", patch(json!({ "add": add })));

    let qualifiers = json!({ "author": "ann", "case": "7" });
    let signed = json!([{ "value": "thief", "comment": "test", "qualifiers": qualifiers }]);
    assert_eq!(merged(&second)["entries"], signed);
    for (revision, is_named) in [(0, false), (0, true), (1, false), (1, true)] {
        assert_eq!(roll_back(&second, revision, is_named), (merged(&second), vec!["entries_kept"]));
    }

    let undeclared = list(&json!({ "entries": signed }));
    let emptied = list(&json!({ "entries": [], "managed_by": "reviewers" }));
    assert!(run(&second, "hashing-1", vec![emptied.clone()]).is_err());
    let change_set =
        ChangeSet::new("hashing-1", "test", vec![emptied.clone()]).normalised().unwrap();
    let author = Author::named(HASHING_AUTHOR);
    let by_duty = Command::Propose(Propose { change_set, author, at: TimestampMs(1_000) });
    assert!(apply(&second, &by_duty, second.revision() + 1, &DefinitionValidator).is_ok());
    for change in [emptied, undeclared, Change::delete(ObjectKind::List, "l")] {
        assert!(run(&second, "refused", vec![change]).is_err());
    }
    let released = json!({ "entries": [], "managed_by": "folder" });
    assert_eq!(stored(&after(&second, "release", vec![list(&released)])), released);
}

#[test]
fn people_need_no_maintainer_to_outlast_rollbacks_files_and_deletions() {
    let file = |values: &[&str]| {
        let entries: Vec<_> = values.iter().map(|value| json!({ "value": value })).collect();
        vec![list(&json!({ "entries": entries }))]
    };
    let first = after(&Catalogue::default(), "first", file(&["freed"]));
    let patch = json!({ "remove": ["freed"], "add": [{ "value": "thief" }] });
    let second = after(&first, "patch", vec![Change::patch("l", patch.to_string())]);
    let expected = merged(&second);
    assert_eq!(expected["entries"].as_array().unwrap().len(), 1);

    for revision in [0, 1] {
        assert_eq!(roll_back(&second, revision, false), (expected.clone(), vec!["entries_kept"]));
    }
    // The name of the list means people's entries only if its value has not changed.
    assert_eq!(roll_back(&second, 1, true).0, stored(&first));
    let edited = after(&second, "edit", file(&["freed", "typo"]));
    assert_eq!(roll_back(&edited, 1, true), (expected.clone(), vec!["entries_kept"]));

    assert_eq!(merged(&after(&second, "apply", file(&["freed"]))), expected);
    let deleted = after(&second, "prune", vec![Change::delete(ObjectKind::List, "l")]);
    assert_eq!(roll_back(&deleted, 2, false).0, expected);

    // A program that puts back what it has read copies no row into the value.
    let sent = ChangeSet::new("copy", "w", vec![list(&expected).expecting(2)]);
    let planned = Intent::Changes(sent).plan(&second, PlanTime::Now(TimestampMs(1))).unwrap();
    assert_eq!(stored(&commit(&second, planned)), stored(&first));

    // A file that newly has the value names it.
    let named = after(&after(&second, "without", file(&[])), "with", file(&["freed"]));
    assert_eq!(merged(&named)["entries"][0]["value"], "freed");
}

#[test]
fn readers_of_the_history_get_the_newest_imports_whole() {
    let long_name = "x".repeat(20_000);
    let of_day = |day: u32| edition(day, &[&long_name, &day.to_string()]);
    let mut catalogue = Catalogue::new(Limits { history_bytes_max: 100_000, ..Limits::default() });
    for day in 1..=5 {
        catalogue = after(&catalogue, &format!("edition-{day}"), vec![list(&of_day(day))]);
    }

    let read = |version: Option<Version>| serde_json::from_slice::<Json>(&version?.body?).ok();
    let mut values = ListValues::new(&catalogue);
    for (entry, day) in catalogue.history_entries().zip([5, 4, 3]) {
        assert_eq!(read(entry.after.clone()), None);

        let whole = values.complete(entry);
        let fits = day > 3;
        assert_eq!(read(whole.before), fits.then(|| of_day(day - 1)));
        assert_eq!(read(whole.after), fits.then(|| of_day(day)));
    }
}

#[test]
fn imports_displace_only_older_imports_from_the_history() {
    let empty = Catalogue::new(Limits { history_bytes_max: 100_000, ..Limits::default() });
    let mut catalogue = after(&empty, "one", vec![setting("rule", 1)]);
    catalogue = after(&catalogue, "two", vec![setting("rule", 2)]);
    let shifted = |day: u32, first: u32| {
        let names: Vec<_> = (first..first + 100).map(|number| format!("{number:x<300}")).collect();
        edition(day, &names.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let object = id(ObjectKind::List, "l");

    for day in 3..12 {
        catalogue = after(&catalogue, &format!("edition-{day}"), vec![list(&shifted(day, day))]);
    }
    for day in 3..12_u32 {
        let found = catalogue.object_at(&object, day.into()).unwrap().unwrap();
        assert_eq!(found.json().unwrap(), shifted(day, day));
    }

    for day in 12..16 {
        let unrelated = shifted(day, day * 1_000);
        catalogue = after(&catalogue, &format!("edition-{day}"), vec![list(&unrelated)]);
    }
    assert!(catalogue.object_at(&object, 3).is_err() && catalogue.object_at(&object, 14).is_ok());
    assert_eq!(catalogue.restorable_from(), 0);
    assert_eq!(roll_back(&catalogue, 3, false).0, stored(&catalogue));
    assert!(decode_snapshot(&encode_snapshot(&catalogue).unwrap()).unwrap() == catalogue);
}
