//! Nodes of the tree. Several maps can share them.

use std::sync::Arc;

/// Maximum width of a node before it is split. Larger nodes take longer to copy, and smaller ones
/// make the tree deeper.
const WIDTH_MAX: usize = 32;
/// Additional capacity of a node that is copied or full. Most copies are made to insert one entry.
const ROOM: usize = 4;

/// A node of the tree. All leaves have the same distance from the root. Only the root may be empty.
#[derive(Debug)]
pub enum Node<K, V> {
    /// Entries in key order.
    Leaf(Vec<(K, V)>),
    /// Children. Every key of a child is below the keys of the next one.
    Branch(Vec<Child<K, V>>),
}

/// A child with its first key, so that a search reads only one leaf.
#[derive(Debug)]
pub struct Child<K, V> {
    first: K,
    /// The number of entries in and below the node.
    count: usize,
    pub node: Arc<Node<K, V>>,
}

/// Result of an insertion into a node.
pub struct Inserted<K, V> {
    /// Whether the key is new.
    pub added: bool,
    /// The new node to the right, if the node was split.
    pub split: Option<Arc<Node<K, V>>>,
}

impl<K: Clone, V> Clone for Child<K, V> {
    fn clone(&self) -> Self {
        Self { first: self.first.clone(), count: self.count, node: Arc::clone(&self.node) }
    }
}

impl<K: Ord + Clone, V> Child<K, V> {
    /// Returns `None` for a node without entries.
    fn new(node: Arc<Node<K, V>>) -> Option<Self> {
        Some(Self { first: node.first_key()?.clone(), count: node.count(), node })
    }

    /// Updates the first key and the number of entries.
    fn refresh(&mut self) {
        self.count = self.node.count();
        if let Some(first) = self.node.first_key()
            && *first != self.first
        {
            self.first = first.clone();
        }
    }
}

impl<K, V> Node<K, V> {
    /// Returns the number of entries of a leaf, or of children of a branch.
    pub const fn width(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.len(),
        }
    }

    fn count(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.iter().map(|child| child.count).sum(),
        }
    }

    /// Returns the number of entries whose keys are `below`.
    pub fn count_below(&self, below: &impl Fn(&K) -> bool) -> usize {
        let index = self.child_index(below);
        let Self::Branch(children) = self else { return index };

        let before: usize = children.iter().take(index).map(|child| child.count).sum();
        before + children.get(index).map_or(0, |child| child.node.count_below(below))
    }

    /// Returns the lowest key.
    fn first_key(&self) -> Option<&K> {
        match self {
            Self::Leaf(entries) => entries.first().map(|(key, _)| key),
            Self::Branch(children) => children.first().map(|child| &child.first),
        }
    }

    /// Returns the position at which `below` ends. For a leaf this is the number of entries whose
    /// keys are `below`. For a branch it is the index of the child that contains the boundary.
    pub fn child_index(&self, below: impl Fn(&K) -> bool) -> usize {
        match self {
            Self::Leaf(entries) => entries.partition_point(|(key, _)| below(key)),
            Self::Branch(children) => {
                children.partition_point(|child| below(&child.first)).saturating_sub(1)
            }
        }
    }

    /// Returns the only child of a branch with one child.
    pub fn only_child(&self) -> Option<Arc<Self>> {
        match self {
            Self::Branch(children) => match &children[..] {
                [only] => Some(Arc::clone(&only.node)),
                _ => None,
            },
            Self::Leaf(_) => None,
        }
    }
}

impl<K: Ord, V> Node<K, V> {
    /// Returns the value of a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        let mut node = self;
        loop {
            match node {
                Self::Leaf(entries) => {
                    let at = entries.binary_search_by(|(other, _)| other.cmp(key)).ok()?;
                    return entries.get(at).map(|(_, value)| value);
                }
                Self::Branch(children) => {
                    node = &children.get(node.child_index(|first| first <= key))?.node;
                }
            }
        }
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// Creates a parent of the given nodes, in their order.
    pub fn new_branch(nodes: impl IntoIterator<Item = Arc<Self>>) -> Self {
        Self::Branch(nodes.into_iter().filter_map(Child::new).collect())
    }

    /// Returns the node for modification. It is copied first if another map shares it.
    fn make_mut(node: &mut Arc<Self>) -> &mut Self {
        if Arc::get_mut(node).is_none() {
            let copy = match &**node {
                Self::Leaf(entries) => Self::Leaf(with_room(entries)),
                Self::Branch(children) => Self::Branch(with_room(children)),
            };
            *node = Arc::new(copy);
        }
        // The node is not shared here, so this makes no copy.
        Arc::make_mut(node)
    }

    /// Inserts an entry. `rightmost` means that no key of the map is after this node.
    pub fn insert(node: &mut Arc<Self>, key: K, value: V, rightmost: bool) -> Inserted<K, V> {
        let index = node.child_index(|first| *first <= key);
        match Self::make_mut(node) {
            Self::Leaf(entries) => {
                // `index` is the position after an entry with the same key.
                let same = index.checked_sub(1).filter(|at| entries[*at].0 == key);
                match same {
                    Some(at) => entries[at].1 = value,
                    None => {
                        make_room(entries);
                        entries.insert(index, (key, value));
                    }
                }
                let split = split(entries, rightmost).map(|right| Arc::new(Self::Leaf(right)));
                Inserted { added: same.is_none(), split }
            }
            Self::Branch(children) => {
                let rightmost = rightmost && index + 1 == children.len();
                let child = &mut children[index];
                let inserted = Self::insert(&mut child.node, key, value, rightmost);
                child.refresh();
                if let Some(behind) = inserted.split.and_then(Child::new) {
                    make_room(children);
                    children.insert(index + 1, behind);
                }
                let split = split(children, rightmost).map(|right| Arc::new(Self::Branch(right)));
                Inserted { added: inserted.added, split }
            }
        }
    }

    /// Removes an entry, which must exist.
    pub fn remove(node: &mut Arc<Self>, key: &K) {
        let index = node.child_index(|first| first <= key);
        match Self::make_mut(node) {
            Self::Leaf(entries) => {
                // `index` is the position after the entry.
                entries.remove(index.saturating_sub(1));
            }
            Self::Branch(children) => {
                Self::remove(&mut children[index].node, key);
                if children[index].node.width() == 0 {
                    children.remove(index);
                } else {
                    children[index].refresh();
                }
            }
        }
    }
}

impl<K: Clone, V: Clone> Clone for Node<K, V> {
    fn clone(&self) -> Self {
        match self {
            Self::Leaf(entries) => Self::Leaf(entries.clone()),
            Self::Branch(children) => Self::Branch(children.clone()),
        }
    }
}

fn with_room<T: Clone>(slots: &[T]) -> Vec<T> {
    let mut copy = Vec::with_capacity(slots.len() + ROOM);
    copy.extend_from_slice(slots);
    copy
}

/// Adds capacity for a few entries. A node has at most [`WIDTH_MAX`] of them, so doubling the
/// capacity, as vectors do, would waste half of it.
fn make_room<T>(slots: &mut Vec<T>) {
    if slots.len() == slots.capacity() {
        slots.reserve_exact(ROOM);
    }
}

/// Splits a node that is too wide and returns the new right part. A node that only grows at its end
/// (history) stays nearly full; others are halved.
fn split<T>(slots: &mut Vec<T>, rightmost: bool) -> Option<Vec<T>> {
    let left_width = if rightmost { WIDTH_MAX - WIDTH_MAX / 8 } else { WIDTH_MAX / 2 };
    (slots.len() > WIDTH_MAX).then(|| slots.split_off(left_width))
}
