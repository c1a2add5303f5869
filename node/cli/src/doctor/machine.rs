//! The checks of a node's limits, disk and certificates.

use verdict_api::{CertificateValidity, Disk, GrowthLimit, Machine, Memory};
use verdict_config::TimestampMs;
use verdict_config::time::HOUR_MS;

use super::{Level, Report};

/// Open files that a node needs beside its HTTP connections.
const FILES_RESERVED: u64 = 512;
/// Free bytes below which a journal with the default segments begins no new one.
const FREE_BYTES_MIN: u64 = 64 << 20;
/// Time before its end from which a long-lived certificate is a warning.
const RENEWAL_MS: i64 = 14 * 24 * HOUR_MS;

/// Adds the findings about a machine.
pub fn check_machine(machine: &Machine, report: &mut Report) {
    let needed = machine.connections_max.saturating_add(FILES_RESERVED);
    let files = machine.open_files_max.unwrap_or(u64::MAX);
    let level = match files {
        ..FILES_RESERVED => Level::Failure,
        _ if files < needed => Level::Warning,
        _ => Level::Ok,
    };
    let allowed = machine.open_files_max.map_or("any number of".to_owned(), |it| it.to_string());
    let found = format!("the process may open {allowed} files, and needs {needed}");
    let remedy = "Raise LimitNOFILE or `ulimit -Hn`, or lower http.connections_max.";
    report.add("limits", level, &found, remedy);
    if let Some(Memory { limit_bytes, resident_bytes }) = machine.memory {
        let level = if resident_bytes > limit_bytes / 10 * 9 { Level::Warning } else { Level::Ok };
        let found =
            format!("it uses {} of {} MiB of memory", resident_bytes >> 20, limit_bytes >> 20);
        let remedy =
            "Add memory, or lower inference.models_bytes_max and journal.window_bytes_max.";
        report.add("limits", level, &found, remedy);
    }
    for GrowthLimit { name, used, max, remedy } in &machine.limits {
        let level = if remedy.is_some() { Level::Warning } else { Level::Ok };
        report.add(
            "growth",
            level,
            &format!("{name}: {used} of {max}"),
            remedy.as_deref().unwrap_or_default(),
        );
    }
    match machine.disk {
        Some(disk) => check_disk(disk, report),
        None => report.add("disk", Level::Skipped, "it reports no size", "Check it with `df`."),
    }
    for certificate in &machine.certificates {
        check_certificate(certificate, machine.now, report);
    }
}

fn check_disk(disk: Disk, report: &mut Report) {
    let Disk { total_bytes, free_bytes, journal_growth_bytes } = disk;
    let level = match free_bytes.checked_sub(FREE_BYTES_MIN) {
        None => Level::Failure,
        Some(usable) if usable < journal_growth_bytes => Level::Warning,
        Some(_) => Level::Ok,
    };
    let [total, free, growth] = [total_bytes, free_bytes, journal_growth_bytes].map(|it| it >> 20);
    let found = format!("{free} of {total} MiB are free, and the journal may grow by {growth} MiB");
    report.add("disk", level, &found, "Add space, or lower journal.retention_bytes.");
}

fn check_certificate(certificate: &CertificateValidity, now: TimestampMs, report: &mut Report) {
    let CertificateValidity { name, from, until } = certificate;
    if now < *from {
        let found = format!("the {name} certificate is valid only from {from}");
        return report.add("certificates", Level::Failure, &found, "Correct the node's clock.");
    }
    // Automatic renewals come long before the last quarter.
    let notice_ms = RENEWAL_MS.min(until.0.saturating_sub(from.0) / 4);
    let (level, verb) = match until.0.saturating_sub(now.0) {
        ..=0 => (Level::Failure, "ended"),
        left_ms if left_ms < notice_ms => (Level::Warning, "ends"),
        _ => (Level::Ok, "ends"),
    };
    let remedy = match name.as_str() {
        "http" => "Replace the files of http.tls_certificate and http.tls_key.",
        "node" => "Let the node reach its cluster, or replace the file of cluster.tls_certificate.",
        "authority" => {
            "Rotate it with `verdict admin authority`, or replace cluster.tls_authorities."
        }
        "valkey" => "Replace the files of windows.valkey_cert_file and windows.valkey_key_file.",
        _ => "Replace the files of its cert_file and key_file.",
    };
    report.add("certificates", level, &format!("the {name} certificate {verb} at {until}"), remedy);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_must_hold_the_growth_of_the_journal() {
        for (free_mib, expected) in [(63, Level::Failure), (100, Level::Warning), (200, Level::Ok)]
        {
            let mut report = Report::default();
            let (free_bytes, journal_growth_bytes) = (free_mib << 20, 100 << 20);
            check_disk(
                Disk { total_bytes: 1 << 30, free_bytes, journal_growth_bytes },
                &mut report,
            );
            assert_eq!(report.findings[0].result, expected);
        }
    }
}
