//! Prometheus metrics of the cluster's log and its connections.

use std::sync::atomic::Ordering;
use std::time::Duration;

use metrics::{Unit, describe_counter, describe_gauge, gauge};
use rustls_pki_types::{CertificateDer, UnixTime};
use verdict_alerts::AlertSeverity::{Critical, Info, Warning};
use verdict_alerts::PAGE_RULES;
use verdict_config::ObjectKind;
use verdict_config::definition::{RolloutAction, RolloutPhase, Traffic};
use verdict_consensus::rollouts::read_automation;
use verdict_consensus::{Catalogue, Log};
use webpki::KeyUsage;

use crate::Cluster;

const GAUGES: &[(&str, Unit, &str)] = &[
    ("verdict_raft_leader", Unit::Count, "1 while this node leads."),
    ("verdict_raft_leader_known", Unit::Count, "1 while this node knows of a leader."),
    ("verdict_raft_term", Unit::Count, "Term of the log, as this node knows it."),
    ("verdict_raft_last_index", Unit::Count, "Index of the last entry of this node's log."),
    ("verdict_raft_applied_index", Unit::Count, "Index up to which entries are applied here."),
    ("verdict_raft_snapshot_index", Unit::Count, "Index that the newest snapshot here holds."),
    ("verdict_raft_commit_seconds", Unit::Seconds, "Duration of the last commit on the leader."),
    ("verdict_raft_sync_seconds_max", Unit::Seconds, "Longest sync of the log since the start."),
    (
        "verdict_raft_out_of_touch_seconds",
        Unit::Seconds,
        "Time since a leader, or a majority on the leader, was last heard.",
    ),
    (
        "verdict_raft_quorum_round_trip_seconds",
        Unit::Seconds,
        "Measured round trip to a majority of the voters; -1 while none is reached.",
    ),
    ("verdict_raft_lease_seconds", Unit::Seconds, "Silence after which a leader counts as lost."),
    ("verdict_checkpoints_bytes", Unit::Bytes, "Bytes of all checkpoints in the replicated state."),
    ("verdict_alerts_firing", Unit::Count, "Alerts of the cluster that fire, by severity."),
    ("verdict_alerts_paging", Unit::Count, "Alerts of the cluster with the label page, by name."),
    ("verdict_alerts_pagers", Unit::Count, "Targets with page_only that have no failed delivery."),
    ("verdict_alerts_own_page", Unit::Count, "1 once this node has paged for its stopped log."),
    ("verdict_alerts_pending", Unit::Count, "Notifications that wait, by target."),
    ("verdict_rollouts", Unit::Count, "Rollouts in the catalogue, by phase."),
    ("verdict_rollout_share_max", Unit::Percent, "The share of units in the largest canary."),
    ("verdict_automation_frozen", Unit::Count, "1 while all automatic actions are frozen."),
    ("verdict_automation_budget_left", Unit::Count, "Automatic actions that are left today."),
    ("verdict_raft_voters", Unit::Count, "Members that vote."),
    ("verdict_raft_learners", Unit::Count, "Members that follow without voting."),
    (
        "verdict_raft_entries_behind_max",
        Unit::Count,
        "Entries that the member furthest behind lacks, on the leader.",
    ),
    (
        "verdict_raft_snapshots_corrupted",
        Unit::Count,
        "Snapshots that were found corrupted when the log was opened.",
    ),
    ("verdict_raft_clock_doubted", Unit::Count, "1 while this node's clock is in doubt."),
    ("verdict_members_other_protocol", Unit::Count, "Members that run with another protocol."),
    (
        "verdict_rotation_pending",
        Unit::Count,
        "1 while the authority that a removed voter had is being replaced.",
    ),
    (
        "verdict_journal_copy_lag_seconds",
        Unit::Seconds,
        "Time since another member had all records of this node; 0 if no copy is wanted.",
    ),
    ("verdict_outbox_entries", Unit::Count, "What waits for nodes that are away."),
    ("verdict_outbox_bytes", Unit::Bytes, "Bytes of what waits for nodes that are away."),
    ("verdict_outbox_oldest_seconds", Unit::Seconds, "Age of the oldest of what waits."),
    ("verdict_backup_age_seconds", Unit::Seconds, "Age of the last backup, or else of the node."),
    ("verdict_backup_interval_seconds", Unit::Seconds, "Time between two backups; 0 for none."),
    ("verdict_rows", Unit::Count, "Rows of units on this node."),
    ("verdict_rows_unexposed", Unit::Count, "Rows that have only outcomes."),
    ("verdict_rows_memory_bytes", Unit::Bytes, "Memory of the rows."),
    ("verdict_rows_disk_bytes", Unit::Bytes, "Size of the files of the rows."),
    ("verdict_rows_failed", Unit::Count, "1 after a write of rows failed, until a restart."),
    ("verdict_rows_shards_held", Unit::Count, "Shards of which this node is a holder."),
    ("verdict_rows_shards_moving", Unit::Count, "Shards that this node has to merge or drop."),
    ("verdict_rows_backlog_bytes", Unit::Bytes, "Bytes of the journal that a holder still needs."),
    ("verdict_certificate_end_seconds", Unit::Seconds, "End of a certificate, since 1970."),
];

