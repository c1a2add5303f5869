//! Helpers that the tests of several crates share: waiting for a condition, and test data.
//!
//! A test never sleeps for a fixed time. It waits until what it needs is there, and fails with a name
//! for it if that never happens.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

// Only for their features: see Cargo.toml.
use {bumpalo as _, chrono as _, ciborium as _};

/// Maximum wait for a condition. It is generous, because only a failing test waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Returns a tenth of the wait so far. Most checks are requests, and at a fixed short interval they
/// would take the processor from the nodes whose work they wait for.
fn poll_interval(waited: Duration) -> Duration {
    (waited / 10).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)
}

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
    let started = Instant::now();
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(started.elapsed() < TIMEOUT, "never: {what}");
        tokio::time::sleep(poll_interval(started.elapsed())).await;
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
    let started = Instant::now();
    loop {
        let seen = look();
        if holds(&seen) {
            return seen;
        }
        assert!(started.elapsed() < TIMEOUT, "never held; last seen: {seen:?}");
        std::thread::sleep(poll_interval(started.elapsed()));
    }
}

/// Returns the path of a file or folder below `VERDICT_TESTDATA`. The repository does not have this
/// data, so a test that calls this function needs `#[ignore = "needs …"]`.
///
/// # Panics
/// The variable is not set, or the data is absent.
#[must_use]
pub fn test_data(name: &str) -> PathBuf {
    let Some(folder) = std::env::var_os("VERDICT_TESTDATA") else {
        panic!("this test needs {name}: set VERDICT_TESTDATA to the folder that has it");
    };
    existing(&Path::new(&folder).join(name), "VERDICT_TESTDATA")
}

/// Returns the folder of all-MiniLM-L6-v2, which `TEST_ENCODER` names. A test that calls this
/// function needs `#[ignore = "needs …"]`.
///
/// # Panics
/// The variable is not set, or the folder is absent.
#[must_use]
pub fn pretrained_encoder() -> PathBuf {
    let Some(folder) = std::env::var_os("TEST_ENCODER") else {
        panic!("this test needs an encoder: run scripts/fetch-encoder DIR, and set TEST_ENCODER");
    };
    existing(Path::new(&folder), "TEST_ENCODER")
}

fn existing(path: &Path, variable: &str) -> PathBuf {
    path.canonicalize().unwrap_or_else(|error| {
        panic!("this test needs {}: {error}. Set {variable} to an absolute path", path.display())
    })
}
