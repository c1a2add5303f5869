//! Tests of what platforms and operators do to real nodes: signals, limits, files and lost disks.

#[path = "operating/files.rs"]
mod files;
#[path = "operating/lost_state.rs"]
mod lost_state;
#[path = "operating/process.rs"]
mod process;
#[path = "operating/state_files.rs"]
mod state_files;

use std::path::Path;
use std::process::Command;

use crate::admin::CommandOutput;
use crate::process::{KEY, Node, VERDICT};

/// Runs a command in a folder until it ends.
fn run(folder: &Path, arguments: &[&str]) -> CommandOutput {
    let output = Command::new(VERDICT).args(arguments).current_dir(folder).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
    CommandOutput { code: output.status.code(), stdout, stderr }
}

/// Runs a command against a node's HTTP port, and returns its error output.
fn run_at(node: &Node, arguments: &[&str]) -> String {
    let url = format!("http://{}", node.address);
    let output = run(&node.folder, &[arguments, &["--url", &url, "--api-key", KEY]].concat());
    assert_eq!(output.code, Some(0), "{}{}", output.stdout, output.stderr);
    output.stderr
}
