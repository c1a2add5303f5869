//! Tree of a YAML document, built from the parser's events.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use granit_parser::ScalarStyle;
use serde_json::Value as Json;

use super::{PlacedMessage, quote_excerpt, scalar};
use crate::fault::{BoundedFaults, FAULTS_MAX};

/// Maximum number of levels in a document, including aliases.
const DEPTH_MAX: usize = 100;
/// Maximum number of values that aliases add to a document.
const ALIASED_MAX: usize = 100_000;
/// Maximum number of values in a document. Each value uses some hundred bytes of memory, and a
/// document of commas has one value for every one or two bytes.
const VALUES_MAX: usize = 2_000_000;
/// Maximum number of values that merge keys copy, at all levels together.
const MERGED_MAX: usize = 1_000_000;
/// A text counts as one additional value for each of these bytes.
const TEXT_BYTES: usize = 256;

/// A value and its position.
#[derive(Debug, Clone)]
pub struct Node {
    pub value: NodeValue,
    pub position: (u32, u32),
    /// Number of levels from this node down, including itself.
    height: usize,
    /// Number of values from this node down, including itself. Long text counts as several.
    size: usize,
}

impl Node {
    fn scalar(json: Json, position: (u32, u32)) -> Self {
        let text = json.as_str().map_or(0, str::len);
        Self { value: NodeValue::Scalar(json), position, height: 1, size: 1 + text / TEXT_BYTES }
    }

    /// Returns a reference to the same value, without a copy.
    fn shared(node: &Rc<Self>) -> Self {
        let (position, height, size) = (node.position, node.height, node.size);
        Self { value: NodeValue::Shared(Rc::clone(node)), position, height, size }
    }

    /// Returns the part itself. It copies a value that aliases share, but not the parts of that
    /// value.
    pub fn into_value(mut self) -> NodeValue {
        while let NodeValue::Shared(node) = self.value {
            self = Rc::unwrap_or_clone(node);
        }
        self.value
    }
}

#[derive(Debug, Clone)]
pub enum NodeValue {
    Scalar(Json),
    Sequence(Vec<Node>),
    Mapping(Vec<(String, Node)>),
    /// A value with an anchor. Many aliases may refer to it, but most anchors are never used.
    Shared(Rc<Node>),
}

/// A key that waits for its value.
#[derive(Debug)]
struct Key {
    text: String,
    position: (u32, u32),
    is_merge: bool,
}

/// A collection that is still open.
#[derive(Debug)]
struct Frame {
    value: NodeValue,
    anchor: usize,
    position: (u32, u32),
    key: Option<Key>,
    /// Keys of a mapping so far, with their positions.
    keys: HashMap<String, (u32, u32)>,
    /// Values of merge keys.
    merged: Vec<(String, Node)>,
}

#[derive(Debug, Default)]
pub struct Builder {
    frames: Vec<Frame>,
    root: Option<Node>,
    /// Anchors with their values; `None` while the value is still open.
    anchors: BTreeMap<usize, Anchor>,
    faults: BoundedFaults<PlacedMessage>,
    /// Number of values so far.
    values: usize,
    aliased: usize,
    merged: usize,
    is_too_deep: bool,
}

#[derive(Debug)]
struct Anchor {
    position: (u32, u32),
    node: Option<Rc<Node>>,
    is_used: bool,
}

impl Builder {
    pub fn fault(&mut self, position: (u32, u32), message: impl Into<String>) {
        self.fault_with(position, || message.into());
    }

    /// Adds a fault. The message is built only if the limit of faults is not reached.
    pub fn fault_with(&mut self, position: (u32, u32), message: impl FnOnce() -> String) {
        self.faults.push_with(|| (position, message()));
    }

    pub const fn is_over_limit(&self) -> bool {
        self.is_too_deep
            || self.values > VALUES_MAX
            || self.aliased > ALIASED_MAX
            || self.merged > MERGED_MAX
    }

