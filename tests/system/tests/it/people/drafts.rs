//! Drafts, guards on every way in, and the evidence of a publication.

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_supervision::clock::now;

use super::{Team, each, key, rules};
use crate::admin::Operator;
use crate::experiments::support::put;
use crate::process::eventually;
use crate::rollouts::controller::shop;

const MISSING: &str = "VD0616";
const STATE: &str = "VD0617";

fn set(changes: &[Json]) -> Json {
    json!({ "request_id": rand::random::<u64>().to_string(), "why": "a test", "changes": changes })
}

impl Team {
    fn guarded(regions: &[&str], objects: &[&str]) -> Self {
        let team = Self::new(regions, "", json!({}));
        let mut flow = team.get("viewer", "/v1/objects/flow/pay")["body"].take();
        flow["fields"]["card"]["sensitive"] = json!(false);
        let changes = [
            put("flow", "pay", &flow),
            key("second-key", json!({ "role": "operator", "person": "editor" })),
            put("guard", "main", &json!({ "guard": "main", "objects": objects })),
        ];
        team.put_accepting(&changes, &["sensitive_removed"]);
        team
    }

    /// Saves a draft, and returns the body that names its content.
    fn save(&self, author: &str, name: &str, changes: &[Json]) -> Json {
        let saved = self.ok(
            author,
            &format!("POST /v1/drafts/{name}"),
            &json!({ "why": "more fraud", "changes": changes }),
        );
        json!({ "content": saved["draft"]["content"] })
    }

    fn approve_and_publish(&self, name: &str, changes: &[Json]) -> u64 {
        let content = self.save("releaser", name, changes);
        self.ok("operator", &format!("POST /v1/drafts/{name}/approve"), &content);
        self.ok("releaser", &format!("POST /v1/drafts/{name}/publish"), &content)["revision"]
            .as_u64()
            .unwrap()
    }

    fn state(&self, name: &str) -> Json {
        self.get("viewer", &format!("/v1/drafts/{name}"))["state"].clone()
    }

    fn stages(&self, revision: u64) -> Json {
        let report =
            self.run("viewer", &["--json", "drafts", "evidence", &revision.to_string()]).json();
        let mut stages = each(&report["steps"], "stage").as_array().unwrap().clone();
        stages.dedup();
        stages.into()
    }
}

