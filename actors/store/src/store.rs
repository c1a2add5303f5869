//! Named objects, each complete or absent.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use verdict_config::Fault;
use verdict_config::settings::ArchiveSettings;
use verdict_disk::{Access, PendingFile};

use crate::bucket::Bucket;
use crate::folder::Folder;
use crate::object::{Backend, Content, Object, StoreError};
use crate::prefixed::Prefixed;

/// A folder or a bucket with objects. Their names are paths with `/`. Clones share it.
#[derive(Clone)]
pub struct Store {
    backend: Arc<dyn Backend>,
    settings: Arc<ArchiveSettings>,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Store({})", self.settings.url)
    }
}

impl Store {
    /// Returns the store of the settings, if they name one. It sends no request and writes nothing.
    ///
    /// # Errors
    /// An invalid endpoint, or a secret that is missing or cannot be read.
    pub fn open(settings: &ArchiveSettings) -> Result<Option<Self>, Fault> {
        Self::open_for_node(settings, None)
    }

    /// Opens the store as [`Self::open`] does. A file in the state folder remembers that a folder was
    /// in use, so that the node does not take an empty mount point for a new store after a restart.
    ///
    /// # Errors
    /// The errors of [`Self::open`].
    pub fn open_for_node(
        settings: &ArchiveSettings,
        data_dir: Option<&Path>,
    ) -> Result<Option<Self>, Fault> {
        let backend: Arc<dyn Backend> = match settings.bucket() {
            _ if settings.url.is_empty() => return Ok(None),
            Some((bucket, prefix)) => Arc::new(Bucket::open(settings, bucket, prefix)?),
            None => Arc::new(Folder::open(&settings.url, data_dir)),
        };
        Ok(Some(Self { backend, settings: Arc::new(settings.clone()) }))
    }

    /// Notes in a new state folder that the store exists, so that the node never creates its folder.
    ///
    /// # Errors
    /// The disk fails.
    pub fn note_in_use(&self, data_dir: &Path) -> std::io::Result<()> {
        match self.settings.bucket() {
            Some(_) => Ok(()),
            None => Folder::note_in_use(&self.settings.url, data_dir),
        }
    }

    /// Returns the part of the store in which a restored cluster keeps its tables.
    ///
    /// # Errors
    /// The id is no valid name.
    pub fn of_cluster(&self, cluster_id: &str) -> Result<Self, StoreError> {
        let prefix = format!("clusters/{}/", checked(cluster_id)?);
        let backend = Arc::new(Prefixed { whole: Arc::clone(&self.backend), prefix });
        Ok(Self { backend, settings: Arc::clone(&self.settings) })
    }

    /// Returns its settings. Their `url` names the store in messages.
    #[must_use]
    pub fn settings(&self) -> &ArchiveSettings {
        &self.settings
    }

    /// Creates or replaces an object, durably.
    ///
    /// # Errors
    /// The store fails.
    pub fn put(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        self.backend.put(checked(name)?, Content::Bytes(bytes))
    }

    /// Creates or replaces an object with the content of a file of any size.
    ///
    /// # Errors
    /// The file cannot be read, or the store fails.
    pub fn put_file(&self, name: &str, path: &Path) -> Result<(), StoreError> {
        let failed = |error| StoreError::at(path.display(), error);
        let file = File::open(path).map_err(failed)?;
        let bytes = file.metadata().map_err(failed)?.len();
        self.backend.put(checked(name)?, Content::File { file: &file, start: 0, bytes })
    }

    /// Reads an object, or a range of it. A range ends early at the end of the object.
    ///
    /// # Errors
    /// [`StoreError::Absent`], or the store fails.
    pub fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Vec<u8>, StoreError> {
        let mut bytes = Vec::new();
        if !range.as_ref().is_some_and(Range::is_empty) {
            self.backend.get(checked(name)?, range, &mut bytes)?;
        }
        Ok(bytes)
    }

    /// Copies an object to a private file, which is complete or absent. The caller syncs its folder.
    ///
    /// # Errors
    /// [`StoreError::Absent`], the store fails, or the file cannot be written.
    pub fn get_to_file(&self, name: &str, path: &Path) -> Result<(), StoreError> {
        let failed = |error| StoreError::at(path.display(), error);
        let created = PendingFile::create(&path.with_added_extension("tmp"), Access::Owner);
        let (pending, mut file) = created.map_err(failed)?;
        self.backend.get(checked(name)?, None, &mut file)?;
        file.sync_all().and_then(|()| pending.rename(path)).map_err(failed)
    }

    /// Lists the objects whose names begin with a text, in the order of their names.
    ///
    /// # Errors
    /// The store fails.
    pub fn list(&self, prefix: &str) -> Result<Vec<Object>, StoreError> {
        checked(&format!("{prefix}x"))?;
        let mut objects = self.backend.list(prefix)?;
        objects.sort_unstable();
        Ok(objects)
    }

    /// Returns whether the store has a complete backup of any cluster.
    ///
    /// # Errors
    /// The store fails.
    pub fn has_backups(&self) -> Result<bool, StoreError> {
        Ok(self.list("backups/")?.iter().any(|object| object.name.ends_with("/manifest.json")))
    }

    /// Deletes an object. An absent one is no error.
    ///
    /// # Errors
    /// The store fails.
    pub fn delete(&self, name: &str) -> Result<(), StoreError> {
        self.backend.delete(checked(name)?)
    }
}

/// Refuses a name that could leave the store's folder or prefix.
fn checked(name: &str) -> Result<&str, StoreError> {
    match name.split('/').any(|part| part.is_empty() || part.starts_with('.')) {
        true => Err(StoreError::at(name, "no part of a name may be empty or begin with a dot")),
        false => Ok(name),
    }
}
