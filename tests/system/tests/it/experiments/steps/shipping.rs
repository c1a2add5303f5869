//! The changes that ship an arm, and their rollback.

use serde_json::{Value as Json, json};
use verdict_compiler::{CatalogueObjects, CompileOptions, check_catalogue, compile};
use verdict_config::definition::ExperimentState::{Archived, Running, Shipped, Stopped};
use verdict_config::{Code, ObjectType};
use verdict_consensus::Change;
use verdict_consensus::experiments::{Intent, StateChange};
use verdict_rules::RuleLimits;

use super::leader::{Leader, experiment, flag, flag_draft, put, refused, with};
use crate::experiments::support::draft;

/// Ships the experiment `e`, and checks that one rollback would restore every byte.
fn ship(leader: &Leader) -> Leader {
    let hashes = |leader: &Leader| leader.catalogue.objects().map(|it| it.hash).collect::<Vec<_>>();
    let (mut shipped, before) = (leader.clone(), leader.catalogue.revision());
    assert_eq!(shipped.verb("e", Shipped), Ok(before + 1));
    let mut restored = shipped.clone();
    restored.roll_back(before).unwrap();
    assert_eq!(hashes(&restored), hashes(leader));
    shipped
}

#[test]
fn a_shipped_variant_stays_inside_the_limits_of_its_flag() {
    let mut leader = Leader::running(&flag_draft("e"));
    let limited = flag(json!({ "experiment": "e", "regions": ["eu"] }));
    leader
        .send(vec![put("flag/f", &flag(json!({ "experiment": "e" }))), put("flag/g", &limited)])
        .unwrap();
    let shipped = ship(&leader);
    assert_eq!(shipped.value("flag/f"), flag(json!({ "defaultVariant": "on" })));
    let rollout = json!({ "variant": "on", "percent": 100 });
    assert_eq!(shipped.value("flag/g"), flag(json!({ "regions": ["eu"], "rollout": rollout })));
}

#[test]
fn a_variant_that_nobody_would_get_is_not_shipped() {
    let mut leader = Leader::running(&flag_draft("e"));
    let pinned =
        flag(json!({ "experiment": "e", "targeting": { "if": [{ "var": "x" }, "off", "off"] } }));
    leader.send(vec![put("flag/f", &pinned)]).unwrap();
    assert_eq!(leader.verb("e", Shipped), refused(Code::ExperimentState, "state"));
}

fn flow(name: &str) -> Json {
    json!({ "flow": name, "fields": {}, "models": { "risk": { "model": "champion" } } })
}

fn model_and_rules(name: &str) -> [Change; 2] {
    let model = serde_json::from_str(ObjectType::Model.properties().example.1).unwrap();
    let rules = json!({ "rule_set": name, "flow": "shop", "rules": [] });
    [put(&format!("model/{name}"), &model), put(&format!("rule_set/{name}"), &rules)]
}

#[test]
fn an_alias_moves_only_if_no_other_flow_uses_it() {
    let mut value = with(draft("e"), json!({ "flow": "shop" }));
    value["arms"][1]["models"] = json!({ "risk": "new" });
    value["arms"][1]["rules"] = json!({ "old": "new" });
    let mut objects = ["old", "new"].map(model_and_rules).concat();
    objects.push(put("alias/champion", &json!({ "model": "old", "owner": "ann" })));
    objects.push(put("flow/shop", &with(flow("shop"), json!({ "rules": ["old"] }))));
    objects.push(experiment(&value));
    let mut leader = Leader { compiles: false, ..Leader::with(objects) };
    leader.verb("e", Running).unwrap();

    let shipped = ship(&leader);
    assert_eq!(shipped.value("alias/champion"), json!({ "model": "new", "owner": "ann" }));
    let edits = json!({ "rules": ["old"], "score": { "levels": value["arms"][1]["levels"] } });
    assert_eq!(shipped.value("flow/shop"), with(flow("shop"), edits));
    let mut limited = Leader { flows: Some(vec!["shop".into()]), ..leader.clone() };
    assert_eq!(limited.verb("e", Shipped), refused(Code::OutOfScope, "alias/champion"));

    leader.send(vec![put("flow/other", &flow("other"))]).unwrap();
    let shipped = ship(&leader);
    assert_eq!(shipped.value("alias/champion")["model"], "old");
    assert_eq!(shipped.value("flow/shop")["models"]["risk"]["model"], "new");
}

