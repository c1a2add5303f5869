//! The bytes of a downloaded file, read in blocks so that an absurd value ends the import early.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use verdict_config::Code;

use crate::{Failure, data};

const FILE_BYTES_MAX: u64 = 1 << 30;
const BLOCK_BYTES: usize = 1 << 20;

/// Returns whether a value can end in a block. `first` is the first sign of the file.
fn has_end_of_value(block: &[u8], first: Option<u8>) -> bool {
    let has_any = |signs: &[u8]| signs.iter().any(|sign| block.contains(sign));
    match first {
        Some(b'<') => has_any(b"<"),
        Some(b'{') => has_any(b"\"") && has_any(b",}"),
        _ => has_any(b"\n\r") && has_any(b",;\t"),
    }
}

pub fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let unreadable = |error: std::io::Error| Failure::new(data::unreadable(path, &error));
    let too_large = |cause: &str| {
        Failure::new(format!("{}: {cause}", path.display())).with_code(Code::LimitExceeded)
    };
    let file = File::open(path).map_err(unreadable)?;
    let size = file.metadata().map_err(unreadable)?.len();

    let mut bytes = Vec::new();
    loop {
        let start = bytes.len();
        if size.max(start as u64) > FILE_BYTES_MAX {
            return Err(too_large("a file has at most 1 GiB"));
        }
        let count = (&file).take(BLOCK_BYTES as u64).read_to_end(&mut bytes).map_err(unreadable)?;
        if count < BLOCK_BYTES {
            return Ok(bytes);
        }

        let first = bytes[..BLOCK_BYTES].iter().copied().find(u8::is_ascii_graphic);
        if !has_end_of_value(&bytes[start..], first) {
            return Err(too_large(&format!(
                "a name or another value at byte {start} is longer than 1 MiB: check the download"
            )));
        }
    }
}
