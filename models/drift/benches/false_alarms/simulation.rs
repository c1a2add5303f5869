//! Traffic without drift through profiles, sketches and alarms.

use verdict_config::model::{
    ColumnKind, ModelColumn, ModelManifest, ModelRow, ModelTask, ModelValue,
};
use verdict_drift::{
    Accumulator, LiveRow, Profile, RecentRows, Reference, Severity, Thresholds, compare,
};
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

/// The level of a node's default settings: one false alarm a year, at a look every ten seconds.
pub const LIVE: Thresholds = Thresholds { false_discovery_rate: 3.2e-7 };

/// Counts of windows.
#[derive(Debug, Default)]
pub struct FalseAlarms {
    /// Significant if judged alone.
    pub single: u32,
    /// After which the alarm names drift. It judges every fourth window.
    pub drifts: u32,
    /// With a serious finding of data quality, alone or in the alarm.
    pub quality: u32,
}

/// Runs `windows` windows against one reference for each seed. `sizes` are the rows of both.
pub fn quiet(sizes: [usize; 2], seeds: u64, windows: u64) -> FalseAlarms {
    let mut counts = FalseAlarms::default();
    for seed in 0..seeds {
        let mut random = SeededRandom::new(seed, 1);
        let reference = reference(&columns(), &rows(&mut random, sizes[0]));
        let mut recent = RecentRows::default();
        for number in 1..=windows {
            let rows = rows(&mut random, sizes[1]);
            for values in &rows {
                recent.observe(&reference, &LiveRow { values, ..LiveRow::default() });
            }
            let window = window(&reference, &rows);
            let report = compare(&reference, &window, &Thresholds::default()).unwrap();
            // Neighbouring judgements share most of their rows.
            let alarm =
                number.is_multiple_of(4).then(|| recent.judge(&reference, &[&window], None, &LIVE));
            let proven = alarm.flatten().map(|alarm| alarm.proven).unwrap_or_default();

            let is_serious = report.quality.iter().any(|finding| finding.serious);
            counts.single += u32::from(report.severity > Severity::None);
            counts.drifts += u32::from(!proven.drifted.is_empty());
            counts.quality += u32::from(is_serious || !proven.findings.is_empty());
        }
    }
    counts
}
