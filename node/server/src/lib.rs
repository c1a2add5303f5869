//! The ports of a node: HTTP with its gateway and routes, the admin port, metrics and logs.
//!
//! ```text
//! listener: connections, TLS, drain -> http: gateway -> routes -> verdict_actors::Handle
//!                    admin: signed requests of operators ──┘
//! ```
//!
//! This crate makes no decisions: handlers translate between HTTP and [`verdict_actors::Handle`].

pub mod admin;
pub mod features;
pub mod http;
mod listen_error;
pub mod listener;
pub mod logging;
pub mod machine;
pub mod metrics;
pub mod rejections;
pub mod telemetry;
mod transfers;
