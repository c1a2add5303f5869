//! Settings of the backups in the store.

use serde::{Deserialize, Serialize};

use super::ArchiveSettings;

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
}

impl Default for BackupSettings {
    fn default() -> Self {
        Self {
            interval_seconds: 86_400,
            verify_interval_seconds: 86_400,
            keep: 7,
            keys: ArchiveSettings::default(),
        }
    }
}

impl BackupSettings {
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