/// Registers the description of each metric.
pub fn describe() {
    for (name, unit, help) in GAUGES {
        describe_gauge!(*name, *unit, *help);
    }
    for (name, help) in [
        ("verdict_peer_connections_opened", "Connections to peers that this node made."),
        ("verdict_peer_connections_refused", "Connections to peers that could not be made."),
        ("verdict_peer_sent_bytes", "Bytes sent to peers."),
        ("verdict_peer_received_bytes", "Bytes received from peers."),
        ("verdict_alert_deliveries_total", "Attempts to call a webhook, by target and result."),
        ("verdict_alerts_dropped_total", "Notifications that were given up, by target."),
        ("verdict_rollout_transitions_total", "Actions on rollouts while this node led."),
        ("verdict_raft_transfers_total", "Leadership transfers that this node began, by reason."),
        ("verdict_journal_copy_waits_missed_total", "Waits for a copy that ended without it."),
        ("verdict_rows_events_total", "Events that arrived at the rows, by result."),
        ("verdict_rows_shard_steps_total", "Copies of shards that were merged, dropped or lost."),
        ("verdict_suite_runs_total", "Runs of test suites on the leader, by result."),
        ("verdict_rows_gathers_total", "Summaries that this node gathered, by completeness."),
        ("verdict_rows_withheld_total", "Reads of exposures that a flow kept in its regions."),
        ("verdict_region_refusals_total", "Requests of members for data of other regions."),
        ("verdict_rows_single_copies_total", "Batches of outcomes that reached no second node."),
        ("verdict_learning_jobs_total", "Learning jobs that ended, by phase."),
        ("verdict_learning_restarts_total", "Processes of learning jobs that were killed."),
        ("verdict_retraining_triggers_total", "Triggers of retraining that fired, by trigger."),
        ("verdict_journal_corrupted_total", "Corrupted or missing files, in journals or copies."),
        (
            "verdict_journal_repaired_total",
            "Parts of journals that a copy or the archive repaired.",
        ),
        ("verdict_admin_refusals_total", "Requests that the admin port refused, by code."),
    ] {
        describe_counter!(name, Unit::Count, help);
    }
    let copied = "Bytes of this node's journals that a holder has taken.";
    describe_counter!("verdict_journal_copy_bytes_total", Unit::Bytes, copied);
    let scrubbed = "Bytes of journals and copies that the scrub has checked.";
    describe_counter!("verdict_journal_scrubbed_bytes_total", Unit::Bytes, scrubbed);
    let delivered = "What waited and was delivered, since the start.";
    describe_counter!("verdict_outbox_delivered_total", Unit::Count, delivered);
    let refused = "Outcomes that waited and were refused by their node, since the start.";
    describe_counter!("verdict_outbox_refused_total", Unit::Count, refused);
    let requests = "Requests to other members outside the log, by topic.";
    describe_counter!("verdict_peer_requests_total", Unit::Count, requests);
    let runs = "Runs of a member's recurring duties, by duty and result.";
    describe_counter!("verdict_duty_runs_total", Unit::Count, runs);
    describe_counter!("verdict_raft_syncs_total", Unit::Count, "Syncs of the log since the start.");
}

