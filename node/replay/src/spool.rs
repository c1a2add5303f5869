//! A temporary file of values, which takes the place of a node's journal. So memory does not grow with
//! the history.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;
use verdict_config::{Code, Fault};

const LENGTH_BYTES: usize = size_of::<u64>();
const BUFFER_BYTES: usize = 1 << 16;

/// A file without a name, which ends with the process. Each value follows its length.
pub(crate) struct Spool {
    file: BufWriter<File>,
    end: u64,
    /// Whether a read has moved the file's position.
    has_moved: bool,
}

/// A reader of the values from an offset on.
pub(crate) struct Scan<'a> {
    file: BufReader<&'a File>,
    /// The offset of the next value.
    pub offset: u64,
    end: u64,
    bytes: Vec<u8>,
}

impl Spool {
    pub fn create() -> Result<Self, Fault> {
        let file = tempfile::tempfile().map_err(disk_fault)?;
        Ok(Self { file: BufWriter::with_capacity(BUFFER_BYTES, file), end: 0, has_moved: false })
    }

    /// Adds a value, and returns its offset.
    pub fn append(&mut self, value: &impl Serialize) -> Result<u64, Fault> {
        let bytes = bincode::serde::encode_to_vec(value, bincode::config::standard());
        bytes.map_err(io::Error::other).and_then(|bytes| self.write(&bytes)).map_err(disk_fault)
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<u64> {
        let offset = self.end;
        if std::mem::take(&mut self.has_moved) {
            self.file.seek(SeekFrom::Start(offset))?;
        }

        self.file.write_all(&(bytes.len() as u64).to_le_bytes())?;
        self.file.write_all(bytes)?;
        self.end += (LENGTH_BYTES + bytes.len()) as u64;
        Ok(offset)
    }

    pub fn scan(&mut self, offset: u64) -> Result<Scan<'_>, Fault> {
        self.has_moved = true;
        self.file.seek(SeekFrom::Start(offset)).map_err(disk_fault)?;
        let file = BufReader::new(self.file.get_ref());
        Ok(Scan { file, offset, end: self.end, bytes: Vec::new() })
    }
}

impl Scan<'_> {
    pub fn read<T: DeserializeOwned>(&mut self) -> Result<Option<T>, Fault> {
        if self.offset >= self.end {
            return Ok(None);
        }

        self.fill().map_err(disk_fault)?;
        let decoded = bincode::serde::decode_from_slice(&self.bytes, bincode::config::standard());
        let (value, _) = decoded.map_err(|error| disk_fault(io::Error::other(error)))?;
        Ok(Some(value))
    }

    fn fill(&mut self) -> io::Result<()> {
        let mut length = [0; LENGTH_BYTES];
        self.file.read_exact(&mut length)?;
        let length = u64::from_le_bytes(length).min(self.end - self.offset);

        self.bytes.resize(length as usize, 0);
        self.offset += LENGTH_BYTES as u64 + length;
        self.file.read_exact(&mut self.bytes)
    }
}

fn disk_fault(error: io::Error) -> Fault {
    let message = format!("the replay cannot store its rows ({error}): check the disk, and TMPDIR");
    Fault::new(Code::Internal, "", message)
}
