//! The file of the ledger: `VDLG [version u16] [bincode] [SHA-256 of all before]`.

use std::path::Path;

use sha2::{Digest, Sha256};
use verdict_config::Code;

use crate::ledger::Ledger;
use crate::{ClusterError, wire};

const NAME: &str = "ledger";
const MAGIC: [u8; 4] = *b"VDLG";

/// Reads the ledger. An absent or corrupted one is empty: it claims nothing, and the node merges
/// the other copies again.
pub(super) fn read(folder: &Path) -> Result<Ledger, ClusterError> {
    let path = folder.join(NAME);
    let failed = |reason: &dyn std::fmt::Display| {
        let detail = format!("{} cannot be read: {reason}", path.display());
        ClusterError::new(Code::StorageFailed, detail, false)
    };
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Ledger::default()),
        Err(error) => return Err(failed(&error)),
    };
    match bytes.split_last_chunk::<32>() {
        Some((body, hash)) if Sha256::digest(body)[..] == hash[..] => {
            wire::decode(MAGIC, body).map_err(|_| failed(&"a newer program wrote it"))
        }
        _ => {
            tracing::error!(path = %path.display(), "the ledger is corrupted: it is built again");
            Ok(Ledger::default())
        }
    }
}

pub(super) fn write(folder: &Path, ledger: &Ledger) -> Result<(), ClusterError> {
    let mut bytes = wire::encode(MAGIC, ledger)?;
    bytes.extend(Sha256::digest(&bytes));
    let written = verdict_consensus::write_whole(folder, NAME, &bytes);
    written.map_err(|error| ClusterError::new(error.code(), error.to_string(), true))
}
