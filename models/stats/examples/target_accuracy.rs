//! A measurement of thresholds and short lists on 200 samples of 1,000 rows, drawn with replacement.
//!
//! Each line of the standard input is a row of the population: the position of its right label, then
//! the probability of each label, with commas between them.

#![allow(clippy::print_stdout, reason = "it prints its results")]

use std::error::Error;

use verdict_stats::abstention::AbstentionCurve;
use verdict_stats::short_lists::{RankedRow, ShortLists, list_length};

const DRAWS: u32 = 200;
const LABELS: usize = 1_000;
const ACCURACY: f64 = 0.9;
const COVERAGE: f64 = 0.95;

fn read_row(line: &str) -> Result<RankedRow, Box<dyn Error>> {
    let (right, probabilities) = line.split_once(',').ok_or("a line has no comma")?;
    let right: usize = right.parse()?;
    let probabilities: Vec<f64> =
        probabilities.split(',').map(str::parse).collect::<Result<_, _>>()?;
    Ok(RankedRow::new(
        probabilities.into_iter().enumerate().map(|(at, share)| (share, at == right)),
    ))
}

fn main() -> Result<(), Box<dyn Error>> {
    let text = std::io::read_to_string(std::io::stdin())?;
    let rows: Vec<RankedRow> = text.lines().map(read_row).collect::<Result<_, _>>()?;
    if rows.is_empty() {
        return Err("the input has no rows".into());
    }

    let mut state = 1_u64;
    let mut draw = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        &rows[(state >> 32) as usize % rows.len()]
    };

    let [mut found, mut missed, mut answered, mut covered, mut listed] = [0_usize; 5];
    for _ in 0..DRAWS {
        let sample: Vec<&RankedRow> = (0..LABELS).map(|_| draw()).collect();
        let (confidence, right): (Vec<f64>, Vec<bool>) =
            sample.iter().map(|row| (row.probabilities[0], row.right == Some(0))).unzip();

        if let Some(point) = AbstentionCurve::new(&confidence, &right).threshold_for(ACCURACY) {
            let answers: Vec<_> =
                rows.iter().filter(|row| row.probabilities[0] >= point.threshold).collect();
            let hits = answers.iter().filter(|row| row.right == Some(0)).count();
            found += 1;
            missed += usize::from((hits as f64) < ACCURACY * answers.len() as f64);
            answered += answers.len();
        }

        let lists = ShortLists::fit(&sample, COVERAGE).ok_or("a sample supports no lists")?;
        for row in &rows {
            let length = list_length(&row.probabilities, lists.threshold);
            covered += usize::from(row.right.is_some_and(|position| position < length));
            listed += length;
        }
    }

    let mean = |count: usize| count as f64 / f64::from(DRAWS) / rows.len() as f64;
    println!("thresholds {found}, below the target {missed}, answered {:.3}", mean(answered));
    println!("lists cover {:.3} with {:.2} labels", mean(covered), mean(listed));
    Ok(())
}
