//! The `verdict` program for whole-process tests. It reads environment variables that the released
//! program ignores:
//!
//! - `UNDER_TEST_CLOCK` names a file with the error of the wall clock in milliseconds. A negative
//!   number sets the clock back. The node sees a change as a jump.
//! - `UNDER_TEST_STEPS` names a file whose length is the number of seconds that have passed beyond
//!   real time. A length changes atomically, so all processes that share the file step together.
//!   Each line on a node's standard input then wakes its periodic work.

use std::fs::File;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use verdict_config::TimestampMs;
use verdict_supervision::clock::system_now;
use verdict_tests::chaos::cluster::CLOCK_FILE;

fn main() -> Result<ExitCode> {
    if let Some(path) = std::env::var_os("UNDER_TEST_STEPS") {
        follow_steps(File::open(path).context("the file of UNDER_TEST_STEPS cannot be opened")?);
    }

    let Some(file) = std::env::var_os(CLOCK_FILE).map(PathBuf::from) else {
        return Ok(verdict_node::main());
    };
    Ok(verdict_node::main_with_clock(move || {
        let ahead_ms = std::fs::read_to_string(&file).ok();
        let ahead_ms = ahead_ms.and_then(|text| text.trim().parse().ok()).unwrap_or(0);
        TimestampMs(system_now().0.saturating_add(ahead_ms))
    }))
}

fn follow_steps(file: File) {
    verdict_time::follow_steps(move || {
        Duration::from_secs(file.metadata().map_or(0, |metadata| metadata.len()))
    });

    // Other commands need their standard input.
    if std::env::args_os().nth(1).is_some_and(|command| command == "node") {
        std::thread::spawn(|| {
            for _ in std::io::stdin().lines().map_while(Result::ok) {
                verdict_time::announce_step();
            }
        });
    }
}
