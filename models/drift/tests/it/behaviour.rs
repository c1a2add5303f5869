//! Tests of the changes that reports find, and of their false alarms.

use serde_json::json;
use verdict_config::definition::{ProfileSource, ProfileValue};
use verdict_config::model::ModelValue::{Missing, Number, Text};
use verdict_config::model::{ColumnKind, ModelColumn, ModelRow, ModelScores};
use verdict_drift::files::Comparison;
use verdict_drift::*;
use verdict_stats::random::SeededRandom;

use crate::simulation::{self, columns, manifest, reference, window};

pub fn rows(seed: u64, count: usize) -> Vec<ModelRow> {
    simulation::rows(&mut SeededRandom::new(seed, 0), count)
}

pub fn mapped(mut rows: Vec<ModelRow>, column: usize, map: impl Fn(f64) -> f64) -> Vec<ModelRow> {
    for row in &mut rows {
        if let Number(number) = &mut row[column] {
            *number = map(*number);
        }
    }
    rows
}

fn live(reference: &Reference, rows: &[ModelRow]) -> DriftReport {
    compare(reference, &window(reference, rows), &Thresholds::default()).unwrap()
}

fn files(before: &[ModelRow], now: &[ModelRow]) -> DriftReport {
    Comparison::new(&columns(), [before, now]).finish(&Thresholds::default())
}

fn drifted(report: &DriftReport) -> Vec<&str> {
    report.tests().filter(|test| test.drifted).map(|test| test.name.as_str()).collect()
}

fn named<'a>(report: &'a DriftReport, name: &str) -> &'a FeatureDrift {
    report.tests().find(|test| test.name == name).unwrap()
}

#[test]
fn only_the_joint_tests_find_a_changed_correlation() {
    let (before, now) = (rows(1, 1_000), mapped(rows(2, 1_000), 1, |y| -y));
    assert_eq!(drifted(&files(&before, &now)), ["joint"]);
    let report = live(&reference(&columns(), &before), &now);
    assert_eq!((drifted(&report), report.severity), (vec!["dependence"], Severity::Drift));
    assert_eq!(named(&report, "dependence").bins[0].label, "x ~ y");
}

#[test]
fn a_column_that_follows_time_counts_only_with_other_predictions_or_without_its_values() {
    let outputs = |positives: usize| -> Vec<ModelScores> {
        let output = |at| ModelScores {
            scores: if at < positives { vec![0.1, 0.9] } else { vec![0.9, 0.1] },
            ood_distance: None,
            kernel: String::new(),
        };
        (0..1_000).map(output).collect()
    };
    let mut profile = Profile::of_rows(&columns(), &rows(1, 1_000));
    profile.set_outputs(&manifest(&columns(), &profile), &outputs(10));

    let judge = |definition: &str, rows: &[ModelRow], positives: usize| {
        let mut manifest = manifest(&columns(), &profile);
        manifest.definitions.insert("x".to_owned(), definition.to_owned());
        let reference = Reference::of_model(&manifest, None);

        let mut window = Accumulator::new(&reference);
        for (row, output) in rows.iter().zip(outputs(positives)) {
            window.observe(&reference, row, Some(&output));
        }
        compare(&reference, &window, &Thresholds::default()).unwrap()
    };
    let is_serious = |report: &DriftReport| report.quality.iter().any(|finding| finding.serious);

    let grown = mapped(rows(2, 1_000), 0, |x| 4.0 - x);
    let mut lost = rows(2, 1_000);
    lost.iter_mut().for_each(|row| row[0] = Missing);

    for definition in ["getHours(as_of)", r#"window_count("ever", card)"#] {
        let calm = judge(definition, &grown, 10);
        assert_eq!(calm.severity, Severity::None);
        assert!(!is_serious(&calm) && calm.outside_share < Some(0.2));

        assert!(drifted(&judge(definition, &grown, 100)).contains(&"x"));
        assert!(is_serious(&judge(definition, &lost, 10)));
    }

    let of_fields = judge("double(balance_as_of) / window_size", &grown, 10);
    assert!(drifted(&of_fields).contains(&"x") && is_serious(&of_fields));
}

