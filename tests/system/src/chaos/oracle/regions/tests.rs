//! Tests that each check accepts a correct history, and finds a forged one.

use super::*;
use crate::chaos::regions::Report;

const PLAIN: Card = Card { is_exact: false, number: 1 };
const EXACT: Card = Card { is_exact: true, number: 2 };

fn reading(sum: u64, lag_ms: u64) -> Reading {
    let count = sum.count_ones().into();
    Reading { decision_id: format!("d-{sum}-{lag_ms}"), sum, count, lag_ms, ..Reading::default() }
}

/// Returns a request of one millisecond. Nodes 1 and 4 are in one region, 2 and 5 in another.
fn payment(card: Card, position: Option<u8>, node: u64, at_ms: u64, reply: Reading) -> Record {
    let (region, begin_us) = (format!("region-{}", node % 3), at_ms * 1_000);
    let (end_us, reply) = (begin_us + 1_000, Ok(reply));
    Record::Payment(Payment { card, position, node, region, begin_us, end_us, reply })
}

/// Returns a history with a double, a cut, and two exact payments at the same time.
fn history() -> Vec<Record> {
    let ending = Ending {
        windows: vec![(1, PLAIN, reading(5, 0)), (2, PLAIN, reading(5, 0))],
        decisions: vec![("d".to_owned(), Ok(1))],
        results: vec![(1, 2, 1)],
    };
    vec![
        payment(PLAIN, Some(0), 1, 1_000, reading(0, 300)),
        payment(PLAIN, Some(0), 2, 1_010, reading(0, 310)),
        payment(PLAIN, None, 5, 1_200, reading(2, 300)),
        payment(PLAIN, None, 3, 1_200, reading(0, 300)),
        payment(EXACT, Some(0), 1, 1_500, reading(0, 300)),
        payment(EXACT, Some(1), 4, 1_500, reading(1, 300)),
        payment(EXACT, None, 4, 1_510, reading(5, 300)),
        Record::Fault { name: "cut".to_owned(), isolated: vec![2, 5], at_us: 2_000_000 },
        payment(PLAIN, Some(1), 2, 2_500, reading(1, 700)),
        payment(PLAIN, None, 1, 5_000, Reading { is_partial: true, ..reading(1, 3_200) }),
        Record::Healed { name: "cut".to_owned(), at_us: 6_000_000 },
        Record::Report(Report { decision_id: "d".to_owned(), is_acknowledged: true }),
        Record::Ending(ending),
    ]
}

fn broken(records: &[Record]) -> Vec<u8> {
    let mut checks = CheckResult::default();
    check(records, &mut checks);
    checks.counts.into_keys().collect()
}

fn with_payment(index: usize, forge: impl FnOnce(&mut Payment)) -> Vec<u8> {
    let mut records = history();
    let Record::Payment(payment) = &mut records[index] else { panic!("no payment") };
    forge(payment);
    broken(&records)
}

fn with_reading(index: usize, forge: impl FnOnce(&mut Reading)) -> Vec<u8> {
    with_payment(index, |payment| forge(payment.reply.as_mut().unwrap()))
}

fn with_ending(forge: impl FnOnce(&mut Ending)) -> Vec<u8> {
    let mut records = history();
    let Some(Record::Ending(ending)) = records.last_mut() else { panic!("no ending") };
    forge(ending);
    broken(&records)
}

#[test]
fn a_correct_history_passes_also_from_its_file() {
    let text = serde_json::to_string(&history()).unwrap();
    let records: Vec<Record> = serde_json::from_str(&text).unwrap();
    assert_eq!(records, history());
    assert_eq!(broken(&records), [0_u8; 0]);
}

#[test]
fn a_payment_that_is_lost_doubled_or_invented_is_found() {
    // Lost, doubled, one lost and one doubled, and never sent.
    for sum in [4, 6, 8, 21] {
        let forge = |it: &mut Ending| it.windows.iter_mut().for_each(|it| it.2 = reading(sum, 0));
        assert_eq!(with_ending(forge), [WINDOWS], "{sum}");
    }
    assert_eq!(with_ending(|it| it.windows[1].2.count = 3), [WINDOWS]);
    assert_eq!(with_reading(2, |it| it.sum = 3), [WINDOWS]);
    assert_eq!(with_reading(0, |it| it.sum = 1), [WINDOWS], "its own event");
}

#[test]
fn a_payment_without_a_response_counts_on_all_nodes_or_on_none() {
    for (sums, expected) in [([1, 1], vec![]), ([5, 5], vec![]), ([1, 5], vec![WINDOWS])] {
        let mut records = history();
        records.retain(|record| !matches!(record, Record::Fault { .. }));
        for record in &mut records {
            match record {
                Record::Payment(it) if it.begin_us == 2_500_000 => it.reply = Err(String::new()),
                Record::Ending(it) => {
                    (it.windows[0].2, it.windows[1].2) = (reading(sums[0], 0), reading(sums[1], 0));
                }
                _ => {}
            }
        }
        assert_eq!(broken(&records), expected, "{sums:?}");
    }
}

#[test]
fn a_retry_that_sees_its_first_attempt_is_found() {
    assert_eq!(with_reading(1, |it| it.sum = 1), [UNSEEN]);
}

#[test]
fn a_lag_below_the_truth_is_found() {
    assert_eq!(with_reading(3, |it| it.lag_ms = 190), [LAG], "a payment is missing");
    assert_eq!(with_reading(9, |it| it.lag_ms = 2_900), [LAG], "the cut is older");
    assert_eq!(with_reading(9, |it| it.is_partial = false), [LAG]);
}

#[test]
fn a_home_that_loses_something_is_found() {
    assert_eq!(with_reading(6, |it| it.sum = 4), [HOMES], "an earlier payment");
    assert_eq!(with_reading(5, |it| it.sum = 0), [HOMES], "two that miss each other");
    assert_eq!(with_reading(6, |it| (it.sum, it.is_inexact) = (4, true)), [0_u8; 0]);
    for result in [(1, 1, 1), (1, 3, 1), (1, 2, 0), (1, 2, 2)] {
        assert_eq!(with_ending(|it| it.results[0] = result), [HOMES], "{result:?}");
    }
}

#[test]
fn a_region_that_fails_or_does_not_merge_is_found() {
    assert_eq!(with_payment(8, |it| it.reply = Err("503".to_owned())), [MERGE]);
    for outcomes in [Ok(0), Ok(2), Err("404".to_owned())] {
        assert_eq!(with_ending(|it| it.decisions[0].1 = outcomes), [MERGE]);
    }
}
