//! The checkpoint of windows: `[magic][version u32][payload][crc32]`.
//!
//! Version 1 holds the own series. A node writes it until it has the cluster's window key.
//! Version 2 holds the whole store, with the other origins' parts and cursors: those
//! have no frames in this journal.

use std::path::Path;

use parking_lot::{Mutex, RwLock};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use verdict_config::error_messages::{plain_io_error, plain_library_error};
use verdict_disk::state_files::WINDOWS_EVICTED;
use verdict_time::CalendarInstant;
use verdict_windows::{OwnSeries, Snapshot, StoreOptions, WindowStore};

use super::{Position, Windows};
use crate::epochs::Epochs;
use crate::keys::Keys;
use crate::{JournalError, JournalOptions};

pub const FILE_NAME: &str = "windows.checkpoint";
const MAGIC: [u8; 8] = *b"VERDICTW";
const VERSION: u32 = 2;

/// The state of the journal when a checkpoint began.
#[derive(Debug, Clone, Copy)]
pub struct Header {
    pub position: Position,
    /// The fingerprint of the window key.
    key: Option<u128>,
    /// Number of batches that the store had applied.
    pub received: u64,
}

#[derive(Serialize, Deserialize)]
struct CheckpointV1 {
    position: Position,
    series: Vec<OwnSeries>,
}

/// The start of version 2. The store's snapshot follows.
#[derive(Serialize, Deserialize)]
struct HeadV2 {
    position: Position,
    key: u128,
}

/// The windows at the start of a journal.
pub struct Loaded {
    pub windows: Windows,
    /// The position from which recovery must count frames.
    pub from: Position,
    /// The reason why the checkpoint could not be used.
    pub damage: Option<String>,
}

/// A checkpoint that was read, with the fingerprint of its window key.
type Stored = (WindowStore, Position, Option<u128>);

impl Windows {
    /// Loads the checkpoint of a folder. A corrupted one gives an empty store.
    ///
    /// # Errors
    /// A newer program wrote the checkpoint, which the next one would overwrite. Or the file of its
    /// window key is gone, without which the names in the records have no meaning.
    pub fn load(
        folder: &Path,
        options: &JournalOptions,
        keys: &Keys,
    ) -> Result<Loaded, JournalError> {
        let options = StoreOptions {
            series_max: options.window_series_max,
            bytes_max: usize::try_from(options.window_bytes_max).unwrap_or(usize::MAX),
            requests_max: options.window_requests_max,
            request_ms: u64::from(options.request_hours) * 3_600_000,
        };
        let (key, epochs) = (keys.window_key(), Epochs::begin(folder));
        let (stored, damage) = match read(&folder.join(FILE_NAME), options, epochs.current)? {
            Ok(stored) => (stored, None),
            Err(detail) => (None, Some(detail)),
        };
        let kept = match (stored, key) {
            (Some((.., Some(_))), None) => {
                let detail = "the window key is absent, but windows under it are there";
                return Err(JournalError::corrupted(&folder.join("keys/windows"), 0, detail));
            }
            (Some((.., Some(stored))), Some(key)) if stored != key.fingerprint() => None,
            (Some((.., None)), Some(key)) if key.replaces_key => None,
            (stored, _) => stored,
        };
        let (store, from, _) =
            kept.unwrap_or_else(|| (WindowStore::new(options, epochs.current), (0, 0), None));
        store.set_shared(key.is_some_and(|key| key.is_shared));
        let pending = Mutex::new(None);
        let written = Mutex::new((CalendarInstant::now(), 0));
        let (checkpointed, frame_turn) = (from.0.into(), Mutex::new(()));
        let windows = Self {
            store,
            epochs,
            checkpointed,
            rests_until: Mutex::default(),
            counted_from: 0,
            pending,
            written,
            searched: Mutex::new(CalendarInstant::now()),
            frame_turn,
            erasure_turn: RwLock::default(),
            recount: Mutex::default(),
        };
        Ok(Loaded { windows, from, damage })
    }

    /// Returns whether a checkpoint should wait. Its cost grows with the keys, so one for each segment
    /// would make every decision pay for all keys.
    pub fn is_resting(&self) -> bool {
        self.rests_until.lock().is_some_and(|until| CalendarInstant::now() < until)
    }

