//! Compiler from the catalogue's objects to a state that can be served, or to all their faults.
//!
//! ```text
//! objects ──changed ones──> typed values ──compile──> flags, models, flows ──> ServingState
//!    │ unchanged: reuse the typed value          │ unchanged: reuse the Arc
//! ```
//!
//! Compilation costs as much as the change is large. Objects are in a persistent map, which is
//! compared with the map of the previous state.
//!
//! The module is pure: no clock, no files. `verdict check`, dry runs, proposals and the publisher
//! all use it, so the node serves exactly what was checked. A flow's key hashes everything that its
//! compilation reads. Flows with the same key are shared and not compiled again.

pub mod acceptance;
mod compile;
mod experiments;
mod flow_tests;
mod former_fields;
mod last_compiled;
mod list_readers;
mod objects;
mod overlay;
mod report;
pub mod rollouts;
mod shadow_mode;
mod state;
mod traffic;
mod validator;
mod way_back;
mod window_readers;

pub use compile::disabled_flags::{DISABLED_FLAG, disables_flag};
pub use compile::unreachable_shares::{UNREACHABLE_SHARE, may_hide_share};
pub use compile::{Compilation, CompileOptions, check_catalogue, compile};
pub use experiments::{MetricField, ServedExperiments};
pub use flow_tests::run_flow_tests;
pub use flow_tests::{FlowTests, check_catalogue_with_models};
pub use last_compiled::LastCompiled;
pub use list_readers::{ComparedField, ListReaders};
pub use objects::CatalogueObjects;
pub use overlay::{Overlay, Replacements};
pub use report::{CheckReport, ObjectFault, ObjectFinding, RuleSetTests};
pub use rollouts::checks::{check_rollouts, starts_rollout};
pub use rollouts::{ServedRollout, ServedRollouts};
pub use state::FlowWindows;
pub use state::{ServedFlow, ServingState};
pub use traffic::{FlowChange, TrafficTrial, TrialCounts, TrialPeriod};
pub use validator::CompilingValidator;
pub use validator::is_compiled;
pub use way_back::check_ways_back;
