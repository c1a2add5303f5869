//! Imports of models with the options that change a prediction, against the outputs of their
//! libraries. `scripts/fixtures/import_options.py` writes the fixtures.

use serde_json::{Value as Json, json};
use verdict_config::model::{ModelTask, ModelValue};
use verdict_engines::{Dataset, Model, ModelFiles};
use verdict_training::import::{ImportOptions, Imported, find_outdated, import, import_to_verify};

use crate::imports::{assert_refused, files, golden, table};

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/imports/options");

struct Case {
    model: ModelFiles,
    golden: Vec<u8>,
    options: ImportOptions,
}

impl Case {
    fn read(name: &str) -> Self {
        let mut model = files(&format!("options/{name}"));
        let marker = model.remove("missing").map(|text| serde_json::from_slice(&text).unwrap());
        let options = ImportOptions { missing: marker, ..ImportOptions::default() };
        Self { golden: model.remove("golden.csv").unwrap(), model, options }
    }

    fn mapped(mut self, mapping: Json) -> Self {
        self.options.columns = serde_json::from_value(mapping).unwrap();
        self
    }

    fn edited(mut self, old: &str, new: &str) -> Self {
        let bytes = self.model.values_mut().next().unwrap();
        let start = bytes.windows(old.len()).position(|part| part == old.as_bytes()).unwrap();
        drop(bytes.splice(start..start + old.len(), new.bytes()));
        self
    }

    fn import(&self) -> Imported {
        import(&self.model, &self.options).unwrap()
    }

    fn verify(&self, mut imported: Imported) -> Result<usize, String> {
        let report = imported.verify(&table(&self.golden), &mut |_, _| ());
        report.map(|report| report.rows).map_err(|error| error.to_string())
    }
}

fn edit_json(folder: &mut ModelFiles, name: &str, edit: impl FnOnce(&mut Json)) {
    let mut json = serde_json::from_slice(&folder[name]).unwrap();
    edit(&mut json);
    folder.insert(name.to_owned(), json.to_string().into());
}

#[test]
fn models_equal_their_originals() {
    let entries = std::fs::read_dir(CASES).unwrap();
    let names: Vec<String> =
        entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    assert_eq!(names.len(), 23);
    for name in
        names.iter().filter(|name| !["lightgbm_ambiguous", "onnx_poisson"].contains(&name.as_str()))
    {
        let case = Case::read(name);
        let imported = case.import();
        assert_eq!(find_outdated(&imported.model.to_files()), [""; 0], "{name}");
        assert_eq!(case.verify(imported), Ok(30), "{name}");
    }
}

#[test]
fn a_stored_import_keeps_its_format_and_its_hash() {
    for (name, format) in [("xgboost_marker", 3), ("onnx_separators", 4)] {
        let case = Case::read(name);
        let mut imported = case.import();
        assert_eq!(imported.model.manifest().format, 1, "{name}");

        imported.model.manifest_mut().format = format;
        let stored = imported.model.to_files();
        imported.model = Model::from_files(&stored).unwrap();
        assert_eq!(imported.model.to_files(), stored, "{name}");
        assert_eq!(case.verify(imported), Ok(30), "{name}");
    }
}

#[test]
fn a_boolean_or_learnt_category_has_one_score_in_every_spelling() {
    let graph = Case::read("onnx_nan").edited("clerk", "False").edited("nurse", "123.0");
    let (tested, counted) = (Case::read("catboost_bool"), Case::read("catboost_bool_counted"));
    for (case, texts) in [
        (&graph, ["False", "false", "0", "other"]),
        (&graph, ["123.0", "123", " 123", "other"]),
        (&tested, ["True", "1.0", "yes", "0.0"]),
        (&counted, ["False", "0.0", "No", "1.0"]),
    ] {
        let model = case.import().model;
        let dataset = Dataset::for_model(&case.golden, model.manifest(), None).unwrap();
        let job = dataset.columns.iter().position(|column| column.name == "job").unwrap();
        let [learnt, second, third, other] = texts.map(|text| {
            let mut rows = dataset.rows.clone();
            rows.iter_mut().for_each(|row| row[job] = ModelValue::Text(text.into()));
            model.predict(&rows).unwrap()
        });
        assert!(learnt == second && learnt == third && learnt != other, "{texts:?}");
    }
}

#[test]
fn an_empty_cell_is_the_empty_category_that_trees_have_learnt() {
    let model = files("mlflow_lightgbm/model.lgb");
    let golden = golden("mlflow_lightgbm").replace(",small,", ",,").into_bytes();
    let case =
        Case { model, golden, options: ImportOptions::default() }.edited("\"small\"", "\"\"");
    assert_eq!(case.verify(case.import()), Ok(24));
    let mut earlier = case.import();
    let mut folder = earlier.model.to_files();
    assert_eq!(find_outdated(&folder), [""; 0]);
    edit_json(&mut folder, "features.json", |it| it["inputs"]["missing_is_empty"] = json!(false));
    assert!(find_outdated(&folder).concat().contains("empty text"));
    earlier.model = Model::from_files(&folder).unwrap();
    assert!(case.verify(earlier).unwrap_err().contains("golden rows differ"));
}

