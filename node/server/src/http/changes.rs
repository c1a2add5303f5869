//! The routes `/v1/changes`, `/v1/rollback` and `/v1/history`: all writes to the catalogue, and
//! their history.

use std::sync::Arc;

use axum::extract::State;
use verdict_actors::{Proposal, Proposed};
use verdict_api::{
    self as api, ChangeRequest, ObjectChange, ObjectReference, Operation, RollbackRequest,
};
use verdict_compiler::{CheckReport, ObjectFinding};
use verdict_config::accepted::{add_to_reason, own_words};
use verdict_config::flags::relax_flag;
use verdict_config::number::first_rounded_in_json;
use verdict_config::{Code, Fault, ObjectId, ObjectKind, ObjectName, ObjectType, is_invisible};
use verdict_consensus::catalogue::ListValues;
use verdict_consensus::experiments::Intent;
use verdict_consensus::lists;
use verdict_consensus::permissions::{Action, cluster_objects};
use verdict_consensus::{
    Applied, Catalogue, Change, ChangeSet, ChangeSummary, Difference, DryRun, HistoryEntry,
    HistoryPage, HistoryQuery, Op, PROTECTION_KEPT, PlanNote, ProposeError, RollbackOptions,
    Version, guards, plan_rollback_with_notes,
};

use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::runtime_errors::{problem_of, rejection_problem};
use super::{Handled, Incoming, Services, SharedServices, body, caller, json, json_with_revision};

/// Rejects a change without a reason, because people read the history years later.
pub(super) fn require_reason(why: &str) -> HandlerResult<()> {
    if own_words(why).chars().all(|one| one.is_whitespace() || is_invisible(one)) {
        let detail = "`why` is empty: say in a sentence why the change is made.";
        return Err(Problem::new(Code::RequestInvalid, detail));
    }
    Ok(())
}

/// Rejects rules and flows with numbers that would lose digits, for example in the input of a test.
pub(super) fn reject_rounded_numbers(changes: &[ObjectChange]) -> HandlerResult<()> {
    let rounded = |(position, change): (usize, &ObjectChange)| {
        // Flags and segments are parsed like in flagd.
        let is_exact = change.kind.object_type().properties().has_exact_numbers;
        let body = change.body.as_ref().filter(|_| is_exact)?;
        let number = first_rounded_in_json(body.get())?;
        let message = format!("{number} has more digits than a number keeps: send it as a text");
        Some(Fault::new(Code::InvalidValue, format!("changes[{position}].body"), message))
    };
    let faults: Vec<Fault> = changes.iter().enumerate().filter_map(rounded).collect();
    if faults.is_empty() {
        Ok(())
    } else {
        Err(Problem::of(Code::ChangeInvalid).with_faults(faults))
    }
}

/// Applies a change set. With `dry_run`, it only reports the effect.
pub(super) async fn post_changes(
    State(services): SharedServices,
    request: Incoming<(), ChangeRequest>,
) -> Handled<api::ChangeResponse> {
    let caller = caller(&request)?;
    let body: ChangeRequest = parse_value(&services, request).await?;
    require_reason(&body.why)?;
    reject_rounded_numbers(&body.changes)?;
    let strict = services.flags_strict;
    let changes = body.changes.into_iter().map(|change| into_change(change, strict)).collect();
    let set = ChangeSet::new(body.request_id, add_to_reason(&body.why, &body.accept), changes);
    caller.require_permission(Action::Change(&set))?;
    reject_cluster_objects(&set)?;
    plan_and_propose(&services, &caller, Intent::Changes(set), body.dry_run).await
}

/// The most plans for one request.
const PLANS_MAX: usize = 4;

