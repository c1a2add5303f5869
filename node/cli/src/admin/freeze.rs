//! The command `verdict admin freeze`.

mod upgrade;

use std::time::Duration;

use clap::{ArgGroup, Args};
use verdict_config::ObjectKind;
use verdict_config::definition::{AUTOMATION_FREEZE_NAME, AutomationFreeze};

use super::changes::{self, WriteArgs};
use crate::client::Client;
use crate::output::{GOOD, Output, WARN};
use crate::{CommandResult, EXIT_OK};

/// Arguments of `freeze`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("direction").required(true).args(["all", "release"])))]
pub struct FreezeArgs {
    /// Stop every automatic action, rollbacks included.
    #[arg(long)]
    all: bool,
    /// Let automatic actions go on.
    #[arg(long)]
    release: bool,
    /// For scripts that upgrade: leave a person's freeze alone, and release only once every member
    /// is upgraded and ready. Exits with 3 until then.
    #[arg(long)]
    for_upgrade: bool,
    /// With --release --for-upgrade: seconds to wait for the members.
    #[arg(long, value_name = "SECONDS", requires = "for_upgrade", conflicts_with = "all")]
    wait_s: Option<u64>,
    #[command(flatten)]
    write: WriteArgs,
}

/// Runs the command.
pub fn run(arguments: &FreezeArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    if !arguments.for_upgrade {
        put_or_delete(arguments, client, output)
    } else if arguments.all {
        upgrade::begin(&arguments.write, client, output)
    } else {
        let timeout = Duration::from_secs(arguments.wait_s.unwrap_or(0));
        upgrade::finish(timeout, &arguments.write, client, output)
    }
}

/// Puts or deletes the freeze. It reads nothing first, because a node's view may be outdated.
fn put_or_delete(
    arguments: &FreezeArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let (kind, name, write) = (ObjectKind::Automation, AUTOMATION_FREEZE_NAME, &arguments.write);
    let why = format!("verdict admin freeze --{}", if arguments.all { "all" } else { "release" });
    let (change, style, result) = if arguments.all {
        let reason = write.why.clone().unwrap_or_else(|| why.clone());
        let put = changes::put(kind, name, None, changes::to_value(&AutomationFreeze { reason })?);
        (
            put,
            WARN,
            "Nothing advances or rolls back by itself until `verdict admin freeze --release`.",
        )
    } else {
        (changes::delete(kind, name, None), GOOD, "Automatic actions go on.")
    };
    changes::propose(client, vec![change], write, &why, output)?;
    if !output.is_json() && !write.dry_run {
        output.print(output.styled(style, result));
    }
    Ok(EXIT_OK)
}
