//! Two-way synchronisation between a catalogue folder and the catalogue.
//!
//! ```text
//! saved files       -> differ from the last agreed state -> merge -> one change set, or the faults
//! catalogue change  -> differs from the last agreed state -> files of the changed objects
//! ```
//!
//! One task does both in turn, so that its own writes and change sets show up as "nothing differs".
//! A file beside the node's state has the last agreed state: for each object, the hash of its file and
//! its base. So a restart neither reverts changes made through the API nor misses files saved in the
//! meantime.

mod contents;
mod disk;
mod key;
mod learning;
mod lists;
mod mass_deletes;
mod merging;
mod messages;
mod migrations;
mod texts;
mod write_back;

use std::collections::{BTreeMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::runtime::RuntimeFlavor;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use verdict_actors::{Handle, Proposal, RuntimeError};
use verdict_cli::catalogue_dir::{FolderError, accompanies, batches_with_sources};
use verdict_cli::merge::{FolderSettings, WATCHED_REASON};
use verdict_cli::objects::refuse_exported_defaults;
use verdict_compiler::acceptance::{HARMS, refuse_unread_files};
use verdict_config::accepted::add_to_reason;
use verdict_config::catalogue::{CatalogueText, EXPORT_FILE, SourceObject, relax_flag_files};
use verdict_config::model::{ModelObject, sha256_hex};
use verdict_config::{Code, Fault, Faults, FromText, ObjectKind};
use verdict_consensus::experiments::Intent;
use verdict_consensus::{Change, ChangeSet, Op};
use verdict_disk::parse_json;
use verdict_disk::state_files::FOLDER_SYNC;
use verdict_supervision::spawn;

use contents::{FolderContents, KnownHashes};
use disk::{LINK_INTERVAL, Retries, resolve_links, wait_until_quiet, watch};
use mass_deletes::reject_mass_deletes;
use messages::{describe_change, located_faults};

pub use key::FolderKey;
pub(crate) use key::Secret;

/// Result of a synchronisation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Synced {
    /// Folder and catalogue match.
    Unchanged,
    /// Saved files were applied as a new revision.
    Applied {
        /// The new revision.
        revision: u64,
        /// The changes, for example `+ flow payment`.
        changes: Vec<String>,
    },
    /// Changes of the catalogue were written to files.
    Written {
        /// The written files.
        files: Vec<String>,
    },
    /// The folder has faults. Only publishers' new editions were applied.
    Refused(Faults),
    /// Saved files cannot be applied now because of a cause outside the folder, for example no
    /// leader or a busy node. They are tried again.
    Waiting(Faults),
    /// The folder's faults are gone and it matches the served state, so nothing was applied.
    Corrected {
        /// The served revision.
        revision: u64,
    },
}

/// Reason that saved files were not applied.
struct ApplyError {
    faults: Faults,
    /// Whether the same files may succeed later.
    retryable: bool,
}

impl From<Faults> for ApplyError {
    fn from(faults: Faults) -> Self {
        Self { faults, retryable: false }
    }
}

/// Hashes of an object when folder and catalogue last matched.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct AgreedHashes {
    folder: String,
    /// Empty for an object whose file may lack changes of the catalogue.
    catalogue: String,
    /// The base for merges. The text of a file has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    base: Option<serde_json::Value>,
}

/// Synchronisation of one folder with one node.
pub struct FolderSync {
    dir: PathBuf,
    state_file: PathBuf,
    runtime: Handle,
    agreed: BTreeMap<String, AgreedHashes>,
    key: FolderKey,
    /// The key under which the last result holds; `None` if the key changed meanwhile.
    checked_key: Option<String>,
    /// Hash of a rejected folder, so that the same faults are reported once.
    rejected: Option<String>,
    /// Hash of the folder and of the catalogue that it matched. A long list makes each comparison slow.
    settled: Option<String>,
    /// Whether saved files wait for a cause outside the folder.
    is_waiting: bool,
    /// Whether the folder refused the last write.
    is_read_only: bool,
    /// Whether flags must match flagd's schema.
    flags_strict: bool,
    /// Findings about files that were already logged.
    logged_remarks: HashSet<Fault>,
    /// The faults for files that nothing read at the first look; `None` before it.
    old_unread_files: Option<Faults>,
    known_hashes: KnownHashes,
}

