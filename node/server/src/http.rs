//! The routes of a node: their table, their OpenAPI description, and most handlers.
//!
//! The handlers of decisions, flags, inference and outcomes are in [`verdict_gateway::http`].

mod admin;
mod alerts;
mod approvals;
mod audit;
mod backtests;
mod cases;
mod changes;
mod drafts;
mod experiments;
mod files;
mod flow_readiness;
mod folders;
mod kinds;
mod leader;
mod learning;
mod list_rows;
mod models;
mod monitoring;
mod node_status;
mod objects;
mod offsets;
mod openapi;
mod operations;
mod records;
mod rollouts;
mod router;
mod screening;
mod sessions;
mod sign_on;
mod streams;
mod trials;
mod triggers;
mod units;
mod watch;
mod windows;

pub use verdict_gateway::http::{
    Gateway, GatewayOptions, REVISION_WAIT_MAX, console, keys, problem_of,
};

pub use openapi::openapi_for_applications;
pub use router::{declarations, table as route_table};

use verdict_gateway::http::query::last_segment;
use verdict_gateway::http::{
    Handled, Incoming, REVISION_HEADER, Reply, Services, SharedServices, WATCHERS_MAX, body,
    caller, consistency, forwarding, incoming, json, json_with_revision, json_with_status,
    majority, ofrep, problem, query, runtime_errors,
};
use verdict_supervision::clock::now;

/// Returns the API's OpenAPI description as JSON.
#[must_use]
pub fn openapi_document() -> String {
    openapi::describe(&declarations())
}
