//! The drafts of single rule sets, which `admin rules` finds by the rule set's name.
//!
//! They are ordinary drafts, so people can backtest and approve them with `verdict drafts`.

use serde_json::json;
use serde_json::value::to_raw_value;
use verdict_api::{
    self as api, DraftParameters, DraftState, DraftView, DryRun, Object, ObjectChange, Operation,
    PublishDraft, SaveDraft,
};
use verdict_compiler::acceptance::HARMS;
use verdict_config::accepted::{add_to_reason, is_accepted};
use verdict_config::definition::DraftedChange;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind, ObjectName};

use crate::admin::changes::{self, WriteArgs};
use crate::client::{Client, Response, call_route};
use crate::drafts::Drafting;
use crate::merge::{FolderSide, Merged, base_of};
use crate::output::Output;
use crate::{CommandResult, Failure};

const KIND: ObjectKind = ObjectKind::RuleSet;
/// The beginning of the names that `admin rules draft` gives. It replaces no other draft.
const NAME_PREFIX: &str = "rules.";
/// The characters of a rule set's name, and the random ones, that fit into the name of a draft.
const SET_CHARS_MAX: usize = 48;
const RANDOM_CHARS: usize = 6;

/// An open draft that puts one rule set.
pub(super) struct RuleDraft {
    pub view: DraftView,
    pub change: DraftedChange,
}

/// Returns the put of a rule set, if a draft changes nothing else but that rule set's comments.
fn only_change(view: &DraftView) -> Option<&DraftedChange> {
    let mut changes = view.draft.changes.iter().filter(|change| change.kind != ObjectKind::Source);
    let first = changes.next().filter(|change| change.kind == KIND && !change.body.is_null())?;
    changes.next().is_none().then_some(first)
}

/// Returns the open drafts of single rule sets, newest first and without their values.
pub(super) fn list(client: &mut dyn Client) -> Result<Vec<RuleDraft>, Failure> {
    let drafts = call_route(client, api::LIST_DRAFTS.call(&()))?.read()?.drafts;
    let open = drafts.into_iter().filter(|view| view.state != DraftState::Published);
    Ok(open.filter_map(RuleDraft::new).collect())
}

pub(super) fn read_caller(client: &mut dyn Client) -> Result<String, Failure> {
    Ok(call_route(client, api::GET_SESSION.call(&()))?.read()?.name)
}

/// The drafts that a name on the command line can mean.
struct Candidates {
    /// The draft of that name, or else the caller's draft of that rule set.
    meant: Option<RuleDraft>,
    /// The newest draft of that rule set.
    newest: Option<RuleDraft>,
}

fn find_candidates(client: &mut dyn Client, name: &str) -> Result<Candidates, Failure> {
    let caller = read_caller(client)?;
    let mut drafts = list(client)?;
    drafts.retain(|draft| draft.change.name == name || draft.view.name == name);

    let named = drafts.iter().position(|draft| draft.view.name == name);
    let meant = named.or_else(|| drafts.iter().position(|draft| draft.is_by(&caller)));
    let meant = meant.map(|position| drafts.remove(position));
    Ok(Candidates { meant, newest: drafts.into_iter().next() })
}

fn no_draft(name: &str) -> Failure {
    Failure::new(format!(
        "{} the rule set {name:?} has no draft: save one with `verdict admin rules draft FILE`",
        Code::ObjectNotFound
    ))
}

/// Returns the caller's draft of a rule set, or else the newest one.
pub(super) fn find(
    client: &mut dyn Client,
    name: &str,
    output: &Output,
) -> Result<RuleDraft, Failure> {
    let Candidates { meant, newest } = find_candidates(client, name)?;
    if let Some(meant) = meant {
        return meant.with_value(client);
    }

    let newest = newest.ok_or_else(|| no_draft(name))?;
    let authors = newest.view.draft.authors.join(", ");
    output.warn(format!("the command takes the draft {} by {authors}", newest.view.name));
    newest.with_value(client)
}

