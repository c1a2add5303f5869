//! The HTTP port of a node: its listener, the gateway, and the routes that applications call often.
//!
//! ```text
//! listener: connections, TLS, drain -> http: gateway -> routes -> verdict_actors::Handle
//! ```
//!
//! Every decision crosses this crate, so it is fully optimised, which takes long. The table of routes
//! and all other handlers are in `verdict-server`.

pub mod features;
pub mod http;
pub mod listen_error;
pub mod listener;
pub mod metrics;
pub mod rejections;
pub mod telemetry;
pub mod transfers;
