//! The contribution of a row to the summary of a run.

use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;
use verdict_config::definition::MetricType;

use crate::design::Design;
use crate::event::{Event, Exposed, TextHash, UnitId};
use crate::metric::{Exposure, Measurement, Metric, NEVER, Unit};
use crate::row::Row;
use crate::summary::{Cell, CellKey, Summary, Sums, add_weighted, grow};

/// The version of the meaning of summaries. Raise it with any change of values or buckets, so that
/// the summaries of different programs never merge.
const MEANING: u32 = 1;

/// Returns the fingerprint of the design's summaries. It covers the run and the meaning of each
/// metric. Slices, state, descriptions and the analysis plan do not change it.
#[must_use]
pub fn fingerprint(design: &Design) -> u64 {
    CompiledDesign::new(Arc::new(design.clone())).fingerprint
}

/// Computes the summary of some events at `now_ms` from scratch. It applies no limit and no erasure.
#[must_use]
pub fn summarise(design: &Design, events: &[Event], now_ms: i64) -> Summary {
    let mut rows: BTreeMap<UnitId, Row> = BTreeMap::new();
    for event in events {
        rows.entry(event.unit).or_default().insert(event.at_ms, event.kind.clone());
    }
    let mut tally = Tally::new(&Arc::new(CompiledDesign::new(Arc::new(design.clone()))));
    for row in rows.values() {
        tally.add(row, now_ms, 1);
    }
    tally.summary
}

/// A design with its compiled metrics.
#[derive(Debug)]
pub(crate) struct CompiledDesign {
    pub design: Arc<Design>,
    pub run: u64,
    pub fingerprint: u64,
    pub metrics: Vec<Metric>,
}

impl CompiledDesign {
    pub(crate) fn new(design: Arc<Design>) -> Self {
        let experiment = &design.experiment;
        let run = experiment.run_id();
        let compile = |metric| Metric::new(metric, &design);
        let metrics: Vec<Metric> = design.metrics.iter().map(compile).collect();
        let meaning = (MEANING, run, experiment.arms.len(), experiment.segments.len(), &metrics);
        let fingerprint = TextHash::new(&serde_json::to_string(&meaning).unwrap_or_default()).0;
        Self { design, run, fingerprint: fingerprint.max(1), metrics }
    }

    pub(crate) fn empty_summary(&self) -> Summary {
        let mut summary = Summary::new(self.fingerprint);
        grow(&mut summary.arrivals, self.metrics.len());
        summary
    }
}

/// A summary that follows changing rows.
#[derive(Debug)]
pub(crate) struct Tally {
    compiled: Arc<CompiledDesign>,
    pub summary: Summary,
    /// Whether an exposure was beyond the open slices. Another node knew a newer design then.
    is_provisional: bool,
}

impl Tally {
    pub(crate) fn new(compiled: &Arc<CompiledDesign>) -> Self {
        let summary = compiled.empty_summary();
        Self { compiled: Arc::clone(compiled), summary, is_provisional: false }
    }

    /// Continues with another design of the run, if that gives each row the same contribution.
    pub(crate) fn continue_with(self, compiled: &Arc<CompiledDesign>) -> Option<Self> {
        let (old, new) = (&self.compiled.design.experiment, &compiled.design.experiment);
        let has_same_places =
            if self.is_provisional { old == new } else { new.slices.starts_with(&old.slices) };
        let is_same = has_same_places && compiled.fingerprint == self.compiled.fingerprint;
        is_same.then(|| Self { compiled: Arc::clone(compiled), ..self })
    }

