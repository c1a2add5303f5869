//! The commands `verdict admin ...`, sent to a node's admin port or over HTTP.
//!
//! `--key` names the key file. Without it, the key comes from the folder that `verdict dev` or
//! `scripts/cluster-up` created, or else the command uses the session of `verdict login`. Every
//! command that writes has `--dry-run`, which shows the difference.

use clap::{Args, Subcommand};

use super::admin_target::AdminTarget;
use super::client::Client;
use super::drafts::{self, Drafting};
use super::explanation::{self, ExplainArgs};
use super::{CommandResult, recovery};
use crate::output::Output;

mod alerts;
mod authority;
pub mod changes;
mod debug;
mod experiments;
mod flags;
mod freeze;
mod history;
mod inventory;
mod keys;
pub(crate) mod learning;
mod lists;
mod losses;
mod members;
pub(crate) mod models;
pub mod monitor;
mod operations;
mod rollouts;
pub(crate) mod rules;
pub(crate) mod snooze;
mod triggers;
mod version;
mod windows;

/// Arguments of `admin`.
#[derive(Debug, Args)]
pub struct AdminArgs {
    #[command(flatten)]
    target: AdminTarget,
    /// Save the change as this draft, and publish nothing. NAME@HASH replaces only that content.
    #[arg(long, global = true, value_name = "NAME")]
    as_draft: Option<String>,
    #[command(subcommand)]
    command: AdminCommand,
}

