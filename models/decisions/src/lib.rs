//! Decisions: evaluation of flows from a request to a response, with record, replay and
//! explanation.
//!
//! A [`CompiledFlow`] is a flow with every reference resolved. [`CompiledFlow::begin`] opens a
//! [`Session`] for one request. The caller supplies window values, runs the rules, calls the
//! models, and concludes the session. This crate reads no clock, store or model. A node, a replay,
//! a backtest and a test oracle therefore share all of its code.
//!
//! All combinations are commutative: points are summed, outcomes and floors are maxima, caps are
//! minima. The order of rules, rule sets and models therefore cannot change a decision.

pub mod accuracy;
pub mod canonical;
pub mod decision;
pub mod dependencies;
pub mod ensemble;
pub mod explain;
pub mod flow;
mod listed_reasons;
pub mod record;
pub mod replay;
pub mod request;
pub mod score;
pub mod session;
mod stage;
pub mod testing;

pub use decision::Decision;
pub use dependencies::{FlowDependencies, ModelInterface, RuleSetDependency};
pub use explain::{ExplainOptions, Explanation, explain};
pub use flow::Counting;
pub use flow::{
    ColumnSource, CompiledFlow, CountedDecision, FlowColumn, FlowError, FlowFinding,
    IncompatibleModel,
};
pub use flow::{links, screening};
pub use record::{DecisionRecord, OpenRecord, RecordError, RecordTemplate, SensitiveRecord};
pub use replay::{ReplayError, ReplayOptions, Replayed, replay};
pub use request::{DecideRequest, JSON_DEPTH_MAX, RequestRejected};
pub use session::sources;
pub use session::{
    BeginOptions, BriefDecision, CompletedDecision, Features, MODEL_CALL_COST_UNITS, ModelCall,
    PendingReasons, REPORTED_MAX, ReasonCall, ReservedEvents, RuleResults, RulesError,
    SerializedDecision, Session, Snooze, WindowEvent, WindowQuery,
};
pub use stage::{ModelFailure, ModelRole, RulesFailure};
pub use testing::{FlowCoverage, FlowTestReport, FlowTestResult, NoModels, TestScorer};
pub use verdict_rules::list_edits::{ListEdits, ListHistory};
pub use verdict_rules::{MIXED_SUFFIX, WindowFunction, WindowRead};
