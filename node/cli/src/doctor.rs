//! The command `doctor`: checks of a node, each with a remedy.
//!
//! A finding quotes no text that a person or a request has supplied, because bundles of `admin debug`
//! have the findings.

mod backups;
mod cpu_time;
mod duties;
mod lists;
mod machine;
mod secrets;

use std::collections::BTreeMap;

use serde::Serialize;
use verdict_api::{ALERTS, BACKUPS, MEMBERS, MembersParameters, MembersResponse, NodeStatus};
use verdict_config::settings::AlertSeverity;
use verdict_config::time::HOUR_MS;
use verdict_config::{Code, TimestampMs};
use verdict_supervision::clock::now;

use crate::client::{Client, call_route};
use crate::output::{BAD, FAINT, GOOD, Output, WARN, as_text};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};

pub(crate) use backups::describe_other_cluster;
pub use machine::check_machine;

/// Maximum difference between the clocks of two machines that is no warning.
const CLOCK_DIFFERENCE_MS_MAX: i64 = 2_000;
/// Maximum number of log entries that a healthy member lacks.
const LAG_ENTRIES_MAX: u64 = 1_000;
/// The default of `backup.interval_seconds`. A node does not report its own.
const BACKUP_INTERVAL_MS: i64 = 24 * HOUR_MS;

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Nothing is to be done.
    Ok,
    /// The check was not possible.
    Skipped,
    /// The node serves, and somebody should act.
    Warning,
    /// The node does not serve as it should.
    Failure,
}

#[derive(Debug, Serialize)]
struct Finding {
    check: &'static str,
    result: Level,
    found: String,
    remedy: Option<String>,
}

/// The findings of all checks.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    failures: usize,
    warnings: usize,
    findings: Vec<Finding>,
    /// The processor time of each duty, if a running node was checked.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    duty_cpu_seconds: BTreeMap<String, f64>,
}

impl Report {
    /// Adds a finding. One that is [`Level::Ok`] gets no remedy.
    pub fn add(&mut self, check: &'static str, result: Level, found: &str, remedy: &str) {
        self.failures += usize::from(result == Level::Failure);
        self.warnings += usize::from(result == Level::Warning);
        let remedy = (result != Level::Ok).then(|| remedy.to_owned());
        self.findings.push(Finding { check, result, found: found.to_owned(), remedy });
    }

    /// Adds a check that has passed.
    pub fn pass(&mut self, check: &'static str, found: &str) {
        self.add(check, Level::Ok, found, "");
    }

    /// Prints the findings, and returns the exit status.
    pub fn show(&self, output: &Output) -> CommandResult {
        let row = |Finding { check, result, found, remedy }: &Finding| {
            let style = match result {
                Level::Ok => GOOD,
                Level::Skipped => FAINT,
                Level::Warning => WARN,
                Level::Failure => BAD,
            };
            let result = output.styled(style, &as_text(result));
            vec![(*check).to_owned(), result, found.clone(), remedy.clone().unwrap_or_default()]
        };
        if output.is_json() {
            output.json(self);
        }
        output.table(
            &["check", "result", "found", "remedy"],
            self.findings.iter().map(row).collect(),
        );
        output.print(format!("Failures: {}. Warnings: {}.", self.failures, self.warnings));
        Ok(if self.failures == 0 { EXIT_OK } else { EXIT_FAULTS })
    }

    /// Adds the finding that no store for backups is set, and what follows without `cluster.id`.
    pub fn add_no_store(&mut self, has_cluster_id: bool) {
        let remedy = "Set archive.url to a bucket, or to a folder on another disk.";
        self.add("backups", Level::Warning, "no store for backups is set", remedy);
        if !has_cluster_id {
            let found = "if all nodes lose their state, they found an empty cluster";
            let remedy =
                "Set cluster.id to the id that `verdict admin members` shows, or set a store.";
            self.add("founding", Level::Warning, found, remedy);
        }
    }

    /// Adds the finding about the newest backup. One may be late by another interval.
    pub fn add_backup(&mut self, newest: Option<TimestampMs>, interval_ms: i64) {
        let remedy = "Run `verdict backup`, and check backup.interval_seconds.";
        let Some(at) = newest else {
            return self.add(
                "backups",
                Level::Warning,
                "the store has no complete backup of this cluster",
                remedy,
            );
        };
        // A date in the future says nothing about its age.
        let ages_ms = -60_000..=interval_ms.saturating_mul(2);
        let is_recent = ages_ms.contains(&now().0.saturating_sub(at.0));
        let level = if is_recent { Level::Ok } else { Level::Warning };
        self.add("backups", level, &format!("the newest backup is of {at}"), remedy);
    }
}

/// Returns the code of a failed request. Its text may quote the URL of a store.
pub(crate) fn code_of(failure: &Failure) -> Option<Code> {
    match failure {
        Failure::Failed(text) => Code::from_text(text.get(..6)?),
        Failure::Faults(faults) => faults.first().map(|fault| fault.code),
    }
}

