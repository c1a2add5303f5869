//! The program behind `scripts/demo-rollback`.

use std::io::Write;
use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

/// Five challengers on three nodes under load: the cluster withdraws four, and promotes one.
#[derive(Parser)]
#[command(after_help = "Example: scripts/demo-rollback --rollbacks 200")]
struct Arguments {
    /// The `verdict` program.
    #[arg(long, value_name = "FILE")]
    verdict: PathBuf,
    /// Also time this many rollbacks by hand.
    #[arg(long, value_name = "N", default_value_t = 0)]
    rollbacks: u8,
}

#[tokio::main]
async fn main() -> Result<()> {
    let Arguments { verdict, rollbacks } = Arguments::parse();
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;
    let mut hung_up = signal(SignalKind::hangup())?;
    let print = |line: &str| drop(writeln!(std::io::stdout(), "{line}"));
    tokio::select! {
        result = verdict_harness::story::run(&verdict, rollbacks.into(), print) => return result.map(drop),
        _ = interrupted.recv() => {}
        _ = terminated.recv() => {}
        _ = hung_up.recv() => {}
    }
    bail!("a signal ended the story")
}
