//! The leader's handlers of the routes for drafts.

use verdict_actors::Proposal;
use verdict_api::{self as api, DraftState, DraftView, ObjectChange, Operation};
use verdict_cluster::ClusterError;
use verdict_config::accepted::{add_to_reason, own_words};
use verdict_config::definition::{
    ChangeDraft, DraftApproval, DraftBacktest, DraftComment, DraftedChange, Publication,
};
use verdict_config::flags::relax_flag;
use verdict_config::{Code, ObjectKind, ObjectName, ObjectType, is_invisible};
use verdict_consensus::experiments::Intent;
use verdict_consensus::guards::{changes_of, content_of, demand};
use verdict_consensus::permissions::Action;
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, Log};
use verdict_supervision::clock;

use super::publication::{Writer, as_rollout, put};
use super::rights::{self, Verb};
use super::{OPEN_MAX, check_scope, get, is_open, newest_first, refusal, revision_of, view};
use crate::leader_calls::{Answer, Asked, parse, reply};

/// The most comments, approvals and authors of a draft, each.
const REMARKS_MAX: usize = 200;
const TEXT_CHARS_MAX: usize = 2_000;
/// The most drafts and their bytes. Beyond that the oldest published ones are deleted.
const KEPT_MAX: usize = 2_000;
const KEPT_BYTES_MAX: usize = 64 << 20;
const DELETED_MAX: usize = 20;

fn invalid(detail: impl Into<String>) -> ClusterError {
    ClusterError::new(Code::RequestInvalid, detail, false)
}

fn check_text(field: &str, text: &str) -> Result<(), ClusterError> {
    let is_blank = text.chars().all(|it| it.is_whitespace() || is_invisible(it));
    if is_blank || text.chars().count() > TEXT_CHARS_MAX {
        return Err(invalid(format!(
            "`{field}` needs a text of 1 to {TEXT_CHARS_MAX} characters."
        )));
    }
    Ok(())
}

fn check_room(count: usize, limit: usize, what: &str) -> Result<(), ClusterError> {
    let full =
        || ClusterError::new(Code::LimitExceeded, format!("The limit is {limit} {what}."), false);
    (count < limit).then_some(()).ok_or_else(full)
}

/// Checks that a person has read this content, and that it still applies.
fn check_current(found: &DraftView, content: &str) -> Result<(), ClusterError> {
    if found.draft.content != content {
        return Err(refusal("The draft has other content than you named: read it again."));
    }
    found.conflicts.first().map_or(Ok(()), |api::ObjectReference { kind, name }| {
        Err(refusal(format!("{kind}/{name} has changed since the draft was saved: save it again.")))
    })
}

/// Checks that a save does not erase content which its sender has never seen.
fn check_base(old: &ChangeDraft, base: Option<&str>) -> Result<(), ClusterError> {
    if base.is_none_or(|base| base == old.content) {
        return Ok(());
    }
    Err(refusal(match old.authors.last() {
        Some(author) => format!(
            "{author} has saved other content than you began from: read the draft again, or save \
             under another name."
        ),
        None => "The draft that you began from is discarded: save under another name.".to_owned(),
    }))
}

/// Returns the deletions of the oldest published drafts beyond the limits.
fn surplus(catalogue: &Catalogue) -> Vec<Change> {
    let mut bytes = 0;
    let beyond = newest_first(catalogue).into_iter().enumerate().filter(|(position, object)| {
        bytes += object.body.len();
        (*position >= KEPT_MAX || bytes > KEPT_BYTES_MAX) && !is_open(object)
    });
    let deletions =
        beyond.map(|(_, it)| Change::delete(ObjectKind::ChangeDraft, it.id.name.as_str()));
    deletions.take(DELETED_MAX).collect()
}

