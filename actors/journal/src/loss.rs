//! Detection of segments that are gone although retention has not dropped them.
//!
//! Segments have consecutive numbers. The file `dropped` lists the ranges of numbers that are absent
//! for a known reason, one `FIRST LAST` in each line. Without the file, a start detects nothing.

use std::ops::RangeInclusive;
use std::path::Path;

use super::core::JournalCore;
use super::{Journal, JournalError, JournalRole, files, segment};

const FILE_NAME: &str = "dropped";

/// Returns the ranges from 1 on that sorted numbers leave out.
fn find_gaps(numbers: impl Iterator<Item = u64>) -> Vec<RangeInclusive<u64>> {
    let mut previous = 0_u64;
    let gap_before = |number: u64| {
        std::mem::replace(&mut previous, number).saturating_add(1)..=number.saturating_sub(1)
    };
    numbers.map(gap_before).filter(|gap| !gap.is_empty()).collect()
}

/// Describes the segments that a folder has lost. `numbers` are those that it has, and `synced` is
/// the newest one that was durable.
pub fn find_loss(folder: &Path, numbers: &[u64], synced: u64) -> Option<String> {
    let text = std::fs::read_to_string(folder.join(FILE_NAME)).ok()?;
    let Some(newest) = numbers.last() else {
        return Some("its folder, or every segment in it, is gone".to_owned());
    };
    let read_range = |line: &str| {
        let (first, last) = line.split_once(' ')?;
        Some(first.parse::<u64>().ok()?..=last.parse().ok()?)
    };
    let dropped: Vec<_> = text.lines().map(read_range).collect::<Option<_>>()?;
    let end = synced.max(*newest).saturating_add(1);
    let first_lost =
        find_gaps(numbers.iter().copied().chain([end])).into_iter().find_map(|gap| {
            let known = dropped.iter().find(|range| range.contains(gap.start()));
            let first = known.map_or(*gap.start(), |range| range.end().saturating_add(1));
            gap.contains(&first).then_some(first)
        })?;
    Some(format!("segment {first_lost} is gone"))
}

/// Makes the next start report that an empty folder replaces a lost one.
pub fn note_lost_folder(folder: &Path) -> Result<(), JournalError> {
    files::replace_file(folder, FILE_NAME, b"")
}

/// Removes the list, so that the next start accepts any gap. It works on a full disk.
pub fn forget_dropped(folder: &Path) {
    let _ = std::fs::remove_file(folder.join(FILE_NAME));
}

impl JournalCore {
    /// Stores the present gaps as known ones. Retention calls it before it removes a file.
    pub fn store_dropped(&self) {
        if self.role != JournalRole::Own {
            return;
        }
        let gaps = find_gaps(self.segments.read().iter().map(|segment| segment.number));
        let lines = gaps.iter().map(|gap| format!("{} {}\n", gap.start(), gap.end()));
        let stored =
            files::replace_file(&self.folder, FILE_NAME, lines.collect::<String>().as_bytes());
        if stored.is_err() {
            forget_dropped(&self.folder);
        }
    }

    /// Detects that somebody has removed the folder or the oldest segment of the running journal.
    pub fn check_oldest_file(&self) {
        let _turn = self.upkeep.lock();
        let Some(oldest) = self.segments.read().first().cloned() else { return };
        let name = oldest.with_pack(|pack| pack.name.index());
        let name = name.unwrap_or_else(|| segment::name(oldest.number));
        if self.role == JournalRole::Own && matches!(self.folder.join(name).try_exists(), Ok(false))
        {
            self.report_loss(&format!("segment {} is gone", oldest.number));
        }
    }

    /// Logs the first loss of this run, and keeps it for the node's status.
    pub fn report_loss(&self, loss: &str) {
        let text = format!(
            "the journal has lost records: {loss}. Check the volume, and whatever cleans the state \
             folder; a backup in a store has the records until its time"
        );
        if self.loss.set(text).is_ok() {
            tracing::error!(
                folder = %self.folder.display(),
                loss,
                "the journal has lost records: check the volume; the node goes on without them"
            );
        }
    }
}

impl Journal {
    /// Returns a sentence about files that were gone at this start, or that have gone since.
    #[must_use]
    pub fn loss(&self) -> Option<String> {
        self.core().loss.get().cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_gap_that_retention_has_not_made_is_a_loss() {
        let folder = tempfile::tempdir().unwrap();
        let find = |numbers: &[u64], synced| find_loss(folder.path(), numbers, synced);
        assert_eq!(find(&[7], 0), None);
        std::fs::write(folder.path().join(FILE_NAME), "1 2\n5 5\n").unwrap();
        assert_eq!(find(&[3, 4, 6, 7], 7), None);
        assert_eq!(find(&[2, 3, 4, 6], 0), None);
        assert_eq!(find(&[4, 6], 6).unwrap(), "segment 3 is gone");
        assert_eq!(find(&[3, 6], 6).unwrap(), "segment 4 is gone");
        assert_eq!(find(&[3, 4, 6], 7).unwrap(), "segment 7 is gone");
        assert!(find(&[], 0).is_some());
    }
}
