//! Integration tests: complete sessions from request to response, record, replay and explanation.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a test or a benchmark fails by panicking, and prints"
)]

mod it {
    pub mod abstain;
    pub mod accuracy;
    pub mod answer;

    pub mod compile;
    pub mod computed_keys;
    pub mod control_group;
    pub mod ensembles;
    pub mod experiments;
    pub mod explain;
    pub mod failures;
    pub mod features;
    pub mod first_version;
    pub mod fit;
    pub mod flow_tests;
    pub mod hierarchy;
    pub mod lattice;
    pub mod list_edits;
    pub mod marks;
    pub mod models;
    pub mod money;
    pub mod named_windows;
    pub mod outage;
    pub mod principal_reasons;
    pub mod properties;
    pub mod raw_rows;
    pub mod record;
    pub mod replay;
    pub mod sensitive;
    pub mod shadow_mode;
    pub mod slots;
    pub mod support;
    pub mod switches;
    pub mod unchecked;
    pub mod windows;
}
