//! Scoring of small trees without a walk (QuickScorer: Lucchese et al. 2015).
//!
//! Each leaf is a bit, from left to right. A split that sends a row right clears the leaves on its left,
//! and the first bit that a tree keeps is the row's leaf. For one feature these are the splits whose
//! threshold is below the value. So they are sorted, and the masks of long runs are combined in advance.

use std::ops::Range;

use super::{ForestParts, Node, Test, Tree};

const WORD_BITS: usize = u32::BITS as usize;
/// Maximum number of nodes in a tree: 64 leaves. A walk skips most of a larger tree.
const TREE_NODES_MAX: usize = 4 * WORD_BITS - 1;
/// A step of a walk takes about as long as this many masks.
const MASKS_PER_STEP: usize = 2;

/// The effect of a split on one word.
#[derive(Debug, Clone, Copy)]
struct Mask {
    threshold: f64,
    word: u32,
    kept: u32,
}

/// The splits that read one feature.
#[derive(Debug, Clone, Default)]
struct Splits {
    /// In the order of their thresholds.
    masks: Vec<Mask>,
    /// Those that send a missing value right.
    of_missing: Vec<Mask>,
    /// The last threshold of each full run of `masks`.
    run_ends: Vec<f64>,
    /// All words after each full run.
    after_runs: Vec<u32>,
}

#[derive(Debug, Clone)]
pub struct Masks {
    features: Vec<Splits>,
    /// The value of each bit. A tree begins with a new word.
    leaves: Vec<f64>,
    /// The first word and the margin of each tree.
    trees: Vec<(u32, u32)>,
    /// It grows with the words, so that the memory is linear in the splits.
    run_length: usize,
}

impl Masks {
    /// Returns the masks of normalised trees, or `None` if they need a walk or one is faster.
    pub fn new(parts: &ForestParts, depths: &[usize]) -> Option<Self> {
        let features = vec![Splits::default(); parts.features];
        let mut masks = Self { features, leaves: Vec::new(), trees: Vec::new(), run_length: 0 };
        for tree in &parts.trees {
            if tree.nodes.len() > TREE_NODES_MAX || tree.width() > 1 {
                return None;
            }
            masks.trees.push((masks.words() as u32, tree.output));
            masks.add_node(tree, 0)?;
            masks.leaves.resize(masks.leaves.len().next_multiple_of(WORD_BITS), 0.0);
        }
        let words = masks.words();
        masks.run_length = words / 8 + 1;
        let cost = |splits: &Splits| (splits.masks.len() / 2).min(2 * masks.run_length) + 8;
        let steps: usize = depths.iter().sum();
        if masks.features.iter().map(cost).sum::<usize>() > MASKS_PER_STEP * steps {
            return None;
        }
        for splits in &mut masks.features {
            splits.combine_runs(words, masks.run_length);
        }
        Some(masks)
    }

    fn words(&self) -> usize {
        self.leaves.len() / WORD_BITS
    }

    fn add_node(&mut self, tree: &Tree, position: u32) -> Option<()> {
        match &tree.nodes[position as usize] {
            Node::Leaf { values, .. } => self.leaves.push(values[0]),
            Node::Split { feature, test, missing_left, left, right, .. } => {
                let Test::AtMost(threshold) = test else { return None };
                let first = self.leaves.len();
                self.add_node(tree, *left)?;
                let cleared = first..self.leaves.len();
                self.features[*feature as usize].add(*threshold, *missing_left, cleared);
                self.add_node(tree, *right)?;
            }
        }
        Some(())
    }

    pub fn bytes(&self) -> usize {
        let of_splits = |splits: &Splits| {
            size_of::<Splits>()
                + size_of::<Mask>() * (splits.masks.capacity() + splits.of_missing.capacity())
                + size_of::<u32>() * splits.after_runs.capacity()
        };
        self.features.iter().map(of_splits).sum::<usize>() + size_of_val(self.leaves.as_slice())
    }

    /// Returns the margins of checked rows.
    pub fn margins(&self, parts: &ForestParts, rows: &[&[f64]]) -> Vec<f64> {
        let mut margins = parts.base.repeat(rows.len());
        let mut words = vec![0; self.words()];
        for (row, margins) in rows.iter().zip(margins.chunks_mut(parts.base.len())) {
            words.fill(u32::MAX);
            for (splits, value) in self.features.iter().zip(*row) {
                splits.apply(parts.precision.round(*value), self.run_length, &mut words);
            }
            let leaf = |first: u32| {
                // No split clears a tree's last leaf, so an empty word has a second one.
                let word = first as usize + usize::from(words[first as usize] == 0);
                self.leaves[word * WORD_BITS + words[word].trailing_zeros() as usize]
            };
            if let [margin] = margins
                && words.len() == self.trees.len()
            {
                // With one word for each tree, no position needs a check.
                let trees = self.leaves.as_chunks::<WORD_BITS>().0.iter().zip(&words);
                let values =
                    trees.map(|(leaves, word)| leaves[word.trailing_zeros() as usize % WORD_BITS]);
                *margin = values.fold(*margin, |sum, value| sum + value);
                continue;
            }
            if let [margin] = margins {
                // This sum stays in a register.
                *margin = self.trees.iter().fold(*margin, |sum, (first, _)| sum + leaf(*first));
                continue;
            }
            for (first, output) in &self.trees {
                margins[*output as usize] += leaf(*first);
            }
        }
        margins
    }
}

