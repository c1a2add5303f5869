//! The command `doctor`, and its checks of a settings file on the node's machine.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use verdict_cli::connect::Target;
use verdict_cli::doctor::{Level, Report, check_machine, check_node_and_alerts};
use verdict_cli::output::Output;
use verdict_cli::{CommandResult, Failure, settings};
use verdict_config::TimestampMs;
use verdict_config::settings::Settings;
use verdict_consensus::peers::StoredIdentity;
use verdict_records::backups::others::read_overview;
use verdict_server::machine::{self, NodeFacts};
use verdict_server::metrics::process::list_client_certificates;

use crate::process;

pub const HELP: &str =
    "It checks limits, disk, clock, certificates, peers, backups and alerts, and changes \
nothing. A failure gives the exit status 3, and a warning 0. With an operator's key file, use \
`verdict admin doctor`.

Examples:
  verdict doctor --url https://node-1:7700 --key api-key
  verdict doctor --config node.toml";

/// Timeout of a connection to a peer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Time by which a file may be ahead of the clock, as on a network disk.
const FILE_AHEAD_MS_MAX: i64 = 60_000;

/// Arguments of `doctor`.
#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// Check this settings file and this machine, in place of a node. The node may be running.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Setting to override, for example http.address=127.0.0.1:8800.
    #[arg(long = "set", value_name = "PATH=VALUE", requires = "config")]
    assignments: Vec<String>,
    #[command(flatten)]
    target: Target,
}

/// Checks a node or its settings.
pub fn doctor(arguments: &DoctorArgs, output: &Output) -> CommandResult {
    let Some(config) = &arguments.config else {
        return check_node_and_alerts(&mut arguments.target.connect()?).show(output);
    };
    let (settings, faults) = match settings::load_file(config, &arguments.assignments) {
        Ok(settings) => (Some(settings.clone()), process::check_settings(&settings)),
        Err(Failure::Faults(faults)) => (None, faults),
        Err(failure) => return Err(failure),
    };
    let mut report = Report::default();
    for fault in &faults {
        report.add("settings", Level::Failure, &fault.to_string(), "Correct the setting.");
    }
    if faults.is_empty() {
        report.pass("settings", &format!("{} is valid", config.display()));
    }
    if let Some(settings) = &settings {
        check_here(settings, &mut report);
        check_peers(settings, &mut report);
        check_store(settings, &mut report);
    }
    report.show(output)
}

fn check_here(settings: &Settings, report: &mut Report) {
    let data_dir = Path::new(&settings.node.data_dir);
    let identity = StoredIdentity::load(&data_dir.join("identity")).unwrap_or_else(|error| {
        let remedy = "Run this command as the node's user, and check node.data_dir.";
        report.add("certificates", Level::Failure, &error.to_string(), remedy);
        None
    });
    let cluster = &settings.cluster;
    let [chain, authorities] = match identity {
        Some(stored) if cluster.tls_certificate.is_empty() => [stored.chain, stored.authorities],
        _ => [&cluster.tls_certificate, &cluster.tls_authorities]
            .map(|path| machine::read_certificates(path)),
    };
    let journal_bytes_max = match settings.journal.retention_bytes {
        0 => verdict_journal::default_bytes_max(&data_dir.join("journal")),
        bytes => bytes,
    };
    let (http, chain, authorities) = (&settings.http, &chain[..], &authorities[..]);
    let has_cluster_id = !cluster.id.is_empty();
    let client_certificates = &list_client_certificates(settings);
    let facts = NodeFacts {
        data_dir,
        http,
        journal_bytes_max,
        chain,
        authorities,
        client_certificates,
        has_cluster_id,
    };
    let machine = machine::read(facts);
    check_clock(data_dir, machine.now, report);
    check_machine(&machine, report);
}