#[derive(Debug, Subcommand)]
enum AdminCommand {
    /// Show the nodes: roles, regions, revision, lag, readiness, and what the responding node
    /// serves.
    #[command(after_help = "Example: verdict admin status")]
    Status,
    /// Check the responding node: limits, disk, clock, certificates, peers and backups.
    #[command(after_help = "Example: verdict admin --node 127.0.0.1:7722 doctor")]
    Doctor,
    /// Write a support bundle for a bug report, without secrets or inputs.
    #[command(after_help = debug::HELP)]
    Debug(debug::DebugArgs),
    /// Show the end of the audit log: who changed what, when, why and from which address.
    #[command(after_help = history::LOG_HELP)]
    Log(history::LogArgs),
    /// Show the history of one object or of a kind.
    #[command(after_help = "Example: verdict admin history flag industry-model")]
    History(history::HistoryArgs),
    /// Show the diff between two revisions.
    #[command(after_help = "Example: verdict admin diff 12 15")]
    Diff(history::DiffArgs),
    /// List the owners of the objects in the catalogue, and which reviews are overdue.
    #[command(after_help = inventory::HELP)]
    Inventory(inventory::InventoryArgs),
    /// Read, approve and publish drafts.
    #[command(subcommand)]
    Drafts(drafts::DraftCommand),
    /// Export or verify the chain from a draft to its rollback: backtest, approval and rollout.
    #[command(after_help = drafts::evidence::HELP)]
    Evidence(drafts::evidence::EvidenceArgs),
    /// Manage feature flags.
    #[command(subcommand)]
    Flag(flags::FlagCommand),
    /// Manage experiments.
    #[command(subcommand)]
    Experiment(experiments::ExperimentCommand),
    /// Manage rollouts, which release a change to all customers or cards (units) step by step.
    #[command(subcommand)]
    Rollout(rollouts::RolloutCommand),
    /// Manage learning jobs, which retrain models.
    #[command(subcommand)]
    Learning(learning::LearningCommand),
    /// Stop every automatic action of the cluster, or let them go on.
    #[command(after_help = "Example: verdict admin freeze --all --why \"incident 7\"")]
    Freeze(freeze::FreezeArgs),
    /// Manage rule sets.
    #[command(subcommand)]
    Rules(rules::RulesCommand),
    /// Manage lists.
    #[command(subcommand)]
    List(lists::ListCommand),
    /// Manage flows.
    #[command(subcommand)]
    Flow(rules::FlowCommand),
    /// Manage models and aliases.
    #[command(subcommand)]
    Model(models::ModelCommand),
    /// Show traffic, performance and drift of models, flows, rules and flags.
    #[command(after_help = monitor::HELP)]
    Monitor(monitor::MonitorArgs),
    /// Manage snoozes, which turn a rule off for one value, such as a card, until a given time.
    #[command(subcommand)]
    Snooze(snooze::SnoozeCommand),
    /// List, silence and test alerts.
    #[command(subcommand)]
    Alerts(alerts::AlertsCommand),
    /// List the records that the cluster has lost, or accept their loss.
    #[command(after_help = "Example: verdict admin losses")]
    Losses {
        #[command(subcommand)]
        command: Option<losses::LossesCommand>,
    },
    /// Show which models need retraining, and the records of their triggers.
    #[command(after_help = "Example: verdict admin triggers")]
    Triggers,
    /// Restore an older state with a new revision: everything, single objects, or the state before
    /// the last change.
    #[command(after_help = history::ROLLBACK_HELP)]
    Rollback(history::RollbackArgs),
    /// Manage API keys and operators' keys.
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Manage the certificate authority that signs the certificates of nodes and operators.
    #[command(subcommand)]
    Authority(authority::AuthorityCommand),
    /// Show the members with region, zone, lag and homes, or manage them.
    #[command(after_help = "Example: verdict admin members")]
    Members {
        #[command(subcommand)]
        command: Option<members::MembersCommand>,
    },
    /// Show the windows of a grouping key, such as a card: value and lag by node, and the total.
    #[command(after_help = "Example: verdict admin windows card-1 --flow payment")]
    Windows(windows::WindowsArgs),
    /// Show the cluster's version.
    #[command(after_help = "Example: verdict admin version")]
    Version,
    /// Shut down the responding node: it transfers leadership, completes its requests and stops.
    #[command(after_help = "Example: verdict admin --node 127.0.0.1:7722 drain --dry-run")]
    Drain {
        /// Only show what would happen.
        #[arg(long)]
        dry_run: bool,
    },
    /// Check that no record, vote or window depends on one member alone. Exits with 3 otherwise.
    #[command(after_help = "Example: verdict admin safe-to-stop 2")]
    SafeToStop {
        /// Id, name or peer address of the member.
        #[arg(value_name = "NODE")]
        member: String,
    },
    /// Back up the cluster to its store or to a file, or verify a backup.
    #[command(after_help = "Example: verdict admin backup verdict-2026-11-24.tar")]
    Backup(recovery::BackupArgs),
    /// Create a new cluster from a backup, without contacting a node. The node in the settings must
    /// have no state.
    #[command(
        after_help = "Example: verdict admin restore verdict-2026-11-24.tar --config node.toml"
    )]
    Restore(recovery::RestoreArgs),
    /// Show which node has which model folders and large objects.
    #[command(after_help = "Example: verdict admin blobs --json")]
    Blobs,
    /// Show the supervision tree: states, restarts, last panics, queues.
    #[command(after_help = "Example: verdict admin actors")]
    Actors,
    /// Show the admin requests that the node rejected.
    #[command(after_help = "Example: verdict admin refusals")]
    Refusals,
    /// Explain a decision.
    #[command(after_help = "Example: verdict admin explain 01K0V3Z6J8Q2M5X4T7B9C1D3E5")]
    Explain(ExplainArgs),
    /// Confirm the clock of the responding node if it is in doubt, or reset the log's time if it
    /// ran ahead.
    #[command(subcommand)]
    Clock(operations::ClockCommand),
    /// Change the node's log level for a limited time.
    #[command(
        after_help = "Example: verdict admin loglevel info,verdict_consensus=debug --for-s 300"
    )]
    Loglevel {
        /// Log directives; default: those of the settings, at once.
        #[arg(value_name = "DIRECTIVES")]
        directives: Option<String>,
        /// Seconds until the directives of the settings apply again.
        #[arg(long, value_name = "SECONDS", default_value_t = 900)]
        for_s: u64,
        /// Only show the directives before and after.
        #[arg(long)]
        dry_run: bool,
    },
}

/// Runs `verdict status`, which equals `verdict admin status`.
pub fn status(target: &AdminTarget, output: &Output) -> CommandResult {
    operations::status(&mut *target.connect()?, output)
}

