//! JsonLogic, compiled once to a typed tree and evaluated many times.
//!
//! A rule is an object with one operator, or a literal. Compilation resolves paths, literals,
//! versions, weights and references, and limits depth and size. Evaluation borrows from the rule
//! and the context and counts its steps. The semantics are those of json-logic-js with flagd's
//! operators (`fractional`, `starts_with`, `ends_with`, `sem_ver`), which return null on errors.

pub(super) mod coerce;
mod compile;
pub(super) mod datum;
mod evaluate;
pub(super) mod node;

use serde_json::Value as Json;

pub(super) use compile::{CompileOptions, References, SharedCondition};
pub use compile::{LOGIC_DEPTH_MAX, LOGIC_NODES_MAX};
pub(super) use datum::Datum;
pub(super) use evaluate::{Evaluator, Root};
pub use evaluate::{LogicError, STEPS_MAX};

use crate::Faults;
use node::Node;

/// A compiled rule.
#[derive(Debug)]
pub struct Logic {
    root: Node,
    reads_time: bool,
    splits: bool,
    named: Box<[Box<str>]>,
    unresolved: Box<[Box<str>]>,
}

impl Logic {
    /// Compiles a rule without references.
    ///
    /// # Errors
    /// Every unknown operator, and a rule that is too deep or too large.
    pub fn compile(rule: &Json) -> Result<Self, Faults> {
        Self::compile_with(rule, &CompileOptions::default())
    }

    /// Evaluates the rule with some data.
    ///
    /// # Errors
    /// [`LogicError`] if the evaluation exceeds a limit.
    pub fn apply(&self, data: &Json) -> Result<Json, LogicError> {
        Evaluator::new(Root::Data(data)).run(&self.root).map(|value| value.to_json())
    }

    /// Returns whether the result can depend on `$flagd.timestamp`.
    #[must_use]
    pub const fn reads_time(&self) -> bool {
        self.reads_time
    }

    /// Returns the names in all references, resolved or not.
    pub(super) fn named(&self) -> impl Iterator<Item = &str> {
        self.named.iter().map(|name| &**name)
    }

    /// Returns the names of unresolved references.
    pub(super) fn unresolved(&self) -> impl Iterator<Item = &str> {
        self.unresolved.iter().map(|name| &**name)
    }

    /// Returns whether the rule contains a `fractional`. Its result then depends on the hash
    /// version.
    pub(super) const fn splits(&self) -> bool {
        self.splits
    }

    pub(super) const fn root(&self) -> &Node {
        &self.root
    }
}
