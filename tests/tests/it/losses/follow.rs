//! Tests of the followers of journals.
