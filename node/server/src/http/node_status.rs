//! The status of this node as the API describes it.
//!
//! The parts of the node have status types of their own. Each conversion names every member, so that
//! a new one does not compile until the API has it too.

use verdict_actors::monitoring::counts::FlowCounts;
use verdict_actors::outbox::OutboxStatus;
use verdict_actors::serving::PublisherStatus;
use verdict_actors::{Readiness, RuntimeStatus};
use verdict_api as api;
use verdict_blobs::BlobCounts;
use verdict_cluster::Cluster;
use verdict_compiler::{ObjectFault, ObjectFinding};
use verdict_config::{ChangeRejection, ObjectType};
use verdict_consensus::rollouts::read_automation;
use verdict_consensus::{
    Catalogue, ClockDoubt, ClusterStatus, LogStatus, Member, NodeAttributes, PeerStatus,
};
use verdict_inference::InferenceStatus;
use verdict_journal::JournalStatus;
use verdict_supervision::supervisor::{DutyProblem, DutyStatus, NodeState, TreeNode};

use super::Services;

/// Reads the complete status of the node.
pub(super) fn read(services: &Services, state_hash: Option<api::StateHash>) -> api::NodeStatus {
    let state = services.runtime.serving();
    let cluster = services.cluster.as_ref();
    let catalogue = services.runtime.log().catalogue();
    let freeze = describe_freeze(&catalogue);
    let mut runtime = runtime_status(services.runtime.health().status());
    runtime.warnings.extend(freeze.clone());
    runtime.journal.copy = journal_copy(&services.runtime.journals().copying().states.borrow());
    let members = services.runtime.log().members().members;
    let of_voters = verdict_cluster::membership::voter_regions::findings(&members, &catalogue);
    runtime.publisher.findings.extend(of_voters.iter().map(finding));
    runtime
        .publisher
        .findings
        .extend(services.runtime.regions().region_findings().iter().map(finding));
    api::NodeStatus {
        frozen: freeze.is_some(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        revision: state.revision,
        draining: services.draining.is_cancelled(),
        flows: state.flows.keys().map(ToString::to_string).collect(),
        models: state.models.keys().map(ToString::to_string).collect(),
        flags: state.flags.len() as u64,
        stale: services.runtime.health().is_stale(),
        state: state_hash,
        cluster: services.runtime.log().cluster().map(|status| cluster_status(status, cluster)),
        rotation: cluster.and_then(|cluster| cluster.current_rotation()),
        outbox: cluster.map(|cluster| outbox_status(cluster.outbox().status())),
        runtime,
    }
}

/// Describes the freeze of all automatic actions, if there is one.
fn describe_freeze(catalogue: &Catalogue) -> Option<String> {
    let reason = read_automation(catalogue).freeze?.reason;
    let mut entries = catalogue.history_entries();
    let entry = entries.find(|entry| entry.object.object_type() == ObjectType::AutomationFreeze);
    let origin = entry.map(|it| format!(" by {} since {}", it.head.author.name, it.head.at));
    Some(format!(
        "all automatic actions, rollbacks included, are frozen{} ({reason:?}): end that with \
         `verdict admin freeze --release`",
        origin.unwrap_or_default()
    ))
}

/// Returns the cluster as this node sees it.
pub(super) fn cluster_status(
    status: ClusterStatus,
    cluster: Option<&Cluster>,
) -> api::ClusterStatus {
    let ClusterStatus {
        cluster_id,
        node_id,
        role,
        leader,
        term,
        version,
        last_index,
        applied_index,
        committed_durable_index,
        snapshot_index,
        purged_index,
        quorum_age_ms,
        commit_us_last,
        syncs,
        sync_us_max,
        clock_doubt: doubt,
        peers,
    } = status;
    let is_leader = leader == Some(node_id);
    let refusals =
        cluster.map(|cluster| cluster.clients().protocol_refusals().current()).unwrap_or_default();
    let describe = |peer: PeerStatus| {
        let unreachable =
            refusals.get(&peer.member.node_id).map(|refusal| refusal.protocol.to_string());
        member_status(peer, is_leader, unreachable)
    };

    api::ClusterStatus {
        cluster_id,
        node_id,
        role: role.to_owned(),
        leader,
        term,
        version,
        protocol: verdict_consensus::peers::PROTOCOL,
        last_index,
        applied_index,
        committed_durable_index,
        snapshot_index,
        purged_index,
        quorum_age_ms,
        commit_us_last,
        syncs,
        sync_us_max,
        clock_doubt: doubt.map(clock_doubt),
        peers: peers.into_iter().map(describe).collect(),
    }
}

/// Returns the reason why a clock is not trusted.
pub(super) const fn clock_doubt(doubt: ClockDoubt) -> api::ClockDoubt {
    let ClockDoubt { shown, newest } = doubt;
    api::ClockDoubt { shown, newest }
}

fn member_status(
    status: PeerStatus,
    is_leader: bool,
    unreachable: Option<String>,
) -> api::MemberStatus {
    let PeerStatus { member, matched_index, heard_ms } = status;
    // A follower sends almost no requests, so the age of its last response says nothing about a member.
    let heard_ms = heard_ms.filter(|_| is_leader);

    let Member { node_id, voter, attributes } = member;
    let NodeAttributes { name, peer_address, http_address, admin_address, region, zone } =
        attributes;
    let attributes =
        api::NodeAttributes { name, peer_address, http_address, admin_address, region, zone };
    let member = api::Member { node_id, voter, attributes };
    api::MemberStatus { member, matched_index, heard_ms, unreachable }
}

fn outbox_status(status: OutboxStatus) -> api::OutboxStatus {
    let OutboxStatus { entries, bytes, oldest, nodes } = status;
    api::OutboxStatus { entries: entries as u64, bytes, oldest, nodes: nodes as u64 }
}

fn runtime_status(status: RuntimeStatus) -> api::RuntimeStatus {
    let RuntimeStatus {
        readiness: Readiness { ready, reasons, details },
        warnings,
        requests_running,
        publisher,
        log,
        journal,
        blobs,
        inference,
        flows,
        tree,
    } = status;
    api::RuntimeStatus {
        readiness: api::Readiness { ready, reasons, details },
        warnings,
        requests_running: requests_running as u64,
        publisher: publisher_status(publisher),
        log: log_status(log),
        journal: journal_status(journal),
        blobs: blob_counts(blobs),
        inference: inference_status(inference),
        flows: flows.into_iter().map(|(flow, counts)| (flow, flow_counts(counts))).collect(),
        duty_cpu_seconds: duty_cpu_seconds(),
        tree: actor(tree),
    }
}

fn duty_cpu_seconds() -> std::collections::BTreeMap<String, f64> {
    let totals = verdict_supervision::cpu_time::totals().into_iter();
    totals.map(|(duty, used)| (duty, used.as_secs_f64())).collect()
}

/// Returns a part of the supervision tree.
pub(super) fn actor(node: TreeNode) -> api::Actor {
    let TreeNode {
        name,
        kind,
        state,
        restarts,
        last_panic,
        queue_depth,
        queue_limit,
        duty,
        children,
    } = node;
    api::Actor {
        name,
        kind: kind.to_owned(),
        state: match state {
            NodeState::Starting => api::ActorState::Starting,
            NodeState::Running => api::ActorState::Running,
            NodeState::BackingOff => api::ActorState::BackingOff,
            NodeState::Stopped => api::ActorState::Stopped,
        },
        restarts,
        last_panic,
        queue_depth,
        queue_limit,
        duty: duty.map(duty_status),
        children: children.into_iter().map(actor).collect(),
    }
}

fn duty_status(status: DutyStatus) -> api::DutyStatus {
    api::DutyStatus {
        scheduled: status.scheduled,
        last_success_at: status.last_success_at,
        last_error: status.last_error.map(|error| api::DutyError {
            at: error.at,
            code: error.code.to_string(),
            detail: error.detail,
        }),
        problem: status.problem.map(|problem| match problem {
            DutyProblem::Failing => api::DutyProblem::Failing,
            DutyProblem::Hanging => api::DutyProblem::Hanging,
        }),
    }
}

fn publisher_status(status: PublisherStatus) -> api::PublisherStatus {
    let PublisherStatus {
        serving_revision,
        catalogue_revision,
        faults,
        models_unavailable,
        findings,
        compile_us_last,
        swaps,
    } = status;
    api::PublisherStatus {
        serving_revision,
        catalogue_revision,
        faults: faults.iter().map(fault).collect(),
        models_unavailable,
        findings: findings.iter().map(finding).collect(),
        compile_us_last,
        swaps,
    }
}

fn fault(fault: &ObjectFault) -> api::FaultOfObject {
    let ObjectFault { object, fault } = fault;
    api::FaultOfObject { object: object.into(), fault: fault.into() }
}

fn finding(finding: &ObjectFinding) -> api::FindingOfObject {
    let ObjectFinding { object, kind, path, message, refusal } = finding;
    let rejection = |ChangeRejection { code, objects }: &ChangeRejection| api::ChangeRejection {
        code: code.as_str().to_owned(),
        objects: objects.iter().map(Into::into).collect(),
    };
    api::FindingOfObject {
        object: object.into(),
        kind: kind.clone(),
        path: path.clone(),
        message: message.clone(),
        refusal: refusal.as_ref().map(rejection),
    }
}

fn log_status(status: LogStatus) -> api::LogStatus {
    let LogStatus {
        last_index,
        revision,
        snapshot_index,
        purged_index,
        log_bytes,
        waiting,
        applied,
        refused,
        sync_us_last,
        missing_blob,
        removed,
        distrusted,
        unknown_leader,
        forwarding,
        failed,
    } = status;
    api::LogStatus {
        last_index,
        revision,
        snapshot_index,
        purged_index,
        log_bytes,
        waiting,
        applied,
        refused,
        sync_us_last,
        waits_for: missing_blob,
        removed,
        distrusted,
        unknown_leader,
        forwarding,
        failed,
    }
}

fn journal_copy(states: &verdict_actors::journals::CopyStates) -> Option<api::JournalCopy> {
    let lag_ms = u64::try_from(states.lag()?.as_millis()).unwrap_or(u64::MAX);
    let holder = states.journals.values().find_map(|state| state.holder);
    let complete = states.journals.values().all(|it| it.holder.is_some() && it.is_complete);
    Some(api::JournalCopy { holder, lag_ms, complete })
}

fn journal_status(status: JournalStatus) -> api::JournalStatus {
    let JournalStatus {
        segments,
        bytes,
        days_held,
        retention_days,
        records,
        outcomes,
        unsynced_bytes,
        sync_lag_ms,
        syncs,
        sync_us_last,
        window_series,
        window_series_evicted,
        window_events_refused,
        units,
        segments_dropped,
        failed,
        ..
    } = status;
    api::JournalStatus {
        copy: None,
        segments,
        bytes,
        days_held,
        retention_days,
        records,
        outcomes,
        unsynced_bytes,
        sync_lag_ms,
        syncs,
        sync_us_last,
        window_series,
        window_series_evicted,
        window_events_refused,
        units,
        segments_dropped,
        failed,
    }
}

const fn blob_counts(counts: BlobCounts) -> api::BlobCounts {
    let BlobCounts {
        fetched,
        bytes,
        bytes_resumed,
        invalid_responses,
        cut_short,
        failed,
        corrupted,
        repaired,
    } = counts;
    api::BlobCounts {
        fetched,
        bytes,
        bytes_resumed,
        invalid_responses,
        cut_short,
        failed,
        corrupted,
        repaired,
    }
}

fn inference_status(status: InferenceStatus) -> api::InferenceStatus {
    let InferenceStatus { models, models_loaded, resident_bytes, cached_results, circuits_open } =
        status;
    api::InferenceStatus {
        models: models as u64,
        models_loaded: models_loaded as u64,
        resident_bytes,
        cached_results,
        circuits_open,
    }
}

fn flow_counts(counts: FlowCounts) -> api::FlowCounts {
    let FlowCounts {
        decisions,
        outcomes,
        abstained,
        degraded,
        degraded_by_cause,
        errors,
        took_us_mean,
        took_us_max,
    } = counts;
    let outcomes = outcomes.into_iter().map(|(outcome, count)| (outcome.to_owned(), count));
    api::FlowCounts {
        decisions,
        outcomes: outcomes.collect(),
        abstained,
        degraded,
        degraded_by_cause,
        errors,
        took_us_mean,
        took_us_max,
    }
}
