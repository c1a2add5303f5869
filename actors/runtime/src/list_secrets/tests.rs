use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_consensus::{Author, Command, Limits, NoValidation, Propose, apply};

use super::*;

const UNIT_KEY: [u8; 16] = [7; 16];
const ANNA: &str = "anna@example.com";

fn put(kind: ObjectKind, name: &str, body: &Json) -> Change {
    Change::put(kind, name, body.to_string())
}

fn patch(body: &Json) -> Change {
    Change::patch("blocked", body.to_string())
}

fn list(values: &[&str]) -> Change {
    let entries: Vec<Json> = values.iter().map(|value| json!({ "value": value })).collect();
    put(ObjectKind::List, "blocked", &json!({ "entries": entries }))
}

fn readers(when: &str) -> Vec<Change> {
    readers_of(&json!({ "type": "string", "sensitive": true }), when)
}

fn readers_of(field: &Json, when: &str) -> Vec<Change> {
    let fields = json!({ "email": field });
    let flow = json!({ "flow": "pay", "unit": "email", "fields": fields, "rules": ["pay"] });
    let tests = json!([{ "given": { "email": "Sample@example.com" }, "expect": { "hit": true } }]);
    let rule = json!({ "id": "r", "when": when, "then": { "outcome": "block" }, "tests": tests });
    let rules = json!({ "rule_set": "pay", "flow": "pay", "rules": [rule] });
    vec![put(ObjectKind::Flow, "pay", &flow), put(ObjectKind::RuleSet, "pay", &rules)]
}

fn commit(catalogue: &Catalogue, author: &str, why: &str, changes: Vec<Change>) -> Catalogue {
    let index = catalogue.revision() + 1;
    let change_set = ChangeSet::new(index.to_string(), why, changes).normalised().unwrap();
    let propose = Propose { change_set, author: Author::named(author), at: TimestampMs(1) };
    apply(catalogue, &Command::Propose(propose), index, &NoValidation).unwrap().catalogue
}

fn shop(when: &str, values: &[&str]) -> Catalogue {
    let changes = [readers(when), vec![list(values)]].concat();
    commit(&Catalogue::new(Limits::default()), "ann", "start", changes)
}

fn hash(text: &str) -> String {
    let key = ListKey::new(Some(UNIT_KEY));
    key.hash(&key.id().unwrap(), text).unwrap()
}

/// Returns the reason and the body of a change as the log would get them.
fn store(catalogue: &Catalogue, why: &str, change: Change) -> Result<(String, Json), Faults> {
    let mut set = ChangeSet::new("r", why, vec![change]);
    hash_changes(Some(UNIT_KEY), catalogue, &mut set)?;
    Ok((set.why, serde_json::from_slice(set.changes[0].body.as_ref().unwrap()).unwrap()))
}

#[test]
fn the_branches_of_a_fallback_are_hashed_and_remarks_lose_card_numbers() {
    let catalogue = shop("listed('blocked', has(email) ? email : 'guest')", &[]);
    let remark = "card 4000 0566 5566 5556 stolen";
    let added = patch(&json!({ "add": [{ "value": "4000056655665556", "comment": remark }] }));

    let (why, body) = store(&catalogue, remark, added).unwrap();
    assert_eq!(why, "card [redacted] stolen");
    assert_eq!(body["add"][0]["comment"], why);
    assert_eq!(body["add"][0]["value"], hash("4000056655665556"));
}

#[test]
fn the_remarks_of_a_readable_entry_lose_card_numbers() {
    let catalogue = shop("listed('blocked', email)", &[]);
    let remark = "paid with 4000 0566 5566 5556";
    let added = patch(&json!({ "add": [{ "value": "example.org", "comment": remark }] }));

    let (why, body) = store(&catalogue, remark, added).unwrap();
    assert_eq!(why, "paid with [redacted]");
    assert_eq!(body["add"][0], json!({ "value": "example.org", "comment": why }));
}

#[test]
fn the_reason_for_removing_a_row_loses_its_value() {
    let added = patch(&json!({ "add": [{ "value": hash("tok_4711") }] }));
    let catalogue = commit(&shop("listed('blocked', email)", &[]), "ann", "stolen", vec![added]);

    let removal = patch(&json!({ "remove_rows": [1] }));
    assert_eq!(
        store(&catalogue, "found again: tok_4711.", removal).unwrap().0,
        "found again: ***."
    );
}

