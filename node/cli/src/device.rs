//! The option `--device` of the commands that train or run models.

use clap::Args;
use verdict_config::Code;
use verdict_config::model::DeviceChoice;
use verdict_engines::backend::{Backend, BackendOptions};

use super::Failure;
use crate::output::{Colour, Output};

/// Maximum number of padded tokens in a call of the GPU. It is below a node's default, because every
/// run of a command waits for the warm-up.
const CALL_TOKENS_MAX: usize = 4096;

/// The device of a command.
#[derive(Debug, Args)]
pub struct DeviceArgs {
    /// Device of encoders and of the training of text networks; default: auto. A GPU needs a program
    /// that was built with the feature `gpu`, and `ndarray` one with the feature `ndarray`.
    #[arg(long, value_name = "auto|cpu|ndarray|gpu:N", help_heading = None::<&str>)]
    device: Option<DeviceChoice>,
}

impl DeviceArgs {
    /// Opens the device. Models that are loaded afterwards use it.
    pub fn select(&self) -> Result<(), Failure> {
        let options = BackendOptions { call_tokens_max: CALL_TOKENS_MAX, report_fallback };

        Backend::select(self.device.unwrap_or_default(), options)
            .map_err(|reason| Failure::new(format!("{} --device: {reason}", Code::InvalidValue)))
    }

    /// Returns whether the option was given.
    pub const fn is_given(&self) -> bool {
        self.device.is_some()
    }

    /// Returns the `--set` options of a node, with the device as the last one if it is given.
    pub fn added_to(&self, assignments: &[String]) -> Vec<String> {
        let device = self.device.map(|device| format!("inference.device={device}"));
        assignments.iter().cloned().chain(device).collect()
    }
}

fn report_fallback(reason: &str) {
    Output::new(false, Colour::Never).warn(format!("encoders run on the CPU, because {reason}"));
}
