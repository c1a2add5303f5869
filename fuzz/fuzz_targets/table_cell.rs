//! Fuzz target of the grammar of cells: no text causes a panic, and a plain number keeps its value.
#![no_main]

use verdict_config::cell::{Spelling, SpellingEvidence, guess_role, other_spellings};

libfuzzer_sys::fuzz_target!(|cell: &str| {
    let mut evidence = SpellingEvidence::default();
    evidence.add(cell);
    let (decimal, date_order) = (evidence.decimal(), evidence.date_order());
    for spelling in [Spelling::default(), Spelling { decimal, date_order, ..Spelling::default() }] {
        drop(spelling.time(cell));
        let plain = cell.trim().parse().ok().filter(|number: &f64| number.is_finite());
        let number = spelling.number(cell);
        assert!(plain.is_none() || number == Ok(plain));
    }
    assert!(other_spellings(cell).all(|other| other != cell));
    let _ = guess_role(cell, [cell].into_iter());
});
