//! Helpers that the tests of several crates share: waiting for a condition, and test data.
//!
//! A test never sleeps for a fixed time. It waits until what it needs is there, and fails with a name
//! for it if that never happens.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Maximum wait for a condition. It is generous, because only a failing test waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Waits until a condition holds.
///
/// # Panics
/// The condition does not hold within [`TIMEOUT`].
pub async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    until_some(what, async || holds().then_some(())).await;
}

/// Repeats a check until it finds something.
///
/// # Panics
/// It finds nothing within [`TIMEOUT`].
pub async fn until_some<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let limit = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(Instant::now() < limit, "never: {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until a condition holds, in a test that may block.
///
/// # Panics
/// The condition does not hold within [`TIMEOUT`].
pub fn until_blocking(what: &str, mut holds: impl FnMut() -> bool) {
    eventually(|| (holds(), what), |(held, _)| *held);
}

/// Repeats a check until its result holds, in a test that may block.
///
/// # Panics
/// The result does not hold within [`TIMEOUT`]. The message has the last one.
pub fn eventually<T: std::fmt::Debug>(
    mut look: impl FnMut() -> T,
    holds: impl Fn(&T) -> bool,
) -> T {
    let limit = Instant::now() + TIMEOUT;
    loop {
        let seen = look();
        if holds(&seen) {
            return seen;
        }
        assert!(Instant::now() < limit, "never held; last seen: {seen:?}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the path of a file or folder of test data: below `VERDICT_TESTDATA`, else `../shared/data`
/// beside this repository. Returns `None` if it is absent, and says on the terminal that a test is left
/// out.
///
/// # Panics
/// The data is absent in CI, where no test may be left out.
#[must_use]
pub fn test_data(name: &str) -> Option<PathBuf> {
    let beside = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/data");
    let path = std::env::var_os("VERDICT_TESTDATA").map_or_else(beside, PathBuf::from).join(name);
    if path.exists() {
        return Some(path);
    }
    let message = format!("{} is absent: set VERDICT_TESTDATA", path.display());
    assert!(std::env::var_os("CI").is_none(), "{message}");
    report_left_out(&message);
    None
}

/// Returns the folder of all-MiniLM-L6-v2: `TEST_ENCODER`, else `minilm` in this repository. Returns
/// `None` if it is absent, and says on the terminal that a test is left out.
#[must_use]
pub fn pretrained_encoder() -> Option<PathBuf> {
    let inside = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../minilm");
    let path = std::env::var_os("TEST_ENCODER").map_or_else(inside, PathBuf::from);
    if !path.exists() {
        report_left_out("the pretrained encoder is absent: run scripts/fetch-encoder");
    }
    path.canonicalize().ok()
}

fn report_left_out(message: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    // The test runner hides what a passing test prints, but not what is written here.
    let _ = writeln!(std::io::stderr(), "LEFT OUT: {test}: {message}");
}
