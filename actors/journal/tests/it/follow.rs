//! Tests of cursors, in a journal and in what remains of it.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use verdict_config::Value;
use verdict_experiments::event::{Event, EventKind, OutcomeEvent, OutcomeValue, TextHash, UnitId};
use verdict_journal::{
    Cursor, FlowPolicy, FollowedItem, Items, Journal, JournalError, JournalHost, JournalRole,
    NewOutcome, NewWindowEvent, Policy,
};

use super::support::{Bench, DAY_MS, FLOW, RecordValues, count};

const RECORDS: Items<'static> = Items::Records(&[FLOW]);

/// A follower that keeps its cursor as text, and reads three items at a time.
struct Follower {
    items: Items<'static>,
    cursor: Cursor,
}

impl Follower {
    fn new(items: Items<'static>) -> Self {
        Self { items, cursor: Cursor::default() }
    }

    /// Returns the new items, and the number of pages with a gap.
    fn read(&mut self, journal: &Journal) -> (Vec<FollowedItem>, usize) {
        let (mut found, mut gaps) = (Vec::<FollowedItem>::new(), 0);
        loop {
            let full = found.len() + 3;
            let mut take = |item: FollowedItem| -> Result<bool, JournalError> {
                let has_room = found.len() < full;
                found.extend(has_room.then_some(item));
                Ok(has_room)
            };
            let range = (self.cursor, journal.places().end);
            let progress = journal.follow(self.items, range, &mut take).unwrap();
            self.cursor = Cursor::parse(&progress.next.to_string()).unwrap();
            gaps += usize::from(progress.has_gap);
            if !progress.more {
                return (found, gaps);
            }
        }
    }

    fn ids(&mut self, journal: &Journal) -> (Vec<u128>, usize) {
        let (found, gaps) = self.read(journal);
        (found.iter().map(|item| item.id).collect(), gaps)
    }
}

fn small_segments() -> Bench {
    Bench::with(|options| options.segment_bytes = 4_096)
}

fn write(bench: &Bench, journal: &Journal, flow: &str, count: usize) -> Vec<u128> {
    let append = |_| {
        bench.pass(2_000);
        bench.append(journal, RecordValues { flow, open: &[7; 400], ..Default::default() }).0.0
    };
    (0..count).map(append).collect()
}

async fn report(bench: &Bench, journal: &Journal, name: &str) {
    bench.pass(2_000);
    let outcome = NewOutcome { id: name.to_owned(), body: b"{}".to_vec(), ..NewOutcome::default() };
    journal.record_outcomes(vec![outcome]).await.unwrap();
}

/// Copies the files of a journal as they are now.
fn snapshot(journal: &Journal) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for file in journal.files(journal.places().end).unwrap() {
        let path = folder.path().join(&file.name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::copy(journal.folder().join(&file.name), path).unwrap();
    }
    folder
}

fn open_as(bench: &Bench, path: &Path, role: JournalRole) -> Journal {
    let now = Arc::clone(&bench.now);
    let clock = Arc::new(move || {
        verdict_config::TimestampMs(now.load(std::sync::atomic::Ordering::Relaxed))
    });
    let host = JournalHost { node: 7, role, clock, may_expire: Arc::new(|| true), archive: None };
    Journal::open_for(path, bench.options.clone(), host).unwrap().0
}

#[test]
fn a_cursor_passes_between_a_journal_and_its_copy() {
    let (bench, mut follower) = (small_segments(), Follower::new(RECORDS));
    let (journal, _) = bench.open();
    let first = write(&bench, &journal, FLOW, 12);
    let folder = snapshot(&journal);
    let incomplete = open_as(&bench, folder.path(), JournalRole::Copy);
    assert_eq!(follower.ids(&incomplete), (Vec::new(), 0), "it may have holes");
    drop(incomplete);
    std::fs::write(folder.path().join("complete"), "").unwrap();
    let copy = open_as(&bench, folder.path(), JournalRole::Copy);
    assert_eq!(follower.ids(&copy), (first, 0));
    let mut older = Follower { items: RECORDS, cursor: Cursor::at(copy.places().end) };

    drop(journal);
    let (journal, _) = bench.open();
    let second = write(&bench, &journal, FLOW, 1);
    assert_eq!(follower.ids(&journal), (second.clone(), 0));
    assert_eq!(follower.ids(&copy), (vec![], 0));
    assert_eq!(follower.ids(&journal), (vec![], 0));

    // Version 11 kept the end of the copy, which is beyond that of the journal.
    let (again, gaps) = older.ids(&journal);
    assert!(again.ends_with(&second) && gaps == 0, "{again:?}");
}

