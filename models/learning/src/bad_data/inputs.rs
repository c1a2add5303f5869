//! The search for periods in which an input is broken.
//!
//! It compares each block of rows with the healthy blocks just before it, so slow drift never adds up.

use std::ops::Range;

use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_config::model::{ModelManifest, ModelValue};
use verdict_drift::Profile;

use super::shape::{Break, Shape, cells_of_profile};
use super::{HOLD_MS_MAX, Period, State};
use crate::coverage::Coverage;
use crate::set::{LeftOut, SetRow, TrainingSet};

const BLOCK_ROWS: usize = 100;
/// A larger set is sampled.
const BLOCKS_MAX: usize = 400;
/// The blocks that show the usual values.
const USUAL_BLOCKS: usize = 10;
/// The usual values are renewed after so many healthy blocks.
const RENEWAL_BLOCKS: usize = 4;
/// A value is stuck if it should have changed so often.
const MISSED_CHANGES_MIN: f64 = 60.0;
/// Real traffic comes in waves of one kind, so the calmest of this many blocks gives that rate ...
const CALM_BLOCKS: usize = 50;
/// ... down to this share of rows.
const CALM_CHANGES_MIN: f64 = 0.02;
/// So many breaks of one column are a rhythm, such as that of nights ...
const RHYTHM_BREAKS_MIN: usize = 4;
/// ... to which a break belongs up to this many times their median length.
const RHYTHM_LENGTH_FACTOR: usize = 3;
/// Unusual values are an attack if this share of the period's positives has them ...
const ATTACK_SHARE_MIN: f64 = 0.9;
/// ... among at least so many.
const ATTACK_POSITIVES_MIN: usize = 10;

/// Consecutive broken blocks.
struct Run {
    blocks: Range<usize>,
    kind: Break,
    /// The lowest share of rows that changed the value before the break.
    usual_changes: f64,
}

/// One column of the sample.
struct Column<'a> {
    set: &'a TrainingSet,
    risk: Option<&'a str>,
    name: &'a str,
    position: usize,
    rows: &'a [&'a SetRow],
    cells: Vec<&'a ModelValue>,
    /// The newest decision that the champion's job has accepted.
    accepted_until: Option<TimestampMs>,
}

/// Returns the periods of all inputs. `risk` is the positive label of a model that gives a score.
pub(super) fn find(set: &TrainingSet, champion: &ModelManifest, risk: Option<&str>) -> Vec<Period> {
    let rows = &sample(set, risk);
    let accepted_until = Coverage::read(champion).map(|coverage| coverage.decisions_until);

    // An input can be broken from the first decision on. Only the champion's own rows show that.
    let is_cut = |reason: LeftOut| set.manifest.left_out.contains_key(reason.as_str());
    let has_start = !is_cut(LeftOut::BeforeWindow) && !is_cut(LeftOut::BeyondRowsMax);
    let profile = (champion.reference_profile.as_ref())
        .filter(|_| has_start && accepted_until.is_none())
        .and_then(|json| Profile::from_json(json).ok());

    let mut periods = Vec::new();
    for (position, input) in champion.columns.iter().enumerate() {
        let name = input.name.as_str();
        let cells = rows.iter().map(|row| cell(row, position)).collect();
        let column = Column { set, risk, name, position, rows, cells, accepted_until };

        let trained = (profile.as_ref().filter(|_| !column.is_computed()))
            .and_then(|profile| cells_of_profile(profile.columns.get(name)?, profile.rows));
        periods.extend(column.periods(trained.as_deref()));
    }
    periods
}

fn cell(row: &SetRow, position: usize) -> &ModelValue {
    row.cells.get(position).unwrap_or(&ModelValue::Missing)
}

