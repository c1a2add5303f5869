//! Layout of trees for scoring.
//!
//! A plain walk spends its time on mispredicted branches. Here a step computes the next position
//! from a comparison, and several trees advance together, so that their loads overlap. A row is
//! first expanded to *slots*, two for each feature. A missing value is minus infinity in one and NaN
//! in the other. A split reads the slot that sends missing values its way.

use super::{ForestParts, Node, Test, Tree};

/// Number of trees that advance together.
const LANES: usize = 8;
/// Number of rows that pass a group of trees while it is in the cache.
const ROWS_AT_ONCE: usize = 32;
/// Slot of leaves. It holds minus infinity, so a leaf always steps "left", to itself.
const LEAF_SLOT: u32 = 0;
/// Slot of splits that are no plain comparison. No row has it.
const NO_SLOT: u32 = u32::MAX;

#[derive(Debug, Clone, Copy)]
struct Step {
    /// Threshold of a split, or first value of a leaf.
    number: f64,
    slot: u32,
    /// Position of the left child. The right child follows it.
    left: u32,
}

/// Trees that advance together. Unused lanes rest on step 0.
#[derive(Debug, Clone)]
struct Group {
    roots: [u32; LANES],
    depth: usize,
    has_wide_leaves: bool,
}

#[derive(Debug, Clone)]
pub struct Packed {
    steps: Vec<Step>,
    groups: Vec<Group>,
}

impl Packed {
    /// Packs normalised trees.
    pub fn new(trees: &[Tree], depths: &[usize]) -> Self {
        let mut steps = vec![Step { number: 0.0, slot: LEAF_SLOT, left: 0 }];
        let mut groups = Vec::new();
        for (trees, depths) in trees.chunks(LANES).zip(depths.chunks(LANES)) {
            let mut roots = [0; LANES];
            for (tree, root) in trees.iter().zip(&mut roots) {
                *root = steps.len() as u32;
                steps.extend(tree.nodes.iter().zip(*root..).map(|(node, position)| match node {
                    Node::Leaf { values, .. } => {
                        Step { number: values[0], slot: LEAF_SLOT, left: position }
                    }
                    Node::Split {
                        feature, test: Test::AtMost(number), missing_left, left, ..
                    } => {
                        let slot = slot(*feature, *missing_left);
                        Step { number: *number, slot, left: *root + left }
                    }
                    Node::Split { left, .. } => {
                        Step { number: 0.0, slot: NO_SLOT, left: *root + left }
                    }
                }));
            }
            let depth = depths.iter().copied().max().unwrap_or(0);
            let has_wide_leaves = trees.iter().any(|tree| tree.width() > 1);
            groups.push(Group { roots, depth, has_wide_leaves });
        }
        steps.shrink_to_fit();
        Self { steps, groups }
    }

    pub fn bytes(&self) -> usize {
        size_of_val(self.steps.as_slice()) + size_of_val(self.groups.as_slice())
    }

    /// Returns the margins of checked rows.
    pub fn margins(&self, parts: &ForestParts, rows: &[&[f64]]) -> Vec<f64> {
        let (outputs, width) = (parts.base.len(), 2 * parts.features + 1);
        let mut margins = parts.base.repeat(rows.len());
        let mut slots = Vec::with_capacity(width * rows.len().min(ROWS_AT_ONCE));
        let blocks = margins.chunks_mut(ROWS_AT_ONCE * outputs);
        for (rows, margins) in rows.chunks(ROWS_AT_ONCE).zip(blocks) {
            slots.clear();
            for row in rows {
                slots.push(f64::NEG_INFINITY);
                for value in row.iter().map(|value| parts.precision.round(*value)) {
                    slots.extend([value, if value.is_nan() { f64::NEG_INFINITY } else { value }]);
                }
            }
            for (group, trees) in self.groups.iter().zip(parts.trees.chunks(LANES)) {
                for (slots, margins) in slots.chunks(width).zip(margins.chunks_mut(outputs)) {
                    self.add_leaves(group, trees, slots, margins);
                }
            }
        }
        margins
    }

    fn add_leaves(&self, group: &Group, trees: &[Tree], slots: &[f64], margins: &mut [f64]) {
        let steps = self.steps.as_slice();
        let node = |lane: usize, position: u32| {
            &trees[lane].nodes[(position - group.roots[lane]) as usize]
        };
        let mut positions = group.roots;
        for _ in 0..group.depth {
            let mut read_slots = LEAF_SLOT;
            for (lane, position) in positions.iter_mut().enumerate() {
                let step = steps[*position as usize];
                let goes_left = match slots.get(step.slot as usize) {
                    Some(value) => *value <= step.number,
                    None => run_test(node(lane, *position), slots),
                };
                *position = step.left.wrapping_add(u32::from(!goes_left));
                read_slots |= step.slot;
            }
            if read_slots == LEAF_SLOT {
                break;
            }
        }
        for (lane, (tree, position)) in trees.iter().zip(positions).enumerate() {
            let output = tree.output as usize;
            if !group.has_wide_leaves {
                margins[output] += steps[position as usize].number;
            } else if let Node::Leaf { values, .. } = node(lane, position) {
                margins[output..].iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
            }
        }
    }
}

fn slot(feature: u32, missing_left: bool) -> u32 {
    1 + 2 * feature + u32::from(missing_left)
}

#[cold]
fn run_test(node: &Node, slots: &[f64]) -> bool {
    match node {
        Node::Split { feature, test, missing_left, .. } => {
            test.goes_left(slots[slot(*feature, false) as usize], *missing_left)
        }
        Node::Leaf { .. } => true,
    }
}
