//! Tests of a job's process. This program is also the worker, so it has no test harness: that would
//! start threads and write to standard output.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a test fails by panicking, and prints"
)]

mod cases;
mod fake;

use std::process::ExitCode;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    match arguments.first().map(String::as_str) {
        Some("--fake-worker") => return verdict_jobs::run_worker_with(fake::learn),
        Some("--real-worker") => return verdict_jobs::run_worker(),
        Some("--parent") => runtime().block_on(cases::be_parent(arguments[1].as_ref())),
        _ => {}
    }
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    let filters: Vec<_> = arguments.iter().filter(|argument| !argument.starts_with('-')).collect();
    for (name, case) in cases::ALL {
        let is_chosen = filters.is_empty() || filters.iter().any(|part| name.contains(*part));
        if has("--list") {
            println!("{name}: test");
        } else if is_chosen && !has("--ignored") {
            runtime().block_on(case());
            println!("test {name} ... ok");
        }
    }
    ExitCode::SUCCESS
}
