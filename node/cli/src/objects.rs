//! The commands `apply` and `export`, which exchange whole catalogues with a node.

mod applying;
mod authors;
mod bases;
mod editions;
mod exported_defaults;
mod exporting;
mod guessed_base;
mod later_changes;
pub(crate) mod overwrites;
mod plan;
mod promotion;
mod reversals;
pub(crate) mod secrets;
pub mod stale;
mod texts;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use verdict_admin::{ChangeRequest, ObjectChange};
use verdict_api::ObjectList;
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::Change;

use super::Failure;
use super::admin::changes;
use super::client::{Client, Response};
use super::connect::Target;
use crate::accept::AcceptArgs;
use crate::catalogue_dir::{self, PresentObject};
pub use applying::apply;
pub use exported_defaults::refuse_exported_defaults;
pub use exporting::{ExportArgs, export};
pub(crate) use plan::merge_learnt;

/// The beginning of the request ids of `apply`, by which the history shows a folder's own changes.
const APPLY_PREFIX: &str = "apply-";

/// The text below the options of `apply`.
pub const APPLY_HELP: &str = "The command merges: it keeps what others have changed since the folder was last \
applied or exported. After a conflict it applies nothing, and exits with 3. A version that learning \
has promoted from the folder's model stays, with its thresholds.

A finding that announces harm, such as refuses_requests, refuses the change. --accept with --why \
lets it pass, and the audit keeps both.

With --from, the command shows the difference and asks. Members, keys, \
experiments, rollouts and snoozes stay as they are.

Examples:
  verdict apply ./catalogue --why \"stricter gambling rules\"
  verdict apply ./catalogue --dry-run --exit-code
  verdict apply --from https://staging:7700 --from-key staging.key --url https://prod:7700 --key prod.key";

/// Arguments of `apply`.
#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// Catalogue folder to apply.
    #[arg(value_name = "DIR", required_unless_present = "from")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    source: promotion::SourceArgs,
    /// Reason for the history.
    #[arg(long, value_name = "TEXT", default_value = "verdict apply")]
    why: String,
    #[command(flatten)]
    accepted: AcceptArgs,
    /// Delete objects that the folder, or the cluster of --from, no longer has. With --no-merge,
    /// delete all objects that it lacks.
    #[arg(long)]
    prune: bool,
    /// Keep what others have changed, and refuse conflicts. This is the default.
    #[arg(long)]
    merge: bool,
    /// Overwrite what others have changed, and name each such change.
    #[arg(long, conflicts_with_all = ["merge", "prefer_folder"])]
    no_merge: bool,
    /// Merge, and take the folder's side in each conflict.
    #[arg(long)]
    prefer_folder: bool,
    /// Serve the folder's models and thresholds, also where learning has promoted newer ones.
    #[arg(long)]
    force_models: bool,
    /// Only show the diff.
    #[arg(long)]
    dry_run: bool,
    /// Exit with 3 if the folder and the cluster differ.
    #[arg(long, requires = "dry_run", conflicts_with = "as_draft")]
    exit_code: bool,
    /// Save the changes as this draft, and publish only new sanctions editions. NAME@HASH replaces only that content.
    #[arg(long, value_name = "NAME")]
    as_draft: Option<String>,
    #[command(flatten)]
    target: Target,
}

impl ApplyArgs {
    /// Creates the arguments that apply a complete folder without deleting anything.
    pub fn new(dir: PathBuf, why: &str, target: Target) -> Self {
        let source = promotion::SourceArgs::default();
        Self {
            dir: Some(dir),
            source,
            why: why.to_owned(),
            accepted: AcceptArgs::default(),
            prune: false,
            merge: false,
            no_merge: false,
            prefer_folder: false,
            force_models: false,
            dry_run: false,
            exit_code: false,
            as_draft: None,
            target,
        }
    }
}

/// Fetches all objects of the node that can be stored as files.
pub(super) fn fetch(client: &mut dyn Client) -> Result<BTreeMap<ObjectId, PresentObject>, Failure> {
    fetch_kinds(client, catalogue_dir::has_files)
}

/// Returns whether objects of a kind decide what a folder must have.
pub(crate) fn shapes_files(kind: ObjectKind) -> bool {
    catalogue_dir::has_files(kind) || kind == ObjectKind::RolloutState
}

pub(crate) fn fetch_kinds(
    client: &mut dyn Client,
    is_wanted: fn(ObjectKind) -> bool,
) -> Result<BTreeMap<ObjectId, PresentObject>, Failure> {
    let mut present = BTreeMap::new();
    for kind in ObjectKind::ALL.into_iter().filter(|kind| is_wanted(*kind)) {
        let response = client.objects(kind)?;
        for object in response.read::<ObjectList>()?.objects {
            let name = ObjectName::new(kind, object.name.as_str()).map_err(|fault| vec![fault])?;
            let object = PresentObject { revision: object.revision, body: object.body };
            present.insert(ObjectId { kind, name }, object);
        }
    }
    Ok(present)
}

/// Sends a change set.
pub(super) fn propose(
    client: &mut dyn Client,
    changes: &[Change],
    why: &str,
    dry_run: bool,
) -> Result<Response, Failure> {
    let changes = changes.iter().map(|change| ObjectChange {
        kind: change.kind,
        name: change.name.to_string(),
        op: change.op,
        expected_revision: change.expected_revision,
        body: change.body.as_deref().and_then(|body| serde_json::from_slice(body).ok()),
    });
    let request = ChangeRequest {
        request_id: format!("{APPLY_PREFIX}{}", changes::request_id()),
        why: why.to_owned(),
        dry_run,
        changes: changes.collect(),
    };
    client.call(&request.route())
}

fn read_catalogue(dir: &Path) -> Result<BTreeMap<String, Vec<u8>>, Failure> {
    catalogue_dir::read_dir(dir).map_err(|error| Failure::new(error.to_string()))
}

/// Writes the JSON Schemas for editors next to the files that refer to them.
pub fn write_schemas(dir: &Path) -> Result<(), Failure> {
    catalogue_dir::write_schemas(dir).map_err(|error| Failure::new(error.to_string()))
}
