//! The rows of a compacted segment in small chunks, and the outline that says which chunk has what.
//!
//! A search or a count decompresses only the chunks that it needs. The section of rows has copies of
//! scattered outcomes, the groups, and the chunks. The section of names has the outline.

use std::ops::{Range, RangeInclusive};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::blocks::{self, Block, Effort, Frame, Part};
use super::groups::Groups;
use super::rows::Rows;
use super::{NAMES, Pack, ROWS, compress};
use crate::columns::{Columns, Row};
use crate::{DecisionId, JournalError};

const CHUNK_ROWS: usize = 128;

#[derive(Serialize, Deserialize)]
pub struct Chunk {
    bytes: Range<usize>,
    /// The offsets of its records.
    pub offsets: RangeInclusive<u32>,
    /// The times in their ids.
    pub id_times: RangeInclusive<i64>,
    /// Their scores, if any has one.
    pub scores: Option<RangeInclusive<i32>>,
}

#[derive(Serialize, Deserialize)]
pub struct Outline {
    pub names: Vec<String>,
    groups: Range<usize>,
    chunks: Vec<Chunk>,
}

fn range_of<T: Ord>(values: impl Iterator<Item = T> + Clone) -> Option<RangeInclusive<T>> {
    Some(values.clone().min()?..=values.max()?)
}

/// Returns the parts of the file of blocks that the index repeats: outcomes and other frames that are
/// few among their records. Without them, a count would fetch all records from the archive.
fn repeated_parts(table: &[Block]) -> impl Iterator<Item = Range<usize>> {
    table.iter().filter_map(|block| {
        let parts = [Part::Others, Part::Records].map(|part| block.range(part));
        let [others, records] = parts.map(|part| part.start as usize..part.end as usize);
        (others.len() <= records.len() / 4).then_some(others)
    })
}

/// Returns the sections of rows and of names, for a file of blocks and its table.
pub fn encode(
    columns: &Columns,
    file: &[u8],
    table: &[Block],
    effort: Effort,
) -> Result<[Vec<u8>; 2], JournalError> {
    let mut bytes: Vec<u8> = repeated_parts(table).flat_map(|part| &file[part]).copied().collect();
    let start = bytes.len();
    bytes.extend(compress(&Groups::of(columns), effort)?);
    let mut outline =
        Outline { names: columns.names.clone(), groups: start..bytes.len(), chunks: Vec::new() };
    for rows in columns.rows.chunks(CHUNK_ROWS) {
        let start = bytes.len();
        bytes.extend(compress(&Rows::of(columns, rows), effort)?);
        outline.chunks.push(Chunk {
            bytes: start..bytes.len(),
            offsets: rows[0].offset..=rows[rows.len() - 1].offset,
            id_times: range_of(rows.iter().map(|row| DecisionId(row.id).at().0)).unwrap_or(0..=0),
            scores: range_of(rows.iter().filter_map(|row| row.score)),
        });
    }
    Ok([bytes, compress(&outline, effort)?])
}

impl Pack {
    /// Reads the outline. An index of the older version has none.
    pub fn outline(&self) -> Result<Option<Outline>, JournalError> {
        self.has_outline.then(|| self.read(NAMES)).transpose()
    }

    /// Reads a part of a block from the index, if that has an intact copy.
    pub(super) fn read_repeated(&self, wanted: &Range<u64>) -> Option<Vec<Frame>> {
        let table = self.table().ok().filter(|_| self.has_outline)?;
        let mut start = 0;
        for part in repeated_parts(&table) {
            if (part.start as u64..part.end as u64) == *wanted {
                return blocks::decode(
                    &self.index.read_unverified(ROWS, start..start + part.len()).ok()?,
                );
            }
            start += part.len();
        }
        None
    }

    pub fn groups(&self, outline: &Outline) -> Result<Option<Groups>, JournalError> {
        self.read_piece(outline.groups.clone())
    }

    /// Reads the rows that `keeps` accepts from the chunks that `may_have` accepts.
    pub fn select(
        &self,
        outline: Outline,
        may_have: &dyn Fn(&Chunk) -> bool,
        keeps: &dyn Fn(&Row) -> bool,
    ) -> Result<Columns, JournalError> {
        let _open = self.index.hold().inspect_err(|_| self.suspect())?;
        let marks = self.summary.marks(&outline.names);
        let mut columns = Columns { names: outline.names, ..Columns::default() };
        for chunk in outline.chunks.into_iter().filter(may_have) {
            self.read_piece::<Rows>(chunk.bytes)?.append_to(&mut columns, &marks, keeps);
        }
        Ok(columns)
    }

    /// Reads a piece of the section of rows. Its compression has a checksum.
    fn read_piece<T: DeserializeOwned>(&self, bytes: Range<usize>) -> Result<T, JournalError> {
        let packed = self.index.read_unverified(ROWS, bytes).inspect_err(|_| self.suspect())?;
        self.decode(&packed).map_err(|_| {
            self.suspect();
            self.index.report_corrupted(ROWS)
        })
    }
}
