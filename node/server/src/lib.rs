//! The ports of a node: the routes of HTTP, the admin port, metrics and logs.
//!
//! ```text
//! verdict_gateway: listener, gateway -> http: routes -> verdict_actors::Handle
//! admin: signed requests of operators ──┘
//! ```
//!
//! This crate makes no decisions: handlers translate between HTTP and [`verdict_actors::Handle`].
//! It exports the parts of [`verdict_gateway`] that a node starts.

pub mod admin;
pub mod http;
pub mod logging;
pub mod machine;

pub use verdict_gateway::{features, listener, metrics, rejections, telemetry};
use verdict_gateway::{listen_error, transfers};
