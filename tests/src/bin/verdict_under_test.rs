//! The `verdict` program for whole-process tests, with an adjustable clock.
//!
//! The environment variable `UNDER_TEST_CLOCK` can name a file. The number in the file is the
//! current offset from the system clock in milliseconds; a negative number sets the clock back. The
//! released program does not have this feature.
//!
//! With `UNDER_TEST_VERSION`, the program announces this older cluster version as its newest one.

use std::path::PathBuf;

use verdict_config::TimestampMs;
use verdict_supervision::clock::system_now;
use verdict_tests::chaos::cluster::CLOCK_FILE;

fn main() -> std::process::ExitCode {
    if let Some(version) =
        std::env::var("UNDER_TEST_VERSION").ok().and_then(|text| text.parse().ok())
    {
        verdict_cluster::program_version::limit(version);
    }
    let Some(file) = std::env::var_os(CLOCK_FILE).map(PathBuf::from) else {
        return verdict_node::main();
    };
    verdict_node::main_with_clock(move || {
        let ahead_ms = std::fs::read_to_string(&file).ok();
        let ahead_ms = ahead_ms.and_then(|text| text.trim().parse().ok()).unwrap_or(0);
        TimestampMs(system_now().0.saturating_add(ahead_ms))
    })
}
