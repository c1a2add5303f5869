//! Detection of segments that are gone although retention has not dropped them.
//!
//! Segments have consecutive numbers. The file `dropped` lists the ranges of numbers that are absent
//! for a known reason, one `FIRST LAST` in each line. Without the file, a start detects nothing.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use verdict_disk::parse_text;
use verdict_disk::state_files::DROPPED;

use super::core::JournalCore;
use super::pack::Pack;
use super::tombstones;
use super::{CorruptedRange, Journal, JournalError, JournalPart, JournalRole, segment};

/// The most lost segments that a start lists.
const LOST_MAX: usize = 1 << 17;

/// Returns the ranges from 1 on that sorted runs of numbers leave out.
fn find_gaps(runs: impl Iterator<Item = RangeInclusive<u64>>) -> Vec<RangeInclusive<u64>> {
    let mut previous = 0_u64;
    let gap_before = |run: RangeInclusive<u64>| {
        let gap = previous.saturating_add(1)..=run.start().saturating_sub(1);
        previous = previous.max(*run.end());
        gap
    };
    runs.map(gap_before).filter(|gap| !gap.is_empty()).collect()
}

/// Adds the numbers of segments as runs of consecutive ones. Gaps are rare, so it bisects.
fn add_runs(segments: &[Arc<segment::Segment>], runs: &mut Vec<RangeInclusive<u64>>) {
    let Some((first, last)) = segments.first().zip(segments.last()) else { return };
    if last.number - first.number < segments.len() as u64 {
        runs.push(first.number..=last.number);
    } else {
        let (older, newer) = segments.split_at(segments.len() / 2);
        add_runs(older, runs);
        add_runs(newer, runs);
    }
}

fn parse_ranges(body: &[u8]) -> Result<Vec<RangeInclusive<u64>>, String> {
    let mut ranges = Vec::new();
    for line in String::from_utf8_lossy(body).lines() {
        let (first, last) = line.split_once(' ').ok_or("expected two numbers in a line")?;
        ranges.push(parse_text(first.as_bytes())?..=parse_text(last.as_bytes())?);
    }

    Ok(ranges)
}

/// Returns the numbers of the segments that a folder has lost. `numbers` are those that it has, and
/// `synced` is the newest one that was durable.
pub fn find_lost(folder: &Path, numbers: &[u64], synced: u64) -> Vec<u64> {
    let Some(dropped) = DROPPED.read(folder, parse_ranges).intact() else { return Vec::new() };

    let end = numbers.iter().copied().fold(synced, u64::max).saturating_add(1);
    let mut lost = Vec::new();
    for gap in find_gaps(numbers.iter().copied().chain([end]).map(|number| number..=number)) {
        let mut next = *gap.start();
        while gap.contains(&next) && lost.len() < LOST_MAX {
            let known = dropped.iter().find(|range| range.contains(&next));
            lost.extend(known.is_none().then_some(next));
            next = known.map_or(next, |range| *range.end()).saturating_add(1);
        }
    }
    lost
}

/// Describes the segments that a folder has lost.
pub fn find_loss(folder: &Path, numbers: &[u64], synced: u64) -> Option<String> {
    if numbers.is_empty() && DROPPED.path(folder).exists() {
        return Some("its folder, or every segment in it, is gone".to_owned());
    }
    find_lost(folder, numbers, synced).first().map(|number| format!("segment {number} is gone"))
}

/// Makes the next start report that an empty folder replaces a lost one.
pub fn note_lost_folder(folder: &Path) -> Result<(), JournalError> {
    Ok(DROPPED.write(folder, b"")?)
}

/// Removes the list, so that the next start accepts any gap. It works on a full disk.
pub fn forget_dropped(folder: &Path) {
    let _ = std::fs::remove_file(DROPPED.path(folder));
}

impl JournalCore {
    /// Stores the present gaps as known ones. Retention calls it before it removes a file.
    pub fn store_dropped(&self) {
        if self.role == JournalRole::Copy {
            return;
        }
        let repairs = self.repairs();
        let mut runs = Vec::new();
        add_runs(&self.segments.read(), &mut runs);
        for part in repairs.pending.keys().chain(repairs.lost.keys()) {
            if let JournalPart::Segment(number) = part {
                runs.push(*number..=*number);
            }
        }
        runs.sort_by_key(|run| *run.start());
        let gaps = find_gaps(runs.into_iter());
        let lines = gaps.iter().map(|gap| format!("{} {}\n", gap.start(), gap.end()));
        let stored = DROPPED.write(&self.folder, lines.collect::<String>().as_bytes());
        if stored.is_err() {
            forget_dropped(&self.folder);
        }
        self.note_change();
    }

    /// Puts what a start has found on the list of repairs.
    pub fn note_start(&self, lacking: Vec<(u64, u64)>, damage: &[CorruptedRange]) {
        let lacking =
            lacking.into_iter().map(|(number, length)| (JournalPart::Segment(number), length));
        let corrupted = damage.iter().filter_map(|range| {
            let end = match range.file.as_str() {
                tombstones::FILE_NAME => u64::MAX,
                name if name.ends_with(".vj") => range.offset + range.bytes,
                _ => 0,
            };
            Some((JournalPart::of(&range.file)?, end))
        });
        self.update_repairs(|repairs| {
            for (part, length) in lacking.chain(corrupted) {
                let wanted = repairs.pending.entry(part).or_default();
                *wanted = length.max(*wanted);
            }
        });
    }

    /// Ends the report of a loss once all segments are repaired.
    pub fn forget_loss(&self) {
        let repairs = self.repairs();
        if repairs.pending_segments().next().is_none() && !self.has_given_up.load(Ordering::Acquire)
        {
            *self.loss.lock() = None;
        }
    }

    /// Detects that somebody has removed the folder or the oldest segment of the running journal.
    pub fn check_oldest_file(&self) {
        let _turn = self.upkeep.lock();
        let Some(oldest) = self.segments.read().first().cloned() else { return };
        let needed =
            |pack: &Pack| if pack.is_local() { pack.name.blocks() } else { pack.name.index() };
        let name = oldest.with_pack(needed);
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
        let mut known = self.loss.lock();
        if known.is_none() {
            *known = Some(text);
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
        self.core().loss.lock().clone()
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
        std::fs::write(DROPPED.path(folder.path()), "1 2\n5 5\n").unwrap();
        assert_eq!(find(&[3, 4, 6, 7], 7), None);
        assert_eq!(find(&[2, 3, 4, 6], 0), None);
        assert_eq!(find(&[4, 6], 6).unwrap(), "segment 3 is gone");
        assert_eq!(find(&[3, 6], 6).unwrap(), "segment 4 is gone");
        assert_eq!(find(&[3, 4, 6], 7).unwrap(), "segment 7 is gone");
        assert!(find(&[], 0).is_some());
    }
}