impl FolderSync {
    /// Creates the synchronisation of a folder. The file `memory` stores the last agreed state.
    #[must_use]
    pub fn new(dir: PathBuf, state_file: PathBuf, runtime: Handle) -> Self {
        let stored = FOLDER_SYNC.read_at(&state_file, parse_json).intact();
        let agreed = migrations::add_bases(stored.unwrap_or_default(), &runtime.log().catalogue());
        Self {
            dir,
            state_file,
            runtime,
            agreed,
            key: FolderKey::default(),
            checked_key: None,
            rejected: None,
            settled: None,
            is_waiting: false,
            is_read_only: false,
            flags_strict: true,
            logged_remarks: HashSet::new(),
            old_unread_files: None,
            known_hashes: KnownHashes::new(),
        }
    }

    /// Sets the API key of the folder.
    #[must_use]
    pub fn with_key(self, key: FolderKey) -> Self {
        Self { key, ..self }
    }

    /// Sets the value of the setting `flags.strict`.
    #[must_use]
    pub fn with_flags_strict(self, flags_strict: bool) -> Self {
        Self { flags_strict, ..self }
    }

    /// Reads the files of the folder.
    async fn read(&mut self) -> Result<FolderContents, FolderError> {
        let known = std::mem::take(&mut self.known_hashes);
        let (dir, flags_strict) = (self.dir.clone(), self.flags_strict);
        let read = move || {
            let (mut contents, known) = FolderContents::read(&dir, known)?;
            if !flags_strict {
                relax_flag_files(&mut contents.files);
            }
            Ok::<_, FolderError>((contents, known))
        };
        let (contents, known) = blocking(read).await??;
        self.known_hashes = known;
        Ok(contents)
    }

    /// Compares both sides and synchronises them: first saved files, then changes of the catalogue.
    ///
    /// # Errors
    /// The folder cannot be read or written.
    pub async fn synchronise(&mut self) -> Result<Synced, FolderError> {
        // A platform may deliver the files before the key that they need.
        let key = self.key.current();
        if key != self.checked_key {
            self.rejected = None;
            self.settled = None;
        }

        let mut synced = self.compare_and_apply().await;
        if matches!(synced, Ok(Synced::Refused(_)))
            && let Some(faults) = self.apply_editions().await?
        {
            self.rejected = None;
            self.is_waiting = true;
            synced = Ok(Synced::Waiting(faults));
        }
        self.checked_key = if key == self.key.current() { key } else { None };
        synced
    }

    async fn compare_and_apply(&mut self) -> Result<Synced, FolderError> {
        let files = self.read().await?;
        // Files that were rejected under one revision may be valid under the next.
        let (of_files, log) = (files.fingerprint(), Arc::clone(self.runtime.log()));
        let of_both = || format!("{} {of_files}", log.catalogue().revision());
        let fingerprint = of_both();
        if [&self.rejected, &self.settled].iter().any(|known| known.as_ref() == Some(&fingerprint))
        {
            return Ok(Synced::Unchanged);
        }
        self.settled = None;
        let why = match FolderSettings::read(&files.files) {
            Ok(settings) => settings.add_accepted(WATCHED_REASON),
            Err(faults) => return Ok(self.reject(fingerprint, faults)),
        };
        let export_note = files.files.get(EXPORT_FILE).cloned();
        let mut text = match blocking(move || files.parse()).await? {
            Ok(text) => text,
            Err(faults) => return Ok(self.reject(fingerprint, faults)),
        };
        let clear_values = match self.hash_lists(&mut text).await {
            Ok(values) => values,
            Err(ApplyError { faults, retryable: true }) => return Ok(Synced::Waiting(faults)),
            Err(ApplyError { faults, .. }) => return Ok(self.reject(fingerprint, faults)),
        };
        self.log_remarks(&text);
        let mut harms = self.refuse_new_unread_files(&text, &why);
        let is_saved = |file: &SourceObject| self.is_saved(file);
        harms.extend(aside(|| {
            refuse_exported_defaults(&text, export_note.as_deref(), &why, is_saved)
        }));
        if !harms.is_empty() {
            return Ok(self.reject(fingerprint, harms));
        }
        let applied = self.apply_saves(&text, &why).await;
        self.is_waiting = matches!(applied, Err(ApplyError { retryable: true, .. }));
        let applied = match applied {
            Ok(applied) => applied,
            Err(ApplyError { faults, retryable: true }) => return Ok(Synced::Waiting(faults)),
            Err(ApplyError { faults, .. }) => return Ok(self.reject(fingerprint, faults)),
        };
        let was_refused = self.rejected.take().is_some();
        self.set_alert(false);
        let compared = of_both();
        let written = self.write_changes(&text, &clear_values, &of_files).await?;
        aside(|| drop(text));
        self.settled = Some(compared).filter(|_| written.is_empty() && !self.is_read_only);
        Ok(match applied {
            Some((revision, changes)) => Synced::Applied { revision, changes },
            None if !written.is_empty() => Synced::Written { files: written },
            None if was_refused => {
                Synced::Corrected { revision: self.runtime.log().catalogue().revision() }
            }
            None => Synced::Unchanged,
        })
    }

