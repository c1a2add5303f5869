//! A process that ends with its owner.

use std::process::{Child, Command, ExitStatus};
use std::time::Instant;

use anyhow::{Result, ensure};

use super::{POLL_INTERVAL, TIMEOUT};

/// A process. Dropping it kills it, and waits until its ports are free.
#[derive(Debug)]
pub enum Process {
    /// A process that this program started.
    Child(Child),
    /// The id of a process that another program started and left running.
    Adopted(u32),
}

impl Process {
    /// Returns the id of the process.
    #[must_use]
    pub fn id(&self) -> u32 {
        match self {
            Self::Child(child) => child.id(),
            Self::Adopted(pid) => *pid,
        }
    }

    /// Returns the exit status of a child that has ended.
    pub fn status(&mut self) -> Option<ExitStatus> {
        match self {
            Self::Child(child) => child.try_wait().ok().flatten(),
            Self::Adopted(_) => None,
        }
    }

    pub(super) fn has_ended(&mut self) -> bool {
        let Self::Adopted(pid) = self else { return self.status().is_some() };
        let Ok(stat) = std::fs::read_to_string(format!("/proc/{pid}/stat")) else { return true };
        // A process that no parent collects stays as a zombie. Its first thread is a zombie too
        // while other threads still hold the ports.
        let threads = std::fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
        threads <= 1 && stat.contains(") Z ")
    }

    pub(super) fn signal(&mut self, name: &str) -> Result<()> {
        // The id of a process that has ended may belong to another one.
        if self.has_ended() {
            return Ok(());
        }
        let output = Command::new("kill").args([name, &self.id().to_string()]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Self::Child(child) = self {
            drop(child.kill());
            drop(child.wait());
        } else if self.signal("-KILL").is_ok() {
            holds_in_time(|| self.has_ended());
        }
    }
}

/// Waits for a condition, and returns whether it came to hold.
pub(super) fn holds_in_time(mut holds: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        if Instant::now() >= deadline {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    true
}
