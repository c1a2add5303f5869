//! Tests of the synchronisation between a catalogue folder and the catalogue.

use serde_json::json;
use verdict_config::{Code, ObjectKind};
use verdict_node::folder_sync::{FolderSync, Synced};

use crate::gateway::{World, write};

fn sync(world: &World) -> FolderSync {
    FolderSync::new(
        world.folder.path().join("catalogue"),
        world.folder.path().join("memory.json"),
        world.handle.clone(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn saved_files_are_applied_in_one_change_set_or_not_at_all() {
    let world = World::start(|_| {}).await;
    let catalogue = world.folder.path().join("catalogue");
    let mut folder = sync(&world);
    assert_eq!(folder.synchronise().await.unwrap(), Synced::Unchanged);
    let before = world.handle.log().catalogue().revision();

    write(&catalogue, "lists/words.csv", "value\ncasino\n");
    let synced = folder.synchronise().await.unwrap();
    let Synced::Applied { revision, changes } = synced else { panic!("{synced:?}") };
    assert_eq!((revision, changes), (before + 1, vec!["+ list words".to_owned()]));
    assert_eq!(folder.synchronise().await.unwrap(), Synced::Unchanged);

    // A fault in one file also blocks valid changes in other files.
    write(&catalogue, "lists/more.csv", "value\nx\n");
    let rules = std::fs::read_to_string(catalogue.join("rules/payment.yaml")).unwrap();
    write(&catalogue, "rules/payment.yaml", &rules.replace("amount > 5000", "amuont > 5000"));
    let synced = folder.synchronise().await.unwrap();
    let Synced::Refused(faults) = synced else { panic!("{synced:?}") };
    let fault = &faults[0];
    assert_eq!(
        (fault.file.as_deref(), fault.line),
        (Some("rules/payment.yaml"), Some(7)),
        "{fault}"
    );
    assert_eq!(world.handle.log().catalogue().revision(), before + 1);
    assert_eq!(
        folder.synchronise().await.unwrap(),
        Synced::Unchanged,
        "the same faults are reported once"
    );
    let fires_alert = || {
        let troubles = world.handle.journals().troubles();
        troubles.iter().any(|(alert, _)| alert == "folder_refused")
    };
    assert!(fires_alert());

    write(&catalogue, "rules/payment.yaml", &rules);
    let synced = folder.synchronise().await.unwrap();
    assert!(matches!(synced, Synced::Applied { .. }), "{synced:?}");
    assert!(!fires_alert());
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_through_the_api_are_written_to_files_and_survive_a_restart() {
    let world = World::start(|_| {}).await;
    let catalogue = world.folder.path().join("catalogue");
    let flow = std::fs::read(catalogue.join("flows/payment.yaml")).unwrap();
    let mut folder = sync(&world);
    let change = json!({"request_id": "r1", "why": "a test", "changes": [
        {"kind": "list", "name": "words", "op": "put", "body": {"entries": [{"value": "x"}]}}]});
    assert_eq!(world.post("/v1/changes", change).await.status, 200);
    // A new process knows only the state stored on disk.
    let synced = folder.synchronise().await.unwrap();
    assert_eq!(synced, Synced::Written { files: vec!["lists/words.csv".to_owned()] });
    assert!(catalogue.join("lists/words.csv").is_file());
    assert_eq!(std::fs::read(catalogue.join("flows/payment.yaml")).unwrap(), flow);
    let mut again = sync(&world);
    assert_eq!(again.synchronise().await.unwrap(), Synced::Unchanged);

    std::fs::remove_file(catalogue.join("lists/words.csv")).unwrap();
    let synced = again.synchronise().await.unwrap();
    assert!(matches!(synced, Synced::Applied { .. }), "{synced:?}");
    assert_eq!(world.get("/v1/objects/list/words").await.status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_saved_list_keeps_a_patch_that_its_file_lacks() {
    let world = World::start(|_| {}).await;
    let catalogue = world.folder.path().join("catalogue");
    let mut folder = sync(&world);
    write(&catalogue, "lists/cards.csv", "value\nold\n");
    folder.synchronise().await.unwrap();
    let body = json!({ "add": [{ "value": "patched" }], "remove": ["old"] });
    let change = json!({ "kind": "list", "name": "cards", "op": "patch", "body": body });
    let set = json!({ "request_id": "r1", "why": "a test", "changes": [change] });
    assert_eq!(world.post("/v1/changes", set).await.status, 200);
    write(&catalogue, "lists/cards.csv", "value\nold\nsaved\n");
    folder.synchronise().await.unwrap();
    let file = std::fs::read_to_string(catalogue.join("lists/cards.csv")).unwrap();
    assert_eq!(file, "value\nold\nsaved\n");
    let list = world.handle.log().catalogue().merged_list("cards").unwrap();
    assert_eq!(Vec::from_iter(list.entries.iter().map(|entry| entry.value)), ["saved", "patched"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_keeps_the_sensitive_values_that_the_catalogue_hashes() {
    let world = World::start(|_| {}).await;
    let catalogue = world.folder.path().join("catalogue");
    let flow = "flow: mail\nrules: [mail]\nfields:\n  email: { type: string, sensitive: true }\n";
    let rule = "{ id: known, when: 'listed(\"emails\", email)', then: { outcome: block } }";
    write(&catalogue, "flows/mail.yaml", flow);
    write(
        &catalogue,
        "rules/mail.yaml",
        &format!("rule_set: mail\nflow: mail\nrules:\n  - {rule}\n"),
    );
    let mut folder = sync(&world);

    for (file, count) in [("value\nann@a.example\nbo@a.example\n", 2), ("value\nbo@a.example\n", 1)]
    {
        write(&catalogue, "lists/emails.csv", file);
        let synced = folder.synchronise().await.unwrap();
        assert!(matches!(synced, Synced::Applied { .. }), "{synced:?}");
        assert_eq!(folder.synchronise().await.unwrap(), Synced::Unchanged);

        assert_eq!(std::fs::read_to_string(catalogue.join("lists/emails.csv")).unwrap(), file);
        let list = world.handle.log().catalogue().merged_list("emails").unwrap();
        assert_eq!(list.entries.len(), count);
        assert!(list.entries.iter().all(|entry| entry.value.starts_with("hash:")));
    }

    // An edit through the API rewrites the file, which gets no new value in clear and loses none.
    let body = json!({ "entries": [{ "value": "bo@a.example" }, { "value": "cy@a.example" }] });
    let change = json!({ "kind": "list", "name": "emails", "op": "put", "body": body });
    let set = json!({ "request_id": "r1", "why": "a test", "changes": [change] });
    assert_eq!(world.post("/v1/changes", set).await.status, 200);
    folder.synchronise().await.unwrap();
    let file = std::fs::read_to_string(catalogue.join("lists/emails.csv")).unwrap();
    assert!(
        file.contains("bo@a.example") && file.contains("hash:") && !file.contains("cy@"),
        "{file}"
    );
    assert_eq!(folder.synchronise().await.unwrap(), Synced::Unchanged);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_save_that_is_taken_back_during_its_turn_is_not_overwritten() {
    let world = World::start(|_| {}).await;
    let catalogue = world.folder.path().join("catalogue");
    let save = |value: &str| write(&catalogue, "lists/cards.csv", &format!("value\n{value}\n"));
    let revision = || world.handle.log().catalogue().revision();
    let mut folder = sync(&world);
    save("first");
    folder.synchronise().await.unwrap();

    // This gives the next turn a file to write.
    let body = json!({ "entries": [{ "value": "x" }] });
    let change = json!({ "kind": "list", "name": "words", "op": "put", "body": body });
    let set = json!({ "request_id": "r1", "why": "a test", "changes": [change] });
    assert_eq!(world.post("/v1/changes", set).await.status, 200);

    let before = revision();
    save("second");
    let mut turn = Box::pin(folder.synchronise());
    let interrupted = std::future::poll_fn(move |context| {
        if revision() > before {
            save("first");
        }
        turn.as_mut().poll(context)
    });
    interrupted.await.unwrap();
    save("first");
    folder.synchronise().await.unwrap();

    let file = std::fs::read_to_string(catalogue.join("lists/cards.csv")).unwrap();
    assert_eq!(file, "value\nfirst\n");
    assert_eq!(revision(), before + 2);
    assert!(catalogue.join("lists/words.csv").is_file());
}

fn write_rules(world: &World, conditions: &[(&str, &str)]) -> serde_json::Value {
    let rules: Vec<_> =
        conditions.iter().map(|(id, when)| json!({ "id": id, "when": when })).collect();
    let body = json!({ "rule_set": "extra", "flow": "payment", "rules": rules });

    let catalogue = world.folder.path().join("catalogue");
    write(&catalogue, "rules/extra.yaml", &body.to_string());

    let flow = std::fs::read_to_string(catalogue.join("flows/payment.yaml")).unwrap();
    write(&catalogue, "flows/payment.yaml", &flow.replace("[payment]", "[payment, extra]"));
    body
}

async fn put_rules(world: &World, request_id: &str, body: serde_json::Value) {
    let change = json!({ "kind": "rule_set", "name": "extra", "op": "put", "body": body });
    let set = json!({ "request_id": request_id, "why": "a test", "changes": [change] });
    assert_eq!(world.post("/v1/changes", set).await.status, 200);
}

fn stored_rules(world: &World) -> String {
    let catalogue = world.handle.log().catalogue();
    let object = catalogue.find(ObjectKind::RuleSet, "extra").unwrap();
    object.json().unwrap()["rules"].to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_save_merges_with_a_change_that_its_file_lacks() {
    let world = World::start(|_| {}).await;
    let mut folder = sync(&world);
    write_rules(&world, &[("large", "amount > 1")]);
    folder.synchronise().await.unwrap();

    let hers = write_rules(&world, &[("large", "amount > 1"), ("hers", "amount < 1")]);
    put_rules(&world, "r1", hers).await;
    write_rules(&world, &[("large", "amount > 2")]);
    folder.synchronise().await.unwrap();
    let merged = stored_rules(&world);
    assert!(merged.contains("amount > 2") && merged.contains("hers"), "{merged}");

    // The editor still lacks her rule.
    write_rules(&world, &[("large", "amount > 5")]);
    assert!(matches!(folder.synchronise().await.unwrap(), Synced::Refused(_)));
    assert!(stored_rules(&world).contains("hers"));

    let hers = write_rules(&world, &[("large", "amount > 3")]);
    put_rules(&world, "r2", hers).await;
    write_rules(&world, &[("large", "amount > 4")]);
    let synced = folder.synchronise().await.unwrap();
    let Synced::Refused(faults) = synced else { panic!("{synced:?}") };
    assert_eq!(faults[0].code, Code::ChangeConflict);
    assert!(stored_rules(&world).contains("amount > 3"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_editor_does_not_take_back_what_the_node_has_written_into_its_file() {
    let world = World::start(|_| {}).await;
    let mut folder = sync(&world);
    let mut hers = write_rules(&world, &[("large", "amount > 1")]);
    folder.synchronise().await.unwrap();

    hers["rules"].as_array_mut().unwrap().push(json!({ "id": "hers", "when": "amount < 1" }));
    put_rules(&world, "r1", hers).await;
    assert!(matches!(folder.synchronise().await.unwrap(), Synced::Written { .. }));

    write_rules(&world, &[("large", "amount > 2")]);
    let synced = folder.synchronise().await.unwrap();
    let Synced::Refused(faults) = synced else { panic!("{synced:?}") };
    assert!(faults[0].to_string().contains("rule hers"), "{}", faults[0]);
    assert!(stored_rules(&world).contains("hers"));

    // A save with her rule shows that the person has seen it, and may remove it.
    write_rules(&world, &[("large", "amount > 2"), ("hers", "amount < 1")]);
    folder.synchronise().await.unwrap();
    write_rules(&world, &[("large", "amount > 2")]);
    folder.synchronise().await.unwrap();
    let stored = stored_rules(&world);
    assert!(stored.contains("amount > 2") && !stored.contains("hers"), "{stored}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_that_was_rolled_back_does_not_return_in_another_rule_set() {
    let world = World::start(|_| {}).await;
    let mut folder = sync(&world);
    let catalogue = world.folder.path().join("catalogue");
    let good = world.handle.log().catalogue().revision();
    write_rules(&world, &[("bad", "amount > 5")]);
    folder.synchronise().await.unwrap();
    let rule = stored_rules(&world);

    let rollback = json!({ "request_id": "undo", "why": "incident", "to_revision": good });
    assert_eq!(world.post("/v1/rollback", rollback).await.status, 200);
    folder.synchronise().await.unwrap();

    let moved = format!("rule_set: payment\nflow: payment\nrules: {rule}\n");
    write(&catalogue, "rules/payment.yaml", &moved);
    let synced = folder.synchronise().await.unwrap();
    let Synced::Refused(faults) = synced else { panic!("{synced:?}") };
    let message = faults[0].to_string();
    assert!(message.contains("the rule bad returns") && message.contains("incident"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_was_saved_during_the_upgrade_is_applied() {
    let world = World::start(|_| {}).await;
    write_rules(&world, &[("large", "amount > 1")]);
    sync(&world).synchronise().await.unwrap();

    // Earlier releases stored two hashes for each object, and no base.
    let memory = world.folder.path().join("memory.json");
    let catalogue = world.handle.log().catalogue();
    let hash = catalogue.find(ObjectKind::RuleSet, "extra").unwrap().hash.to_hex();
    let earlier = json!({ "rule_set/extra": { "folder": "0", "catalogue": hash } });
    std::fs::write(memory, earlier.to_string()).unwrap();

    write_rules(&world, &[("large", "amount > 2")]);
    sync(&world).synchronise().await.unwrap();
    assert!(stored_rules(&world).contains("amount > 2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_killed_flag_with_its_rule_applies_and_keeps_the_kill() {
    let world = World::start(|_| {}).await;
    let catalogue = world.folder.path().join("catalogue");
    let mut folder = sync(&world);
    let put_flag = async |request_id: &str, body: &serde_json::Value| {
        let change = json!({ "kind": "flag", "name": "trial", "op": "put", "body": body });
        let set = json!({ "request_id": request_id, "why": "a test", "changes": [change] });
        assert_eq!(world.post("/v1/changes", set).await.status, 200);
    };

    let flag = json!({ "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": "on" });
    write(&catalogue, "flags/shop.flagd.json", &json!({ "flags": { "trial": flag } }).to_string());
    let mut rules = write_rules(&world, &[("large", "amount > 1"), ("bad", "amount > 2")]);
    rules["rules"][1]["flag"] = json!("trial");
    write(&catalogue, "rules/extra.yaml", &rules.to_string());
    folder.synchronise().await.unwrap();
    assert!(stored_rules(&world).contains("trial"));

    let mut killed = flag.clone();
    killed["off"] = json!("off");
    put_flag("kill", &killed).await;
    folder.synchronise().await.unwrap();

    std::fs::remove_file(catalogue.join("flags/shop.flagd.json")).unwrap();
    write_rules(&world, &[("large", "amount > 1")]);
    let synced = folder.synchronise().await.unwrap();
    assert!(!stored_rules(&world).contains("bad"), "{synced:?}");
    let stored = world.handle.log().catalogue();
    assert_eq!(stored.find(ObjectKind::Flag, "trial").unwrap().json().unwrap()["off"], "off");

    put_flag("undo", &flag).await;
    write_rules(&world, &[("large", "amount > 3")]);
    let synced = folder.synchronise().await.unwrap();
    assert!(stored_rules(&world).contains("amount > 3"), "{synced:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_file_neither_lifts_a_kill_nor_deletes_a_later_flag() {
    let world = World::start(|_| {}).await;
    let catalogue = world.folder.path().join("catalogue");
    let mut folder = sync(&world);
    let flag = json!({ "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": "on" });
    let save = |flags: serde_json::Value| {
        write(&catalogue, "flags/shop.flagd.json", &json!({ "flags": flags }).to_string());
    };
    let put_flag = async |name: &str, body: &serde_json::Value| {
        let change = json!({ "kind": "flag", "name": name, "op": "put", "body": body });
        let set = json!({ "request_id": name, "why": "a test", "changes": [change] });
        assert_eq!(world.post("/v1/changes", set).await.status, 200);
    };
    let assert_refused = |synced: Synced, text: &str| {
        let Synced::Refused(faults) = synced else { panic!("{synced:?}") };
        assert!(faults[0].message.contains(text), "{faults:?}");
    };
    save(json!({ "basket": flag }));
    folder.synchronise().await.unwrap();

    let mut killed = flag.clone();
    killed["off"] = json!("off");
    put_flag("basket", &killed).await;
    folder.synchronise().await.unwrap();
    save(json!({ "basket": flag }));
    assert_refused(folder.synchronise().await.unwrap(), "flag kill basket --undo");

    save(json!({ "basket": killed }));
    put_flag("later", &flag).await;
    let synced = folder.synchronise().await.unwrap();
    let Synced::Written { files } = synced else { panic!("{synced:?}") };
    let file = files.iter().find(|file| !file.contains("shop")).unwrap();
    write(&catalogue, file, r#"{"flags": {}}"#);
    assert_refused(folder.synchronise().await.unwrap(), "the whole flag");
}
