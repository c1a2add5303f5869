//! The migration that turns the copied rule sets of arms into differences.
//!
//! No unit changes its arm. The rules that were published since the copy was made now reach all arms.

use verdict_config::ObjectKind;
use verdict_config::definition::ExperimentState;

use crate::catalogue::Catalogue;
use crate::command::Change;
use crate::experiments::read_experiment;
use crate::experiments::rule_sets::{Stored, write_bases};

/// Returns the puts of the experiments that have started and can still be shipped.
pub(super) fn changes(catalogue: &Catalogue) -> Vec<Change> {
    let mut changes = Vec::new();
    for object in catalogue.of_kind(ObjectKind::Experiment) {
        let mut experiment = read_experiment(object);
        if experiment.state.is_active() || experiment.state == ExperimentState::Stopped {
            write_bases(Stored { base: catalogue, latest: catalogue }, catalogue, &mut experiment);
        }

        if !experiment.rule_bases.is_empty() {
            let value = experiment.to_json().to_string();
            changes.push(Change::put(ObjectKind::Experiment, object.id.name.as_str(), value));
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};
    use verdict_config::TimestampMs;
    use verdict_config::definition::{hash_rules, merge_rules};

    use super::*;
    use crate::CLUSTER_VERSION;
    use crate::apply::apply;
    use crate::command::{Author, ChangeSet, Command, Propose};
    use crate::experiments::{find_experiment, restored_value};
    use crate::migrations::state::raise;
    use crate::validate::NoValidation;

    fn store(catalogue: &Catalogue, kind: ObjectKind, name: &str, value: &Json) -> Catalogue {
        let changes = vec![Change::put(kind, name, value.to_string())];
        let change_set = ChangeSet::new(format!("r{}", catalogue.revision()), "w", changes);
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_000) };
        apply(catalogue, &Command::Propose(propose), 0, &NoValidation).unwrap().catalogue
    }

    fn running() -> Json {
        json!({ "experiment": "e", "flow": "pay", "state": "running",
            "started_at": "2026-01-01", "slices": [{ "until": 100, "weights": [50, 50] }],
            "arms": [{ "name": "a", "weight": 50 }, { "name": "b", "weight": 50, "rules": { "pay": "copy" } }] })
    }

    #[test]
    fn a_running_arm_keeps_its_version_of_a_rule_that_has_changed_on_both_sides() {
        let rules = |when: &str| json!({ "rules": [{ "id": "r", "when": when, "flag": "gone" }] });
        let mut catalogue = Catalogue::default().at_version(13);
        for (name, when) in [("pay", "amount > 1"), ("copy", "amount > 2"), ("pay", "amount > 3")] {
            catalogue = store(&catalogue, ObjectKind::RuleSet, name, &rules(when));
        }
        catalogue = store(&catalogue, ObjectKind::Experiment, "e", &running());
        raise(&mut catalogue, CLUSTER_VERSION, 7);

        let value = |name: &str| catalogue.find(ObjectKind::RuleSet, name).unwrap().json().unwrap();
        let bases = find_experiment(&catalogue, "e").unwrap().rule_bases;
        let merged = merge_rules(Some(&bases["b/pay"]), &value("copy"), &value("pay"));
        assert_eq!(merged.value["rules"][0]["when"], "amount > 2");
    }

    #[test]
    fn a_running_arm_gets_the_base_from_which_it_was_copied() {
        let rules = |id: &str| json!({ "rules": [{ "id": id, "when": "amount > 1" }] });
        let mut stored = Catalogue::default().at_version(13);
        for (name, id) in
            [("pay", "oldest"), ("pay", "copied"), ("copy", "tried"), ("pay", "later")]
        {
            stored = store(&stored, ObjectKind::RuleSet, name, &rules(id));
        }
        stored = store(&stored, ObjectKind::Experiment, "e", &running());

        let mut migrated = stored.clone();
        raise(&mut migrated, CLUSTER_VERSION, 7);
        let mut expected = find_experiment(&stored, "e").unwrap();
        expected.rule_bases.insert("b/pay".to_owned(), hash_rules(&rules("copied")));
        assert_eq!(find_experiment(&migrated, "e").unwrap(), expected);

        let then = stored.find(ObjectKind::Experiment, "e").unwrap();
        let restored = restored_value(&migrated, then, stored.revision());
        assert_eq!(restored, Some(expected.to_json().to_string().into_bytes()));
    }
}