/// Returns the draft to publish. That of a colleague may be unfinished, so the caller must name it.
fn find_for_publishing(client: &mut dyn Client, name: &str) -> Result<RuleDraft, Failure> {
    let Candidates { meant, newest } = find_candidates(client, name)?;
    if let Some(meant) = meant {
        return meant.with_value(client);
    }

    let DraftView { name: draft_name, draft, .. } = newest.ok_or_else(|| no_draft(name))?.view;
    Err(Failure::new(format!(
        "{} you have no draft of the rule set {name:?}. To publish the one by {}, run `verdict \
         admin rules publish {draft_name}`",
        Code::ObjectNotFound,
        draft.authors.join(", ")
    )))
}

/// Returns the draft that the caller's next save of a rule set replaces.
fn find_replaced(client: &mut dyn Client, name: &str) -> Result<Option<RuleDraft>, Failure> {
    let caller = read_caller(client)?;
    Ok(list(client)?.into_iter().find(|draft| {
        draft.change.name == name
            && draft.view.name.starts_with(NAME_PREFIX)
            && draft.is_by(&caller)
    }))
}

/// Returns the revision of a rule set from which the caller's last draft began.
pub(super) fn find_base_revision(
    client: &mut dyn Client,
    name: &str,
) -> Result<Option<u64>, Failure> {
    Ok(find_replaced(client, name)?.map(|draft| draft.change.expected_revision))
}

/// Saves a rule set as a draft. It replaces the caller's last one, and never that of a colleague.
pub(super) fn save(
    client: &mut dyn Client,
    put: verdict_admin::ObjectChange,
    write: &WriteArgs,
    output: &Output,
) -> CommandResult {
    let name = &put.name.clone();
    let put = vec![put];
    let why = format!("change of rule set {name}");
    if client.is_drafting() {
        return changes::propose(client, put, write, &why, output);
    }

    let own = find_replaced(client, name)?;
    let draft = own.map_or_else(|| new_name(name), |own| own.view.name);
    changes::propose(&mut Drafting::new(client, &draft, output), put, write, &why, output)
}

/// Returns an unused name. A published draft keeps its name, so the rule set's name is not enough.
fn new_name(rule_set: &str) -> String {
    let id = changes::request_id().to_lowercase();
    let random: String = id.chars().rev().take(RANDOM_CHARS).collect();
    format!("{NAME_PREFIX}{rule_set:.SET_CHARS_MAX$}.{random}")
}

/// Publishes the draft of a rule set, merged with the changes since it was saved.
pub(super) fn publish(
    client: &mut dyn Client,
    name: &str,
    write: &WriteArgs,
    output: &Output,
) -> CommandResult {
    let mut draft = find_for_publishing(client, name)?;
    let is_outdated = draft.view.state == DraftState::Outdated;
    if draft.lacks_later_changes() {
        draft.merge_later_changes(client, output)?;
    }

    let DraftedChange { name, body, expected_revision, .. } = &draft.change;
    let put = vec![changes::put(KIND, name, Some(*expected_revision), body.clone())];
    let stored = &draft.view.draft;
    if write.dry_run && draft.view.state == DraftState::Ready {
        // The draft has the approval that its change would lack alone.
        let mut drafting = Drafting::new(client, name, output);
        return changes::propose(&mut drafting, put, write, &stored.why, output);
    }
    if write.dry_run || client.is_drafting() {
        return changes::propose(client, put, write, &stored.why, output);
    }
    let trial = WriteArgs { why: None, dry_run: true, accepted: write.accepted.clone() };
    let mut drafting = Drafting::new(client, name, output);
    let effect: DryRun = changes::send(&mut drafting, put, &trial, &stored.why)?.read()?;

    // The reason is part of the content, so a new one would void approvals and the backtest.
    let accept = write.accepted.accept.clone();
    let why = write.why.as_ref().filter(|_| accept.is_empty()).unwrap_or(&stored.why);
    let why = &keep_accepted(why, &stored.why);
    let is_reviewed = draft.view.needs.is_some() || stored.backtest.is_some();
    let mut content = stored.content.clone();
    if is_outdated || (*why != stored.why && !is_reviewed) {
        content = draft.save_again(client, &write.accepted.add_to(why))?;
    } else if *why != stored.why {
        output.note(format!("The draft keeps the reason that people have read: {}", stored.why));
    }

    let order = PublishDraft { content, accept, why: write.why.clone(), ..PublishDraft::default() };
    let call = api::PUBLISH_DRAFT.call(&draft.parameters()).body(&order);
    let revision = call_route(client, call)?.read()?.revision;

    let json =
        json!({ "revision": revision, "applied": effect.applied, "findings": effect.findings });
    changes::show_applied(&Response { node_id: None, json }, output)
}

