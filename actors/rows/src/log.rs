//! The log of the newest records, with one sync for all writers that wait.
//!
//! Records have consecutive numbers, and a frame begins with the number before its first record.
//! After each sync the log appends a frame without records. A torn tail was never acknowledged and
//! has no such frame after it. A corrupted frame has one, and so leaves a gap in the numbers.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::error::RowsError;
use crate::folder::{Folder, log_name};
use crate::frame;

#[derive(Debug)]
pub(crate) struct Log {
    /// Records that are not written yet. Each writer waits for its own, which bounds them.
    queue: Mutex<Queue>,
    file: Mutex<LogFile>,
    /// The bytes of records that no flush has moved yet.
    pub unflushed_bytes: AtomicU64,
    failure: OnceLock<RowsError>,
}

#[derive(Debug)]
struct Queue {
    records: Vec<u8>,
    sequence: u64,
}

#[derive(Debug)]
struct LogFile {
    file: File,
    path: PathBuf,
    number: u64,
    bytes: u64,
    /// The numbers of the record before this file, and of its last one.
    start: u64,
    sequence: u64,
}

fn numbered_frame(sequence: u64, records: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame::write(&[&sequence.to_le_bytes(), records].concat(), &mut bytes);
    bytes
}

impl LogFile {
    fn create(folder: &Folder, number: u64, sequence: u64) -> Result<Self, RowsError> {
        let (name, mark) = (log_name(number), numbered_frame(sequence, &[]));
        let file = folder.write(&name, 0, &mark)?;
        folder.sync()?;
        let (path, bytes) = (folder.path.join(name), mark.len() as u64);
        Ok(Self { file, path, number, bytes, start: sequence, sequence })
    }

    fn append(&mut self, records: &[u8]) -> std::io::Result<()> {
        let frame = numbered_frame(self.sequence, records);
        self.file.write_all_at(&frame, self.bytes)?;
        self.bytes += frame.len() as u64;
        Ok(())
    }

    fn commit(&mut self, queue: &Queue) -> std::io::Result<()> {
        self.append(&queue.records)?;
        self.file.sync_data()?;
        self.sequence = queue.sequence;
        self.append(&[])
    }
}

impl Log {
    /// Creates the log with this number. Its first record follows `sequence`.
    pub(crate) fn create(folder: &Folder, number: u64, sequence: u64) -> Result<Self, RowsError> {
        Ok(Self {
            queue: Mutex::new(Queue { records: Vec::new(), sequence }),
            file: Mutex::new(LogFile::create(folder, number, sequence)?),
            unflushed_bytes: AtomicU64::new(0),
            failure: OnceLock::new(),
        })
    }

    /// Queues one record, and returns its number.
    pub(crate) fn push(&self, record: &[u8]) -> u64 {
        self.unflushed_bytes.fetch_add(record.len() as u64, Ordering::Relaxed);
        let mut queue = self.queue.lock();
        queue.records.extend_from_slice(record);
        queue.sequence += 1;
        queue.sequence
    }

    /// Returns when all records that any thread has queued so far are synced.
    pub(crate) fn commit(&self) -> Result<(), RowsError> {
        let mut file = self.file.lock();
        self.check()?;
        let taken = {
            let mut queue = self.queue.lock();
            Queue { records: std::mem::take(&mut queue.records), sequence: queue.sequence }
        };
        if taken.records.is_empty() {
            return Ok(());
        }
        file.commit(&taken).map_err(|error| self.fail(RowsError::io(&file.path)(error)))
    }

    /// Continues in a file without records. Returns its number, and that of the record before it.
    pub(crate) fn rotate(&self, folder: &Folder) -> Result<(u64, u64), RowsError> {
        // Queued records may belong to a unit that is erased, so they go to the old file.
        self.commit()?;
        let mut file = self.file.lock();
        if file.sequence > file.start {
            *file = LogFile::create(folder, file.number + 1, file.sequence)?;
        }
        Ok((file.number, file.start))
    }

    /// Ends the log for good. After a failed sync the content of the file is unknown.
    pub(crate) fn fail(&self, error: RowsError) -> RowsError {
        tracing::error!(%error, "store of rows failed");
        self.failure.get_or_init(|| error).clone()
    }

    pub(crate) fn check(&self) -> Result<(), RowsError> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }
}
