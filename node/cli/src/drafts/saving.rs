//! The option `--as-draft`, by which any command that changes objects saves a draft in its place.

use std::fs::File;
use std::path::PathBuf;

use serde_json::{Value as Json, json};
use verdict_admin::Request;
use verdict_api::{DraftView, DryRun, ObjectDifference, SAVE_DRAFT};

use crate::Failure;
use crate::client::{Client, Response, WrittenFile, call_route};
use crate::output::Output;

/// A client that publishes nothing.
pub struct Drafting<'a> {
    client: &'a mut dyn Client,
    name: &'a str,
    output: &'a Output,
    /// The changes so far. A command may send several change sets.
    changes: Vec<Json>,
}

impl<'a> Drafting<'a> {
    /// Creates a client that collects changes in the draft `name`.
    pub fn new(client: &'a mut dyn Client, name: &'a str, output: &'a Output) -> Self {
        Self { client, name, output, changes: Vec::new() }
    }

    /// Returns the changes that a request would make, from its dry run.
    fn planned(&mut self, dry_run: &Request) -> Result<Vec<Json>, Failure> {
        let change = |ObjectDifference { kind, name, op, before, after }: ObjectDifference| {
            let (revision, body) = (before.map_or(0, |it| it.revision), after.map(|it| it.body));
            json!({ "kind": kind, "name": name, "op": op, "expected_revision": revision, "body": body })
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
            Request::Change(set) => set.changes.iter().map(|change| json!(change)).collect(),
            _ => self.planned(&dry_run)?,
        };
        self.changes.extend(changes);
        let call = SAVE_DRAFT.call(&json!({ "key": self.name }));
        let saved =
            call_route(self.client, call.body(&json!({ "why": why, "changes": self.changes })))?;
        let found: DraftView = saved.read()?;
        self.output.note(format!("Nothing is published. {}", super::standing(&found)));
        let applied = [json!({ "kind": "draft", "name": self.name, "op": "put" })];
        Ok(Response { json: json!({ "revision": found.revision, "applied": applied }), ..saved })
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