/// Returns a new reason that accepts the same findings as the old one.
fn keep_accepted(why: &str, old: &str) -> String {
    let accepted: Vec<&str> = HARMS.iter().copied().filter(|harm| is_accepted(old, harm)).collect();
    add_to_reason(why, &accepted)
}

impl RuleDraft {
    fn new(view: DraftView) -> Option<Self> {
        let change = only_change(&view)?.clone();
        Some(Self { view, change })
    }

    fn is_by(&self, person: &str) -> bool {
        self.view.draft.authors.iter().any(|author| author == person)
    }

    fn parameters(&self) -> DraftParameters {
        DraftParameters { key: self.view.name.clone() }
    }

    /// Reads the draft again with its value, which the list of drafts lacks.
    fn with_value(&self, client: &mut dyn Client) -> Result<Self, Failure> {
        let view = call_route(client, api::GET_DRAFT.call(&self.parameters()))?.read()?;
        Self::new(view).ok_or_else(|| no_draft(&self.change.name))
    }

    fn lacks_later_changes(&self) -> bool {
        self.view.conflicts.iter().any(|object| object.kind == KIND)
    }

    /// Merges the drafted value with the published rule set. Also returns that rule set's revision.
    fn merge(&self, client: &mut dyn Client) -> Result<(Merged, u64), Failure> {
        let name = self.change.name.as_str();
        let id = ObjectId {
            kind: KIND,
            name: ObjectName::new(KIND, name).map_err(|fault| vec![fault])?,
        };
        let present = changes::read(client, KIND, name)?;

        // The history may have lost the earlier value. A merge without a base removes nothing.
        let revision = Some(self.change.expected_revision);
        let earlier = client.object(KIND, name, revision).and_then(|found| found.read::<Object>());
        let base = earlier.ok().map(|earlier| base_of(&id, &earlier.body));

        let side = FolderSide { id: &id, base: base.as_ref(), value: Some(&self.change.body) };
        Ok((side.merge(Some(&present.body)), present.revision))
    }

    /// Adds to the drafted value what others have published since, or returns the conflicts.
    fn merge_later_changes(
        &mut self,
        client: &mut dyn Client,
        output: &Output,
    ) -> Result<(), Failure> {
        let (merged, revision) = self.merge(client)?;
        let id = format!("{KIND}/{}", self.change.name);

        let mut conflicts = Faults::new();
        for edit in &merged.edits {
            if edit.is_conflict {
                let message = format!(
                    "{id} has changed since the draft {} was saved, and has a conflict in {}: bring \
                     the file up to date, and save it again",
                    self.view.name,
                    edit.describe_sides()
                );
                conflicts.push(Fault::new(Code::ChangeConflict, "", message));
            } else {
                output.warn(format!("{id}: the merge keeps a later change: {}", edit.label()));
            }
        }

        let Some(value) = merged.value.filter(|_| conflicts.is_empty()) else {
            return Err(conflicts.into());
        };
        self.change.body = value;
        self.change.expected_revision = revision;
        Ok(())
    }

    /// Stores the drafted value with a reason, and returns the hash of the new content.
    fn save_again(&self, client: &mut dyn Client, why: &str) -> Result<String, Failure> {
        let stored = &self.view.draft;
        let is_current = self.view.conflicts.is_empty();
        let texts = stored.changes.iter().filter(|change| is_current && change.kind != KIND);
        let changes = std::iter::once(&self.change).chain(texts).map(to_request).collect();

        let base = Some(stored.content.clone());
        let saved = SaveDraft { why: why.to_owned(), accept: Vec::new(), changes, base };
        let call = api::SAVE_DRAFT.call(&self.parameters()).body(&saved);
        Ok(call_route(client, call)?.read()?.draft.content)
    }
}

fn to_request(change: &DraftedChange) -> ObjectChange {
    let body = to_raw_value(&change.body).ok().filter(|_| !change.body.is_null());
    ObjectChange {
        kind: change.kind,
        name: change.name.clone(),
        op: if body.is_some() { Operation::Put } else { Operation::Delete },
        expected_revision: Some(change.expected_revision),
        body,
    }
}
