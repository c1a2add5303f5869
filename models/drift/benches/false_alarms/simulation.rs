//! Traffic without drift through profiles, sketches and alarms.

use verdict_config::model::{
    ColumnKind, ModelColumn, ModelManifest, ModelRow, ModelTask, ModelValue,
};
use verdict_drift::{Accumulator, Alarm, Profile, Reference, Severity, Thresholds, compare};
use verdict_stats::random::SeededRandom;

pub fn columns() -> Vec<ModelColumn> {
    use ColumnKind::{Category, Number};
    let columns = [
        ("x", Number),
        ("y", Number),
        ("amount", Number),
        ("items", Number),
        ("country", Category),
        ("shop", Category),
    ];
    columns.map(|(name, kind)| ModelColumn { name: name.to_owned(), kind }).into()
}

/// Draws two correlated numbers, a skewed one with gaps, one with ties, a few categories of which
/// some are rare, and a long tail of categories.
pub fn rows(random: &mut SeededRandom, count: usize) -> Vec<ModelRow> {
    use ModelValue::{Missing, Number, Text};
    let row = |_| {
        let x = random.normal();
        vec![
            Number(x),
            Number(0.6 * x + 0.8 * random.normal()),
            if random.unit() < 0.05 { Missing } else { Number((2.0 * random.normal()).exp()) },
            Number((-random.unit().ln()).floor()),
            Text((-random.unit().log2() as u32).to_string()),
            Text((5_000_f64.powf(random.unit()) as u32).to_string()),
        ]
    };
    (0..count).map(row).collect()
}

pub fn manifest(columns: &[ModelColumn], profile: &Profile) -> ModelManifest {
    let manifest = ModelManifest::new(ModelTask::Classification, "trees", columns.to_vec());
    let labels = vec!["no".to_owned(), "yes".to_owned()];
    ModelManifest { reference_profile: Some(profile.to_json()), labels, ..manifest }
}

pub fn reference(columns: &[ModelColumn], rows: &[ModelRow]) -> Reference {
    Reference::of_model(&manifest(columns, &Profile::of_rows(columns, rows)), None)
}

pub fn window(reference: &Reference, rows: &[ModelRow]) -> Accumulator {
    let mut window = Accumulator::new(reference);
    rows.iter().for_each(|row| window.observe(reference, row, None));
    window
}

/// Counts of windows.
#[derive(Debug, Default)]
pub struct FalseAlarms {
    /// Significant if judged alone.
    pub single: u32,
    /// The beginnings of warnings.
    pub warnings: u32,
    /// The beginnings of drift.
    pub drifts: u32,
    /// With a serious finding of data quality.
    pub quality: u32,
}

/// Runs `windows` windows against one reference for each seed. `sizes` are the rows of both.
pub fn quiet(sizes: [usize; 2], interval: f64, seeds: u64, windows: u64) -> FalseAlarms {
    let thresholds = Thresholds { windows_between_false_alarms: interval, ..Thresholds::default() };
    let mut counts = FalseAlarms::default();
    for seed in 0..seeds {
        let mut random = SeededRandom::new(seed, 1);
        let reference = reference(&columns(), &rows(&mut random, sizes[0]));
        let (mut alarm, mut last) = (Alarm::default(), Severity::None);
        for _ in 0..windows {
            let window = window(&reference, &rows(&mut random, sizes[1]));
            let mut report = compare(&reference, &window, &thresholds).unwrap();
            counts.single += u32::from(report.severity > Severity::None);
            counts.quality += u32::from(report.quality.iter().any(|finding| finding.serious));
            alarm.update(&mut report, &thresholds);
            counts.warnings += u32::from(last == Severity::None && report.severity > last);
            counts.drifts +=
                u32::from(report.severity == Severity::Drift && report.severity > last);
            last = report.severity;
        }
    }
    counts
}
