//! API keys at the start of a node: from the settings, from files, or created.

use std::path::{Path, PathBuf};

use serde_json::Value as Json;
use verdict_cli::catalogue_dir::FolderError;
use verdict_cluster::keys::{KeyEntry, KeyRing, digest};
use verdict_cluster::secrets::read_secret;
use verdict_config::settings::{Role, Settings};
use verdict_disk::state_files::{IDENTITY, LABEL_KEYS};
use verdict_disk::{Access, Durability, parse_json, write_atomically};

use crate::folder_sync::Secret;
use crate::node_error::NodeError;

/// Returns the keys that the node accepts.
pub(super) fn key_ring(settings: &Settings, keys: Vec<KeyEntry>) -> Result<KeyRing, NodeError> {
    let former_senders = read_former_senders(settings)?;

    let mut entries = keys;
    for (position, key) in settings.keys.iter().enumerate() {
        let keeps_labels = key.labels.is_none() && former_senders.contains(&key.name);
        if keeps_labels {
            let key = &key.name;
            tracing::warn!(key, "only this state folder lets the key send labels: set `labels`");
        }

        let entry = |digest| KeyEntry {
            name: key.name.clone(),
            role: key.role,
            digest,
            labels: key.labels.or(keeps_labels.then_some(true)),
        };
        if let Some(secret) = &key.key {
            let secret = read_secret(&format!("keys[{position}].key"), secret.expose());
            let secret = secret.map_err(|fault| NodeError::Settings(vec![fault]))?;
            entries.push(entry(digest(&secret)));
            continue;
        }
        // Validation guarantees 64 hex digits.
        let bytes = hex::decode(&key.sha256).unwrap_or_default();
        let digest = bytes.try_into().map_err(|_| {
            let message = format!("keys: {} has no SHA-256", key.name);
            NodeError::Process(message)
        })?;
        entries.push(entry(digest));
    }
    Ok(KeyRing::new(entries))
}

/// Returns the names of the keys that had the scope `labels` under an earlier release. That release
/// rejects the setting, so the first start after it stores them.
fn read_former_senders(settings: &Settings) -> Result<Vec<String>, NodeError> {
    let data_dir = Path::new(&settings.node.data_dir);
    let identity = IDENTITY.try_read(&data_dir.join(IDENTITY.folder), parse_json::<Json>);
    let format = identity.ok().and_then(|stored| stored.intact()?["format"].as_u64());
    if format.is_none_or(|format| format >= u64::from(IDENTITY.version)) {
        return Ok(LABEL_KEYS.read(data_dir, parse_json).intact().unwrap_or_default());
    }

    let unstated = settings.keys.iter().filter(|key| key.labels.is_none());
    let weaker = unstated.filter(|key| key.role != Role::Operator);
    let names: Vec<String> = weaker.map(|key| key.name.clone()).collect();
    let written = LABEL_KEYS.write_json(data_dir, &names);
    written.map_err(|error| NodeError::Process(error.to_string()))?;
    Ok(names)
}

/// Returns the API key that a node on loopback creates if no other key exists, so that every node
/// has a key.
pub(super) fn local_key(
    settings: &Settings,
    other_keys: &[KeyEntry],
) -> Result<Option<KeyEntry>, NodeError> {
    let http = &settings.http;
    if !settings.keys.is_empty() || !other_keys.is_empty() || !http.address.ip().is_loopback() {
        return Ok(None);
    }
    let data_dir = Path::new(&settings.node.data_dir);
    std::fs::create_dir_all(data_dir)
        .map_err(|source| FolderError::Io { path: data_dir.to_owned(), source })?;
    let file = data_dir.join("api-key");
    let (_, entry) = key_file(&file, "local", Role::Operator)?;
    tracing::warn!(
        file = %file.display(),
        "the settings name no API key: the node made one with the role operator, for itself alone"
    );
    Ok(Some(entry))
}

/// Returns the catalogue folder's API key: the file that the settings name, if it can be read.
pub(super) fn read_folder_key(
    settings: &Settings,
    provided: Option<String>,
) -> Result<Option<Secret>, NodeError> {
    let path = PathBuf::from(&settings.node.catalogue_key_file);
    if path.as_os_str().is_empty() {
        return Ok(provided.map(Secret::Text));
    }
    let secret = Secret::File(path.clone());
    secret.read().map_err(|source| FolderError::Io { path, source })?;
    Ok(Some(secret))
}

/// Reads an API key from a file, or creates the key and a file that only its owner can read.
///
/// # Errors
/// The file cannot be read or written.
pub fn key_file(path: &Path, name: &str, role: Role) -> Result<(String, KeyEntry), FolderError> {
    let failed = |source| FolderError::Io { path: path.to_owned(), source };
    let key = match std::fs::read_to_string(path) {
        Ok(text) if !text.trim().is_empty() => text.trim().to_owned(),
        _ => {
            let key = format!("vk_{}", hex::encode(rand::random::<[u8; 24]>()));
            write_private(path, format!("{key}\n").as_bytes()).map_err(failed)?;
            key
        }
    };
    let entry = KeyEntry { name: name.into(), role, digest: digest(&key), labels: None };
    Ok((key, entry))
}

/// Writes a file atomically. Only its owner can read it, from its creation on.
fn write_private(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    let partial = path.with_extension("partial");
    write_atomically(path, &partial, bytes, Access::Owner, Durability::Content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_file_is_reused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("api-key");
        let (first, entry) = key_file(&path, "dev", Role::Operator).unwrap();
        let (second, _) = key_file(&path, "dev", Role::Operator).unwrap();
        assert_eq!(first, second);
        assert!(first.len() > 40, "{first}");
        use std::os::unix::fs::PermissionsExt;
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(entry.digest, digest(&first));
    }

    #[test]
    fn only_keys_from_before_the_upgrade_keep_the_scope_labels() {
        let folder = tempfile::tempdir().unwrap();
        let identity = folder.path().join(IDENTITY.folder);
        std::fs::create_dir(&identity).unwrap();
        let start = |format: u32, name: &str| {
            IDENTITY.write_json(&identity, &serde_json::json!({ "format": format })).unwrap();
            let settings = serde_json::json!({
                "node": { "data_dir": folder.path() },
                "keys": [{ "name": name, "role": "decider" }],
            });
            read_former_senders(&serde_json::from_value(settings).unwrap()).unwrap()
        };

        assert!(start(IDENTITY.version, "shop").is_empty());
        assert_eq!(start(2, "shop"), ["shop"]);
        assert_eq!(start(IDENTITY.version, "later"), ["shop"]);
    }
}
