//! The check whether a full disk has room again.

use std::io::{self, Write};
use std::path::PathBuf;

use verdict_config::settings::Settings;
use verdict_consensus::is_disk_full;
use verdict_journal::{disk_space, room_to_resume};

/// The bytes that the disk must take before a start is worth a try.
const PROBE_BYTES: usize = 4 << 20;

/// The disk of a node's state folder.
#[derive(Clone)]
pub(super) struct Disk {
    data_dir: PathBuf,
    segment_bytes: u64,
    /// The process's limit on the size of a file, at its start.
    file_limit: Option<u64>,
}

impl Disk {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            data_dir: PathBuf::from(&settings.node.data_dir),
            segment_bytes: settings.journal.segment_bytes,
            file_limit: read_file_limit(),
        }
    }

    /// Returns whether each failure was a lack of space that has ended. Blocking.
    pub(super) fn has_room_after(&self, failures: &[String]) -> bool {
        failures.iter().all(|failure| self.may_have_ended(failure)) && self.probe().is_ok()
    }

    fn may_have_ended(&self, failure: &str) -> bool {
        let has_same_limit = self.file_limit.is_some() && self.file_limit == read_file_limit();
        if !is_disk_full(failure) || (failure.contains("File too large") && has_same_limit) {
            return false;
        }

        // The log and the journal may each have a volume of their own.
        let segment_room = room_to_resume(failure, self.segment_bytes).unwrap_or(0);
        self.free_bytes("journal") >= segment_room.max(PROBE_BYTES as u64)
            && self.free_bytes("raft") >= PROBE_BYTES as u64
    }

    fn free_bytes(&self, folder: &str) -> u64 {
        disk_space(&self.data_dir.join(folder)).map_or(u64::MAX, |(free, _)| free)
    }

    /// Writes a file without a name. Only that reveals a quota, or a lack of inodes.
    fn probe(&self) -> io::Result<()> {
        let mut file = tempfile::tempfile_in(&self.data_dir)?;
        file.write_all(&vec![1; PROBE_BYTES])?;
        file.sync_data()
    }
}

fn read_file_limit() -> Option<u64> {
    rlimit::Resource::FSIZE.get_soft().ok().filter(|bytes| *bytes != rlimit::INFINITY)
}

#[cfg(test)]
mod tests {
    use verdict_config::Code;
    use verdict_consensus::disk_failure;

    use super::*;
    use crate::node_error::state_error;

    #[test]
    fn only_a_lack_of_space_ends_by_itself() {
        let folder = tempfile::tempdir().unwrap();
        let disk =
            Disk { data_dir: folder.path().to_owned(), segment_bytes: 1 << 60, file_limit: None };
        let full = || disk_failure("No space left on device (os error 28)");
        let broken = || disk_failure("Input/output error (os error 5)");

        assert!(disk.has_room_after(&[full(), disk_failure("Disk quota exceeded")]));
        assert!(!disk.has_room_after(&[full(), broken()]));

        let failed_start = state_error(Code::StorageFailed, &"Input/output error");
        assert!(!disk.has_room_after(&[failed_start.to_string()]));

        let refused_segment = disk_failure("No space left on device beside the reserve");
        assert!(!disk.has_room_after(&[refused_segment]));

        folder.close().unwrap();
        assert!(!disk.has_room_after(&[full()]), "the probe cannot be written");
    }
}
