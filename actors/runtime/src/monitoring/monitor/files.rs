//! The files of monitoring. Each is replaced as a whole and ends with a checksum.
//!
//! ```text
//! window-START.bin   one window
//! usage.bin          the last uses of rules, flags and models
//! ledger.bin         the predicted and the reported positive labels of models
//! recent.bin         the counts of the newest rows of models
//! running            exists from a start until a stop that has stored every use
//! ```

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use verdict_config::TimestampMs;
use verdict_consensus::command::{decode_within, open, seal};
use verdict_journal::files::{
    ensure_file, make_folder, numbered, read_if_present, replace_file, sync_folder,
};
use verdict_monitoring::{RecentInputs, Usage, Window, Windows};

const MAGIC: [u8; 4] = *b"VDMO";
const VERSION: u16 = 1;
const BYTES_MAX: usize = 1 << 30;
const USAGE: &str = "usage.bin";
const LEDGER: &str = "ledger.bin";
const RECENT: &str = "recent.bin";
const RUNNING: &str = "running";

type FileResult<T> = Result<T, Box<dyn std::error::Error>>;

/// The content of the folder.
#[derive(Default)]
pub(super) struct Loaded {
    pub windows: BTreeMap<TimestampMs, Window>,
    pub usage: Usage,
    pub recent: RecentInputs,
    pub unreadable: u64,
    pub has_crashed: bool,
}

/// Reads the folder. A node without monitoring deletes it, because its uses would be incomplete.
pub(super) fn load(folder: &Path, is_enabled: bool, now: TimestampMs) -> Loaded {
    let mut loaded = Loaded::default();
    loaded.usage.restart_watch(now);
    let result = if is_enabled {
        loaded.read_folder(folder)
    } else {
        unless_absent(std::fs::remove_dir_all(folder))
    };
    if let Err(error) = &result {
        tracing::warn!(%error, "the folder of monitoring cannot be used: check the disk");
        loaded.unreadable += 1;
    }
    if loaded.has_crashed {
        loaded.usage.restart_watch(now);
    }
    loaded
}

impl Loaded {
    fn read_folder(&mut self, folder: &Path) -> FileResult<()> {
        make_folder(folder)?;
        self.has_crashed = folder.join(RUNNING).try_exists()?;
        replace_file(folder, RUNNING, &[])?;
        if let Some(usage) = self.read(folder, USAGE)? {
            self.usage = usage;
        }
        self.usage.ledger = self.read(folder, LEDGER)?.unwrap_or_default();
        self.recent = self.read(folder, RECENT)?.unwrap_or_default();
        for start in numbered(folder, "window", ".bin")? {
            let start = TimestampMs(i64::try_from(start)?);
            let window = self.read(folder, &window_name(start))?;
            self.windows.extend(window.map(|window| (start, window)));
        }
        Ok(())
    }

    fn read<T: DeserializeOwned>(&mut self, folder: &Path, name: &str) -> FileResult<Option<T>> {
        let Some(bytes) = read_if_present(folder, name)? else { return Ok(None) };
        let value = decode(&bytes);
        if value.is_none() {
            tracing::warn!(
                file = name,
                "a file of monitoring is unreadable: reports lack its data"
            );
            self.unreadable += 1;
            std::fs::remove_file(folder.join(name))?;
        }
        Ok(value)
    }
}

/// Writes the changed windows and the uses. `is_complete` says that no further use can come.
pub(super) fn save(
    folder: &Path,
    windows: &mut Windows,
    usage: &Usage,
    is_complete: bool,
) -> FileResult<()> {
    windows.store_changes(|start, window| match window {
        Some(window) => write(folder, &window_name(start), window),
        None => unless_absent(std::fs::remove_file(folder.join(window_name(start)))),
    })?;
    write(folder, USAGE, usage)?;
    write(folder, LEDGER, &usage.ledger)?;
    write(folder, RECENT, &windows.recent)?;
    if is_complete {
        sync_folder(folder)?;
        unless_absent(std::fs::remove_file(folder.join(RUNNING)))?;
        sync_folder(folder)?;
    }
    Ok(())
}

fn window_name(start: TimestampMs) -> String {
    format!("window-{}.bin", start.0)
}

fn unless_absent(removed: std::io::Result<()>) -> FileResult<()> {
    match removed {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

fn write(folder: &Path, name: &str, value: &impl Serialize) -> FileResult<()> {
    let mut bytes = seal(MAGIC, VERSION, value)?;
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    Ok(ensure_file(folder, name, &bytes)?)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (sealed, checksum) = bytes.split_last_chunk()?;
    let (_, payload) = open(MAGIC, VERSION, BYTES_MAX, sealed).ok()?;
    let is_intact = crc32fast::hash(sealed) == u32::from_le_bytes(*checksum);
    is_intact.then(|| decode_within::<T, BYTES_MAX>(payload).ok())?
}
