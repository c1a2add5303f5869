//! Tests of repairs between a journal and its copy, and of the bound that journals share.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::{ContentHash, Object};
use verdict_experiments::event::UnitId;
use verdict_journal::flows::NewFlow;
use verdict_journal::{
    CopyFolder, DecisionId, Journal, JournalHost, JournalPart, JournalRole, Policy, RepairSource,
    Sensitive, files, is_intact,
};

use super::copy::{catch_up, hold, link, open, open_copy, write};
use super::support::{Bench, RecordValues, counted, last_file};

/// A journal with two compacted segments and an active one, and its copy.
struct Pair {
    bench: Bench,
    disk: tempfile::TempDir,
    folder: CopyFolder,
    ids: Vec<DecisionId>,
}

impl Pair {
    async fn new() -> (Self, Journal) {
        let (bench, disk) = (Bench::new(), tempfile::tempdir().unwrap());
        let journal = open(&bench);
        let mut ids = Vec::new();
        for unit in 0..9 {
            ids.push(write(&bench, &journal, &unit.to_string()));
            if [2, 5].contains(&unit) {
                journal.compact().unwrap();
            }
        }
        let folder = hold(&journal, disk.path());
        let mut pair = Self { bench, disk, folder, ids };
        pair.push(&journal).await;
        (pair, journal)
    }

    async fn push(&mut self, journal: &Journal) {
        let mut link = link(journal, &mut self.folder).unwrap();
        catch_up(journal, &mut link, &mut self.folder).await;
    }

    /// Repairs the journal as a node does. Returns the parts that stay corrupted.
    fn repair(&self, journal: &Journal) -> Vec<JournalPart> {
        let names = self.folder.holdings().unwrap().into_names();
        let source = RepairSource::Copy { whole_before: self.folder.end().segment() };
        for part in journal.corrupted_parts() {
            for name in part.sources(&names) {
                let bytes = fs::read(self.disk.path().join(&name)).unwrap();
                match part {
                    JournalPart::UnitKeys => journal.restore_keys(0, &bytes).unwrap(),
                    _ => journal.restore(&name, &bytes, source).unwrap(),
                }
            }
            journal.finish_repair(&part).unwrap();
        }
        journal.corrupted_parts()
    }

    fn assert_whole(&self, journal: &Journal, case: &str) {
        for id in &self.ids {
            let sensitive = journal.get(*id).map(|record| record.map(|it| it.sensitive));
            assert_eq!(sensitive, Ok(Some(Sensitive::Plain(b"secret".to_vec()))), "{case}");
        }
    }

    fn assert_copy_is_whole(&self, case: &str) {
        self.assert_whole(&open_copy(&self.bench, self.disk.path(), JournalRole::Copy), case);
    }
}

fn scrub(journal: &Journal) {
    journal.check_presence().unwrap();
    for part in journal.parts() {
        journal.check(&part).unwrap();
    }
}

