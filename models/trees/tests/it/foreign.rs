//! Files of XGBoost, LightGBM and CatBoost against the libraries' own outputs, which
//! `scripts/fixtures/trees.py` recorded.

use std::collections::BTreeMap;

use verdict_stats::random::SeededRandom;
use verdict_trees::foreign::{ForeignModel, Format};
use verdict_trees::inputs::Encoding;
use verdict_trees::{Forest, TreeError};

#[derive(serde::Deserialize)]
struct Expected {
    probabilities: Vec<Vec<f64>>,
    /// `[rows, outputs, columns]`.
    #[serde(default)]
    shap: Vec<Vec<Vec<f64>>>,
}

fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/tests/fixtures/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn expected() -> BTreeMap<String, Expected> {
    serde_json::from_slice(&fixture("expected.json")).unwrap()
}

fn read(bytes: &[u8]) -> Result<ForeignModel, TreeError> {
    Format::detect(bytes).expect("a known format").read(bytes)
}

fn read_edited(name: &str, old: &str, new: &str) -> Result<ForeignModel, TreeError> {
    let text = String::from_utf8(fixture(name)).unwrap();
    assert!(text.contains(old), "{name} lacks {old}");
    read(text.replace(old, new).as_bytes())
}

fn rows(model: &ForeignModel) -> Vec<Vec<f64>> {
    let encode = |(encoding, cell): (&Encoding, &str)| match cell.parse() {
        Ok(number) => encoding.encode_number(number),
        Err(_) => encoding.encode_text(Some(cell).filter(|cell| !cell.is_empty())),
    };
    let read_line = |line: &str| {
        let mut row = model.inputs.columns.iter().zip(line.split(',')).map(encode).collect();
        model.inputs.complete(&mut row);
        row
    };
    String::from_utf8(fixture("rows.csv")).unwrap().lines().skip(1).map(read_line).collect()
}

pub fn assert_close(found: &[f64], expected: &[f64], what: &str) {
    let are_close = found.iter().zip(expected).all(|(one, other)| (one - other).abs() < 1e-6);
    assert!(are_close && found.len() == expected.len(), "{what}: {found:?} for {expected:?}");
}

#[test]
fn probabilities_equal_those_of_the_libraries() {
    for (name, expected) in expected() {
        let model = read(&fixture(&name)).expect(&name);
        assert!(model.unknown_keys.is_empty(), "{name}: {:?}", model.unknown_keys);
        let stored = Forest::from_bytes(&model.forest.parts().to_bytes()).unwrap();
        assert_eq!(stored.parts(), model.forest.parts());
        let rows = rows(&model);
        for (index, row) in rows.iter().enumerate() {
            let found = stored.probabilities(row).unwrap();
            assert_close(&found, &expected.probabilities[index], &format!("{name}, row {index}"));
        }
        let batch: Vec<&[f64]> = rows.iter().map(Vec::as_slice).collect();
        let singly: Vec<f64> =
            batch.iter().flat_map(|row| stored.margins(&[row]).unwrap()).collect();
        assert_eq!(stored.margins(&batch).unwrap(), singly, "{name}");
    }
}

#[test]
fn shap_values_equal_those_of_the_libraries() {
    for (name, expected) in expected() {
        let model = read(&fixture(&name)).expect(&name);
        for (row, outputs) in rows(&model).iter().zip(&expected.shap) {
            for (output, expected) in outputs.iter().enumerate() {
                assert_close(&model.forest.shap_values(row, output).unwrap(), expected, &name);
            }
        }
    }
}

#[test]
fn categories_have_the_hashes_of_catboost() {
    let hashes: BTreeMap<String, f64> = serde_json::from_slice(&fixture("hashes.json")).unwrap();
    assert_eq!(hashes.len(), 18);
    for (text, hash) in hashes {
        assert_eq!(Encoding::CatBoostHash.encode_text(Some(&text)), hash, "{text}");
    }
}

