//! Suites on models with known faults. `scripts/fixtures/suites.py` writes the reference values.
#![allow(clippy::unwrap_used)]

use serde_json::{Value as Json, json};
use verdict_config::definition::TestStatus::{Failed, Info, NotRun, Passed};
use verdict_config::definition::{SuiteDefinition, TableDefinition, TestCheck};
use verdict_config::kinds::Kind;
use verdict_config::model::{
    ColumnKind, ModelColumn, ModelManifest, ModelRow, ModelTask, ModelValue,
};
use verdict_suites::{Champion, Scorer, Tables, blocks, run, suite_hash, table_hash};

/// A model of one number and one text.
struct Formula {
    manifest: ModelManifest,
    risk: fn(f64, &str) -> f64,
    milliseconds: f64,
}

fn formula(number: &str, risk: fn(f64, &str) -> f64) -> Formula {
    let columns = [(number, ColumnKind::Number), ("note", ColumnKind::Text)];
    let columns = columns.map(|(name, kind)| ModelColumn { name: name.into(), kind });
    let mut manifest = ModelManifest::new(ModelTask::Classification, "formula", columns.into());
    manifest.labels = vec!["0".into(), "1".into()];
    Formula { manifest, risk, milliseconds: 1.0 }
}

fn column(name: &str) -> Formula {
    formula(name, |number, _| number)
}

impl Scorer for Formula {
    fn manifest(&self) -> &ModelManifest {
        &self.manifest
    }

    fn bytes(&self) -> u64 {
        100
    }

    fn read_cell(&self, text: &str, kind: ColumnKind) -> Result<ModelValue, String> {
        match kind {
            ColumnKind::Number => text.parse().map(ModelValue::Number).map_err(|_| text.into()),
            _ => Ok(ModelValue::Text(text.into())),
        }
    }

    fn score(&self, rows: &[ModelRow]) -> Result<Vec<Vec<f32>>, String> {
        let risk = |row: &ModelRow| match &row[..] {
            [ModelValue::Number(number), ModelValue::Text(text)] => (self.risk)(*number, text),
            _ => 0.0,
        };
        let risks = rows.iter().map(|row| risk(row).clamp(0.0, 1.0) as f32);
        Ok(risks.map(|risk| vec![1.0 - risk, risk]).collect())
    }

    fn time(&self, _: &ModelRow) -> Result<f64, String> {
        Ok(self.milliseconds)
    }
}

fn reference() -> Json {
    serde_json::from_str(include_str!("reference.json")).unwrap()
}

fn tables() -> Tables {
    let reference = reference();
    let cell = |name: &str, row: usize| match name {
        "id" => row.to_string(),
        "note" => if row < 10 { "for Anna." } else { "for Annabel" }.to_owned(),
        _ => reference["columns"][name][row].to_string(),
    };
    let table = |names: &[&str]| TableDefinition {
        columns: names.iter().map(|name| (*name).to_owned()).collect(),
        rows: (0..400).map(|row| names.iter().map(|name| cell(name, row)).collect()).collect(),
        ..TableDefinition::default()
    };
    let mut people = table(&["id", "group", "truth"]);
    people.rows.reverse();
    [("rows".into(), table(&["id", "note", "old", "new", "truth"])), ("people".into(), people)]
        .into()
}

fn suite(mut tests: Json) -> SuiteDefinition {
    tests["data"] = "rows".into();
    tests.as_object_mut().unwrap().entry("label").or_insert("truth".into());
    SuiteDefinition::parse("risk", &tests).unwrap()
}

fn test(tests: Json, model: &Formula) -> Vec<TestCheck> {
    run(&suite(tests), &tables(), model, Champion::Model(&column("old")))
}

fn find<'a>(checks: &'a [TestCheck], name: &str) -> &'a TestCheck {
    checks.iter().find(|check| check.name == name).unwrap_or_else(|| panic!("{name}: {checks:#?}"))
}