/// Runs an admin command.
pub fn run(arguments: &AdminArgs, output: &Output) -> CommandResult {
    use AdminCommand as C;
    let is_direct = matches!(&arguments.command, C::Rollback(it) if it.verify()?.is_some())
        || matches!(arguments.command, C::Backup(_) | C::Restore(_));
    if is_direct && arguments.as_draft.is_some() {
        return Err(crate::Failure::new("this command makes no draft: leave out --as-draft"));
    }
    if let C::Keys(keys::KeysCommand::New(new)) = &arguments.command {
        // Creating a key needs no node.
        return keys::new(new, output);
    }
    if let C::Keys(keys::KeysCommand::Enrolled(enrolled)) = &arguments.command {
        return keys::enrolled(enrolled, output);
    }
    if let C::Rollback(rollback) = &arguments.command
        && let Some(verify) = rollback.verify()?
    {
        return history::verify::run(verify, &arguments.target, output);
    }
    if let C::Log(log) = &arguments.command
        && let Some(file) = log.file_to_verify()
    {
        return history::audit::verify_file(file, output);
    }
    if let C::Backup(backup) = &arguments.command {
        return recovery::backup(backup, || arguments.target.connect(), output);
    }
    if let C::Restore(restore) = &arguments.command {
        return recovery::restore(restore, output);
    }
    if let C::Evidence(evidence) = &arguments.command {
        return drafts::evidence::run(evidence, || arguments.target.connect(), output);
    }
    if matches!(
        arguments.command,
        C::Drain { .. } | C::Clock(operations::ClockCommand::Confirm { .. })
    ) {
        arguments.target.require_named_node()?;
    }
    let mut connection = arguments.target.connect()?;
    let client = &mut *connection;
    match &arguments.as_draft {
        Some(name) => send(&arguments.command, &mut Drafting::new(client, name, output), output),
        None => send(&arguments.command, client, output),
    }
}

fn send(command: &AdminCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    use AdminCommand as C;
    match command {
        C::Drafts(command) => drafts::run(command, client, output),
        C::Evidence(_) | C::Backup(_) | C::Restore(_) => {
            Err(crate::Failure::new("this command opens its own connection"))
        }
        C::Status => operations::status(client, output),
        C::Doctor => crate::doctor::check_node_and_alerts(client).show(output),
        C::Debug(arguments) => debug::run(arguments, client, output),
        C::Log(log) => history::log(log, client, output),
        C::History(asked) => history::history(asked, client, output),
        C::Inventory(arguments) => inventory::run(arguments, client, output),
        C::Diff(diff) => history::diff(diff, client, output),
        C::Flag(command) => flags::run(command, client, output),
        C::Experiment(command) => experiments::run(command, client, output),
        C::Rollout(command) => rollouts::run(command, client, output),
        C::Learning(command) => learning::run(command, client, output),
        C::Freeze(arguments) => freeze::run(arguments, client, output),
        C::Rules(command) => rules::run(command, client, output),
        C::List(command) => lists::run(command, client, output),
        C::Flow(command) => rules::run_flow(command, client, output),
        C::Model(command) => models::run(command, client, output),
        C::Triggers => triggers::run(client, output),
        C::Alerts(command) => alerts::run(command, client, output),
        C::Losses { command } => losses::run(command.as_ref(), client, output),
        C::SafeToStop { member } => losses::safe_to_stop(member, client, output),
        C::Monitor(arguments) => monitor::run(arguments, client, output),
        C::Snooze(command) => snooze::run(command, client, output),
        C::Rollback(rollback) => history::rollback(rollback, client, output),
        C::Keys(command) => keys::run(command, client, output),
        C::Authority(command) => authority::run(command, client, output),
        C::Members { command } => {
            members::run(command.as_ref().unwrap_or(&members::MembersCommand::List), client, output)
        }
        C::Windows(arguments) => windows::run(arguments, client, output),
        C::Version => version::run(client, output),
        C::Drain { dry_run } => operations::drain(*dry_run, client, output),
        C::Blobs => operations::blobs(client, output),
        C::Actors => operations::actors(client, output),
        C::Refusals => operations::refusals(client, output),
        C::Explain(arguments) => explanation::explain(arguments, client, output),
        C::Clock(command) => operations::clock(command, client, output),
        C::Loglevel { directives, for_s, dry_run } => {
            operations::log_level(directives.clone(), *for_s, *dry_run, client, output)
        }
    }
}