/// Plans a request, checks the permission for the plan, and proposes it. A plan expects the objects
/// that it has read, so the node plans again if another change came first.
pub(super) async fn plan_and_propose(
    services: &Arc<Services>,
    caller: &Caller,
    intent: Intent,
    dry_run: bool,
) -> Handled<api::ChangeResponse> {
    let needs_plan = intent.needs_plan(&services.runtime.log().catalogue());
    let attempt = |intent: Intent| async move {
        let sent = match &intent {
            Intent::Changes(set) if needs_plan => Some(set.clone()),
            _ => None,
        };
        let planning = services.runtime.changes().plan(intent);
        let planned = match needs_plan {
            true => super::majority::require(services, Code::NoLeader, planning).await?,
            false => planning.await,
        };
        let (set, catalogue) = planned.map_err(|error| problem_of(&error))?;
        caller.require_permission(Action::Change(&set))?;
        caller.require_objects(&set, &catalogue)?;
        let notes = sent.map(|mut sent| lists::keep_facts(&catalogue, &catalogue, &mut sent));
        respond(services, caller, set, notes.unwrap_or_default(), dry_run).await
    };
    if needs_plan {
        for _ in 1..PLANS_MAX {
            match attempt(intent.clone()).await {
                Err(problem)
                    if matches!(problem.code(), Code::ChangeConflict | Code::RequestIdConflict) => {
                }
                result => return result,
            }
        }
    }
    attempt(intent).await
}

/// Restores an older state with a new revision.
pub(super) async fn post_rollback(
    State(services): SharedServices,
    request: Incoming<(), RollbackRequest>,
) -> Handled<api::ChangeResponse> {
    let caller = caller(&request)?;
    let body: RollbackRequest = parse_value(&services, request).await?;
    require_reason(&body.why)?;
    let mut objects = Vec::with_capacity(body.objects.len());
    let mut faults = Vec::new();
    for (position, object) in body.objects.into_iter().enumerate() {
        match ObjectName::new(object.kind, object.name) {
            Ok(name) => objects.push(ObjectId { kind: object.kind, name }),
            Err(fault) => faults.push(fault.under(&format!("objects[{position}]"))),
        }
    }
    if !faults.is_empty() {
        return Err(Problem::of(Code::ChangeInvalid).with_faults(faults));
    }
    // A rollback is planned on the committed state, not on this node's possibly older one.
    let log = services.runtime.log();
    let catalogue = super::majority::require(&services, Code::NoLeader, log.linearizable()).await?;
    let catalogue = catalogue.map_err(|error| problem_of(&error.into()))?;
    let options = RollbackOptions {
        default_keep_days: services.runtime.journals().current().default_keep_days(),
        keeps_protections: body.keep_protections,
    };
    let planned = plan_rollback_with_notes(
        &catalogue,
        body.request_id,
        body.why,
        body.to_revision,
        &objects,
        options,
    );
    let (set, notes) = planned.map_err(|refused| rejection_problem(&refused))?;
    caller.require_permission(Action::Rollback(&set))?;
    caller.require_objects(&set, &catalogue)?;
    respond(&services, &caller, set, notes, body.dry_run).await
}

pub(super) async fn parse_value<P, T: serde::de::DeserializeOwned>(
    services: &Services,
    request: Incoming<P, T>,
) -> HandlerResult<T> {
    body::json(request, services.http.change_body_bytes_max, &services.http).await
}

pub(super) async fn propose_or_dry_run(
    services: &Arc<Services>,
    caller: &Caller,
    set: ChangeSet,
    dry_run: bool,
) -> Handled<api::ChangeResponse> {
    respond(services, caller, set, Vec::new(), dry_run).await
}

fn note_response(note: PlanNote) -> api::ObjectFinding {
    let path = if note.kind == PROTECTION_KEPT { "" } else { "entries" };
    finding_response(&ObjectFinding::new(note.object, note.kind, path.into(), note.message))
}

/// Refuses a dry run that the approval policies would refuse. For a draft it returns a finding instead.
fn check_approval(
    services: &Services,
    proposal: &Proposal,
) -> HandlerResult<Option<api::ObjectFinding>> {
    let Proposal { change_set, author } = proposal;
    let catalogue = services.runtime.log().catalogue();
    let Err(denied) = guards::check(&catalogue, change_set, &author.name) else { return Ok(None) };
    if !change_set.request_id.starts_with(api::DRAFT_TRIAL_PREFIX) {
        return Err(problem_of(&ProposeError::from(denied).into()));
    }

    let object = change_set.changes.iter().find_map(|change| change.object().ok());
    let finding =
        object.map(|id| ObjectFinding::new(id, "needs_approval", String::new(), denied.detail));
    Ok(finding.as_ref().map(finding_response))
}

