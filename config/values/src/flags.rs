//! Feature flags: flagd's complete format and semantics, with extensions.
//!
//! ```text
//! flagd file --split_file--> flag objects + setting flag-file.STEM --FlagSet::compile--> FlagSet
//!                                                                                          |
//!                       OFREP bodies, ETags <--ofrep-- Resolution <--evaluate(key, context, at)
//! ```
//!
//! [`parse_file`], [`validate_flag`] and [`FlagSet::compile`] check every flag strictly when it is
//! written, and compile it once. Evaluation borrows its data, counts its steps and never panics. It
//! is pure: time is an argument, and equal content gives equal results on every node.
//!
//! # The order of an evaluation
//! 1. `state: DISABLED`: no value, reason DISABLED.
//! 2. `off`: this variant for every context, STATIC (the kill switch).
//! 3. `regions`, `prerequisites`, `segments`: if one does not match, the default variant, DEFAULT.
//! 4. `schedule`: the first window that contains the time gives its variant, TARGETING_MATCH, or
//!    its targeting replaces the flag's.
//! 5. `targeting`: its result, TARGETING_MATCH; null continues with the next step.
//! 6. `experiment`: the unit's arm in the experiment that the flag names or contains, SPLIT.
//! 7. `rollout`: its variant for units that are included, SPLIT.
//! 8. The default variant: STATIC if the flag has none of 3 to 7, else DEFAULT. Without a default
//!    variant there is no value, DEFAULT.
//!
//! # Splits
//! `fractional` assigns units as flagd's clients do, in the version that the flag pins. `rollout`
//! and `experiment` put a unit at position `(murmur3(salt/purpose/unit) * 100000) >> 32`. A unit is
//! included if its position is below the percentage in thousandths, so a larger percentage only
//! adds units. An experiment's arms have a separate hash, so a larger share moves no unit between
//! arms.
//!
//! # Example
//! ```
//! use std::collections::BTreeMap;
//! use serde_json::json;
//! use verdict_values::TimestampMs;
//! use verdict_values::flags::{EvaluationContext, FlagSet, FlagSources, Reason};
//!
//! let flag = json!({
//!     "state": "ENABLED",
//!     "variants": {"on": true, "off": false},
//!     "defaultVariant": "off",
//!     "targeting": {"if": [{"==": [{"var": "country"}, "NL"]}, "on", null]}
//! });
//! let flags = BTreeMap::from([("checkout", &flag)]);
//! let sources = FlagSources { flags, ..Default::default() };
//! let set = FlagSet::compile(&sources).expect("a valid flag");
//!
//! let user = json!({"targetingKey": "u1", "country": "NL"});
//! let context = EvaluationContext::from_json(user).expect("a context");
//! let resolution = set.evaluate("checkout", &context, TimestampMs(0));
//! assert_eq!((resolution.as_bool(), resolution.reason), (Some(true), Reason::TargetingMatch));
//! ```

mod assignment;
mod canonical;
mod cbor;
mod compile;
mod compiled;
mod context;
mod definition;
mod evaluate;
mod experiments;
mod extension;
pub mod file;
mod fractional;
mod hash;
mod index;
mod json;
mod logic;
pub mod ofrep;
mod reachable;
mod reference_expansion;
mod resolution;
mod set;
mod targeting_check;
mod traffic;
mod value_path;
mod version;

pub use assignment::AssignmentPlan;
pub use assignment::{Activity, PlannedArm, draw_arm, validate_condition};
pub use canonical::write_canonical;
pub use compile::check_standalone_flag;
pub use context::{CONTEXT_DEPTH_MAX, ContextError, EvaluationContext, TARGETING_KEY};
pub use definition::{
    CheckedFlag, FlagDefinition, FlagExperiment, FlagParts, FlagState, FlagType, VARIANTS_MAX,
    check_flag, validate_flag, validate_segment,
};
pub use extension::{
    ArmRule, EXTENSION_ITEMS_MAX, ExperimentRule, Extensions, POSITIONS, Percent, Prerequisite,
    RolloutRule, ScheduleWindow, SegmentRule,
};
pub use file::{
    FLAG_FILE_PREFIX, FlagFile, RelaxReport, file_text, join_file, parse_file, relax_document,
    relax_flag, split_file,
};
pub use fractional::HashVersion;
pub use hash::{hash_unit, murmur3, position};
pub use json::{JSON_DEPTH_MAX, JsonFault, parse_strict};
pub use logic::{LOGIC_DEPTH_MAX, LOGIC_NODES_MAX, Logic, LogicError, STEPS_MAX};
pub use reachable::VariantReach;
pub use resolution::{Assignment, Enrolment, ErrorCode, Reason, Resolution, ResolutionError};
pub use set::{
    FlagSet, FlagSource, FlagSources, FlagUpdate, PREREQUISITE_COST_MAX, PREREQUISITE_DEPTH_MAX,
};
pub use traffic::{RolloutArm, SegmentConditions};