/// Returns whole blocks of the traffic without known fraud. The last block ends with the newest row.
fn sample<'a>(set: &'a TrainingSet, risk: Option<&str>) -> Vec<&'a SetRow> {
    let mut rows = set.traffic();
    rows.retain(|row| row.at.0 > 0 && Some(row.label.as_str()) != risk);

    // A large set has thinned its approvals more than its reviews and declines.
    let mut thinning = 1.0;
    let mut owed = 0.0;
    rows.retain(|row| {
        let traffic = row.context.traffic.max(1.0);
        if row.context.outcome == Outcome::Approve {
            thinning = traffic;
            return true;
        }
        owed += traffic / thinning;
        let is_kept = owed >= 1.0;
        owed = f64::fract(owed);
        is_kept
    });

    // Pairs of neighbours keep a column that alternates from looking constant.
    let stride = rows.len().div_ceil(BLOCKS_MAX * BLOCK_ROWS).max(1);
    let mut sampled: Vec<&SetRow> =
        rows.rchunks(2).step_by(stride).rev().flatten().copied().collect();
    sampled.drain(..sampled.len() % BLOCK_ROWS);
    sampled
}

impl<'a> Column<'a> {
    /// Windows and features also jump when traffic does, or while they fill.
    fn is_computed(&self) -> bool {
        self.set.manifest.definitions.contains_key(self.name)
    }

    const fn blocks(&self) -> usize {
        self.rows.len() / BLOCK_ROWS
    }

    fn block(&self, block: usize) -> &[&'a ModelValue] {
        &self.cells[block * BLOCK_ROWS..][..BLOCK_ROWS]
    }

    /// Returns the start of a block, or the time of the newest row.
    fn time(&self, block: usize) -> TimestampMs {
        self.rows.get(block * BLOCK_ROWS).or(self.rows.last()).map(|row| row.at).unwrap_or_default()
    }

    /// The first block does not count, because it can begin in an old history.
    fn is_long(&self, blocks: &Range<usize>) -> bool {
        self.time(blocks.end).0.saturating_sub(self.time(blocks.start + 1).0) >= HOLD_MS_MAX
    }

    fn periods(&self, trained: Option<&[ModelValue]>) -> Vec<Period> {
        let mut periods = Vec::new();
        let mut from = 0;
        let mut runs = self.find_runs(from, trained.map(|cells| self.shape_of_profile(cells)));

        while !runs.is_empty() {
            let run = runs.remove(0);
            let Range { start, end } = run.blocks;
            let problem = run.kind.describe(self.name);

            if self.is_new_normal(&run, from) {
                // A set can begin within a broken period, whose repair then looks like the change.
                if from == 0 && start > 0 && self.is_long(&run.blocks) && !self.is_long(&(0..start))
                {
                    let problem = format!("the input `{}` differs from all later rows", self.name);
                    let state = State::Repaired(self.time(start + 1));
                    periods.push(Period { problem, since: self.first_time(), state });
                } else {
                    periods.push(Period {
                        problem,
                        since: self.time(start),
                        state: State::Lasting,
                    });
                }
                from = start + 1;
                runs = self.find_runs(from, None);
            } else if self.is_open(&run) {
                periods.push(Period { problem, since: self.time(start), state: State::Open });
            } else {
                // The blocks on both sides can have some broken rows.
                let since = if start > 1 { self.time(start - 1) } else { self.first_time() };
                periods.push(Period { problem, since, state: State::Repaired(self.time(end + 1)) });
            }
        }
        periods
    }

    fn first_time(&self) -> TimestampMs {
        let first = self.set.rows.iter().map(|row| row.at).find(|at| at.0 > 0);
        first.into_iter().fold(self.time(0), Ord::min)
    }

    /// One healthy block can be chance, so a repair needs two.
    const fn is_open(&self, run: &Run) -> bool {
        run.blocks.end + 1 >= self.blocks()
    }

    fn is_new_normal(&self, run: &Run, from: usize) -> bool {
        if !self.is_open(run) {
            return self.is_long(&run.blocks) && run.blocks.len() > run.blocks.start - from;
        }

        // The champion's job saw enough of the break to be held, so an operator has released it.
        let evident_from = run.blocks.start + run.blocks_min() + 1;
        let is_released =
            evident_from <= self.blocks() && Some(self.time(evident_from)) <= self.accepted_until;
        is_released || self.is_long(&run.blocks)
    }

