//! The option `--as-draft`, by which any command that changes objects saves a draft in its place.

use std::fs::File;
use std::path::PathBuf;

use serde_json::json;
use serde_json::value::to_raw_value;
use verdict_admin::Request;
use verdict_api::{
    DraftParameters, DryRun, ObjectChange, ObjectDifference, Operation, SAVE_DRAFT, SaveDraft,
};
use verdict_consensus::Op;

use crate::Failure;
use crate::client::{Client, Response, WrittenFile, call_route};
use crate::output::Output;

/// A client that publishes nothing.
pub struct Drafting<'a> {
    client: &'a mut dyn Client,
    name: &'a str,
    output: &'a Output,
    /// The changes so far. A command may send several change sets.
    changes: Vec<ObjectChange>,
}

impl<'a> Drafting<'a> {
    /// Creates a client that collects changes in the draft `name`.
    pub fn new(client: &'a mut dyn Client, name: &'a str, output: &'a Output) -> Self {
        Self { client, name, output, changes: Vec::new() }
    }

    /// Returns the changes that a request would make, from its dry run.
    fn planned(&mut self, dry_run: &Request) -> Result<Vec<ObjectChange>, Failure> {
        let change = |ObjectDifference { kind, name, op, before, after }: ObjectDifference| {
            let expected_revision = Some(before.map_or(0, |it| it.revision));
            let body = after.and_then(|it| to_raw_value(&it.body).ok());
            ObjectChange { kind, name, op, expected_revision, body }
        };
        Ok(self
            .client
            .call(dry_run)?
            .read::<DryRun>()?
            .differences
            .into_iter()
            .map(change)
            .collect())
    }
}

/// Converts a change of a signed request to a change of a draft.
fn drafted(change: &verdict_admin::ObjectChange) -> ObjectChange {
    ObjectChange {
        kind: change.kind,
        name: change.name.clone(),
        op: match change.op {
            Op::Put => Operation::Put,
            Op::Delete => Operation::Delete,
        },
        expected_revision: change.expected_revision,
        body: change.body.as_ref().and_then(|body| to_raw_value(body).ok()),
    }
}

impl Client for Drafting<'_> {
    fn call(&mut self, request: &Request) -> Result<Response, Failure> {
        let mut dry_run = request.clone();
        let (is_dry, why) = match &mut dry_run {
            Request::Change(it) => (&mut it.dry_run, it.why.clone()),
            Request::Rollback(it) => (&mut it.dry_run, it.why.clone()),
            Request::Experiment(it) => (&mut it.body.dry_run, it.body.why.clone()),
            // A model is uploaded in a transfer, which changes no object.
            other if !other.writes() || matches!(other, Request::Transfer(_)) => {
                return self.client.call(request);
            }
            _ => return Err(Failure::new("this command makes no draft: leave out --as-draft")),
        };
        if std::mem::replace(is_dry, true) {
            return self.client.call(request);
        }
        let changes = match request {
            Request::Change(set) => set.changes.iter().map(drafted).collect(),
            _ => self.planned(&dry_run)?,
        };
        self.changes.extend(changes);
        let call = SAVE_DRAFT.call(&DraftParameters { key: self.name.to_owned() });
        let draft = SaveDraft { why, changes: self.changes.clone() };
        let saved = call_route(self.client, call.body(&draft))?;
        let found = saved.read()?;
        self.output.note(format!("Nothing is published. {}", super::standing(&found)));
        let applied = [json!({ "kind": "draft", "name": self.name, "op": "put" })];
        let json = json!({ "revision": found.revision, "applied": applied });
        Ok(Response { json, ..saved.untyped() })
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
