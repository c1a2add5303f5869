//! Conversion of every format to CSV or JSON lines in UTF-8, in temporary files without a name.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;
use verdict_values::{Code, Fault};

use crate::{json, parquet_files, spreadsheet, unreadable};

/// A packed file may grow to this many times its size, or to [`UNPACKED_BYTES_FREE`] if that is more.
const GROWTH_MAX: u64 = 200;
const UNPACKED_BYTES_FREE: u64 = 256 << 20;
/// Maximum size of a table, also from standard input.
const BYTES_MAX: u64 = 64 << 30;

/// A table as text.
pub struct Text {
    pub file: File,
    pub is_json: bool,
}

/// A temporary file that refuses to grow beyond a limit.
pub struct Spool {
    file: BufWriter<File>,
    written: u64,
    limit: u64,
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.written + bytes.len() as u64 > self.limit {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.file.write(bytes).inspect(|count| self.written += *count as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Returns a temporary file with the bytes that `fill` writes.
fn spool(limit: u64, fill: impl FnOnce(&mut Spool) -> io::Result<()>) -> Result<File, Fault> {
    let write = || {
        let mut spool = Spool { file: BufWriter::new(tempfile::tempfile()?), written: 0, limit };
        fill(&mut spool)?;
        let mut file = spool.file.into_inner()?;
        file.rewind().map(|()| file)
    };
    write().map_err(|error: io::Error| match error.kind() {
        io::ErrorKind::FileTooLarge => {
            let message = format!(
                "the table has more than {} MiB when it is unpacked: split it, or save it as plain CSV",
                limit >> 20
            );
            Fault::new(Code::LimitExceeded, "", message)
        }
        io::ErrorKind::StorageFull => unreadable("the folder for temporary files is full: set TMPDIR"),
        _ => unreadable(error),
    })
}

/// Copies a stream, because the survey reads a table twice.
pub fn copy(mut stream: impl Read) -> Result<File, Fault> {
    spool(BYTES_MAX, |to| io::copy(&mut stream, to).map(drop))
}

/// Returns the first bytes, and rewinds the file.
fn head(mut file: &File) -> Result<Vec<u8>, Fault> {
    let mut head = Vec::new();
    file.rewind().and_then(|()| file.take(4_096).read_to_end(&mut head)).map_err(unreadable)?;
    file.rewind().map_err(unreadable)?;
    Ok(head)
}

/// Recognises the format by the content.
pub fn unpack(
    mut file: File,
    sheet: Option<&str>,
    encoding: Option<&'static Encoding>,
    notes: &mut Vec<String>,
) -> Result<Text, Fault> {
    let bytes = file.metadata().map_err(unreadable)?.len();
    let limit = bytes.saturating_mul(GROWTH_MAX).clamp(UNPACKED_BYTES_FREE, BYTES_MAX);
    if head(&file)?.starts_with(b"\x1f\x8b") {
        let mut unpacked = flate2::read::MultiGzDecoder::new(file);
        file = spool(limit, |to| io::copy(&mut unpacked, to).map(drop))?;
    }
    let start = head(&file)?;
    if start.starts_with(b"PK\x03\x04") {
        let file = spool(limit, |to| spreadsheet::to_csv(file, sheet, limit, notes, to))?;
        return Ok(Text { file, is_json: false });
    }
    if sheet.is_some() {
        notes.push("--sheet is ignored, because the file is no spreadsheet".to_owned());
    }
    if start.starts_with(b"PAR1\x15") {
        let file = spool(limit, |to| {
            // JSON repeats the names in every row, so only the values count against the limit.
            to.limit = BYTES_MAX;
            parquet_files::to_json_lines(file, limit, notes, to)
        })?;
        return Ok(Text { file, is_json: true });
    }
    let file = decode(file, encoding)?;
    let start = head(&file)?;
    let text = start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&start);
    let mark = (start.len() - text.len()) as u64;
    let mut signs = text.iter().filter(|byte| !byte.is_ascii_whitespace());
    match (signs.next(), signs.next()) {
        (Some(b'['), Some(b'{' | b']')) => {
            (&file).seek(io::SeekFrom::Start(mark)).map_err(unreadable)?;
            let file = spool(BYTES_MAX, |to| json::list_to_lines(BufReader::new(file), to))?;
            Ok(Text { file, is_json: true })
        }
        (first, second) => Ok(Text {
            file,
            is_json: first == Some(&b'{') && matches!(second, Some(b'"' | b'}') | None),
        }),
    }
}

/// Converts a text to UTF-8. A byte-order mark goes before the stated encoding.
fn decode(file: File, stated: Option<&'static Encoding>) -> Result<File, Fault> {
    let marked = Encoding::for_bom(&head(&file)?).map(|(encoding, _)| encoding);
    match marked.or(stated).filter(|encoding| *encoding != UTF_8) {
        Some(encoding) => {
            copy(DecodeReaderBytesBuilder::new().encoding(Some(encoding)).build(file))
        }
        None => Ok(file),
    }
}
