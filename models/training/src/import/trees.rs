//! Import of XGBoost, LightGBM and CatBoost: the mapping from columns to the inputs of their trees.

use std::collections::BTreeMap;

use verdict_config::model::{ModelColumn, ModelManifest, ModelTask};
use verdict_engines::engine::trees::{NAME, TreeModel, column_kind};
use verdict_engines::{Model, NeuralError};
use verdict_trees::foreign::{ForeignModel, Format};
use verdict_trees::inputs::Encoding;

use super::{Doubts, ImportOptions, ImportTask, Imported};

pub(super) const ONLY_XGBOOST: &str = "--missing has an effect only on XGBoost: leave it out";

fn refuse(detail: impl Into<String>) -> NeuralError {
    NeuralError::folder("", detail)
}

/// Imports a model file, whose content shows its library.
///
/// # Errors
/// [`NeuralError::Folder`] if the file is unknown, corrupted, unsupported or doubtful, or if the
/// options do not fit the inputs and outputs of the trees.
pub fn import(bytes: &[u8], options: &ImportOptions) -> Result<Imported, NeuralError> {
    let mut doubts = Doubts::default();
    let imported = convert(bytes, options, &mut doubts)?;
    doubts.refuse().map(|()| imported)
}

pub(super) fn convert(
    bytes: &[u8],
    options: &ImportOptions,
    doubts: &mut Doubts,
) -> Result<Imported, NeuralError> {
    let format = Format::detect(bytes).ok_or_else(|| {
        refuse(
            "the file is no model of XGBoost, LightGBM or CatBoost. Write it with `save_model`, not \
             `dump_model`: as .json or .ubj in XGBoost, and with format=\"json\" in CatBoost",
        )
    })?;
    let model = format.read(bytes);
    let mut model = model.map_err(|error| refuse(format!("{}: {error}", format.library())))?;
    match (format, options.missing) {
        (Format::XgboostJson | Format::XgboostUbjson, None) => model.notes.push(
            "XGBoost does not store which value is missing, so only an empty one is. After training \
             with `missing=-999` give --missing -999, and after a sparse matrix --missing 0"
                .to_owned(),
        ),
        (Format::XgboostJson | Format::XgboostUbjson, Some(marker)) => {
            model.inputs.missing = Some(marker as f32).filter(|marker| marker.is_finite());
        }
        (Format::Lightgbm | Format::Catboost, Some(_)) => return Err(refuse(ONLY_XGBOOST)),
        (Format::Lightgbm | Format::Catboost, None) => {}
    }
    doubts.add_unknown_keys(&model.unknown_keys);
    from_foreign(model, options, doubts)
}

/// Creates a model of the engine `trees`.
fn from_foreign(
    mut model: ForeignModel,
    options: &ImportOptions,
    doubts: &mut Doubts,
) -> Result<Imported, NeuralError> {
    let is_regression = model.forest.parts().link.is_regression();
    if options.task.is_some_and(|task| is_regression || task != ImportTask::Classification) {
        return Err(refuse("the objective of trees decides their task: leave out --task"));
    }
    if !options.columns.inputs.is_empty() {
        return Err(refuse(
            "trees have no named inputs: in --columns, write `columns` for `inputs`",
        ));
    }
    let names = choose_names(&mut model, &options.columns.columns)?;
    settle_guess(&mut model, &options.columns.categories, doubts);
    set_categories(&mut model, &names, &options.columns.categories)?;
    let ForeignModel { forest, mut inputs, labels, mut notes, .. } = model;
    // A table cannot distinguish the empty text from a missing value.
    for (name, _) in names.iter().zip(&inputs.columns).filter(|(_, encoding)| encoding.has_empty())
    {
        inputs.missing_is_empty = true;
        notes.push(format!("a missing `{name}` counts as the empty text, which is a category"));
    }
    inputs.columns.iter_mut().for_each(add_trimmed_names);
    let columns = names.into_iter().zip(&inputs.columns);
    let columns = columns.map(|(name, encoding)| ModelColumn { name, kind: column_kind(encoding) });
    let mut manifest = ModelManifest::new(ModelTask::Regression, NAME, columns.collect());
    if !is_regression {
        manifest.task = ModelTask::Classification;
        manifest.labels = options.labels_for(forest.labels(), labels)?;
    }
    let model = Model::new(manifest, TreeModel { forest, inputs, text: None });
    Ok(Imported { model, notes })
}

