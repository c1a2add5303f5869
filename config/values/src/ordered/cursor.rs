//! Cursors between entries, and their movements.

use super::node::Node;

/// A position between two entries: the path of nodes from the root, each with the number of its
/// entries or children before the position. The path is empty at an end.
#[derive(Debug)]
pub struct Cursor<'map, K, V> {
    path: Vec<(&'map Node<K, V>, usize)>,
}

impl<'map, K, V> Cursor<'map, K, V> {
    /// Returns the position before the first entry.
    pub fn first(root: &'map Node<K, V>) -> Self {
        Self { path: vec![(root, 0)] }
    }

    /// Returns the position after the last entry.
    fn last(root: &'map Node<K, V>) -> Self {
        Self { path: vec![(root, root.width())] }
    }

    /// Returns the position after all entries for whose keys `below` is true.
    pub fn after(root: &'map Node<K, V>, below: impl Fn(&K) -> bool) -> Self {
        let (mut path, mut node) = (Vec::new(), root);
        loop {
            let index = node.child_index(&below);
            path.push((node, index));
            match node {
                Node::Branch(children) if index < children.len() => node = &children[index].node,
                _ => return Self { path },
            }
        }
    }

    /// Returns the next entry without moving.
    pub fn peek(&mut self) -> Option<&'map (K, V)> {
        loop {
            let &(node, index) = self.path.last()?;
            match node {
                Node::Leaf(entries) if index < entries.len() => return entries.get(index),
                Node::Branch(children) if index < children.len() => {
                    self.path.push((&children[index].node, 0));
                }
                _ => self.move_to_parent(),
            }
        }
    }

    /// Moves from the end of the lowest node to its parent.
    fn move_to_parent(&mut self) {
        self.path.pop();
        if let Some((_, index)) = self.path.last_mut() {
            *index += 1;
        }
    }

    /// Returns the next entry and moves past it.
    pub fn next(&mut self) -> Option<&'map (K, V)> {
        let entry = self.peek()?;
        if let Some((_, index)) = self.path.last_mut() {
            *index += 1;
        }
        Some(entry)
    }

    /// Returns the previous entry and moves before it.
    fn previous(&mut self) -> Option<&'map (K, V)> {
        loop {
            let (node, index) = self.path.last_mut()?;
            if *index == 0 {
                self.path.pop();
                continue;
            }
            *index -= 1;
            match *node {
                Node::Leaf(entries) => return entries.get(*index),
                Node::Branch(children) => {
                    let child = &children.get(*index)?.node;
                    self.path.push((child, child.width()));
                }
            }
        }
    }

    /// Skips the largest node that begins at both positions and is shared. Returns whether there is
    /// one.
    pub fn skip_shared(one: &mut Self, other: &mut Self) -> bool {
        let begin = |cursor: &Self| {
            let inside = cursor.path.iter().rposition(|(_, index)| *index > 0);
            inside.map_or(0, |at| at + 1)
        };
        let theirs = begin(other);
        for at in begin(one)..one.path.len() {
            let mut candidates = other.path.iter().skip(theirs);
            let same = candidates.position(|(node, _)| std::ptr::eq(*node, one.path[at].0));
            if let Some(same) = same {
                one.path.truncate(at + 1);
                one.move_to_parent();
                other.path.truncate(theirs + same + 1);
                other.move_to_parent();
                return true;
            }
        }
        false
    }

    /// Returns the entries after the position, in key order.
    pub fn forward(mut self) -> impl Iterator<Item = (&'map K, &'map V)> {
        std::iter::from_fn(move || self.next().map(|(key, value)| (key, value)))
    }

    /// Returns the entries before the position, in reverse key order.
    pub fn backward(mut self) -> impl Iterator<Item = (&'map K, &'map V)> {
        std::iter::from_fn(move || self.previous().map(|(key, value)| (key, value)))
    }
}

/// Iterator over all entries, from both ends.
pub struct Iter<'map, K, V> {
    front: Cursor<'map, K, V>,
    back: Cursor<'map, K, V>,
    left: usize,
}

impl<'map, K, V> Iter<'map, K, V> {
    /// Creates an iterator over a tree with `len` entries.
    pub fn new(root: &'map Node<K, V>, len: usize) -> Self {
        Self { front: Cursor::first(root), back: Cursor::last(root), left: len }
    }
}

impl<'map, K, V> Iterator for Iter<'map, K, V> {
    type Item = (&'map K, &'map V);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        self.front.next().map(|(key, value)| (key, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        self.back.previous().map(|(key, value)| (key, value))
    }
}
