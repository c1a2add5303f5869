//! Catalogue objects in their written form: serde types, each with its row in the
//! [table of kinds](crate::kinds).
//!
//! All types except flags reject unknown keys; the flag format allows them. References between
//! objects (a flow's rule sets, a rule's lists) are names. The compiler of the catalogue resolves
//! them.

mod alias;
mod analysis_plan;
mod automation;
mod certificate_authority;
mod change_draft;
mod change_impact;
mod code_level;
#[cfg(test)]
mod dummy;
mod experiment;
mod flag;
mod flow;
mod flow_test;
mod guard;
mod hold;
mod key;
mod label;
mod label_retention;
mod learning;
mod list;
mod member;
mod membership_audit;
mod metric;
mod model;
mod model_choice;
mod monitor;
mod profile;
mod queue;
mod requirements;
mod rollout;
mod rotation;
mod rule_set;
mod score;
mod setting;
mod silence;
mod snooze;
mod source;
mod suite;
mod table;
mod test_result;
mod time_reset;
mod trigger;
mod vocabulary;

pub use alias::*;
pub use analysis_plan::*;
pub use automation::*;
pub use certificate_authority::*;
pub use change_draft::*;
pub use change_impact::*;
pub use code_level::*;
#[cfg(test)]
pub use dummy::*;
pub use experiment::*;
pub use flag::*;
pub use flow::*;
pub use flow_test::*;
pub use guard::*;
pub use hold::*;
pub use key::*;
pub use label::*;
pub use label_retention::*;
pub use learning::*;
pub use list::*;
pub use member::*;
pub use membership_audit::*;
pub use metric::*;
pub use model::*;
pub use model_choice::*;
pub use monitor::*;
pub use profile::*;
pub use queue::*;
pub use rollout::*;
pub use rotation::*;
pub use rule_set::*;
pub use score::*;
pub use setting::*;
pub use silence::*;
pub use snooze::*;
pub use source::*;
pub use suite::*;
pub use table::*;
pub use test_result::*;
pub use time_reset::*;
pub use trigger::*;
pub use vocabulary::*;

use crate::{Code, Fault};

/// Checks that a definition names itself as its object is named.
fn validate_own_name(name: &str, inside: &str, key: &str) -> Option<Fault> {
    let message = || format!("the object is named {name:?} but says {inside:?}; make them equal");
    (name != inside).then(|| Fault::new(Code::InvalidValue, key, message()))
}
