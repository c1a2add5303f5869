//! The story of `scripts/demo-rollback`: five challengers on three nodes under load.
//!
//! The nodes run the released controller. Only its interval, its cool-down and the steps are
//! shorter than in production.

mod chapters;
pub mod learning;
mod load;
pub mod oracle;
pub mod payments;
mod shop;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use tokio::signal::unix::{SignalKind, signal};

use oracle::Recording;
use shop::Shop;

/// Runs a story until it ends, or until a signal asks the process to end.
///
/// # Errors
/// Those of the story, or a signal.
pub async fn until_signal(story: impl Future<Output = Result<()>>) -> Result<()> {
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;
    let mut hung_up = signal(SignalKind::hangup())?;
    tokio::select! {
        result = story => return result,
        _ = interrupted.recv() => {}
        _ = terminated.recv() => {}
        _ = hung_up.recv() => {}
    }
    bail!("a signal ended the story")
}

/// Runs the story with a `verdict` program, and returns what the oracle has checked. After the
/// story it times `rollbacks` further rollbacks. Dropping the future removes all nodes.
///
/// The future blocks while commands run, so it belongs on the main thread of a runtime.
///
/// # Errors
/// A part of the story did not hold.
pub async fn run(program: &Path, rollbacks: usize, print: fn(&str)) -> Result<Recording> {
    let began = Instant::now();
    print("== Three nodes, a champion, and payments with labels");
    let shop = Shop::open(program, print).await?;
    let load = load::start(&shop);
    chapters::shuffled(&shop).await?;
    chapters::not_a_number(&shop).await?;
    chapters::slow(&shop).await?;
    chapters::bad_segment(&shop).await?;
    chapters::cut_off(&shop).await?;
    chapters::good(&shop).await?;
    chapters::time_rollbacks(&shop, rollbacks).await?;
    load.stop().await?;

    print("\n== The oracle checks every decision");
    shop.show(&["admin", "rollout", "list"])?;
    let recording = shop.recording().await?;
    let violations = oracle::check(&recording)?;
    let first = &violations[..violations.len().min(5)];
    ensure!(first.is_empty(), "{} violations, first: {first:#?}", violations.len());
    print(&format!(
        "Invariants 3, 4, 6 and 10 hold for {} decisions, {} replays and {} stored files.",
        recording.calls.len(),
        recording.replays.len(),
        recording.blobs.len()
    ));
    let mut degraded = BTreeMap::<&str, usize>::new();
    for cause in recording.calls.iter().flat_map(|call| &call.degraded) {
        *degraded.entry(cause).or_default() += 1;
    }
    print(&format!("No running node refused a payment. Degradations: {degraded:?}"));
    print(&format!("\n== Every part held, in {} s", began.elapsed().as_secs()));
    Ok(recording)
}
