//! The Verdict process: the binary, HTTP, command line, TLS, metrics and drain.
//!
//! ```text
//! main -> cli (argument parsing) -> process (settings, state folder, listener)
//!                                       server: connections, TLS, drain
//!                                       http: gateway -> routes -> verdict_actors::Handle
//!                                       folder_sync: catalogue folder <-> catalogue
//! ```
//!
//! This crate makes no decisions: handlers translate between HTTP and [`verdict_actors::Handle`].

pub mod admin;
pub mod catalogue_dir;
pub mod cli;
pub mod demo;
pub mod demo_files;
mod error_text;
pub mod folder_sync;
pub mod http;
pub mod logging;
pub mod metrics;
mod node_error;
pub mod output;
pub mod process;
pub mod rejections;
pub mod server;
pub mod settings;
pub mod telemetry;
mod transfers;

pub(crate) use verdict_cluster as cluster;

/// A decision allocates and frees a few hundred small pieces on one thread. The system's allocator
/// needs several times as long for that (`benches/RESULTS.md`).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs the program with the process's own arguments.
#[must_use]
pub fn main() -> std::process::ExitCode {
    cli::run(std::env::args_os())
}

/// Runs the program like [`main`], with another clock than the system's. Tests use it for nodes
/// whose clock jumps.
#[must_use]
pub fn main_with_clock(
    clock: impl Fn() -> verdict_config::TimestampMs + Send + Sync + 'static,
) -> std::process::ExitCode {
    verdict_actors::clock::set_clock(clock);
    main()
}