#[test]
fn another_spelling_of_a_category_is_no_drift() {
    let number = ModelColumn { name: "x".to_owned(), kind: ColumnKind::Number };
    let columns = [number, ModelColumn { name: "vip".to_owned(), kind: ColumnKind::Category }];
    let spelt = |words: [&str; 2]| -> Vec<ModelRow> {
        let row = |x: u32| vec![Number(x.into()), Text(words[usize::from(x > 600)].to_owned())];
        (0..1_000).map(row).collect()
    };
    let (before, mut now) = (spelt(["False", "True"]), spelt(["no", "true"]));
    assert_eq!(drifted(&live(&reference(&columns, &before), &now)), [""; 0]);
    verdict_drift::files::match_spellings(before.iter().flatten(), now.iter_mut().flatten());
    assert_eq!(now, before);
}

#[test]
fn rounding_to_32_bits_is_no_drift_in_either_direction() {
    let columns = &columns()[..2];
    let table = |map: fn(f64) -> f64| -> Vec<ModelRow> {
        let first = [0.1, 0.2, 0.3, 0.7, 0.7, 0.9];
        let second = [1.0 / 3.0, 0.7, 0.7, 0.7, 19.99];
        (0..900).map(|at| vec![Number(map(first[at % 6])), Number(map(second[at % 5]))]).collect()
    };
    let severities = |before: &[ModelRow], now: &[ModelRow]| {
        let mut matched = now.to_vec();
        for at in 0..2 {
            let current = matched.iter_mut().map(|row| &mut row[at]);
            verdict_drift::files::match_spellings(before.iter().map(|row| &row[at]), current);
        }
        let of_files = Comparison::new(columns, [before, matched.as_slice()]);
        [of_files.finish(&Thresholds::default()), live(&reference(columns, before), now)]
            .map(|report| report.severity)
    };
    let exact = table(|number| number);
    let unchanged = severities(&exact, &exact);
    let widened = table(|number| f64::from(number as f32));
    let printed = table(|number| (number as f32).to_string().parse().unwrap());
    for rounded in [&widened, &printed] {
        assert_eq!(severities(&exact, rounded), unchanged);
        assert_eq!(severities(rounded, &exact), unchanged);
    }
    let shifted = severities(&exact, &table(|number| number + 1e-4));
    assert!(shifted[0] != unchanged[0] && shifted[1] != unchanged[1], "{shifted:?}");
}

#[test]
fn whole_numbers_and_those_of_a_precise_column_are_not_rounded() {
    let sparse = ([1_000_000.031_4, 7.0], 1_000_000.052_7);
    for (before, now) in [([2e9, 7.0], 2e9 + 1.0), ([2e9 + 0.5, 2e9 + 1.5], 2e9 + 2.5), sparse] {
        let mut cell = [Number(now)];
        verdict_drift::files::match_spellings(before.map(Number).iter(), cell.iter_mut());
        assert_eq!(cell, [Number(now)]);
    }
}

#[test]
fn a_rare_flag_that_becomes_common_drifts() {
    let flagged = |seed, limit: f64| mapped(rows(seed, 1_000), 0, |x| f64::from(x > limit));
    // The shares rise from about 1 percent, and from none, to 8 percent: below the floor of KS.
    for limit in [2.4, f64::MAX] {
        let (before, now) = (flagged(1, limit), flagged(2, 1.4));
        for report in [files(&before, &now), live(&reference(&columns(), &before), &now)] {
            let flag = named(&report, "x");
            assert!(flag.drifted && flag.psi > Some(0.1), "{flag:?}");
        }
    }
}

