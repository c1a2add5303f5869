//! Tests of the checks before a training, of the split by time, and of weights and schedules.

use verdict_config::Faults;
use verdict_engines::{Dataset, DatasetOptions};
use verdict_training::{Network, Schedule, Split, TrainOptions, check_data, train};

use crate::samples::quick;

/// Reads 200 rows. A column `day` is the time.
fn read(header: &str, row: impl Fn(usize) -> String) -> Result<Dataset, Faults> {
    let file: String = (0..200).map(|index| row(index) + "\n").collect();
    let time = header.contains("day").then(|| "day".to_owned());
    let options = DatasetOptions { label: Some("label".into()), time, ..DatasetOptions::default() };
    Dataset::from_csv(format!("{header}\n{file}").as_bytes(), &options)
}

fn findings(header: &str, row: impl Fn(usize) -> String) -> String {
    let dataset = read(header, row).unwrap();
    match check_data(&dataset, &TrainOptions::default()) {
        Ok(notes) => [dataset.notes, notes].concat().join("\n"),
        Err(error) => format!("refused: {error}"),
    }
}

#[test]
fn each_fault_of_the_data_is_named() {
    assert_eq!(findings("x,label", |n| format!("{n},{}", n % 2)), "");
    let check = |header, row: fn(usize) -> String, part: &str| {
        let found = findings(header, row);
        assert!(found.contains(part), "{part}: {found}");
    };
    check("x,label", |n| format!("{n},a"), "one value in all rows");
    check("x,label", |n| format!("{n},l{n}"), "refused: training data: a label with only one row");
    check("x,label", |n| format!("{n},{}", if n == 5 { 9 } else { n % 2 }), "validated: `9`.");
    check("x,same,label", |n| format!("{n},1,{}", n % 2), "add nothing: `same`.");
    check("x,state,label", |n| format!("{n},s{},{}", n % 4, n % 2), "`state` may leak");
    check("loss,label", |n| format!("-{},{}", n + n % 2 * 900, n % 2), "`loss` may leak");
    check("x,fee,label", |n| format!("{n},{},{}", ["", "3"][n % 2], n % 2), "`fee` may leak");
    check("x,label", |n| format!("{},{}", n % 199, n % 2), "labels: 1 (line 201 repeats line 2)");
    check(
        "day,x,label",
        |n| format!("{n},{},{}", n % 190, n % 2),
        "of training rows: 10 (line 192",
    );
    check("day,x,label", |n| format!("{n},{n},{}", n / 190), "outside the validation part");
    check("day,x,label", |n| format!("1,{n},{}", n % 2), "the same time");
    check("x,label", |n| format!("{n},{}", ["a b", "A  b"][n % 2]), "only in case or spaces");
    check("x,label", |n| format!("{n},{}", ["a", "a ", "b"][n % 3]), "`a ` in line 3");
    check("x,body,label", |n| format!("{n},one two {},{}", n % 120, n % 2), "whose `body` is");
}

#[test]
fn the_latest_rows_validate_and_the_time_is_no_input() {
    let row = |n: usize| {
        format!("2026-01-{:02}{},{n},a", 20 - n % 20, ["", " 10:00:00", "T10:00:00+02:00"][n % 3])
    };
    let dataset = read("day,x,label", row).unwrap();
    assert_eq!(dataset.columns.len(), 1);
    let split = Split::new(&dataset, &TrainOptions::default()).unwrap();
    assert_eq!(split.validation, (0..200).filter(|n| n % 20 < 2).collect::<Vec<_>>());
    let faults =
        read("day,x,label", |n| if n == 3 { "17,1,a".into() } else { row(n) }).unwrap_err();
    assert_eq!((faults.len(), faults[0].line, faults[0].column), (1, Some(5), Some(1)));
}

#[test]
fn class_weights_survive_calibration_and_schedules_differ() {
    let dataset =
        read("x,label", |n| format!("{n},{}", ["rare", "usual"][(n % 4).min(1)])).unwrap();
    let plain = TrainOptions { validation_share: 0.4, ..quick(Network::TabularMlp) };
    let score = |options: &TrainOptions| {
        let model = train(&dataset, options, &mut |_| ()).unwrap().model;
        model.predict(&dataset.rows).unwrap().iter().map(|row| row.scores[0]).sum::<f32>() / 200.0
    };
    let weighted = TrainOptions { class_weights: [("rare".into(), 30.0)].into(), ..plain.clone() };
    assert!(score(&plain) < 0.4 && score(&weighted) > 0.5);
    assert_ne!(score(&plain), score(&TrainOptions { schedule: Schedule::Cosine, ..plain.clone() }));
    assert_eq!(Schedule::ALL.map(|schedule| schedule.factor(5, 100)), [1.0; 3]);
    assert_eq!(Schedule::ALL.map(|schedule| schedule.factor(100, 100)), [0.01, 0.01, 1.0]);
}
