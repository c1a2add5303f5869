//! The verbs of operators.
