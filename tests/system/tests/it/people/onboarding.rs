//! Parties, dismissals, monitoring and links, across crashes, rollbacks, erasures and retention.

use serde_json::{Value as Json, json};
use verdict_harness::cluster::CLOCK_FILE;

use super::{Team, each};
use crate::experiments::support::put;
use crate::process::eventually;

const NAMES: [&str; 3] = ["Orlan Vestrakov", "Adaro Quenby", "Ilse Marwitz"];

fn list(count: usize) -> Json {
    let entry = |at: usize| json!({ "value": NAMES[at], "qualifiers": { "id": format!("e{at}"), "type": "person" } });
    json!({ "entries": (0..count).map(entry).collect::<Vec<_>>() })
}

fn flow() -> Json {
    json!({ "flow": "join", "unit": "shop", "rules": ["join"], "review": { "queue": "desk" },
        "windows": { "tries": { "of": "count", "over": "1d", "key": "shop" } },
        "fields": { "shop": { "type": "string" }, "parties": { "type": "parties" },
            "ibans": { "type": "set", "normalise": "iban", "indexed": true, "sensitive": true, "max_items": 3 } } })
}

fn start(regions: &[&str], flow: &Json) -> Team {
    let team = Team::new(regions, "[journal]\nsegment_seconds = 1", json!({}));
    let rules = json!({ "rule_set": "join", "flow": "join", "rules": [
        { "id": "near", "when": "name_match(\"names\", parties) >= 0.7", "then": { "outcome": "review" } },
        { "id": "gone", "when": "listed(\"cards\", ibans)", "then": { "outcome": "block" } }] });
    team.put(&[
        put("list", "names", &list(2)),
        put("flow", "join", flow),
        put("rule_set", "join", &rules),
    ]);
    team
}

fn apply(team: &Team, node: usize, shop: &str, names: &[&str], test: bool) -> Json {
    let parties: Vec<_> = names.iter().map(|name| json!({ "name": name })).collect();
    let input = json!({ "shop": shop, "parties": parties, "ibans": [format!("de 12 {shop}")] });
    let response = team
        .send(node, "decider", "POST /v1/decisions/join", &json!({ "input": input, "test": test }))
        .unwrap();
    assert_eq!(response.status, 200, "{}", response.body);
    response.body
}

fn wait_for_hits(team: &Team, shop: &str, names: &[&str], entries: &[&str]) {
    let read = || apply(team, team.cluster.nodes.len() - 1, shop, names, true);
    eventually(read, |it| {
        each(&it["reasons"][0]["evidence"]["hits"], "entry_id") == json!(entries)
    });
}

fn last_screening(team: &Team, entries: u64) -> Json {
    let read = || team.get("ann", "/v1/screenings/join")["screenings"][0].clone();
    eventually(read, |it| it["lists"][0]["entries"] == entries && it["finished_at"].is_string())
}