    pub fn add_scalar(
        &mut self,
        value: &str,
        style: ScalarStyle,
        anchor: usize,
        position: (u32, u32),
    ) {
        if self.awaits_key() {
            if anchor != 0 {
                self.fault(
                    position,
                    "a key has no anchor: remove `&` and its name, or quote the key",
                );
            }
            self.add_key(value, style, position);
            return;
        }
        let json = match style {
            ScalarStyle::Plain => scalar::parse_plain(value),
            ScalarStyle::Literal | ScalarStyle::Folded if value.is_empty() => Err(
                "`>` or `|` begins a text on the lines below, and there is none: put the value \
                     in quotes"
                    .to_owned(),
            ),
            _ => Ok(value.into()),
        };
        let json = json.unwrap_or_else(|message| {
            let key = self.frames.last().and_then(|frame| frame.key.as_ref());
            // The text of a block begins on a later line than its `>` or `|`.
            let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);
            let position = key.filter(|_| is_block).map_or(position, |key| key.position);
            let of_key =
                key.map_or_else(String::new, |key| format!("{}: ", quote_excerpt(&key.text)));
            self.fault(position, format!("{of_key}{message}"));
            Json::Null
        });
        self.register_anchor(anchor, position);
        self.add_node(Node::scalar(json, position), anchor);
    }

    pub fn open(&mut self, value: NodeValue, anchor: usize, position: (u32, u32)) {
        if self.awaits_key() {
            self.fault(
                position,
                "a key must be a text; quote it if it begins with `[`, `{` or `?`",
            );
            self.add_key(
                &format!("\u{0}{}:{}", position.0, position.1),
                ScalarStyle::DoubleQuoted,
                position,
            );
            // The collection replaces the key's value, and the next value is read as the next key.
            // This is harmless, because a document with faults is never used.
        }
        self.register_anchor(anchor, position);
        let (key, keys, merged) = (None, HashMap::new(), Vec::new());
        self.frames.push(Frame { value, anchor, position, key, keys, merged });
        self.is_too_deep |= self.frames.len() > DEPTH_MAX;
    }

    pub fn close(&mut self) {
        let Some(mut frame) = self.frames.pop() else { return };
        let mut value = frame.value;
        if let NodeValue::Mapping(entries) = &mut value {
            // The first value of a key wins, and the mapping's own values win over merged ones.
            for (key, node) in frame.merged {
                if !frame.keys.contains_key(&key) {
                    frame.keys.insert(key.clone(), node.position);
                    entries.push((key, node));
                }
            }
        }
        let below = match &value {
            NodeValue::Scalar(_) | NodeValue::Shared(_) => (0, 0),
            NodeValue::Sequence(items) => measure(items.iter()),
            NodeValue::Mapping(entries) => {
                let keys: usize = entries.iter().map(|(key, _)| key.len() / TEXT_BYTES).sum();
                let (height, size) = measure(entries.iter().map(|(_, node)| node));
                (height, size + keys)
            }
        };
        let (height, size) = (below.0 + 1, below.1 + 1);
        self.is_too_deep |= height + self.frames.len() > DEPTH_MAX;
        self.add_node(Node { value, position: frame.position, height, size }, frame.anchor);
    }

    pub fn add_alias(&mut self, anchor: usize, position: (u32, u32)) {
        if self.awaits_key() {
            self.fault(position, "an alias cannot be a key: write the key out");
            self.add_key("*", ScalarStyle::DoubleQuoted, position);
            return;
        }
        let found = self.anchors.get_mut(&anchor);
        let node = found.and_then(|anchor| {
            anchor.is_used = true;
            anchor.node.as_ref().map(Node::shared)
        });
        let node = node.unwrap_or_else(|| {
            self.fault(
                position,
                "the alias is inside the value that it names: write the value out",
            );
            Node::scalar(Json::Null, position)
        });
        self.aliased += node.size;
        self.is_too_deep |= node.height + self.frames.len() > DEPTH_MAX;
        if !self.is_over_limit() {
            self.add_node(node, 0);
        }
    }

    /// Returns the document, if there is one, and the faults in order of position.
    pub fn finish(mut self) -> (Option<Node>, Vec<PlacedMessage>) {
        let unused: Vec<(u32, u32)> =
            self.anchors.values().filter(|anchor| !anchor.is_used).map(|a| a.position).collect();
        for position in unused {
            self.fault(
                position,
                "`&` begins an anchor, which nothing uses: quote the value if `&` belongs to it",
            );
        }
        let mut faults = self.faults.finish_with(|fault, message| fault.1 = message);
        // The summary of omitted faults stays last.
        let reported = faults.len().min(FAULTS_MAX);
        faults[..reported].sort_by_key(|(position, _)| *position);
        (self.root, faults)
    }

    fn awaits_key(&self) -> bool {
        self.frames.last().is_some_and(|frame| {
            matches!(frame.value, NodeValue::Mapping(_)) && frame.key.is_none()
        })
    }

    fn add_key(&mut self, text: &str, style: ScalarStyle, position: (u32, u32)) {
        if text.is_empty() && style == ScalarStyle::Plain {
            self.fault(position, "there is no key before the colon: write one");
        }
        let Some(frame) = self.frames.last_mut() else { return };
        let is_merge = text == "<<" && style == ScalarStyle::Plain;
        let first = if is_merge { None } else { frame.keys.insert(text.to_owned(), position) };
        frame.key = Some(Key { text: text.to_owned(), position, is_merge });
        if let Some((line, _)) = first {
            let message = format!(
                "the key {} is written twice (first in line {line}): remove one of the two",
                quote_excerpt(text)
            );
            self.fault(position, message);
        }
    }

    fn register_anchor(&mut self, anchor: usize, position: (u32, u32)) {
        if anchor != 0 {
            self.anchors.insert(anchor, Anchor { position, node: None, is_used: false });
        }
    }

    /// Adds a complete value to its parent.
    fn add_node(&mut self, node: Node, anchor: usize) {
        self.values += 1;
        let node = match self.anchors.get_mut(&anchor) {
            Some(anchor) => Node::shared(anchor.node.insert(Rc::new(node))),
            None => node,
        };
        let Some(frame) = self.frames.last_mut() else {
            self.root = Some(node);
            return;
        };
        match &mut frame.value {
            NodeValue::Scalar(_) | NodeValue::Shared(_) => {}
            NodeValue::Sequence(items) => items.push(node),
            NodeValue::Mapping(entries) => match frame.key.take() {
                Some(key) if key.is_merge => self.merge(node, key.position),
                Some(key) => entries.push((key.text, node)),
                None => {}
            },
        }
    }

    fn merge(&mut self, node: Node, position: (u32, u32)) {
        let sources = match node.into_value() {
            NodeValue::Sequence(items) => items.into_iter().map(Node::into_value).collect(),
            value => vec![value],
        };
        for source in sources {
            match (source, self.frames.last_mut()) {
                (NodeValue::Mapping(entries), Some(frame)) => {
                    self.merged += entries.len();
                    frame.merged.extend(entries);
                }
                _ => self.fault(position, "`<<` takes the keys of a mapping, and this is none"),
            }
        }
    }
}