#[test]
fn no_record_is_skipped_where_an_old_volume_writes_the_same_places_again() {
    for (lost, written) in [(1, 0), (1, 1), (2, 5), (20, 3), (20, 40)] {
        let (bench, mut follower) = (small_segments(), Follower::new(RECORDS));
        let (journal, _) = bench.open();
        write(&bench, &journal, FLOW, 12);
        let folder = snapshot(&journal);
        write(&bench, &journal, FLOW, lost);
        assert_eq!(follower.ids(&journal).0.len(), 12 + lost);

        let old = open_as(&bench, folder.path(), JournalRole::Own);
        let new = write(&bench, &old, FLOW, written);
        let (found, gaps) = follower.ids(&old);
        assert!(found.ends_with(&new) && gaps == 1, "{lost} lost, {written} written: {gaps}");
        assert!(found.len() < 12 + written, "older segments do not come again");
        assert_eq!(follower.ids(&old), (vec![], 0));
    }
}

#[tokio::test]
async fn the_outcomes_of_an_heir_are_not_skipped() {
    let (bench, mut follower) = (small_segments(), Follower::new(Items::Outcomes));
    let (journal, _) = bench.open();
    report(&bench, &journal, "first").await;
    let folder = snapshot(&journal);
    write(&bench, &journal, FLOW, 20);
    assert_eq!(follower.read(&journal).0.len(), 1);

    let heir = open_as(&bench, folder.path(), JournalRole::Inherited);
    report(&bench, &heir, "second").await;
    let name = |item: &FollowedItem| heir.reported_at(item.place).unwrap().unwrap().id;
    assert_eq!(follower.read(&heir).0.iter().map(name).collect::<Vec<_>>(), ["second"]);
}

#[test]
fn compaction_keeps_cursors_and_only_unread_records_that_expire_are_a_gap() {
    let bench = small_segments();
    let (journal, _) = bench.open();
    journal.install_window_key([1; 32]).unwrap();
    let flows = [(FLOW.to_owned(), FlowPolicy { keep_days: Some(1), ..FlowPolicy::default() })];
    let policy = Policy { is_current: true, ..Policy::default() };
    journal.set_policy(Policy { flows: flows.into(), ..policy }).unwrap();
    let [mut current, mut late] = [RECORDS; 2].map(Follower::new);
    let mut other = Follower::new(Items::Records(&["login"]));
    write(&bench, &journal, "login", 1);
    write(&bench, &journal, FLOW, 2);
    for follower in [&mut current, &mut late, &mut other] {
        follower.read(&journal);
    }
    let later = write(&bench, &journal, FLOW, 20);
    journal.compact().unwrap();
    assert_eq!(current.ids(&journal), (later, 0));

    bench.pass(2 * DAY_MS);
    journal.compact().unwrap();
    let newest = write(&bench, &journal, FLOW, 1);
    assert_eq!(current.ids(&journal), (newest.clone(), 0));
    assert_eq!(late.ids(&journal), (newest.clone(), 1));
    assert_eq!(other.ids(&journal), (vec![], 0));
    assert_eq!(Follower::new(RECORDS).ids(&journal), (newest, 0));
}

#[test]
fn a_segment_that_is_gone_is_a_gap() {
    let (bench, mut follower) = (small_segments(), Follower::new(RECORDS));
    let (journal, _) = bench.open();
    let all = write(&bench, &journal, FLOW, 30);
    drop(journal);
    std::fs::remove_file(bench.path().join("segment-0000000002.vj")).unwrap();
    let (journal, _) = bench.open();
    // The follower waits while a repair may bring the segment back.
    let (before, gaps) = follower.ids(&journal);
    assert_eq!((before.as_slice(), gaps), (&all[..before.len()], 0));
    journal.give_up(&verdict_journal::JournalPart::Segment(2)).unwrap();
    let (found, gaps) = follower.ids(&journal);
    assert_eq!((found.last(), gaps), (all.last(), 1));
    let mut from_now = Follower { items: RECORDS, cursor: Cursor::END };
    assert_eq!(from_now.ids(&journal), (vec![], 0));
}

async fn charge_back(bench: &Bench, journal: &Journal, numbers: std::ops::Range<u64>) {
    for number in numbers {
        bench.pass(2_000);
        let at_ms = bench.at().0;
        let event = OutcomeEvent {
            id: TextHash(number),
            name: TextHash::new("chargeback"),
            value: OutcomeValue::Number(1.0),
            decision: None,
            received_ms: at_ms,
            is_random: false,
        };
        let outcome = NewOutcome {
            id: format!("{number:04}"),
            unit: Some("card".to_owned()),
            body: b"{}".to_vec(),
            events: vec![Event { unit: UnitId([1; 16]), at_ms, kind: EventKind::Outcome(event) }],
            ..NewOutcome::default()
        };

        journal.record_outcomes(vec![outcome]).await.unwrap();
    }
}

