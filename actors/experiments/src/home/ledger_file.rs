//! The file of the ledger: `VDLG [version u16] [bincode] [SHA-256 of all before]`.
//!
//! The ledger of a run with its own homes begins with `VDLH`, and also has the hosts.

use std::path::Path;

use verdict_cluster::{ClusterError, wire};
use verdict_config::Code;
use verdict_consensus::LogError;
use verdict_disk::state_files::ROWS_LEDGER;

use crate::ledger::Ledger;

const MAGIC: [u8; 4] = *b"VDLG";
const MAGIC_WITH_HOSTS: [u8; 4] = *b"VDLH";

/// Reads the ledger. An absent or corrupted one is empty: it claims nothing, and the node merges
/// the other copies again.
pub(super) fn read(folder: &Path) -> Result<Ledger, ClusterError> {
    let failed = |detail: String| ClusterError::new(Code::StorageFailed, detail, false);
    let stored = ROWS_LEDGER
        .try_read(folder, |body| Ok(body.to_vec()))
        .map_err(|error| failed(error.to_string()))?;
    let Some(body) = stored.intact() else { return Ok(Ledger::default()) };

    // The checksum matches, so a body that cannot be decoded is not corrupted.
    decode(&body).map_err(|_| {
        let path = ROWS_LEDGER.path(folder);
        failed(format!("{} cannot be read: a newer program wrote it", path.display()))
    })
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
    let body = match &ledger.hosts {
        None => wire::encode(MAGIC, ledger)?,
        Some(hosts) => wire::encode(MAGIC_WITH_HOSTS, &(ledger, hosts))?,
    };

    let written = ROWS_LEDGER.write(folder, &body).map_err(LogError::from);
    written.map_err(|error| ClusterError::new(error.code(), error.to_string(), true))
}
