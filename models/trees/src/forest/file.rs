//! Binary form of a forest, for model folders and checkpoints. Numbers are little-endian.
//!
//! ```text
//! forest = "VTR1" link:u8 precision:u8 features:u32 list(base:f64) list(tree)
//! tree   = output:u32 list(node)
//! node   = cover:f64 (0:u8 list(value:f64) | test feature:u32 missing_left:u8 left:u32 right:u32)
//! test   = (1|2|3):u8 number:f64 | 4:u8 list(code:u32)
//! list   = count:u32 items
//! ```

use super::{Forest, ForestParts, Link, Node, Precision, Test, Tree};
use crate::error::{TreeError, ensure};

const MAGIC: [u8; 4] = *b"VTR1";
const LINKS: [Link; 5] =
    [Link::Logistic, Link::Softmax, Link::Identity, Link::Value, Link::Exponential];
const PRECISIONS: [Precision; 2] = [Precision::Single, Precision::Double];

impl ForestParts {
    /// Returns the bytes from which [`Forest::from_bytes`] reads the same trees, bit for bit.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.push(LINKS.iter().take_while(|link| **link != self.link).count() as u8);
        bytes.push(u8::from(self.precision == Precision::Double));
        bytes.extend((self.features as u32).to_le_bytes());
        write_list(&mut bytes, &self.base, write_number);
        write_list(&mut bytes, &self.trees, |bytes, tree| {
            bytes.extend(tree.output.to_le_bytes());
            write_list(bytes, &tree.nodes, write_node);
        });
        bytes
    }
}

fn write_list<T>(bytes: &mut Vec<u8>, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
    bytes.extend((items.len() as u32).to_le_bytes());
    items.iter().for_each(|item| write(bytes, item));
}

fn write_number(bytes: &mut Vec<u8>, number: &f64) {
    bytes.extend(number.to_le_bytes());
}

fn write_node(bytes: &mut Vec<u8>, node: &Node) {
    write_number(bytes, &node.cover());
    match node {
        Node::Leaf { values, .. } => {
            bytes.push(0);
            write_list(bytes, values, write_number);
        }
        Node::Split { feature, test, missing_left, left, right, .. } => {
            let tagged = |tag: u8, number: &f64| [tag].into_iter().chain(number.to_le_bytes());
            match test {
                Test::AtMost(number) => bytes.extend(tagged(1, number)),
                Test::NonZeroAtMost(number) => bytes.extend(tagged(2, number)),
                Test::Equal(number) => bytes.extend(tagged(3, number)),
                Test::OneOf(codes) => {
                    bytes.push(4);
                    write_list(bytes, codes, |bytes, code| bytes.extend(code.to_le_bytes()));
                }
            }
            bytes.extend(feature.to_le_bytes());
            bytes.push(u8::from(*missing_left));
            bytes.extend(left.to_le_bytes());
            bytes.extend(right.to_le_bytes());
        }
    }
}

impl Forest {
    /// Reads what [`ForestParts::to_bytes`] wrote. The bytes may be untrusted.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] for other bytes, and the errors of [`Forest::new`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, TreeError> {
        let mut reader = Reader { rest: bytes, nodes_left: Self::NODES_MAX };
        ensure!(reader.take()? == MAGIC, "it is no file of trees that this program reads");
        let parts = ForestParts {
            link: reader.choose(&LINKS)?,
            precision: reader.choose(&PRECISIONS)?,
            features: reader.integer()? as usize,
            base: reader.list(Self::OUTPUTS_MAX, Reader::number)?,
            trees: reader.list(Self::NODES_MAX, Reader::tree)?,
        };
        ensure!(reader.rest.is_empty(), "corrupted: bytes follow the last tree");
        Self::new(parts)
    }
}

struct Reader<'a> {
    rest: &'a [u8],
    nodes_left: usize,
}

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], TreeError> {
        let parts = self.rest.split_first_chunk();
        let (bytes, rest) = parts.ok_or_else(|| TreeError::invalid("corrupted: it ends early"))?;
        self.rest = rest;
        Ok(*bytes)
    }

    fn integer(&mut self) -> Result<u32, TreeError> {
        self.take().map(u32::from_le_bytes)
    }

    fn number(&mut self) -> Result<f64, TreeError> {
        self.take().map(f64::from_le_bytes)
    }

    fn choose<T: Copy>(&mut self, choices: &[T]) -> Result<T, TreeError> {
        let [tag] = self.take()?;
        choices.get(usize::from(tag)).copied().ok_or_else(|| unknown_tag(tag))
    }

    fn list<T>(
        &mut self,
        count_max: usize,
        read: impl Fn(&mut Self) -> Result<T, TreeError>,
    ) -> Result<Vec<T>, TreeError> {
        let count = self.integer()? as usize;
        // Every item has at least four bytes.
        ensure!(count <= count_max.min(self.rest.len() / 4), "corrupted: a list of {count} items");
        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            items.push(read(self)?);
        }
        Ok(items)
    }

    fn tree(&mut self) -> Result<Tree, TreeError> {
        let tree = Tree { output: self.integer()?, nodes: self.list(self.nodes_left, Self::node)? };
        self.nodes_left -= tree.nodes.len();
        Ok(tree)
    }

    fn node(&mut self) -> Result<Node, TreeError> {
        let cover = self.number()?;
        let test = match self.take()? {
            [0] => {
                let values = self.list(Forest::OUTPUTS_MAX, Self::number)?;
                return Ok(Node::Leaf { values, cover });
            }
            [1] => Test::AtMost(self.number()?),
            [2] => Test::NonZeroAtMost(self.number()?),
            [3] => Test::Equal(self.number()?),
            [4] => Test::OneOf(self.list(usize::MAX, Self::integer)?),
            [tag] => return Err(unknown_tag(tag)),
        };
        Ok(Node::Split {
            test,
            feature: self.integer()?,
            missing_left: self.choose(&[false, true])?,
            left: self.integer()?,
            right: self.integer()?,
            cover,
        })
    }
}

fn unknown_tag(tag: u8) -> TreeError {
    TreeError::invalid(format!("corrupted: unknown tag {tag}"))
}
