//! File transfers between an operator and this node, in pieces.
//!
//! A call of the admin actor carries at most a megabyte. So larger files (a model's folder, a
//! backup) are stored on this node during the transfer. Pieces go in order, and each can be sent
//! again. The file has no name, so that nothing is left behind when the node ends.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use verdict_api::TransferResult;
use verdict_config::Code;

/// Maximum number of transfers at one time.
const TRANSFERS_MAX: usize = 4;
/// Maximum number of uploads in one request at one time. Each takes a thread and disk space.
pub const UPLOADS_MAX: usize = 8;
/// Idle time after which a transfer may be dropped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// Purpose of a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Upload of a model's folder.
    Model,
    /// Download of a backup.
    Backup,
}

/// Progress of a transfer.
#[derive(Debug, Clone)]
pub enum Stage {
    /// The node is receiving pieces.
    Receiving,
    /// The node is processing the file.
    Working,
    /// The transfer succeeded with this result. A backup can now be read.
    Done(TransferResult),
    /// The transfer failed, with a code and a description.
    Failed(Code, String),
}

/// A file transfer.
#[derive(Debug, Clone)]
pub struct Transfer {
    /// The name of the operator.
    pub owner: String,
    /// The purpose.
    pub purpose: Purpose,
    /// The file with the pieces.
    pub file: Arc<File>,
    /// Total size in bytes. For a backup it is known once the backup is done.
    pub bytes: u64,
    /// Bytes received so far.
    pub received: u64,
    /// The progress.
    pub stage: Stage,
    touched: Instant,
}

/// Reason that a transfer cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// The operator has no transfer with this id.
    #[error("this node knows no such transfer of yours: it was ended, or idle for {} s, or begun at another node", IDLE_TIMEOUT.as_secs())]
    Unknown,
    /// Too many transfers are open.
    #[error("{TRANSFERS_MAX} transfers are under way here")]
    TooMany,
    /// The request does not fit the transfer.
    #[error("{0}")]
    Invalid(String),
    /// The disk failed.
    #[error("the node's disk: {0}")]
    Io(#[from] io::Error),
}

impl TransferError {
    /// Returns the stable error code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Unknown => Code::ObjectNotFound,
            Self::TooMany => Code::Overloaded,
            Self::Invalid(_) => Code::RequestInvalid,
            Self::Io(_) => Code::StorageFailed,
        }
    }
}

/// The open transfers of a node.
#[derive(Debug)]
pub struct Transfers {
    folder: PathBuf,
    open: Mutex<BTreeMap<String, Transfer>>,
    /// Permits for uploads in one request.
    pub uploads: Semaphore,
}

impl Transfers {
    /// Creates the set of transfers. Their files go into `folder`, which is created when needed.
    pub fn new(folder: PathBuf) -> Self {
        Self { folder, open: Mutex::default(), uploads: Semaphore::new(UPLOADS_MAX) }
    }

    /// Begins a transfer of `bytes` bytes and returns its id.
    ///
    /// # Errors
    /// Too many transfers are open, or a disk error.
    pub fn begin(
        &self,
        owner: &str,
        purpose: Purpose,
        bytes: u64,
    ) -> Result<String, TransferError> {
        let id = ulid::Ulid::generate().to_string().to_lowercase();
        let mut open = self.open.lock();
        open.retain(|_, transfer| {
            matches!(transfer.stage, Stage::Working) || transfer.touched.elapsed() < IDLE_TIMEOUT
        });
        if open.len() >= TRANSFERS_MAX {
            return Err(TransferError::TooMany);
        }
        let stage = match purpose {
            Purpose::Model => Stage::Receiving,
            Purpose::Backup => Stage::Working,
        };
        let transfer = Transfer {
            owner: owner.to_owned(),
            purpose,
            file: Arc::new(create_unnamed_file(&self.folder, &id)?),
            bytes,
            received: 0,
            stage,
            touched: Instant::now(),
        };
        open.insert(id.clone(), transfer);
        Ok(id)
    }

    /// Returns a transfer of an owner.
    ///
    /// # Errors
    /// The transfer is unknown or belongs to another owner.
    pub fn get(&self, owner: &str, id: &str) -> Result<Transfer, TransferError> {
        let mut open = self.open.lock();
        let transfer = open.get_mut(id).filter(|transfer| transfer.owner == owner);
        let transfer = transfer.ok_or(TransferError::Unknown)?;
        transfer.touched = Instant::now();
        Ok(transfer.clone())
    }

    /// Writes a piece and returns the number of received bytes. A repeated piece has no effect.
    ///
    /// # Errors
    /// The piece leaves a gap or exceeds the announced size, the transfer accepts no pieces, or a
    /// disk error.
    pub fn write(
        &self,
        owner: &str,
        id: &str,
        offset: u64,
        piece: &[u8],
    ) -> Result<u64, TransferError> {
        let transfer = self.get(owner, id)?;
        if !matches!(transfer.stage, Stage::Receiving) {
            return Err(TransferError::Invalid("the transfer takes no more pieces".to_owned()));
        }
        let end = offset.saturating_add(piece.len() as u64);
        if offset > transfer.received {
            let received = transfer.received;
            return Err(TransferError::Invalid(format!("send the bytes from {received} on first")));
        }
        if end > transfer.bytes {
            let bytes = transfer.bytes;
            return Err(TransferError::Invalid(format!("{bytes} bytes were announced")));
        }
        transfer.file.write_all_at(piece, offset)?;
        let mut open = self.open.lock();
        let transfer = open.get_mut(id).ok_or(TransferError::Unknown)?;
        transfer.received = transfer.received.max(end);
        Ok(transfer.received)
    }