    /// Begins a checkpoint of everything before a position. The caller holds the writer lock. An
    /// earlier checkpoint that is not finished continues instead.
    pub fn begin_checkpoint(&self, keys: &Keys, position: Position) {
        let mut pending = self.pending.lock();
        let received = self.store.received();
        if pending.is_none() && self.store.begin_snapshot() {
            let key = keys.window_key().map(|key| key.fingerprint());
            *pending = Some(Header { position, key, received });
        }
    }
}

pub fn encode(header: Header, snapshot: Snapshot) -> Result<Vec<u8>, String> {
    fn start(version: u32, payload: &impl Serialize) -> Result<Vec<u8>, String> {
        let mut bytes = [&MAGIC[..], &version.to_le_bytes()].concat();
        bincode::serde::encode_into_std_write(payload, &mut bytes, bincode::config::standard())
            .map_err(|error| plain_library_error(&error))?;
        Ok(bytes)
    }
    let Header { position, key, .. } = header;
    let mut bytes = match key {
        None => {
            let series = snapshot.into_own_series().map_err(|error| error.to_string())?;
            start(1, &CheckpointV1 { position, series })?
        }
        Some(key) => {
            let mut bytes = start(VERSION, &HeadV2 { position, key })?;
            snapshot.encode_into(&mut bytes);
            bytes
        }
    };
    bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
    Ok(bytes)
}

/// Reads a checkpoint. Returns `None` if there is none, or a description if it is corrupted.
fn read(
    path: &Path,
    options: StoreOptions,
    epoch: u64,
) -> Result<Result<Option<Stored>, String>, JournalError> {
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Ok(None)),
        Err(error) => return Ok(Err(plain_io_error(&error))),
    };
    match split_version(&bytes) {
        Ok((found, _)) if found > VERSION => {
            Err(JournalError::Newer { folder: path.display().to_string(), found, known: VERSION })
        }
        Ok((version, payload)) => {
            let stored = decode(version, payload, options, epoch);
            let evicted_path = path.with_file_name(WINDOWS_EVICTED.name);
            let evicted = WINDOWS_EVICTED.read_at(&evicted_path, |body| Ok(body.to_vec()));
            let evicted = evicted.intact().unwrap_or_default();
            if let Ok((store, _, Some(_))) = &stored
                && let Some((of_checkpoint, names)) = evicted.split_first_chunk::<4>()
                && bytes.ends_with(of_checkpoint)
            {
                store.restore_evicted_names(names);
            }
            Ok(stored.map(Some))
        }
        Err(detail) => Ok(Err(detail.to_owned())),
    }
}

/// Returns the version and the payload of an intact checkpoint.
fn split_version(bytes: &[u8]) -> Result<(u32, &[u8]), &'static str> {
    let (body, checksum) = bytes.split_last_chunk::<4>().ok_or("cut off")?;
    if crc32fast::hash(body) != u32::from_le_bytes(*checksum) {
        return Err("the checksum does not fit");
    }
    let versioned = body.strip_prefix(&MAGIC).and_then(|rest| rest.split_first_chunk());
    let (version, payload) = versioned.ok_or("another magic or version")?;
    Ok((u32::from_le_bytes(*version), payload))
}

fn decode(
    version: u32,
    payload: &[u8],
    options: StoreOptions,
    epoch: u64,
) -> Result<Stored, String> {
    fn split<T: DeserializeOwned>(payload: &[u8]) -> Result<(T, &[u8]), String> {
        let config = bincode::config::standard().with_limit::<{ 1 << 30 }>();
        let (value, consumed) = bincode::serde::decode_from_slice(payload, config)
            .map_err(|error| plain_library_error(&error))?;
        Ok((value, &payload[consumed..]))
    }
    if version == VERSION {
        let (HeadV2 { position, key }, snapshot) = split(payload)?;
        let store = WindowStore::restore(options, epoch, snapshot);
        return Ok((store.map_err(|error| error.to_string())?, position, Some(key)));
    }
    match split(payload)? {
        (CheckpointV1 { position, series }, []) => {
            Ok((WindowStore::from_own_series(options, epoch, series), position, None))
        }
        _ => Err("bytes too many".to_owned()),
    }
}