#[test]
fn a_doubt_needs_golden_rows() {
    let dart = Case::read("xgboost_dart").edited("\"tree_info\"", "\"scale\":2,\"tree_info\"");
    let graph = Case::read("onnx_nan").edited("multi_class", "multi_clasz");
    for (case, doubt) in [
        (dart, "`model.scale`"),
        (graph, "`LinearClassifier.multi_clasz`"),
        (Case::read("lightgbm_ambiguous"), "several fit"),
        (Case::read("onnx_poisson"), "the value of a regression"),
    ] {
        assert_refused(import(&case.model, &case.options), doubt);
        let imported = import_to_verify(&case.model, &case.options).unwrap();
        assert!(imported.notes.concat().contains(doubt));
        assert_eq!(case.verify(imported), Ok(30));
    }
    let options = ImportOptions::default();
    assert_refused(import(&files("convolution.onnx"), &options), "--task classification");
    let categories = json!({ "categories": { "region": ["1", "2", "3", "4"] } });
    let settled = Case::read("lightgbm_ambiguous").mapped(categories);
    assert_eq!(settled.verify(settled.import()), Ok(30));
}

#[test]
fn the_marker_of_missing_values_is_noted_or_given() {
    let mut case = Case::read("xgboost_marker");
    assert!(!case.import().notes.concat().contains("--missing"));
    for name in ["lightgbm_spaces", "onnx_nan"] {
        assert_refused(import(&Case::read(name).model, &case.options), "only on XGBoost");
    }
    case.options.missing = None;
    assert!(case.import().notes.concat().contains("--missing"));
    assert!(case.verify(case.import()).unwrap_err().contains("golden rows differ"));
}

#[test]
fn names_with_spaces_keep_the_order_of_lightgbm() {
    let named = |names| Case::read("lightgbm_spaces").mapped(json!({ "columns": names }));
    let model = named(["loan amount", "loan age"]).import().model;
    assert_eq!(model.manifest().columns[0].name, "loan amount");
    let swapped = named(["loan age", "loan amount"]);
    assert_refused(import(&swapped.model, &swapped.options), "`loan age` at position 1");
}

#[test]
fn a_vocabulary_beyond_the_pattern_of_words_is_noted() {
    let notes = crate::imports::open("text.onnx").notes.concat();
    assert!(notes.contains("`öl`") && notes.contains("tokenexp"), "{notes}");
}

#[test]
fn contributions_to_a_regression_add_up_to_its_value() {
    let mut case = Case::read("xgboost_squarederror");
    let model = case.import().model;
    assert_eq!(model.manifest().task, ModelTask::Regression);
    let [(low, low_rest), (high, high_rest)] = [[50.0, 75.0], [1_500.0, 20.0]].map(|row| {
        let row = row.map(ModelValue::Number).to_vec();
        let parts: f32 = model.explain(&row, 0, 2).unwrap().iter().map(|part| part.value).sum();
        let value = model.predict(&[row]).unwrap()[0].scores[0];
        (value, value - parts)
    });
    assert!(high > low + 10_000.0 && (high_rest - low_rest).abs() < 1.0);
    case.options.labels = vec!["a".into(), "b".into()];
    assert_refused(import(&case.model, &case.options), "predicts a number");
}

#[test]
fn a_folder_of_an_earlier_import_keeps_its_scores_and_is_named() {
    type Edit = fn(&mut Json);
    let cases: [(&str, &str, Edit, &str); 3] = [
        ("catboost_bool", "features.json", |it| it["inputs"]["synonyms"] = json!([]), "`job`"),
        (
            "onnx_nan",
            "onnx.json",
            |it| it["input"]["table"]["learnt_missing"] = json!(false),
            "`nan`",
        ),
        (
            "lightgbm_shifted",
            "features.json",
            |it| it["inputs"]["columns"].as_array_mut().unwrap().swap(1, 2),
            "`region`",
        ),
    ];
    for (name, file, edit, reason) in cases {
        let case = Case::read(name);
        let mut folder = case.import().model.to_files();
        edit_json(&mut folder, file, edit);
        assert!(find_outdated(&folder).concat().contains(reason), "{name}");
        let mut earlier = case.import();
        earlier.model = Model::from_files(&folder).unwrap();
        assert!(case.verify(earlier).unwrap_err().contains("golden rows differ"), "{name}");
    }
    let case = Case::read("onnx_poisson");
    let mut folder = import_to_verify(&case.model, &case.options).unwrap().model.to_files();
    edit_json(&mut folder, "onnx.json", |binding| binding["meaning"] = json!("logits"));
    assert_eq!(find_outdated(&folder), ["the value of a regression counts as a logit"]);
}