#[test]
fn corrupted_and_unsupported_files_are_refused_with_the_reason() {
    let (xgboost, lightgbm) = ("xgboost_binary.json", "lightgbm_categories.txt");
    let catboost = "catboost_binary.json";
    for (name, old, new, reason) in [
        (
            xgboost,
            "left_children\":[1,",
            "left_children\":[0,",
            "tree 0: the tree points to itself",
        ),
        (xgboost, "left_children\":[1,", "left_children\":[999,", "node 999 is not among"),
        (xgboost, "split_indices\":[", "split_indices\":[0,", "`split_indices` gives"),
        (xgboost, "num_feature\":\"3", "num_feature\":\"4000000000", "4000000000 inputs"),
        (xgboost, "num_feature\":\"3", "num_feature\":\"1", "the model has 1 inputs"),
        (xgboost, "num_trees\":\"11", "num_trees\":\"12", "`num_trees`"),
        (xgboost, "base_score\":\"[", "base_score\":\"[9", "the base score"),
        (xgboost, "binary:logistic", "rank:ndcg", "train with binary:logistic"),
        (xgboost, "num_target\":\"1", "num_target\":\"2", "several targets"),
        (xgboost, "\"gbtree\"", "\"gblinear\"", "has no trees"),
        (lightgbm, "left_child=1 ", "left_child=0 ", "tree 0: the tree points to itself"),
        (lightgbm, "num_leaves=8", "num_leaves=2000000000", "4000000000 nodes"),
        (lightgbm, "leaf_value=", "leaf_value=1 ", "`leaf_value` has 9 values"),
        (lightgbm, "is_linear=0", "is_linear=1", "linear_tree"),
        (lightgbm, "objective=multiclass", "objective=lambdarank", "`lambdarank`"),
        (lightgbm, "Tree=3", "", "8 trees"),
        (lightgbm, "end of parameters", "", "ends early"),
        (catboost, "leaf_values\":[", "leaf_values\":[1,", "tree 0: 9 leaf values"),
        (catboost, "float_feature_index\":0", "float_feature_index\":7", "does not fit"),
        (catboost, "Logloss", "YetiRank", "`YetiRank`"),
        (catboost, "AsFalse", "AsZero", "`AsZero`"),
        (lightgbm, "num_class:3", "num_class:3 sqrt", "`reg_sqrt`"),
        ("xgboost_dart.json", "weight_drop", "weights", "no `weight_drop`"),
        (catboost, "features_info\":{", "features_info\":{\"text_features\":[{}],", "text or"),
    ] {
        let error = read_edited(name, old, new).map(|_| ()).expect_err(new).to_string();
        assert!(error.contains(reason), "{name} with {new}: {error}");
    }
    let deep = [&b"{i\x01a"[..], &[b'['; 100_000]].concat();
    for bomb in [&deep[..], b"{i\x01a[$Z#i\x01}", b"{i\x01a[$d#L\x7f\0\0\0\0\0\0\0"] {
        assert!(read(bomb).unwrap_err().to_string().starts_with("corrupted at byte"));
    }
}

#[test]
fn dialects_are_read_and_unusable_category_names_are_reported() {
    let (xgboost, lightgbm) = ("xgboost_categories.json", "lightgbm_categories.txt");
    for (name, old, new) in [
        (lightgbm, "\n", "\r\n"),
        (xgboost, "1E-45", "NaN"),
        (xgboost, "default_left\":[1,0", "default_left\":[true,false"),
    ] {
        let (edited, plain) = (read_edited(name, old, new).unwrap(), read(&fixture(name)).unwrap());
        assert_eq!((edited.forest.parts(), edited.inputs), (plain.forest.parts(), plain.inputs));
    }
    assert_eq!(read_edited(xgboost, "[100,101,", "[-61,-74,").unwrap().lost_categories, 1);
    assert_eq!(read_edited(lightgbm, "7995]", "7995], [1]").unwrap().lost_categories, 3);
}

