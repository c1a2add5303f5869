//! Tests of the journal that need its private parts.

use verdict_time::CalendarInstant;

use super::*;

/// Older programs stored the plain hash of a body. Their records must still match retries.
#[tokio::test]
async fn a_record_with_a_plain_hash_of_its_body_still_answers_retries() {
    let folder = tempfile::tempdir().unwrap();
    let clock: Clock = Arc::new(|| TimestampMs(1_800_000_000_000));
    let open = || {
        let options = JournalOptions { sync_ms_max: 5, ..JournalOptions::default() };
        Journal::open(folder.path(), options, 7, Arc::clone(&clock)).unwrap().0
    };
    let journal = open();
    let (body, other) = ([1; 32], [2; 32]);
    let guard = {
        let (core, request) = (journal.core(), request_hash("payment", "r1"));
        let mut shard = core.in_flight.shard(request);
        RequestGuard::take(&core.in_flight, &mut shard, request, content_hash(&body))
    };
    let record = NewRecord {
        id: journal.next_id(),
        at: clock(),
        flow: "payment",
        outcome: verdict_config::definition::Outcome::Approve,
        reasons: &[],
        test: false,
        request: Some(guard),
        unit: None,
        open: b"open",
        sensitive: None,
        window_events: &[],
    };
    journal.append(record).unwrap();
    journal.drain().await;
    drop(journal);
    let journal = open();
    for (body, expected) in [(body, true), (other, false)] {
        match journal.reserve("payment", "r1", &body).unwrap() {
            Reservation::Known { same_body, .. } => assert_eq!(same_body, expected),
            other => panic!("{other:?}"),
        }
    }
}

/// The sidecars of release 39e9d03b lack imported events in their index of requests.
#[tokio::test]
async fn imported_events_are_found_by_their_id_in_every_index() {
    let folder = tempfile::tempdir().unwrap();
    let clock: Clock = Arc::new(|| TimestampMs(1_800_000_000_000));
    let open = || {
        let options = JournalOptions { segment_bytes: 64 << 10, ..JournalOptions::default() };
        Journal::open(folder.path(), options, 7, Arc::clone(&clock)).unwrap()
    };
    let (journal, _) = open();
    let import = |id: &str, at_ms: i64, open: &[u8]| {
        let id = journal.import_id(request_hash("payment", id), TimestampMs(at_ms));
        let record = NewRecord {
            id,
            at: clock(),
            flow: "import:payment",
            outcome: verdict_config::definition::Outcome::Approve,
            reasons: &[],
            test: false,
            request: None,
            unit: None,
            open,
            sensitive: None,
            window_events: &[],
        };
        journal.append(record).map(|_| id).unwrap()
    };
    let find = |journal: &Journal, id: &str| {
        let mut found = journal.records_of_request(request_hash("payment", id)).unwrap();
        found.sort_unstable();
        found
    };
    let twice = [import("a", 1, b""), import("a", 2, b"")];
    assert_eq!(find(&journal, "a"), twice);
    assert!(find(&journal, "b").is_empty());
    let first = Arc::clone(&journal.core().segments.read()[0]);
    let mut older = index::Index::default();
    if let segment::SegmentIndex::Live(index) = &*first.index.read() {
        older.columns = index.columns.clone();
    }
    older.columns.rows.iter_mut().for_each(|row| row.request = 0);
    for at_ms in 0..20 {
        import("filler", at_ms, &[0; 8 << 10]);
    }
    journal.drain().await;
    drop(journal);

    let (journal, _) = open();
    assert_eq!(find(&journal, "a"), twice);
    assert_eq!(find(&journal, "filler").len(), 16);
    journal.drain().await;
    drop(journal);

    sidecar::write(folder.path(), first.number, first.length(), &older).unwrap();
    let (journal, recovery) = open();
    assert_eq!((find(&journal, "a"), recovery.indexes_rebuilt), (twice.to_vec(), 1));
}

#[tokio::test]
async fn new_segments_cause_no_checkpoint_while_the_last_one_rests() {
    use std::time::Duration;

    let folder = tempfile::tempdir().unwrap();
    let clock: Clock = Arc::new(|| TimestampMs(1_800_000_000_000));
    let options = JournalOptions { segment_bytes: 64 << 10, ..JournalOptions::default() };
    let journal = Journal::open(folder.path(), options, 7, Arc::clone(&clock)).unwrap().0;
    let core = journal.core();
    let fill_segment = || {
        let first = core.newest();
        while core.newest() == first {
            let record = NewRecord {
                id: journal.next_id(),
                at: clock(),
                flow: "payment",
                outcome: verdict_config::definition::Outcome::Approve,
                reasons: &[],
                test: false,
                request: None,
                unit: None,
                open: &[0; 8 << 10],
                sensitive: None,
                window_events: &[],
            };
            journal.append(record).unwrap();
        }
        core.finish_checkpoint().unwrap();
        core.windows.checkpointed.load(std::sync::atomic::Ordering::Acquire)
    };
    let covered = fill_segment();
    assert_eq!(covered, core.newest());
    *core.windows.rests_until.lock() = Some(CalendarInstant::now() + Duration::from_secs(3_600));
    assert_eq!([fill_segment(), fill_segment()], [covered; 2]);
    *core.windows.rests_until.lock() = Some(CalendarInstant::now());
    assert_eq!(fill_segment(), core.newest());
    assert!(core.windows.rests_until.lock().is_none(), "a small checkpoint has no rest");
}
