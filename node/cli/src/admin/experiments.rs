//! The commands `verdict admin experiment ...`.

mod edits;
mod export;
mod listing;
mod results;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use verdict_admin::ExperimentRequest;
use verdict_api::{ExperimentVerb, ExperimentVerbRequest};

use super::changes::{self, WriteArgs};
use crate::CommandResult;
use crate::client::Client;
use crate::output::Output;

pub(super) use edits::read_object;

/// Commands for experiments.
#[derive(Debug, Subcommand)]
pub enum ExperimentCommand {
    /// List the experiments.
    #[command(after_help = "Example: verdict admin experiment list")]
    List,
    /// Show an experiment: its state, arms, open slices and metrics.
    #[command(after_help = "Example: verdict admin experiment show stricter")]
    Show {
        /// Key of the experiment.
        #[arg(id = "experiment", value_name = "KEY")]
        key: String,
    },
    /// Show the result: estimates, intervals, health checks and a recommendation.
    #[command(after_help = "Example: verdict admin experiment results stricter --html report.html")]
    Results(results::ResultsArgs),
    /// Create an experiment from a file, together with the metrics and labels in further files.
    #[command(
        after_help = "Example: verdict admin experiment create stricter.yaml chargebacks.yaml"
    )]
    Create {
        /// YAML or JSON files, each with one experiment, metric or label.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        /// Replace objects that exist already.
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Start an experiment after a check of its metrics, collisions and power, or resume after a pause.
    #[command(after_help = "Example: verdict admin experiment start stricter --dry-run")]
    Start(VerbArgs),
    /// Stop assigning customers or cards (units) until the next start.
    #[command(after_help = "Example: verdict admin experiment pause stricter --why \"incident 7\"")]
    Pause(VerbArgs),
    /// Stop assigning units permanently. Outcomes still count.
    #[command(after_help = "Example: verdict admin experiment stop stricter")]
    Stop(VerbArgs),
    /// Give one arm to all units: change the flags, the alias or the flow in one revision.
    #[command(
        after_help = "Example: verdict admin experiment ship stricter --arm strict --dry-run"
    )]
    Ship {
        #[command(flatten)]
        verb: VerbArgs,
        /// The arm.
        #[arg(long)]
        arm: String,
        /// Confirm that the arm also applies outside the experiment's targeting and regions.
        #[arg(long)]
        everyone: bool,
    },
    /// Write the exposures and outcomes of all nodes as lines of JSON or as Parquet.
    #[command(after_help = export::HELP)]
    Export(export::ExportArgs),
    /// Permanently delete the experiment's data about each unit. The last result stays.
    #[command(after_help = "Example: verdict admin experiment archive stricter")]
    Archive(VerbArgs),
    /// Set the share of units that take part. No unit moves to another arm.
    #[command(
        after_help = "Example: verdict admin experiment allocate stricter 50 --weights 20,80"
    )]
    Allocate(edits::AllocateArgs),
    /// Give a tester a fixed arm. Only a hash of the unit is sent, and no statistic counts it.
    #[command(
        after_help = "Example: verdict admin experiment force stricter --unit card-7 --arm strict"
    )]
    Force(edits::ForceArgs),
}

/// Arguments of every verb.
#[derive(Debug, Args)]
pub struct VerbArgs {
    /// Key of the experiment.
    #[arg(id = "experiment", value_name = "KEY")]
    key: String,
    /// Id that makes a repeated command harmless; default: a new one.
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    #[command(flatten)]
    write: WriteArgs,
}

impl VerbArgs {
    fn to_request(&self, verb: ExperimentVerb) -> ExperimentRequest {
        let default_why = format!("verdict admin experiment {} {}", verb.as_str(), self.key);
        let body = ExperimentVerbRequest {
            request_id: self.request_id.clone().unwrap_or_else(changes::request_id),
            why: self.write.reason(&default_why),
            dry_run: self.write.dry_run,
            ..ExperimentVerbRequest::default()
        };
        ExperimentRequest { key: self.key.clone(), verb, body }
    }
}

/// Runs a command for experiments.
pub fn run(command: &ExperimentCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    use ExperimentCommand as C;
    match command {
        C::List => listing::list(client, output),
        C::Show { key } => listing::show(key, client, output),
        C::Results(arguments) => results::run(arguments, client, output),
        C::Create { files, replace, write } => {
            edits::create(files, *replace, write, client, output)
        }
        C::Export(arguments) => export::run(arguments, client, output),
        C::Start(verb) => send(verb.to_request(ExperimentVerb::Start), client, output),
        C::Pause(verb) => send(verb.to_request(ExperimentVerb::Pause), client, output),
        C::Stop(verb) => send(verb.to_request(ExperimentVerb::Stop), client, output),
        C::Ship { verb, arm, everyone } => {
            let mut request = verb.to_request(ExperimentVerb::Ship);
            (request.body.arm, request.body.everyone) = (Some(arm.clone()), *everyone);
            send(request, client, output)
        }
        C::Archive(verb) => send(verb.to_request(ExperimentVerb::Archive), client, output),
        C::Allocate(arguments) => edits::allocate(arguments, client, output),
        C::Force(arguments) => edits::force(arguments, client, output),
    }
}

fn send(request: ExperimentRequest, client: &mut dyn Client, output: &Output) -> CommandResult {
    changes::show_applied(&client.call(&request.route())?, output)
}
