//! The audit on one node's disk. All calls block.
//!
//! ```text
//!   audit/000000000512.jsonl   the entries from this position on; written once, when they are complete
//!   audit/newest.jsonl         the entries after the last complete file
//!   audit/waiting              accesses that the log does not have yet
//! ```
//!
//! A node never replaces a corrupted file, because the file may be evidence of an attack.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use verdict_api::AuditFault;
use verdict_config::settings::AuditSettings;
use verdict_consensus::audit::{Chain, ReportedAccess, links};
use verdict_consensus::{ContentHash, write_whole};

/// The entries of a complete file.
pub(crate) const FILE_ENTRIES: u64 = 512;
const NEWEST: &str = "newest.jsonl";
const WAITING: &str = "waiting";

/// The files of the audit, and the accesses that wait.
pub(crate) struct AuditStore {
    pub(crate) folder: PathBuf,
    pub(crate) settings: AuditSettings,
    /// Held while a file of entries is written.
    writing: Mutex<()>,
    /// Held while the file of the waiting accesses is written.
    pub(crate) waiting: Mutex<VecDeque<ReportedAccess>>,
    /// When each recent access was recorded.
    pub(crate) recent: Mutex<BTreeMap<String, Instant>>,
    /// Notified for each new access.
    pub(crate) accessed: Notify,
}

/// Returns the first position of the file that has a position.
pub(crate) const fn file_start(position: u64) -> u64 {
    position - position % FILE_ENTRIES
}

/// Returns the first positions of the files that have a range of positions.
pub(crate) fn file_starts(first: u64, end: u64) -> impl DoubleEndedIterator<Item = u64> {
    (first / FILE_ENTRIES..end.div_ceil(FILE_ENTRIES)).map(|number| number * FILE_ENTRIES)
}

pub(crate) fn file_name(start: u64) -> String {
    format!("{start:012}.jsonl")
}

pub(crate) fn start_of_name(name: &str) -> Option<u64> {
    name.strip_suffix(".jsonl")?.parse().ok().filter(|start| file_name(*start) == name)
}

/// Writes a file atomically, in a folder that only its owner can read.
pub(crate) fn write_file(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    write_whole(folder, name, bytes).map_err(io::Error::other)
}

/// Returns the number of lines and the last hash, or as the error the first corrupted line, from 0.
fn follow_lines(bytes: &[u8]) -> Result<(u64, Option<ContentHash>), u64> {
    let (mut count, mut head) = (0, None);
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let linked = links(line).filter(|(previous, _)| head.is_none_or(|head| head == *previous));
        head = Some(linked.ok_or(count)?.1);
        count += 1;
    }
    Ok((count, head))
}

/// Returns the first corrupted line of a complete file that must end with the hash `head`.
pub(crate) fn corrupted_line(bytes: &[u8], head: Option<ContentHash>) -> Option<u64> {
    match follow_lines(bytes) {
        Ok((FILE_ENTRIES, last)) if head.is_none() || last == head => None,
        Ok((line, _)) | Err(line) => Some(line.min(FILE_ENTRIES - 1)),
    }
}

