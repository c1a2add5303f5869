//! The lines of an export as a Parquet file, with the columns of their JSON.

use std::fs::File;
use std::io;
use std::sync::Arc;

use parquet::basic::Compression;
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use verdict_api::{ExportedEvent, ExportedKind};

/// Lines after which a row group is written. It bounds the memory.
const GROUP_LINES: usize = 100_000;

/// Every leaf is optional or repeated exactly once, so all levels are 0 or 1.
const SCHEMA: &str = "message events {
    optional binary kind (STRING);
    optional binary id (STRING);
    optional int64 node_id;
    optional int64 at (TIMESTAMP(MILLIS, true));
    optional int64 recorded_at (TIMESTAMP(MILLIS, true));
    optional binary unit_hash (STRING);
    optional binary unit (STRING);
    optional binary decision_id (STRING);
    optional binary arm (STRING);
    optional int64 slice;
    optional boolean forced;
    required group segments (LIST) { repeated group list { required binary element (STRING); } }
    optional binary outcome (STRING);
    optional int64 latency_us;
    optional boolean degraded;
    required group fields (MAP) {
        repeated group key_value { required binary key (STRING); required double value; }
    }
    optional binary metric (STRING);
    optional double value;
    optional binary text (STRING);
}";

/// A Parquet file that is being written.
pub struct ParquetFile<'f> {
    writer: SerializedFileWriter<&'f File>,
    waiting: Vec<ExportedEvent>,
}

impl<'f> ParquetFile<'f> {
    pub fn new(file: &'f File) -> io::Result<Self> {
        let schema = Arc::new(parse_message_type(SCHEMA)?);
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let writer = SerializedFileWriter::new(file, schema, Arc::new(properties))?;
        Ok(Self { writer, waiting: Vec::new() })
    }

    pub fn append(&mut self, lines: Vec<ExportedEvent>) -> io::Result<()> {
        self.waiting.extend(lines);
        if self.waiting.len() < GROUP_LINES { Ok(()) } else { self.write_group() }
    }

    /// Writes the last lines and the footer.
    pub fn finish(mut self) -> io::Result<()> {
        if !self.waiting.is_empty() {
            self.write_group()?;
        }
        self.writer.close()?;
        Ok(())
    }

    /// Writes the columns in the order of [`SCHEMA`].
    fn write_group(&mut self) -> io::Result<()> {
        let lines = std::mem::take(&mut self.waiting);
        let mut group = RowGroup { writer: self.writer.next_row_group()?, lines: &lines };
        group.write_texts(|line| match line.kind {
            ExportedKind::Exposure => ["exposure"],
            ExportedKind::Outcome => ["outcome"],
        })?;
        group.write_texts(|line| [&line.id])?;
        group.write::<Int64Type, _>(|line| [i64::from(line.node_id)])?;
        group.write::<Int64Type, _>(|line| [line.at.0])?;
        group.write::<Int64Type, _>(|line| [line.recorded_at.0])?;
        group.write_texts(|line| [&line.unit_hash])?;
        group.write_texts(|line| &line.unit)?;
        group.write_texts(|line| &line.decision_id)?;
        group.write_texts(|line| &line.arm)?;
        group.write::<Int64Type, _>(|line| line.slice.map(i64::from))?;
        group.write::<BoolType, _>(|line| line.forced)?;
        group.write_texts(|line| &line.segments)?;
        group.write_texts(|line| line.outcome.map(|outcome| outcome.as_str()))?;
        group.write::<Int64Type, _>(|line| line.latency_us.map(i64::from))?;
        group.write::<BoolType, _>(|line| line.degraded)?;
        group.write_texts(|line| line.fields.keys())?;
        group.write::<DoubleType, _>(|line| line.fields.values().copied())?;
        group.write_texts(|line| &line.metric)?;
        group.write::<DoubleType, _>(|line| line.value)?;
        group.write_texts(|line| &line.text)?;
        group.writer.close()?;
        Ok(())
    }
}

struct RowGroup<'a, 'f> {
    writer: SerializedRowGroupWriter<'a, &'f File>,
    lines: &'a [ExportedEvent],
}

impl<'a> RowGroup<'a, '_> {
    /// Writes the next column. A line without values is null or an empty list.
    fn write<T: DataType, I: IntoIterator<Item = T::T>>(
        &mut self,
        values_of: impl Fn(&'a ExportedEvent) -> I,
    ) -> io::Result<()> {
        let (mut values, mut definitions, mut repetitions) = (Vec::new(), Vec::new(), Vec::new());
        for line in self.lines {
            let before = values.len();
            values.extend(values_of(line));
            let count = values.len() - before;
            for position in 0..count.max(1) {
                definitions.push(i16::from(count > 0));
                repetitions.push(i16::from(position > 0));
            }
        }
        let column = self.writer.next_column()?;
        let mut column = column.ok_or_else(|| io::Error::other("the schema lacks a column"))?;
        let typed = column.typed::<T>();
        let is_repeated = typed.get_descriptor().max_rep_level() > 0;
        typed.write_batch(&values, Some(&definitions), is_repeated.then_some(&repetitions))?;
        Ok(column.close()?)
    }

    fn write_texts<I: IntoIterator<Item: AsRef<str>>>(
        &mut self,
        texts_of: impl Fn(&'a ExportedEvent) -> I,
    ) -> io::Result<()> {
        self.write::<ByteArrayType, _>(|line| {
            texts_of(line).into_iter().map(|text| ByteArray::from(text.as_ref()))
        })
    }
}