#[test]
fn p_values_and_thresholds_hold_their_level_without_drift() {
    let reports =
        Vec::from_iter((0..100).map(|seed| files(&rows(seed, 200), &rows(seed + 100, 100))));
    let joint = |level| reports.iter().filter(|it| it.joint.unwrap().p_value < level).count();
    assert!(joint(0.05) <= 10 && (35..=65).contains(&joint(0.5)), "{} {}", joint(0.05), joint(0.5));
    let mut exceeded = [0; 5];
    for it in reports.iter().flat_map(|report| ["x", "y"].map(|name| named(report, name))) {
        exceeded[0] += u32::from(it.psi > it.psi_threshold);
        exceeded[1] += u32::from(it.js_divergence_bits > it.js_threshold_bits);
        exceeded[2] += u32::from(it.ks.map(|ks| ks.statistic) > it.ks_threshold);
        exceeded[3] += u32::from(it.l_infinity > it.l_infinity_threshold);
        exceeded[4] += u32::from(it.wasserstein > it.wasserstein_threshold);
    }
    assert!(exceeded.iter().all(|count| (1..=20).contains(count)), "{exceeded:?} of 200");
}

#[test]
fn quiet_windows_keep_the_time_between_false_alarms() {
    let counts = simulation::quiet([400, 200], 40, 20);
    assert!(counts.single > 0 && counts.drifts == 0 && counts.quality == 0, "{counts:?}");
}

#[test]
fn windows_with_five_rows_in_a_decile_hold_the_level() {
    let counts = simulation::quiet([5_000, 50], 4, 250);
    assert!(counts.single <= 60, "{counts:?}");
}

#[test]
fn merged_windows_are_bounded_and_agree_with_the_exact_comparison() {
    let (before, now) = (rows(1, 2_000), mapped(rows(2, 60_000), 0, |x| x + 0.5));
    let reference = reference(&columns(), &before);
    let mut merged = Accumulator::new(&reference);
    now.chunks(1_700).for_each(|part| merged.merge(&window(&reference, part)).unwrap());
    assert!(serde_json::to_vec(&merged).unwrap().len() < 64 << 10);
    let (report, exact) =
        (compare(&reference, &merged, &Thresholds::default()).unwrap(), files(&before, &now));
    for name in ["x", "y", "amount", "items"] {
        let (sketched, exact) = (named(&report, name), named(&exact, name));
        assert_eq!((sketched.psi, sketched.missing_current), (exact.psi, exact.missing_current));
        assert!((sketched.ks.unwrap().statistic - exact.ks.unwrap().statistic).abs() < 0.028);
    }
    assert!((named(&report, "x").wasserstein.unwrap() - 0.5).abs() < 0.06);
    let other = Accumulator::new(&reference.with_hidden_columns(&["shop"]));
    assert_eq!(merged.merge(&other), Err(DriftError::OtherReference));
}

#[test]
fn a_frozen_window_replaces_the_profile_of_the_folder_also_if_there_is_none() {
    let shifted = |seed| mapped(rows(seed, 20_000), 0, |x| x + 9.0);
    let mut manifest = manifest(&columns(), &Profile::of_rows(&columns(), &rows(1, 500)));
    for _ in 0..2 {
        let old = Reference::of_model(&manifest, None).with_hidden_columns(&["amount"]);
        assert_eq!(window(&old, &rows(1, 9)).freeze(&old), Err(DriftError::TooFewRows(9, 100)));
        let profile = window(&old, &shifted(2)).freeze(&old).unwrap().to_json();
        assert!(profile["columns"].get("amount").is_none());
        let object = ProfileValue { model: "risk".into(), source: ProfileSource::Live, profile };
        let new = Reference::of_model(&manifest, Some(&object));
        assert_eq!(
            (new.source(), live(&new, &shifted(3)).severity),
            (ReferenceSource::Live, Severity::None)
        );
        assert_eq!(drifted(&live(&new, &rows(4, 500))), ["x"]);
        manifest.reference_profile = None;
    }
}

#[test]
fn an_old_folder_gives_what_its_bins_allow() {
    let mut manifest = manifest(&columns()[..1], &Profile::default());
    let bins = json!({ "edges": [0.0], "counts": [500, 500], "missing": 0 });
    manifest.reference_profile =
        Some(json!({ "rows": 1000, "columns": { "x": { "number": bins } } }));
    manifest.metrics.extend([("n".to_owned(), 100.0), ("auc".to_owned(), 0.8)]);
    let reference = Reference::of_model(&manifest, None);
    let report = live(&reference, &mapped(rows(1, 300), 0, f64::abs));
    assert_eq!((drifted(&report), report.features[0].ks.unwrap().statistic), (vec!["x"], 0.5));
    assert!(
        report.notes[0].contains("only bins") && reference.baseline().unwrap().auc == Some(0.8)
    );
}