#[test]
fn values_equal_those_of_other_libraries() {
    let tests = json!({
        "champion": {},
        "slices": [{ "name": "middle", "column": "id", "from": 100, "below": 200, "quality": {} }],
        "groups": [{ "table": "people", "key": "id", "column": "group" }],
    });
    let checks = test(tests, &column("new"));
    // The percentiles of 2,000 samples have a standard error of about 0.0013 here, and accuracy moves
    // in steps of 0.0025.
    for (part, tolerance) in [("exact", 1e-9), ("resampled", 0.006)] {
        for (name, expected) in reference()[part].as_object().unwrap() {
            let found = json!(find(&checks, name));
            for path in ["/value", "/p_value", "/interval/0", "/interval/1"] {
                let Some(expected) = expected.pointer(path).and_then(Json::as_f64) else {
                    continue;
                };
                let found = found.pointer(path).and_then(Json::as_f64).unwrap();
                let limit = if path == "/p_value" { 1e-6 * expected } else { tolerance };
                assert!((found - expected).abs() <= limit, "{name}{path}: {found}, not {expected}");
            }
        }
    }
}

#[test]
fn each_test_passes_a_sound_model_and_finds_its_fault() {
    let check = |name: &str, tests: Json, faulty: Formula| {
        let sound = test(tests.clone(), &column("old"));
        assert!(find(&sound, name).status == Passed && !sound.iter().any(blocks), "{sound:#?}");
        let found = find(&test(tests, &faulty), name).clone();
        assert_eq!(found.status, Failed, "{found:?}");
        found
    };
    let reversed = || formula("old", |number, _| 1.0 - number);
    let slow = || Formula { milliseconds: 3.0, ..column("old") };
    let biased = || formula("old", |_, text| f64::from(text == "for Anna."));
    check("outputs.valid", json!({}), formula("old", |_, _| f64::NAN));
    check("outputs.unusual_inputs", json!({}), formula("old", |number, _| number.sqrt()));
    check("quality.better_than_chance", json!({}), formula("old", |_, _| 0.3));
    check("quality.ece", json!({ "quality": { "ece_max": 0.15 } }), reversed());
    check("latency.p99_ms", json!({ "p99_ms_max": 2 }), slow());
    check("champion.p99_ratio", json!({ "champion": { "p99_ratio_max": 2 } }), slow());
    check("champion.auc", json!({ "champion": {} }), column("new"));
    check("champion.macro_f1", json!({ "champion": { "loss_max": 0.01 } }), column("new"));
    let golden = json!([{ "given": { "old": 0.9, "note": "" }, "score_min": 0.9, "label": "1" }]);
    check("golden", json!({ "golden": golden }), reversed());
    let direction = json!([{ "column": "old", "add": 0.1, "risk": "not_lower" }]);
    check("direction.old", json!({ "direction": direction }), reversed());
    for change in ["typos", "case"] {
        let tests = json!({ "invariance": [{ "column": "note", "change": change }] });
        check(&format!("invariance.note.{change}"), tests, biased());
    }
    let names = json!([{ "column": "note", "change": "names", "names": ["anna", "Omar"] }]);
    let found = check("invariance.note.names", json!({ "invariance": names }), biased());
    assert_eq!((found.rows, found.value), (10, Some(1.0)), "only changed rows count");
}

#[test]
fn a_model_that_reads_the_group_fails() {
    let groups = json!([{ "table": "people", "key": "id", "column": "truth" }]);
    let checks = test(json!({ "groups": groups }), &column("truth"));
    assert_eq!(find(&checks, "group.truth.unseen").status, Failed);
    assert_eq!(find(&checks, "group.truth.approval_ratio").status, Failed);
}

#[test]
fn a_test_that_cannot_run_does_not_pass() {
    let slice = |value: &str| {
        let quality = json!({ "auc_min": 0 });
        json!({ "slices": [{ "name": "s", "column": "truth", "values": [value], "quality": quality }] })
    };
    let groups = |key: &str, column: &str| json!({ "groups": [{ "table": "people", "key": key, "column": column, "error_gap_max": 1 }] });
    let cases = [
        ("slice.s", slice("none")),
        ("slice.s.auc", slice("1")),
        ("quality", json!({ "quality": { "rows_min": 401 } })),
        ("quality", json!({ "label": "id" })),
        ("golden", json!({ "golden": [{ "given": { "odl": 1 }, "label": "0" }] })),
        ("invariance.old.case", json!({ "invariance": [{ "column": "old", "change": "case" }] })),
        (
            "direction.id",
            json!({ "direction": [{ "column": "id", "add": 1, "risk": "not_lower" }] }),
        ),
        ("group.group", groups("truth", "group")),
        ("group.truth.false_positive_gap", groups("id", "truth")),
        ("pin.rows", json!({ "pins": { "rows": "00" } })),
    ];
    let model = column("old");
    for (name, tests) in cases {
        assert_eq!(find(&test(tests, &model), name).status, NotRun, "{name}");
    }
    assert_eq!(find(&test(json!({}), &column("absent")), "data").status, NotRun);
    for (champion, status) in [(Champion::Unknown, NotRun), (Champion::Absent, Info)] {
        let checks = run(&suite(json!({ "champion": {} })), &tables(), &model, champion);
        assert_eq!(find(&checks, "champion").status, status);
    }
}

