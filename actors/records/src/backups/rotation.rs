//! The deletion of old backups. It goes by their order and not by their dates, which may be wrong.

use std::collections::BTreeSet;

use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;
use verdict_journal::JournalId;

use super::owners::Owners;
use super::ownership::Ownership;
use super::places::{MODELS, Manifest, Places, Step, manifest_object, model_object, time_of};

impl Places {
    /// Deletes the backups that a cluster owns beyond the last `keep`, apart from the last verified one, and the
    /// unfinished ones before `newest`. Those of other clusters stay, so an empty cluster cannot push
    /// them out. For each of `journals`, the newest backup that has it and began before its time stays too.
    pub fn rotate(
        &self,
        newest: &str,
        ownership: &Ownership,
        keep: usize,
        journals: &[(JournalId, TimestampMs)],
    ) -> Step<()> {
        // The backups of an adopted copy go first, then those of ancestors, and the cluster's own last.
        let mut manifests = self.manifests()?;
        manifests.sort_by_key(|manifest| {
            let is_ancestor = ownership.origin.ancestors.contains(&manifest.cluster_id);
            (manifest.cluster_id != ownership.cluster_id, !is_ancestor)
        });
        let own = || manifests.iter().filter(|manifest| ownership.owns(&manifest.cluster_id));
        let ids = || own().map(|manifest| manifest.id.as_str());
        let results = self.results()?;
        let passed = || ids().filter(|id| results.has_passed(id));
        // A failure after a success may be damage, or a store that was away.
        let mut protected = vec![passed().next(), passed().find(|id| !results.has_failed(id))];
        for (journal, before) in journals {
            let mut earlier = own().filter(|manifest| time_of(&manifest.id) < Some(*before));
            let last = earlier.find(|manifest| manifest.journals().any(|part| part.id == *journal));
            protected.push(last.map(|manifest| manifest.id.as_str()));
        }

        // A backup names its owner before it pins files, so the later listing has each running backup.
        let pins = self.data.list("pins/")?;
        let owners = self.owners()?;
        let mut deleted = BTreeSet::new();
        for id in ids().skip(keep.max(1)).filter(|id| !protected.contains(&Some(*id))) {
            self.data.delete(&manifest_object(id))?;
            deleted.insert(id);
        }
        for (id, backup) in &owners.backups {
            let is_abandoned = !backup.is_complete && id.as_str() < newest;
            if is_abandoned && ownership.may_change(backup.owner.as_deref()) {
                deleted.insert(id.as_str());
            }
        }

        // An interrupted rotation of an earlier release leaves pins, which would keep expired records.
        for pin in pins {
            let id = pin.name.split('/').nth(2).unwrap_or_default();
            let is_orphan = time_of(id).is_some() && !owners.backups.contains_key(id);
            if is_orphan && ownership.may_change(None) {
                self.data.delete(&pin.name)?;
            }
        }

        // The owner's name goes last, so that the next rotation finishes an interrupted one.
        for (prefix, position) in [("keys/", 1), ("pins/", 2), ("backups/", 1)] {
            let mut objects = self.store_of(prefix).list(prefix)?;
            objects.sort_by_key(|object| object.name.contains("/owner."));
            for object in objects {
                if object.name.split('/').nth(position).is_some_and(|id| deleted.contains(id)) {
                    self.store_of(prefix).delete(&object.name)?;
                }
            }
        }

        match ownership.may_change(None) {
            true => self.delete_models(newest, &manifests, &owners, &deleted),
            false => Ok(()),
        }
    }

