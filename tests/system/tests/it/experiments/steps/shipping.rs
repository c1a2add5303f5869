//! The changes that ship an arm, and their rollback.

use serde_json::{Value as Json, json};
use verdict_config::definition::ExperimentState::{Running, Shipped};
use verdict_config::{Code, ObjectType};
use verdict_consensus::Change;
use verdict_consensus::experiments::{Intent, StateChange};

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
    let edits = json!({ "rules": ["new"], "score": { "levels": value["arms"][1]["levels"] } });
    assert_eq!(shipped.value("flow/shop"), with(flow("shop"), edits));
    let mut limited = Leader { flows: Some(vec!["shop".into()]), ..leader.clone() };
    assert_eq!(limited.verb("e", Shipped), refused(Code::OutOfScope, "alias/champion"));

    leader.send(vec![put("flow/other", &flow("other"))]).unwrap();
    let shipped = ship(&leader);
    assert_eq!(shipped.value("alias/champion")["model"], "old");
    assert_eq!(shipped.value("flow/shop")["models"]["risk"]["model"], "new");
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