#[test]
fn a_guarded_change_needs_a_second_person_for_its_exact_content() {
    let team = Team::guarded(&["eu", "eu"], &["rule_set"]);
    team.pay(0, "a", 70);
    let limit = |limit| [put("rule_set", "limits", &rules(limit))];
    let [approve, publish] = ["approve", "publish"].map(|verb| format!("POST /v1/drafts/d/{verb}"));
    let broken = json!({ "why": "w", "changes": [put("rule_set", "limits", &json!({ "rule_set": "limits", "flow": "none", "rules": [] }))] });
    assert_eq!(team.send(1, "editor", "POST /v1/drafts/d", &broken).unwrap().status, 422);

    team.save("drafter", "d", &limit(65));
    let first = team.save("editor", "d", &limit(60));
    assert_eq!(team.refused("editor", &publish, &first), MISSING);
    assert_eq!(team.refused("second-key", &approve, &first), "VD0802", "the author's other key");
    assert_eq!(team.ok("releaser", &approve, &first)["state"], "ready");
    let second = team.save("drafter", "d", &limit(50));
    assert_eq!(
        (team.state("d"), team.refused("releaser", &approve, &first)),
        (json!("waiting"), STATE.into())
    );
    assert_eq!(team.refused("second-key", &approve, &second), "VD0802", "an earlier author");
    assert_eq!(team.ok("releaser", &approve, &second)["state"], "ready");

    // Another change of the object ends the approval.
    team.approve_and_publish("other", &limit(90));
    assert_eq!(
        (team.state("d"), team.refused("editor", &publish, &second)),
        (json!("outdated"), STATE.into())
    );
    let content = team.save("drafter", "d", &limit(50))["content"].as_str().unwrap().to_owned();
    assert_eq!(team.state("d"), "waiting");

    team.text("drafter", "drafts backtest d --flow pay");
    team.text("releaser", "drafts comment d <b>why?</b>");
    let shown = team.text("viewer", "drafts show d");
    assert!(
        shown.contains("amount > 90") && shown.contains("1 of 1 decisions of pay change"),
        "{shown}"
    );
    team.text("releaser", &format!("drafts approve d {}", &content[..12]));
    assert!(team.run("drafter", &["drafts", "publish", "d"]).stderr.contains("VD0802"));
    let revision = team.run("editor", &["--json", "drafts", "publish", "d"]).json()["revision"]
        .as_u64()
        .unwrap();
    assert_eq!(team.pay(1, "b", 70)["outcome"], "review");

    // A published draft never changes.
    let again = json!({ "why": "again", "changes": limit(40) });
    assert_eq!(team.refused("editor", "POST /v1/drafts/d", &again), STATE);
    let comment = json!({ "text": "late" });
    assert_eq!(team.refused("releaser", "POST /v1/drafts/d/comments", &comment), STATE);
    assert_eq!(team.get("viewer", "/v1/drafts/d")["draft"]["content"], content.as_str());

    let undone = team.approve_and_publish("back", &limit(90));
    assert_eq!(team.stages(revision), json!(["draft", "publication", "rollback"]), "{undone}");

    let file = team.cluster.folder.path().join(format!("evidence-{revision}.json"));
    let (text, page) = (
        std::fs::read_to_string(&file).unwrap(),
        std::fs::read_to_string(file.with_extension("html")).unwrap(),
    );
    assert!(page.contains("releaser as releaser") && page.contains("&lt;b&gt;why?"), "{page}");
    let verify = |text: String| {
        std::fs::write(&file, text).unwrap();
        crate::commands::run(
            team.cluster.folder.path(),
            "",
            &["admin", "evidence", "--verify", file.to_str().unwrap()],
        )
        .status
        .code()
    };
    let mut shorter: Json = serde_json::from_str(&text).unwrap();
    shorter["audit"].as_array_mut().unwrap().remove(2);
    assert_eq!(verify(text.replace('\n', "\r\n")), Some(0));
    for forged in [
        text.replace("amount > 50", "amount > 51"),
        text.replacen("comment on", "approved", 1),
        shorter.to_string(),
    ] {
        assert_eq!(verify(forged), Some(3));
    }
}