    /// A profile has no order of rows, so the set shows whether the column varies by row.
    fn shape_of_profile<'b>(&self, cells: &'b [ModelValue]) -> Shape<'b> {
        let own = Shape::new(&self.cells);
        let mut shape = Shape::new(&cells.iter().collect::<Vec<_>>());
        shape.changes = if own.changes == 0.0 || own.varies_by_row() { shape.variety } else { 0.0 };
        shape
    }

    fn find_runs(&self, from: usize, mut usual: Option<Shape<'a>>) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        let mut healthy: Vec<usize> = Vec::new();

        for block in from..self.blocks() {
            let current = runs.last_mut().filter(|run| run.blocks.end + 1 >= block);
            let found = (usual.as_ref())
                .and_then(|usual| {
                    Shape::new(self.block(block)).find_break(usual, current.is_some())
                })
                .filter(|kind| matches!(kind, Break::Absent) || !self.is_computed());

            match (found, current) {
                (Some(kind), Some(run)) => {
                    // The first block is only partly broken, so the second one names the break.
                    if run.blocks.len() == 1 {
                        run.kind = kind;
                    }
                    run.blocks.end = block + 1;
                }
                (Some(kind), None) => {
                    healthy.pop();
                    let mean_changes = usual.as_ref().map_or(0.0, |usual| usual.changes);
                    let usual_changes = (healthy.iter().rev().take(CALM_BLOCKS))
                        .map(|block| Shape::new(self.block(*block)).changes)
                        .fold(mean_changes, f64::min)
                        .max(CALM_CHANGES_MIN);
                    runs.push(Run { blocks: block..block + 1, kind, usual_changes });
                }
                (None, Some(_)) => {}
                (None, None) => {
                    // This block stays out, because a break may begin in its last rows.
                    if !healthy.is_empty() && healthy.len().is_multiple_of(RENEWAL_BLOCKS) {
                        let newest = &healthy[healthy.len().saturating_sub(USUAL_BLOCKS)..];
                        let cells = newest.iter().flat_map(|block| self.block(*block));
                        usual = Some(Shape::new(&cells.copied().collect::<Vec<_>>()));
                    }
                    healthy.push(block);
                }
            }
        }

        runs.retain(|run| run.blocks.len() >= run.blocks_min() && !self.is_attack(run));
        if runs.len() >= RHYTHM_BREAKS_MIN {
            let mut lengths: Vec<usize> = runs.iter().map(|run| run.blocks.len()).collect();
            lengths.sort_unstable();
            runs.retain(|run| run.blocks.len() > RHYTHM_LENGTH_FACTOR * lengths[lengths.len() / 2]);
        }
        runs
    }

    /// A bug in one client hits good and bad payments alike. The values of an attack have the fraud.
    fn is_attack(&self, run: &Run) -> bool {
        let Break::PartlyRescaled { low, high } = run.kind else { return false };

        let period = self.time(run.blocks.start)..=self.time(run.blocks.end);
        let positives: Vec<&ModelValue> = (self.set.rows.iter())
            .filter(|row| period.contains(&row.at) && Some(row.label.as_str()) == self.risk)
            .map(|row| cell(row, self.position))
            .collect();
        positives.len() >= ATTACK_POSITIVES_MIN
            && Shape::new(&positives).share_outside(low, high) >= ATTACK_SHARE_MIN
    }
}

impl Run {
    /// Returns the length from which the run is no chance.
    fn blocks_min(&self) -> usize {
        match self.kind {
            Break::Constant => {
                let rows = MISSED_CHANGES_MIN / self.usual_changes;
                (rows / BLOCK_ROWS as f64).ceil() as usize
            }
            _ => 1,
        }
    }
}
