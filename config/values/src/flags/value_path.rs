//! Path of a value inside a definition. It is kept on the stack and written as text only for a
//! fault.

use std::fmt;

/// A step of a path, with a link to the steps above it.
#[derive(Debug, Clone, Copy)]
pub struct ValuePath<'t> {
    parent: Option<&'t ValuePath<'t>>,
    step: Step<'t>,
}

#[derive(Debug, Clone, Copy)]
enum Step<'t> {
    Key(&'t str),
    Position(usize),
}

impl<'t> ValuePath<'t> {
    /// Starts a path with a key.
    pub const fn start(key: &'t str) -> Self {
        Self { parent: None, step: Step::Key(key) }
    }

    /// Adds a key.
    pub const fn key(&'t self, key: &'t str) -> ValuePath<'t> {
        ValuePath { parent: Some(self), step: Step::Key(key) }
    }

    /// Adds a position.
    pub const fn index(&'t self, position: usize) -> ValuePath<'t> {
        ValuePath { parent: Some(self), step: Step::Position(position) }
    }
}

impl fmt::Display for ValuePath<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(above) = self.parent {
            write!(formatter, "{above}")?;
        }
        match self.step {
            Step::Key(key) if self.parent.is_some() => write!(formatter, ".{key}"),
            Step::Key(key) => formatter.write_str(key),
            Step::Position(position) => write!(formatter, "[{position}]"),
        }
    }
}
