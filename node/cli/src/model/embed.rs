//! The command `model embed`, which writes the vector of each row of a file.

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value as Json, json};
use verdict_config::model::{ColumnKind, ModelManifest, ModelOutput, ModelTask};

use crate::device::DeviceArgs;
use crate::output::Output;
use crate::tables::{self, OutArgs, Purpose, TableArgs};
use crate::train::{note_unread, open, refused, stream_rows, unread};
use crate::{CommandResult, EXIT_OK, Failure, data};

/// Arguments of `model embed`.
#[derive(Debug, Args)]
#[command(after_help = "Example: verdict model embed --model ./encoder --data merchants.csv \
                        --text description --out vectors.csv")]
pub struct EmbedArgs {
    /// Folder of an embedding model, from `verdict model import`.
    #[arg(long, value_name = "DIR")]
    model: PathBuf,
    /// Table of rows.
    #[arg(long, value_name = "FILE")]
    data: PathBuf,
    /// Column with the text; default: the column that the model names.
    #[arg(long, value_name = "COLUMN")]
    text: Vec<String>,
    /// Columns of the data to copy in front of the vector, such as an id.
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    keep: Vec<String>,
    /// File for the columns e0, e1 and so on, in the order of the rows.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    device: DeviceArgs,
    #[command(flatten)]
    format: OutArgs,
    #[command(flatten)]
    table: TableArgs,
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
    if is_input {
        return Err(Failure::new("the vectors need a file of their own: change --out"));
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
    let mut reader = arguments.table.open(&arguments.data, Purpose::EachRow, output)?;
    let header = reader.header().clone();
    let columns = tables::columns(&header);
    if let Some(name) = keep.iter().find(|name| !columns.contains(name)) {
        let known = columns.join(", ");
        return Err(Failure::new(format!("no column `{name}` for --keep; there are {known}")));
    }
    let (mut file, mut names) = (None, Vec::new());
    let tally = stream_rows(
        &mut reader,
        &arguments.data,
        (&model, &manifest),
        output,
        |inputs, rows, first| {
            let outputs = model.outputs(inputs).map_err(|error| refused(error.moved_by(first)))?;
            for (computed, row) in outputs.iter().zip(rows) {
                let ModelOutput::Embedding(embedding) = computed else { continue };
                let file = match &mut file {
                    Some(file) => file,
                    None => {
                        names = (0..embedding.values.len()).map(|at| format!("e{at}")).collect();
                        file.insert(arguments.format.create(out, [&keep[..], &names].concat())?)
                    }
                };
                let mut kept = row.to_object(&header);
                kept.retain(|name, _| keep.contains(name));
                // The shortest text of 32 bits has fewer digits than the number in 64 bits.
                let values = embedding
                    .values
                    .iter()
                    .map(|value| Json::from(value.to_string().parse::<f64>().ok()));
                file.write(kept, names.iter().cloned().zip(values))?;
            }
            Ok(())
        },
    )?;
    file.map_or(Ok(()), tables::OutFile::finish)?;
    let mut unread = unread(&manifest, &columns, None);
    unread.retain(|name| !keep.contains(name));
    note_unread(&unread, output);
    tally.warn(output);
    let (done, width, truncated) = (tally.rows, names.len(), tally.cut);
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