#[test]
fn comments_and_columns_lose_the_other_values_of_a_change() {
    let catalogue = shop("listed('blocked', email)", &[]);
    let entry = |value| json!({ "value": value, "comment": "tok_a and TOK_B", "qualifiers": { "mail": ANNA } });
    let entries = json!(["tok_a", "tok_b"].map(entry));

    let added = patch(&json!({ "add": entries }));
    for change in [added, put(ObjectKind::List, "blocked", &json!({ "entries": entries }))] {
        let stored = store(&catalogue, "w", change).unwrap().1.to_string();
        assert!(stored.contains("*** and ***"), "{stored}");
        assert!(!stored.to_lowercase().contains("tok_") && !stored.contains(ANNA), "{stored}");
    }
}

#[test]
fn a_comment_loses_a_value_of_the_lists_file() {
    let catalogue = shop("listed('blocked', email)", &[&hash("tok_4711")]);
    let added = patch(&json!({ "add": [{ "value": "tok_0815", "comment": "like tok_4711" }] }));
    assert_eq!(store(&catalogue, "w", added).unwrap().1["add"][0]["comment"], "like ***");
}

#[test]
fn a_put_keeps_domains_samples_and_names_readable() {
    let values = [" Anna@Example.com", "example.org", "sample@example.com"];
    let stored_values = |when| {
        let (_, body) = store(&shop(when, &[]), "w", list(&values)).unwrap();
        [0, 1, 2].map(|at| body["entries"][at]["value"].as_str().unwrap().to_owned())
    };

    assert_eq!(stored_values("listed('blocked', email)"), [&*hash(ANNA), values[1], values[2]]);
    assert_eq!(stored_values("listed('blocked', email) || keywords('blocked', email)"), values);
    assert_eq!(stored_values("listed('other', email)"), values);
}

#[test]
fn a_patch_takes_values_and_aliases_and_names_no_value() {
    let catalogue = shop("listed('blocked', email)", &[&hash(ANNA)]);
    let aliases = Aliases { unit_key: Some(UNIT_KEY) };

    let added = json!({ "add": [{ "value": ANNA, "comment": "ANNA@example.com called" }] });
    let expected = json!({ "add": [{ "value": hash(ANNA), "comment": "*** called" }] });
    let stored = store(&catalogue, "block anna@example.com", patch(&added)).unwrap();
    assert_eq!(stored, ("block ***".to_owned(), expected));

    for text in [ANNA.to_uppercase(), aliases.of(UNIT, ANNA).unwrap(), hash(ANNA)] {
        let sent = json!({ "remove": [text], "add": [{ "value": text }] });
        let expected = json!({ "remove": [hash(ANNA)], "add": [{ "value": hash(ANNA) }] });
        assert_eq!(store(&catalogue, "w", patch(&sent)).unwrap().1, expected);
    }

    let of_card = json!({ "add": [{ "value": aliases.of("card", "4711") }] });
    let faults = store(&catalogue, "w", patch(&of_card)).unwrap_err();
    assert_eq!(faults[0].path, "changes[0].body.add[0].value");
}

#[test]
fn a_new_reader_has_stored_values_rows_and_removals_hashed() {
    let catalogue = shop("true", &[ANNA, "bo@example.com"]);
    let by_hand = json!({ "remove": [ANNA], "add": [{ "value": "cy@example.com" }] });
    let catalogue = commit(&catalogue, "ann", "cy@example.com called", vec![patch(&by_hand)]);
    let mut scan = ClearValueScan::default();
    assert!(scan.find_changes(UNIT_KEY, &catalogue).is_empty());

    let mut catalogue = commit(&catalogue, "ann", "w", readers("listed('blocked', email)"));
    for _ in ["the value", "the rows"] {
        catalogue = commit(&catalogue, "duty:lists", "w", scan.find_changes(UNIT_KEY, &catalogue));
    }
    assert!(scan.find_changes(UNIT_KEY, &catalogue).is_empty());

    let list = catalogue.find(ObjectKind::List, "blocked").unwrap().list().unwrap();
    let merged = catalogue.rows_of("blocked").merged(&list, TimestampMs(1));
    let row = json!({
        "value": hash("cy@example.com"), "comment": "*** called", "qualifiers": { "author": "ann" },
    });
    assert_eq!(json!(merged.entries), json!([{ "value": hash("bo@example.com") }, row]));
}