#[test]
fn a_dismissal_clears_one_hit_until_the_party_or_the_entry_changes() {
    let team = start(&["eu", "eu"], &flow());
    let first = apply(&team, 0, "a", &NAMES, false);
    assert_eq!(each(&first["reasons"][0]["evidence"]["hits"], "party"), json!([0, 1]));
    let early = team.send(1, "operator", "DELETE /v1/units/a", &json!({})).unwrap();
    assert_eq!(early.status, 409, "a hit counts before its case opens: {}", early.body);
    team.wait_for_open(1);
    assert!(team.text("ann", "cases next desk").contains("1:e1"));
    let wrong = json!({ "reason": "legitimate", "dismiss": [{ "party": 2, "entry_id": "e0" }] });
    assert_eq!(team.send(1, "ann", "POST /v1/cases/1:resolve", &wrong).unwrap().status, 422);
    let partly = json!({ "reason": "legitimate", "dismiss": [{ "party": 0, "entry_id": "e0" }] });
    let refusal = team.send(1, "ann", "POST /v1/cases/1:resolve", &partly).unwrap().body;
    assert!(refusal.to_string().contains("parties/names/1:e1"), "{refusal}");
    team.text("ann", "cases resolve 1 unclear --dismiss 0:e0 --code 5942");
    wait_for_hits(&team, "a", &NAMES, &["e1"]);
    wait_for_hits(&team, "b", &NAMES, &["e0", "e1"]);
    wait_for_hits(&team, "a", &["Orlan Vestrakow"], &["e0"]);
    let path = format!("/v1/decisions/{}", first["decision_id"].as_str().unwrap());
    eventually(|| team.get("viewer", &path)["observed"].to_string(), |it| it.contains("\"5942\""));
    let forged = json!({ "input": { "shop": "b", "screening.dismissed": [] } });
    assert_eq!(team.send(0, "decider", "POST /v1/decisions/join", &forged).unwrap().status, 400);

    let mut changed = list(2);
    changed["entries"][0]["qualifiers"]["born"] = json!("1970");
    team.put(&[put("list", "names", &changed)]);
    wait_for_hits(&team, "a", &NAMES, &["e0", "e1"]);
    team.wait_for_open(1);
    team.ok(
        "operator",
        "POST /v1/rollback",
        &json!({ "request_id": "r", "why": "w", "to_revision": first["revision"] }),
    );
    wait_for_hits(&team, "a", &NAMES, &["e1"]);

    let cleared = apply(&team, 1, "a", &NAMES[..1], false);
    let notes = || team.ok("ann", "POST /v1/screenings/join/unit", &json!({ "unit": "a" }));
    let choice = json!({ "unit": "a", "id": notes()["dismissals"][0]["hit"]["id"] });
    assert_eq!(
        team.send(1, "viewer", "POST /v1/screenings/join/take-back", &choice).unwrap().status,
        403
    );
    team.ok("bo", "POST /v1/screenings/join/take-back", &choice);
    wait_for_hits(&team, "a", &NAMES, &["e0", "e1"]);
    team.wait_for_open(2);
    let replay = team.ok(
        "operator",
        &format!("POST /v1/decisions/{}:replay", cleared["decision_id"].as_str().unwrap()),
        &json!({}),
    );
    assert_eq!(
        [&cleared["outcome"], &replay["equal"]],
        [&json!("approve"), &json!(true)],
        "{replay}"
    );

    for case in team.get("ann", "/v1/cases?queue=desk")["cases"].as_array().unwrap() {
        let refusal = team.send(1, "operator", "DELETE /v1/units/a", &json!({})).unwrap();
        assert_eq!(refusal.status, 409, "{}", refusal.body);
        assert!(refusal.body.to_string().contains("unresolved sanctions hit"), "{}", refusal.body);
        team.text("ann", &format!("cases take {}", case["id"]));
        team.text("ann", &format!("cases resolve {} unclear", case["id"]));
    }
    team.ok("operator", "DELETE /v1/units/a", &json!({}));
    eventually(notes, |it| *it == json!({ "dismissals": [], "found": [], "ended": null }));
}

#[test]
fn hits_from_shadow_mode_get_their_cases_when_the_flow_goes_live() {
    let mut shadow = flow();
    shadow["mode"] = json!("shadow");
    let team = start(&["eu"], &shadow);
    assert_eq!(apply(&team, 0, "listed", &NAMES[..1], false)["shadow_outcome"], "review");
    assert_eq!(apply(&team, 0, "listed later", &NAMES[2..], false)["shadow_outcome"], "approve");
    team.put(&[put("list", "names", &list(3))]);

    team.put(&[put("flow", "join", &flow())]);
    assert_eq!(last_screening(&team, 3)["new_hits"], 2);
    team.wait_for_open(2);
}

#[test]
fn each_new_hit_gets_one_case_although_the_leader_dies() {
    let mut team = start(&["eu", "eu", "eu"], &flow());
    for (node, shop) in [(0, "quiet"), (1, "sold"), (2, "ended"), (0, "erased")] {
        assert_eq!(apply(&team, node, shop, &NAMES[2..], false)["outcome"], "approve");
    }
    apply(&team, 1, "in review", &NAMES, false);
    apply(&team, 2, "sold", &["Nobody Known"], false);
    team.text("ann", "screening end join ended");
    team.ok("operator", "DELETE /v1/units/erased", &json!({}));
    team.wait_for_open(1);
    team.put(&[put("list", "names", &list(3))]);
    team.cluster.nodes[0].kill();
    team.cluster.restart(0);
    let report = last_screening(&team, 3);
    assert_eq!(
        [&report["units"], &each(&report["hits"], "entry_id")],
        [&json!(3), &json!(["e2", "e2"])]
    );
    team.wait_for_open(3);
    let again = apply(&team, 0, "quiet", &NAMES[2..], true);
    let record =
        team.get("viewer", &format!("/v1/decisions/{}", again["decision_id"].as_str().unwrap()));
    assert_eq!(record["windows"][0]["value"], 1, "monitoring is no request");
}

