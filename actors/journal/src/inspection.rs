//! Counts of what a journal holds, by which a restored backup is compared with its original.

use serde::{Deserialize, Serialize};

use super::event_part::Parts;
use super::frame::{KIND_ENCRYPTED_OUTCOME, KIND_OUTCOME};
use super::{Journal, JournalError, Place, Sensitive};

/// The frames that the indexes of a journal list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    /// Records of decisions, exposures and imported events.
    pub records: u64,
    /// Outcomes, samples and window events.
    pub others: u64,
    /// The outcomes among the frames that were read.
    pub outcomes: u64,
    /// The read records whose unit is erased.
    pub erased: u64,
}

impl Journal {
    /// Counts the frames before `end`. With `reads` it also reads and decrypts each. Blocking.
    ///
    /// # Errors
    /// An index, a frame or its key cannot be read.
    pub fn inspect(&self, end: Place, reads: bool) -> Result<Contents, JournalError> {
        let (core, mut contents) = (self.core(), Contents::default());
        for segment in core.newest_first() {
            let range = Place::new(segment.number, 0)..Place::new(segment.number + 1, 0).min(end);
            let mut offsets: Vec<u32> = core.with_columns(&segment, |columns| {
                columns.rows.iter().map(|row| row.offset).collect()
            })?;
            offsets.retain(|offset| range.contains(&Place::new(segment.number, *offset)));
            contents.records += offsets.len() as u64;
            for offset in offsets.into_iter().filter(|_| reads) {
                let record = core.record_at(&segment, offset)?;
                contents.erased += u64::from(record.sensitive == Sensitive::Erased);
            }
            let mut next = range.start;
            while next < range.end {
                let page = self.outcome_rows(&(next..range.end))?;
                contents.others += page.rows.len() as u64;
                for (place, _) in page.rows.iter().filter(|_| reads) {
                    let offset = place.offset();
                    let damaged =
                        |text: String| JournalError::corrupted(&segment.path, offset.into(), text);
                    let (kind, payload) = segment.frame(offset)?;
                    let parts = Parts::split(kind, &payload).map_err(damaged)?;
                    if [KIND_OUTCOME, KIND_ENCRYPTED_OUTCOME].contains(&parts.kind) {
                        core.read_outcome(&parts).map_err(damaged)?;
                        contents.outcomes += 1;
                    }
                }
                next = page.next;
            }
        }
        Ok(contents)
    }

    /// Returns the flows that are limited to regions and may have records here, with their regions.
    #[must_use]
    pub fn limited_flows(&self) -> Vec<(String, Vec<String>)> {
        let flows = self.policy().flows.into_iter().map(|(name, flow)| (name, flow.regions));
        let has_records = |name: &str| self.core().may_have_flow(name);
        flows.filter(|(name, regions)| !regions.is_empty() && has_records(name)).collect()
    }
}
