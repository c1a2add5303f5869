//! The platform around the process: the memory that it grants, and systemd's wait for readiness.

use std::ffi::OsStr;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;

use verdict_config::settings::Settings;
use verdict_server::metrics::process::find_number;

use crate::process::events::NodeEvent;

/// Fits the budgets to the memory. Returns a handler that also reports events to systemd.
pub fn adapt_to_platform<F: Fn(NodeEvent) + Send + Sync + 'static>(
    settings: &mut Settings,
    on_event: F,
) -> impl Fn(NodeEvent) + Send + Sync + 'static + use<F> {
    fit_budgets(settings);
    notify("STATUS=Starting: /readyz has the reason for a wait");
    move |event| {
        match &event {
            NodeEvent::Ready { address, .. } => {
                notify(&format!("READY=1\nSTATUS=Serving on {address}"));
            }
            NodeEvent::Draining => notify("STOPPING=1\nSTATUS=Draining"),
            NodeEvent::Folder(_) => {}
        }
        on_event(event);
    }
}

fn fit_budgets(settings: &mut Settings) {
    let written = Some(settings.node.memory_bytes).filter(|bytes| *bytes > 0);
    let Some(memory_bytes) = written.or_else(|| read_memory_limit(Path::new("/"))) else { return };
    settings.node.memory_bytes = memory_bytes;
    settings.fit_to_memory(memory_bytes);
    tracing::info!(
        memory_bytes,
        models_bytes_max = settings.inference.models_bytes_max,
        rows_bytes_max = settings.experiments.rows_bytes_max,
        window_keys_max = settings.journal.window_keys_max,
        request_ids_max = settings.windows.request_ids_max,
        requests_max = settings.http.requests_max,
        "the budgets follow the memory"
    );
}

/// Returns the least of the machine's memory and the limits of this process's cgroup and its parents.
fn read_memory_limit(root: &Path) -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(root.join(path)).unwrap_or_default();
    let machine = find_number(&read(Path::new("proc/meminfo")), "MemTotal:");
    let mut limits = Vec::from_iter(machine.map(|kib| kib << 10));
    for line in read(Path::new("proc/self/cgroup")).lines() {
        let Some((controllers, group)) = line.split_once(":/") else { continue };
        let (mount, files): (_, &[&str]) = match controllers {
            "0:" => ("sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split([':', ',']).any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => continue,
        };
        // A container may have its own group at the top of the mount, whatever the path says.
        for group in Path::new(group).ancestors() {
            let texts = files.iter().map(|file| read(&Path::new(mount).join(group).join(file)));
            limits.extend(texts.filter_map(|text| text.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

/// Sends a state to the service manager, as sd_notify(3) specifies.
fn notify(state: &str) {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let sent = UnixDatagram::unbound().and_then(|socket| {
        socket.set_write_timeout(Some(std::time::Duration::from_secs(1)))?;
        socket.send_to_addr(state.as_bytes(), &parse_socket(&name)?)
    });
    if let Err(error) = sent {
        tracing::warn!(%error, "the service manager was not notified: check NOTIFY_SOCKET");
    }
}

fn parse_socket(name: &OsStr) -> std::io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_either_version_applies() {
        let root = tempfile::tempdir().unwrap();
        let add = |path: &str, text: &str| {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
            read_memory_limit(root.path())
        };
        assert_eq!(add("proc/self/cgroup", "4:memory:/docker/a\n0::/pods/a\n"), None);
        assert_eq!(add("proc/meminfo", "MemTotal:    8 kB\n"), Some(8_192));
        assert_eq!(add("sys/fs/cgroup/pods/a/memory.max", "max\n"), Some(8_192));
        assert_eq!(add("sys/fs/cgroup/pods/memory.max", "4096\n"), Some(4_096));
        assert_eq!(add("sys/fs/cgroup/memory/memory.limit_in_bytes", "2048\n"), Some(2_048));
    }
}
