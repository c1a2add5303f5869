//! Settings of the backups in the store.

use std::path::{Component, Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{ArchiveSettings, SecretText};

/// The schedule of backups. They go to the store of `archive.url`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct BackupSettings {
    /// Seconds between two backups. With 0, only `verdict backup` makes one.
    pub interval_seconds: u64,
    /// Seconds between two verifications of the newest backup. With 0, only `verdict backup --verify`
    /// makes one.
    pub verify_interval_seconds: u64,
    /// Number of complete backups that stay. The last verified one stays too.
    pub keep: u32,
    /// Another folder or bucket for the keys, with the settings of `archive`. Without a `url`, that store.
    pub keys: ArchiveSettings,
    /// A secret of at least 32 characters, or `file:PATH`, that encrypts the keys of backups. A restore
    /// needs it. If absent, `cluster.secret` and `admin.first_key` do that, unless `keys` has a `url`.
    /// If empty, they do not.
    pub secret: Option<SecretText>,
}

impl Default for BackupSettings {
    fn default() -> Self {
        Self {
            interval_seconds: 86_400,
            verify_interval_seconds: 86_400,
            keep: 7,
            keys: ArchiveSettings::default(),
            secret: None,
        }
    }
}

impl BackupSettings {
    /// Returns whether `keys` names a place that a copy of the archive's store does not contain.
    #[must_use]
    pub fn has_keys_apart(&self, archive: &ArchiveSettings) -> bool {
        let normalise = |url: &str| -> PathBuf {
            Path::new(url).components().filter(|part| *part != Component::CurDir).collect()
        };
        let is_inside = self.keys.endpoint == archive.endpoint
            && normalise(&self.keys.url).starts_with(normalise(&archive.url));
        !self.keys.url.is_empty() && !is_inside
    }

    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, archive: &ArchiveSettings, fault: &mut impl FnMut(&str, String)) {
        let intervals = [
            ("backup.interval_seconds", self.interval_seconds),
            ("backup.verify_interval_seconds", self.verify_interval_seconds),
        ];
        for (path, seconds) in intervals.into_iter().filter(|(_, it)| *it > 31_622_400) {
            fault(path, format!("{seconds} is not between 0 and 31622400"));
        }
        if !(1..=1_000).contains(&self.keep) {
            fault("backup.keep", format!("{} is not between 1 and 1000", self.keep));
        }
        let keys = &self.keys;
        keys.validate(&mut |path, message| fault(&path.replace("archive", "backup.keys"), message));
        if !keys.url.is_empty() && archive.url.is_empty() {
            let message = "a place for the keys needs one for the data: set archive.url";
            fault("backup.keys.url", message.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_inside_the_store_are_not_apart() {
        let is_apart = |store: &str, keys: &str| {
            let at = |url: &str| ArchiveSettings { url: url.to_owned(), ..Default::default() };
            BackupSettings { keys: at(keys), ..Default::default() }.has_keys_apart(&at(store))
        };

        assert!(is_apart("store", "store-keys") && is_apart("s3://a/data", "s3://a/keys"));
        for keys in ["", "store", "./store/", "store/vault"] {
            assert!(!is_apart("store", keys), "{keys}");
        }
        assert!(!is_apart("s3://a", "s3://a/keys"));
    }
}
