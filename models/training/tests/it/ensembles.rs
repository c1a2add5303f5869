//! Fitted ensembles: methods, honest weights, folders and resumption.

use verdict_engines::{Dataset, DatasetOptions, FeatureSelection, Lane, Model, NeuralError};
use verdict_stats::random::SeededRandom;
use verdict_training::{
    EnsembleMember, EnsembleMethod, EnsembleOptions, Network, TrainOptions, planned_manifest,
    train_with,
};

use crate::heads::{MemoryHost, assert_same_bits, encoder, mutate};
use crate::samples::quick;

/// Generates rows whose label follows `a` in the north and `b` in the south. `note` is noise.
fn regions(rows: usize, seed: u64, columns: &[&str]) -> Dataset {
    let mut random = SeededRandom::new(seed, 0);
    let mut file = String::from("a,b,region,note,label\n");
    for row in 0..rows {
        let values = [random.normal(), random.normal()];
        let (region, label) = (["north", "south"][row % 2], values[row % 2] > 0.0);
        file.push_str(&format!(
            "{},{},{region},a b {:x},{label}\n",
            values[0],
            values[1],
            random.bits()
        ));
    }
    let features = FeatureSelection::Columns(columns.iter().map(|&name| name.into()).collect());
    let options = DatasetOptions { label: Some("label".into()), features, ..Default::default() };
    Dataset::from_csv(file.as_bytes(), &options).unwrap()
}

const COLUMNS: &[&str] = &["region", "b", "a"];

fn fit(dataset: &Dataset, options: &TrainOptions) -> Model {
    train_with(dataset, options, &mut MemoryHost::default()).unwrap().model
}

fn options_for(members: &[Model], method: EnsembleMethod) -> TrainOptions {
    let members = members.iter().map(|model| EnsembleMember::Model(Box::new(model.clone())));
    let ensemble =
        EnsembleOptions { members: members.collect(), method: Some(method), ..Default::default() };
    TrainOptions { ensemble, ..TrainOptions::default() }
}

fn specialists() -> [Model; 2] {
    ["a", "b"].map(|column| fit(&regions(600, 1, &[column]), &quick(Network::TabularMlp)))
}

#[test]
fn every_method_gives_a_folder_that_reproduces_its_validation() {
    let (members, data) = (specialists(), regions(1_000, 2, COLUMNS));
    for method in EnsembleMethod::ALL {
        let trained =
            train_with(&data, &options_for(&members, method), &mut MemoryHost::default()).unwrap();
        let rows = data.subset(&trained.held_out.rows).rows;
        let served = trained.model.predict(&rows).unwrap().into_iter().map(|output| output.scores);
        assert_eq!(served.collect::<Vec<_>>(), trained.held_out.scores, "{method:?}");
        assert_same_bits(&trained.model, &rows);
        assert_eq!(trained.model.manifest().training_data_sha256, data.sha256);
        let report = trained.model.evaluate(&regions(1_000, 3, COLUMNS)).unwrap();
        assert!(report.accuracy > 0.68 && report.ece < Some(0.12), "{method:?} {report:?}");
        mutate(&trained.model, &["ensemble.json", "members/2/model.json"], &rows[0]);
    }
}

#[test]
fn each_segment_gets_its_best_member_and_its_explanation() {
    let mut options = options_for(&specialists(), EnsembleMethod::BestSingle);
    options.ensemble.segment = Some("region".into());
    let (model, test) = (fit(&regions(400, 2, COLUMNS), &options), regions(400, 3, COLUMNS));
    assert!(model.evaluate(&test).unwrap().accuracy > 0.9);
    for (row, column) in test.rows.iter().zip(["a", "b"]) {
        let parts = model.explain(row, 1, 9).unwrap();
        assert_eq!(parts.iter().map(|part| &part.column).collect::<Vec<_>>(), [column]);
    }
}

#[test]
fn a_member_that_memorised_the_file_gains_no_weight_from_it() {
    let mut options = TrainOptions::default();
    options.head.encoder = Some(encoder().into());
    options.calibration = Some(verdict_stats::calibration::CalibrationMethod::Identity);
    let notes = regions(300, 2, &["note"]);
    let memoriser = fit(&notes, &options);
    assert!(memoriser.evaluate(&notes).unwrap().accuracy > 0.95);
    let [honest, _] = specialists();
    let options = options_for(&[memoriser, honest], EnsembleMethod::WeightedAverage);
    let mut host = MemoryHost::default();
    let trained = train_with(&regions(300, 2, &["note", "a"]), &options, &mut host).unwrap();
    let weight: f64 = trained.report.tables[0].rows[0][3].parse().unwrap();
    assert!(weight < 0.3, "{weight}");
    assert!(host.notes.iter().any(|note| note.contains("was trained on this file")));
    assert_eq!(trained.model.lane(), Lane::Encoder);
}

#[test]
fn an_interrupted_fit_by_time_resumes_to_the_same_folder() {
    let mut data = regions(400, 1, COLUMNS);
    data.times = (0..400).map(f64::from).collect();
    let mut options = quick(Network::TabularMlp);
    options.ensemble.members = vec![EnsembleMember::Network(Network::TabularMlp); 2];
    let mut host = MemoryHost { stop_in: Some("fold 3"), ..MemoryHost::default() };
    assert_eq!(train_with(&data, &options, &mut host).err(), Some(NeuralError::Interrupted));
    (host.stop_in, host.stages) = (None, Vec::new());
    let resumed = train_with(&data, &options, &mut host).unwrap().model;
    assert_eq!(host.stages.iter().filter(|stage| stage.ends_with("1 of 3: scoring")).count(), 1);
    assert!(resumed.to_files() == fit(&data, &options).to_files());
}

#[test]
fn members_that_do_not_fit_are_refused_before_training() {
    let (members, mut data) = (specialists(), regions(200, 2, COLUMNS));
    let check = |members: &[Model], data: &Dataset, expected: &str| {
        let error =
            planned_manifest(data, &options_for(members, EnsembleMethod::Pool)).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    };
    check(&members[..1], &data, "2 to 8 members");
    check(&members, &regions(200, 2, &["a"]), "it reads `b` as a number");
    let ensemble = fit(&data, &options_for(&members, EnsembleMethod::Pool));
    check(&[ensemble, members[0].clone()], &data, "it is an ensemble");
    data.label_names = vec!["no".into(), "yes".into()];
    check(&members, &data, "are not those of the data (no, yes)");
}
