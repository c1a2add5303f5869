//! The processes of a local cluster, which outlive the command that starts them.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use verdict_cli::Failure;

/// File with the id of each started process. `cluster down` needs it after an interrupted start.
const STARTED: &str = "started";
/// Interval between checks of a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for the start of a node.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the stop of a node.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);

/// Variables for settings that differ between the nodes. A variable overrides a settings file, so
/// nodes that inherit one would all use the same port, id or folder.
const PER_NODE_VARIABLES: [&str; 8] = [
    "VERDICT_HTTP_ADDRESS",
    "VERDICT_CLUSTER_PEER_ADDRESS",
    "VERDICT_ADMIN_ADDRESS",
    "VERDICT_CLUSTER_HTTP_ADVERTISE",
    "VERDICT_CLUSTER_PEER_ADVERTISE",
    "VERDICT_ADMIN_ADVERTISE",
    "VERDICT_NODE_ID",
    "VERDICT_NODE_DATA_DIR",
];

/// Returns a command that runs this program without the [`PER_NODE_VARIABLES`].
fn own_program() -> std::io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    for name in PER_NODE_VARIABLES {
        command.env_remove(name);
    }
    Ok(command)
}

/// Starts this program with some words and a path as its arguments.
pub fn spawn(dir: &Path, words: &[&str], path: &Path, log: &Path) -> Result<Child, Failure> {
    let append = |file: &Path| OpenOptions::new().create(true).append(true).open(file);
    let start = || -> std::io::Result<Child> {
        let (log, mut started) = (append(log)?, append(&dir.join(STARTED))?);
        let mut child = own_program()?
            .args(words)
            .arg(path)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C stops this command, but not the cluster.
            .process_group(0)
            .spawn()?;
        writeln!(started, "{}", child.id()).inspect_err(|_| kill(&mut child))?;
        Ok(child)
    };
    start().map_err(|error| {
        let (log, reason) = (log.display(), verdict_cli::error_text::io(&error));
        Failure::new(format!("this program cannot start itself with the log {log}: {reason}"))
    })
}

/// Returns the processes that were started since the last [`forget_started`].
pub fn started(dir: &Path) -> Vec<u32> {
    let text = std::fs::read_to_string(dir.join(STARTED)).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

pub fn forget_started(dir: &Path) {
    drop(std::fs::remove_file(dir.join(STARTED)));
}

pub fn kill(child: &mut Child) {
    drop(child.kill());
    drop(child.wait());
}

/// Fails with the place of the log if a process has ended.
pub fn ensure_running(child: &mut Child, name: &str, log: &Path) -> Result<(), Failure> {
    match child.try_wait().map_err(anyhow::Error::from)? {
        Some(status) => {
            Err(Failure::new(format!("{name} ended ({status}): see {}", log.display())))
        }
        None => Ok(()),
    }
}

/// Asks processes to stop, and waits for their end.
pub fn stop(pids: &[u32]) -> Result<(), Failure> {
    for pid in pids {
        signal(*pid, "-TERM")?;
    }
    let deadline = Instant::now() + STOP_TIMEOUT;
    for pid in pids {
        while !has_ended(*pid) {
            if Instant::now() >= deadline {
                return Err(Failure::new(format!("process {pid} does not stop")));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}

pub fn wait_until(
    what: &str,
    mut done: impl FnMut() -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let deadline = Instant::now() + READY_TIMEOUT;
    while !done()? {
        if Instant::now() >= deadline {
            return Err(Failure::new(format!("{what} after {} s", READY_TIMEOUT.as_secs())));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Returns whether a process belongs to a local cluster, because the system reuses process ids.
pub fn runs_here(pid: u32) -> bool {
    is_node(pid) || command_line(pid).contains("\0cluster\0links\0")
}

pub fn is_node(pid: u32) -> bool {
    let command = command_line(pid);
    command.contains("node.toml") && command.contains("--config")
}

fn command_line(pid: u32) -> String {
    let bytes = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns whether a process has closed its ports and files. It loses its command line earlier, and
/// frees its memory in between.
fn has_ended(pid: u32) -> bool {
    let Ok(status) = std::fs::read_to_string(format!("/proc/{pid}/status")) else { return true };
    status.contains("State:\tZ") && status.contains("Threads:\t1\n")
}

fn signal(pid: u32, name: &str) -> Result<(), Failure> {
    let status = Command::new("kill").arg(name).arg(pid.to_string()).status();
    match status {
        Ok(_) => Ok(()),
        Err(error) => {
            let reason = verdict_cli::error_text::io(&error);
            Err(Failure::new(format!(
                "process {pid} cannot be sent a signal with `kill`: {reason}"
            )))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_inherit_tuning_but_no_addresses() {
        let command = own_program().unwrap();
        let is_removed =
            |name: &str| command.get_envs().any(|(key, value)| key == name && value.is_none());

        assert!(is_removed("VERDICT_HTTP_ADDRESS"));
        assert!(is_removed("VERDICT_CLUSTER_PEER_ADDRESS"));
        assert!(is_removed("VERDICT_ADMIN_ADDRESS"));
        assert!(!is_removed("VERDICT_HTTP_REQUEST_TIMEOUT_MS"));
    }
}
