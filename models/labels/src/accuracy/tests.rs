use super::*;
use crate::origin::LabelOrigin::{Correction, Random, Review, Silence};
use crate::origin::Stratum::{Confident, Unsure};

fn decided(confident: u64, unsure: u64) -> Strata {
    let mut strata = Strata::default();
    strata.add_decisions(Confident, confident);
    strata.add_decisions(Unsure, unsure);
    strata
}

fn label(strata: &mut Strata, stratum: Stratum, origin: LabelOrigin, right: u64, wrong: u64) {
    for row in 0..right + wrong {
        strata.add_label(stratum, origin, Some(row < right), 1);
    }
}

#[test]
fn reviews_and_audits_weigh_as_much_as_their_decisions() {
    let mut strata = decided(850, 150);
    label(&mut strata, Unsure, Review, 30, 120);
    assert_eq!(strata.accuracy(), None);

    label(&mut strata, Confident, Random, 40, 0);
    label(&mut strata, Confident, Correction, 0, 60);
    let accuracy = strata.accuracy().unwrap();
    assert!((accuracy.value - 0.88).abs() < 1e-9, "{accuracy:?}");
    assert!(accuracy.low < 0.82 && accuracy.high > 0.89, "{accuracy:?}");
    assert_eq!(accuracy.labels, 190);

    let weights = [(Unsure, Review), (Confident, Random), (Confident, Correction)];
    assert_eq!(weights.map(|(stratum, origin)| strata.weight(stratum, origin)), [1.0, 21.25, 0.0]);
}

#[test]
fn corrections_count_only_if_labels_or_silence_cover_the_decisions() {
    let mut strata = decided(1_000, 0);
    label(&mut strata, Confident, Correction, 0, 250);
    assert_eq!(strata.accuracy(), None);

    for origin in [Correction, Silence] {
        let mut covered = strata;
        label(&mut covered, Confident, origin, 750, 0);
        assert_eq!(covered.accuracy().unwrap().value, 0.75);
    }

    let mut unwatched = decided(1_000, 0);
    label(&mut unwatched, Confident, Silence, 1_000, 0);
    assert_eq!(unwatched.accuracy(), None);
}

#[test]
fn audits_outrank_silence() {
    let mut strata = decided(1_000, 0);
    label(&mut strata, Confident, Correction, 0, 10);
    label(&mut strata, Confident, Silence, 950, 0);
    label(&mut strata, Confident, Random, 30, 10);
    assert_eq!(strata.accuracy().unwrap().value, 0.75);
}

#[test]
fn reviews_that_name_only_mistakes_give_no_accuracy_of_zero() {
    let mut strata = decided(0, 100);
    label(&mut strata, Unsure, Review, 0, 25);
    (0..75).for_each(|_| strata.add_label(Unsure, Review, None, 1));
    let accuracy = strata.accuracy().unwrap();
    assert!(accuracy.value == 0.75 && accuracy.low < 0.01, "{accuracy:?}");
}

#[test]
fn the_range_holds_the_truth_although_reviewers_err() {
    let mut state = 1_u64;
    let mut chance = |share: f64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ((state >> 40) as f64) < share * f64::from(1 << 24)
    };
    let truth = 0.9 * 0.95 + 0.1 * 0.4;

    for audits in [10, 100, 2_000] {
        let mut holds = 0;
        for _ in 0..200 {
            let mut strata = decided(9_000, 1_000);
            for (stratum, origin, rows, share) in
                [(Confident, Random, audits, 0.95), (Unsure, Review, 1_000, 0.4)]
            {
                for _ in 0..rows {
                    strata.add_label(stratum, origin, Some(chance(share) && chance(0.95)), 1);
                }
            }
            let range = strata.accuracy().unwrap();
            holds += u32::from((range.low..=range.high).contains(&truth));
        }
        assert!(holds >= 185, "{holds} of 200 ranges with {audits} audits");
    }
}