#[test]
fn importance_outranks_a_larger_shift() {
    let mut profile = Profile::of_rows(&columns(), &rows(1, 500));
    let now = mapped(mapped(rows(2, 500), 0, |x| x + 3.0), 1, |y| y + 1.0);
    let first = |profile: &Profile| {
        live(&Reference::of_model(&manifest(&columns(), profile), None), &now)
            .features
            .remove(0)
            .name
    };
    assert_eq!(first(&profile), "x");
    profile.set_importances(&[("x".into(), 1.0), ("y".into(), 9.0)]);
    assert_eq!(first(&profile), "y");
}

#[test]
fn each_problem_of_quality_is_found_and_the_page_escapes_its_text() {
    let (before, mut now) = (rows(1, 1_000), rows(2, 1_000));
    let broken = vec![
        Missing,
        Text("1,5".into()),
        Number(-1.0),
        Number(0.0),
        Text("<script>".into()),
        Text("1".into()),
    ];
    now[..500].fill(broken);
    for report in [files(&before, &now), live(&reference(&columns(), &before), &now)] {
        let serious =
            report.quality.iter().filter(|it| it.serious).map(|it| (&*it.column, it.problem));
        let expected = [
            ("x", Problem::MissingRate),
            ("y", Problem::TypeChange),
            ("amount", Problem::OutOfRange),
            ("country", Problem::NewCategories),
            ("", Problem::Duplicates),
        ];
        assert_eq!(Vec::from_iter(serious), expected);
        let page = html(&report, "<script>");
        assert!(
            page.contains("`&lt;script&gt;`") && !page.contains("<script") && !page.contains("://")
        );
    }
}

#[test]
fn words_drift_in_texts_of_unchanged_length() {
    let column = [ModelColumn { name: "note".into(), kind: ColumnKind::Text }];
    let mut random = SeededRandom::new(1, 0);
    let mut texts = |offset: u32| {
        let mut word = || format!("w{:04}", offset + 3_000_f64.powf(random.unit()) as u32);
        Vec::from_iter((0..1_500).map(|_| vec![Text([(); 8].map(|()| word()).join(" "))]))
    };
    let reference = reference(&column, &texts(0));
    assert_eq!(live(&reference, &texts(0)).severity, Severity::None);
    assert_eq!(drifted(&live(&reference, &texts(200))), ["note.words", "note.unknown_words"]);
}

#[test]
fn a_shift_of_embeddings_is_found() {
    let mut random = SeededRandom::new(1, 0);
    let mut vectors = |shift| {
        [[(); 16]; 300]
            .iter()
            .map(|it| it.map(|()| shift + random.normal() as f32).to_vec())
            .collect::<Vec<_>>()
    };
    for (shift, severity) in [(0.0, Severity::None), (0.3, Severity::Drift)] {
        let mut comparison = Comparison::new(&[], [&[], &[]]);
        comparison.add_embeddings([&vectors(0.0), &vectors(shift)]);
        assert_eq!(comparison.finish(&Thresholds::default()).severity, severity);
    }
}

#[test]
fn a_significant_but_tiny_change_is_no_warning() {
    let columns = &columns()[..1];
    let flags =
        |ones: usize| Vec::from_iter((0..50_000).map(|row| vec![Number(f64::from(row < ones))]));
    let before = flags(25_000);
    for (ones, severity) in [(25_800, Severity::None), (28_000, Severity::Warning)] {
        let reference = reference(columns, &before);
        let report = live(&reference, &flags(ones));
        assert!(named(&report, "x").adjusted_p_value < Some(1e-4), "{report:?}");
        assert_eq!(report.severity, severity);
    }
}