    /// Applies the folder to a catalogue that serves no traffic, without writing any files.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub async fn apply_folder(&mut self) -> Result<Synced, FolderError> {
        let files = self.read().await?;
        let text = match files.parse() {
            Ok(text) => text,
            Err(faults) => return Ok(Synced::Refused(faults)),
        };
        Ok(match self.apply_saves(&text, &add_to_reason(WATCHED_REASON, HARMS)).await {
            Ok(Some((revision, changes))) => Synced::Applied { revision, changes },
            Ok(None) => Synced::Unchanged,
            Err(ApplyError { faults, .. }) => Synced::Refused(faults),
        })
    }

    /// Logs findings about files. Without them, ignored files could seem to be in use.
    fn log_remarks(&mut self, text: &CatalogueText) {
        for remark in text.remarks.iter().filter(|remark| !self.logged_remarks.contains(remark)) {
            let file = remark.file.as_deref().unwrap_or_default();
            tracing::warn!(
                file,
                line = remark.line,
                message = %remark.message,
                "a file of the catalogue folder is in doubt"
            );
        }
        self.logged_remarks = text.remarks.iter().cloned().collect();
    }

    /// Returns the faults for files that nothing reads. Those that a stored catalogue has lived with
    /// at the node's start hold up no save.
    fn refuse_new_unread_files(&mut self, text: &CatalogueText, why: &str) -> Faults {
        let mut unread = refuse_unread_files(&text.remarks, why);
        let is_stored = !self.agreed.is_empty();
        let old = self
            .old_unread_files
            .get_or_insert_with(|| if is_stored { unread.clone() } else { Faults::new() });
        unread.retain(|fault| !old.contains(fault));
        unread
    }

    /// Returns whether an object's file has changed since folder and catalogue last matched.
    fn is_saved(&self, file: &SourceObject) -> bool {
        let agreed = self.agreed.get(&file.id.to_string());
        agreed.is_none_or(|agreed| agreed.folder != sha256_hex(file.body.to_string().as_bytes()))
    }

    fn reject(&mut self, fingerprint: String, faults: Faults) -> Synced {
        self.rejected = Some(fingerprint);
        self.set_alert(true);
        Synced::Refused(faults)
    }

    /// Sets or ends the alert of a refused folder. It quotes no fault, which may show a list's entry.
    fn set_alert(&self, is_refused: bool) {
        let text = "the node refuses its catalogue folder, so only new sanctions editions apply: \
                    correct the errors in the node's log";
        self.runtime.journals().set_trouble("folder_refused", is_refused.then(|| text.to_owned()));
    }

    /// Proposes the files saved since folder and catalogue last matched.
    async fn apply_saves(
        &self,
        text: &CatalogueText,
        why: &str,
    ) -> Result<Option<(u64, Vec<String>)>, ApplyError> {
        let catalogue = self.runtime.log().catalogue();
        let changes = aside(|| self.merge_saves(text, &catalogue))?;
        let mut sources = self.saved_texts(text, &catalogue, &changes);
        // Comments alone are no reason to refuse a folder whose key may not store them.
        sources.retain(|source| {
            let alone = || ChangeSet::new("text", "text", vec![source.clone()]);
            accompanies(source, &changes) || self.key.author(&alone(), &catalogue).is_ok()
        });
        if changes.is_empty() && sources.is_empty() {
            return Ok(None);
        }
        let faults = reject_mass_deletes(&changes, text, &catalogue);
        if !faults.is_empty() {
            return Err(faults.into());
        }
        for change in &changes {
            if change.kind == ObjectKind::Model && change.op == Op::Put {
                self.stage(change).await?;
            }
        }
        let alone = sources.iter().filter(|source| !accompanies(source, &changes));
        let descriptions =
            changes.iter().chain(alone).map(|change| describe_change(change, &catalogue)).collect();
        let mut revision = 0;
        for part in batches_with_sources(changes, sources) {
            revision = self.propose(text, part, why).await?;
        }
        Ok(Some((revision, descriptions)))
    }

    async fn propose(
        &self,
        text: &CatalogueText,
        changes: Vec<Change>,
        why: &str,
    ) -> Result<u64, ApplyError> {
        let touched: Vec<Change> = changes.clone();
        let id = merging::request_id(text, &changes);
        let set = ChangeSet::new(id, why, changes);
        let locate = |error: RuntimeError| ApplyError {
            faults: located_faults(text, &touched, &error),
            retryable: error.is_retryable(),
        };
        let (set, catalogue) =
            self.runtime.changes().plan(Intent::Changes(set)).await.map_err(locate)?;
        let author = self.key.author(&set, &catalogue);
        let author = author.map_err(|fault| ApplyError::from(vec![fault]))?;
        let proposal = Proposal { change_set: set, author };
        Ok(self.runtime.changes().propose(proposal).await.map_err(locate)?.applied.revision)
    }

    /// Copies the files that a model's object lists into the blob store. Others, such as a README, are
    /// not part of its content hash.
    async fn stage(&self, change: &Change) -> Result<(), ApplyError> {
        let place = format!("models/{}", change.name);
        let reject = |code, message: String, retryable| {
            let mut fault = Fault::new(code, "", message);
            fault.file = Some(place.clone());
            ApplyError { faults: vec![fault], retryable }
        };
        let (folder, store, body) =
            (self.dir.join(&place), self.runtime.models().blobs().clone(), change.body.clone());
        let copy = move || -> anyhow::Result<_> {
            let model: ModelObject = FromText::from_text(body.as_deref().unwrap_or_default())?;
            let mut writer = store.writer()?;
            for file in &model.files {
                writer.add(&file.path, &mut std::fs::File::open(folder.join(&file.path))?)?;
            }
            Ok(writer)
        };
        let copied = blocking(copy).await.unwrap_or_else(|error| Err(error.into()));
        let writer =
            copied.map_err(|error| reject(Code::ModelInvalid, error.to_string(), false))?;
        let Err(error) = self.runtime.models().stage_written(writer).await else { return Ok(()) };
        let retryable = error.is_retryable();
        let code = if retryable { error.code() } else { Code::ModelInvalid };
        Err(reject(code, error.to_string(), retryable))
    }

    /// Synchronises whenever either side changes, until `stop` is cancelled. Reports every result
    /// except "unchanged".
    ///
    /// # Errors
    /// The folder cannot be watched.
    pub async fn run(
        mut self,
        stop: CancellationToken,
        report: impl Fn(&Synced) + Send,
    ) -> Result<(), FolderError> {
        let (events, mut woken) = mpsc::channel(1);
        // Without a target, the first look finds what was saved before the watcher began.
        let mut watched = (None, watch(&self.dir, events.clone())?);
        let mut link_checks = tokio::time::interval(LINK_INTERVAL);
        let mut revisions = self.runtime.log().watch();
        let mut retries = Retries::default();
        let mut waiting = None;
        if self.is_waiting {
            retries.postpone();
        }
        loop {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                event = woken.recv() => match event {
                    Some(()) => wait_until_quiet(&mut woken).await,
                    None => return Ok(()),
                },
                changed = revisions.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                }
                () = retries.due() => {}
                _ = link_checks.tick() => {
                    // A watcher stays with the old folder when a link to the folder is swapped.
                    let target = resolve_links(&self.dir);
                    if target.is_some() && target != watched.0 {
                        watched = (target, watch(&self.dir, events.clone())?);
                    } else if self.checked_key == self.key.current() {
                        continue;
                    }
                }
            }
            if retries.is_paused() {
                continue;
            }
            match self.synchronise().await {
                Ok(Synced::Waiting(faults)) => {
                    retries.postpone();
                    if waiting.as_ref() != Some(&faults) {
                        report(&Synced::Waiting(faults.clone()));
                        waiting = Some(faults);
                    }
                }
                Ok(synced) => {
                    retries.succeeded();
                    waiting = None;
                    if synced != Synced::Unchanged {
                        report(&synced);
                    }
                }
                Err(error) => retries.failed(&error),
            }
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, FolderError> {
    spawn::blocking("folder sync", work).await.map_err(|error| FolderError::Io {
        path: PathBuf::new(),
        source: std::io::Error::other(error.to_string()),
    })
}

/// Runs work on borrowed data, and passes this thread's requests to another: a long list takes seconds.
fn aside<T>(work: impl FnOnce() -> T) -> T {
    match tokio::runtime::Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => tokio::task::block_in_place(work),
        _ => work(),
    }
}
