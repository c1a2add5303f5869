//! Tests of erasures that arrive late, or that a slow clock dates.

use verdict_config::TimestampMs;
use verdict_experiments::event::UnitId;
use verdict_journal::{Journal, Place, Policy};

use super::support::{Bench, DAY_MS, RecordValues};

const UNIT_KEY: [u8; 16] = [3; 16];

fn open(bench: &Bench) -> Journal {
    let (journal, report) = bench.open();
    assert_eq!(report.damage, []);

    journal.install_window_key([1; 32]).unwrap();
    journal.set_policy(Policy { unit_key: Some(UNIT_KEY), ..Policy::default() }).unwrap();
    journal.start_valkey(Place::default());
    journal
}

fn pay(bench: &Bench, journal: &Journal, unit: &str) -> TimestampMs {
    bench.pass(10);
    let values = RecordValues { unit: Some(unit), sensitive: Some(b"x"), ..Default::default() };
    bench.append(journal, values);
    bench.at()
}

async fn erase(journal: &Journal, unit: &str, ordered: TimestampMs) {
    journal.erase_unit(unit).await.unwrap();
    journal.erase_events(unit, UnitId::new(&UNIT_KEY, unit), Some(ordered)).unwrap();
}

/// Returns the time of each mark. The records of these tests have no events.
fn marks(journal: &Journal) -> Vec<TimestampMs> {
    let mut times = Vec::new();
    let mut range = journal.places();
    while !range.is_empty() {
        let page = journal.valkey_page(&range).unwrap();
        let marks = page.entries.iter().filter(|placed| !placed.entry.is_erasure());
        times.extend(marks.map(|placed| TimestampMs(placed.entry.source.received_ms)));
        range.start = page.next;
    }
    times
}

#[tokio::test]
async fn only_a_label_of_a_record_that_a_late_erasure_took_renews_its_mark() {
    for delay_ms in [0, DAY_MS] {
        let bench = Bench::new();
        let journal = open(&bench);
        pay(&bench, &journal, "bo");
        let ordered = pay(&bench, &journal, "ann");

        bench.pass(delay_ms);
        let taken = pay(&bench, &journal, "ann");
        erase(&journal, "bo", ordered).await;
        erase(&journal, "ann", ordered).await;
        assert_eq!(marks(&journal), [taken]);

        drop(journal);
        let journal = open(&bench);
        let kept = pay(&bench, &journal, "ann");
        bench.pass(DAY_MS);
        for recorded in [ordered, taken, kept] {
            journal.renew_erasure_marks(&journal, recorded).unwrap();
        }
        assert_eq!(marks(&journal), [taken, bench.at()]);
    }
}

#[tokio::test]
async fn a_late_erasure_marks_its_unit_when_it_would_read_too_many_records() {
    let bench = Bench::new();
    let journal = open(&bench);
    let ordered = bench.at();

    bench.pass(1);
    for _ in 0..=20_000 {
        bench.append(&journal, RecordValues::default());
    }
    erase(&journal, "ann", ordered).await;

    assert_eq!(marks(&journal), [bench.at()]);
}

#[tokio::test]
async fn a_slow_clock_dates_an_order_after_the_last_one_also_after_a_restart() {
    let bench = Bench::new();
    // Keys go by the machine's clock.
    bench.pass(verdict_supervision::clock::now().0 - bench.at().0);
    let ordered = TimestampMs(bench.at().0 + 1_800_000);
    erase(&open(&bench), "ann", ordered).await;

    bench.pass(500);
    let journal = open(&bench);
    assert_eq!(journal.next_erasure_time("ann").0, ordered.0 + 500);
    assert!(journal.has_later_erasure("ann", bench.at()));
    assert!(!journal.has_later_erasure("ann", ordered));
}
