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
    /// Write a model card: one HTML page that opens without a network.
    Card(super::train::CardArgs),
}

/// Runs a command for model folders.
pub fn run(command: &ModelCommand, output: &Output) -> CommandResult {
    match command {
        ModelCommand::Push(OverHttp { arguments, target }) => {
            admin::models::push(arguments, &mut target.connect()?, output)
        }
        ModelCommand::Card(arguments) => super::train::card(arguments, output),
    }
}
