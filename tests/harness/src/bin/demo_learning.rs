//! The program behind `scripts/demo-learning`.

use std::io::Write;
use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use verdict_harness::story;

/// Three nodes retrain their model: they promote one challenger, stop one, and withdraw one.
#[derive(Parser)]
#[command(after_help = "Example: scripts/demo-learning")]
struct Arguments {
    /// The `verdict` program.
    #[arg(long, value_name = "FILE")]
    verdict: PathBuf,
}

#[tokio::main]
async fn main() -> Result<()> {
    let print = |line: &str| drop(writeln!(std::io::stdout(), "{line}"));
    story::until_signal(story::learning::run(&Arguments::parse().verdict, print)).await
}
