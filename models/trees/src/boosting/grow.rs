//! Growth of one tree: the leaf whose split lowers the loss most is split next.

use super::BoostOptions;
use super::histogram::{BinnedColumn, Sums};
use crate::forest::Node;
use crate::table::Trend;

/// Minimum second derivative of a leaf. Rows that are already certain give no stable step.
const HESSIAN_MIN: f64 = 1e-3;
/// Minimum decrease of the loss by a split. It is above rounding errors.
const GAIN_MIN: f64 = 1e-9;
/// Maximum Newton step in log-odds. The step of a rare label would otherwise overshoot.
const STEP_MAX: f64 = 10.0;
/// Second derivative that pulls the rank of a small category to the middle.
const CATEGORY_SMOOTHING: f64 = 10.0;
/// Minimum number of rows in a leaf for a category to be ranked. Rarer ones go right.
const CATEGORY_ROWS_MIN: usize = 10;

/// Range of the values in a subtree. Monotone constraints narrow it.
#[derive(Clone, Copy)]
struct Bounds {
    low: f64,
    high: f64,
}

struct Split {
    gain: f64,
    column: usize,
    left_bins: Vec<usize>,
    missing_left: bool,
    left: Sums,
}

struct Leaf {
    rows: Vec<(usize, Sums)>,
    sums: Sums,
    /// One for each column of the grower.
    histograms: Vec<Vec<Sums>>,
    bounds: Bounds,
    depth: usize,
}

pub struct Grower<'a> {
    options: &'a BoostOptions,
    columns: Vec<&'a BinnedColumn>,
    nodes: Vec<Node>,
    /// Leaves that can be split, with their positions and best splits.
    open: Vec<(usize, Leaf, Split)>,
}

impl<'a> Grower<'a> {
    pub fn new(options: &'a BoostOptions, columns: Vec<&'a BinnedColumn>) -> Self {
        Self { options, columns, nodes: Vec::new(), open: Vec::new() }
    }

    /// Returns the nodes of a tree for rows with their derivatives.
    pub fn grow(mut self, rows: Vec<(usize, Sums)>) -> Vec<Node> {
        let sums = rows.iter().fold(Sums::default(), |total, (_, sums)| total + *sums);
        let bounds = Bounds { low: -STEP_MAX, high: STEP_MAX };
        self.add_leaf(Leaf { histograms: self.histograms(&rows), rows, sums, bounds, depth: 0 });
        for _ in 1..self.options.leaves_max {
            let gains = self.open.iter().map(|(_, _, split)| split.gain).enumerate();
            let Some((best, _)) = gains.max_by(|left, right| left.1.total_cmp(&right.1)) else {
                break;
            };
            let (position, leaf, split) = self.open.swap_remove(best);
            let (column, cover) = (self.columns[split.column], leaf.sums.rows);
            let [left, right] = self.divide(leaf, &split).map(|child| self.add_leaf(child));
            let (feature, test) = (column.feature, column.test(&split.left_bins));
            let missing_left = split.missing_left;
            self.nodes[position] = Node::Split { feature, test, missing_left, left, right, cover };
        }
        self.nodes
    }

    fn histograms(&self, rows: &[(usize, Sums)]) -> Vec<Vec<Sums>> {
        self.columns.iter().map(|column| column.histogram(rows)).collect()
    }

    fn add_leaf(&mut self, leaf: Leaf) -> u32 {
        let position = self.nodes.len();
        let value = self.options.learning_rate * self.newton_step(leaf.sums, leaf.bounds).0;
        self.nodes.push(Node::Leaf { values: vec![value], cover: leaf.sums.rows });
        if leaf.depth < self.options.depth_max && leaf.rows.len() / 2 >= self.options.leaf_rows_min
        {
            let splits =
                (0..self.columns.len()).filter_map(|column| self.find_split(&leaf, column));
            if let Some(split) = splits.max_by(|left, right| left.gain.total_cmp(&right.gain)) {
                self.open.push((position, leaf, split));
            }
        }
        position as u32
    }

    /// Returns the best value of a leaf within bounds, and twice the decrease of the loss by it.
    fn newton_step(&self, sums: Sums, bounds: Bounds) -> (f64, f64) {
        let curvature = sums.hessian + self.options.l2 + f64::EPSILON;
        let value = (-sums.gradient / curvature).max(bounds.low).min(bounds.high);
        (value, -value * (2.0 * sums.gradient + curvature * value))
    }

