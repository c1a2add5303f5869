//! Scorecards on tables whose true odds are known.

use verdict_trees::Trend;
use verdict_trees::scorecard::{Bin, ScorecardOptions, fit};

use crate::boosting::{all_rows, table};

#[test]
fn points_recover_the_true_odds() {
    // Odds of 1 to 1, times 4 and times 2: 487 points, plus 40 and plus 20.
    let mut table = table(|row, noise| {
        *row = [row[0].round(), row[1].round(), row[2]];
        u32::from(noise < 1.0 / (1.0 + (2.0 * row[0] + row[1]).exp2()))
    });
    table.columns[1].categories = Some(vec!["rents".to_owned(), "owns".to_owned()]);
    let card = fit(&table, &all_rows(), 1, &ScorecardOptions::default()).unwrap();
    let points = |column: usize, bin: &str| {
        let bin: Bin = bin.parse().unwrap();
        card.columns[column].bins.iter().find(|line| line.bin == bin).unwrap().points
    };
    assert_eq!([points(0, "up to 0"), points(1, "is rents")], [0, 0]);
    for (found, truth) in [(card.base, 487), (points(0, "above 0"), 40), (points(1, "is owns"), 20)]
    {
        assert!((found - truth).abs() <= 5, "{card:?}");
    }
    assert!(card.columns[2].bins.is_empty(), "noise earns no points");
}

#[test]
fn bins_are_few_and_monotone_in_the_direction_asked_for() {
    let mut table = table(|row, noise| u32::from(noise < 0.1 + 2.0 * (row[0] - 0.4).powi(2)));
    let options = ScorecardOptions { bins_max: 4, ..ScorecardOptions::default() };
    for (trend, risky, sign) in [(None, 1, -1), (Some(Trend::Rising), 0, 1)] {
        table.columns[0].trend = trend;
        let card = fit(&table, &all_rows(), risky, &options).unwrap();
        let (missing, ranges) = card.columns[0].bins.split_last().unwrap();
        assert_eq!(
            (&missing.bin, missing.weight_of_evidence, ranges.len()),
            (&Bin::Missing, 0.0, 4)
        );
        assert!(ranges.is_sorted_by_key(|line| sign * line.points), "{ranges:?}");
    }
    table.columns[0].trend = Some(Trend::Falling);
    let card = fit(&table, &all_rows(), 1, &options).unwrap();
    let ranges = card.columns[0].bins.iter().filter(|line| line.bin != Bin::Missing);
    assert!(ranges.is_sorted_by_key(|line| line.points));
}