fn put_rules(name: &str, ids: &[&str]) -> Change {
    put(&format!("rule_set/{name}"), &rules(name, ids))
}

fn rules(name: &str, ids: &[&str]) -> Json {
    let rule = |id: &&str| json!({ "id": id, "when": "amount > 5", "then": { "points": 1 } });
    json!({ "rule_set": name, "flow": "pay", "rules": ids.iter().map(rule).collect::<Json>() })
}

/// Returns the name and the rules of each set that the flow has compiled.
fn served_rules(leader: &Leader) -> Json {
    let options = CompileOptions { limits: RuleLimits::default(), check: false };
    let state = compile(&CatalogueObjects::from(&leader.catalogue), None, options).state.unwrap();
    let sets = state.flows["pay"].flow.rule_sets().map(|set| {
        let ids: Vec<&str> = set.rules().iter().map(|rule| &*rule.id).collect();
        json!([&**set.name(), ids])
    });
    sets.collect()
}

#[test]
fn a_published_rule_reaches_every_arm_and_stays_after_shipping() {
    let edited = json!([{ "kind": "rule_set", "name": "risk", "body": rules("risk", &["tried"]) }]);
    for (field, value, name) in
        [("changes", edited, "risk"), ("rules", json!({ "risk": "copy" }), "copy")]
    {
        let mut leader = Leader::with(vec![put_rules("risk", &["dropped"])]);
        let mut tested = draft("e");
        tested["arms"][1][field] = value;
        let flow = with(leader.value("flow/pay"), json!({ "rules": ["risk"] }));
        let mut objects = vec![put("flow/pay", &flow), experiment(&tested)];
        objects.extend((name == "copy").then(|| put_rules("copy", &["tried"])));
        leader.send(objects).unwrap();

        leader.send(vec![put_rules("risk", &["dropped", "early"])]).unwrap();
        leader.verb("e", Running).unwrap();
        leader.send(vec![put_rules("risk", &["dropped", "early", "late"])]).unwrap();
        let expected =
            json!([["risk", ["dropped", "early", "late"]], [name, ["tried", "early", "late"]]]);
        assert_eq!(served_rules(&leader), expected);

        let shipped = ship(&leader);
        assert_eq!(served_rules(&shipped), json!([["risk", ["tried", "early", "late"]]]));
        assert_eq!(shipped.value("rule_set/copy"), Json::Null);

        let mut published = rules("risk", &["tried"]);
        published["rules"][0]["when"] = json!("amount > 6");
        let objects = CatalogueObjects::from(&leader.catalogue);
        let overridden = objects.changed(&[put("rule_set/risk", &published)]);
        let findings = check_catalogue(&overridden, None, RuleLimits::default()).findings;
        assert!(findings.iter().any(|finding| finding.kind == "overridden_arm"), "{findings:?}");

        leader.verb("e", Stopped).unwrap();
        leader.verb("e", Archived).unwrap();
        assert_eq!(leader.value("rule_set/copy"), Json::Null);
    }
}

#[test]
fn an_arm_leaves_its_regions_only_with_a_confirmation_and_the_scope_for_it() {
    let mut leader =
        Leader::with(vec![experiment(&with(draft("e"), json!({ "regions": ["eu"] })))]);
    leader.regions = Some(vec!["eu".into()]);
    leader.verb("e", Running).unwrap();
    assert_eq!(leader.verb("e", Shipped), refused(Code::ExperimentState, "state"));
    let confirmed = Intent::State(StateChange { everyone: true, ..leader.step("e", Shipped) });
    assert_eq!(leader.request(&confirmed), refused(Code::OutOfScope, "flow/pay"));
    (leader.regions, leader.flows) = (None, Some(vec!["pay".into()]));
    leader.request(&confirmed).unwrap();
    let variants = experiment(&with(flag_draft("v"), json!({ "flow": "pay" })));
    assert_eq!(leader.send(vec![variants]), refused(Code::OutOfScope, "experiment/v"));
}
