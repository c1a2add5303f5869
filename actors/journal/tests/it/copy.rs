//! Tests of a journal's copy, with the owner and the holder in one process.

use std::path::Path;
use std::sync::Arc;

use verdict_experiments::event::UnitId;
use verdict_journal::{
    CopyFolder, CopyLink, DecisionId, FileKind, Journal, JournalHost, JournalRole, Likeness,
    Policy, Push, Sensitive, files,
};

use super::support::{Bench, RecordValues};

pub fn open(bench: &Bench) -> Journal {
    let (journal, _) = bench.open();
    journal.install_window_key([1; 32]).unwrap();
    journal.set_policy(Policy::default()).unwrap();
    journal
}

pub fn write(bench: &Bench, journal: &Journal, unit: &str) -> DecisionId {
    let (unit, sensitive, open) = (Some(unit), Some(&b"secret"[..]), &[7; 50_000][..]);
    bench.append(journal, RecordValues { unit, sensitive, open, ..Default::default() }).0
}

pub fn hold(journal: &Journal, path: &Path) -> CopyFolder {
    let master = std::fs::read(journal.folder().join("keys/master")).unwrap();
    CopyFolder::create(path, journal.id(), &master).unwrap()
}

pub fn link(journal: &Journal, folder: &mut CopyFolder) -> Option<CopyLink> {
    let holdings = folder.begin().unwrap();
    let continues = journal.compare(&holdings) == Likeness::Same
        || journal.has_frames(&folder.witnesses().unwrap()).unwrap();
    continues.then(|| CopyLink::new(journal, holdings).unwrap())
}

async fn next(journal: &Journal, link: &mut CopyLink) -> Push {
    link.next_push(journal, journal.sync_to_end().await.unwrap()).unwrap()
}

pub async fn catch_up(journal: &Journal, link: &mut CopyLink, folder: &mut CopyFolder) {
    while !link.is_idle(journal) {
        folder.apply(next(journal, link).await, 0).unwrap();
    }
}

pub fn open_copy(bench: &Bench, path: &Path, role: JournalRole) -> Journal {
    let now = bench.at();
    let (clock, may_expire) = (Arc::new(move || now), Arc::new(|| true));
    let host = JournalHost { node: 7, role, clock, may_expire, archive: None };
    let (journal, report) = Journal::open_for(path, bench.options.clone(), host).unwrap();
    assert_eq!(report.damage, []);
    journal
}

#[tokio::test]
async fn a_copy_gets_new_frames_first_and_follows_compaction() {
    let bench = Bench::with(|options| options.segment_bytes = 2 << 20);
    let ((journal, _), disk) = (bench.open(), [(); 2].map(|()| tempfile::tempdir().unwrap()));
    let mut ids: Vec<_> = (0..100).map(|unit| write(&bench, &journal, &unit.to_string())).collect();
    let [mut folder, mut partial] = [0, 1].map(|place| hold(&journal, disk[place].path()));
    let mut first = link(&journal, &mut partial).unwrap();
    partial.apply(next(&journal, &mut first).await, 0).unwrap();
    assert_eq!((partial.end(), partial.is_complete()), (journal.places().end, false));
    let copy = open_copy(&bench, disk[1].path(), JournalRole::Copy);
    assert_eq!([ids[0], ids[99]].map(|id| copy.contains(id).unwrap()), [false, true]);

    // An heir fetches what only the other copy has.
    let mut second = link(&journal, &mut folder).unwrap();
    catch_up(&journal, &mut second, &mut folder).await;
    for (name, mut range) in partial.missing(folder.holdings().unwrap()).unwrap() {
        while !range.is_empty() {
            let piece = folder.read(&name, range.start).unwrap();
            range.start = piece.end();
            partial.write(vec![piece], 0).unwrap();
        }
    }
    let heir = open_copy(&bench, disk[1].path(), JournalRole::Inherited);
    assert!(ids.iter().all(|id| heir.contains(*id).unwrap()));

    ids.push(write(&bench, &journal, "last"));
    journal.install_window_key([1; 32]).unwrap();
    journal.set_policy(Policy::default()).unwrap();
    journal.compact().unwrap();
    catch_up(&journal, &mut second, &mut folder).await;
    assert!(folder.is_complete());
    let listed = journal.files(journal.places().end).unwrap();
    let segments =
        listed.iter().filter(|it| matches!(it.kind, FileKind::Fixed | FileKind::Growing));
    let held = files::names(disk[0].path()).unwrap();
    assert_eq!(held.iter().filter(|name| name.starts_with("segment-")).count(), segments.count());
    let copy = open_copy(&bench, disk[0].path(), JournalRole::Copy);
    assert!(ids.iter().all(|id| copy.get(*id).unwrap() == journal.get(*id).unwrap()));
}

#[tokio::test]
async fn no_push_brings_an_erased_key_back() {
    let (bench, disk) = (Bench::new(), tempfile::tempdir().unwrap());
    let (journal, id) = (open(&bench), UnitId([5; 16]));
    let mut folder = hold(&journal, disk.path());
    let mut first = link(&journal, &mut folder).unwrap();
    let [copied, kept] = ["copied", "kept"].map(|unit| write(&bench, &journal, unit));
    catch_up(&journal, &mut first, &mut folder).await;
    let flying = write(&bench, &journal, "flying");
    let in_flight = next(&journal, &mut first).await;
    assert!(folder.erase("copied", Some(id), None).unwrap());
    assert!(!folder.erase("flying", None, None).unwrap());
    folder.apply(in_flight, 0).unwrap();
    journal.erase_unit("flying").await.unwrap();
    let later = write(&bench, &journal, "flying");

    // After a restart of the holder, the owner sends all keys that differ.
    let mut folder = CopyFolder::open(disk.path()).unwrap();
    assert!(folder.apply(next(&journal, &mut first).await, 0).is_err());
    let mut second = link(&journal, &mut folder).unwrap();
    catch_up(&journal, &mut second, &mut folder).await;
    for role in [JournalRole::Copy, JournalRole::Inherited, JournalRole::Inherited] {
        let copy = open_copy(&bench, disk.path(), role);
        let is_erased = |id| copy.get(id).unwrap().unwrap().sensitive == Sensitive::Erased;
        assert_eq!([copied, flying, kept, later].map(is_erased), [true, true, false, false]);
        assert!(copy.is_erased(id, verdict_config::TimestampMs(0)));
    }
}

#[tokio::test]
async fn an_owner_that_has_lost_frames_gets_no_link() {
    let (bench, disk) = (Bench::new(), tempfile::tempdir().unwrap());
    let journal = open(&bench);
    write(&bench, &journal, "ann");
    let end = journal.places().end;
    write(&bench, &journal, "bob");
    let mut folder = hold(&journal, disk.path());
    catch_up(&journal, &mut link(&journal, &mut folder).unwrap(), &mut folder).await;
    drop(journal);
    assert!(link(&open(&bench), &mut folder).is_some());

    let segment = super::support::last_file(bench.path(), "segment", ".vj");
    files::open_private(&segment).unwrap().set_len(end.offset().into()).unwrap();
    std::fs::remove_file(bench.path().join("mark")).unwrap();
    let journal = open(&bench);
    for _ in 0..3 {
        assert!(link(&journal, &mut folder).is_none());
        write(&bench, &journal, "eve");
    }
}
