//! The API key of a watched folder.
//!
//! A person who can write to the folder can change the catalogue as far as this key permits. The
//! leader checks the key like that of any client, so a learner's folder has no rights beyond its
//! key.

use std::path::PathBuf;

use verdict_cluster::keys::KeyRing;
use verdict_config::{Code, Fault};
use verdict_consensus::permissions::Action;
use verdict_consensus::{Author, Catalogue, ChangeSet, Denied};

/// Author of a folder's changes in a runtime without API keys.
const AUTHOR: &str = "catalogue-folder";

/// The source of a folder's API key.
#[derive(Clone)]
pub(crate) enum Secret {
    Text(String),
    /// A file that is read at each use, because a platform may replace it.
    File(PathBuf),
}

impl Secret {
    pub(crate) fn read(&self) -> std::io::Result<String> {
        match self {
            Self::Text(text) => Ok(text.clone()),
            Self::File(path) => Ok(std::fs::read_to_string(path)?.trim().to_owned()),
        }
    }
}

/// The API key of a folder. The default suits a runtime without API keys, as that of `verdict decide`.
#[derive(Clone, Default)]
pub struct FolderKey {
    /// The API keys that the node accepts.
    keys: Option<KeyRing>,
    /// The key, or `None` if the settings contain none.
    secret: Option<Secret>,
}

impl std::fmt::Debug for FolderKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "FolderKey({})", self.secret.is_some())
    }
}

impl FolderKey {
    /// Creates a folder key, which is checked against the node's keys.
    pub(crate) fn new(keys: KeyRing, secret: Option<Secret>) -> Self {
        Self { keys: Some(keys), secret }
    }

    /// Returns the key as it is at present, if it can be read.
    pub(super) fn current(&self) -> Option<String> {
        self.secret.as_ref()?.read().ok()
    }

    /// Returns the author of a change set of the folder.
    ///
    /// # Errors
    /// The key is missing or unknown, or it lacks the permission.
    pub(super) fn author(&self, set: &ChangeSet, catalogue: &Catalogue) -> Result<Author, Fault> {
        let Some(keys) = &self.keys else { return Ok(Author::named(AUTHOR)) };

        let fault = |code, message: String| Fault::new(code, "", message);
        let Some(secret) = &self.secret else {
            let message = "saves in the catalogue folder need an API key: name a file that holds one \
                           in node.catalogue_key_file";
            return Err(fault(Code::ProofMissing, message.to_owned()));
        };
        let secret = secret.read().map_err(|error| {
            let message = format!("node.catalogue_key_file cannot be read: {}", error.kind());
            fault(Code::ProofMissing, message)
        })?;
        let caller = keys.caller(&secret).ok_or_else(|| {
            let message = "the API key in node.catalogue_key_file is not known here";
            fault(Code::Unauthenticated, message.to_owned())
        })?;
        let refused = |denied: Denied| fault(denied.code, denied.detail);
        caller.require_permission(Action::Change(set)).map_err(refused)?;
        caller.require_objects(set, catalogue).map_err(refused)?;
        Ok(caller.author())
    }
}
