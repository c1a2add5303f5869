//! The memory that a process uses.
//!
//! A limit of the address space would not do: the allocator reserves gigabytes that it never touches.

use std::time::Duration;

/// The interval between two measurements. Other systems than Linux start a program for each.
pub(crate) const CHECK_INTERVAL: Duration =
    Duration::from_millis(if cfg!(target_os = "linux") { 50 } else { 1_000 });

/// Returns the bytes of a process's own memory, resident or swapped, without the program's code.
#[cfg(target_os = "linux")]
pub(crate) fn used_bytes(process: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kib = |name: &str| -> Option<u64> {
        let value = status.lines().find_map(|line| line.strip_prefix(name))?;
        value.split_whitespace().next()?.parse().ok()
    };
    let resident = kib("RssAnon:").or_else(|| kib("VmRSS:"))?;
    Some((resident + kib("VmSwap:").unwrap_or(0)) << 10)
}

/// Returns the resident bytes of a process.
#[cfg(not(target_os = "linux"))]
pub(crate) fn used_bytes(process: u32) -> Option<u64> {
    let mut command = std::process::Command::new("/bin/ps");
    let output = command.args(["-o", "rss=", "-p", &process.to_string()]).output().ok()?;
    let kib: u64 = String::from_utf8_lossy(&output.stdout).trim().parse().ok()?;
    Some(kib << 10)
}
