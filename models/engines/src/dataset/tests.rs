//! Tests of data sets from CSV in memory.

use super::*;

fn options(label: &str, text: &[&str], features: FeatureSelection) -> DatasetOptions {
    DatasetOptions {
        label: Some(label.to_owned()),
        text: text.iter().map(|&name| name.to_owned()).collect(),
        features,
        ..DatasetOptions::default()
    }
}

fn kinds(dataset: &Dataset) -> Vec<(&str, ColumnKind)> {
    dataset.columns.iter().map(|column| (column.name.as_str(), column.kind)).collect()
}

const FILE: &str = "text,size,colour,label\n\"red, cat\",1.5,red,b\ndog,,blue,a\nfox,-2e3,,b\n";

#[test]
fn column_kinds_are_inferred_and_cells_parsed() {
    let all = options("label", &["text"], FeatureSelection::All);
    let dataset = Dataset::from_csv(FILE.as_bytes(), &all).unwrap();
    let expected = [
        ("text", ColumnKind::Text),
        ("size", ColumnKind::Number),
        ("colour", ColumnKind::Category),
    ];
    assert_eq!(kinds(&dataset), expected);
    assert_eq!(dataset.label_names, ["a", "b"]);
    assert_eq!(dataset.labels, [1, 0, 1]);
    assert_eq!(dataset.rows[1][1], ModelValue::Missing);
    assert_eq!(
        dataset.rows[2],
        [ModelValue::Text("fox".to_owned()), ModelValue::Number(-2000.0), ModelValue::Missing]
    );
    assert_eq!(dataset.sha256.as_ref().map(String::len), Some(64));
}

#[test]
fn columns_are_chosen() {
    let check = |text: &[&str], features, expected: &[&str]| {
        let dataset = Dataset::from_csv(FILE.as_bytes(), &options("label", text, features));
        let dataset = dataset.unwrap();
        let names: Vec<&str> = kinds(&dataset).into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, expected);
    };
    check(&["text"], FeatureSelection::None, &["text"]);
    check(&[], FeatureSelection::None, &["text", "size", "colour"]);
    check(&["text"], FeatureSelection::Columns(vec!["colour".to_owned()]), &["text", "colour"]);
    check(&[], FeatureSelection::Columns(vec!["size".to_owned()]), &["size"]);
}

#[test]
fn sentence_columns_become_text_by_default() {
    let mut file = String::from("body,label\n");
    for index in 0..30 {
        file.push_str(&format!("this is sentence number {index},x{}\n", index % 2));
    }
    let all = options("label", &[], FeatureSelection::All);
    let dataset = Dataset::from_csv(file.as_bytes(), &all).unwrap();
    assert_eq!(kinds(&dataset), [("body", ColumnKind::Text)]);
}

#[test]
fn faults_name_row_and_column() {
    let check = |file: &[u8], place: Option<(u32, u32)>, part: &str| {
        let all = options("label", &[], FeatureSelection::All);
        let faults = Dataset::from_csv(file, &all).unwrap_err();
        let found = faults.iter().any(|fault| {
            fault.message.contains(part)
                && place.is_none_or(|(line, column)| {
                    (fault.line, fault.column) == (Some(line), Some(column))
                })
        });
        assert!(found, "{faults:?}");
    };
    check(b"a,b\n1,2\n", None, "label");
    check(b"a,label\n1,x\n2\n", Some((3, 1)), "1 cell");
    check(b"a,label\n1,x\n2,\n", Some((3, 3)), "empty");
    check(b"a,label\n1,x\ninf,y\n", Some((3, 1)), "finite");
    check(b"a,label\n1,x\n\x81,y\n", Some((3, 1)), "UTF-8");
    check(b"a,a,label\n1,2,x\n", None, "twice");
    check(b"a,label\n", None, "no rows");
    check(b"", None, "empty");
    check(b"label\nx\n", None, "no input columns");
}

#[test]
fn given_kinds_override_inference() {
    let file = "mcc,amount,label\n5411,1,x\n7995,true,y\n";
    let mut all = options("label", &[], FeatureSelection::All);
    assert_eq!(
        kinds(&Dataset::from_csv(file.as_bytes(), &all).unwrap()),
        [("mcc", ColumnKind::Category), ("amount", ColumnKind::Category)]
    );
    all.kinds.insert("mcc".to_owned(), ColumnKind::Number);
    all.kinds.insert("amount".to_owned(), ColumnKind::Number);
    let dataset = Dataset::from_csv(file.as_bytes(), &all).unwrap();
    assert_eq!(kinds(&dataset), [("mcc", ColumnKind::Number), ("amount", ColumnKind::Number)]);
    assert_eq!(dataset.rows[1][1], ModelValue::Number(1.0));
    let file = "amount,label\n1,x\nmuch,y\n";
    let faults = Dataset::from_csv(file.as_bytes(), &all).unwrap_err();
    assert_eq!((faults[0].line, faults[0].column), (Some(3), Some(1)));
}

#[test]
fn doubtful_labels_are_noted() {
    let notes = |file: &str| {
        let all = options("label", &[], FeatureSelection::All);
        Dataset::from_csv(file.as_bytes(), &all).unwrap().notes
    };
    let found = notes("size,copy,label\n1,Bad,Bad\n2,bad,bad\n3,good,good\n");
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].contains("`Bad` and `bad`"), "{found:?}");
    assert!(found[1].contains("`copy` repeats"), "{found:?}");
    assert_eq!(notes("size,kind,label\n1,bad,bad\n2,bad,good\n"), Vec::<String>::new());
}

#[test]
fn an_unclosed_quote_is_rejected_at_its_start() {
    let all = options("label", &[], FeatureSelection::All);
    let faults = Dataset::from_csv(b"a,label\n1,x\n\"2,y\n3,z\n", &all).unwrap_err();
    assert_eq!(faults[0].line, Some(3), "{faults:?}");
}

#[test]
fn columns_of_a_model_keep_their_kinds() {
    let all = options("label", &["text"], FeatureSelection::All);
    let columns = Dataset::from_csv(FILE.as_bytes(), &all).unwrap().columns;
    let manifest = ModelManifest {
        format: 1,
        name: "m".to_owned(),
        version: "1".to_owned(),
        task: verdict_config::model::ModelTask::Classification,
        network: "joined_mlp".to_owned(),
        labels: vec![],
        positive_label: None,
        columns,
        temperature: 1.0,
        ood_threshold: None,
        metrics: Default::default(),
        training_data_sha256: None,
        seed: 1,
        parent: None,
        licence: None,
        reference_profile: None,
        training_period: None,
        levels: None,
        verified: None,
        definitions: Default::default(),
    };
    let file = "colour,size,text\nred,NA,x\nred,much,x\n";
    let faults = Dataset::for_model(file.as_bytes(), &manifest, None).unwrap_err();
    assert_eq!((faults[0].line, faults[0].column), (Some(3), Some(5)));
    let file = "colour,size,text\nred,NA,x\n";
    let dataset = Dataset::for_model(file.as_bytes(), &manifest, None).unwrap();
    assert_eq!(dataset.rows[0][1], ModelValue::Missing);
    assert!(Dataset::for_model(b"size\n1\n", &manifest, Some("label")).unwrap_err().len() >= 3);
}
