//! Exact path-dependent SHAP values in one pass over each tree.
//!
//! On the path to a leaf, let `known_j` be 1 if the row meets all tests of feature `j`, else 0. Let
//! `unknown_j` be the product of the cover shares at these tests. By Owen's (1972) integral form of
//! the Shapley value, the leaf gives feature `i`
//!
//! ```text
//! value * (known_i - unknown_i) * ∫₀¹ ∏_{j≠i} (t known_j + (1 - t) unknown_j) dt
//! ```
//!
//! The integrand is a polynomial of a degree below the depth, so Gauss-Legendre quadrature is exact.
//! Subtrees share their sums, as in Linear TreeSHAP (Yu, Xu, Bifet and Read 2022). The cost is nodes
//! times depth, and deep trees lose no precision.

use super::{Node, Tree};

/// Share of rows below which a subtree off the row's path adds nothing to a 64-bit sum.
const SHARE_MIN: f64 = 1e-200;

/// Probability of passing all tests of one feature on a path, with and without the row's value.
#[derive(Clone, Copy)]
struct Passage {
    known: f64,
    unknown: f64,
}

impl Passage {
    fn slope(self) -> f64 {
        self.known - self.unknown
    }

    fn mix(self, point: f64) -> f64 {
        self.unknown + point * self.slope()
    }
}

struct Walk<'a> {
    row: &'a [f64],
    /// Points and weights of the quadrature.
    rule: Vec<(f64, f64)>,
    passages: Vec<Passage>,
    values: Vec<f64>,
}

/// Returns the SHAP values of normalised trees that are at most `depth` deep.
pub fn values(trees: &[Tree], depth: usize, row: &[f64], output: usize) -> Vec<f64> {
    let points = depth.min(row.len()).div_ceil(2).max(1);
    let mut walk = Walk {
        row,
        rule: gauss_legendre(points),
        passages: vec![Passage { known: 1.0, unknown: 1.0 }; row.len()],
        values: vec![0.0; row.len()],
    };
    let mut stack = vec![1.0; 2 * points * (depth + 1)];
    for tree in trees {
        let column = output.checked_sub(tree.output as usize);
        if let Some(column) = column.filter(|column| *column < tree.width()) {
            walk.visit(&tree.nodes, 0, column, &mut stack);
        }
    }
    walk.values
}

impl Walk<'_> {
    /// Visits a subtree. `stack` begins with the product of the path at each point. Behind it the
    /// function writes the sum over the leaves of value times product.
    fn visit(&mut self, nodes: &[Node], position: u32, column: usize, stack: &mut [f64]) {
        let points = self.rule.len();
        let (products, rest) = stack.split_at_mut(points);
        let (sums, below) = rest.split_at_mut(points);
        let (feature, goes_left, children) = match &nodes[position as usize] {
            Node::Leaf { values, .. } => {
                for (sum, product) in sums.iter_mut().zip(products) {
                    *sum = *product * values[column];
                }
                return;
            }
            Node::Split { feature, test, missing_left, left, right, .. } => {
                let feature = *feature as usize;
                (feature, test.goes_left(self.row[feature], *missing_left), [*left, *right])
            }
        };
        sums.fill(0.0);
        let before = self.passages[feature];
        let total: f64 = children.iter().map(|child| nodes[*child as usize].cover()).sum();
        for (child, is_taken) in children.into_iter().zip([goes_left, !goes_left]) {
            let share = if total > 0.0 { nodes[child as usize].cover() / total } else { 0.5 };
            let known = if is_taken { before.known } else { 0.0 };
            let after = Passage { known, unknown: before.unknown * share };
            if after.known == 0.0 && after.unknown < SHARE_MIN {
                continue;
            }
            for ((next, product), (point, _)) in below.iter_mut().zip(&*products).zip(&self.rule) {
                *next = product * (after.mix(*point) / before.mix(*point));
            }
            self.passages[feature] = after;
            self.visit(nodes, child, column, below);
            for ((sum, part), (point, weight)) in
                sums.iter_mut().zip(&below[points..]).zip(&self.rule)
            {
                // An earlier test of the same feature also counts these leaves: take that back.
                let factor =
                    after.slope() / after.mix(*point) - before.slope() / before.mix(*point);
                self.values[feature] += weight * part * factor;
                *sum += part;
            }
        }
        self.passages[feature] = before;
    }
}

/// Returns the points and weights that integrate polynomials of a degree below `2 * count` over 0 to
/// 1. The points are the roots of a Legendre polynomial, found by Newton's method.
fn gauss_legendre(count: usize) -> Vec<(f64, f64)> {
    let order = count as f64;
    let find_root = |index: usize| {
        let mut root = (std::f64::consts::PI * (index as f64 + 0.75) / (order + 0.5)).cos();
        let mut slope = 1.0;
        for _ in 0..8 {
            let (mut lower, mut value) = (1.0, root);
            for degree in (2..=count).map(|degree| degree as f64) {
                let next = ((2.0 * degree - 1.0) * root * value - (degree - 1.0) * lower) / degree;
                (lower, value) = (value, next);
            }
            slope = order * (root * value - lower) / (root * root - 1.0);
            root -= value / slope;
        }
        ((1.0 + root) / 2.0, 1.0 / ((1.0 - root * root) * slope * slope))
    };
    (0..count).map(find_root).collect()
}