#[test]
fn only_a_kill_switch_an_automatic_rollback_and_an_emergency_do_not_wait() {
    let team = Team::guarded(&["eu", "eu"], &["rule_set", "flag", "list"]);
    let stricter = put("rule_set", "limits", &rules(5));
    let mut flag = team.get("viewer", "/v1/objects/flag/pay-on")["body"].take();
    let rollout = json!({ "rollout": "r", "flow": "pay", "changes": [{ "kind": "rule_set", "name": "limits", "body": rules(5) }],
        "steps": [{ "share": 50 }], "guardrails": [{ "measure": "review_rate" }] });
    let forged = json!({ "approvals": [], "published": { "by": "operator", "role": "operator", "at": now(), "emergency": "no" } });
    let before =
        team.get("viewer", "/v1/objects/rule_set/limits")["revision"].as_u64().unwrap() - 1;
    let rollback = json!({ "request_id": "back", "why": "w", "to_revision": before, "objects": [{ "kind": "rule_set", "name": "limits" }] });
    for node in 0..2 {
        let code = |line, body: &Json| {
            team.send(node, "operator", line, body).unwrap().body["code"].clone()
        };
        let no_guard = json!({ "kind": "guard", "name": "main", "op": "delete" });
        for change in [stricter.clone(), put("rollout", "r", &rollout), no_guard] {
            assert_eq!(
                code("POST /v1/changes", &set(std::slice::from_ref(&change))),
                MISSING,
                "{change}"
            );
        }
        assert_eq!(code("POST /v1/rollback", &rollback), MISSING);

        let mut trial = set(std::slice::from_ref(&stricter));
        trial["dry_run"] = json!(true);
        assert_eq!(code("POST /v1/changes", &trial), MISSING);
        trial["request_id"] = json!("for-draft-1");
        let effect = team.ok("operator", "POST /v1/changes", &trial);
        assert_eq!(effect["findings"][0]["finding"], "needs_approval");

        assert_eq!(
            code("POST /v1/changes", &set(&[stricter.clone(), put("draft", "d", &forged)])),
            "VD0602"
        );
    }
    team.pay(0, "a", 500);
    team.wait_for_open(1);
    let case = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"]["id"].clone();
    let listing = json!({ "reason": "fraud", "list": { "name": "cards", "for": "1d" } });
    assert_eq!(team.refused("ann", &format!("POST /v1/cases/{case}:resolve"), &listing), MISSING);

    flag["off"] = json!("off");
    team.ok("editor", "POST /v1/changes", &set(&[put("flag", "pay-on", &flag)]));
    flag.as_object_mut().unwrap().shift_remove("off");
    assert_eq!(
        team.refused("operator", "POST /v1/changes", &set(&[put("flag", "pay-on", &flag)])),
        MISSING
    );

    // The backtest of a rollout is that of its challenger.
    team.pay(0, "b", 50);
    team.save("releaser", "careful", &[put("rollout", "r", &rollout)]);
    team.text("editor", "drafts backtest careful --flow pay");
    assert_eq!(team.get("viewer", "/v1/drafts/careful")["draft"]["backtest"]["changed"], 1);
    let revision = team.approve_and_publish("careful", &[put("rollout", "r", &rollout)]);
    let mut cards = 0..;
    let drive = || {
        let item = |card| json!({ "input": { "card": format!("c{card}"), "amount": 50 } });
        team.ok(
            "decider",
            "POST /v1/decisions/pay:batch",
            &json!({ "items": cards.by_ref().take(40).map(item).collect::<Json>() }),
        );
        team.get("viewer", "/v1/objects/rollout_state")["objects"][0]["body"]["phase"].clone()
    };
    let drive = std::cell::RefCell::new(drive);
    eventually(|| drive.borrow_mut()(), |phase| phase == "rolled_back");
    assert_eq!(team.stages(revision), json!(["draft", "publication", "rollout"]));

    // The list is large enough to travel as a blob.
    let mut urgent =
        team.save("operator", "urgent", &[put("list", "blocked", &shop::list("FR")["body"])]);
    urgent["emergency"] = json!(" ");
    assert_eq!(team.refused("operator", "POST /v1/drafts/urgent/publish", &urgent), "VD0808");
    urgent["emergency"] = json!("an attack at night");
    assert_eq!(team.refused("releaser", "POST /v1/drafts/urgent/publish", &urgent), "VD0802");
    assert_eq!(
        team.ok("operator", "POST /v1/drafts/urgent/publish", &urgent)["state"],
        "published"
    );
    eventually(
        || team.get("viewer", "/v1/alerts").to_string(),
        |it| it.contains("approval_overridden") && it.contains("at night"),
    );
    let mut lift = team.save(
        "operator",
        "lift",
        &[json!({ "kind": "guard", "name": "main", "op": "delete" })],
    );
    lift["emergency"] = json!("no");
    assert_eq!(team.refused("operator", "POST /v1/drafts/lift/publish", &lift), MISSING);
}

