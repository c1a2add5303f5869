//! The command `model embed`, which writes the vector of each row of a file.

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value as Json, json};
use verdict_config::model::{ColumnKind, ModelManifest, ModelOutput, ModelTask};

use crate::device::DeviceArgs;
use crate::output::Output;
use crate::train::{Meter, note_cut, note_unread, open, parse_rows, refused, unread};
use crate::{CommandResult, EXIT_OK, Failure, data};

const ROWS_AT_ONCE: usize = 64;

/// Arguments of `model embed`.
#[derive(Debug, Args)]
#[command(after_help = "Example: verdict model embed --model ./encoder --data merchants.csv \
                        --text description --out vectors.csv")]
pub struct EmbedArgs {
    /// Folder of an embedding model, from `verdict model import`.
    #[arg(long, value_name = "DIR")]
    model: PathBuf,
    /// CSV file with a header line.
    #[arg(long, value_name = "FILE")]
    data: PathBuf,
    /// Column with the text; default: the column that the model names.
    #[arg(long, value_name = "COLUMN")]
    text: Vec<String>,
    /// Columns of the data to copy in front of the vector, such as an id.
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    keep: Vec<String>,
    /// CSV file for the columns e0, e1 and so on, in the order of the rows.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    device: DeviceArgs,
}

/// Returns the manifest with its text columns named as in a data file. No names change nothing.
pub fn rename_texts(manifest: &ModelManifest, names: &[String]) -> Result<ModelManifest, Failure> {
    let mut renamed = manifest.clone();
    let texts = renamed.columns.iter_mut().filter(|column| column.kind == ColumnKind::Text);
    let texts: Vec<_> = texts.collect();
    if ![0, texts.len()].contains(&names.len()) {
        let (given, read) = (names.len(), texts.len());
        return Err(Failure::new(format!(
            "--text names {given} of the data's columns, and the model reads {read}: name each once"
        )));
    }
    for (column, name) in texts.into_iter().zip(names) {
        column.name.clone_from(name);
    }
    Ok(renamed)
}

/// Writes the vectors.
pub fn embed(arguments: &EmbedArgs, output: &Output) -> CommandResult {
    let EmbedArgs { keep, out, .. } = arguments;
    data::check_out_file(out, output.is_json())?;
    let is_input =
        out.canonicalize().is_ok_and(|out| arguments.data.canonicalize().ok() == Some(out));
    if is_input || data::is_json_lines(out) {
        return Err(Failure::new("the vectors need a CSV file of their own: change --out"));
    }
    arguments.device.select()?;
    let model = open(&arguments.model)?;
    if model.manifest().task != ModelTask::Embedding {
        return Err(Failure::new(
            "the model gives scores and not vectors: use `verdict predict`, or import it with \
             --task embedding",
        ));
    }
    let manifest = rename_texts(model.manifest(), &arguments.text)?;
    let mut bytes = data::read_bytes(&arguments.data)?;
    if !data::is_json_lines(&arguments.data) {
        bytes = quote_empty_lines(bytes);
    }
    let (dataset, records) = parse_rows(&arguments.data, bytes, &manifest, None)?;
    if let Some(name) = keep.iter().find(|name| !records.columns.contains(name)) {
        let known = records.columns.join(", ");
        return Err(Failure::new(format!("no column `{name}` for --keep; there are {known}")));
    }
    let mut writer = csv::Writer::from_writer(Vec::new());
    let mut write = |cells: Vec<String>| writer.write_record(cells).map_err(anyhow::Error::from);
    let (mut done, mut width) = (0, 0);
    let mut meter = Meter::new(output, "embedding");
    for (rows, records) in dataset.rows.chunks(ROWS_AT_ONCE).zip(records.rows.chunks(ROWS_AT_ONCE))
    {
        meter.update(done as u64, dataset.rows.len() as u64, "");
        let outputs = model.outputs(rows).map_err(|error| refused(error.moved_by(done)))?;
        for (computed, record) in outputs.iter().zip(records) {
            let ModelOutput::Embedding(embedding) = computed else { continue };
            if done == 0 {
                width = embedding.values.len();
                write(keep.iter().cloned().chain((0..width).map(|at| format!("e{at}"))).collect())?;
            }
            let kept = keep.iter().map(|name| record.get(name).map(cell_text).unwrap_or_default());
            write(kept.chain(embedding.values.iter().map(f32::to_string)).collect())?;
            done += 1;
        }
    }
    drop(meter);
    data::write_bytes(out, &writer.into_inner().map_err(anyhow::Error::from)?)?;
    let mut unread = unread(&manifest, &records.columns, None);
    unread.retain(|name| !keep.contains(name));
    note_unread(&unread, output);
    let truncated = note_cut(&model, &dataset, output);
    if output.is_json() {
        output.json(&json!({
            "n": done, "dimensions": width, "truncated": truncated, "engine": model.engine(),
            "out": out, "unread_columns": unread,
        }));
    } else if !data::is_stdout(out) {
        output.print(format!("Wrote {done} vectors of {width} numbers to {}.", out.display()));
    }
    Ok(EXIT_OK)
}

/// Writes `""` on the empty lines between the rows of a file with one column. The reader would skip
/// them, and all later vectors would be on the wrong line.
fn quote_empty_lines(bytes: Vec<u8>) -> Vec<u8> {
    let lines: Vec<&[u8]> = bytes.split_inclusive(|byte| *byte == b'\n').collect();
    let has_text = |line: &&[u8]| !line.trim_ascii().is_empty();
    let ends = lines.iter().position(has_text).zip(lines.iter().rposition(has_text));
    let Some((header, last)) = ends.filter(|(header, _)| !lines[*header].contains(&b',')) else {
        return bytes;
    };
    let (mut quoted, mut is_in_cell) = (Vec::with_capacity(bytes.len()), false);
    for (number, line) in lines.iter().enumerate() {
        let is_empty_row = !is_in_cell && !has_text(line) && (header..last).contains(&number);
        quoted.extend_from_slice(if is_empty_row { b"\"\"\n" } else { line });
        if is_in_cell || line.starts_with(b"\"") {
            is_in_cell ^= line.iter().filter(|byte| **byte == b'"').count() % 2 == 1;
        }
    }
    quoted
}

fn cell_text(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
