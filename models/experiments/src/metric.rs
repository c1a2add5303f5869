//! The value of a metric for one unit (`docs/internals/experiments/metrics.md`).
//!
//! Maturity depends on times of decisions only, never on a value. Otherwise units with an early
//! outcome would count before those without one.

mod class_right;

use std::collections::BTreeMap;

use serde::Serialize;
use smallvec::SmallVec;
use verdict_config::definition::{
    self, DecisionValue, LabelDefinition, LabelValue, MetricDefinition, MetricSource, MetricType,
    Outcome,
};

use crate::classes::{Answer, is_review_outcome};
use crate::design::Design;
use crate::event::{DecisionEvent, Exposed, OutcomeEvent, OutcomeValue, TextHash};
use crate::label::Label;
use crate::reopenings::{is_reopening, is_withdrawn};
use crate::row::Row;
use crate::summary::{Arrivals, VALUE_MAX};
use class_right::Classified;

/// The due time of a value that time does not change any more.
pub(crate) const NEVER: i64 = i64::MAX;

/// A decision with its exposure to one run.
#[derive(Clone, Copy)]
pub(crate) struct Exposure<'a> {
    pub at_ms: i64,
    pub decision: &'a DecisionEvent,
    pub exposed: &'a Exposed,
}

/// The events of a unit from the point of view of one run.
pub(crate) struct Unit<'a> {
    pub first: Exposure<'a>,
    /// The exposures, by the ids of their decisions.
    pub exposures: &'a [Exposure<'a>],
    outcomes: SmallVec<[(i64, &'a OutcomeEvent); 8]>,
}

impl<'a> Unit<'a> {
    /// Returns `None` without an exposure.
    pub(crate) fn new(row: &'a Row, exposures: &'a [Exposure<'a>]) -> Option<Self> {
        let first = *exposures.iter().min_by_key(|exposure| exposure.at_ms)?;
        let mut unit = Self { first, exposures, outcomes: SmallVec::new() };

        let all = row.outcomes.values().map(|(_, outcome)| outcome);
        let reopenings: Vec<_> = all.filter(|outcome| is_reopening(outcome.name)).collect();

        for (at_ms, outcome) in row.outcomes.values() {
            let of_decision = reopenings.iter().filter(|other| other.decision == outcome.decision);
            let contents = of_decision.map(|other| (other.name, other.value));
            if is_reopening(outcome.name) || is_withdrawn(outcome.name, *at_ms, contents) {
                continue;
            }

            // An outcome cannot precede its decision. A client's clock, or a time in whole seconds,
            // may say so.
            let named = outcome.decision.and_then(|id| unit.position_of(id));
            let at_ms = named.map_or(*at_ms, |position| exposures[position].at_ms.max(*at_ms));
            unit.outcomes.push((at_ms, outcome));
        }
        Some(unit)
    }

    fn position_of(&self, id: u128) -> Option<usize> {
        self.exposures.binary_search_by_key(&id, |exposure| exposure.decision.id).ok()
    }

    /// Returns the label that each decision has once it is mature, in linear time.
    fn labels(&self, label: &Label) -> Labels {
        let mut ranks: SmallVec<[Option<usize>; 4]> =
            smallvec::smallvec![None; self.exposures.len()];
        let mut latest_by_rank = BTreeMap::new();
        for (at_ms, outcome) in &self.outcomes {
            let Some(rank) = label.rank(outcome.name, outcome.value) else { continue };
            match outcome.decision.map(|id| self.position_of(id)) {
                Some(Some(named)) => ranks[named] = Some(rank.min(ranks[named].unwrap_or(rank))),
                Some(None) => {}
                None => {
                    let latest = latest_by_rank.entry(rank).or_insert(*at_ms);
                    *latest = (*latest).max(*at_ms);
                }
            }
        }
        let decide = |(exposure, own): (&Exposure<'_>, Option<usize>)| {
            let of_unit = latest_by_rank.iter().find(|(_, at_ms)| **at_ms >= exposure.at_ms);
            label.value_of(of_unit.map(|(rank, _)| *rank).into_iter().chain(own).min())
        };
        self.exposures.iter().zip(ranks).map(decide).collect()
    }
}

/// A label for each exposure of a unit. It is empty for a source that is no label.
type Labels = SmallVec<[Option<LabelValue>; 16]>;

#[derive(Debug, Clone, Serialize)]
enum Source {
    Outcome {
        name: TextHash,
        values: Vec<OutcomeValue>,
    },
    Label(Label),
    /// Whether the class was right, by this label and by reviewers' codes.
    Class(Label),
    Decision {
        value: DecisionValue,
        outcomes: Vec<Outcome>,
        field: TextHash,
    },
    /// No denominator, or a label that does not exist.
    Absent,
}

impl Source {
    fn new(source: &MetricSource, labels: &BTreeMap<String, LabelDefinition>) -> Self {
        if let Some(name) = &source.outcome {
            let values = source.values.iter().filter_map(OutcomeValue::from_json).collect();
            return Self::Outcome { name: TextHash::new(name), values };
        }
        if let Some(value) = source.decision {
            let field = TextHash::new(source.field.as_deref().unwrap_or("amount"));
            return Self::Decision { value, outcomes: source.outcomes.clone(), field };
        }
        let label = source.label.as_ref().and_then(|name| labels.get(name));
        label.map_or(Self::Absent, |label| Self::Label(Label::new(label)))
    }

    fn label(&self) -> Option<&Label> {
        if let Self::Label(label) | Self::Class(label) = self { Some(label) } else { None }
    }

    fn reads(&self, outcome: TextHash) -> bool {
        matches!(self, Self::Outcome { name, .. } if *name == outcome)
            || self.label().is_some_and(|label| label.reads(outcome))
            || (matches!(self, Self::Class(_)) && is_review_outcome(outcome))
    }

    /// Aggregates the values from `from_ms` to `until_ms`, both included. `labels` are those of this
    /// source, and those of the other side of a ratio.
    fn collect(
        &self,
        unit: &Unit<'_>,
        from_ms: i64,
        until_ms: i64,
        labels: [&Labels; 2],
    ) -> Values {
        let mut values = Values::new(from_ms, until_ms);
        // A decision without a label counts on neither side of a ratio.
        let decisions = unit.exposures.iter().enumerate().filter(|(position, _)| {
            labels.iter().all(|labels| labels.get(*position) != Some(&None))
        });
        match self {
            Self::Outcome { name, values: wanted } => {
                for (at_ms, outcome) in unit.outcomes.iter().filter(|(_, o)| o.name == *name) {
                    values.add(*at_ms, outcome_value(outcome.value, wanted));
                }
            }
            Self::Label(_) => decisions.for_each(|(position, exposure)| {
                let is_positive = labels[0].get(position) == Some(&Some(LabelValue::Positive));
                values.add(exposure.at_ms, Some(f64::from(is_positive)));
            }),
            Self::Decision { value, outcomes, field } => {
                for (_, Exposure { at_ms, decision, .. }) in decisions {
                    // A flag evaluation is an exposure, but has no values of a decision.
                    let Some(outcome) = decision.outcome else { continue };
                    let value = match value {
                        _ if !outcomes.is_empty() && !outcomes.contains(&outcome) => Some(0.0),
                        DecisionValue::Outcome => Some(1.0),
                        DecisionValue::Amount => field_value(decision, *field),
                        DecisionValue::Latency => Some(f64::from(decision.latency_us) / 1_000.0),
                        DecisionValue::Degraded => Some(f64::from(decision.degraded)),
                    };
                    values.add(*at_ms, value);
                }
            }
            Self::Class(_) | Self::Absent => {}
        }
        values
    }

    fn arrivals(&self, unit: &Unit<'_>, window_end_ms: i64) -> Arrivals {
        let mut arrivals = Arrivals::default();
        if matches!(self, Self::Decision { .. }) {
            for exposure in unit.exposures.iter().filter(|e| e.decision.outcome.is_some()) {
                arrivals.count += 1;
                arrivals.period.include(exposure.at_ms);
            }
        }
        for (at_ms, outcome) in unit.outcomes.iter().filter(|(_, o)| self.reads(o.name)) {
            let is_early = *at_ms < unit.first.at_ms;
            // The window of a label selects decisions. Their outcomes may come at any time.
            let is_late = *at_ms > window_end_ms && self.label().is_none();
            arrivals.outside_window += u64::from(is_early || is_late);
            if !is_early {
                arrivals.count += 1;
                arrivals.period.include(outcome.received_ms);
            }
        }
        arrivals
    }
}

fn outcome_value(value: OutcomeValue, wanted: &[OutcomeValue]) -> Option<f64> {
    match value {
        _ if !wanted.is_empty() => Some(f64::from(wanted.contains(&value))),
        OutcomeValue::Number(number) => Some(number),
        OutcomeValue::Text(_) => None,
    }
}

fn field_value(decision: &DecisionEvent, field: TextHash) -> Option<f64> {
    decision.fields.iter().find(|(name, value)| *name == field && value.is_finite()).map(|f| f.1)
}

/// The aggregates of a source's values in a span of time. A row has one order, so the bits of the
/// sum do not depend on the order of arrival.
#[derive(Default)]
struct Values {
    from_ms: i64,
    until_ms: i64,
    count: u32,
    nonzero: u32,
    sum: f64,
    first_nonzero_ms: i64,
    /// The time of the first value after the span.
    next_ms: i64,
    wrong_type: u64,
}

impl Values {
    fn new(from_ms: i64, until_ms: i64) -> Self {
        Self { from_ms, until_ms, first_nonzero_ms: NEVER, next_ms: NEVER, ..Self::default() }
    }

    fn add(&mut self, at_ms: i64, value: Option<f64>) {
        match value.filter(|value| value.is_finite()) {
            None => self.wrong_type += 1,
            Some(_) if at_ms < self.from_ms => {}
            Some(_) if at_ms > self.until_ms => self.next_ms = self.next_ms.min(at_ms),
            Some(value) => {
                self.count += 1;
                self.sum += value;
                if value != 0.0 {
                    self.nonzero += 1;
                    self.first_nonzero_ms = self.first_nonzero_ms.min(at_ms);
                }
            }
        }
    }

    fn aggregate(&self, kind: MetricType, window_ms: Option<i64>) -> Option<f64> {
        match kind {
            MetricType::Binary => Some(f64::from(self.nonzero > 0)),
            MetricType::Count => Some(f64::from(self.nonzero)),
            MetricType::Sum | MetricType::Ratio => Some(self.sum),
            MetricType::Mean | MetricType::Quantile => {
                (self.count > 0).then(|| self.sum / f64::from(self.count))
            }
            MetricType::Duration => {
                let waited_ms = self.first_nonzero_ms.saturating_sub(self.from_ms);
                (self.nonzero > 0).then_some(waited_ms).or(window_ms).map(|ms| ms as f64 / 1_000.0)
            }
        }
    }
}

#[derive(Debug, Serialize)]
enum Covariate {
    Field(TextHash),
    Before { window_ms: i64, source: Source, kind: MetricType, cap: Option<f64> },
}

impl Covariate {
    fn new(covariate: &definition::Covariate, metric: &MetricDefinition, own: &Source) -> Self {
        let window_ms = covariate.window.unwrap_or_default().0;
        match (&covariate.field, &covariate.outcome) {
            (Some(field), _) => Self::Field(TextHash::new(field)),
            (None, Some(name)) => {
                let source = Source::Outcome { name: TextHash::new(name), values: Vec::new() };
                Self::Before { window_ms, source, kind: MetricType::Sum, cap: None }
            }
            (None, None) => Self::Before {
                window_ms,
                source: own.clone(),
                kind: metric.r#type,
                cap: metric.cap,
            },
        }
    }

    /// Returns 0 for a unit without a value. Any constant keeps the estimate unbiased.
    fn value(&self, unit: &Unit<'_>) -> f64 {
        match self {
            Self::Field(field) => field_value(unit.first.decision, *field).unwrap_or(0.0),
            Self::Before { window_ms, source, kind, cap } => {
                let before = |ms| unit.first.at_ms.saturating_sub(ms);
                let values =
                    source.collect(unit, before(*window_ms), before(1), [&Labels::new(); 2]);
                let value = values.aggregate(*kind, Some(*window_ms)).unwrap_or(0.0);
                value.min(cap.unwrap_or(value))
            }
        }
    }
}

/// A compiled metric. It has exactly the members that change a summary, and its serialised form is
/// part of stored fingerprints.
#[derive(Debug, Serialize)]
pub(crate) struct Metric {
    pub kind: MetricType,
    pub is_winsorised: bool,
    source: Source,
    denominator: Source,
    window_ms: Option<i64>,
    cap: Option<f64>,
    events_min: u32,
    covariate: Option<Covariate>,
}

/// The state of one metric for one unit at one time.
pub(crate) struct Measurement {
    pub is_mature: bool,
    /// The value, and the denominator or covariate, if the unit counts.
    pub pair: Option<(f64, f64)>,
    /// The value before `cap`, if that has cut it.
    pub uncut: Option<f64>,
    pub covariate: Option<f64>,
    /// The mature answer that a metric of classes judges, also without a label.
    pub answer: Option<Answer>,
    pub arrivals: Arrivals,
    /// The next time at which the measurement changes without a new event.
    pub due_ms: i64,
}

impl Metric {
    pub(crate) fn new(metric: &MetricDefinition, design: &Design) -> Self {
        let compile = |source| Source::new(source, &design.labels);
        let source = match compile(&metric.source) {
            Source::Label(label) if design.class_metrics.contains(&metric.metric) => {
                Source::Class(label)
            }
            source => source,
        };
        let covariate = metric.covariate.as_ref();
        Self {
            kind: metric.r#type,
            is_winsorised: metric.winsorize.is_some(),
            denominator: metric.denominator.as_ref().map_or(Source::Absent, compile),
            window_ms: metric.window.map(|window| window.0),
            cap: metric.cap,
            events_min: metric.events_min.unwrap_or(0),
            covariate: covariate.map(|covariate| Covariate::new(covariate, metric, &source)),
            source,
        }
    }

    /// Returns whether the metric reads outcomes of this name.
    pub(crate) fn reads(&self, name: TextHash) -> bool {
        self.source.reads(name)
            || self.denominator.reads(name)
            || matches!(&self.covariate, Some(Covariate::Before { source, .. }) if source.reads(name))
    }

    pub(crate) fn measure(&self, unit: &Unit<'_>, now_ms: i64) -> Measurement {
        if let Source::Class(label) = &self.source {
            return self.measure_class(label, unit, now_ms);
        }

        let first_ms = unit.first.at_ms;
        let labels = [self.source.label(), self.denominator.label()];
        let delay_ms = labels.iter().flatten().map(|label| label.mature_after_ms()).max();
        let wait_ms = self.window_ms.unwrap_or(0).saturating_add(delay_ms.unwrap_or(0));
        let mature_ms = first_ms.saturating_add(wait_ms);
        let is_mature = wait_ms == 0 || mature_ms <= now_ms;
        let window_end_ms = self.window_ms.map_or(NEVER, |window| first_ms.saturating_add(window));
        // Without a window, the span grows as the labels of further decisions mature.
        let lag_ms = delay_ms.filter(|delay| *delay > 0 && self.window_ms.is_none());
        let until_ms = lag_ms.map_or(window_end_ms, |lag| now_ms.saturating_sub(lag));

        let [own, other] = labels.map(|label| label.map(|l| unit.labels(l)).unwrap_or_default());
        let above = self.source.collect(unit, first_ms, until_ms, [&own, &other]);
        let below = self.denominator.collect(unit, first_ms, until_ms, [&other, &own]);
        let is_ratio = self.kind == MetricType::Ratio;
        let has_labels =
            (own.is_empty() || above.count > 0) && (other.is_empty() || below.count > 0);
        let events = if is_ratio { below.count } else { above.count };
        let counts = is_mature && has_labels && events >= self.events_min;

        let mut arrivals = self.source.arrivals(unit, window_end_ms);
        arrivals.wrong_type = above.wrong_type + below.wrong_type;
        let mut bound = |value: f64| {
            arrivals.clamped |= u64::from(value.abs() > VALUE_MAX);
            // The lower bound limits the number of buckets in a histogram.
            if value.abs() < 1.0 / VALUE_MAX { 0.0 } else { value.clamp(-VALUE_MAX, VALUE_MAX) }
        };
        let covariate = self.covariate.as_ref().map(|covariate| bound(covariate.value(unit)));
        let value = above.aggregate(self.kind, self.window_ms).filter(|_| counts);
        let uncut = value.zip(self.cap).map(|(value, cap)| (value.min(VALUE_MAX), cap));
        let uncut = uncut.and_then(|(value, cap)| (value > cap).then_some(value));
        let pair = value.map(|value| {
            let second = if is_ratio { bound(below.sum) } else { covariate.unwrap_or(0.0) };
            (bound(value.min(self.cap.unwrap_or(value))), second)
        });
        let next_ms =
            lag_ms.map_or(NEVER, |lag| above.next_ms.min(below.next_ms).saturating_add(lag));
        let due_ms = if is_mature { next_ms } else { mature_ms };
        Measurement { is_mature, pair, uncut, covariate, answer: None, arrivals, due_ms }
    }

    fn measure_class(&self, label: &Label, unit: &Unit<'_>, now_ms: i64) -> Measurement {
        let classified = Classified::first(unit);
        let decided_ms = classified.as_ref().map_or(unit.first, |first| first.exposure).at_ms;
        let wait_ms = self.window_ms.unwrap_or(0).saturating_add(label.mature_after_ms());
        let mature_ms = decided_ms.saturating_add(wait_ms);
        let is_mature = wait_ms == 0 || mature_ms <= now_ms;

        let answer = classified.filter(|_| is_mature).map(|first| first.answer(label));
        let is_right = answer.and_then(|answer| answer.is_right);
        Measurement {
            is_mature,
            pair: is_right.map(|is_right| (f64::from(is_right), 0.0)),
            uncut: None,
            covariate: None,
            answer,
            arrivals: self.source.arrivals(unit, NEVER),
            due_ms: if is_mature { NEVER } else { mature_ms },
        }
    }
}
