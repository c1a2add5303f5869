//! Packing and unpacking of folders as tar streams. At most one buffer of a file is in memory.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

/// Maximum bytes between the contents of two files. The library reads a long name into memory.
pub const HEADERS_BYTES_MAX: u64 = 64 << 10;

/// Appends bytes under a path. The header contains only the path, the size and the mode.
///
/// # Errors
/// A write error.
pub fn append(
    tar: &mut tar::Builder<impl Write>,
    path: &str,
    size: u64,
    content: impl Read,
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o644);
    header.set_cksum();
    // A file that has shrunk meanwhile would shift everything behind it.
    let mut content = Counted { content: content.take(size), bytes: 0 };
    tar.append_data(&mut header, path, &mut content)?;
    if content.bytes != size {
        let text = format!("{path} has {} bytes where {size} were announced", content.bytes);
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
    }
    Ok(())
}

struct Counted<R> {
    content: R,
    bytes: u64,
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.content.read(buffer)?;
        self.bytes += read as u64;
        Ok(read)
    }
}

/// A reader that fails when its allowance is used up.
struct Bounded<'a, R> {
    from: R,
    allowance: &'a Cell<u64>,
}

impl<R: Read> Read for Bounded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let allowance = self.allowance.get();
        if allowance == 0 {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a header is too long"));
        }
        let read = self.from.by_ref().take(allowance).read(buffer)?;
        self.allowance.set(allowance - read as u64);
        Ok(read)
    }
}

/// Appends a file from disk.
///
/// # Errors
/// A read or write error.
pub fn append_file(tar: &mut tar::Builder<impl Write>, path: &str, place: &Path) -> io::Result<()> {
    let file = File::open(place)?;
    let size = file.metadata()?.len();
    append(tar, path, size, file)
}

/// Calls `each` for every file of an archive, with its path. Rejects entries that are neither plain
/// files nor folders.
///
/// # Errors
/// The stream is not a tar stream, or an error of `each`.
pub fn each_file<E: From<io::Error>>(
    archive: impl Read,
    mut each: impl FnMut(&str, &mut dyn Read) -> Result<(), E>,
) -> Result<(), E> {
    let allowance = Cell::new(HEADERS_BYTES_MAX);
    let mut archive = tar::Archive::new(Bounded { from: archive, allowance: &allowance });
    for entry in archive.entries()? {
        let mut entry = entry?;
        let kind = entry.header().entry_type();
        if kind.is_dir() {
            allowance.set(HEADERS_BYTES_MAX);
            continue;
        }
        if !kind.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "only plain files").into());
        }
        let path = entry.path()?.to_string_lossy().into_owned();
        allowance.set(u64::MAX);
        each(path.trim_start_matches("./"), &mut entry)?;
        io::copy(&mut entry, &mut io::sink())?;
        allowance.set(HEADERS_BYTES_MAX);
    }
    Ok(())
}

/// Writes a folder's files from disk as a tar stream.
///
/// # Errors
/// A read or write error.
pub fn pack_folder(to: impl Write, files: &[(String, std::path::PathBuf)]) -> io::Result<()> {
    let mut tar = tar::Builder::new(to);
    files.iter().try_for_each(|(path, place)| append_file(&mut tar, path, place))?;
    tar.finish()
}