/// Proposes or tries a change set. The notes of its plan come first among the findings.
async fn respond(
    services: &Arc<Services>,
    caller: &Caller,
    set: ChangeSet,
    notes: Vec<PlanNote>,
    dry_run: bool,
) -> Handled<api::ChangeResponse> {
    let notes: Vec<_> = notes.into_iter().map(note_response).collect();
    let proposal = Proposal { change_set: set, author: caller.author() };
    if dry_run {
        let (run, check) = services
            .runtime
            .changes()
            .dry_run(&proposal)
            .await
            .map_err(|error| problem_of(&error))?;
        // Even a small change may show a long list as it was before.
        let writing = async {
            let approval = Vec::from_iter(check_approval(services, &proposal)?);
            let mut effect = dry_run_response(&run, &check);
            effect.findings = [approval, notes, effect.findings].concat();
            hide_unreadable(services, caller, &mut effect.findings);
            effect.findings.truncate(FINDINGS_MAX);
            json(&api::ChangeResponse::DryRun(effect))
        };
        return verdict_supervision::spawn::aside(Box::pin(writing)).await;
    }
    let mut applied = propose(services, proposal).await?;
    applied.findings = [notes, applied.findings].concat();
    hide_unreadable(services, caller, &mut applied.findings);
    let revision = applied.revision;
    json_with_revision(&api::ChangeResponse::Applied(applied), revision)
}

fn hide_unreadable(services: &Services, caller: &Caller, findings: &mut Vec<api::ObjectFinding>) {
    let catalogue = services.runtime.log().catalogue();
    let reader = caller.reader(&catalogue);
    findings.retain(|finding| !reader.hides(finding.kind, &finding.name));
}

/// Proposes a change set, and describes what the log applied.
pub(super) async fn propose(
    services: &Services,
    proposal: Proposal,
) -> HandlerResult<api::Applied> {
    let proposing = services.runtime.changes().propose(proposal);
    let proposed = super::majority::require(services, Code::OutcomeUnknown, proposing).await?;
    let proposed = proposed.map_err(|error| problem_of(&error))?;
    let Proposed { applied, check, .. } = proposed;
    Ok(applied_response(&applied, &check))
}

/// Rejects changes of objects that only the cluster may change. Certificate authorities change by a
/// rotation, which checks that every node can follow. The membership audit changes with the
/// members.
pub(crate) fn reject_cluster_objects(set: &ChangeSet) -> HandlerResult<()> {
    let fault = |(position, object): (usize, ObjectType)| {
        let message = object.properties().changed_only_by.unwrap_or_default();
        Fault::new(Code::InvalidValue, format!("changes[{position}].name"), message)
    };
    let faults: Vec<Fault> = cluster_objects(set).map(fault).collect();
    if faults.is_empty() {
        Ok(())
    } else {
        Err(Problem::of(Code::ChangeInvalid).with_faults(faults))
    }
}

/// Converts a change of a request to a change of the log.
pub(super) fn into_change(change: ObjectChange, flags_strict: bool) -> Change {
    let mut body = change.body.map(|body| String::from(Box::<str>::from(body)).into_bytes());
    if !flags_strict
        && change.kind == ObjectKind::Flag
        && let Some(text) = &mut body
        && let Ok(mut flag) = serde_json::from_slice(text)
        && relax_flag(&mut flag, "").is_changed
    {
        *text = flag.to_string().into_bytes();
    }
    Change {
        kind: change.kind,
        name: change.name,
        op: match change.op {
            Operation::Put => Op::Put,
            Operation::Delete => Op::Delete,
            Operation::Patch => Op::Patch,
        },
        expected_revision: change.expected_revision,
        body,
        blob: None,
    }
}

pub(super) const fn operation(op: Op) -> Operation {
    match op {
        Op::Put => Operation::Put,
        Op::Delete => Operation::Delete,
        Op::Patch => Operation::Patch,
    }
}

/// Maximum number of findings in a dry run.
pub(super) const FINDINGS_MAX: usize = 200;

/// Kinds of findings that a change can cause in objects it does not touch.
const INDIRECT_FINDINGS: &[&str] = &[
    "flag_disabled",
    "windows_partial",
    "model_misfit",
    "ineffective",
    "retention_shortened",
    "tests_failing",
    "list_unread",
];

