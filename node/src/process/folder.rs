//! The catalogue folder of a node: synchronised before the first request, then watched.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use verdict_actors::Handle;
use verdict_cli::catalogue_dir::FolderError;
use verdict_config::settings::Settings;
use verdict_disk::state_files::FOLDER_SYNC;
use verdict_supervision::supervisor::{ChildSpec, RestartPolicy, TreeEntry};

use super::events::{EventHandler, NodeEvent};
use crate::folder_sync::{FolderKey, FolderSync, Synced};
use crate::node_error::NodeError;

/// Maximum time that a start waits until the synchronised revision is served.
const SERVED_TIMEOUT: Duration = Duration::from_secs(60);

/// A catalogue folder, with what it needs to be synchronised.
#[derive(Clone)]
pub(super) struct CatalogueFolder {
    dir: PathBuf,
    /// File that stores when folder and catalogue last matched.
    memory: PathBuf,
    flags_strict: bool,
    runtime: Handle,
    key: FolderKey,
}

impl CatalogueFolder {
    /// Returns the folder in the settings, if there is one.
    pub(super) fn from_settings(
        settings: &Settings,
        runtime: &Handle,
        key: FolderKey,
    ) -> Option<Self> {
        (!settings.node.catalogue_dir.is_empty()).then(|| Self {
            dir: PathBuf::from(&settings.node.catalogue_dir),
            memory: FOLDER_SYNC.path(Path::new(&settings.node.data_dir)),
            flags_strict: settings.flags.strict,
            runtime: runtime.clone(),
            key,
        })
    }

    fn synchronisation(&self) -> FolderSync {
        let folder = FolderSync::new(self.dir.clone(), self.memory.clone(), self.runtime.clone());
        folder.with_key(self.key.clone()).with_flags_strict(self.flags_strict)
    }

    /// Synchronises folder and catalogue, and returns the child that watches both from then on.
    /// The node serves the synchronised revision before it reports that it is ready.
    ///
    /// # Errors
    /// The folder cannot be read or written.
    pub(super) async fn synchronise(
        self,
        stop: CancellationToken,
        on_event: &EventHandler,
    ) -> Result<ChildSpec, NodeError> {
        std::fs::create_dir_all(&self.dir)
            .map_err(|source| FolderError::Io { path: self.dir.clone(), source })?;
        let mut folder = self.synchronisation();
        report(&folder.synchronise().await?, on_event);
        let revision = self.runtime.log().catalogue().revision();
        if let Err(error) = self.runtime.wait_for_revision(revision, SERVED_TIMEOUT).await {
            tracing::error!(%error, "the catalogue cannot be served yet: correct what the error names");
        }
        Ok(self.watch(folder, stop, Arc::clone(on_event)))
    }

    /// Returns the child that watches the folder until `stop` is cancelled.
    fn watch(
        self,
        synchronised: FolderSync,
        stop: CancellationToken,
        on_event: EventHandler,
    ) -> ChildSpec {
        let synchronised = Mutex::new(Some(synchronised));
        let entry = TreeEntry::new("catalogue_folder", "service");
        // The tree ends after `stop`, and a write to the folder is not interrupted.
        ChildSpec::task(entry, RestartPolicy::branch(), move |_| {
            let (first, folder) = (synchronised.lock().take(), self.clone());
            let (stop, on_event) = (stop.clone(), Arc::clone(&on_event));
            async move {
                let watched = async {
                    let folder = match first {
                        Some(folder) => folder,
                        None => {
                            // Saves may have been missed since the failure.
                            let mut folder = folder.synchronisation();
                            report(&folder.synchronise().await?, &on_event);
                            folder
                        }
                    };
                    folder.run(stop, |synced| report(synced, &on_event)).await
                };
                watched.await.map_err(|error: FolderError| error.to_string())
            }
        })
    }
}

fn report(synced: &Synced, on_event: &EventHandler) {
    if *synced != Synced::Unchanged {
        on_event(NodeEvent::Folder(synced.clone()));
    }
}