/// Updates the gauges that follow from the states of all rollouts.
pub(crate) fn record_rollouts(catalogue: &Catalogue) {
    use RolloutPhase as P;
    #[derive(serde::Deserialize)]
    struct State {
        phase: RolloutPhase,
        traffic: Option<Traffic>,
    }
    let states = catalogue.of_kind(ObjectKind::RolloutState);
    let states: Vec<State> =
        states.filter_map(|object| serde_json::from_slice(&object.body).ok()).collect();
    let forward = [P::Registered, P::Distributed, P::Validated, P::Shadow, P::Canary, P::Champion];
    for phase in forward.into_iter().chain([P::Completed, P::RollingBack, P::RolledBack, P::Failed])
    {
        let count = states.iter().filter(|state| state.phase == phase).count();
        gauge!("verdict_rollouts", "phase" => phase.as_str()).set(count as f64);
    }
    let canaries = states.iter().flat_map(|state| &state.traffic).filter(|it| !it.shadow);
    let positions = canaries.map(|traffic| traffic.share.positions()).max().unwrap_or(0);
    gauge!("verdict_rollout_share_max").set(f64::from(positions) / 1_000.0);
    // Prometheus sees the first increase only of a series that existed before.
    for action in [RolloutAction::Rollback, RolloutAction::Fail].map(RolloutAction::as_str) {
        metrics::counter!("verdict_rollout_transitions_total", "action" => action).increment(0);
    }
}

fn record_automation(catalogue: &Catalogue) {
    let (automation, now) = (read_automation(catalogue), verdict_supervision::clock::now());
    gauge!("verdict_automation_frozen").set(f64::from(automation.is_frozen()));
    gauge!("verdict_automation_budget_left").set(automation.budget_left(now));
}

fn record_alerts(cluster: &Cluster) {
    let state = cluster.alerts().state(cluster.log());
    for (severity, label) in [(Info, "info"), (Warning, "warning"), (Critical, "critical")] {
        let firing = state.firing.iter().filter(|known| known.alert.severity == severity);
        gauge!("verdict_alerts_firing", "severity" => label).set(firing.count() as f64);
    }

    for rule in &PAGE_RULES {
        let pages = state.firing.iter().filter(|known| known.page && known.alert.name == rule.name);
        gauge!("verdict_alerts_paging", "alert" => rule.name).set(pages.count() as f64);
    }

    let works =
        |target: &str| state.cursors.get(target).is_some_and(|cursor| cursor.error.is_none());
    let pagers = cluster
        .alerts()
        .webhooks
        .iter()
        .filter(|webhook| webhook.is_pager() && works(webhook.name()));
    gauge!("verdict_alerts_pagers").set(pagers.count() as f64);
    // A rule of Prometheus must find the metric on a node without targets too.
    gauge!("verdict_alerts_own_page").increment(0.0);

    for target in cluster.alerts().webhooks.iter().map(|webhook| webhook.name()) {
        let labels = [("target", target.to_owned())];
        gauge!("verdict_alerts_pending", &labels).set(state.pending(target).count() as f64);
        let dropped = state.cursors.get(target).map_or(0, |cursor| cursor.dropped);
        metrics::counter!("verdict_alerts_dropped_total", &labels).absolute(dropped);
    }
}

