//! Tests of the migration of a catalogue, by its entry and in memory.

use verdict_config::TimestampMs;

use super::*;
use crate::command::Command;
use crate::validate::NoValidation;

fn held_catalogue() -> Catalogue {
    let changes = vec![
        Change::put(ObjectKind::Member, VERSION_HOLD_NAME, r#"{"version":13}"#),
        Change::put(ObjectKind::List, "cards", r#"{"entries":[]}"#),
    ];
    let change_set = ChangeSet::new("hold", "an upgrade", changes);
    let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_000) };
    let older = Catalogue::default().at_version(13);
    crate::apply(&older, &Command::Propose(propose), 1, &NoValidation).unwrap().catalogue
}

#[test]
fn the_entry_deletes_a_hold_in_a_revision_of_its_own() {
    let mut catalogue = held_catalogue();
    raise(&mut catalogue, CLUSTER_VERSION, 7);

    assert!(!is_pending(&catalogue));
    assert!(catalogue.find(ObjectKind::Member, VERSION_HOLD_NAME).is_none());
    assert_eq!(catalogue.find(ObjectKind::List, "cards").unwrap().revision, 1);

    let head = &catalogue.history_entries().next().unwrap().head;
    assert_eq!((head.revision, head.log_index, head.at), (2, 7, TimestampMs(1_000)));
    assert_eq!(head.author.name, MIGRATION_AUTHOR);
}

#[test]
fn a_migration_in_memory_has_the_same_objects_and_takes_no_revision() {
    let stored = Arc::new(held_catalogue());
    let served = in_memory(&stored);
    let mut raised = Catalogue::clone(&stored);
    raise(&mut raised, CLUSTER_VERSION, 7);

    assert_eq!(served.objects_by_id(), raised.objects_by_id());
    assert_eq!((served.revision(), served.history_len()), (1, stored.history_len()));
    assert!(Arc::ptr_eq(&in_memory(&served), &served));
}

#[test]
fn a_migration_without_changes_makes_a_revision_for_another_evaluation() {
    for (from, revision) in [(2, 1), (10, 1), (12, 1), (13, 1)] {
        let mut catalogue = Catalogue::default().at_version(from);
        raise(&mut catalogue, CLUSTER_VERSION, 7);
        assert_eq!(catalogue.revision(), revision, "from version {from}");
    }
}

#[test]
fn no_rollback_brings_a_hold_back() {
    let mut catalogue = held_catalogue();
    raise(&mut catalogue, CLUSTER_VERSION, 7);

    let refused = crate::plan_rollback(&catalogue, "back", "w", 1, &[]).unwrap_err();
    assert!(format!("{refused:?}").contains("nothing to roll back"), "{refused:?}");
}
