//! The steps between a proposal and its effect. Tests can interrupt them.

use std::sync::Arc;

/// A step that the log is about to take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Step {
    /// Writes a vote.
    Vote,
    /// Writes entries.
    Append,
    /// Records the committed index.
    Committed,
    /// Applies entries.
    Apply,
    /// Publishes the result to watchers.
    Show,
    /// Writes a snapshot.
    BuildSnapshot,
    /// Installs a snapshot of another node.
    InstallSnapshot,
}

impl Step {
    /// Every step.
    pub const ALL: [Self; 7] = [
        Self::Vote,
        Self::Append,
        Self::Committed,
        Self::Apply,
        Self::Show,
        Self::BuildSnapshot,
        Self::InstallSnapshot,
    ];
}

/// A function that is called before each step, on the thread of that step. A panic in it acts as a
/// panic of the step.
pub type Probe = Arc<dyn Fn(Step) + Send + Sync>;

/// Returns a probe that does nothing.
#[must_use]
pub fn no_probe() -> Probe {
    Arc::new(|_| {})
}
