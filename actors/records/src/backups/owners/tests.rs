//! Tests of the relations between the clusters of one store.

use std::time::Duration;

use verdict_config::TimestampMs;
use verdict_config::settings::Settings;
use verdict_config::time::DAY_MS;

use super::super::places::manifest_object;
use super::super::succession::describe_late_adoption;
use super::*;

fn open_places(folder: &tempfile::TempDir) -> Places {
    let mut settings = Settings::default();
    settings.archive.url = folder.path().display().to_string();
    let places = Places::open(&settings, None).unwrap().unwrap();
    places.data.check_region("local", &[]).unwrap();
    places
}

fn put_released_backup(places: &Places, time: u64, cluster: &str) -> String {
    let id = ulid::Ulid::from_parts(time, 0).to_string();
    let state = places.put_sealed(&id, "state", Vec::new()).unwrap();
    let manifest = serde_json::json!({
        "format": 1, "id": id, "cluster_id": cluster, "lineage": "one", "revision": 1,
        "state": state, "audit": [], "models": [], "members": [],
    });
    places.data.put(&manifest_object(&id), manifest.to_string().as_bytes()).unwrap();
    id
}

fn founded() -> Ownership {
    Ownership { cluster_id: "production".to_owned(), ..Ownership::default() }
}

fn restore(places: &Places, parent: &Ownership, cluster_id: &str, time: i64) -> Ownership {
    let restored = parent.clone().restored(TimestampMs(time), BTreeSet::new());
    let restored = Ownership { cluster_id: cluster_id.to_owned(), ..restored };
    places.publish(&restored).unwrap();
    restored
}

#[test]
fn erasures_of_a_successor_hold_for_old_backups_and_those_of_a_copy_do_not() {
    let folder = tempfile::tempdir().unwrap();
    let places = open_places(&folder);
    places.mark_owner(&put_released_backup(&places, 1, "production"), "production").unwrap();
    let staging = restore(&places, &founded(), "staging", 2);
    places.publish(&founded()).unwrap();

    // Production is lost, while staging goes on.
    let mut successor = restore(&places, &founded(), "successor", 3);
    restore(&places, &staging, "second-staging", 4);
    places.publish(&staging).unwrap();

    let owners = places.owners().unwrap();
    assert!(owners.erases_in_backups("successor", "production"));
    assert!(!owners.erases_in("successor", "production"));
    assert!(owners.supersedes("successor", "production"));
    for copy in ["staging", "second-staging"] {
        assert!(!owners.erases_in_backups(copy, "production"));
        assert!(!owners.supersedes(copy, "production") && !owners.supersedes(copy, "successor"));
        assert!(owners.supersedes("successor", copy));
    }

    // The adoption of a copy cleans up its backups, and does not bring its erasures.
    successor.adopted.extend(["production".to_owned(), "staging".to_owned()]);
    restore(&places, &founded(), "late-staging", 5);
    places.publish(&successor).unwrap();

    let owners = places.owners().unwrap();
    assert!(!owners.erases_in_backups("staging", "successor"));
    assert!(!owners.erases_in_backups("late-staging", "production"));
}

#[test]
fn only_its_backups_show_that_a_cluster_of_an_earlier_release_runs() {
    let folder = tempfile::tempdir().unwrap();
    let places = open_places(&folder);
    put_released_backup(&places, 1, "lost");
    put_released_backup(&places, 2, "production");
    restore(&places, &founded(), "new", 3);

    let owners = places.owners().unwrap();
    assert!(owners.supersedes("production", "lost") && !owners.succeeds("lost", "production"));
    assert!(owners.erases_in_backups("new", "lost"));
    assert!(owners.erases_in_backups("new", "production"));
    assert!(!owners.supersedes("new", "production"));

    put_released_backup(&places, 4, "production");
    assert!(!places.owners().unwrap().erases_in_backups("new", "production"));
}

#[test]
fn a_test_cluster_from_after_the_loss_destroys_no_key_and_can_be_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let places = open_places(&folder);
    places.mark_owner(&put_released_backup(&places, 1, "production"), "production").unwrap();
    restore(&places, &founded(), "staging", 2);
    let first = restore(&places, &founded(), "first", 3);
    let mut second = restore(&places, &first, "second", 4);
    second.adopted.extend(["production".to_owned(), "first".to_owned()]);

    let owners = places.owners().unwrap().with(&second);
    assert!(owners.destroys_keys_of("first", "production"));
    assert!(owners.supersedes("first", "production"));
    assert!(!owners.destroys_keys_of("staging", "production"));
    assert!(!owners.supersedes("staging", "production"));
    assert!(owners.erases_in_backups("staging", "production"));

    second.origin.ignored.insert("staging".to_owned());
    let owners = owners.with(&second);
    assert!(!owners.erases_in_backups("staging", "production"));
    assert!(owners.ignoring(BTreeSet::from(["unknown".to_owned()])).is_err());
}

#[test]
fn an_adoption_is_late_only_while_no_cluster_writes_the_archive() {
    let folder = tempfile::tempdir().unwrap();
    let places = open_places(&folder);
    let is_late = |cluster: &str, days: i64| {
        let daily = Duration::from_secs(86_400);
        let now = TimestampMs(10 + days * DAY_MS);
        describe_late_adoption(&places.owners().unwrap(), cluster, daily, now).is_some()
    };
    places.mark_owner(&put_released_backup(&places, 1, "production"), "production").unwrap();
    restore(&places, &founded(), "beside", 2);
    places.publish(&founded()).unwrap();
    let mut successor = restore(&places, &founded(), "successor", 3);

    assert_eq!([0, 1, 3].map(|days| is_late("successor", days)), [false, true, true]);
    assert_eq!([0, 1, 3].map(|days| is_late("beside", days)), [false, false, true]);

    put_released_backup(&places, 2 * DAY_MS.unsigned_abs(), "production");
    assert!(!is_late("beside", 3));

    successor.adopted.insert("production".to_owned());
    places.publish(&successor).unwrap();
    put_released_backup(&places, 8 * DAY_MS.unsigned_abs(), "successor");
    assert!(!is_late("successor", 9) && !is_late("beside", 9));
}
