//! Tests of the journal that need its private parts.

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