#[test]
fn unknown_keys_are_reported_in_the_parts_that_compute() {
    let (xgboost, lightgbm) = ("xgboost_dart.json", "lightgbm_binary.txt");
    for (name, part, expected) in [
        (xgboost, "\"learner\":{", "learner.new"),
        (xgboost, "\"model\":{", "model.new"),
        (xgboost, "\"trees\":[{", "trees.new"),
        (xgboost, "\"learner_model_param\":{", "learner_model_param.new"),
        (xgboost, "\"attributes\":{", ""),
        ("catboost_binary.json", "\"splits\":[{", "splits.new"),
        ("catboost_binary.json", "\"model_info\":{", ""),
        ("catboost_depthwise.json", "\"right\":{", "right.new"),
        (lightgbm, "label_index=0\n", "header.new"),
        (lightgbm, "Tree=2\n", "tree.new"),
    ] {
        let key = if name == lightgbm { "new=1\n" } else { "\"new\":\"1\"," };
        let model = read_edited(name, part, &format!("{part}{key}")).unwrap();
        assert_eq!(Vec::from_iter(model.unknown_keys).join(" "), expected, "{name}: {part}");
    }
}

#[test]
fn a_newer_library_gets_a_warning() {
    let catboost =
        |version| format!(r#"model_info":{{"catboost_version_info":"tags/v{version}\n","#);
    for (name, old, new, is_newer) in [
        ("xgboost_binary.json", "[3,2,0]", "[3,4,9]".to_owned(), false),
        ("xgboost_binary.json", "[3,2,0]", "[3,10,0]".to_owned(), true),
        ("lightgbm_binary.txt", "version=v4", "version=v3".to_owned(), false),
        ("lightgbm_binary.txt", "version=v4", "version=v5".to_owned(), true),
        ("catboost_binary.json", "model_info\":{", catboost("1.2.8"), false),
        ("catboost_binary.json", "model_info\":{", catboost("2.0"), true),
    ] {
        let notes = read_edited(name, old, &new).unwrap().notes;
        assert_eq!(notes.concat().contains("newer than the tested"), is_newer, "{new}");
    }
}

fn mutate(bytes: &[u8], random: &mut SeededRandom) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    let start = random.below(bytes.len());
    // The start of a number: a change there mostly passes the syntax and reaches the checks.
    let is_number = |at: &usize| bytes[*at].is_ascii_digit() && b"[,:= \"".contains(&bytes[at - 1]);
    let number = (start + 1..bytes.len()).find(is_number).unwrap_or(start);
    let numbers =
        ["0", "2", "-1", "70", "65535", "2147483647", "18446744073709551615", "1e999", ""];
    match random.below(8) {
        0 => bytes.truncate(start),
        1 | 2 => bytes[start] = random.bits() as u8,
        _ => drop(bytes.splice(number..=number, numbers[random.below(numbers.len())].bytes())),
    }
    bytes
}

fn assert_usable(forest: &Forest, row: &[f64]) {
    let are_probabilities =
        forest.probabilities(row).unwrap().iter().all(|one| (0.0..=1.0).contains(one));
    assert!(are_probabilities || forest.parts().link.is_regression());
    assert!(forest.shap_values(row, 0).unwrap().iter().all(|one| one.is_finite()));
}

#[test]
fn a_mutated_file_is_refused_or_gives_probabilities() {
    let mut random = SeededRandom::new(1, 0);
    for name in expected().keys() {
        let bytes = fixture(name);
        let format = Format::detect(&bytes).unwrap();
        let stored = format.read(&bytes).unwrap().forest.parts().to_bytes();
        for _ in 0..500 {
            if let Ok(model) = format.read(&mutate(&bytes, &mut random)) {
                assert_usable(&model.forest, &rows(&model)[1]);
            }
            if let Ok(forest) = Forest::from_bytes(&mutate(&stored, &mut random)) {
                assert_usable(&forest, &vec![0.5; forest.parts().features]);
            }
        }
    }
}