/// Checks the node that a client reaches.
pub fn check_node(client: &mut dyn Client) -> Report {
    let mut report = Report::default();
    let status = client.status().and_then(|response| response.read());
    let status: NodeStatus = match status {
        Ok(status) => status,
        Err(failure) => {
            let remedy = "Check the address and the key. On the node's machine, read its log and \
                          run `verdict doctor --config FILE`.";
            let found = match failure {
                Failure::Failed(text) => text,
                Failure::Faults(_) => "the node rejects the request".to_owned(),
            };
            report.add("node", Level::Failure, &found, remedy);
            return report;
        }
    };
    check_status(&status, &mut report);
    duties::check_duties(&status.runtime.tree, &mut report);
    cpu_time::show_cpu_time(&status.runtime.duty_cpu_seconds, &mut report);
    let asked_at = now();
    let members =
        call_route(client, MEMBERS.call(&MembersParameters { machine: Some(true), health: None }))
            .and_then(|reply| reply.read())
            .ok();
    if let Some(machine) = members.as_ref().and_then(|members| members.machine.as_ref()) {
        // The node has read its clock at some time during the request.
        let ahead_ms = machine.now.0.saturating_sub(machine.now.0.max(asked_at.0).min(now().0));
        check_clock(ahead_ms, &mut report);
        check_machine(machine, &mut report);
        secrets::check_secrets(machine, &mut report);
    } else {
        let found = "the node does not report its limits, disk, clock and certificates";
        let remedy = "Run `verdict doctor --config FILE` on its machine.";
        report.add("machine", Level::Skipped, found, remedy);
    }
    if let Some(members) = &members {
        check_members(members, status.stale, &mut report);
        check_backups(client, members, &mut report);
    } else {
        let remedy = "Run `verdict admin members` for the cause.";
        report.add("peers", Level::Failure, "the node does not list its members", remedy);
    }
    report
}

/// Checks a node, and adds the alerts that fire. Their texts may quote people, so no bundle has them.
pub fn check_node_and_alerts(client: &mut dyn Client) -> Report {
    let mut report = check_node(client);
    lists::check_lists(client, &mut report);
    check_alerts(client, &mut report);
    report
}

fn check_alerts(client: &mut dyn Client, report: &mut Report) {
    let Ok(list) = call_route(client, ALERTS.call(&())).and_then(|reply| reply.read()) else {
        let remedy = "Run `verdict admin alerts` for the cause.";
        return report.add("alerts", Level::Skipped, "they cannot be listed", remedy);
    };
    if list.alerts.is_empty() {
        report.pass("alerts", "none fires");
    }
    for alert in list.alerts {
        let level = match alert.severity {
            AlertSeverity::Critical if alert.silenced_by.is_none() => Level::Failure,
            _ => Level::Warning,
        };
        let found = format!("{} of {}: {}", alert.name, alert.subject, alert.summary);
        let action = alert.action.map(|action| format!("It pages. {action} ")).unwrap_or_default();
        let remedy = format!("{action}Follow the runbook under {}.", alert.name);
        report.add("alerts", level, &found, &remedy);
    }
}

fn check_status(status: &NodeStatus, report: &mut Report) {
    let runtime = &status.runtime;
    let (ready, reasons) = (runtime.readiness.ready, runtime.readiness.reasons.len());
    if ready {
        let found = format!("version {} serves revision {}", status.version, status.revision);
        report.pass("node", &found);
    }
    let faults = runtime.publisher.faults.len();
    // The reason about the catalogue is the last one, and it may quote an object.
    for reason in runtime.readiness.reasons.iter().take(reasons.saturating_sub(faults.min(1))) {
        let remedy = "Remove the cause. After a repair of its disk, restart the node.";
        report.add("node", Level::Failure, &format!("not ready: {reason}"), remedy);
    }
    if faults > 0 {
        let found = format!("revision {} cannot be served", runtime.publisher.catalogue_revision);
        let remedy = "Correct the faults that `verdict status` shows, or roll back.";
        report.add("node", Level::Failure, &found, remedy);
    }
    for detail in &runtime.readiness.details {
        report.add("node", Level::Warning, detail, "Find the cause in the node's log.");
    }
    for model in runtime.publisher.models_unavailable.keys() {
        let remedy = "Read the cause in the log. `verdict admin blobs` shows who has the model.";
        report.add("models", Level::Failure, &format!("the model {model} is not loaded"), remedy);
    }
    if status.frozen {
        let remedy = "When the incident is over, run `verdict admin freeze --release`.";
        report.add("node", Level::Warning, "automatic rollbacks and steps are frozen", remedy);
    }
    if let Some(days) = runtime.journal.days_held
        && days < f64::from(runtime.journal.retention_days)
    {
        let found =
            format!("the journal holds {days:.1} of {} days", runtime.journal.retention_days);
        let remedy = "Raise journal.retention_bytes, or set archive.url.";
        report.add("disk", Level::Warning, &found, remedy);
    }
    if let Some(doubt) = status.cluster.as_ref().and_then(|cluster| cluster.clock_doubt.as_ref()) {
        let found = format!("it shows {}, and the log has {}", doubt.shown, doubt.newest);
        let remedy = "Correct the clock. If it is right, run `verdict admin clock confirm`.";
        report.add("clock", Level::Failure, &found, remedy);
    }
}

