//! The program behind `scripts/demo-rollback`.

use std::io::Write;
use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use verdict_harness::story;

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
    let print = |line: &str| drop(writeln!(std::io::stdout(), "{line}"));
    story::until_signal(async { story::run(&verdict, rollbacks.into(), print).await.map(drop) })
        .await
}
