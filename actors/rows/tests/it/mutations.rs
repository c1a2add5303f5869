//! Changed bytes behind valid checksums, as a hostile member can send them.

use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use verdict_config::TimestampMs;
use verdict_experiments::analysis::analyse;
use verdict_experiments::coverage::Coverage;
use verdict_experiments::design::Design;
use verdict_experiments::event::Event;
use verdict_experiments::history::History;
use verdict_experiments::report;
use verdict_experiments::summary::Summary;
use verdict_experiments::table::{Applied, Change, Designs, Room, Table};
use verdict_experiments::tally::summarise;

use crate::support::*;

const NOW: TimestampMs = TimestampMs(1_800_000_000_000);
const ROUNDS: usize = 300;

/// Gives `read` copies in which one byte is random or a large number. Some must be valid.
fn mutate(bytes: &[u8], mut read: impl FnMut(Vec<u8>) -> Option<()>) {
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[7; 32]);
    let valid = (0..ROUNDS).filter_map(|round| {
        let (mut changed, at) = (bytes.to_vec(), random.next_u32() as usize % bytes.len());
        match round % 4 {
            // The largest u64 of bincode, and digits for JSON.
            0 => drop(changed.splice(at..=at, [253].into_iter().chain([255; 8]))),
            1 => drop(changed.splice(at..=at, [b'9'; 18])),
            _ => changed[at] = random.next_u32() as u8,
        }
        read(changed)
    });
    assert!((1..ROUNDS).contains(&valid.count()));
}

fn events(design: &Design, units: u64) -> Vec<Event> {
    let of_unit = |unit| [exposure(design, unit, 10), paid(unit, 0, (unit % 3) as f64, 20)];
    (0..units).flat_map(of_unit).collect()
}

/// Computes a result and the next checkpoint, which must be readable.
fn evaluate(design: &Design, summary: &Summary, history: &History) {
    let coverage = Coverage::default();
    assert!(!report::html(&analyse(design, summary, &coverage, history, NOW)).is_empty());
    if let Some(next) = history.advance(design, summary, &coverage, NOW) {
        History::decode(&next.encode()).unwrap();
    }
}

#[test]
fn changed_rows_cause_no_panic() {
    let (design, mut source) = (every_metric("e"), Table::new(10));
    let events = events(&design, 3);
    source.apply(&Vec::from_iter(&events), &mut { Room::UNLIMITED }, &mut Applied::default());
    let [Change::Rows(rows)] = &source.snapshot()[..] else { panic!("no rows") };
    let designs = Designs::new(&[design], &[]).into();
    mutate(rows, |bytes| {
        let mut table = Table::new(10);
        table.set_designs(&designs);
        table.replay(&Change::Rows(bytes)).ok()?;
        table.maintain(NOW.0, 1_000);
        Some(())
    });
}

#[test]
fn a_store_opens_again_after_changed_pieces() {
    let mut home = Home::new();
    home.fill(0..3);
    home.store.apply(&[erasure(0, 30)]).unwrap();
    let piece = home.store.export_shard(0, None, 1 << 20).unwrap().bytes;
    mutate(&piece[20..], |payload| {
        let mut frame = [&piece[..4], &(payload.len() as u64).to_le_bytes()].concat();
        frame.extend(crc32fast::hash(&payload).to_le_bytes());
        frame.extend(crc32fast::hash(&frame).to_le_bytes());
        home.store.import(0, &[frame, payload].concat(), true).ok()
    });
    let before = home.totals();
    home.restart();
    assert_eq!((home.totals(), home.store.corrupted_shards()), (before, Vec::new()));
}

#[test]
fn changed_summaries_give_a_result_and_a_readable_checkpoint() {
    let (design, format) = (revenue("e"), bincode::config::standard());
    let summary = summarise(&design, &events(&design, 240), NOW.0);
    mutate(&bincode::serde::encode_to_vec(&summary, format).unwrap(), |bytes| {
        let mut total = Summary::new(summary.fingerprint);
        total.merge(&bincode::serde::decode_from_slice(&bytes, format).ok()?.0).ok()?;
        evaluate(&design, &total, &History::default());
        Some(())
    });
}

#[test]
fn changed_histories_give_a_result_and_a_readable_checkpoint() {
    let design = revenue("e");
    let summary = summarise(&design, &events(&design, 240), NOW.0);
    let history = History::default().advance(&design, &summary, &Coverage::default(), NOW);
    mutate(history.unwrap().encode().as_bytes(), |bytes| {
        evaluate(&design, &summary, &History::decode(str::from_utf8(&bytes).ok()?).ok()?);
        Some(())
    });
}
