//! The HTTP interface as types.
//!
//! The node writes its responses from these types, and clients read them back. The OpenAPI document
//! is generated from the same types, so that the three cannot differ.
//!
//! - A member of a response that does not apply is `null`, and not absent, unless its type says
//!   otherwise.
//! - A request with an unknown member is rejected, because it may be a misspelt one. A client
//!   ignores unknown members of a response, which a newer node may send.
//! - Times are texts in RFC 3339, in UTC. Durations and sizes have their unit in the name.
//!
//! Beside the types of a route is its declaration, a [`Typed`]. A new route is a declaration here, a
//! handler in `node/server/src/http`, and a line in `node/server/src/http/router.rs` that joins the two.
//!
//! The crate is a leaf: it knows the configuration's words and the decision, but no log, no actor
//! and no HTTP library.

mod alerts;
mod approvals;
mod audit;
mod authority;
mod backtests;
mod backups;
mod call;
mod cases;
mod changes;
mod decisions;
mod drafts;
mod experiments;
mod fates;
mod flags;
mod flow_readiness;
mod folders;
mod kinds;
mod learning;
mod list_rows;
mod losses;
mod machine;
mod members;
mod models;
mod monitoring;
mod objects;
mod offsets;
mod operations;
mod outcomes;
mod problem;
mod protocols;
mod rollouts;
mod route;
mod screening;
mod search;
mod sessions;
mod sign_on;
mod status;
mod streams;
mod terminations;
mod transfers;
mod triggers;
mod typed;
mod unit_file;
mod units;
mod webhooks;
mod windows;

pub use alerts::*;
pub use approvals::*;
pub use audit::*;
pub use authority::*;
pub use backtests::*;
pub use backups::*;
pub use call::*;
pub use cases::*;
pub use changes::*;
pub use decisions::*;
pub use drafts::*;
pub use experiments::exposures::*;
pub use experiments::results::*;
pub use experiments::*;
pub use fates::*;
pub use flags::*;
pub use flow_readiness::*;
pub use folders::*;
pub use kinds::*;
pub use learning::lineage::*;
pub use learning::status::*;
pub use learning::*;
pub use list_rows::*;
pub use losses::*;
pub use machine::*;
pub use members::*;
pub use models::*;
pub use monitoring::*;
pub use objects::*;
pub use offsets::*;
pub use operations::*;
pub use outcomes::*;
pub use problem::*;
pub use protocols::*;
pub use rollouts::recounts::*;
pub use rollouts::reports::*;
pub use rollouts::*;
pub use route::*;
pub use screening::*;
pub use search::*;
pub use sessions::*;
pub use sign_on::*;
pub use status::*;
pub use streams::*;
pub use terminations::*;
pub use transfers::*;
pub use triggers::*;
pub use typed::*;
pub use unit_file::*;
pub use units::*;
pub use webhooks::*;
pub use windows::history::*;
pub use windows::imports::*;
pub use windows::*;

/// Returns whether a flag of a request is off, so that it can be left out.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature that serde calls")]
const fn is_false(flag: &bool) -> bool {
    !*flag
}
