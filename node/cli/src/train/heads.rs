//! Arguments of `train` for heads over an encoder and for ensembles.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use verdict_config::csv::CsvText;
use verdict_config::model::ColumnKind;
use verdict_engines::{
    DatasetOptions, Embedder, FeatureSelection, Grouping, Level, Model, ModelFiles, NeuralError,
};
use verdict_training::{EnsembleMember, EnsembleMethod, EnsembleOptions, HeadOptions, Network};

use super::score::read_folder;
use crate::Failure;
use crate::output::Output;
use crate::tables::{self, Purpose, TableArgs};

/// Arguments for heads and ensembles.
#[derive(Debug, Args)]
#[command(next_help_heading = "Heads and ensembles")]
pub(super) struct HeadArgs {
    /// Train a head over this encoder, n-grams and columns. The encoder is a folder, an ONNX file, or
    /// OWNER/NAME[@REVISION] of the Hugging Face hub.
    #[arg(long, value_name = "DIR")]
    encoder: Option<PathBuf>,
    /// Text that the encoder reads before each text, such as "query: " for e5; default: its own prompt.
    #[arg(long, value_name = "TEXT", requires = "encoder")]
    prefix: Option<String>,
    /// Train the encoder too. --epochs, --batch-size and --learning-rate then apply to it.
    #[arg(long, requires = "encoder")]
    fine_tune: bool,
    /// Let the nearest training rows vote and explain. The model then contains their texts.
    #[arg(long, requires = "encoder")]
    neighbours: bool,
    /// A coarser level of the labels: their first N characters, or a column of the data or of
    /// --level-table; can be repeated.
    #[arg(long, value_name = "NAME=N|COLUMN", value_parser = parse_level, requires = "encoder")]
    level: Vec<(String, String)>,
    /// Table with the columns of --level. Its first column has labels or prefixes of labels.
    #[arg(long, value_name = "FILE", requires = "level")]
    level_table: Option<PathBuf>,
    /// Label of rows that are examples of what is out of scope. The model never predicts it.
    #[arg(long, value_name = "LABEL", requires = "encoder")]
    outlier_label: Option<String>,
    /// Share of ordinary rows within the out-of-distribution threshold, 0.8 to 1; default: 0.99.
    #[arg(long, value_name = "SHARE", requires = "encoder")]
    in_scope_share: Option<f64>,
    /// Combine 2 to 8 members: networks to train (such as bag, trees, or encoder with --encoder)
    /// and model folders. Write ./trees for a folder that has the name of a network.
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    ensemble: Vec<String>,
    /// weighted_average, pool, soft_voting, voting (hard), stacking or best_single; default: the
    /// best on validation.
    #[arg(long, value_name = "METHOD", value_parser = parse_method, requires = "ensemble")]
    ensemble_method: Option<EnsembleMethod>,
    /// Use the best single member for each value of this column.
    #[arg(long, value_name = "COLUMN", requires = "ensemble")]
    segment: Option<String>,
    /// Number of folds for the weights of an ensemble, 2 to 10; default: 3.
    #[arg(long, value_name = "N", requires = "ensemble")]
    folds: Option<usize>,
}

fn parse_level(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('=').filter(|(name, rule)| !name.is_empty() && !rule.is_empty());
    let (name, rule) = parts.ok_or("write it like division=2 or sector=sector_column")?;
    Ok((name.to_owned(), rule.to_owned()))
}

fn parse_method(text: &str) -> Result<EnsembleMethod, String> {
    let methods = EnsembleMethod::ALL;
    let found = methods.into_iter().find(|method| method.as_str() == text);
    found.ok_or_else(|| format!("there are {}", methods.map(EnsembleMethod::as_str).join(", ")))
}

/// Loads the files of a folder that is an input of the training, and therefore must not be its output.
fn open<T>(
    folder: &Path,
    out: &Path,
    files: &ModelFiles,
    read: fn(&ModelFiles) -> Result<T, NeuralError>,
) -> Result<T, Failure> {
    let place = folder.display();
    if out.canonicalize().is_ok_and(|out| folder.canonicalize().is_ok_and(|own| own == out)) {
        return Err(Failure::new(format!("--out would overwrite {place}: name another folder")));
    }
    read(files).map_err(|error| Failure::new(format!("{} {place}: {error}", error.code())))
}

/// Reads the group of each key from a file. Without `key`, the keys are in the first column.
fn read_groups(
    table: &CsvText,
    key: Option<&str>,
    column: &str,
    place: &str,
) -> Result<Grouping, Failure> {
    let refuse = |detail: String| Err(Failure::new(format!("{place}: {detail}")));
    let Some(groups_at) = table.header.find_column(column) else {
        let known = tables::columns(&table.header).join(", ");
        return refuse(format!("no column `{column}` for --level; there are {known}"));
    };
    let keys_at = key.map_or(0, |key| table.header.find_column(key).unwrap_or(usize::MAX));
    let mut groups = BTreeMap::new();
    for (number, row) in (1u64..).zip(table.rows.iter()) {
        let cell = |at: usize| row.get(at).filter(|cell| !cell.is_empty()).map(str::trim);
        let (Some(code), Some(group)) = (cell(keys_at), cell(groups_at)) else { continue };
        if let Some(other) = groups.insert(code.to_owned(), group.to_owned())
            && other != group
        {
            return refuse(format!(
                "row {number}, column `{column}`: `{code}` is in `{group}` here and in `{other}` \
                 before: give each code one group"
            ));
        }
    }
    Ok(Grouping::Table(groups))
}