#[test]
fn a_save_erases_no_content_that_its_sender_has_not_seen() {
    let team = Team::new(&["eu"], "", json!({}));
    let save = |person: &str, limit: u64, base: &Json| {
        let changes = [put("rule_set", "limits", &rules(limit))];
        let body = json!({ "why": "more fraud", "changes": changes, "base": base });
        team.send(0, person, "POST /v1/drafts/d", &body).unwrap().body
    };
    let first = save("editor", 60, &json!(""))["draft"]["content"].take();
    assert_eq!(save("releaser", 50, &json!(""))["code"], STATE, "the name is taken");
    team.text("operator", "drafts comment d fine");
    let second = save("releaser", 50, &first)["draft"]["content"].take();
    assert_eq!(save("releaser", 50, &first)["draft"]["content"], second, "a retry");
    let late = save("editor", 40, &first);
    assert!(late["code"] == STATE && late.to_string().contains("releaser has saved"), "{late}");

    team.text("operator", "export folder");
    let file = team.cluster.folder.path().join("folder/lists/cards.csv");
    std::fs::write(file, "value\nstolen\n").unwrap();
    let apply = |base: &Json| {
        let name = format!("d@{}", &base.as_str().unwrap()[..12]);
        team.run("operator", &["apply", "folder", "--as-draft", &name])
    };
    assert!(apply(&first).stderr.contains(STATE));
    assert_eq!(team.get("viewer", "/v1/drafts/d")["draft"]["content"], second);
    let applied = apply(&second);
    assert_eq!(applied.code, Some(0), "{}", applied.stderr);
    assert_ne!(team.get("viewer", "/v1/drafts/d")["draft"]["content"], second);
}

#[test]
fn one_editor_cannot_switch_a_guarded_flag_on() {
    let team = Team::new(&["eu"], "", json!({}));
    let variants = json!({ "on": true, "off": false });
    let mut flag = json!({ "state": "ENABLED", "variants": variants, "defaultVariant": "off" });
    flag["targeting"] = json!({ "if": [{ "$ref": "staff" }, "on", null] });
    let staff =
        |group: &str| put("segment", "staff", &json!({ "==": [{ "var": "group" }, group] }));
    let guard = json!({ "guard": "main", "objects": ["flag/risky"] });
    team.put(&[put("flag", "risky", &flag), staff("staff"), put("guard", "main", &guard)]);
    let kill = |variant: &str| {
        let mut killed = flag.clone();
        killed["off"] = json!(variant);
        put("flag", "risky", &killed)
    };
    for change in [kill("on"), staff("guests")] {
        assert_eq!(team.refused("editor", "POST /v1/changes", &set(&[change])), MISSING);
    }
    team.ok("editor", "POST /v1/changes", &set(&[kill("off")]));
}

#[test]
fn a_freeze_and_the_deletion_of_a_key_do_not_wait() {
    let team = Team::guarded(&["eu"], &["key", "automation"]);
    let delete = |kind: &str, name: &str| json!({ "kind": kind, "name": name, "op": "delete" });
    let freeze = put("automation", "freeze", &json!({ "reason": "a test" }));
    for change in [freeze, delete("key", "bo")] {
        team.ok("operator", "POST /v1/changes", &set(&[change]));
    }
    // Their opposites wait, so the guard covers both kinds.
    for change in [delete("automation", "freeze"), key("cy", json!({ "role": "viewer" }))] {
        assert_eq!(team.refused("operator", "POST /v1/changes", &set(&[change])), MISSING);
    }
}

/// Returns the value under which the list `cards` stores a card.
fn hash_card(team: &Team, card: &str) -> String {
    let asked = json!({ "flow": "pay", "list": "cards", "field": "card", "value": card });
    team.ok("editor", "POST /v1/trials/entry", &asked)["value"].as_str().unwrap().to_owned()
}

#[test]
fn a_draft_is_published_at_its_time_unless_its_object_has_changed() {
    let team = Team::new(&["eu"], "", json!({}));
    let freeze = put("automation", "freeze", &json!({ "reason": "a test" }));
    team.put(&[freeze]);
    let list = |value| put("list", "cards", &json!({ "entries": [{ "value": value }] }));
    for (name, change) in [
        ("due", put("rule_set", "limits", &rules(5))),
        ("late", list("a")),
        ("called-off", list("b")),
    ] {
        let order = team.save("editor", name, &[change]);
        let schedule = || {
            let order = json!({ "content": order["content"], "at": TimestampMs(now().0 + 1_000) });
            team.send(0, "editor", &format!("POST /v1/drafts/{name}/publish"), &order).unwrap().body
        };
        eventually(schedule, |found| found["state"] == "scheduled");
    }
    team.text("editor", "drafts unschedule called-off");
    team.put(&[list("c"), json!({ "kind": "automation", "name": "freeze", "op": "delete" })]);
    eventually(|| team.state("due"), |state| state == "published");
    assert_eq!(team.get("viewer", "/v1/history?kind=rule_set")["entries"][0]["author"], "editor");
    let alerts =
        eventually(|| team.get("viewer", "/v1/alerts").to_string(), |it| it.contains("draft/late"));
    assert!(!alerts.contains("called-off"), "{alerts}");
    let entries = team.get("viewer", "/v1/objects/list/cards")["body"]["entries"].take();
    assert_eq!(each(&entries, "value"), json!([hash_card(&team, "c")]));
}

