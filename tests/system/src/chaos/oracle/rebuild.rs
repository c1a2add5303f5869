//! Reconstruction of every revision's catalogue: the pure state machine applies what clients sent.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use serde_json::Value as Json;
use verdict_config::definition::{AUTHORITY_NAME, MEMBERSHIP_AUDIT_PREFIX, ROTATION_NAME};
use verdict_config::{ObjectId, ObjectKind, ObjectName, TimestampMs};
use verdict_consensus::{
    Author, Catalogue, Change, ChangeSet, Command, NoValidation, Op, Propose, Restores, apply,
};

use super::CheckResult;
use crate::chaos::history::{Call, Kind};
use crate::chaos::team::RELEASE;

/// Number of the oracle's invariant under which this module reports violations.
const INVARIANT: u8 = 1;

/// The catalogue's history as computed by the pure state machine.
pub struct Rebuilt {
    /// The catalogue of each revision.
    pub catalogues: BTreeMap<u64, Arc<Catalogue>>,
    /// The revision of each request id.
    pub requests: HashMap<String, u64>,
    /// The entries of each revision, as the node reported them.
    pub entries: BTreeMap<u64, Vec<Json>>,
}

impl Rebuilt {
    /// Returns a history without revisions, for runs that could not read one from a node.
    pub fn empty() -> Self {
        let (catalogues, requests) = (BTreeMap::new(), HashMap::new());
        Self { catalogues, requests, entries: BTreeMap::new() }
    }

    /// Returns the newest revision.
    pub fn newest(&self) -> u64 {
        self.catalogues.keys().next_back().copied().unwrap_or(0)
    }
}

/// Applies the history's entries with the values that clients sent, and compares the results.
pub fn rebuild(entries: &[Json], calls: &[&Call], checks: &mut CheckResult) -> Rebuilt {
    let mut rebuilt = Rebuilt::empty();
    for entry in entries {
        let revision = entry["revision"].as_u64().unwrap_or(0);
        rebuilt.entries.entry(revision).or_default().push(entry.clone());
    }
    let sent = calls.iter().filter(|call| matches!(call.kind, Kind::Change | Kind::Rollback));
    let sent: HashMap<&str, &Call> = sent.map(|call| (call.request_id(), *call)).collect();
    let (mut catalogue, mut has_failed) = (Catalogue::default(), false);
    rebuilt.catalogues.insert(0, Arc::new(catalogue.clone()));
    for (revision, entries) in &rebuilt.entries {
        let request_id = entries[0]["request_id"].as_str().unwrap_or_default();
        if let Some(first) = rebuilt.requests.insert(request_id.to_owned(), *revision) {
            let violation =
                format!("{request_id} is applied at revision {first} and at {revision}");
            checks.add(INVARIANT, violation);
            // Apply the revision anyway, to find further violations.
        }
        // The later requests are still in the log, so they must not count as lost.
        if has_failed {
            continue;
        }
        match apply_revision(&catalogue, *revision, entries, sent.get(request_id).copied()) {
            Ok(computed) => catalogue = computed,
            Err(error) => {
                checks.add(INVARIANT, format!("revision {revision} ({request_id}): {error:#}"));
                has_failed = true;
                continue;
            }
        }
        rebuilt.catalogues.insert(*revision, Arc::new(catalogue.clone()));
    }
    checks.count("revisions made again", rebuilt.catalogues.len());
    rebuilt
}