    /// Deletes the models that no backup of any cluster needs.
    fn delete_models(
        &self,
        newest: &str,
        manifests: &[Manifest],
        owners: &Owners,
        deleted: &BTreeSet<&str>,
    ) -> Step<()> {
        let day_before = time_of(newest).map(|date| TimestampMs(date.0 - DAY_MS));
        let mut needed = BTreeSet::new();
        for (id, backup) in owners.backups.iter().filter(|(id, _)| !deleted.contains(id.as_str())) {
            let may_run = id != newest && time_of(id) > day_before;
            match manifests.iter().find(|manifest| manifest.id == *id) {
                Some(manifest) => {
                    needed.extend(manifest.models.iter().map(|hash| model_object(hash)))
                }
                // An unreadable manifest may need any model, and so may another cluster's running backup.
                None if backup.is_complete || may_run => return Ok(()),
                None => {}
            }
        }

        for model in self.data.list(MODELS)? {
            if !needed.contains(&model.name) {
                self.data.delete(&model.name)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::settings::Settings;
    use verdict_store::Store;

    use super::super::verified::Verification;
    use super::*;

    fn open_places(folder: &tempfile::TempDir) -> Places {
        let mut settings = Settings::default();
        settings.archive.url = folder.path().join("data").display().to_string();
        settings.backup.keys.url = folder.path().join("vault").display().to_string();
        Places::open(&settings, None).unwrap().unwrap()
    }

    /// Writes a backup, which is unfinished without a cluster.
    fn put_backup(places: &Places, time: u64, cluster: &str, order: Option<i64>) -> String {
        let id = ulid::Ulid::from_parts(time, 0).to_string();
        let state = places.put_sealed(&id, "state", b"4111-1111".to_vec()).unwrap();
        assert_eq!(places.get(&state).unwrap(), b"4111-1111");
        assert!(!places.data.get(&state.object, None).unwrap().starts_with(b"4111"));
        places.data.put(&format!("pins/journal/{id}"), b"name").unwrap();
        if !cluster.is_empty() {
            places.data.put(&model_object(&id), b"model").unwrap();
            let manifest = serde_json::json!({
                "format": 1, "id": id, "cluster_id": cluster, "lineage": "one", "revision": 1,
                "state": state, "audit": [], "models": [id], "members": [], "order": order,
            });
            places.data.put(&manifest_object(&id), manifest.to_string().as_bytes()).unwrap();
        }
        id
    }

    fn own() -> Ownership {
        Ownership { cluster_id: "own".to_owned(), ..Ownership::default() }
    }

    #[test]
    fn a_restored_cluster_deletes_nothing_of_its_ancestor_before_the_adoption() {
        let folder = tempfile::tempdir().unwrap();
        let places = open_places(&folder);
        let ids = [(1, "own"), (2, "old"), (3, ""), (4, ""), (5, "")]
            .map(|(time, cluster)| put_backup(&places, time, cluster, None));
        places.mark_owner(&ids[2], "old").unwrap();
        let mut restored = own();
        restored.origin.ancestors.push("old".to_owned());

        places.rotate(&ids[4], &restored, 1, &[]).unwrap();
        assert_eq!(count(&places.keys, "keys/"), 5);

        restored.adopted.insert("old".to_owned());
        places.rotate(&ids[4], &restored, 1, &[]).unwrap();
        assert_eq!(places.complete_ids().unwrap(), [ids[0].clone()]);
        assert_eq!(count(&places.keys, "keys/"), 2);
    }

    #[test]
    fn the_backup_of_an_adopted_copy_goes_before_an_older_one_of_production() {
        let folder = tempfile::tempdir().unwrap();
        let places = open_places(&folder);
        let ids = [(1, "old"), (2, "copy"), (3, "own")]
            .map(|(time, cluster)| put_backup(&places, time, cluster, None));
        let mut restored = own();
        restored.origin.ancestors.push("old".to_owned());
        restored.adopted.extend(["old".to_owned(), "copy".to_owned()]);

        places.rotate(&ids[2], &restored, 2, &[]).unwrap();
        assert_eq!(places.complete_ids().unwrap(), [ids[2].clone(), ids[0].clone()]);
    }

    fn count(store: &Store, prefix: &str) -> usize {
        store.list(prefix).unwrap().len()
    }

    #[test]
    fn rotation_keeps_the_newest_backups_and_those_of_other_clusters() {
        let folder = tempfile::tempdir().unwrap();
        let places = open_places(&folder);
        // The third backup is unfinished, and the fifth is running.
        let ids = [(1, "other"), (2, "own"), (3, ""), (4, "own"), (5, "")]
            .map(|(time, lineage)| put_backup(&places, time, lineage, None));
        let orphan = format!("pins/journal/{}", ulid::Ulid::from_parts(1, 1));
        places.data.put(&orphan, b"name").unwrap();

        places.rotate(&ids[4], &own(), 1, &[]).unwrap();
        assert_eq!(places.complete_ids().unwrap(), [ids[3].clone(), ids[0].clone()]);
        let left = ["pins/", MODELS, "keys/"].map(|prefix| count(&places.data, prefix));
        assert_eq!((left, count(&places.keys, "keys/")), ([3, 2, 0], 3));
    }

    #[test]
    fn a_deleted_backup_leaves_no_folder() {
        let folder = tempfile::tempdir().unwrap();
        let places = open_places(&folder);
        let [old, new] = [1, 2].map(|time| put_backup(&places, time, "own", None));
        places.data.put(&format!("backups/{old}/members/1/rows.json"), b"{}").unwrap();

        places.rotate(&new, &own(), 1, &[]).unwrap();
        let backups = folder.path().join("data/backups");
        assert!(!backups.join(old).exists());
        assert!(backups.join(new).exists());
    }

    #[test]
    fn rotation_keeps_the_last_verified_backup() {
        let folder = tempfile::tempdir().unwrap();
        let places = open_places(&folder);
        let ids = [1, 2, 3, 4, 5].map(|time| put_backup(&places, time, "own", None));
        let note = |position: usize, fault: Option<&str>| {
            let (backup, fault) = (ids[position].clone(), fault.map(str::to_owned));
            places.put_verification(&Verification { backup, at: TimestampMs(9), fault }).unwrap();
        };
        let rotate = || {
            places.rotate(&ids[4], &own(), 1, &[]).unwrap();
            let left = places.complete_ids().unwrap();
            (0..5).filter(|position| left.contains(&ids[*position])).collect::<Vec<usize>>()
        };
        (0..3).for_each(|position| note(position, None));
        note(2, Some("the store is away"));
        note(3, Some("a file is corrupted"));
        assert_eq!(rotate(), [1, 2, 4]);
        note(2, None);
        assert_eq!(rotate(), [2, 4]);
        note(4, None);
        assert_eq!(rotate(), [4]);
    }

    #[test]
    fn a_backup_with_a_date_in_the_future_goes_in_its_turn() {
        let folder = tempfile::tempdir().unwrap();
        let places = open_places(&folder);
        put_backup(&places, 9_000, "own", None);
        let later = put_backup(&places, 5, "own", Some(9_001));
        places.rotate(&later, &own(), 1, &[]).unwrap();
        assert_eq!(places.complete_ids().unwrap(), [later]);
        assert_eq!((count(&places.data, "pins/"), count(&places.keys, "keys/")), (1, 1));
    }
}