/// Updates the gauges.
#[expect(clippy::cast_precision_loss, reason = "counts stay far below 2^53")]
pub fn record(cluster: &Cluster) {
    let Some(status) = cluster.log().cluster() else { return };
    let set = |name: &'static str, value: f64| gauge!(name).set(value);
    set("verdict_raft_leader", f64::from(status.leader == Some(status.node_id)));
    set("verdict_raft_leader_known", f64::from(status.leader.is_some()));
    set("verdict_raft_term", status.term as f64);
    set("verdict_raft_last_index", status.last_index as f64);
    set("verdict_raft_applied_index", status.applied_index as f64);
    set("verdict_raft_snapshot_index", status.snapshot_index as f64);
    set("verdict_raft_commit_seconds", status.commit_us_last as f64 / 1e6);
    set("verdict_raft_sync_seconds_max", status.sync_us_max as f64 / 1e6);
    set("verdict_raft_out_of_touch_seconds", cluster.log().time_since_contact().as_secs_f64());
    let measured = cluster.log().link_status();
    let round_trip = measured.quorum_round_trip.map_or(-1.0, |time| time.as_secs_f64());
    set("verdict_raft_quorum_round_trip_seconds", round_trip);
    set("verdict_raft_lease_seconds", measured.timeouts.lease.as_secs_f64());
    set("verdict_checkpoints_bytes", cluster.log().checkpoints().bytes() as f64);
    let voters = status.peers.iter().filter(|peer| peer.member.voter).count();
    set("verdict_raft_voters", voters as f64);
    set("verdict_raft_learners", (status.peers.len() - voters) as f64);
    let lag = |matched: u64| status.last_index.saturating_sub(matched);
    let furthest = status.peers.iter().filter_map(|peer| peer.matched_index).map(lag).max();
    set("verdict_raft_entries_behind_max", furthest.unwrap_or(0) as f64);
    set("verdict_raft_snapshots_corrupted", cluster.log().snapshots_corrupted() as f64);
    set("verdict_raft_clock_doubted", f64::from(status.clock_doubt.is_some()));
    set("verdict_rotation_pending", f64::from(cluster.current_rotation().is_some()));
    let refusals = cluster.clients().protocol_refusals().current();
    set("verdict_members_other_protocol", refusals.len() as f64);
    metrics::counter!("verdict_raft_syncs_total").absolute(status.syncs);
    record_alerts(cluster);
    record_automation(&cluster.log().catalogue());
    let outbox = cluster.outbox().status();
    set("verdict_outbox_entries", outbox.entries as f64);
    set("verdict_outbox_bytes", outbox.bytes as f64);
    let age_ms = outbox
        .oldest
        .map_or(0, |oldest| verdict_supervision::clock::now().0.saturating_sub(oldest.0));
    set("verdict_outbox_oldest_seconds", age_ms.max(0) as f64 / 1e3);
    let counts = cluster.clients().counts();
    for (name, count) in [
        ("verdict_peer_connections_opened", &counts.opened),
        ("verdict_peer_connections_refused", &counts.refused),
        ("verdict_peer_sent_bytes", &counts.bytes_sent),
        ("verdict_peer_received_bytes", &counts.bytes_received),
    ] {
        metrics::counter!(name).absolute(count.load(Ordering::Relaxed));
    }
    if !cluster.has_provided_certificates()
        && let Some(certificate) = cluster.inner.identity.lock().chain.first()
    {
        record_certificate("node", certificate);
    }
}

/// Sets the gauge for the end of a certificate, DER.
pub fn record_certificate(name: &str, certificate: &[u8]) {
    let certificate = CertificateDer::from(certificate);
    let Ok(parsed) = webpki::EndEntityCert::try_from(&certificate) else { return };
    // The library gives the end only in the error for a later time.
    let (late, usage) = (UnixTime::since_unix_epoch(Duration::MAX), KeyUsage::server_auth());
    let checked = parsed.verify_for_usage(&[], &[], &[], late, usage, None, None);
    if let Err(webpki::Error::CertExpired { not_after, .. }) = checked {
        let end = not_after.as_secs() as f64;
        gauge!("verdict_certificate_end_seconds", "certificate" => name.to_owned()).set(end);
    }
}