fn flip(path: PathBuf) {
    let mut bytes = fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn remove(folder: &Path, prefix: &str) {
    for name in files::names(folder).unwrap().iter().filter(|name| name.starts_with(prefix)) {
        fs::remove_file(folder.join(name)).unwrap();
    }
}

type Damage = (&'static str, fn(&Path));

const DAMAGES: [Damage; 9] = [
    ("a flipped block", |it| flip(last_file(it, "segment", ".vp"))),
    ("a flipped frame", |it| flip(last_file(it, "segment", ".vj"))),
    ("a flipped key", |it| flip(it.join("keys/units"))),
    ("no blocks", |it| fs::remove_file(last_file(it, "segment", ".vp")).unwrap()),
    ("no oldest segment", |it| remove(it, "segment-0000000001")),
    ("no active segment", |it| remove(it, "segment-0000000003")),
    ("no segment", |it| remove(it, "segment-")),
    ("no keys", |it| fs::remove_file(it.join("keys/units")).unwrap()),
    ("a flipped block without its index", |it| {
        flip(last_file(it, "segment", ".vp"));
        fs::remove_file(last_file(it, "segment", ".vi")).unwrap();
    }),
];

#[tokio::test]
async fn damage_at_the_owner_leaves_the_copy_whole_and_is_repaired_from_it() {
    for ((case, damage), restarts) in DAMAGES.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let (mut pair, journal) = Pair::new().await;
        let running = Some(journal).filter(|_| !restarts);
        damage(pair.bench.path());
        if restarts {
            // A second start must not forget what the first one has found.
            drop(pair.bench.open());
        }
        let journal = running.unwrap_or_else(|| pair.bench.open().0);
        scrub(&journal);
        pair.ids.push(write(&pair.bench, &journal, "later"));
        pair.push(&journal).await;
        pair.assert_copy_is_whole(case);

        assert_eq!(pair.repair(&journal), [], "{case}");
        journal.set_policy(Policy::default()).unwrap();
        journal.compact().unwrap();
        pair.assert_whole(&journal, case);
        assert_eq!(journal.loss(), None, "{case}");
        pair.push(&journal).await;
        pair.assert_copy_is_whole(case);
        drop(journal);
        let journal = open(&pair.bench);
        scrub(&journal);
        assert_eq!(journal.corrupted_parts(), [], "{case}");
        pair.assert_whole(&journal, case);
    }
}

#[tokio::test]
async fn a_repair_counts_the_events_that_the_start_has_skipped() {
    for (is_cut, has_other_loss) in [(false, false), (true, false), (false, true)] {
        let (mut pair, journal) = Pair::new().await;
        let checkpoint = pair.bench.path().join("windows.checkpoint");
        let before = fs::read(&checkpoint).unwrap();
        for _ in 0..5 {
            let values = RecordValues { key: "card", open: &[7; 100], ..RecordValues::default() };
            pair.bench.append(&journal, values);
        }
        pair.push(&journal).await;
        journal.drain().await;
        drop(journal);

        let segment = last_file(pair.bench.path(), "segment", ".vj");
        let mut bytes = fs::read(&segment).unwrap();
        let damaged = bytes.len() - 500;
        bytes[damaged] ^= 1;
        bytes.truncate(if is_cut { damaged } else { usize::MAX });
        fs::write(segment, bytes).unwrap();
        fs::write(checkpoint, before).unwrap();
        if has_other_loss {
            verdict_journal::note_lost_events(pair.bench.path()).unwrap();
        }

        let journal = pair.bench.open().0;
        assert!(counted(&journal, "card", pair.bench.at()) < 5);
        assert!(journal.lost_until().is_some() && !journal.has_recounted_after(0));

        assert_eq!(pair.repair(&journal), []);
        assert_eq!(counted(&journal, "card", pair.bench.at()), 5);
        assert_eq!(journal.has_recounted_after(0), !has_other_loss);
        assert_eq!(journal.take_repaired().len(), 1);

        drop(journal);
        assert_eq!(counted(&pair.bench.open().0, "card", pair.bench.at()), 5);
    }
}

#[tokio::test]
async fn damage_at_the_holder_is_found_and_sent_again() {
    for (case, damage) in DAMAGES {
        let (mut pair, journal) = Pair::new().await;
        let mut first = link(&journal, &mut pair.folder).unwrap();
        catch_up(&journal, &mut first, &mut pair.folder).await;
        damage(pair.disk.path());
        pair.folder.check_presence().unwrap();
        for name in pair.folder.checked_names().unwrap() {
            pair.folder.check(&name).unwrap();
        }
        let heartbeat = first.next_push(&journal, journal.places().end).unwrap();
        assert!(pair.folder.apply(heartbeat, 0).is_err(), "{case}");
        pair.push(&journal).await;
        assert!(pair.folder.is_complete(), "{case}");
        for name in pair.folder.checked_names().unwrap() {
            assert!(is_intact(&name, &fs::read(pair.disk.path().join(&name)).unwrap()), "{case}");
        }
        pair.assert_copy_is_whole(case);
    }
}

#[tokio::test]
async fn a_stored_flow_that_is_gone_returns_from_the_copy() {
    for ending in [".flow", ".chunk"] {
        let (mut pair, journal) = Pair::new().await;
        let kind = ObjectKind::List;
        let id = ObjectId { kind, name: ObjectName::new(kind, "cards").unwrap() };
        let objects = [Arc::new(Object::new(id, b"[1]".as_slice().into(), 7))];
        let flow = NewFlow { compiled: objects[0].hash, template: b"t".into(), objects: &objects };
        let lease = journal.flows().store(flow).unwrap();
        let hash = ContentHash(lease.template.flow);
        pair.push(&journal).await;
        drop(journal);

        fs::remove_file(last_file(&pair.bench.path().join("flows"), "", ending)).unwrap();
        let journal = open(&pair.bench);
        for _ in 0..2 {
            pair.push(&journal).await;
            pair.repair(&journal);
        }
        assert_eq!(journal.corrupted_parts(), [], "{ending}");
        let copy = open_copy(&pair.bench, pair.disk.path(), JournalRole::Copy);
        for journal in [&journal, &copy] {
            assert_eq!(journal.flows().objects(hash).unwrap()[0].hash, objects[0].hash, "{ending}");
        }
    }
}

#[tokio::test]
async fn a_reader_and_an_heir_detect_damage_and_a_loss_is_reported_once() {
    let (pair, journal) = Pair::new().await;
    drop(journal);
    flip(last_file(pair.bench.path(), "segment", ".vp"));
    flip(last_file(pair.disk.path(), "segment", ".vp"));
    let journal = open(&pair.bench);
    assert!(journal.get(pair.ids[4]).is_err());
    journal.check_suspects().unwrap();
    assert_eq!(pair.repair(&journal), [JournalPart::Segment(2)]);
    assert!(!journal.is_complete());
    journal.give_up(&JournalPart::Segment(2)).unwrap();
    drop(journal);
    let journal = open(&pair.bench);
    scrub(&journal);
    assert!(journal.is_complete());

    remove(pair.disk.path(), "segment-0000000001");
    assert!(!CopyFolder::open(pair.disk.path()).unwrap().is_complete());
    let heir = open_copy(&pair.bench, pair.disk.path(), JournalRole::Inherited);
    assert_eq!(heir.corrupted_parts(), [JournalPart::Segment(1)]);
}

#[tokio::test]
async fn an_old_image_gets_no_link_after_it_has_compacted_other_frames() {
    for is_compacted in [false, true] {
        let (mut pair, journal) = Pair::new().await;
        drop(journal);
        let old = Bench::new();
        let mut copy = std::process::Command::new("cp");
        assert!(
            copy.arg("-a")
                .arg(pair.bench.path().join("."))
                .arg(old.path())
                .status()
                .unwrap()
                .success()
        );
        let journal = open(&pair.bench);
        write(&pair.bench, &journal, "only in the copy");
        if is_compacted {
            journal.compact().unwrap();
        }
        pair.push(&journal).await;
        journal.compact().unwrap();
        assert!(link(&journal, &mut pair.folder).is_some());

        let returned = open(&old);
        for _ in 0..2 {
            write(&old, &returned, "of the old image");
            write(&old, &returned, "of the old image");
            returned.compact().unwrap();
            assert!(link(&returned, &mut pair.folder).is_none());
        }
    }
}

#[tokio::test]
async fn a_reader_skips_a_corrupted_frame_only_after_its_loss_is_named() {
    let (pair, journal) = Pair::new().await;
    let place = journal.place_of(pair.ids[4]).unwrap().unwrap();
    drop(journal);
    let blocks = last_file(pair.bench.path(), "segment", ".vp");
    flip(blocks.clone());
    let journal = open(&pair.bench);
    assert!(journal.counted_at(place).is_err());
    assert_eq!(pair.repair(&journal), []);
    assert!(journal.counted_at(place).unwrap().is_some());

    drop(journal);
    flip(blocks);
    let journal = open(&pair.bench);
    assert!(journal.counted_at(place).is_err());
    journal.give_up(&JournalPart::Segment(2)).unwrap();
    assert!(journal.counted_at(place).unwrap().is_none());
}

#[tokio::test]
async fn no_later_frame_reaches_the_copy_before_a_segment_that_cannot_be_read() {
    let (mut pair, journal) = Pair::new().await;
    let (mut link, end) = (link(&journal, &mut pair.folder).unwrap(), pair.folder.end());
    write(&pair.bench, &journal, "compacted");
    journal.compact().unwrap();
    write(&pair.bench, &journal, "later");
    // As if upkeep had replaced the index after the listing.
    let (index, hidden) =
        (last_file(pair.bench.path(), "segment", ".vi"), pair.bench.path().join("x"));
    fs::rename(&index, &hidden).unwrap();
    let push = link.next_push(&journal, journal.sync_to_end().await.unwrap()).unwrap();
    fs::rename(&hidden, &index).unwrap();
    pair.folder.apply(push, 0).unwrap();
    assert_eq!(pair.folder.end(), end);
    catch_up(&journal, &mut link, &mut pair.folder).await;
    assert_eq!(pair.folder.end(), journal.places().end);
}

#[tokio::test]
async fn a_note_hides_its_unit_also_where_a_backup_has_only_the_tombstone() {
    let (pair, journal) = Pair::new().await;
    let (id, ordered) = (UnitId([1; 16]), Some(pair.bench.at()));
    let note = verdict_journal::ErasureNote::new(journal.folder(), "1", Some(id), ordered).unwrap();
    journal.erase_events("1", id, ordered).unwrap();
    fs::copy(journal.folder().join("tombstones"), pair.disk.path().join("tombstones")).unwrap();
    verdict_journal::erase_in_folder(pair.disk.path(), &[note]).unwrap();
    let restored = open_copy(&pair.bench, pair.disk.path(), JournalRole::Inherited);
    assert!(restored.unscrubbed_units().contains_key(&id));
}

#[tokio::test]
async fn an_heir_detects_that_the_keys_of_its_copy_are_gone() {
    let (pair, _journal) = Pair::new().await;
    fs::remove_file(pair.disk.path().join("keys/units")).unwrap();
    let now = pair.bench.at();
    let (clock, may_expire) = (Arc::new(move || now), Arc::new(|| true));
    let role = JournalRole::Inherited;
    let host = JournalHost { node: 7, role, clock, may_expire, archive: None };
    let (heir, _) = Journal::open_for(pair.disk.path(), pair.bench.options.clone(), host).unwrap();
    assert_eq!(heir.corrupted_parts(), [JournalPart::UnitKeys]);
}

#[tokio::test]
async fn corrupted_or_missing_tombstones_come_back_and_do_not_reach_the_copy() {
    let damages: [fn(PathBuf); 2] = [flip, |path| fs::remove_file(path).unwrap()];
    for damage in damages {
        let (mut pair, journal) = Pair::new().await;
        let (path, [first, second]) = (pair.bench.path().join("tombstones"), [[1; 16], [2; 16]]);
        journal.erase_events("1", UnitId(first), None).unwrap();
        pair.push(&journal).await;
        damage(path.clone());
        scrub(&journal);
        assert_eq!(
            fs::read(&path).unwrap(),
            fs::read(pair.disk.path().join("tombstones")).unwrap()
        );

        drop(journal);
        damage(path);
        let journal = open(&pair.bench);
        journal.erase_events("2", UnitId(second), None).unwrap();
        pair.push(&journal).await;
        assert!(!journal.finish_repair(&journal.corrupted_parts()[0]).unwrap());
        assert_eq!(pair.repair(&journal), []);
        drop(journal);
        let journal = open(&pair.bench);
        assert!([first, second].iter().all(|it| journal.is_erased(UnitId(*it), pair.bench.at())));
    }
}

#[tokio::test]
async fn a_copy_from_before_a_second_compaction_still_continues() {
    let (mut pair, journal) = Pair::new().await;
    assert!(journal.erase_unit("8").await.unwrap());
    journal.compact().unwrap();
    pair.push(&journal).await;
    // Only a node that knows all holds lets frames expire.
    journal.set_policy(Policy { is_current: true, ..Policy::default() }).unwrap();
    journal.compact().unwrap();
    let [own, held] =
        [pair.bench.path(), pair.disk.path()].map(|it| last_file(it, "segment", ".vp"));
    assert_ne!(own.file_name(), held.file_name());
    assert!(link(&journal, &mut pair.folder).is_some());
}

#[test]
fn journals_that_share_a_bound_drop_the_oldest_segments_of_all() {
    let benches = [(); 2].map(|()| {
        Bench::with(|options| (options.segment_bytes, options.bytes_max) = (4_096, 40_000))
    });
    let journals = [0, 1].map(|position| benches[position].open().0);
    let fill = |position: usize| -> Vec<DecisionId> {
        let values = || RecordValues { open: &[7; 900], ..RecordValues::default() };
        (0..30).map(|_| benches[position].append(&journals[position], values()).0).collect()
    };
    benches[0].pass(1_000);
    let (newer, older) = (fill(0), fill(1));
    Journal::share_bound(&journals);
    journals.iter().for_each(|journal| journal.compact().unwrap());
    let bytes: u64 = journals.iter().map(|journal| journal.status().bytes).sum();
    assert!((35_000..=40_100).contains(&bytes), "{bytes}");
    assert!(newer.iter().all(|id| journals[0].contains(*id).unwrap()));
    assert_eq!([older[0], older[29]].map(|id| journals[1].contains(id).unwrap()), [false, true]);
}