    /// Reads a piece. The last piece of the file can be shorter.
    ///
    /// # Errors
    /// The file is not ready, or a disk error.
    pub fn read(
        &self,
        owner: &str,
        id: &str,
        offset: u64,
        bytes: usize,
    ) -> Result<Vec<u8>, TransferError> {
        let transfer = self.get(owner, id)?;
        if transfer.purpose != Purpose::Backup || !matches!(transfer.stage, Stage::Done(_)) {
            return Err(TransferError::Invalid("there is nothing to read yet".to_owned()));
        }
        let left = usize::try_from(transfer.bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut piece = vec![0; bytes.min(left)];
        transfer.file.read_exact_at(&mut piece, offset)?;
        Ok(piece)
    }

    /// Marks a completely received transfer as being processed and returns it. Only one of several
    /// concurrent calls succeeds.
    ///
    /// # Errors
    /// Pieces are missing, or the transfer is already being processed.
    pub fn start_processing(&self, owner: &str, id: &str) -> Result<Transfer, TransferError> {
        let mut open = self.open.lock();
        let transfer = open.get_mut(id).filter(|transfer| transfer.owner == owner);
        let transfer = transfer.ok_or(TransferError::Unknown)?;
        if !matches!(transfer.stage, Stage::Receiving) {
            return Err(TransferError::Invalid("the transfer is not receiving".to_owned()));
        }
        if transfer.received < transfer.bytes {
            let text = format!("{} of {} bytes are here", transfer.received, transfer.bytes);
            return Err(TransferError::Invalid(text));
        }
        transfer.stage = Stage::Working;
        Ok(transfer.clone())
    }

    /// Records the result of a transfer and its size in bytes.
    pub fn finish(&self, id: &str, bytes: u64, stage: Stage) {
        if let Some(transfer) = self.open.lock().get_mut(id) {
            (transfer.stage, transfer.bytes, transfer.touched) = (stage, bytes, Instant::now());
        }
    }

    /// Removes a transfer and its file.
    ///
    /// # Errors
    /// The transfer is unknown or belongs to another owner.
    pub fn end(&self, owner: &str, id: &str) -> Result<(), TransferError> {
        self.get(owner, id)?;
        self.open.lock().remove(id);
        Ok(())
    }
}

/// Creates a file and removes its name, so that the system frees it when it is closed.
fn create_unnamed_file(folder: &Path, id: &str) -> io::Result<File> {
    std::fs::create_dir_all(folder)?;
    let path = folder.join(format!("{id}.part"));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    std::fs::remove_file(&path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_arrive_in_order_and_can_be_repeated() {
        let folder = tempfile::tempdir().unwrap();
        let transfers = Transfers::new(folder.path().join("transfers"));
        let id = transfers.begin("alice", Purpose::Model, 6).unwrap();
        let write = |offset, piece: &[u8]| transfers.write("alice", &id, offset, piece);
        assert!(matches!(write(3, b"def"), Err(TransferError::Invalid(_))));
        assert_eq!(write(0, b"abc").unwrap(), 3);
        assert_eq!(write(0, b"abc").unwrap(), 3);
        assert!(matches!(transfers.start_processing("alice", &id), Err(TransferError::Invalid(_))));
        assert!(matches!(write(3, b"defg"), Err(TransferError::Invalid(_))));
        assert_eq!(write(3, b"def").unwrap(), 6);
        // Other owners cannot access the transfer.
        assert!(matches!(transfers.get("bob", &id), Err(TransferError::Unknown)));
        let transfer = transfers.start_processing("alice", &id).unwrap();
        assert!(matches!(transfers.start_processing("alice", &id), Err(TransferError::Invalid(_))));
        let mut whole = vec![0; 6];
        transfer.file.read_exact_at(&mut whole, 0).unwrap();
        assert_eq!(whole, b"abcdef");
        assert!(matches!(write(0, b"abc"), Err(TransferError::Invalid(_))));
        transfers.end("alice", &id).unwrap();
        assert!(matches!(transfers.get("alice", &id), Err(TransferError::Unknown)));
        // No file is left in the folder.
        assert_eq!(std::fs::read_dir(folder.path().join("transfers")).unwrap().count(), 0);
    }

    #[test]
    fn the_number_of_transfers_is_limited() {
        let folder = tempfile::tempdir().unwrap();
        let transfers = Transfers::new(folder.path().to_owned());
        let begin = || transfers.begin("alice", Purpose::Backup, 0);
        let ids: Vec<String> = (0..TRANSFERS_MAX).map(|_| begin().unwrap()).collect();
        assert!(matches!(begin(), Err(TransferError::TooMany)));
        transfers.end("alice", &ids[0]).unwrap();
        assert!(begin().is_ok());
    }
}