/// Kinds of findings that also the response to an applied change has.
const APPLIED_FINDINGS: &[&str] = &[
    "flag_disabled",
    "cannot_finish",
    "share_unreachable",
    "retention_shortened",
    "shadow_mode",
    "undone_patches",
    "model_unverified",
    "regions",
    "withdrawn_challenger",
    "ends_watch",
    "legal_retention_shortened",
    "list_unread",
    "edition_patched",
    lists::WITHDRAWN_EDITION,
    "tests_failing",
];

fn dry_run_response(run: &DryRun, check: &CheckReport) -> api::DryRun {
    let is_relevant = |finding: &&ObjectFinding| {
        INDIRECT_FINDINGS.contains(&finding.kind.as_str())
            || run.differences.iter().any(|changed| changed.object == finding.object)
    };
    let others = check.findings.iter().filter(is_relevant);
    let findings = check.introduced.iter().chain(others).take(FINDINGS_MAX);
    let differences = run.differences.iter().filter(|it| it.object.kind != ObjectKind::Source);
    api::DryRun {
        dry_run: true,
        revision: run.revision,
        applied: differences.clone().filter_map(|it| applied_change(&it.object, it.op)).collect(),
        differences: differences.map(difference_response).collect(),
        findings: findings.map(finding_response).collect(),
    }
}

/// Returns a change for a client. A source only holds the text of another change, so it is left out.
fn applied_change(object: &ObjectId, op: Op) -> Option<api::AppliedChange> {
    let ObjectReference { kind, name } = object.into();
    (kind != ObjectKind::Source).then(|| api::AppliedChange { kind, name, op: operation(op) })
}

/// Returns a change set for its author.
fn applied_response(applied: &Applied, check: &CheckReport) -> api::Applied {
    let changes =
        applied.applied.iter().filter_map(|change| applied_change(&change.object, change.op));
    let is_changed_experiment = |id: &ObjectId| {
        id.kind == ObjectKind::Experiment
            && applied.applied.iter().any(|change| change.object == *id)
    };
    let findings = check.findings.iter().filter(|finding| {
        APPLIED_FINDINGS.contains(&finding.kind.as_str())
            || is_changed_experiment(&finding.object)
            || (finding.kind == "flow" && finding.path == "review")
    });
    let findings = check.introduced.iter().chain(findings);
    let findings = findings.take(FINDINGS_MAX).map(finding_response).collect();
    api::Applied { revision: applied.revision, applied: changes.collect(), findings }
}

/// Returns a change set for a watcher.
pub(super) fn summary_response(summary: &ChangeSummary) -> api::ChangeSummary {
    let changes =
        summary.changes.iter().filter_map(|change| applied_change(&change.object, change.op));
    api::ChangeSummary {
        revision: summary.revision,
        at: summary.at,
        author: summary.author.clone(),
        why: summary.why.clone(),
        changes: changes.collect(),
    }
}

fn finding_response(finding: &ObjectFinding) -> api::ObjectFinding {
    let ObjectReference { kind, name } = (&finding.object).into();
    api::ObjectFinding {
        kind,
        name,
        finding: finding.kind.clone(),
        path: finding.path.clone(),
        message: finding.message.clone(),
    }
}

fn difference_response(difference: &Difference) -> api::ObjectDifference {
    let ObjectReference { kind, name } = (&difference.object).into();
    api::ObjectDifference {
        kind,
        name,
        op: operation(difference.op),
        before: difference.before.as_ref().map(version_response),
        after: difference.after.as_ref().map(version_response),
        patch: difference.patch.as_deref().and_then(|patch| serde_json::from_slice(patch).ok()),
    }
}

/// Returns a version of an object, with its value if that is still retained.
fn version_response(version: &Version) -> api::ObjectVersion {
    let body = version.body.as_ref();
    api::ObjectVersion {
        revision: version.revision,
        hash: version.hash.to_hex(),
        bytes: version.bytes,
        body: body.and_then(|body| serde_json::from_slice(body).ok()).unwrap_or_default(),
    }
}

