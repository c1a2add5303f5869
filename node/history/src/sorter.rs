//! A sort of more rows than the memory holds: sorted runs in temporary files, and their merge.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

use verdict_tables::Row;

/// Bytes of records that are sorted in memory.
const RUN_BYTES: usize = if cfg!(test) { 4 << 10 } else { 64 << 20 };

/// Sorts records by their bytes.
#[derive(Default)]
pub struct Sorter {
    records: Vec<Vec<u8>>,
    bytes: usize,
    runs: Vec<BufReader<File>>,
}

/// The records in ascending order.
pub struct Sorted {
    runs: Vec<BufReader<File>>,
    heads: BinaryHeap<Reverse<(Vec<u8>, usize)>>,
}

impl Sorter {
    pub fn push(&mut self, record: Vec<u8>) -> io::Result<()> {
        self.bytes += record.capacity() + size_of::<Vec<u8>>();
        self.records.push(record);
        if self.bytes >= RUN_BYTES { self.write_run() } else { Ok(()) }
    }

    fn write_run(&mut self) -> io::Result<()> {
        self.records.sort_unstable();
        let mut file = BufWriter::with_capacity(64 << 10, tempfile::tempfile()?);
        for record in self.records.drain(..) {
            file.write_all(&(record.len() as u32).to_le_bytes())?;
            file.write_all(&record)?;
        }
        let mut file = file.into_inner()?;
        file.rewind()?;
        self.runs.push(BufReader::with_capacity(64 << 10, file));
        self.bytes = 0;
        Ok(())
    }

    pub fn finish(mut self) -> io::Result<Sorted> {
        self.write_run()?;
        let mut sorted = Sorted { runs: self.runs, heads: BinaryHeap::new() };
        (0..sorted.runs.len()).try_for_each(|run| sorted.refill(run))?;
        Ok(sorted)
    }
}

impl Sorted {
    fn refill(&mut self, run: usize) -> io::Result<()> {
        let (file, mut length) = (&mut self.runs[run], [0; 4]);
        if !file.fill_buf()?.is_empty() {
            file.read_exact(&mut length)?;
            let mut record = vec![0; u32::from_le_bytes(length) as usize];
            file.read_exact(&mut record)?;
            self.heads.push(Reverse((record, run)));
        }
        Ok(())
    }

    pub fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        let Some(Reverse((record, run))) = self.heads.pop() else { return Ok(None) };
        self.refill(run)?;
        Ok(Some(record))
    }
}

/// Returns a record that sorts by its key. A key must not be the beginning of another one.
pub fn encode(mut key: Vec<u8>, row: &Row, more: &impl serde::Serialize) -> io::Result<Vec<u8>> {
    let start = key.len() as u32;
    let cells: Vec<&str> = row.cells.iter().collect();
    serde_json::to_writer(&mut key, &(row.line, cells, &row.typed, more))?;
    key.extend(start.to_le_bytes());
    Ok(key)
}

/// Returns the row of a record, and what was stored beside it.
pub fn decode<T: serde::de::DeserializeOwned>(record: &[u8]) -> io::Result<(Row, T)> {
    let body = record
        .split_last_chunk()
        .and_then(|(it, start)| it.get(u32::from_le_bytes(*start) as usize..));
    let (line, cells, typed, more): (u32, Vec<String>, _, T) =
        serde_json::from_slice(body.unwrap_or_default())?;
    let mut row = Row { line, typed, ..Row::default() };
    cells.iter().for_each(|cell| row.cells.push(cell, (line, 1)));
    Ok((row, more))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_many_runs_come_back_whole_and_in_order() {
        let mut sorter = Sorter::default();
        for number in (0..1_000_u32).map(|it| it * 377 % 1_000) {
            let mut row = Row { line: number, ..Row::default() };
            row.cells.push("a \"quoted\",\nline", (number, 1));
            sorter.push(encode(number.to_be_bytes().into(), &row, &0.1).unwrap()).unwrap();
        }
        assert!(sorter.runs.len() > 5);
        let mut sorted = sorter.finish().unwrap();
        for number in 0..1_000 {
            let (row, more) = decode::<f64>(&sorted.next().unwrap().unwrap()).unwrap();
            assert_eq!(
                (row.line, row.cells.get(0), more),
                (number, Some("a \"quoted\",\nline"), 0.1)
            );
        }
        assert!(sorted.next().unwrap().is_none());
    }
}
