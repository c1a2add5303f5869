//! Tests of the id index: restarts, damage, replicas, imports and retention.

use std::path::{Path, PathBuf};

use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_journal::{
    DecisionId, Journal, JournalRole, KnownOutcome, NewOutcome, NewRecord, OutcomeTarget, Policy,
    Reservation, SearchQuery, disk_space, files, request_hash,
};

use super::copy::{catch_up, hold, link, open, open_copy};
use super::support::{Bench, DAY_MS, FLOW, RecordValues, all};

/// Enough for two files and their merge.
const SEGMENTS: usize = 18;

fn chargeback(id: DecisionId) -> NewOutcome {
    NewOutcome {
        id: id.to_string(),
        decision: Some(id),
        body: b"{}".to_vec(),
        ..Default::default()
    }
}

/// Writes compacted segments, each with one request and its outcome.
async fn fill(bench: &Bench, journal: &Journal, prefix: &str) -> Vec<(String, DecisionId)> {
    let mut written = Vec::new();
    for number in 0..SEGMENTS {
        let request = format!("{prefix}-{number}");
        let Ok(Reservation::New(guard)) = journal.reserve(FLOW, &request, &[1; 32]) else {
            panic!("{request} is free");
        };
        let (id, _) =
            bench.append(journal, RecordValues { request: Some(guard), ..Default::default() });
        journal.record_outcomes(vec![chargeback(id)]).await.unwrap();
        journal.compact().unwrap();
        bench.pass(1);
        written.push((request, id));
    }
    written
}

fn assert_found(journal: &Journal, written: &[(String, DecisionId)]) {
    for (request, first) in written {
        let known = journal.reserve(FLOW, request, &[1; 32]).unwrap();
        assert!(matches!(known, Reservation::Known { id, same_body: true } if id == *first));
        assert_eq!(journal.records_of_request(request_hash(FLOW, request)).unwrap(), [*first]);
        assert!(journal.contains(*first).unwrap());

        let query = SearchQuery { request_id: Some(request.clone()), ..Default::default() };
        assert_eq!(all(journal, &query).len(), 1);

        let outcome = journal.known_outcome(&chargeback(*first)).unwrap();
        assert!(matches!(outcome, KnownOutcome::WithoutEvents(_)));
        assert_eq!(journal.outcomes_of(OutcomeTarget::Decision(*first)).unwrap().len(), 1);
    }
}

fn files_ending(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let mut names = files::names(folder).unwrap();
    names.sort();
    names.iter().filter(|name| name.ends_with(ending)).map(|name| folder.join(name)).collect()
}

#[tokio::test]
async fn ids_are_found_whatever_happens_to_the_files_of_the_index() {
    let bench = Bench::new();
    let written = fill(&bench, &open(&bench), "own").await;
    let other = Bench::new();
    fill(&other, &open(&other), "other").await;

    for fault in ["none", "gone", "cut", "flipped", "twice", "unfinished", "foreign"] {
        let foreign = files_ending(other.path(), ".ids");
        for (path, foreign) in files_ending(bench.path(), ".ids").iter().zip(foreign) {
            let mut bytes = std::fs::read(path).unwrap();
            match fault {
                "cut" => bytes.truncate(100),
                "flipped" => bytes[3] ^= 1,
                "twice" => std::fs::write(path.with_extension("2.ids"), &bytes).unwrap(),
                "unfinished" => std::fs::write(path.with_extension("tmp"), b"half").unwrap(),
                "foreign" => bytes = std::fs::read(foreign).unwrap(),
                _ => {}
            }
            std::fs::write(path, bytes).unwrap();
            if fault == "gone" {
                std::fs::remove_file(path).unwrap();
            }
        }

        let journal = open(&bench);
        assert_found(&journal, &written);
        journal.compact().unwrap();
        assert_found(&journal, &written);
        assert!(journal.unindexed_segments() < 8, "{fault}");

        drop(journal);
        assert_eq!(files_ending(bench.path(), ".ids").len(), 2, "{fault}");
        assert!(files_ending(bench.path(), ".tmp").is_empty(), "{fault}");
    }
}

#[tokio::test]
async fn a_new_id_reads_no_index_of_an_old_segment() {
    let bench = Bench::new();
    fill(&bench, &open(&bench), "own").await;
    let (journal, _) = bench.open();
    for path in &files_ending(bench.path(), ".vi")[..7] {
        std::fs::remove_file(path).unwrap();
    }

    assert!(matches!(journal.reserve(FLOW, "new", &[1; 32]), Ok(Reservation::New(_))));
    assert!(matches!(
        journal.known_outcome(&chargeback(journal.next_id())),
        Ok(KnownOutcome::Absent)
    ));
    assert!(journal.reserve(FLOW, "own-3", &[1; 32]).is_err());
}

