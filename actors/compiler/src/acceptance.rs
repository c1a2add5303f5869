//! Findings that announce harm. Each one refuses the change that introduces it, unless the change
//! accepts it by name.

/// The kinds of findings that announce harm, in alphabetical order.
pub const HARMS: &[&str] = &[
    "definition_changed",
    "model_failed_tests",
    "refuses_requests",
    "unused",
    "withdrawn_challenger",
];
