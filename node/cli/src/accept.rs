//! The option `--accept`, by which a change goes ahead in spite of a finding that announces harm.

use clap::Args;
use clap::builder::PossibleValuesParser;
use verdict_compiler::acceptance::HARMS;
use verdict_config::accepted::add_to_reason;

/// The accepted findings. Every command with this option also has `--why`.
#[derive(Debug, Clone, Default, Args)]
pub struct AcceptArgs {
    /// Go ahead in spite of this finding, such as refuses_requests. It needs --why.
    #[arg(
        long,
        value_name = "FINDING",
        requires = "why",
        value_delimiter = ',',
        value_parser = PossibleValuesParser::new(HARMS.iter().copied()),
        hide_possible_values = true
    )]
    pub accept: Vec<String>,
}

impl AcceptArgs {
    /// Returns a reason that also names the accepted findings.
    pub fn add_to(&self, why: &str) -> String {
        add_to_reason(why, &self.accept)
    }
}