/// Flips a bit in one byte of each entry of a section, whose entries have `each` bytes.
fn corrupt_entries(index: &Path, section: usize, each: usize, byte: usize) {
    let mut bytes = std::fs::read(index).unwrap();
    let in_head = &bytes[56 + 16 * section..];
    let start = u64::from_le_bytes(*in_head.first_chunk().unwrap()) as usize;
    let length = u32::from_le_bytes(*in_head[8..].first_chunk().unwrap()) as usize;

    for entry in bytes[start..start + length].chunks_mut(each) {
        entry[byte] ^= 1;
    }
    std::fs::write(index, bytes).unwrap();
}

#[tokio::test]
async fn a_flipped_key_in_the_index_of_a_segment_does_not_make_an_id_new() {
    let bench = Bench::new();
    let written = fill(&bench, &open(&bench), "own").await;

    // The id index covers the first segment, and the last one has its filters.
    for number in [0, SEGMENTS - 1] {
        let index = &files_ending(bench.path(), ".vi")[number];
        let (request, id) = &written[number];
        for (section, each) in [(5, 11), (6, 20), (7, 20)] {
            corrupt_entries(index, section, each, 8);
        }

        // The repair may be faster than these reads.
        let journal = open(&bench);
        assert!(!matches!(journal.reserve(FLOW, request, &[1; 32]), Ok(Reservation::New(_))));
        assert!(!matches!(journal.known_outcome(&chargeback(*id)), Ok(KnownOutcome::Absent)));
        assert!(!matches!(journal.outcomes_of(OutcomeTarget::Decision(*id)).as_deref(), Ok([])));

        journal.compact().unwrap();
        assert_found(&journal, &written);
    }
}

#[tokio::test]
async fn a_flipped_row_neither_frees_a_request_id_nor_gives_the_outcome_of_another_decision() {
    let bench = Bench::with(|options| options.segment_bytes = 4_096);
    let (journal, _) = bench.open();
    let ids = ["first", "second"].map(|request| {
        let Ok(Reservation::New(guard)) = journal.reserve(FLOW, request, &[1; 32]) else {
            panic!("{request} is free");
        };
        bench.append(&journal, RecordValues { request: Some(guard), ..Default::default() }).0
    });
    journal.record_outcomes(ids.map(chargeback).into()).await.unwrap();
    for _ in 0..100 {
        bench.append(&journal, RecordValues::default());
    }
    drop(journal);

    // The id, body and time of each record, and the row number of each target.
    let index = &files_ending(bench.path(), ".vx")[0];
    for (section, each, byte) in [(8, 72, 0), (8, 72, 32), (8, 72, 53), (7, 20, 16)] {
        corrupt_entries(index, section, each, byte);
    }

    let (journal, _) = bench.open();
    let known = journal.reserve(FLOW, "first", &[1; 32]).unwrap();
    assert!(matches!(known, Reservation::Known { id, same_body: true } if id == ids[0]));
    assert_eq!(journal.records_of_request(request_hash(FLOW, "first")).unwrap(), [ids[0]]);

    // The repair may be faster than this read.
    if let Ok(outcomes) = journal.outcomes_of(OutcomeTarget::Decision(ids[0])) {
        assert_eq!(outcomes[0].id, chargeback(ids[0]).id);
    }
}

/// Returns an index as earlier releases wrote it, with nothing between its sections.
fn without_page_checksums(index: &[u8]) -> Vec<u8> {
    let mut older = index[..236].to_vec();
    for in_head in (56..232).step_by(16) {
        let start = u64::from_le_bytes(*index[in_head..].first_chunk().unwrap()) as usize;
        let length = u32::from_le_bytes(*index[in_head + 8..].first_chunk().unwrap()) as usize;

        let new_start = older.len() as u64;
        older[in_head..in_head + 8].copy_from_slice(&new_start.to_le_bytes());
        older.extend(&index[start..start + length]);
    }

    let checksum = crc32fast::hash(&older[..232]);
    older[232..236].copy_from_slice(&checksum.to_le_bytes());
    older
}

