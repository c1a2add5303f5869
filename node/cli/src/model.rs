//! The commands below `verdict model`, which work on model folders.

mod embed;
mod hub;
mod import;
mod lineage;
mod quantize;
mod source;
mod suite;
mod target;
mod test;

use clap::Subcommand;

use super::connect::OverHttp;
use super::{CommandResult, admin};
use crate::output::Output;

pub use hub::locate_encoder;
pub use import::{ConversionArgs, import_for_push};
pub use source::import_graph;

/// Commands for model folders.
#[derive(Debug, Subcommand)]
pub enum ModelCommand {
    /// Convert a model from Hugging Face, XGBoost, LightGBM, CatBoost, MLflow or ONNX.
    #[command(after_help = import::HELP)]
    Import(import::ImportArgs),
    /// Upload a model to a node. A model of another program is imported first.
    #[command(after_help = "Example: verdict model push ./model --name industry")]
    Push(OverHttp<admin::models::PushArgs>),
    /// Write the vector of each text of a file.
    Embed(embed::EmbedArgs),
    /// Make the encoder of a model smaller and faster, if its results stay the same.
    Quantize(quantize::QuantizeArgs),
    /// Write a model card: one HTML page that opens without a network.
    Card(super::train::CardArgs),
    /// Test a model folder: its outputs, its quality, its behaviour, and against the champion.
    Test(test::TestArgs),
    /// Manage the test suites that a cluster runs before each promotion.
    #[command(subcommand)]
    Suite(suite::SuiteCommand),
    /// Show a model version's lineage: training data, method, approver and earlier versions.
    #[command(after_help = lineage::HELP)]
    Lineage(OverHttp<lineage::LineageArgs>),
    /// Record that you have reviewed a version.
    #[command(
        after_help = "Example: verdict model validate risk@3 --until 2027-12-31 --finding \"weak abroad\""
    )]
    Validate(OverHttp<lineage::ValidateArgs>),
}

/// Runs a command for model folders.
pub fn run(command: &ModelCommand, output: &Output) -> CommandResult {
    match command {
        ModelCommand::Import(arguments) => import::import(arguments, output),
        ModelCommand::Push(OverHttp { arguments, target }) => {
            admin::models::push(arguments, &mut target.connect()?, output)
        }
        ModelCommand::Embed(arguments) => embed::embed(arguments, output),
        ModelCommand::Quantize(arguments) => quantize::quantize(arguments, output),
        ModelCommand::Card(arguments) => super::train::card(arguments, output),
        ModelCommand::Test(arguments) => test::test(arguments, output),
        ModelCommand::Lineage(OverHttp { arguments, target }) => {
            lineage::lineage(arguments, &mut target.connect()?, output)
        }
        ModelCommand::Validate(OverHttp { arguments, target }) => {
            lineage::validate(arguments, &mut target.connect()?, output)
        }
        ModelCommand::Suite(command) => suite::run(command, output),
    }
}