/// Lists the history of changes in pages, newest first.
pub(super) async fn get_history(
    State(services): SharedServices,
    request: Incoming<api::HistoryFilter>,
) -> Handled<api::HistoryPage> {
    let api::HistoryFilter { kind, name, limit, cursor, bodies } = request.parameters()?;
    let history = HistoryQuery { kind, name, limit: limit.unwrap_or(100) as usize, cursor };
    let bodies = bodies.unwrap_or(true);
    let catalogue = services.runtime.log().catalogue();
    let caller = caller(&request)?;
    let page = read_history(&services, &catalogue, &caller, history).await?;

    // Rebuilding long lists takes time.
    let writing = async move {
        let mut values = bodies.then(|| ListValues::new(&catalogue));
        let mut response = api::HistoryPage { entries: Vec::new(), next: page.next };
        let mut bytes = 0;
        for (position, entry) in page.entries.iter().enumerate() {
            // A cursor names a revision and a position, so the page ends between two change sets.
            let last = page.entries[..position].last().map(|last| last.head.revision);
            if let Some(last) = last.filter(|last| *last != entry.head.revision)
                && bytes > HISTORY_BYTES_MAX
            {
                response.next = Some(HistoryQuery::cursor_of((last, 0)));
                break;
            }

            let described = api::HistoryEntry {
                is_fact: lists::is_fact(&catalogue, entry),
                ..entry_response(entry, values.as_mut())
            };
            bytes += serde_json::to_vec(&described).map_or(0, |text| text.len());
            response.entries.push(described);
        }
        json(&response)
    };
    verdict_supervision::spawn::aside(Box::pin(writing)).await
}

/// The bytes after which a page of the history takes no further change set.
const HISTORY_BYTES_MAX: usize = 4 << 20;
/// The most pages that one request reads to fill its own with entries that the caller may read.
const HISTORY_PAGES_MAX: usize = 200;

async fn read_history(
    services: &Services,
    catalogue: &Catalogue,
    caller: &Caller,
    mut query: HistoryQuery,
) -> HandlerResult<HistoryPage> {
    let reader = caller.reader(catalogue);
    let mut readable = HistoryPage::default();
    for _ in 0..HISTORY_PAGES_MAX {
        let page = catalogue.history(&query);
        let mut page = page.map_err(|refused| Problem::new(refused.code(), refused.to_string()))?;
        if let Some(cluster) = &services.cluster {
            verdict_cluster::audit::older_history(cluster, catalogue, &query, &mut page).await?;
        }

        let found = page.entries.len();
        page.entries.retain(|entry| reader.reads_entry(entry));
        let hidden = found - page.entries.len();
        readable.entries.append(&mut page.entries);
        readable.next = page.next;
        if hidden == 0 || readable.next.is_none() {
            break;
        }

        query.limit = hidden;
        query.cursor.clone_from(&readable.next);
    }
    Ok(readable)
}

/// Returns an entry for a client. Without `values`, it has only hashes.
pub(super) fn entry_response(
    entry: &HistoryEntry,
    values: Option<&mut ListValues<'_>>,
) -> api::HistoryEntry {
    let whole = values.map(|values| values.complete(entry));
    let bodies = whole.is_some();
    let entry = whole.as_ref().unwrap_or(entry);

    let version = |version: &Version| {
        version_response(&Version { body: version.body.clone().filter(|_| bodies), ..*version })
    };
    let (head, ObjectReference { kind, name }) = (&entry.head, (&entry.object).into());
    let evidence = head.evidence.iter().map(|evidence| api::ReadinessEvidence {
        node_id: evidence.node_id,
        model: evidence.model.to_hex(),
        at: evidence.at,
    });
    let patch = entry.patch.as_ref().filter(|_| bodies);
    api::HistoryEntry {
        revision: head.revision,
        log_index: head.log_index,
        request_id: head.request_id.clone(),
        at: head.at,
        author: head.author.name.clone(),
        address: head.author.address.clone(),
        why: head.why.clone(),
        kind,
        name,
        op: operation(entry.op),
        before: entry.before.as_ref().map(version),
        after: entry.after.as_ref().map(version),
        patch: patch.and_then(|patch| serde_json::from_slice(&patch.body).ok()),
        evidence: evidence.collect(),
        restores: head.restores.as_ref().map(|restores| restores.to_revision),
        is_fact: false,
    }
}