#[test]
fn the_admin_port_apply_and_the_watched_folder_stop_at_a_guard() {
    let operator = Operator::new(2);
    let (cluster, bo) = (&operator.cluster, operator.enrol_operator("bo", &["--role", "releaser"]));
    let guard = put("guard", "lists", &json!({ "guard": "lists", "objects": ["list/gambling"] }));
    crate::experiments::support::change(cluster, &[guard]);
    let follower = operator.admin_address(1 - cluster.leader(0));
    let admin = |key, line: &str| {
        operator.run_with(
            key,
            &[&["--node", &follower], &line.split(' ').collect::<Vec<_>>()[..]].concat(),
        )
    };
    let has = |word: &str| {
        cluster
            .get(0, "/v1/objects/list/gambling?consistency=linearizable", 0)
            .unwrap()
            .body
            .to_string()
            .contains(word)
    };

    assert!(admin(&operator.key, "list add gambling tombola").stderr.contains(MISSING));
    admin(&operator.key, "list add gambling tombola --as-draft more").json();
    let content =
        admin(&bo, "drafts show more").json()["draft"]["content"].as_str().unwrap().to_owned();
    assert!(
        !has("tombola")
            && admin(&operator.key, &format!("drafts approve more {content}"))
                .stderr
                .contains("is an author")
    );
    admin(&bo, &format!("drafts approve more {content}")).json();
    let revision = admin(&bo, "drafts publish more").json()["revision"].as_u64().unwrap();
    assert!(has("tombola"));
    let back = format!("rollback --to {} --object list/gambling --why mistake", revision - 1);
    assert!(admin(&bo, &back).stderr.contains(MISSING));
    admin(&bo, &format!("{back} --as-draft back")).json();
    admin(&operator.key, "drafts publish back --emergency now").json();
    assert!(!has("tombola"));
    let steps = admin(&bo, &format!("evidence {revision}")).json()["steps"].take();
    assert_eq!(each(&steps, "stage"), json!(["draft", "draft", "publication"]));

    let run = |line: &str| {
        crate::commands::run(
            cluster.folder.path(),
            &cluster.key,
            &[&line.split(' ').collect::<Vec<_>>()[..], &["--url", &cluster.nodes[0].http]]
                .concat(),
        )
    };
    assert!(run("export copy").status.success());
    let file = operator.path("copy/lists/gambling.csv");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(file, text.replacen("\ncasinos", "\nraffle", 1)).unwrap();
    assert!(String::from_utf8_lossy(&run("apply copy").stderr).contains(MISSING));
    assert!(run("apply copy --as-draft folder").status.success());
    assert_eq!(admin(&bo, "drafts show folder").json()["state"], "waiting");

    let published = admin(&operator.key, "drafts publish folder --emergency now").json();
    let revision = published["revision"].as_u64().unwrap();
    let undo = format!("rollback --to {} --object list/gambling --why mistake", revision - 1);
    admin(&bo, &format!("{undo} --as-draft undo")).json();
    admin(&operator.key, "drafts publish undo --emergency now").json();
    let steps = admin(&bo, &format!("evidence {revision}")).json()["steps"].take();
    assert_eq!(each(&steps, "stage"), json!(["draft", "publication", "rollback"]));

    let node = crate::process::Node::start(
        &[crate::fixture::FILES, &[("guards/g.yaml", "guard: g\nobjects: [list]\n")]].concat(),
    );
    eventually(|| node.get("/v1/objects/guard/g").status, |status| *status == 200);
    std::fs::write(node.folder.join("catalogue/lists/bad_words.csv"), "value\ncasino\nraffle\n")
        .unwrap();
    eventually(|| node.log(), |log| log.contains(MISSING));
    assert!(!node.get("/v1/objects/list/bad_words").text.contains("raffle"));
}