/// Compares the clock with the last write of the log.
fn check_clock(data_dir: &Path, now: TimestampMs, report: &mut Report) {
    let modified = data_dir.join("raft/mark").metadata().and_then(|file| file.modified()).ok();
    let since = modified.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    match since.and_then(|since| i64::try_from(since.as_millis()).ok()).map(TimestampMs) {
        None => {
            let found = format!("it shows {now}, and there is no log to compare it with");
            report.add("clock", Level::Skipped, &found, "Check that NTP synchronises it.");
        }
        Some(written) => {
            let is_behind = written.0.saturating_sub(now.0) > FILE_AHEAD_MS_MAX;
            let level = if is_behind { Level::Failure } else { Level::Ok };
            let found = format!("it shows {now}, and the log was last written at {written}");
            report.add("clock", level, &found, "Synchronise the clock by NTP.");
        }
    }
}

fn is_listening(address: &SocketAddr) -> bool {
    TcpStream::connect_timeout(address, CONNECT_TIMEOUT).is_ok()
}

fn check_peers(settings: &Settings, report: &mut Report) {
    let cluster = &settings.cluster;
    if cluster.peers.is_empty() {
        let remedy = "Run `verdict doctor --url URL` to check the members of a running node.";
        return report.add("peers", Level::Skipped, "cluster.peers is empty", remedy);
    }
    let mut listening = BTreeSet::new();
    for peer in &cluster.peers {
        let addresses: Vec<SocketAddr> = peer.to_socket_addrs().into_iter().flatten().collect();
        let reached: Vec<SocketAddr> = addresses.iter().copied().filter(is_listening).collect();
        // A node with an IPv4 and an IPv6 address counts once.
        let has_ipv4 = reached.iter().any(SocketAddr::is_ipv4);
        listening.extend(reached.iter().copied().filter(|it| it.is_ipv4() == has_ipv4));
        if addresses.is_empty() {
            let remedy = "Correct cluster.peers, or the name in the DNS.";
            report.add("peers", Level::Warning, &format!("{peer} has no address"), remedy);
        } else if reached.is_empty() {
            let remedy = "Start that node, and open its peer port.";
            report.add("peers", Level::Warning, &format!("{peer} accepts no connection"), remedy);
        }
    }
    let own = cluster.peer_address(settings.http.address);
    let is_stopped = !own.as_ref().is_some_and(is_listening);
    let (count, expected) = (listening.len(), cluster.expected());
    let level = match count + usize::from(is_stopped) {
        with_own if with_own * 2 <= expected => Level::Failure,
        with_own if with_own < expected => Level::Warning,
        _ => Level::Ok,
    };
    let found = format!("{count} of {expected} peers accept connections");
    let remedy = "Start the others. Founding needs all of them, and changes need a majority.";
    report.add("peers", level, &found, remedy);
}

fn check_store(settings: &Settings, report: &mut Report) {
    // `check_here` reports an identity that cannot be read.
    let identity = StoredIdentity::load(&Path::new(&settings.node.data_dir).join("identity"));
    let cluster_id = identity.ok().flatten().map(|identity| identity.cluster_id);
    if cluster_id.as_deref().is_some_and(verdict_cluster::drill::is_drill) {
        return report.add_drill();
    }

    match verdict_store::Store::open(&settings.archive) {
        Ok(Some(_)) => {}
        Ok(None) => return report.add_no_store(!settings.cluster.id.is_empty()),
        // The check of the settings has reported it.
        Err(_) => return,
    }
    match read_overview(settings, cluster_id.as_deref()) {
        Ok(overview) => {
            let dates = overview.backups.into_iter();
            let newest = dates.max_by_key(|at| (*at <= verdict_supervision::clock::now(), *at));
            let seconds = Some(settings.backup.interval_seconds).filter(|seconds| *seconds > 0);
            report.add_backup(newest, seconds.unwrap_or(86_400).cast_signed() * 1_000);
            report.add_other_clusters(&overview.others);
        }
        Err(error) => {
            let remedy = "Check archive.url, its credentials and the network.";
            report.add("backups", Level::Failure, &error.to_string(), remedy);
        }
    }
}