#[test]
fn the_newest_record_outlives_its_days_and_is_reviewed() {
    let mut kept = flow();
    kept["record"] = json!({ "keep_days": 1, "legal_days": 1 });
    let mut team = start(&["eu"], &kept);
    let decided = ["a", "a", "ended"].map(|shop| apply(&team, 0, shop, &NAMES[2..], false));
    team.text("ann", "screening end join ended");
    assert_eq!(
        team.refused("operator", "DELETE /v1/units/a", &json!({})),
        verdict_config::Code::UnitHeld.as_str()
    );
    team.ok("operator", "DELETE /v1/units/stranger", &json!({}));
    team.cluster.nodes[0].terminate().unwrap();
    let clock = team.cluster.folder.path().join("clock");
    std::fs::write(&clock, (2 * verdict_config::time::DAY_MS).to_string()).unwrap();
    team.cluster.restart_with(0, &[(CLOCK_FILE, &clock)]);
    let statuses = || {
        decided.each_ref().map(|it| {
            let path = format!("/v1/decisions/{}", it["decision_id"].as_str().unwrap());
            team.cluster.get(0, &path, 0).unwrap().status
        })
    };
    eventually(statuses, |it| *it == [404, 200, 404]);
    kept["review"]["every"] = json!("1d");
    team.put(&[put("flow", "join", &kept)]);
    eventually(|| last_screening(&team, 2), |it| it["reviewed"] == 1);
    team.put(&[put("list", "names", &list(3))]);
    team.wait_for_open(1);
}

