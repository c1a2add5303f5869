//! The split of a set in the order in which its labels arrived, sized by positives.
//!
//! The champion has learnt young rows too, so the newest decisions are no fair test. The newest
//! labels are. Silence has no time of arrival, so each positive takes the negatives before it along.
//! Every part then has the true label rate. With equal delays this is the order of the decisions.

use verdict_config::TimestampMs;

use super::{HELD_OUT_MAX, Split};
use crate::coverage::Coverage;
use crate::rows::{Row, Table, thin};
use crate::set::SetRow;

/// The test takes one of so many new positives, so that the tested model has learnt most of them.
const TESTED_ONE_IN: usize = 4;
/// The positives that a part should have. The test leaves half of the new ones to the training.
const POSITIVES_WANTED: usize = 30;
/// The positives of a test, even if the champion has learnt them.
const POSITIVES_MIN: usize = 10;
const POSITIVES_MAX: usize = 500;

/// Rows in time order, of which only the last can be positive.
struct Block<'t, 'a> {
    rows: &'t [Row<'a>],
    has_positive: bool,
    /// Whether the champion has not learnt the positive.
    is_new: bool,
    arrival: TimestampMs,
}

impl<'a> Split<'a> {
    /// Splits a set with two labels. Its calibration rows choose the look-back.
    pub fn by_arrival(table: &Table<'a>) -> Self {
        let mut blocks = sort_blocks(table);
        let positives = blocks.iter().filter(|block| block.has_positive).count();
        let new = blocks.iter().filter(|block| block.has_positive && block.is_new).count();

        let most = positives / TESTED_ONE_IN;
        let least = (new / 2).clamp(POSITIVES_MIN, POSITIVES_WANTED);
        let wanted = (new / TESTED_ONE_IN).clamp(least, POSITIVES_MAX);
        let test = take_last(&mut blocks, wanted, most);
        let calibration = take_last(&mut blocks, wanted.max(POSITIVES_WANTED), most);
        let train = take_last(&mut blocks, usize::MAX, usize::MAX);

        let tested = table.counts(&test)[table.risk_class()];
        let notes = vec![format!(
            "The set has {positives} positives, of which {new} are new to the champion. The gates \
             test on the {tested} that arrived last, among {} rows. The challenger then learns \
             these rows too.",
            test.len()
        )];

        let favours_champion = tested > new as u64;
        let held_out = thin(table.old(), HELD_OUT_MAX);
        Self { train, calibration, test, held_out, favours_champion, notes, ..Self::default() }
    }
}

fn sort_blocks<'t, 'a>(table: &'t Table<'a>) -> Vec<Block<'t, 'a>> {
    let coverage = Coverage::read(table.champion);
    // Rows from files have the time 0, and never test.
    let trained_until = table.champion.training_period.map_or(TimestampMs(0), |[_, last]| last);
    let is_learnt = |row: &SetRow| match coverage {
        Some(coverage) => coverage.has_checked(row),
        None => row.at <= trained_until,
    };

    let positive = table.risk_class();
    let mut blocks = Vec::new();
    for rows in table.rows.split_inclusive(|row| row.class == positive) {
        let last = rows.last().filter(|row| row.class == positive);
        blocks.push(Block {
            rows,
            has_positive: last.is_some(),
            is_new: last.is_none_or(|row| !is_learnt(row.stored)),
            arrival: last.map_or(TimestampMs::FOR_EVER, |row| row.stored.labelled_at),
        });
    }

    blocks.sort_by_key(|block| (block.is_new, block.arrival));
    blocks
}

/// Removes the last blocks until they have `wanted` rows of each label, and returns their rows by time.
fn take_last<'a>(
    blocks: &mut Vec<Block<'_, 'a>>,
    wanted: usize,
    positives_max: usize,
) -> Vec<Row<'a>> {
    let mut rows: Vec<Row<'a>> = Vec::new();
    let mut positives = 0;
    while positives < positives_max && positives.min(rows.len() - positives) < wanted {
        let Some(block) = blocks.pop() else { break };
        rows.extend(block.rows);
        positives += usize::from(block.has_positive);
    }

    rows.sort_by_key(|row| row.stored.order());
    rows
}
