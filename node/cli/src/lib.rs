//! The commands that start no node, and what all commands share: clients, files and output.
//!
//! Each module has the arguments of its commands and the functions that run them. The crate
//! `verdict-node` lists all commands.

pub mod accept;
pub mod admin;
pub mod admin_target;
mod advice;
pub mod backtest;
pub mod cases;
pub mod catalogue_dir;
pub mod check;
pub mod client;
pub mod completion;
pub mod connect;
pub mod data;
pub mod decisions;
pub mod device;
pub mod doctor;
pub mod drafts;
pub mod drift;
pub mod error_text;
pub mod explanation;
pub mod export_decisions;
pub mod features;
pub mod history;
pub mod import;
pub mod init;
pub mod local_cluster;
pub mod login;
pub mod merge;
mod meter;
pub mod model;
pub mod objects;
pub mod output;
pub mod readiness;
pub mod recovery;
pub mod screening;
pub mod settings;
pub mod stats;
pub mod status;
pub mod tables;
pub mod train;
pub mod units;
mod yaml;

use verdict_config::Faults;

/// Exit code: success.
pub const EXIT_OK: u8 = 0;
/// Exit code: failure.
pub const EXIT_FAILED: u8 = 1;
/// Exit code: completed, with faults found.
pub const EXIT_FAULTS: u8 = 3;

/// Reason that a command fails.
#[derive(Debug)]
pub enum Failure {
    /// The command failed; the text describes the reason.
    Failed(String),
    /// The command found faults, which are printed.
    Faults(Faults),
}

impl Failure {
    /// Gives the faults in the form of a table the code of the command that reads it.
    #[must_use]
    pub fn with_code(mut self, code: verdict_config::Code) -> Self {
        if let Self::Faults(faults) = &mut self {
            let of_form =
                faults.iter_mut().filter(|it| it.code == verdict_config::Code::InvalidSyntax);
            of_form.for_each(|fault| fault.code = code);
        }
        self
    }

    /// Creates a failure with a description.
    pub fn new(text: impl Into<String>) -> Self {
        Self::Failed(error_text::without_numbers(text.into()))
    }
}

impl From<Faults> for Failure {
    fn from(faults: Faults) -> Self {
        Self::Faults(faults)
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        let by_system = error.chain().find_map(|cause| cause.downcast_ref::<std::io::Error>());
        let by_json = error.chain().find_map(|cause| cause.downcast_ref::<serde_json::Error>());
        Self::Failed(match (by_system, by_json) {
            (Some(error), _) => error_text::io(error),
            (None, Some(error)) => error_text::json(error),
            (None, None) => format!("{error:#}"),
        })
    }
}

/// Result of a command: its exit code.
pub type CommandResult = Result<u8, Failure>;
