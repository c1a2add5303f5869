//! A Parquet file in memory, written from rows of JSON values.

use std::sync::Arc;

use parquet::basic::Compression;
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use serde_json::Value as Json;

/// A file whose leaves are each optional or a list, so that all levels are 0 or 1.
pub(crate) struct ParquetFile {
    writer: SerializedFileWriter<Vec<u8>>,
    /// The rows of the next row group, each with one value for each leaf.
    pub rows: Vec<Vec<Json>>,
}

impl ParquetFile {
    pub fn new(schema: &str) -> Result<Self> {
        let schema = Arc::new(parse_message_type(schema)?);
        let compression = Compression::ZSTD(Default::default());
        let properties = WriterProperties::builder().set_compression(compression).build();
        let writer = SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties))?;
        Ok(Self { writer, rows: Vec::new() })
    }

    /// Compresses the waiting rows.
    pub fn write_group(&mut self) -> Result<()> {
        let rows = std::mem::take(&mut self.rows);
        if rows.is_empty() {
            return Ok(());
        }
        let (mut group, mut position) = (self.writer.next_row_group()?, 0);
        while let Some(mut column) = group.next_column()? {
            let cells: Vec<&Json> =
                rows.iter().map(|row| row.get(position).unwrap_or(&Json::Null)).collect();
            match column.untyped() {
                ColumnWriter::BoolColumnWriter(it) => write_column(it, &cells, Json::as_bool),
                ColumnWriter::Int64ColumnWriter(it) => write_column(it, &cells, Json::as_i64),
                ColumnWriter::DoubleColumnWriter(it) => write_column(it, &cells, Json::as_f64),
                ColumnWriter::ByteArrayColumnWriter(it) => {
                    write_column(it, &cells, |cell| cell.as_str().map(ByteArray::from))
                }
                _ => Err(ParquetError::General("a column has another type".to_owned())),
            }?;
            column.close()?;
            position += 1;
        }
        group.close().map(drop)
    }

    pub fn finish(mut self) -> Result<Vec<u8>> {
        self.write_group()?;
        self.writer.into_inner()
    }
}

/// Writes a column. A cell of another type is null, or an empty list.
fn write_column<T: DataType>(
    writer: &mut ColumnWriterImpl<'_, T>,
    cells: &[&Json],
    convert: fn(&Json) -> Option<T::T>,
) -> Result<()> {
    let is_list = writer.get_descriptor().max_rep_level() > 0;
    let (mut values, mut definitions, mut repetitions) = (Vec::new(), Vec::new(), Vec::new());
    for &cell in cells {
        let list = cell.as_array().filter(|_| is_list);
        let items = list.map_or(std::slice::from_ref(cell), Vec::as_slice);
        let before = values.len();
        values.extend(items.iter().filter_map(convert));
        let count = values.len() - before;
        for position in 0..count.max(1) {
            definitions.push(i16::from(count > 0));
            repetitions.push(i16::from(position > 0));
        }
    }
    let repetitions = is_list.then_some(repetitions.as_slice());
    writer.write_batch(&values, Some(&definitions), repetitions).map(drop)
}