impl Asked<'_> {
    fn writer(&self) -> Writer<'_> {
        let author = Author { proof: None, ..self.caller.author() };
        let request_id = format!("draft-{}", self.call.nonce);
        Writer { cluster: self.cluster, runtime: self.runtime, author, request_id }
    }

    /// Runs a step on the committed catalogue unless the call has taken it, and returns the draft.
    async fn once(&self, step: impl AsyncFnOnce(&Catalogue) -> Result<(), ClusterError>) -> Answer {
        self.caller.require_drafts()?;
        let _writing = self.cluster.drafting.lock(&self.call.key).await;
        let (before, name) = (self.cluster.log().linearizable().await?, &self.call.key);
        if before.changes_of_request(&self.writer().request_id).is_empty() {
            step(&before).await?;
        }
        let after = self.cluster.log().catalogue();
        let discarded = |_| view(&after, name, (after.revision(), ChangeDraft::default()));
        reply(&get(&after, self.caller, name).unwrap_or_else(discarded))
    }

    fn open_draft(&self, catalogue: &Catalogue) -> Result<DraftView, ClusterError> {
        let found = get(catalogue, self.caller, &self.call.key)?;
        if found.state == DraftState::Published {
            let DraftView { name, revision, .. } = found;
            return Err(refusal(format!("The draft {name} is published, as revision {revision}.")));
        }
        Ok(found)
    }

    fn check_right(&self, verb: Verb<'_>, found: &DraftView) -> Result<(), ClusterError> {
        Ok(rights::check(&self.caller.name, self.caller.role, verb, found)?)
    }

    /// Changes the open draft of the path. `words` name the step in the history.
    async fn edit(
        &self,
        verb: Verb<'_>,
        words: &str,
        edit: impl FnOnce(&mut DraftView) -> Result<(), ClusterError>,
    ) -> Answer {
        self.once(async |catalogue| {
            let mut found = self.open_draft(catalogue)?;
            self.check_right(verb, &found)?;
            let before = found.draft.clone();
            edit(&mut found)?;
            if found.draft == before {
                return Ok(());
            }
            self.writer()
                .write(format!("{words} the draft {}", found.name), vec![put(&found)])
                .await
        })
        .await
    }

    fn to_drafted(
        &self,
        catalogue: &Catalogue,
        change: ObjectChange,
    ) -> Result<DraftedChange, ClusterError> {
        let ObjectChange { kind, name, op, expected_revision, body } = change;
        if let Some(way) = ObjectType::of(kind, &name).properties().changed_only_by {
            return Err(invalid(format!("{kind}/{name} cannot be in a draft: {way}.")));
        }
        let mut body =
            body.map(|it| parse::<serde_json::Value>(it.get())).transpose()?.unwrap_or_default();
        if body.is_null() != (op == Operation::Delete) {
            return Err(invalid(format!(
                "{kind}/{name}: a put or a patch needs a body, and a delete takes none."
            )));
        }
        if kind == ObjectKind::Flag && !self.cluster.flags_strict {
            relax_flag(&mut body, "");
        }
        let patch = op == Operation::Patch;
        let present = if patch { 0 } else { revision_of(catalogue, kind, &name) };
        let expected_revision = expected_revision.unwrap_or(present);
        Ok(DraftedChange { kind, name, expected_revision, body, patch })
    }

    pub(crate) async fn save_draft(&self) -> Answer {
        let api::SaveDraft { why, accept, changes, base } = self.body()?;
        let name = &self.call.key;
        check_text("why", own_words(&why))?;
        let why = add_to_reason(&why, &accept);
        let named = ObjectName::new(ObjectKind::ChangeDraft, name);
        named.map_err(|fault| ClusterError::new(fault.code, fault.message, false))?;
        self.once(async |catalogue| {
            let (revision, old) = match self.open_draft(catalogue) {
                Err(error) if error.code == Code::ObjectNotFound => (0, ChangeDraft::default()),
                found => {
                    let found = found?;
                    self.check_right(Verb::Remove, &found)?;
                    (found.revision, found.draft)
                }
            };
            let from_base = check_base(&old, base.as_deref());
            let changes = changes.into_iter().map(|it| self.to_drafted(catalogue, it));
            let ChangeDraft { mut authors, comments, content, .. } = old;
            check_room(authors.len(), REMARKS_MAX, "authors")?;
            authors.retain(|author| *author != self.caller.name);
            authors.push(self.caller.name.clone());
            let changes = changes.collect::<Result<_, _>>()?;
            let mut draft =
                ChangeDraft { why, changes, authors, comments, ..ChangeDraft::default() };
            self.hash_secrets(&mut draft).await?;
            draft.content = content_of(&draft);
            check_scope(catalogue, self.caller, &draft)?;
            if draft.content == content {
                return Ok(());
            }
            from_base?;
            draft.tests_passed = self.run_tests(&draft).await?;
            if revision == 0 {
                // Others may have saved new drafts during the tests.
                let newest = self.cluster.log().catalogue();
                let open = newest_first(&newest).into_iter().filter(|it| is_open(it)).count();
                check_room(open, OPEN_MAX, "drafts that are not published")?;
            }
            let saved = put(&view(catalogue, name, (revision, draft)));
            self.writer().write(format!("save the draft {name}"), vec![saved]).await?;
            self.delete_surplus().await;
            Ok(())
        })
        .await
    }

    /// Deletes old drafts in a change set of its own, because the save of another may do the same.
    async fn delete_surplus(&self) {
        let deletions = surplus(&self.cluster.log().catalogue());
        if deletions.is_empty() {
            return;
        }
        let request_id = format!("drafts-surplus-{}", self.call.nonce);
        let writer = Writer { request_id, ..self.writer() };
        if let Err(error) = writer.write("delete the oldest drafts".to_owned(), deletions).await {
            tracing::debug!(%error, "the oldest drafts stay until the next save");
        }
    }

    /// Replaces the sensitive values of a draft's lists, because the catalogue stores the draft too.
    async fn hash_secrets(&self, draft: &mut ChangeDraft) -> Result<(), ClusterError> {
        let set = ChangeSet::new(self.writer().request_id, &draft.why, changes_of(draft));
        let set = self.runtime.changes().hash_secrets(set).await?;

        draft.why = set.why;
        for (drafted, change) in draft.changes.iter_mut().zip(set.changes) {
            if let Some(body) = change.body.filter(|_| drafted.kind == ObjectKind::List) {
                drafted.body = serde_json::from_slice(&body).unwrap_or_default();
            }
        }
        Ok(())
    }

    async fn run_tests(&self, draft: &ChangeDraft) -> Result<u64, ClusterError> {
        let Writer { author, request_id, .. } = self.writer();
        let set = ChangeSet::new(request_id, &draft.why, changes_of(draft));
        let (change_set, _) = self.runtime.changes().plan(Intent::Changes(set)).await?;
        let report = self.runtime.changes().check_at_once(Proposal { change_set, author }).await?;
        Ok(report.tests_run() as u64)
    }

    pub(crate) async fn discard_draft(&self) -> Answer {
        self.once(async |catalogue| {
            let found = self.open_draft(catalogue)?;
            self.check_right(Verb::Remove, &found)?;
            let DraftView { name, revision, .. } = found;
            let deletion = Change::delete(ObjectKind::ChangeDraft, &name).expecting(revision);
            self.writer().write(format!("discard the draft {name}"), vec![deletion]).await
        })
        .await
    }

    pub(crate) async fn comment_draft(&self) -> Answer {
        let api::TextRequest { text } = self.body()?;
        check_text("text", &text)?;
        self.edit(Verb::Annotate, "comment on", |DraftView { draft, .. }| {
            check_room(draft.comments.len(), REMARKS_MAX, "comments")?;
            draft.comments.push(DraftComment {
                by: self.caller.name.clone(),
                at: clock::now(),
                text,
            });
            Ok(())
        })
        .await
    }

    /// Stores totals. The node of the request has read them, because the report may not leave its region.
    pub(crate) async fn attach_backtest(&self) -> Answer {
        let (content, backtest): (String, DraftBacktest) = self.body()?;
        self.edit(Verb::Annotate, "backtest", |found| {
            check_current(found, &content)?;
            found.draft.backtest = Some(backtest);
            Ok(())
        })
        .await
    }

    pub(crate) async fn approve_draft(&self) -> Answer {
        let (api::ApproveDraft { content }, by) = (self.body()?, self.caller.name.clone());
        self.edit(Verb::Approve, "approve", |found| {
            check_current(found, &content)?;
            let (approvals, role) = (&mut found.draft.approvals, self.caller.role);
            check_room(approvals.len(), REMARKS_MAX, "approvals")?;
            if !approvals.iter().any(|it| it.by == by && it.role >= role) {
                approvals.push(DraftApproval { by, role, at: clock::now(), content });
            }
            Ok(())
        })
        .await
    }

    pub(crate) async fn unschedule_draft(&self) -> Answer {
        self.edit(Verb::Unschedule, "unschedule", |found| {
            found.draft.schedule = None;
            Ok(())
        })
        .await
    }

    pub(crate) async fn publish_draft(&self) -> Answer {
        let api::PublishDraft { content, at, emergency, accept, why, rollout } = self.body()?;
        let why = why.unwrap_or_default();
        emergency.iter().try_for_each(|reason| check_text("emergency", reason))?;
        let (writer, now) = (self.writer(), clock::now());
        if at.is_some_and(|at| at <= now || emergency.is_some() || rollout.is_some()) {
            return Err(invalid(
                "`at` must be in the future, and an emergency or a rollout has none.",
            ));
        }
        if !accept.is_empty() {
            check_text("why", &why)?;
            if at.is_some() {
                return Err(invalid("A draft with a set time accepts findings when it is saved."));
            }
        }
        self.once(async |catalogue| {
            let mut found = self.open_draft(catalogue)?;
            check_current(&found, &content)?;
            let stepwise = rollout.as_ref().map(|pace| as_rollout(&found, pace)).transpose()?;
            let mut set = writer.plan(stepwise.as_ref().unwrap_or(&found.draft)).await?;
            if !accept.is_empty() {
                set.why = add_to_reason(&format!("{}; {why}", set.why), &accept);
            }
            self.caller.require_permission(Action::Change(&set))?;
            self.caller.require_objects(&set, catalogue)?;
            let lacking = demand(catalogue, &set.changes).filter(|it| !it.is_met_by(&found.draft));
            let emergency = emergency.filter(|_| lacking.is_some());
            let is_emergency = emergency.is_some();
            self.check_right(Verb::Publish { lacking: lacking.as_ref(), is_emergency }, &found)?;
            let (by, role) = (self.caller.name.clone(), self.caller.role);
            let order = Publication { by, role, at: at.unwrap_or(now), emergency, rollout };
            if at.is_none() {
                return writer.publish(found, set, order).await;
            }
            (found.draft.schedule, found.draft.failure) = (Some(order), None);
            writer.write(format!("schedule the draft {}", found.name), vec![put(&found)]).await
        })
        .await
    }
}