#[test]
fn a_terminated_merchant_is_known_by_its_account_in_any_spelling() {
    let team = start(&["eu"], &flow());
    apply(&team, 0, "x 1", &NAMES, false);
    apply(&team, 0, "X-1", &NAMES[2..], false);
    assert_eq!(
        team.get("operator", "/v1/decisions?field.ibans=De12x1")["decisions"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    assert_eq!(
        team.get("operator", "/v1/units/X-1?linked=true")["linked"].as_array().unwrap().len(),
        1
    );
    team.put(&[put("list", "cards", &json!({ "entries": [{ "value": "DE1 2-Y" }] }))]);
    team.wait_for_open(1);
    team.text("ann", "cases take 1");
    team.text("ann", "cases resolve 1 fraud --list cards --for 1825d --fields ibans");
    let outcomes =
        || ["x1", "y", "z"].map(|shop| apply(&team, 0, shop, &NAMES[2..], true)["outcome"].take());
    eventually(outcomes, |it| *it == ["block", "block", "approve"]);
}

#[test]
fn a_list_of_names_neither_shrinks_nor_ages_in_silence() {
    let team = start(&["eu"], &flow());
    let entries: Vec<_> = (0..100).map(|at| json!({ "value": format!("Firm {at}") })).collect();
    team.put(&[put("list", "names", &json!({ "entries": entries, "published": "2020-01-01" }))]);
    assert_eq!(apply(&team, 0, "a", &NAMES, true)["degraded"], json!(["list_stale:names"]));
    eventually(|| team.get("viewer", "/v1/alerts").to_string(), |it| it.contains("list_stale"));
    let mut short = list(2);
    let change =
        json!({ "request_id": "s", "why": "w", "changes": [put("list", "names", &short)] });
    let refusal = team.send(0, "operator", "POST /v1/changes", &change).unwrap().body.to_string();
    assert!(refusal.contains("from 100 to 2"), "{refusal}");
    short["shrinks_to"] = json!(2);
    team.put(&[put("list", "names", &short)]);
    let is_stale = || team.get("viewer", "/v1/alerts")["alerts"].to_string().contains("list_stale");
    eventually(is_stale, |fires| !fires);
    short["max_age"] = json!("1s");
    team.put(&[put("list", "names", &short)]);
    eventually(is_stale, |fires| *fires);
    assert!(team.text("viewer", "screen VestrakovOrlan --list names").contains("0:e0"));
    assert!(
        team.text("viewer", "screen VestrakovOrlan --list names --type vessel")
            .contains("0 candidate")
    );
}

#[test]
fn an_edition_outlasts_a_failing_test_an_old_folder_and_a_rollback() {
    let team = start(&["eu"], &flow());
    let edition = |count: usize, published: &str| {
        let value = json!({ "entries": list(count)["entries"], "published": published, "managed_by": "publisher" });
        put("list", "names", &value)
    };
    let mut tested = flow();
    let input = json!({ "shop": "t", "parties": [{ "name": NAMES[1] }], "ibans": [] });
    tested["tests"] = json!([{ "input": input, "expect": { "outcome": "review" } }]);
    team.put(&[edition(2, "2026-03-01")]);
    team.put(&[put("flow", "join", &tested)]);
    team.text("operator", "export folder");

    team.put(&[edition(1, "2026-03-02")]);
    let is_firing =
        || team.get("viewer", "/v1/alerts")["alerts"].to_string().contains("tests_failing");
    eventually(is_firing, |fires| *fires);
    let applied = team.run("operator", &["apply", "folder"]);
    assert!(applied.stderr.contains("edition of 2026-03-02"), "{}", applied.stderr);
    team.put(&[put("list", "cards", &json!({ "entries": [{ "value": "other" }] }))]);

    let revision = team.get("viewer", "/v1/objects/flow/join")["revision"].as_u64().unwrap();
    let rollback = json!({ "request_id": "back", "why": "w", "to_revision": revision - 1 });
    let done = team.ok("operator", "POST /v1/rollback", &rollback);
    assert_eq!(done["findings"][0]["finding"], "entries_kept");
    wait_for_hits(&team, "a", &NAMES, &["e0"]);
    eventually(is_firing, |fires| !fires);

    let mut unscreened = flow();
    unscreened["rules"] = json!([]);
    unscreened["review"] = json!({ "queue": "desk", "rescreen": false });
    let body = json!({ "remove": [NAMES[0]], "add": [{ "value": "Own Firm" }] });
    let patch = json!({ "kind": "list", "name": "names", "op": "patch", "body": body });
    let no_rules = json!({ "kind": "rule_set", "name": "join", "op": "delete" });
    let change = json!({ "request_id": "off", "why": "w", "accept": ["list_unread"], "changes": [put("flow", "join", &unscreened), no_rules, patch] });
    let done = team.ok("operator", "POST /v1/changes", &change);
    assert_eq!(
        each(&done["findings"], "finding"),
        json!(["list_unread", "flow", "edition_patched"])
    );

    // The folder is ahead of the cluster, as after a restore.
    team.text("operator", "export ahead");
    let older = json!({ "request_id": "older", "why": "older edition: cut", "changes": [edition(2, "2026-03-01")] });
    team.ok("operator", "POST /v1/changes", &older);
    assert!(team.run("operator", &["apply", "ahead"]).stderr.contains("OLDER than the folder's"));
    assert!(team.run("operator", &["export", "ahead"]).stderr.contains(".before-export"));

    let of_case =
        json!({ "value": "a", "expires": "2090-01-01", "comment": "case 7 by ann: fraud" });
    team.put(&[put("list", "blocks", &json!({ "entries": [] }))]);
    let body = json!({ "add": [of_case] });
    team.put(&[json!({ "kind": "list", "name": "blocks", "op": "patch", "body": body })]);
    let deletion = json!({ "kind": "list", "name": "blocks", "op": "delete" });
    let change = json!({ "request_id": "prune", "why": "w", "changes": [deletion] });
    let done = team.ok("operator", "POST /v1/changes", &change);
    assert_eq!(each(&done["findings"], "finding"), json!(["undone_patches"]));
}

#[test]
fn the_newest_edition_of_a_folder_wins_and_waits_for_nothing() {
    let team = start(&["eu"], &flow());
    let root = team.cluster.folder.path();
    let write = |path: &str, text: &str| std::fs::write(root.join(path), text).unwrap();
    let import = |id: u32, day: u32, target: &str| {
        let row = format!("{id},\"FOX, Ann\",\"individual\",\"DEMO\"{}\n", ",-0-".repeat(8));
        write("sdn.csv", &row);
        write("alt.csv", &format!("{id},1,\"aka\",\"FOX, Red\",-0-\n"));
        let line = format!("import sanctions sdn.csv alt.csv --published 2026-03-0{day} {target}");
        if target.starts_with("--list") {
            team.text("operator", &line);
        } else {
            let arguments: Vec<&str> = line.split(' ').collect();
            assert!(crate::commands::run(root, "operator", &arguments).status.success());
        }
    };
    let stored = || team.get("viewer", "/v1/objects/list/names")["body"].take();
    let listed = || stored()["entries"][0]["qualifiers"]["id"].clone();
    let out = "--out ci/lists/names.csv";

    import(1, 1, "--list names");
    team.text("operator", "export ci");
    team.text("operator", "apply ci");
    import(2, 2, "--list names");
    import(3, 3, out);
    team.text("operator", "apply ci");
    assert_eq!(listed(), "3");

    let paths = ["ci/lists/names.csv", "ci/lists/names.yaml"];
    let stale = paths.map(|path| std::fs::read_to_string(root.join(path)).unwrap());
    team.put(&[put("guard", "risk", &json!({ "guard": "risk", "objects": ["rule_set"] }))]);
    let rules = std::fs::read_to_string(root.join("ci/rules/join.yaml")).unwrap();
    write("ci/rules/join.yaml", &rules.replace(">= 0.7", ">= 0.8"));

    // Nothing orders the editions of one day, so the cluster refuses one that delists a party.
    for path in paths {
        std::fs::remove_file(root.join(path)).unwrap();
    }
    import(4, 3, out);
    assert_ne!(team.run("operator", &["apply", "ci"]).code, Some(0));
    assert_eq!(listed(), "3");

    let out = "--allow-shrink --out ci/lists/names.csv";
    import(4, 3, out);
    assert_ne!(team.run("operator", &["apply", "ci"]).code, Some(0));
    assert_eq!(listed(), "4");

    import(5, 3, out);
    team.text("operator", "apply ci --as-draft deploy --dry-run");
    assert_eq!(listed(), "4");
    team.text("operator", "apply ci --as-draft deploy");
    assert_eq!(listed(), "5");
    let draft = team.text("operator", "drafts show deploy");
    assert!(draft.contains(">= 0.8") && !draft.contains("list names"), "{draft}");

    // A stale clone has an earlier edition of the same day.
    write("ci/rules/join.yaml", &rules);
    team.text("operator", "apply ci");
    write(paths[0], &stale[0]);
    write(paths[1], &format!("{}owner: ann\n", stale[1]));
    team.text("operator", "apply ci");
    assert_eq!(listed(), "5");
    assert_eq!(stored()["owner"], "ann");
}

#[test]
fn an_import_refuses_a_mistyped_list_and_repairs_a_folder() {
    let team = start(&["eu"], &flow());
    let root = team.cluster.folder.path();
    let download = |count: u32| {
        let row = |id| format!("{id},\"FOX, Ann\",\"individual\",\"DEMO\"{}\n", ",-0-".repeat(8));
        std::fs::write(root.join("sdn.csv"), (1..=count).map(row).collect::<String>()).unwrap();
        std::fs::write(root.join("alt.csv"), "1,1,\"aka\",\"FOX, Red\",-0-\n").unwrap();
    };
    let import = ["import", "sanctions", "sdn.csv", "alt.csv"];

    download(2);
    team.text("operator", "import sanctions sdn.csv alt.csv --list ofac");
    let mistyped = team.run("operator", &[&import[..], &["--list", "ofca"]].concat());
    assert_ne!(mistyped.code, Some(0));
    assert!(mistyped.stderr.contains("--list ofac"), "{}", mistyped.stderr);

    // Of two older downloads, the folder takes only the one that removes nobody.
    std::fs::create_dir_all(root.join("ci/lists")).unwrap();
    for (count, day, is_taken) in [(2, 5, true), (1, 4, false), (3, 4, true)] {
        download(count);
        let published = format!("--published=2026-03-0{day}");
        let line = [&import[..], &[published.as_str(), "--out=ci/lists/ofac.csv"]].concat();
        assert_eq!(crate::commands::run(root, "operator", &line).status.success(), is_taken);
    }
}

#[test]
fn monitoring_neither_drops_names_nor_lays_them_open() {
    let team = start(&["eu"], &flow());
    apply(&team, 0, "a", &NAMES[2..], false);
    let wait_for = |text: &str| {
        eventually(|| team.get("ann", "/v1/screenings/join").to_string(), |it| it.contains(text))
    };
    let rules = team.get("viewer", "/v1/objects/rule_set/join")["body"].take();
    let renamed = |it: &Json| {
        serde_json::from_str(
            &it.to_string().replace("parties\":", "owners\":").replace("parties)", "owners)"),
        )
        .unwrap()
    };
    let changes =
        [put("flow", "join", &renamed(&flow())), put("rule_set", "join", &renamed(&rules))];
    team.put_accepting(&changes, &["field_renamed"]);
    wait_for("has lost a field");
    let mut open = flow();
    open["fields"]["ibans"]["sensitive"] = json!(false);
    let changes = [
        put("flow", "join", &open),
        put("rule_set", "join", &rules),
        put("list", "names", &list(3)),
    ];
    team.put_accepting(&changes, &["sensitive_removed"]);
    wait_for("ibans is sensitive");
    team.put(&[put("flow", "join", &flow())]);
    assert_eq!(last_screening(&team, 3)["new_hits"], 1);
    team.wait_for_open(1);
}

#[test]
fn flows_that_say_nothing_of_reviews_get_a_queue_and_monitoring() {
    let team = Team::new(&["eu"], "", json!(null));
    let rules = |flow: &str| {
        let when = "name_match(\"names\", owner) >= 0.7";
        let rules = json!([{ "id": "near", "when": when, "then": { "outcome": "review" } }]);
        put("rule_set", flow, &json!({ "rule_set": flow, "flow": flow, "rules": rules }))
    };
    let fields = json!({ "owner": { "type": "string" } });
    let join = json!({ "flow": "join", "unit": "owner", "rules": ["join"], "fields": fields });
    let wire = json!({ "flow": "wire", "rules": ["wire"], "fields": fields });
    team.put(&[
        put("list", "names", &list(1)),
        put("flow", "join", &join),
        put("flow", "wire", &wire),
        rules("join"),
        rules("wire"),
    ]);
    let decide = |flow: &str, owner: &str, test: bool| {
        let request = json!({ "input": { "owner": owner }, "test": test });
        team.ok("decider", &format!("POST /v1/decisions/{flow}"), &request)["outcome"].take()
    };
    let wait_for_queues = |queues: &[&str]| {
        let read = || each(&team.get("viewer", "/v1/cases")["cases"], "queue");
        eventually(read, |found| *found == json!(queues));
    };

    assert_eq!(team.pay(0, "a", 500)["outcome"], "review", "this flow says `queue: none`");
    assert_eq!(decide("wire", NAMES[0], true), "review");
    assert_eq!(decide("wire", NAMES[0], false), "review");
    wait_for_queues(&["wire"]);

    // A flow without a unit keeps no dismissal, but its hit must be judged too.
    assert!(team.text("ann", "cases next wire").contains("--dismiss owner/names/0:e0"));
    let accepted = json!({ "reason": "legitimate" });
    assert_eq!(team.send(0, "ann", "POST /v1/cases/1:resolve", &accepted).unwrap().status, 422);
    team.text("ann", "cases resolve 1 legitimate --dismiss owner/names/0:e0");

    assert_eq!(decide("join", NAMES[1], false), "approve");
    team.put(&[put("list", "names", &list(2))]);
    wait_for_queues(&["join"]);
}