#[test]
fn only_the_hashes_of_another_cluster_are_reported() {
    let catalogue = shop("true", &[]);
    let changes = [list(&[&hash(ANNA)])];
    let count = |key| find_foreign_hashes(ListKey::new(Some(key)), &catalogue, &changes).len();
    assert_eq!([count(UNIT_KEY), count([8; 16])], [0, 1]);
}

/// Returns the value that a list gets for an added one.
fn add(catalogue: &Catalogue, value: &str) -> Result<String, Faults> {
    let (_, body) = store(catalogue, "w", patch(&json!({ "add": [{ "value": value }] })))?;
    Ok(body["add"][0]["value"].as_str().unwrap().to_owned())
}

#[test]
fn a_sensitive_field_in_lower_case_gets_hashes() {
    for text in ["email.lower()", "lower(email)", "lower ( email )"] {
        let catalogue = shop(&format!("listed('blocked', {text})"), &[]);
        assert_eq!(add(&catalogue, "Anna").unwrap(), hash("anna"), "{text}");
    }
    for text in ["email_domain(email)", "lower(email_domain(email))", "network(email)"] {
        let catalogue = shop(&format!("listed('blocked', {text})"), &[]);
        assert_eq!(add(&catalogue, "Anna").unwrap(), "Anna", "{text}");
    }
}

#[test]
fn addresses_and_card_numbers_get_hashes_without_a_mark() {
    let when = "listed('blocked', email)";
    let stored = shop("true", &[ANNA]);
    let unmarked = commit(&stored, "ann", "w", readers_of(&json!({ "type": "string" }), when));
    assert_eq!(add(&unmarked, ANNA).unwrap(), hash(ANNA));
    assert_eq!(add(&unmarked, "4111 1111 1111 1111").unwrap(), hash("4111111111111111"));
    for value in ["tok_17", "4111111111111112", "*@example.com"] {
        assert_eq!(add(&unmarked, value).unwrap(), value);
    }
    assert_eq!(ClearValueScan::default().find_changes(UNIT_KEY, &unmarked).len(), 1);

    let field = json!({ "type": "string", "sensitive": false });
    let public = commit(&stored, "ann", "w", readers_of(&field, when));
    assert_eq!(add(&public, ANNA).unwrap(), ANNA);
}

#[test]
fn a_patch_refuses_what_is_no_plain_address_or_domain() {
    let when = "listed('blocked', email)";
    let catalogue = shop(when, &[]);
    let url = "https://spam.example/";
    for value in ["Joe <joe@x.example>", "mailto:kim@x.example", "a@x.example,b@x.example", url] {
        assert_eq!(add(&catalogue, value).unwrap_err()[0].path, "changes[0].body.add[0].value");
    }
    for value in ["o'neill+shop@x.example", "*@*.x.example", "spam.example"] {
        assert!(add(&catalogue, value).is_ok(), "{value}");
    }

    let website = readers_of(&json!({ "type": "string", "normalise": "url" }), when);
    assert!(add(&commit(&catalogue, "ann", "w", website), url).is_ok());
}

#[test]
fn a_change_that_hashes_cannot_follow_is_reported() {
    let when = "listed('blocked', email)";
    let count = |catalogue: &Catalogue, changes: &[Change]| {
        let before = CatalogueObjects::from(catalogue);
        find_unmatched_hashes(&before, &before.changed(changes), TimestampMs(2)).len()
    };
    let normalised = readers_of(&json!({ "type": "string", "normalise": "email" }), when);
    assert_eq!(count(&shop(when, &["example.org"]), &normalised), 0);

    let row = patch(&json!({ "add": [{ "value": hash(ANNA) }] }));
    for catalogue in [shop(when, &[&hash(ANNA)]), commit(&shop(when, &[]), "ann", "w", vec![row])] {
        assert_eq!(count(&catalogue, &normalised), 1);
        assert_eq!(count(&catalogue, &readers("listed('blocked', email_domain(email))")), 1);
        assert_eq!(count(&catalogue, &readers("keywords('blocked', email)")), 1);
        assert_eq!(count(&catalogue, &readers("listed('blocked', email.lower())")), 0);
    }
}