impl HeadArgs {
    fn read_encoder(&self, name: &Path, out: &Path, output: &Output) -> Result<Embedder, Failure> {
        let path = crate::model::locate_encoder(name, output)?;
        let files = match crate::model::import_graph(&path, output)? {
            Some(files) => files,
            None => read_folder(&path)?,
        };

        let encoder = open(&path, out, &files, Embedder::from_files)?;
        match &self.prefix {
            Some(prefix) => encoder.with_prefix(prefix).map_err(super::refused),
            None => Ok(encoder),
        }
    }

    /// Reads the encoder and the levels. A column that gives a level is no input, because it would
    /// reveal a part of the label.
    pub(super) fn read_head(
        &self,
        data: &CsvText,
        out: &Path,
        columns: &mut DatasetOptions,
        output: &Output,
    ) -> Result<HeadOptions, Failure> {
        let mut levels = Vec::new();
        for (name, rule) in &self.level {
            let grouping = match (rule.parse(), &self.level_table) {
                (Ok(length), _) => Grouping::Prefix(length),
                (Err(_), Some(table)) => {
                    let levels = TableArgs::default().read(table, Purpose::Summary, output)?;
                    read_groups(&levels, None, rule, &tables::name_of(table))?
                }
                (Err(_), None) => {
                    exclude_level_column(rule, data, columns)?;
                    read_groups(data, columns.label.as_deref(), rule, "--data")?
                }
            };
            levels.push(Level { name: name.clone(), grouping });
        }
        let is_prefix = |level: &Level| matches!(level.grouping, Grouping::Prefix(_));
        if self.level_table.is_some() && levels.iter().all(is_prefix) {
            return Err(Failure::new("no level reads --level-table: add --level NAME=COLUMN"));
        }
        let encoder = self.encoder.as_deref().map(|name| self.read_encoder(name, out, output));
        Ok(HeadOptions {
            encoder: encoder.transpose()?,
            fine_tune: self.fine_tune,
            from_titles: false,
            titles: None,
            neighbours: self.neighbours,
            levels,
            outlier_label: self.outlier_label.clone(),
            in_scope_share: self.in_scope_share,
        })
    }

    /// Reads the members, and adds the columns that their models and the segments need.
    pub(super) fn read_ensemble(
        &self,
        out: &Path,
        columns: &mut DatasetOptions,
    ) -> Result<EnsembleOptions, Failure> {
        let members = self.ensemble.iter().map(|name| read_member(name.trim(), out));
        let members = members.collect::<Result<Vec<_>, _>>()?;
        let mut needed = Vec::new();
        let mut has_networks = false;
        for member in &members {
            match member {
                EnsembleMember::Network(_) => has_networks = true,
                EnsembleMember::Model(model) => {
                    needed.extend(model.manifest().columns.iter().map(|own| (&own.name, own.kind)));
                }
            }
        }
        needed.extend(self.segment.iter().map(|name| (name, ColumnKind::Category)));
        for (name, kind) in needed {
            columns.kinds.entry(name.clone()).or_insert(kind);
            match &mut columns.features {
                FeatureSelection::Columns(names) => names.push(name.clone()),
                // Without any named column, networks read all of them.
                FeatureSelection::None if has_networks && columns.text.is_empty() => {}
                FeatureSelection::None => {
                    columns.features = FeatureSelection::Columns(vec![name.clone()])
                }
                FeatureSelection::All => {}
            }
        }
        let segment = self.segment.clone();
        Ok(EnsembleOptions { members, method: self.ensemble_method, segment, folds: self.folds })
    }
}

fn exclude_level_column(
    column: &String,
    data: &CsvText,
    columns: &mut DatasetOptions,
) -> Result<(), Failure> {
    let mut names = match &columns.features {
        FeatureSelection::Columns(names) => names.clone(),
        FeatureSelection::None if !columns.text.is_empty() => return Ok(()),
        FeatureSelection::None | FeatureSelection::All => tables::columns(&data.header),
    };
    names.retain(|name| {
        name != column
            && Some(name) != columns.label.as_ref()
            && Some(name) != columns.time.as_ref()
    });
    columns.features = FeatureSelection::Columns(names);
    Ok(())
}

fn read_member(name: &str, out: &Path) -> Result<EnsembleMember, Failure> {
    match Network::from_name(name) {
        Some(network) => Ok(EnsembleMember::Network(network)),
        None if Path::new(name).is_dir() => {
            let folder = Path::new(name);
            let model = open(folder, out, &read_folder(folder)?, Model::from_files)?;
            Ok(EnsembleMember::Model(Box::new(model)))
        }
        None => Err(Failure::new(format!(
            "`{name}` of --ensemble is no folder and no network: name a model folder, or bag, \
             tabular, trees, scorecard, encoder, cnn, lstm, gru, transformer or layers"
        ))),
    }
}