#[tokio::test]
async fn a_bit_that_flips_in_a_large_index_after_its_first_read_changes_no_answer() {
    let bench = Bench::with(|options| options.segment_bytes = 8 << 20);
    let journal = open(&bench);
    let mut written = Vec::new();
    for number in 0..7_000 {
        let request = format!("request-{number}");
        let Ok(Reservation::New(guard)) = journal.reserve(FLOW, &request, &[1; 32]) else {
            panic!("{request} is free");
        };
        let values = RecordValues { request: Some(guard), ..Default::default() };
        written.push((request, bench.append(&journal, values).0));
    }
    written.truncate(500);
    journal.record_outcomes(written.iter().map(|(_, id)| chargeback(*id)).collect()).await.unwrap();
    journal.compact().unwrap();
    drop(journal);

    let sample = &written[300..303];
    let (request, id) = &sample[0];
    for is_older in [false, true] {
        let index = &files_ending(bench.path(), ".vi")[0];
        let bytes = std::fs::read(index).unwrap();
        let older = without_page_checksums(&bytes);
        assert!(older.len() < bytes.len());
        std::fs::write(index, if is_older { older } else { bytes }).unwrap();

        let journal = open(&bench);
        assert_found(&journal, sample);

        // The terms, and the hash of each outcome's body. The repair may be faster than the reads.
        corrupt_entries(index, 5, 11, 8);
        corrupt_entries(index, 10, 52, 16);
        assert!(!matches!(journal.reserve(FLOW, request, &[1; 32]), Ok(Reservation::New(_))));
        let outcome = journal.known_outcome(&chargeback(*id));
        assert!(matches!(outcome, Err(_) | Ok(KnownOutcome::WithoutEvents(_))));

        journal.compact().unwrap();
        assert_found(&journal, sample);
    }
}

#[tokio::test]
async fn the_index_leaves_the_last_space_to_records_and_still_deletes_outdated_files() {
    let mut bench = Bench::new();
    let written = fill(&bench, &open(&bench), "own").await;
    let mut kept = files_ending(bench.path(), ".ids");
    std::fs::remove_file(kept.pop().unwrap()).unwrap();

    let (free, _) = disk_space(bench.path()).unwrap();
    bench.options.segment_bytes = free * 2 / 3;
    let journal = open(&bench);
    assert!(journal.compact().is_err());
    assert_eq!(files_ending(bench.path(), ".ids"), kept);
    assert_found(&journal, &written);

    journal.set_policy(Policy { is_current: true, ..journal.policy() }).unwrap();
    bench.pass(91 * DAY_MS);
    journal.compact().unwrap();
    assert!(files_ending(bench.path(), ".ids").is_empty());
}

#[tokio::test]
async fn a_replica_and_its_heir_find_ids_and_imported_decisions() {
    let bench = Bench::new();
    let journal = open(&bench);
    let disk = tempfile::tempdir().unwrap();
    let mut folder = hold(&journal, disk.path());
    let mut link = link(&journal, &mut folder).unwrap();
    catch_up(&journal, &mut link, &mut folder).await;

    let request = request_hash(FLOW, "imported");
    let at = TimestampMs(bench.at().0 - 400 * DAY_MS);
    let imported = journal.imported_decision_id(request, at);
    let record = NewRecord {
        id: imported,
        at,
        flow: FLOW,
        outcome: Outcome::Approve,
        reasons: &[],
        test: false,
        request: journal.reserve_imported(request).unwrap(),
        unit: None,
        open: b"open",
        sensitive: None,
        window_events: &[],
    };
    journal.append(record).unwrap();
    let written = fill(&bench, &journal, "own").await;
    catch_up(&journal, &mut link, &mut folder).await;

    assert!(journal.contains(imported).unwrap());
    for role in [JournalRole::Copy, JournalRole::Inherited] {
        let copy = open_copy(&bench, disk.path(), role);
        assert_found(&copy, &written);
        assert!(copy.contains(imported).unwrap());
    }
}

#[tokio::test]
async fn a_request_id_is_free_after_its_hours_and_leaves_the_disk_with_its_record() {
    let bench = Bench::new();
    let journal = open(&bench);
    journal.set_policy(Policy { is_current: true, ..journal.policy() }).unwrap();
    fill(&bench, &journal, "own").await;

    bench.pass(2 * DAY_MS);
    let again = fill(&bench, &journal, "own").await;
    assert_eq!(journal.records_of_request(request_hash(FLOW, "own-0")).unwrap().len(), 2);

    bench.pass(89 * DAY_MS);
    journal.compact().unwrap();
    assert_eq!(journal.records_of_request(request_hash(FLOW, "own-0")).unwrap(), [again[0].1]);

    bench.pass(2 * DAY_MS);
    journal.compact().unwrap();
    assert!(files_ending(bench.path(), ".ids").is_empty());
}