fn read_chargebacks(journal: &Journal, cursor: &mut Cursor) -> Vec<u64> {
    let names = BTreeSet::from([TextHash::new("chargeback")]);
    let page = journal.unit_outcomes(*cursor, &names).unwrap();
    assert!(page.is_end);

    *cursor = page.next;
    page.outcomes.iter().map(|outcome| outcome.event.id.0).collect()
}

#[tokio::test]
async fn no_label_is_skipped_after_a_journal_has_lost_its_end_and_grown_again() {
    for (lost, written) in [(1, 1), (2, 5), (60, 3), (60, 90)] {
        let bench = small_segments();
        let (journal, _) = bench.open();
        charge_back(&bench, &journal, 0..3).await;
        let folder = snapshot(&journal);
        charge_back(&bench, &journal, 3..3 + lost).await;

        let mut cursor = Cursor::default();
        assert_eq!(read_chargebacks(&journal, &mut cursor), Vec::from_iter(0..3 + lost));
        let mut of_older_program = Cursor::at(cursor.to_place());
        assert!(read_chargebacks(&journal, &mut of_older_program).is_empty());

        let regrown = open_as(&bench, folder.path(), JournalRole::Own);
        charge_back(&bench, &regrown, 100..100 + written).await;

        let found = read_chargebacks(&regrown, &mut cursor);
        assert!(found.ends_with(&Vec::from_iter(100..100 + written)), "{lost} lost: {found:?}");
        assert!(read_chargebacks(&regrown, &mut cursor).is_empty());
    }
}

fn mark_double(bench: &Bench, journal: &Journal, id: u128) {
    let read = count("1h");
    let series = journal.series(FLOW, &read, &Value::Text("card".into()));
    let event = NewWindowEvent { read: &read, series, value: None, at: bench.at(), settled: None };

    journal.append_window_events(id, FLOW, event.at, &[event]).unwrap();
    journal.take_out_window_events(id).unwrap();
}

#[test]
fn no_double_is_skipped_after_a_journal_has_lost_its_end_and_grown_again() {
    let bench = small_segments();
    let (journal, _) = bench.open();
    journal.install_window_key([1; 32]).unwrap();
    let folder = snapshot(&journal);
    mark_double(&bench, &journal, 1);
    let (doubles, progress) = journal.doubles_after(Cursor::default()).unwrap();
    assert_eq!(doubles.len(), 1);

    let regrown = open_as(&bench, folder.path(), JournalRole::Own);
    mark_double(&bench, &regrown, 2);
    mark_double(&bench, &regrown, 3);

    let (doubles, progress) = regrown.doubles_after(progress.next).unwrap();
    assert_eq!(doubles.iter().map(|(double, _)| double.0).collect::<Vec<_>>(), [2, 3]);
    assert!(regrown.doubles_after(progress.next).unwrap().0.is_empty());
}

#[tokio::test]
async fn a_checked_end_detects_outcomes_at_the_places_of_lost_records() {
    let bench = small_segments();
    let (journal, _) = bench.open();
    report(&bench, &journal, "kept").await;
    let folder = snapshot(&journal);
    write(&bench, &journal, FLOW, 2);
    let end = journal.checked_end(journal.places().end).unwrap();

    let regrown = open_as(&bench, folder.path(), JournalRole::Own);
    assert!(!regrown.is_unchanged_before(end));

    for growing in [&journal, &regrown] {
        report(&bench, growing, "later").await;
        write(&bench, growing, FLOW, 20);
    }
    assert!(journal.is_unchanged_before(end));
    assert!(!regrown.is_unchanged_before(end));
}

#[test]
fn a_cursor_in_valkey_ends_where_the_next_start_found_the_journal() {
    let bench = small_segments();
    let (journal, _) = bench.open();
    write(&bench, &journal, FLOW, 2);
    let folder = snapshot(&journal);
    let fork = journal.places().end;
    write(&bench, &journal, FLOW, 2);

    // The heir writes beyond the owner's end, and restarts before it reaches Valkey.
    let heir = open_as(&bench, folder.path(), JournalRole::Inherited);
    let heir_opened_ms = heir.valkey().opened_at.0;
    write(&bench, &heir, FLOW, 20);
    drop(heir);
    let heir = open_as(&bench, folder.path(), JournalRole::Inherited);

    assert_eq!(heir.valkey().unchanged_until(journal.valkey().opened_at.0), fork);
    assert_eq!(heir.valkey().unchanged_until(heir_opened_ms), heir.places().end);
}
