//! The categories that the encoders of a graph have learnt, by column.
//!
//! Exporters join, split and impute columns before they encode them. A trial row with a marker in
//! each column shows where the column arrives, whichever operators move it.

use std::collections::{HashMap, HashSet};

use crate::onnx::{Budget, Data, Graph, Node, Tensor};

/// Maximum number of encoders of a column whose categories count as known.
const ENCODERS_MAX: usize = 16;

/// Returns the text that stands for a column. It has both cases, so a normalised one is no marker.
pub fn marker(column: usize) -> String {
    format!("\0Column {column}")
}

#[derive(Debug, Default)]
pub struct LearntCategories {
    /// The categories of each encoder.
    lists: Vec<HashSet<String>>,
    /// For each column, the positions of its encoders in `lists`.
    encoders: HashMap<usize, Vec<usize>>,
    pub bytes: usize,
}

impl LearntCategories {
    /// Runs inputs that have the [`marker`] of each of so many columns. `nodes` are those of the graph.
    pub fn trace(graph: &Graph, nodes: &[&Node<'_>], inputs: &[Tensor], columns: usize) -> Self {
        let markers: HashMap<String, usize> = (0..columns).map(|at| (marker(at), at)).collect();
        let (mut learnt, mut budget) = (Self::default(), Budget::TABLE);
        budget.is_trial = true;
        let result = graph.run_watched(inputs, &mut budget, &mut |step, input| {
            let (Some(node), Data::Text(texts)) = (nodes.get(step), input.data()) else { return };
            let names = match node.operator {
                "OneHotEncoder" => node.list("cats_"),
                "LabelEncoder" => node.list("keys_"),
                _ => None,
            };
            let Some(Data::Text(names)) = names else { return };
            for column in texts.iter().filter_map(|text| markers.get(&**text)) {
                let encoders = learnt.encoders.entry(*column).or_default();
                if encoders.len() <= ENCODERS_MAX {
                    encoders.push(learnt.lists.len());
                }
            }
            learnt.lists.push(names.iter().map(ToString::to_string).collect());
            learnt.bytes += node.attribute_bytes();
        });
        // A trial that ends early may miss an encoder.
        if result.is_ok() { learnt } else { Self::default() }
    }

    /// Returns whether an encoder of a column has a category, or `None` if no encoder was found.
    pub fn knows(&self, column: usize, category: &str) -> Option<bool> {
        let encoders = self.encoders.get(&column).filter(|it| it.len() <= ENCODERS_MAX)?;
        Some(encoders.iter().any(|at| self.lists[*at].contains(category)))
    }
}
