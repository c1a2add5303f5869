//! The rows that a job learns: replayed ones, and those of the online method across jobs.

use serde_json::json;
use verdict_config::TimestampMs;
use verdict_config::definition::LearningMethod;

use crate::payments::*;
use crate::stream::{START, run};

#[test]
fn old_rows_are_their_share_of_the_training_part() {
    let learned = run(&recent_task(json!({})), &TREES, &drift()).unwrap();
    assert!(has_note(&learned, "2000 rows for training, of which 600 are replayed"));
    assert!(find(&learned, "forgetting").detail.starts_with("On 500 old rows"));
    let learned = run(&recent_task(json!({})), &TREES, &payments(&[(2_100, USUAL)])).unwrap();
    assert!(has_note(&learned, "asks for 600 old rows; 75 exist"));
    let learned = run(&recent_task(json!({})), &TREES, &payments(&[(2_000, USUAL)])).unwrap();
    assert!(has_note(&learned, "no old rows") && has_note(&learned, "files"));
}

#[test]
fn the_online_method_learns_each_row_once_across_jobs() {
    let task = recent_task(json!({ "method": "online" }));
    let mut all = payments(&[(4_000, DRIFTED), (5_000, USUAL)]);
    // The labels of 100 early rows come after the first job.
    all.rows[100..200].iter_mut().for_each(|row| row.labelled_at = TimestampMs(START + 5_000_000));
    let mut first = all.clone();
    first.rows.retain(|row| row.labelled_at.0 < START + 4_000_000);

    let learned = run(&task, &LINEAR, &first).unwrap();
    assert_eq!(learned.method, LearningMethod::Online);
    assert!(has_note(&learned, "3300 rows for training, of which 0"), "{:#?}", learned.report);
    let champion = learned.model.unwrap();

    let again = run(&task, &champion, &first).unwrap();
    assert!(find(&again, "split").detail.contains("has 0 new rows"));

    // The 300 rows that tested, 4,400 newer ones of which most are old by now, and the late ones.
    let learned = run(&task, &champion, &all).unwrap();
    assert!(has_note(&learned, "4800 rows for training"), "{:#?}", learned.report);
    all.rows.drain(..5_000);
    assert!(has_note(&run(&task, &champion, &all).unwrap(), "misses the decisions"));
}