#[test]
fn the_hash_covers_tests_and_data_only() {
    let hash =
        |tests, tables: &Tables| suite_hash(&suite(tests), |name| tables.get(name).map(table_hash));
    let mut tables = tables();
    let plain = hash(json!({}), &tables);
    let pins = json!({ "rows": table_hash(&tables["rows"]) });
    assert_eq!(hash(json!({ "owner": "a", "candidates": ["b"], "pins": pins }), &tables), plain);
    assert_ne!(hash(json!({ "threshold": 0.4 }), &tables), plain);
    tables.get_mut("rows").unwrap().rows.pop();
    assert_ne!(hash(json!({}), &tables), plain);
}

#[test]
fn a_limit_on_money_never_adds_two_currencies() {
    let row = |id: usize| {
        let currency = if id.is_multiple_of(3) { "JPY" } else { "EUR" };
        let truth = (id % 2).to_string();
        ["10", "", "0.5", &truth, currency, "1"].map(str::to_owned).to_vec()
    };
    let table = TableDefinition {
        columns: ["paid", "note", "new", "truth", "currency", "paid_eur"].map(str::to_owned).into(),
        rows: (0..400).map(row).collect(),
        ..TableDefinition::default()
    };
    let tables = [("rows".to_owned(), table)].into();

    for (amount, is_refused) in [("paid", true), ("paid_eur", false)] {
        let tests = suite(json!({ "quality": { "detection": { "amount": amount } } }));
        let checks = run(&tests, &tables, &column("new"), Champion::Model(&column("new")));
        assert_eq!(format!("{checks:?}").contains("several currencies"), is_refused, "{checks:?}");
    }
}

#[test]
fn a_rare_label_has_limits_on_detection_and_a_test_of_average_precision() {
    // Each 25th row is positive. `old` finds them all, and `new` puts 16 negatives above them.
    let row = |id: usize| {
        let is_positive = id.is_multiple_of(25);
        let old = if is_positive { 0.6 } else { 0.1 };
        let new = if id % 25 == 1 { 0.9 } else { old };
        let truth = u8::from(is_positive).to_string();
        vec!["10".to_owned(), String::new(), old.to_string(), new.to_string(), truth]
    };
    let table = TableDefinition {
        columns: ["paid", "note", "old", "new", "truth"].map(str::to_owned).into(),
        rows: (0..400).map(row).collect(),
        ..TableDefinition::default()
    };
    let detection = json!({
        "k": 24, "amount": "paid", "recall_min": 1, "precision_at_k_min": 0.5,
        "amount_false_alarms_max": 100,
    });
    let tests = suite(json!({ "champion": {}, "quality": { "detection": detection } }));
    let tables = [("rows".to_owned(), table)].into();
    let checks = run(&tests, &tables, &column("new"), Champion::Model(&column("old")));
    for (name, status, value) in [
        ("quality.average_precision", Info, 0.5),
        ("quality.recall", Passed, 1.0),
        ("quality.precision_at_k", Failed, 1.0 / 3.0),
        ("quality.amount_false_alarms", Failed, 160.0),
        ("champion.average_precision", Failed, -0.5),
    ] {
        let found = find(&checks, name);
        assert_eq!((found.status, found.value), (status, Some(value)), "{name}");
    }
    let without_k = json!({ "detection": { "recall_at_k_min": 0.5 } });
    let tests = json!({ "data": "rows", "label": "truth", "quality": without_k });
    assert!(SuiteDefinition::parse("risk", &tests).is_err());
}