fn measure<'n>(nodes: impl Iterator<Item = &'n Node>) -> (usize, usize) {
    nodes.fold((0, 0), |(height, size), node| (height.max(node.height), size + node.size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_has_a_bounded_number_of_values() {
        let mut builder = Builder { values: VALUES_MAX - 1, ..Builder::default() };
        builder.open(NodeValue::Sequence(vec![]), 0, (1, 1));
        builder.add_scalar("1", ScalarStyle::Plain, 0, (1, 2));
        assert!(!builder.is_over_limit());
        builder.add_scalar("2", ScalarStyle::Plain, 0, (1, 4));
        assert!(builder.is_over_limit());
    }

    #[test]
    fn merge_keys_at_many_levels_are_bounded_together() {
        let mut builder = Builder { merged: MERGED_MAX - 1, ..Builder::default() };
        builder.open(NodeValue::Mapping(vec![]), 0, (1, 1));
        for _ in 0..2 {
            assert!(!builder.is_over_limit());
            builder.add_scalar("<<", ScalarStyle::Plain, 0, (1, 2));
            builder.open(NodeValue::Mapping(vec![]), 0, (1, 6));
            builder.add_scalar("k", ScalarStyle::Plain, 0, (1, 7));
            builder.add_scalar("1", ScalarStyle::Plain, 0, (1, 10));
            builder.close();
        }
        assert!(builder.is_over_limit());
    }
}