#[test]
fn two_drafts_that_patch_one_guarded_list_merge() {
    let team = Team::guarded(&["eu", "eu"], &["list"]);
    team.approve_and_publish("new", &[put("list", "cards", &json!({ "entries": [] }))]);
    let add = |value: &str| {
        let body = json!({ "add": [{ "value": value }] });
        [json!({ "kind": "list", "name": "cards", "op": "patch", "body": body })]
    };
    let alone = team.send(1, "operator", "POST /v1/changes", &set(&add("a"))).unwrap();
    assert_eq!(alone.body["code"], MISSING);
    let waiting = team.save("releaser", "waiting", &add("a"));
    team.ok("operator", "POST /v1/drafts/waiting/approve", &waiting);
    team.approve_and_publish("faster", &add("b"));
    team.ok("releaser", "POST /v1/drafts/waiting/publish", &waiting);
    let list = team.get("viewer", "/v1/objects/list/cards?consistency=linearizable");
    assert_eq!(
        each(&list["body"]["entries"], "value"),
        json!([hash_card(&team, "b"), hash_card(&team, "a")])
    );
    let history = team.get("viewer", "/v1/history?kind=list&name=cards");
    assert_eq!(history["entries"][0]["patch"], add(&hash_card(&team, "a"))[0]["body"]);
}

#[test]
fn an_approved_draft_is_rolled_out_and_back_without_another_approval() {
    let team = Team::guarded(&["eu"], &["rule_set"]);
    let content = team.save("drafter", "lower", &[put("rule_set", "limits", &rules(50))]);
    let order = |pace: Json| json!({ "content": content["content"], "rollout": pace });
    let line = "POST /v1/drafts/lower/publish";
    let plain = order(json!({ "flow": "pay" }));
    assert_eq!(team.refused("releaser", line, &plain), MISSING);
    team.ok("releaser", "POST /v1/drafts/lower/approve", &content);
    assert_eq!(team.refused("editor", line, &plain), "VD0802");
    let unapproved =
        order(json!({ "flow": "pay", "levels": { "medium": 1, "high": 2, "critical": 3 } }));
    team.refused("releaser", line, &unapproved);
    let revision = team.ok("releaser", line, &plain)["revision"].as_u64().unwrap();
    let phase = || team.get("viewer", "/v1/rollouts/lower")["phase"].clone();
    eventually(phase, |it| it == "shadow");
    assert_eq!(team.pay(0, "card", 70)["outcome"], "approve");
    team.ok(
        "releaser",
        "POST /v1/rollouts/lower:abort",
        &json!({ "request_id": "back", "why": "a test" }),
    );
    eventually(phase, |it| it == "rolled_back");
    assert!(team.stages(revision).to_string().contains("rollout"));

    // A rollout of the same rule set does not hold up an emergency.
    let mut next = team.save("drafter", "next", &[put("rule_set", "limits", &rules(40))]);
    team.ok("releaser", "POST /v1/drafts/next/approve", &next);
    next["rollout"] = json!({ "flow": "pay" });
    team.ok("releaser", "POST /v1/drafts/next/publish", &next);
    let phase = || team.get("viewer", "/v1/rollouts/next")["phase"].clone();
    eventually(phase, |phase| !phase.is_null());

    let mut urgent = team.save("operator", "urgent", &[put("rule_set", "limits", &rules(30))]);
    urgent["emergency"] = json!("an attack at night");
    let published = team.ok("operator", "POST /v1/drafts/urgent/publish", &urgent);
    assert_eq!(published["state"], "published");
}
