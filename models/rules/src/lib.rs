//! The rule language: compiler, index, three-valued evaluation and explanations.
//!
//! ```text
//! text ─ syntax ─▶ tree ─ check ─▶ typed tree ─ compile ─▶ arms ─ index ─▶ dimensions, residuals
//!                          │ names become slots                               │
//!                          ▼ atoms, lists, tables, windows shared             ▼
//!                      Resources ───────────────────────────────────▶ evaluate, explain
//! ```
//!
//! Evaluation has four layers, and each uses only those before it. `evaluator` computes one
//! condition, `index` finds the rules that can still be true, `set` holds the compiled rules with
//! their indexes, and `phase_run` evaluates a set for one request.
//!
//! A rule set is compiled against a flow's schema, so a wrong name or a type mismatch is a fault of
//! the text and never of a request. An evaluation cannot fail. An expression without a value is
//! unknown, with a cause ([`UnknownCause`]), and every rule defines what unknown means for it.
//!
//! The trade-off: publication does all work that can be done in advance, and the compiled set is
//! larger than its text. An evaluation looks up each fact once, whatever the number of rules, and
//! visits only rules that no single fact makes false.
//!
//! ```
//! use std::collections::BTreeMap;
//! use verdict_config::definition::RuleSetDefinition;
//! use verdict_config::{Schema, TimestampMs};
//! use verdict_rules::*;
//!
//! let fields = serde_json::from_str(r#"{ "amount": { "type": "decimal" } }"#)?;
//! let schema = Schema::new(&fields);
//! let definition: RuleSetDefinition = serde_json::from_str(
//!     r#"{ "rule_set": "payment", "flow": "payment", "rules": [
//!          { "id": "large", "when": "amount > 1000.50", "then": { "points": 100 } } ] }"#,
//! )?;
//! let (derived, lists, tables) = (DerivedFacts::default(), BTreeMap::new(), BTreeMap::new());
//! let limits = RuleLimits::default();
//! let environment = Environment {
//!     money: None,
//!     schema: &schema, derived: &derived, windows: &[], lists: &lists, tables: &tables, limits,
//! };
//! let set = compile(&definition, &environment).map_err(|faults| faults[0].to_string())?;
//!
//! let input = serde_json::from_str(r#"{ "amount": "2000" }"#)?;
//! let facts = schema.read(&input).map_err(|faults| faults[0].to_string())?;
//! let none = RuleMask::none();
//! let input = EvaluationInput {
//!     facts: &facts, derived: &[], windows: &[], bounds: None, as_of: TimestampMs(0),
//!     disabled: &none, snoozed: &none, cost_units_limit: u64::MAX,
//! };
//! let evaluation = set.evaluate(Phase::Early, &input, &mut Scratch::new());
//! let effect = set.effect(&evaluation, &evaluation.hits[0]);
//! assert_eq!(effect.points, Some(100));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub mod keywords;
pub mod list_edits;
pub mod lists;
pub mod names;
pub mod tables;
pub mod window;

mod analysis;
mod arithmetic;
mod arms;
mod bounds;
mod calendar;
mod checker;
mod compiler;
mod cost;
mod cost_units;
mod duration;
mod environment;
mod evaluation;
mod evaluator;
mod explanation;
mod expression;
mod facts;
mod features;
mod finding;
mod folding;
mod grouping_key;
mod index;
mod limits;
mod mask;
mod money;
mod party_hit;
mod pattern_literals;
mod phase_run;
mod resources;
mod rule;
mod rule_body;
mod rule_tests;
mod scratch;
pub mod screens;
mod set;
pub mod syntax;
mod unknown_names;
mod window_counter;

pub use bounds::{Bound, Bounds};
pub use compiler::compile;
pub use environment::Environment;
pub use evaluation::{Evaluation, Hit, UnknownRule};
pub use explanation::{CauseTrace, Clause, FactRead, RuleResult, RuleTrace};
pub use facts::{DerivedFacts, FactNames, FactValues, Slot};
pub use features::{FEATURE_PREFIX, Feature, FeatureReads, FeatureSet};
pub use finding::{Finding, FindingKind};
pub use grouping_key::{GroupingKey, KeyPart};
pub use limits::RuleLimits;
pub use mask::RuleMask;
pub use money::{FlowMoney, MIXED_SUFFIX};
pub use rule::{
    EvaluationInput, Evidence, HitEffect, NamedWindow, Phase, RuleInfo, UnknownCause,
    WINDOW_PREFIX, WindowRead, WindowStorage,
};
pub use rule_tests::{TestReport, TestResult, canonical_window};
pub use scratch::Scratch;
pub use set::CompiledRuleSet;
pub use syntax::parse_expression;
pub use window::WindowFunction;
pub use window_counter::{CounterContext, DecisionFacts, WindowCounter};
