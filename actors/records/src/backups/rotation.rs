//! The deletion of old backups. It goes by their order and not by their dates, which may be wrong.

use std::collections::BTreeSet;

use verdict_config::TimestampMs;
use verdict_journal::JournalId;

use super::places::{MODELS, Manifest, Places, Step, manifest_object, model_object, time_of};

impl Places {
    /// Deletes the backups of a lineage beyond the last `keep`, apart from the last verified one, and the
    /// unfinished ones before `newest`. Those of other clusters stay, so an empty cluster cannot push
    /// them out. For each of `journals`, the newest backup that has it and began before its time stays too.
    pub fn rotate(
        &self,
        newest: &str,
        lineage: &str,
        keep: usize,
        journals: &[(JournalId, TimestampMs)],
    ) -> Step<()> {
        let (mut kept, manifests) = (self.complete_ids()?, self.manifests()?);
        let own = || manifests.iter().filter(|manifest| manifest.lineage == lineage);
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
        let mut deleted = BTreeSet::new();
        for id in ids().skip(keep.max(1)).filter(|id| !protected.contains(&Some(*id))) {
            self.data.delete(&manifest_object(id))?;
            kept.retain(|other| other != id);
            deleted.insert(id);
        }
        let is_over = |id: &str| {
            let is_kept = kept.iter().any(|other| other == id);
            deleted.contains(id) || (time_of(id).is_some() && id < newest && !is_kept)
        };
        for (prefix, position) in [("keys/", 1), ("backups/", 1), ("pins/", 2)] {
            for object in self.store_of(prefix).list(prefix)? {
                if object.name.split('/').nth(position).is_some_and(is_over) {
                    self.store_of(prefix).delete(&object.name)?;
                }
            }
        }
        let known: Vec<&Manifest> = manifests.iter().filter(|it| kept.contains(&it.id)).collect();
        let hashes = known.iter().flat_map(|manifest| &manifest.models);
        let needed: BTreeSet<String> = hashes.map(|hash| model_object(hash)).collect();
        // A manifest that cannot be read may need any model.
        for model in self.data.list(MODELS)?.iter().filter(|_| known.len() == kept.len()) {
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

    /// Writes a backup, which is unfinished without a lineage.
    fn put_backup(places: &Places, time: u64, lineage: &str, order: Option<i64>) -> String {
        let id = ulid::Ulid::from_parts(time, 0).to_string();
        let state = places.put_sealed(&id, "state", b"4111-1111".to_vec()).unwrap();
        assert_eq!(places.get(&state).unwrap(), b"4111-1111");
        assert!(!places.data.get(&state.object, None).unwrap().starts_with(b"4111"));
        places.data.put(&format!("pins/journal/{id}"), b"name").unwrap();
        if !lineage.is_empty() {
            places.data.put(&model_object(&id), b"model").unwrap();
            let manifest = serde_json::json!({
                "format": 1, "id": id, "cluster_id": "c", "lineage": lineage, "revision": 1,
                "state": state, "audit": [], "models": [id], "members": [], "order": order,
            });
            places.data.put(&manifest_object(&id), manifest.to_string().as_bytes()).unwrap();
        }
        id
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
        places.rotate(&ids[4], "own", 1, &[]).unwrap();
        assert_eq!(places.complete_ids().unwrap(), [ids[3].clone(), ids[0].clone()]);
        let left = ["pins/", MODELS, "keys/"].map(|prefix| count(&places.data, prefix));
        assert_eq!((left, count(&places.keys, "keys/")), ([3, 2, 0], 3));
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
            places.rotate(&ids[4], "own", 1, &[]).unwrap();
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
        places.rotate(&later, "own", 1, &[]).unwrap();
        assert_eq!(places.complete_ids().unwrap(), [later]);
        assert_eq!((count(&places.data, "pins/"), count(&places.keys, "keys/")), (1, 1));
    }
}