impl Splits {
    fn add(&mut self, threshold: f64, missing_left: bool, cleared: Range<usize>) {
        for word in cleared.start / WORD_BITS..cleared.end.div_ceil(WORD_BITS) {
            let leaves = cleared.clone().filter(|leaf| leaf / WORD_BITS == word);
            let kept = leaves.fold(u32::MAX, |kept, leaf| kept & !(1 << (leaf % WORD_BITS)));
            let mask = Mask { threshold, word: word as u32, kept };
            self.masks.push(mask);
            self.of_missing.extend((!missing_left).then_some(mask));
        }
    }

    fn combine_runs(&mut self, words: usize, run_length: usize) {
        self.masks.sort_unstable_by(|left, right| left.threshold.total_cmp(&right.threshold));
        let mut combined = Vec::new();
        for run in self.masks.chunks_exact(run_length) {
            combined.resize(words, u32::MAX);
            clear(&mut combined, run.iter());
            self.run_ends.push(run[run_length - 1].threshold);
            self.after_runs.extend(&combined);
        }
    }

    /// Clears the leaves that a value cannot reach.
    fn apply(&self, value: f64, run_length: usize, words: &mut [u32]) {
        if value.is_nan() {
            return clear(words, self.of_missing.iter());
        }
        let runs = self.run_ends.partition_point(|end| *end < value);
        if let Some(last) = runs.checked_sub(1) {
            let combined = &self.after_runs[last * words.len()..];
            words.iter_mut().zip(combined).for_each(|(word, kept)| *word &= kept);
        }
        let rest = self.masks[runs * run_length..].iter();
        clear(words, rest.take_while(|mask| mask.threshold < value));
    }
}

fn clear<'a>(words: &mut [u32], masks: impl Iterator<Item = &'a Mask>) {
    masks.for_each(|mask| words[mask.word as usize] &= mask.kept);
}

#[cfg(test)]
mod tests {
    use super::super::packed::Packed;
    use super::super::{Link, Precision};
    use super::*;

    const VALUES: [f64; 9] =
        [f64::NEG_INFINITY, -1.5, -0.0, 0.0, 0.1, 1.0, f64::MAX, f64::INFINITY, f64::NAN];

    fn grow(nodes: &mut Vec<Node>, leaves: usize, draw: &mut impl FnMut(usize) -> usize) -> u32 {
        let position = nodes.len();
        nodes.push(Node::Leaf { values: vec![draw(100_000) as f64 / 7.0], cover: 1.0 });
        if leaves > 1 {
            let on_left = 1 + draw(leaves - 1);
            nodes[position] = Node::Split {
                feature: draw(3) as u32,
                test: Test::AtMost(VALUES[draw(VALUES.len() - 1)]),
                missing_left: draw(2) == 0,
                left: grow(nodes, on_left, draw),
                right: grow(nodes, leaves - on_left, draw),
                cover: 1.0,
            };
        }
        position as u32
    }

    #[test]
    fn masks_give_the_bits_of_a_walk() {
        let mut state = 1_u64;
        let mut draw = |count: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % count
        };
        let cases =
            [(1, Precision::Double, 64), (3, Precision::Single, 64), (1, Precision::Single, 32)];
        for (outputs, precision, leaves_max) in cases {
            let (mut trees, mut depths) = (Vec::new(), Vec::new());
            for leaves in (1..=leaves_max).cycle().take(200) {
                let mut tree = Tree { output: draw(outputs) as u32, nodes: Vec::new() };
                grow(&mut tree.nodes, leaves, &mut draw);
                depths.push(tree.normalise(4, outputs).unwrap());
                trees.push(tree);
            }
            let base = vec![0.3; outputs];
            let parts = ForestParts { features: 4, base, trees, link: Link::Logistic, precision };
            let cells: Vec<f64> = (0..12_000).map(|_| VALUES[draw(VALUES.len())]).collect();
            let rows: Vec<&[f64]> = cells.chunks(4).collect();
            let walked = Packed::new(&parts.trees, &depths).margins(&parts, &rows);
            assert!(Masks::new(&parts, &depths).unwrap().margins(&parts, &rows) == walked);
        }
    }
}
