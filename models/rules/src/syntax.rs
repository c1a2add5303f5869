//! Syntax of expressions: tokens, grammar, and the parsed tree.
//!
//! The grammar is a subset of CEL's: literals, names with dots, calls, `! -`, `* / %`, `+ -`, the
//! relations, `&&`, `||` and `?:`. `&&` and `||` take any number of parts, so that a long chain is
//! wide and not deep. The parser bounds the depth and the number of nodes, so code that walks the
//! tree may recurse.

pub(crate) mod hints;
mod lexer;
mod parser;
mod printer;

use crate::RuleLimits;

pub use parser::parse_expression_within;

/// A range in an expression: byte offsets, end excluded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Span {
    /// Offset of the first byte.
    pub start: u32,
    /// Offset after the last byte.
    pub end: u32,
}

/// One node of an expression.
#[derive(Debug, Clone, PartialEq)]
pub struct Node {
    /// Kind of the node.
    pub kind: NodeKind,
    /// Place in the text.
    pub span: Span,
    /// Height of the subtree whose root is this node.
    pub(crate) depth: u32,
}

impl Node {
    /// Returns the node and all nodes below it.
    pub(crate) fn walk(&self) -> impl Iterator<Item = &Self> {
        let mut pending = vec![self];
        std::iter::from_fn(move || {
            let node = pending.pop()?;
            match &node.kind {
                NodeKind::Bool(_) | NodeKind::Number(_) | NodeKind::Text(_) | NodeKind::Name(_) => {
                }
                NodeKind::Not(inner) | NodeKind::Negate(inner) => pending.push(inner),
                NodeKind::Binary(_, left, right) => pending.extend([&**left, &**right]),
                NodeKind::If(condition, then, otherwise) => {
                    pending.extend([&**condition, &**then, &**otherwise]);
                }
                NodeKind::List(parts)
                | NodeKind::And(parts)
                | NodeKind::Or(parts)
                | NodeKind::Call(_, parts) => pending.extend(parts),
            }
            Some(node)
        })
    }
}

/// Kind of a node.
#[derive(Debug, Clone, PartialEq)]
pub enum NodeKind {
    /// `true` or `false`.
    Bool(bool),
    /// A number as written; its type depends on the context.
    Number(Box<str>),
    /// A text.
    Text(Box<str>),
    /// A list in brackets.
    List(Vec<Node>),
    /// A name, dots included: `amount`, `scores.risk`.
    Name(Box<str>),
    /// `!`.
    Not(Box<Node>),
    /// `-`.
    Negate(Box<Node>),
    /// `&&` of two or more operands.
    And(Vec<Node>),
    /// `||` of two or more operands.
    Or(Vec<Node>),
    /// An operator with two operands.
    Binary(Operator, Box<Node>, Box<Node>),
    /// `condition ? then : otherwise`.
    If(Box<Node>, Box<Node>, Box<Node>),
    /// A call; the receiver of a method call is its first argument.
    Call(Box<str>, Vec<Node>),
}

/// Operators between two operands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Operator {
    /// `==`
    Equal,
    /// `!=`
    NotEqual,
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
    /// `in`
    In,
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`
    Divide,
    /// `%`
    Modulo,
}

impl Operator {
    /// Returns the operator as written.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
            Self::In => "in",
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Modulo => "%",
        }
    }
}

/// Error of a text that is not a valid expression.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SyntaxError {
    /// Byte offset.
    pub offset: u32,
    /// What the parser found, and what to write instead.
    pub message: String,
}

/// Parses an expression within the default limits.
///
/// # Errors
/// The first place that violates the grammar or a limit.
pub fn parse_expression(text: &str) -> Result<Node, SyntaxError> {
    parse_expression_within(text, &RuleLimits::default())
}

/// Describes a place for people: the column in characters from 1, and the line if there are
/// several.
#[must_use]
pub fn describe_place(text: &str, offset: u32) -> String {
    let (line, column) = line_and_column(text, offset);
    if text.trim_end().contains('\n') {
        format!("line {line}, column {column}")
    } else {
        format!("column {column}")
    }
}

/// Returns line and column of a byte offset, both from 1, columns in characters.
#[must_use]
pub fn line_and_column(text: &str, offset: u32) -> (u32, u32) {
    let before = text.char_indices().take_while(|(at, _)| *at < offset as usize);
    before.fold(
        (1, 1),
        |(line, column), (_, character)| {
            if character == '\n' { (line + 1, 1) } else { (line, column + 1) }
        },
    )
}
