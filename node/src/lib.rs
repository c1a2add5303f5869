//! The Verdict process: the program, the list of its commands, and the commands that start a node.
//!
//! ```text
//! main -> commands ─┬─> process (settings, state folder, drain) ─> verdict_server, folder_sync
//!                   └─> verdict_cli
//! ```

pub mod commands;
mod console_files;
pub mod demo;
pub mod demo_files;
mod features;
pub mod folder_sync;
mod node_error;
pub mod process;

/// A decision allocates and frees a few hundred small pieces on one thread. The system's allocator
/// is slower at that.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs the program with the process's own arguments.
#[must_use]
pub fn main() -> std::process::ExitCode {
    commands::run(std::env::args_os())
}

/// Runs the program like [`main`], with another clock than the system's. Tests use it for nodes
/// whose clock jumps.
#[must_use]
pub fn main_with_clock(
    clock: impl Fn() -> verdict_config::TimestampMs + Send + Sync + 'static,
) -> std::process::ExitCode {
    verdict_supervision::clock::set_clock(clock);
    main()
}