    /// Adds a row with the weight 1, or takes it back with -1. Returns the next time at which the
    /// row's contribution changes.
    pub(crate) fn add(&mut self, row: &Row, now_ms: i64, mut weight: i64) -> i64 {
        let (mut exposures, mut forced_arm) = (SmallVec::<[Exposure<'_>; 4]>::new(), None);
        for (at_ms, decision) in row.decisions.values() {
            match decision.exposures.iter().find(|exposed| exposed.run == self.compiled.run) {
                Some(exposed) if exposed.forced => forced_arm = forced_arm.or(Some(exposed.arm)),
                Some(exposed) => exposures.push(Exposure { at_ms: *at_ms, decision, exposed }),
                None => {}
            }
        }
        if let Some(arm) = forced_arm {
            let key = CellKey { segment: None, arm, slice: 0 };
            self.change_cell(key, |cell, _| add_weighted(&mut cell.forced, 1, weight));
            // A period cannot shrink. So a tester's other exposures extend it in any order of arrival.
            weight = 0;
        }
        let Some(unit) = Unit::new(row, &exposures) else { return NEVER };
        self.add_health(&unit, weight);
        let measure = |metric: &Metric| metric.measure(&unit, now_ms);
        let measurements: Vec<Measurement> = self.compiled.metrics.iter().map(measure).collect();
        for (arrivals, measurement) in self.summary.arrivals.iter_mut().zip(&measurements) {
            arrivals.add(&measurement.arrivals, weight);
        }
        self.add_to_cells(unit.first.exposed, &measurements, weight);
        measurements.iter().map(|measurement| measurement.due_ms).min().unwrap_or(NEVER)
    }

    fn add_health(&mut self, unit: &Unit<'_>, weight: i64) {
        let (experiment, health) = (&self.compiled.design.experiment, &mut self.summary.health);
        let mut has_two_arms = false;
        for Exposure { at_ms, exposed, .. } in unit.exposures {
            let slice = experiment.slice_at(exposed.position);
            self.is_provisional |= slice.is_none_or(|slice| slice >= experiment.slices.len());
            let assigned = experiment.arm_at(exposed.position, exposed.draw);
            let is_unlike = assigned.is_some_and(|arm| arm != usize::from(exposed.arm));
            add_weighted(&mut health.exposures_unlike_assignment, u64::from(is_unlike), weight);
            add_weighted(&mut health.exposures, 1, weight);
            health.period.include(*at_ms);
            has_two_arms |= exposed.arm != unit.first.exposed.arm;
        }
        add_weighted(&mut health.units_in_two_arms, u64::from(has_two_arms), weight);
    }

    fn add_to_cells(&mut self, first: &Exposed, measurements: &[Measurement], weight: i64) {
        let experiment = &self.compiled.design.experiment;
        let has_arm = usize::from(first.arm) < experiment.arms.len();
        let Some(slice) = experiment.slice_at(first.position).filter(|_| has_arm) else {
            return add_weighted(&mut self.summary.health.units_unplaced, 1, weight);
        };
        let segments = 0..experiment.segments.len().min(64) as u8;
        let segments = segments.filter(|segment| first.segments >> segment & 1 == 1);
        for segment in segments.map(Some).chain([None]) {
            let key = CellKey { segment, arm: first.arm, slice: slice as u32 };
            self.change_cell(key, |cell, metrics| add_unit(cell, metrics, measurements, weight));
        }
    }

    fn change_cell(&mut self, key: CellKey, change: impl FnOnce(&mut Cell, &[Metric])) {
        let cell = self.summary.cells.entry(key).or_default();
        grow(&mut cell.metrics, self.compiled.metrics.len());
        change(cell, &self.compiled.metrics);
        if cell.units == 0 && cell.forced == 0 {
            self.summary.cells.remove(&key);
        }
    }
}

fn add_unit(cell: &mut Cell, metrics: &[Metric], measurements: &[Measurement], weight: i64) {
    add_weighted(&mut cell.units, 1, weight);
    for ((cell, metric), measurement) in cell.metrics.iter_mut().zip(metrics).zip(measurements) {
        add_weighted(&mut cell.mature, u64::from(measurement.is_mature), weight);
        if let Some(covariate) = measurement.covariate {
            cell.covariate.merge(&Sums::repeated(covariate, 0.0, weight));
        }
        if let Some(answer) = measurement.answer {
            cell.histogram.add(answer.number(), weight);
        }
        let Some((y, x)) = measurement.pair else { continue };
        let sums = Sums::repeated(y, x, weight);
        cell.sums.merge(&sums);
        if metric.is_winsorised {
            cell.by_value.add(y, &sums);
        }
        if metric.kind == MetricType::Quantile {
            cell.histogram.add(y, weight);
        } else if let Some(uncut) = measurement.uncut {
            cell.by_value.add(uncut, &Sums::repeated(uncut, x, weight));
        }
    }
}
