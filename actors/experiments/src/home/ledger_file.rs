//! The file of the ledger: `VDLG [version u16] [bincode] [SHA-256 of all before]`.
//!
//! The ledger of a run with its own homes begins with `VDLH`, and also has the hosts.

use std::path::Path;

use sha2::{Digest, Sha256};
use verdict_cluster::{ClusterError, wire};
use verdict_config::Code;

use crate::ledger::Ledger;

const NAME: &str = "ledger";
const MAGIC: [u8; 4] = *b"VDLG";
const MAGIC_WITH_HOSTS: [u8; 4] = *b"VDLH";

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
            decode(body).map_err(|_| failed(&"a newer program wrote it"))
        }
        _ => {
            tracing::error!(path = %path.display(), "the ledger is corrupted: it is built again");
            Ok(Ledger::default())
        }
    }
}

fn decode(bytes: &[u8]) -> Result<Ledger, ClusterError> {
    if !bytes.starts_with(&MAGIC_WITH_HOSTS) {
        return wire::decode(MAGIC, bytes);
    }
    let (mut ledger, hosts): (Ledger, Vec<u64>) = wire::decode(MAGIC_WITH_HOSTS, bytes)?;
    ledger.hosts = Some(hosts);
    Ok(ledger)
}

pub(super) fn write(folder: &Path, ledger: &Ledger) -> Result<(), ClusterError> {
    let mut bytes = match &ledger.hosts {
        None => wire::encode(MAGIC, ledger)?,
        Some(hosts) => wire::encode(MAGIC_WITH_HOSTS, &(ledger, hosts))?,
    };
    bytes.extend(Sha256::digest(&bytes));
    let written = verdict_consensus::write_whole(folder, NAME, &bytes);
    written.map_err(|error| ClusterError::new(error.code(), error.to_string(), true))
}