    fn find_split(&self, leaf: &Leaf, column: usize) -> Option<Split> {
        let mut order: Vec<usize> = (0..self.columns[column].missing).collect();
        if self.columns[column].thresholds.is_some() {
            return self.scan(leaf, column, order);
        }
        // The best subset of categories is a prefix of their order by leaf value (Fisher 1958).
        let histogram = &leaf.histograms[column];
        let rows_min = CATEGORY_ROWS_MIN.min(self.options.leaf_rows_min) as f64;
        let rank = |sums: Sums| sums.gradient / (sums.hessian + CATEGORY_SMOOTHING);
        order.retain(|bin| histogram[*bin].rows >= rows_min);
        order.sort_by(|left, right| rank(histogram[*left]).total_cmp(&rank(histogram[*right])));
        let reversed = order.iter().rev().copied().collect();
        let splits =
            [order, reversed].into_iter().filter_map(|order| self.scan(leaf, column, order));
        splits.max_by(|left, right| left.gain.total_cmp(&right.gain))
    }

    /// Returns the best split that sends a prefix of the bins left, with missing values on either
    /// side.
    fn scan(&self, leaf: &Leaf, column: usize, mut order: Vec<usize>) -> Option<Split> {
        let (binned, histogram) = (self.columns[column], &leaf.histograms[column]);
        let missing = histogram[binned.missing];
        let rows_min = self.options.leaf_rows_min as f64;
        let is_enough = |sums: Sums| sums.rows >= rows_min && sums.hessian >= HESSIAN_MIN;
        let unsplit = self.newton_step(leaf.sums, leaf.bounds).1;
        let (mut gain, mut best) = (GAIN_MIN, None);
        for missing_left in [false, true].into_iter().take(1 + usize::from(missing.rows > 0.0)) {
            let mut left = if missing_left { missing } else { Sums::default() };
            for (index, bin) in order.iter().enumerate() {
                left = left + histogram[*bin];
                let right = leaf.sums - left;
                if histogram[*bin].rows == 0.0 || !is_enough(left) || !is_enough(right) {
                    continue;
                }
                let (left_value, left_gain) = self.newton_step(left, leaf.bounds);
                let (right_value, right_gain) = self.newton_step(right, leaf.bounds);
                if left_gain + right_gain - unsplit > gain
                    && binned.trend.is_none_or(|trend| trend.allows(left_value, right_value))
                {
                    gain = left_gain + right_gain - unsplit;
                    // Without an example, missing values follow the majority.
                    let follows = missing.rows == 0.0 && left.rows >= right.rows;
                    best = Some((index, missing_left || follows, left));
                }
            }
        }
        let (last, missing_left, left) = best?;
        order.truncate(last + 1);
        Some(Split { gain, column, left_bins: order, missing_left, left })
    }

    /// Returns the two children of a leaf.
    fn divide(&self, leaf: Leaf, split: &Split) -> [Leaf; 2] {
        let column = self.columns[split.column];
        let mut sides = vec![1; column.missing + 1];
        split.left_bins.iter().for_each(|bin| sides[*bin] = 0);
        sides[column.missing] = usize::from(!split.missing_left);
        let mut children = [split.left, leaf.sums - split.left].map(|sums| Leaf {
            rows: Vec::with_capacity(sums.rows as usize),
            sums,
            histograms: Vec::new(),
            bounds: leaf.bounds,
            depth: leaf.depth + 1,
        });
        for row in leaf.rows {
            children[sides[usize::from(column.bins[row.0])]].rows.push(row);
        }
        // Only the smaller child is counted. The larger one is the parent minus the smaller.
        let smaller = usize::from(children[1].rows.len() < children[0].rows.len());
        let (counted, mut rest) = (self.histograms(&children[smaller].rows), leaf.histograms);
        for (rest, counted) in rest.iter_mut().zip(&counted) {
            rest.iter_mut().zip(counted).for_each(|(rest, counted)| *rest = *rest - *counted);
        }
        children[smaller].histograms = counted;
        children[1 - smaller].histograms = rest;
        if let Some(trend) = column.trend {
            // No later split may carry a value across the middle between the two sides.
            let value = |side: usize| self.newton_step(children[side].sums, leaf.bounds).0;
            let middle = value(0).midpoint(value(1));
            let lower = usize::from(trend == Trend::Falling);
            children[lower].bounds.high = middle;
            children[1 - lower].bounds.low = middle;
        }
        children
    }
}