impl AuditStore {
    pub(crate) fn open(data_dir: &Path, settings: AuditSettings) -> Self {
        let folder = data_dir.join("audit");
        let stored = fs::read(folder.join(WAITING)).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::error!(%error, "waiting accesses cannot be read: check the disk");
            }
            Vec::new()
        });
        let mut waiting = VecDeque::new();
        for line in stored.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            match serde_json::from_slice(line) {
                Ok(access) => waiting.push_back(access),
                Err(error) => tracing::warn!(%error, "a waiting access is incomplete and left out"),
            }
        }
        let (writing, recent, accessed) = (Mutex::new(()), Mutex::default(), Notify::new());
        Self { folder, settings, writing, waiting: Mutex::new(waiting), recent, accessed }
    }

    /// Adds a waiting access. After an error it waits in memory only.
    pub(crate) fn add_waiting(&self, access: ReportedAccess) -> io::Result<()> {
        // The leading line break ends a line that a crash has cut.
        let line = format!("\n{}", serde_json::to_string(&access)?);
        let mut waiting = self.waiting.lock();
        waiting.push_back(access);
        let Ok(mut file) = File::options().append(true).open(self.folder.join(WAITING)) else {
            return write_file(&self.folder, WAITING, line.as_bytes());
        };
        file.write_all(line.as_bytes())?;
        file.sync_data()
    }

    /// Removes the oldest waiting accesses.
    pub(crate) fn remove_waiting(&self, count: usize) -> io::Result<()> {
        let mut waiting = self.waiting.lock();
        let count = count.min(waiting.len());
        waiting.drain(..count);
        let lines: Result<Vec<_>, _> = waiting.iter().map(serde_json::to_string).collect();
        write_file(&self.folder, WAITING, lines?.join("\n").as_bytes())
    }

    pub(crate) fn read(&self, start: u64) -> io::Result<Vec<u8>> {
        fs::read(self.folder.join(file_name(start)))
    }

    /// Writes a fetched file, unless another task was quicker: that file may have been changed since.
    pub(crate) fn write(&self, start: u64, bytes: &[u8]) -> io::Result<()> {
        let _writing = self.writing.lock();
        if self.folder.join(file_name(start)).try_exists()? {
            return Ok(());
        }
        write_file(&self.folder, &file_name(start), bytes)
    }

    /// Returns the hash with which a complete file must end. The state or the next file has it.
    pub(crate) fn head_of(&self, chain: &Chain, start: u64) -> Option<ContentHash> {
        let next = start.saturating_add(FILE_ENTRIES);
        chain.head_at(next).or_else(|| {
            let bytes = self.read(next).ok()?;
            Some(links(bytes.split_inclusive(|byte| *byte == b'\n').next()?)?.0)
        })
    }

    /// Writes the entries of the state to files, and deletes expired files. Returns the older files
    /// that this node lacks, newest first.
    pub(crate) fn update(&self, chain: &Chain) -> io::Result<Vec<u64>> {
        let _writing = self.writing.lock();
        let listed = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let present: BTreeSet<u64> =
            listed.filter_map(|file| start_of_name(file.file_name().to_str()?)).collect();
        for start in present.range(..file_start(chain.first)) {
            fs::remove_file(self.folder.join(file_name(*start)))?;
        }
        let (open, mut missing) = (file_start(chain.end), Vec::new());
        for start in file_starts(chain.first, open).rev().filter(|it| !present.contains(it)) {
            if start < chain.stored() {
                missing.push(start);
            } else {
                let lines = chain.lines(start..start + FILE_ENTRIES);
                write_file(&self.folder, &file_name(start), lines.as_bytes())?;
            }
        }
        let found = fs::read(self.folder.join(NEWEST)).unwrap_or_default();
        let lines = chain.lines(open..chain.end);
        if found != lines.as_bytes() && follow_lines(&found).is_ok() {
            write_file(&self.folder, NEWEST, lines.as_bytes())?;
        }
        Ok(missing)
    }

    /// Checks the file that begins at a position.
    pub(crate) fn check(&self, chain: &Chain, start: u64) -> Option<AuditFault> {
        let is_newest = start == file_start(chain.end);
        let name = if is_newest { NEWEST.to_owned() } else { file_name(start) };
        let (line, problem) = match fs::read(self.folder.join(&name)) {
            Ok(bytes) if is_newest => (follow_lines(&bytes).err()?, None),
            Ok(bytes) => (corrupted_line(&bytes, self.head_of(chain, start))?, None),
            Err(_) if start == chain.end => return None,
            Err(error) => (0, Some(verdict_config::error_messages::plain_io_error(&error))),
        };
        let corrupted = || format!("line {} does not match the chain of hashes", line + 1);
        let problem = problem.unwrap_or_else(corrupted);
        Some(AuditFault { file: format!("audit/{name}"), position: start + line, problem })
    }
}
