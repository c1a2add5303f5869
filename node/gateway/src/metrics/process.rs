//! Metrics of the process, its disk and its certificate files. The series `process_*` have the names
//! that Prometheus' client libraries use. They come from `/proc`, so only Linux has them.

use std::collections::BTreeMap;
use std::fs::{read_dir, read_to_string};
use std::sync::Arc;
use std::time::Duration;

use metrics::{counter, describe_counter, describe_gauge, gauge};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use verdict_cluster::metrics::record_certificate;
use verdict_config::settings::Settings;
use verdict_supervision::spawn;
use verdict_supervision::supervisor::ChildSpec;

const INTERVAL: Duration = Duration::from_secs(2);
/// The unit of times in `/proc`, which does not depend on the kernel's own tick.
const TICKS_PER_SECOND: u64 = 100;

pub(super) fn describe() {
    describe_counter!("process_cpu_seconds_total", "Processor time, in whole seconds.");
    for (name, help) in [
        ("process_resident_memory_bytes", "Resident memory."),
        ("process_virtual_memory_bytes", "Address space, which is mostly unused."),
        ("process_threads", "Threads of the process."),
        ("process_open_fds", "Open files and connections."),
        ("process_max_fds", "Limit of open files and connections."),
        ("process_start_time_seconds", "Start of the process, since 1970."),
        ("verdict_memory_limit_bytes", "Memory that the default budgets follow."),
        ("verdict_disk_free_bytes", "Free space on the disk of the state folder."),
        ("verdict_disk_size_bytes", "Size of the disk of the state folder."),
    ] {
        describe_gauge!(name, help);
    }
}

/// Returns the child of the supervision tree that updates these metrics.
#[must_use]
pub fn child(settings: &Settings) -> ChildSpec {
    let settings = Arc::new(settings.clone());
    ChildSpec::background("process_metrics", move || {
        let settings = Arc::clone(&settings);
        async move {
            loop {
                let settings = Arc::clone(&settings);
                // A panic is counted, and the next update follows.
                let _ = spawn::blocking("process_metrics", move || record(&settings)).await;
                tokio::time::sleep(INTERVAL).await;
            }
        }
    })
}

fn set(name: &'static str, value: Option<u64>) {
    if let Some(value) = value {
        gauge!(name).set(value as f64);
    }
}

/// Returns the first number on the line of a text that begins with a name.
#[must_use]
pub fn find_number(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// Returns the files of the certificates that the node presents to other systems, by their names
/// in metrics and in `verdict doctor`.
#[must_use]
pub fn list_client_certificates(settings: &Settings) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    let mut add = |name: String, file: Option<&String>| {
        if let Some(file) = file {
            files.insert(name, file.clone());
        }
    };

    if !settings.windows.valkey.is_empty() {
        add("valkey".to_owned(), settings.windows.valkey_cert_file.as_ref());
    }
    for (name, source) in &settings.sources {
        add(format!("source:{name}"), source.cert_file.as_ref());
    }
    for target in &settings.alerts.targets {
        add(format!("webhook:{}", target.name), target.cert_file.as_ref());
    }
    files
}

fn record(settings: &Settings) {
    record_process();
    set("verdict_memory_limit_bytes", Some(settings.node.memory_bytes).filter(|bytes| *bytes > 0));
    let disk = verdict_journal::disk_space(settings.node.data_dir.as_ref());
    set("verdict_disk_free_bytes", disk.map(|(free, _)| free));
    set("verdict_disk_size_bytes", disk.map(|(_, size)| size));
    let (http, node) = (&settings.http.tls_certificate, &settings.cluster.tls_certificate);
    let clients = list_client_certificates(settings);
    let clients = clients.iter().map(|(name, file)| (name.as_str(), file));
    for (name, file) in [("http", http), ("node", node)].into_iter().chain(clients) {
        if let Ok(certificate) = CertificateDer::from_pem_file(file) {
            record_certificate(name, &certificate);
        }
    }
}

fn record_process() {
    let [status, stat, limits, system] = ["self/status", "self/stat", "self/limits", "stat"]
        .map(|file| read_to_string(format!("/proc/{file}")).unwrap_or_default());
    set("process_resident_memory_bytes", find_number(&status, "VmRSS:").map(|kib| kib << 10));
    set("process_virtual_memory_bytes", find_number(&status, "VmSize:").map(|kib| kib << 10));
    set("process_threads", find_number(&status, "Threads:"));
    set("process_max_fds", find_number(&limits, "Max open files"));
    set("process_open_fds", read_dir("/proc/self/fd").ok().map(|files| files.count() as u64));
    // The program's name is the second field, and may hold spaces. The numbers are those of proc(5).
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let field = |number: usize| after_name.split_whitespace().nth(number - 3)?.parse::<u64>().ok();
    if let Some((user, kernel)) = field(14).zip(field(15)) {
        counter!("process_cpu_seconds_total").absolute((user + kernel) / TICKS_PER_SECOND);
    }
    let start = find_number(&system, "btime").zip(field(22));
    set("process_start_time_seconds", start.map(|(boot, ticks)| boot + ticks / TICKS_PER_SECOND));
}
