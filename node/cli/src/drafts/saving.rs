//! The option `--as-draft`, by which any command that changes objects saves a draft in its place.

use std::fs::File;
use std::path::PathBuf;

use serde_json::value::to_raw_value;
use serde_json::{Map, Value as Json, json};
use verdict_admin::{is_transfer, writes};
use verdict_api::{
    CHANGE, CHANGE_EXPERIMENT, ChangeRequest, DRAFT_TRIAL_PREFIX, DraftParameters, DraftView,
    DryRun, GET_DRAFT, ObjectChange, ObjectDifference, ROLLBACK, RouteCall, SAVE_DRAFT, SaveDraft,
};
use verdict_compiler::acceptance::HARMS;
use verdict_config::accepted::add_to_reason;
use verdict_consensus::lists::{OLDER_EDITION, OLDER_EDITION_PREFIX};

use super::CONTENT_CHARS;
use crate::Failure;
use crate::client::{Client, Reply, Response, WrittenFile, call_route};
use crate::output::Output;

/// A client that publishes nothing.
pub struct Drafting<'a> {
    client: &'a mut dyn Client,
    name: &'a str,
    /// The hash of the content from which the person began, if they name it.
    named_base: Option<&'a str>,
    /// The content that this command has saved last.
    saved: Option<String>,
    output: &'a Output,
    /// The changes so far. A command may send several change sets.
    changes: Vec<ObjectChange>,
}

impl<'a> Drafting<'a> {
    /// Creates a client that collects changes in the draft `NAME`, or `NAME@HASH`.
    pub fn new(client: &'a mut dyn Client, draft: &'a str, output: &'a Output) -> Self {
        let name = draft.split_once('@').map_or(draft, |(name, _)| name);
        let named_base = draft.split_once('@').map(|(_, hash)| hash);
        Self { client, name, named_base, saved: None, output, changes: Vec::new() }
    }

    /// Saves the changes so far, unless somebody has saved since the version that they began from.
    fn save(&mut self, why: String) -> Result<Reply<DraftView>, Failure> {
        let parameters = DraftParameters { key: self.name.to_owned() };
        let mut replaced = None;
        if self.saved.is_none() {
            // If the read fails although the draft exists, the save fails too.
            let read = call_route(self.client, GET_DRAFT.call(&parameters));
            replaced = read.and_then(|it| it.read()).ok().map(|found| found.draft);
        }
        let present = replaced.as_ref().map_or("", |draft| draft.content.as_str());
        let base = match (&self.saved, self.named_base) {
            (Some(saved), _) => saved.as_str(),
            (None, Some(hash)) if hash.len() < CONTENT_CHARS || !present.starts_with(hash) => hash,
            (None, _) => present,
        };
        let changes = self.changes.clone();
        let draft = SaveDraft { why, accept: Vec::new(), changes, base: Some(base.into()) };
        let reply = call_route(self.client, SAVE_DRAFT.call(&parameters).body(&draft))?;
        let content = reply.read()?.draft.content;
        if let Some(old) = replaced.filter(|old| old.content != content) {
            let (hash, authors) = (old.content, old.authors.join(", "));
            self.output
                .note(format!("This replaces the content {hash:.CONTENT_CHARS$}, by {authors}."));
        }
        self.saved = Some(content);
        Ok(reply)
    }

    /// Returns the changes that a request would make, from its dry run. A draft is no rollback, so its
    /// reason must ask for an older edition, and accept the findings that the dry run let pass.
    fn planned(
        &mut self,
        dry_run: &RouteCall,
        why: &mut String,
    ) -> Result<Vec<ObjectChange>, Failure> {
        let change = |difference: ObjectDifference| {
            let ObjectDifference { kind, name, op, before, after, patch } = difference;
            // A patch names its rows, so other changes of the list are no conflict.
            let revision = before.map_or(0, |before| before.revision);
            let expected_revision = patch.is_none().then_some(revision);
            let value = patch.or(after.map(|after| after.body));
            let body = value.and_then(|value| to_raw_value(&value).ok());
            ObjectChange { kind, name, op, expected_revision, body }
        };
        let effect: DryRun = self.client.call(dry_run)?.read()?;
        if effect.findings.iter().any(|found| found.finding == OLDER_EDITION) {
            why.insert_str(0, OLDER_EDITION_PREFIX);
        }
        let is_found = |harm: &&str| effect.findings.iter().any(|found| found.finding == *harm);
        let harms: Vec<&str> = HARMS.iter().copied().filter(is_found).collect();
        *why = add_to_reason(why, &harms);
        Ok(effect.differences.into_iter().map(change).collect())
    }
}

impl Client for Drafting<'_> {
    fn call(&mut self, request: &RouteCall) -> Result<Response, Failure> {
        // A model is uploaded in a transfer, which changes no object.
        if !writes(request) || is_transfer(request) {
            return self.client.call(request);
        }

        let makes_draft = CHANGE.matches(request)
            || ROLLBACK.matches(request)
            || CHANGE_EXPERIMENT.matches(request);
        let body = request.read_body::<Map<String, Json>>().filter(|_| makes_draft);
        let mut body =
            body.ok_or_else(|| Failure::new("this command makes no draft: leave out --as-draft"))?;
        let trial_id = format!("{DRAFT_TRIAL_PREFIX}{}", ulid::Ulid::generate());
        body.insert("request_id".to_owned(), json!(trial_id));
        if body.insert("dry_run".to_owned(), json!(true)) == Some(json!(true)) {
            return self.client.call(&request.clone().body(&body));
        }

        let mut why = body.get("why").and_then(Json::as_str).unwrap_or_default().to_owned();
        let changes = match request.read_body::<ChangeRequest>() {
            Some(set) => set.changes,
            None => self.planned(&request.clone().body(&body), &mut why)?,
        };
        self.changes.extend(changes);
        let saved = self.save(why)?;
        let found = saved.read()?;
        self.output.note(format!("Nothing is published. {}", super::standing(&found)));
        let applied = [json!({ "kind": "draft", "name": self.name, "op": "put" })];
        let json = json!({ "revision": found.revision, "applied": applied });
        Ok(Response { json, ..saved.untyped() })
    }

    fn is_drafting(&self) -> bool {
        true
    }

    fn upload_model(
        &mut self,
        files: Vec<(String, PathBuf)>,
        output: &Output,
    ) -> Result<Response, Failure> {
        self.client.upload_model(files, output)
    }

    fn download_backup(&mut self, file: File, output: &Output) -> Result<WrittenFile, Failure> {
        self.client.download_backup(file, output)
    }
}
