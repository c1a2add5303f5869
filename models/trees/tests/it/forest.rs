//! Limits of forests.

use verdict_trees::{Forest, ForestParts, Link, Node, Precision, Test, Tree, TreeError};

use crate::foreign::assert_close;

/// Returns a tree that gives 1 if all its features are above 0.
fn conjunction(depth: u32) -> Result<Forest, TreeError> {
    let leaf = |value: f64| Node::Leaf { values: vec![value], cover: 1.0 };
    let level = |feature: u32| {
        let (test, left, right) = (Test::AtMost(0.0), 2 * feature + 1, 2 * feature + 2);
        [Node::Split { feature, test, missing_left: true, left, right, cover: 1.0 }, leaf(0.0)]
    };
    let nodes = (0..depth).flat_map(level).chain([leaf(1.0)]).collect();
    Forest::new(ForestParts {
        features: depth as usize,
        base: vec![0.0],
        trees: vec![Tree { output: 0, nodes }],
        link: Link::Identity,
        precision: Precision::Double,
    })
}

#[test]
fn shap_values_stay_exact_in_the_deepest_tree() {
    let forest = conjunction(256).unwrap();
    assert_eq!(forest.probabilities(&[1.0; 256]).unwrap(), [0.0, 1.0]);
    assert_close(&forest.shap_values(&[1.0; 256], 0).unwrap(), &[1.0 / 256.0; 256], "symmetry");
    assert!(forest.probabilities(&[1.0]).is_err() && forest.shap_values(&[1.0; 256], 1).is_err());
    assert!(conjunction(257).unwrap_err().to_string().contains("deeper than 256"));
}
