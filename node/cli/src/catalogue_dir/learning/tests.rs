//! A folder with version 1, and a cluster that has promoted the versions 2 and 3.

use verdict_config::ObjectKind::{Alias, Flow, Learning, Lineage, Model, Rollout};
use verdict_config::catalogue::SourceObject;

use super::*;

fn model(number: u32) -> Json {
    json!({ "manifest": { "version": number.to_string() }, "content_hash": format!("0{number}") })
}

/// Returns the flow with the thresholds of a version.
fn flow(number: u32) -> Json {
    let levels = json!({ "medium": 0.01, "high": f64::from(number) / 10.0, "critical": 0.9 });
    json!({ "models": { "risk": { "model": "risk" } }, "score": { "levels": levels } })
}

#[derive(Default)]
struct Team {
    folder: CatalogueText,
    present: BTreeMap<ObjectId, PresentObject>,
}

impl Team {
    fn new(has_alias: bool) -> Self {
        let mut team = Self::default();
        for number in [2, 3] {
            let comparison = json!({ "moves_thresholds": true,
                "champion": { "thresholds": thresholds_of(&flow(number - 1)) },
                "challenger": { "thresholds": thresholds_of(&flow(number)) } });
            let lineage = json!({ "definition": { "learning": "risk", "flow": "pay" },
                "number": number, "parent": model(number - 1)["content_hash"],
                "report": { "comparison": comparison } });
            team.store(Lineage, &format!("0{number}"), lineage);
            team.store(Model, &format!("risk-v{number}"), model(number));
            team.store(Rollout, &format!("risk-v{number}"), json!({}));
        }

        team.write(Flow, "pay", flow(1));
        team.store(Flow, "pay", flow(3));
        if has_alias {
            team.write(Model, "first", model(1));
            team.store(Model, "first", model(1));
            team.write(Alias, "risk", json!({ "model": "first" }));
            team.store(Alias, "risk", json!({ "model": "risk-v3" }));
        } else {
            team.write(Model, "risk", model(1));
            team.store(Model, "risk", model(3));
        }
        team
    }

    fn store(&mut self, kind: ObjectKind, name: &str, body: Json) {
        self.present.insert(object_id(kind, name).unwrap(), PresentObject { revision: 1, body });
    }

    fn write(&mut self, kind: ObjectKind, name: &str, body: Json) {
        let id = object_id(kind, name).unwrap();
        let object = SourceObject { id, body, file: String::new(), ownership_file: None };
        self.folder.objects.insert(object.id.clone(), object);
    }

    /// Checks the values that an apply with pruning puts, by name, and a part of its warnings.
    #[track_caller]
    fn check(&self, force: bool, expected: &Json, warning: &str) {
        let mut changes = crate::catalogue_dir::changes(&self.folder, &self.present, true).unwrap();
        let notes = keep_learnt(&self.folder, &self.present, &mut changes, force);
        let notes: String = notes.into_iter().map(|note| note.text + "\n").collect();
        keep_versions(&self.folder, &self.present, &mut changes);

        let mut values = json!({});
        for change in changes {
            values[&change.name] = serde_json::from_slice(&change.body.unwrap()).unwrap();
        }
        assert_eq!(values, *expected);
        assert!(notes.contains(warning), "{notes}");
    }
}

#[test]
fn a_descendant_stays_with_its_thresholds_while_other_edits_apply() {
    for has_alias in [false, true] {
        let mut team = Team::new(has_alias);
        team.check(false, &json!({}), "keeps the promoted version");

        let [edited, merged] = [1, 3].map(|number| {
            let mut flow = flow(number);
            flow["description"] = "Payments.".into();
            flow
        });
        team.write(Flow, "pay", edited);
        team.check(false, &json!({ "pay": merged }), "keeps the thresholds");
    }
}

#[test]
fn a_folder_without_the_model_keeps_the_thresholds() {
    let mut team = Team::new(false);
    team.folder.objects.retain(|id, _| id.kind == Flow);

    let mut changes = crate::catalogue_dir::changes(&team.folder, &team.present, false).unwrap();
    assert_eq!(keep_learnt(&team.folder, &team.present, &mut changes, false).len(), 1);
    assert_eq!(changes, []);
}

#[test]
fn edited_thresholds_apply_and_their_revert_brings_back_the_promoted_ones() {
    let mut team = Team::new(false);
    team.write(Flow, "pay", flow(5));
    team.check(false, &json!({ "pay": flow(5) }), "gets the folder's thresholds");

    team.store(Flow, "pay", flow(5));
    team.write(Flow, "pay", flow(1));
    team.check(false, &json!({ "pay": flow(3) }), "returns to the thresholds");
}

#[test]
fn a_forced_or_a_new_model_replaces_the_promotion_with_the_folders_thresholds() {
    let warning = "replaces the promoted version";
    let mut team = Team::new(false);
    team.check(true, &json!({ "pay": flow(1), "risk": model(1) }), warning);
    team.write(Model, "risk", model(7));
    team.check(false, &json!({ "pay": flow(1), "risk": model(7) }), warning);

    let mut team = Team::new(true);
    team.write(Model, "first", model(7));
    let expected = json!({ "pay": flow(1), "first": model(7), "risk": { "model": "first" } });
    team.check(false, &expected, warning);
}

#[test]
fn a_pause_stays_until_the_file_names_it() {
    let mut team = Team::new(false);
    team.store(Learning, "risk", json!({ "paused": true }));
    team.write(Learning, "risk", json!({}));
    team.check(false, &json!({}), "stays paused");

    team.write(Learning, "risk", json!({ "paused": false }));
    team.check(false, &json!({ "risk": { "paused": false } }), "keeps the promoted version");
}

#[test]
fn an_export_from_before_a_rollback_does_not_undo_it() {
    let mut team = Team::new(false);
    team.write(Model, "risk", model(3));
    team.write(Flow, "pay", flow(3));
    team.store(Model, "risk", model(2));
    team.store(Flow, "pay", flow(2));
    team.store(ObjectKind::RolloutState, "risk-v3", json!({ "phase": "rolled_back" }));

    team.check(false, &json!({}), "risk-v3 was rolled back");
    team.check(true, &json!({ "pay": flow(3), "risk": model(3) }), "replaces the promoted");
}