/// Computes the catalogue of one revision, and checks it against the entries that the node reported.
/// `sent` is the call that caused the revision, or `None` if a node or a command made the change.
fn apply_revision(
    catalogue: &Catalogue,
    revision: u64,
    entries: &[Json],
    sent: Option<&Call>,
) -> Result<Catalogue> {
    let head = &entries[0];
    ensure!(revision == catalogue.revision() + 1, "it follows {}", catalogue.revision());
    let set = match sent {
        Some(call) if call.kind == Kind::Change => sent_set(&call.request)?,
        Some(call) => {
            let set = reported_set(entries, true)?;
            ChangeSet { restores: Some(restores(&call.request)?), ..set }
        }
        None if head["why"] == RELEASE => reported_set(entries, true)?,
        // A change by a node itself: tokens, joins, membership audit entries, and steps of a
        // rotation, an experiment, a job or a rollout, and entries of lists from resolutions. All but
        // the first two set an expected revision.
        None => {
            let mut names = entries.iter().filter_map(|entry| entry["name"].as_str());
            let expects_revisions = names.any(|name| {
                name.starts_with(MEMBERSHIP_AUDIT_PREFIX)
                    || [ROTATION_NAME, AUTHORITY_NAME].contains(&name)
            });
            let is_step = |kind: &&str| head["kind"] == *kind;
            let is_step =
                ["experiment", "learning_job", "rollout_state", "list"].iter().any(is_step);
            reported_set(entries, expects_revisions || is_step)?
        }
    };
    let change_set = set.normalised().map_err(|faults| anyhow::anyhow!("{faults:?}"))?;
    let at: TimestampMs = serde_json::from_value(head["at"].clone())?;
    let name = head["author"].as_str().unwrap_or_default().to_owned();
    let author = Author { name, address: head["address"].as_str().map(str::to_owned), proof: None };
    let command = Command::Propose(Propose { change_set, author, at });
    let index = head["log_index"].as_u64().unwrap_or(0);
    let computed = apply(catalogue, &command, index, &NoValidation)
        .map_err(|refused| anyhow::anyhow!("the state machine refuses it: {refused}"))?;
    ensure!(!computed.applied.repeated, "the state machine knows its request id");
    ensure!(computed.catalogue.at() == at, "its time goes back");
    ensure!(computed.applied.applied.len() == entries.len(), "it has other changes than were sent");
    for entry in entries {
        let id = object_id(entry)?;
        let computed = computed.catalogue.get(&id).map(|object| object.hash.to_hex());
        let reported = entry["after"]["hash"].as_str();
        ensure!(
            computed.as_deref() == reported,
            "{id} is {reported:?}, and was to be {computed:?}"
        );
    }
    Ok(computed.catalogue)
}

/// Returns the object that an entry or a change names.
pub fn object_id(named: &Json) -> Result<ObjectId> {
    let kind: ObjectKind = serde_json::from_value(named["kind"].clone())?;
    let name = ObjectName::new(kind, named["name"].as_str().unwrap_or_default());
    Ok(ObjectId { kind, name: name.map_err(|fault| anyhow::anyhow!(fault.message))? })
}

/// Returns a change set as a client sent it.
fn sent_set(request: &Json) -> Result<ChangeSet> {
    let changes = request["changes"].as_array().context("changes")?;
    let changes = changes.iter().map(|change| {
        let object = object_id(change)?;
        Ok(Change {
            kind: object.kind,
            name: object.name.as_str().to_owned(),
            op: serde_json::from_value(change["op"].clone())?,
            expected_revision: change["expected_revision"].as_u64(),
            body: change.get("body").map(serde_json::to_vec).transpose()?,
            blob: None,
        })
    });
    let text = |key: &str| request[key].as_str().unwrap_or_default().to_owned();
    Ok(ChangeSet::new(text("request_id"), text("why"), changes.collect::<Result<_>>()?))
}

/// Returns a change set from history entries; with `expects_revisions`, each change expects the
/// revision that its object had before. A stored text expects none.
fn reported_set(entries: &[Json], expects_revisions: bool) -> Result<ChangeSet> {
    let changes = entries.iter().map(|entry| {
        let object = object_id(entry)?;
        let before = entry["before"]["revision"].as_u64().unwrap_or(0);
        if let Some(patch) = entry.get("patch").filter(|patch| !patch.is_null()) {
            // The cluster's own patches expect no revision.
            return Ok(Change::patch(object.name.as_str(), patch.to_string()));
        }
        let op: Op = serde_json::from_value(entry["op"].clone())?;
        let is_dropped = op == Op::Put && entry["after"]["body"].is_null();
        ensure!(!is_dropped, "the history has dropped its value: shorten the episode");
        let body = (op == Op::Put).then(|| serde_json::to_vec(&entry["after"]["body"]));
        Ok(Change {
            kind: object.kind,
            name: object.name.as_str().to_owned(),
            op,
            expected_revision: (expects_revisions && object.kind != ObjectKind::Source)
                .then_some(before),
            body: body.transpose()?,
            blob: None,
        })
    });
    let text = |key: &str| entries[0][key].as_str().unwrap_or_default().to_owned();
    Ok(ChangeSet::new(text("request_id"), text("why"), changes.collect::<Result<_>>()?))
}

/// Returns the target of a rollback request.
fn restores(request: &Json) -> Result<Restores> {
    let objects = request["objects"].as_array().map(Vec::as_slice).unwrap_or_default();
    Ok(Restores {
        to_revision: request["to_revision"].as_u64().context("to_revision")?,
        objects: objects.iter().map(object_id).collect::<Result<_>>()?,
    })
}