/// Replaces a guessed assignment of categories to columns by the user's, if that has every list.
fn settle_guess(
    model: &mut ForeignModel,
    given: &BTreeMap<String, Vec<String>>,
    doubts: &mut Doubts,
) {
    if !model.has_guessed_categories {
        return;
    }
    let columns = &mut model.inputs.columns;
    let coded: Vec<usize> =
        (0..columns.len()).filter(|column| columns[*column] != Encoding::Number).collect();
    if given.len() < coded.len() {
        return doubts.add(
            "LightGBM does not store which columns its pandas categories belong to, and several \
             fit: list the `cat.categories` of each such column under `categories` in --columns",
        );
    }
    columns.fill(Encoding::Number);
    model.unnamed_codes = coded;
}

/// Returns the names of the columns, after a check of the given ones against the model's signature.
fn choose_names(model: &mut ForeignModel, given: &[String]) -> Result<Vec<String>, NeuralError> {
    let count = model.inputs.columns.len();
    if given.is_empty() {
        if model.names.is_empty() {
            model.names = (0..count).map(|index| format!("f{index}")).collect();
        }
        if let Some(first @ ("f0" | "Column_0" | "0")) = model.names.first().map(String::as_str) {
            model.notes.push(format!(
                "the {count} inputs have only numbered names, from `{first}` on: --columns names them"
            ));
        }
        return Ok(model.names.clone());
    }
    if given.len() != count {
        return Err(refuse(format!(
            "--columns names {} columns, but the model has {count} inputs: name each, in order",
            given.len()
        )));
    }
    // LightGBM writes the spaces in a name as underscores.
    let simplify = |name: &String| name.replace(' ', "_");
    let own: BTreeMap<String, usize> = model.names.iter().map(simplify).zip(1..).collect();
    for ((name, own_name), position) in given.iter().zip(&model.names).zip(1..) {
        let is_moved = simplify(name) != simplify(own_name);
        if let Some(expected) = own.get(&simplify(name)).filter(|_| is_moved) {
            return Err(refuse(format!(
                "--columns has `{name}` at position {position}, but the model reads it at \
                 {expected}: keep the model's order"
            )));
        }
    }
    Ok(given.to_vec())
}

fn set_categories(
    model: &mut ForeignModel,
    names: &[String],
    given: &BTreeMap<String, Vec<String>>,
) -> Result<(), NeuralError> {
    let mut supplied = 0;
    for (name, encoding) in names.iter().zip(&mut model.inputs.columns) {
        let Some(values) = given.get(name) else { continue };
        match encoding {
            Encoding::Number => supplied += 1,
            Encoding::Codes(own) | Encoding::NumberCodes(own) => {
                let is_moved = |(value, code): &(&String, u32)| {
                    own.get(*value).is_some_and(|own_code| own_code != code)
                };
                if let Some((value, code)) = values.iter().zip(0..).find(is_moved) {
                    return Err(refuse(format!(
                        "--columns gives `{value}` of `{name}` the code {code}, but the model \
                         stores {}: leave the column out of `categories`",
                        own[value]
                    )));
                }
            }
            Encoding::CatBoostHash | Encoding::Text => {
                let note = format!("`categories` of `{name}` are ignored: CatBoost needs no codes");
                model.notes.push(note);
                continue;
            }
        }
        *encoding = Encoding::from_names(values);
    }
    if supplied < model.lost_categories {
        return Err(refuse(format!(
            "the file does not store the categories of {} pandas columns in a usable form (LightGBM: \
             ordered categories; XGBoost before 3.4: names beyond ASCII). List the `cat.categories` of each \
             column under `categories` in --columns",
            model.lost_categories
        )));
    }
    let unnamed = model.unnamed_codes.iter().filter_map(|column| names.get(*column));
    for name in unnamed.filter(|name| !given.contains_key(*name)) {
        model.notes.push(format!(
            "column `{name}` takes category codes, because the file has no names for them: \
             `categories` in --columns names them"
        ));
    }
    Ok(())
}

/// Lets ` Private` also match `Private`: pandas keeps spaces that our CSV reader removes.
fn add_trimmed_names(encoding: &mut Encoding) {
    if let Encoding::Codes(codes) = encoding {
        for (name, code) in codes.clone().into_iter().filter(|(name, _)| !name.trim().is_empty()) {
            codes.entry(name.trim().to_owned()).or_insert(code);
        }
    }
}
