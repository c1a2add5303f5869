//! The columns of a compacted segment as it stores them: one list for each, with differences where
//! neighbours are near.

use serde::{Deserialize, Serialize};

use crate::columns::{Columns, Row};

#[derive(Default, Serialize, Deserialize)]
pub struct Rows {
    times: Vec<i64>,
    /// The time and the node in the id, less the row's time.
    id_heads: Vec<i64>,
    id_tails: Vec<[u8; 8]>,
    offsets: Vec<u32>,
    /// Flow, outcome, whether it is a test, and the numbers of reasons and of tags.
    kinds: Vec<(u16, u8, bool, u16, u16)>,
    names: Vec<u16>,
    scores: Vec<Option<i32>>,
    amounts: Vec<i64>,
}

impl Rows {
    pub fn of(columns: &Columns, chosen: &[Row]) -> Self {
        let (mut rows, mut at_ms, mut offset) = (Self::default(), 0, 0);
        for row in chosen {
            rows.times.push(row.at_ms.wrapping_sub(std::mem::replace(&mut at_ms, row.at_ms)));
            rows.id_heads.push(((row.id >> 64) as i64).wrapping_sub(row.at_ms << 16));
            rows.id_tails.push((row.id as u64).to_le_bytes());
            rows.offsets.push(row.offset.wrapping_sub(std::mem::replace(&mut offset, row.offset)));
            rows.kinds.push((row.flow, row.outcome, row.test, row.reasons, row.tags));
            rows.names.extend(columns.names_of(row));
            rows.scores.push(row.score);
            rows.amounts.push(row.amount);
        }
        rows
    }

    /// Adds the rows that `keeps` accepts. `marks` has the mark of each flow, by its number.
    pub fn append_to(self, columns: &mut Columns, marks: &[u32], keeps: &dyn Fn(&Row) -> bool) {
        let (mut at_ms, mut offset, mut start) = (0i64, 0u32, columns.reasons.len() as u32);
        let ids = self.id_heads.into_iter().zip(self.id_tails);
        let places = self.times.into_iter().zip(self.offsets);
        let facts = self.scores.into_iter().zip(self.amounts);
        let rows = ids.zip(places).zip(facts).zip(self.kinds).map(|(parts, kind)| {
            let (((head, tail), (time, step)), (score, amount)) = parts;
            let (flow, outcome, test, reasons, tags) = kind;
            (at_ms, offset) = (at_ms.wrapping_add(time), offset.wrapping_add(step));
            let head = u128::from(head.wrapping_add(at_ms << 16).cast_unsigned());
            let end = start.saturating_add(u32::from(reasons) + u32::from(tags));
            Row {
                id: head << 64 | u128::from(u64::from_le_bytes(tail)),
                at_ms,
                request: 0,
                body: 0,
                offset,
                reasons_start: std::mem::replace(&mut start, end),
                flow,
                reasons,
                outcome,
                test,
                tags,
                score,
                amount,
                mark: marks.get(usize::from(flow)).copied().unwrap_or(0),
            }
        });
        columns.rows.extend(rows.filter(keeps));
        columns.reasons.extend(self.names);
    }
}
