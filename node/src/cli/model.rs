//! The commands below `verdict model`, which work on model folders.

use clap::Subcommand;

use super::connect::OverHttp;
use super::{CommandResult, admin};
use crate::output::Output;

/// Commands for model folders.
#[derive(Debug, Subcommand)]
pub enum ModelCommand {
    /// Upload a model folder to a node.
    #[command(after_help = "Example: verdict model push ./model --name industry")]
    Push(OverHttp<admin::models::PushArgs>),
}

/// Runs a command for model folders.
pub fn run(command: &ModelCommand, output: &Output) -> CommandResult {
    match command {
        ModelCommand::Push(OverHttp { arguments, target }) => {
            admin::models::push(arguments, &mut target.connect()?, output)
        }
    }
}