fn check_clock(ahead_ms: i64, report: &mut Report) {
    let level = match ahead_ms.saturating_abs() {
        ..=CLOCK_DIFFERENCE_MS_MAX => return report.pass("clock", "it agrees with this machine's"),
        difference if difference <= verdict_admin::CLOCK_SLACK_MS => Level::Warning,
        _ => Level::Failure,
    };
    let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let found = format!("it is {} s {side} this machine's", ahead_ms.unsigned_abs() / 1_000);
    report.add("clock", level, &found, "Synchronise both machines by NTP.");
}

fn check_members(response: &MembersResponse, is_stale: bool, report: &mut Report) {
    let (cluster, before) = (&response.cluster, report.findings.len());
    let is_silent = |id: u64| {
        response.members.iter().any(|it| it.node_id == id && it.homes.window_slots.is_none())
    };
    let voters = cluster.peers.iter().filter(|peer| peer.member.voter).count();
    let silent = cluster.peers.iter().map(|peer| &peer.member);
    let silent = silent.filter(|member| member.voter && is_silent(member.node_id)).count();
    let has_majority = silent * 2 < voters;
    if is_stale || cluster.leader.is_none() {
        let remedy = "Start a majority of the voters, and open the peer port between them. If their \
                      state is lost, stop this node and run `verdict recover`.";
        report.add("peers", Level::Failure, "the node has no contact with a leader", remedy);
    }
    for peer in cluster.peers.iter().filter(|peer| peer.member.node_id != cluster.node_id) {
        let (id, address) = (peer.member.node_id, &peer.member.attributes.peer_address);
        let Some(summary) = response.members.iter().find(|it| it.node_id == id) else { continue };
        if summary.homes.window_slots.is_none() {
            let level = if peer.member.voter { Level::Failure } else { Level::Warning };
            let help = match has_majority {
                true => format!("it is lost, run `verdict admin members replace {id}`"),
                false => "a majority is lost, stop this node and run `verdict recover`".to_owned(),
            };
            let remedy = format!("Start it, and open its peer port. If {help}.");
            report.add(
                "peers",
                level,
                &format!("node {id} at {address} does not respond"),
                &remedy,
            );
        } else if let Some(lag) = summary.lag.filter(|lag| *lag > LAG_ENTRIES_MAX) {
            let found = format!("node {id} lacks {lag} entries of the log");
            report.add("peers", Level::Warning, &found, "Check its disk and its network.");
        }
    }
    if voters == 2 {
        let found = "the loss of one of the two voters stops all changes";
        report.add("peers", Level::Warning, found, "Add a third voter.");
    }
    if report.findings.len() == before {
        let found = format!("all members respond: {}, with {voters} voting", cluster.peers.len());
        report.pass("peers", &found);
    }
}

fn check_backups(client: &mut dyn Client, members: &MembersResponse, report: &mut Report) {
    let cluster_id = members.cluster.cluster_id.as_str();
    if verdict_cluster::drill::is_drill(cluster_id) {
        return report.add_drill();
    }

    let has_cluster_id = members.machine.as_ref().is_some_and(|machine| machine.has_cluster_id);
    let remedy = "Run `verdict backup --list` for the cause, and check the store of archive.url.";
    let list = match call_route(client, BACKUPS.call(&())).and_then(|response| response.read()) {
        Ok(list) => list,
        Err(failure) => {
            return match code_of(&failure) {
                Some(Code::RouteNotFound) => report.add_no_store(has_cluster_id),
                Some(Code::Forbidden | Code::OutOfScope) => {
                    let found = "this key may not list backups";
                    report.add("backups", Level::Skipped, found, "Use the key of an operator.");
                }
                _ => report.add("backups", Level::Failure, "they cannot be listed", remedy),
            };
        }
    };
    if list
        .job
        .is_some_and(|job| job.error.is_some() || job.checks.iter().any(|it| it.fault.is_some()))
    {
        report.add("backups", Level::Failure, "the last backup or verification failed", remedy);
    }
    let Some(backups) = list.backups else {
        return report.add("backups", Level::Skipped, "a job is running", "Ask again later.");
    };
    let newest = backups.iter().find(|backup| backup.cluster_id == cluster_id);
    report.add_backup(newest.map(|backup| backup.at), BACKUP_INTERVAL_MS);
    report.add_other_clusters(&list.others);
}
