//! A catalogue folder as changes of the cluster's catalogue, as `apply` would make them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::value::RawValue;
use verdict_api::{ObjectChange, Operation};
use verdict_config::catalogue::{CatalogueText, read_files};
use verdict_config::{Fault, ObjectId, ObjectKind};

use crate::Failure;
use crate::catalogue_dir::{self, PresentObject};
use crate::client::{Client, HttpClient};
use crate::output::Output;

/// The most objects that a note names.
const NAMED_MAX: usize = 5;

pub(super) struct Draft {
    folder: PathBuf,
    text: CatalogueText,
}

impl Draft {
    pub fn read(folder: &Path) -> Result<Self, Failure> {
        let files =
            catalogue_dir::read_dir(folder).map_err(|error| Failure::new(error.to_string()))?;
        Ok(Self { folder: folder.to_owned(), text: read_files(&files)? })
    }

    /// Uploads the folder's new models, which nothing serves, and returns its changes. Promoted
    /// versions stay, unless the backtest names its own base.
    pub fn send(
        &self,
        client: &mut HttpClient,
        present: &BTreeMap<ObjectId, PresentObject>,
        has_base: bool,
        output: &Output,
    ) -> Result<Vec<ObjectChange>, Failure> {
        for held in catalogue_dir::describe_held_kills(&self.text, present, false) {
            output.warn(held);
        }
        let is_kept = |id: &&ObjectId| !self.text.objects.contains_key(*id);
        let kept: Vec<String> = present.keys().filter(is_kept).map(ToString::to_string).collect();
        if !kept.is_empty() {
            output.note(format!(
                "Objects that {} lacks stay as the cluster has them, as with `apply`: {}{}.",
                self.folder.display(),
                kept[..kept.len().min(NAMED_MAX)].join(", "),
                if kept.len() > NAMED_MAX { ", and more" } else { "" },
            ));
        }
        let mut text = self.text.clone();
        crate::objects::secrets::hash_lists(client, &mut text, present)?;
        let mut puts =
            catalogue_dir::changes(&text, present, false).map_err(anyhow::Error::from)?;
        if !has_base {
            crate::objects::merge_learnt(client, &self.text, &mut puts, false, output)?;
        }

        let mut changes = Vec::new();
        for change in puts {
            if change.kind == ObjectKind::Model {
                let files = catalogue_dir::list_dir(&self.folder.join("models").join(&change.name));
                let files = files.map_err(|error| Failure::new(error.to_string()))?;
                client.upload_model(files.into_iter().collect(), output)?;
            }
            let body = change.body.as_deref().map(serde_json::from_slice::<Box<RawValue>>);
            let body = body.transpose().map_err(anyhow::Error::from)?;
            let (kind, name) = (change.kind, change.name);
            changes.push(ObjectChange {
                kind,
                name,
                op: Operation::Put,
                expected_revision: None,
                body,
            });
        }
        Ok(changes)
    }

    /// Gives file and line to a fault whose path begins with one of the folder's objects.
    fn locate(&self, path: &str, fault: &Fault) -> Option<Fault> {
        let split = |id: &ObjectId| {
            let rest = path.strip_prefix(&id.to_string())?;
            let rest = rest.strip_prefix('.').or_else(|| rest.is_empty().then_some(rest))?;
            Some((rest.to_owned(), id.clone()))
        };
        let (path, id) =
            self.text.objects.keys().filter_map(split).min_by_key(|(rest, _)| rest.len())?;
        Some(self.text.locate(&id, Fault { path, ..fault.clone() }))
    }
}

/// Gives file and line to the faults that a node found in a draft or a base.
pub(super) fn locate(failure: Failure, draft: Option<&Draft>, base: Option<&Draft>) -> Failure {
    let Failure::Faults(faults) = failure else { return failure };
    let locate = |fault: Fault| {
        let located = match fault.path.strip_prefix("base.") {
            Some(path) => base.and_then(|base| {
                let located = base.locate(path, &fault)?;
                let file =
                    located.file.as_ref().map(|file| base.folder.join(file).display().to_string());
                Some(Fault { file, ..located })
            }),
            None => draft.and_then(|draft| draft.locate(&fault.path, &fault)),
        };
        located.unwrap_or(fault)
    };
    Failure::Faults(faults.into_iter().map(locate).collect())
}
