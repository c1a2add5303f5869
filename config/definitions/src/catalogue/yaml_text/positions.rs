//! Tree of the positions of all values in a text. A table of full paths would repeat the parent
//! keys for every value.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::parse;
use super::tree::{Node, NodeValue};

/// Maximum number of possible key ends to try, for keys that contain dots and brackets.
const KEY_ENDS_MAX: usize = 64;

/// Line and column (from 1) of a value, and the positions of its child values.
#[derive(Debug, Clone)]
pub struct Positions {
    position: (u32, u32),
    children: Children,
}

#[derive(Debug, Clone)]
enum Children {
    Nothing,
    Items(Vec<Positions>),
    Keys(BTreeMap<String, Positions>),
}

impl Positions {
    /// Returns the positions in a YAML or JSON text, even if its scalars are invalid. Returns
    /// `None` if the text has neither format.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (root, _) = parse(text, None).ok()?;
        root.map(Self::from_node)
    }

    fn from_node(node: Node) -> Self {
        let position = node.position;
        let children = match node.into_value() {
            NodeValue::Scalar(_) => Children::Nothing,
            NodeValue::Sequence(items) => {
                Children::Items(items.into_iter().map(Self::from_node).collect())
            }
            NodeValue::Mapping(entries) => Children::Keys(
                entries.into_iter().map(|(key, value)| (key, Self::from_node(value))).collect(),
            ),
            NodeValue::Shared(node) => return Self::from_node(Rc::unwrap_or_clone(node)),
        };
        Self { position, children }
    }

    /// Returns the position of a path, or of its longest prefix that exists in the text.
    #[must_use]
    pub fn find(&self, path: &str) -> (u32, u32) {
        self.find_longest_prefix(path).1
    }

    /// Returns the number of remaining path bytes and the position.
    fn find_longest_prefix(&self, path: &str) -> (usize, (u32, u32)) {
        let here = (path.len(), self.position);
        match &self.children {
            Children::Nothing => here,
            Children::Items(items) => {
                let index = path.strip_prefix('[').and_then(|rest| rest.split_once(']'));
                index
                    .and_then(|(index, rest)| {
                        Some((items.get(index.parse::<usize>().ok()?)?, rest))
                    })
                    .map_or(here, |(item, rest)| item.find_longest_prefix(rest))
            }
            Children::Keys(keys) => {
                let path = path.strip_prefix('.').unwrap_or(path);
                let ends = path.match_indices(['.', '[']).map(|(end, _)| end).take(KEY_ENDS_MAX);
                ends.chain([path.len()])
                    .filter_map(|end| {
                        Some(keys.get(&path[..end])?.find_longest_prefix(&path[end..]))
                    })
                    .min_by_key(|(left, _)| *left)
                    .unwrap_or(here)
            }
        }
    }
}
