//! The metric "the class was right" for one unit.
//!
//! Only the unit's first classification counts. Later ones repeat its errors, so they would make a
//! range too narrow.

use verdict_config::definition::{CODE_OUTCOME, LabelValue, RESOLUTION_OUTCOME, SAMPLE_OUTCOME};
use verdict_labels::fate::SilenceMeans;
use verdict_labels::origin::{LabelOrigin, Stratum};

use super::{Exposure, Unit, field_value};
use crate::classes::{Answer, CLASS_FIELD, NO_CLASS, class_number};
use crate::event::{OutcomeEvent, OutcomeValue, TextHash};
use crate::label::Label;

/// A decision of a classifying flow, with the outcomes of its unit.
pub(super) struct Classified<'a> {
    outcomes: &'a [(i64, &'a OutcomeEvent)],
    pub exposure: Exposure<'a>,
    class: f64,
    stratum: Stratum,
}

impl<'a> Classified<'a> {
    /// Returns the first such decision of a unit.
    pub(super) fn first(unit: &'a Unit<'_>) -> Option<Self> {
        unit.exposures.iter().find_map(|&exposure| {
            let class = field_value(exposure.decision, CLASS_FIELD)?;
            let stratum = Stratum::of(exposure.decision.outcome?);
            Some(Self { outcomes: unit.outcomes.as_slice(), exposure, class, stratum })
        })
    }

    /// Returns the answer once it is mature. A reviewer's code goes before a reported class.
    pub(super) fn answer(&self, label: &Label) -> Answer {
        let stratum = self.stratum;
        if let Some(OutcomeValue::Text(code)) = self.latest(CODE_OUTCOME) {
            let origin = LabelOrigin::of_case(stratum, self.latest(SAMPLE_OUTCOME).is_some());
            return Answer { stratum, origin: Some(origin), is_right: Some(self.is_class(code)) };
        }

        let report = self.deciding_report(label);
        let is_reviewed = stratum == Stratum::Unsure && self.latest(RESOLUTION_OUTCOME).is_some();
        let is_silent = label.silence_means(true, true) == SilenceMeans::Good;
        let origin = match report {
            _ if is_reviewed => LabelOrigin::Review,
            Some(report) if report.is_random => LabelOrigin::Random,
            Some(_) => LabelOrigin::Correction,
            None if is_silent => LabelOrigin::Silence,
            None => return Answer { stratum, origin: None, is_right: None },
        };

        let is_right = match report {
            _ if self.class == NO_CLASS => Some(false),
            Some(report) => Some(self.is_confirmed_by(report, label)),
            None => (origin == LabelOrigin::Silence).then_some(true),
        };
        Answer { stratum, origin: Some(origin), is_right }
    }

    fn is_class(&self, class: TextHash) -> bool {
        class_number(class) == self.class
    }

    /// A negative report that names no class says that there is nothing to correct.
    fn is_confirmed_by(&self, report: &OutcomeEvent, label: &Label) -> bool {
        let means = label.value_of(label.rank(report.name, report.value));
        let is_negative = means == Some(LabelValue::Negative);

        match label.class_in(report.name, report.value) {
            Some(class) if class.is_certain || !is_negative => self.is_class(class.hash),
            _ => is_negative,
        }
    }

    /// Iterates over the outcomes that name the decision, or name its unit and are not older.
    fn own_outcomes(&self) -> impl Iterator<Item = (i64, &'a OutcomeEvent)> {
        let Exposure { at_ms: decided_ms, decision, .. } = self.exposure;
        self.outcomes.iter().copied().filter(move |(at_ms, outcome)| {
            outcome.decision.map_or(*at_ms >= decided_ms, |id| id == decision.id)
        })
    }

    fn latest(&self, name: &str) -> Option<OutcomeValue> {
        let name = TextHash::new(name);
        let named = self.own_outcomes().filter(|(_, outcome)| outcome.name == name);
        named.max_by_key(|(at_ms, _)| *at_ms).map(|(_, outcome)| outcome.value)
    }

    /// Returns the latest of the application's outcomes with the highest rank.
    fn deciding_report(&self, label: &Label) -> Option<&'a OutcomeEvent> {
        let resolution = TextHash::new(RESOLUTION_OUTCOME);
        let reports = self.own_outcomes().filter(|(_, outcome)| outcome.name != resolution);
        let ranked = reports.filter_map(|(at_ms, outcome)| {
            let rank = label.rank(outcome.name, outcome.value)?;
            Some(((std::cmp::Reverse(rank), at_ms), outcome))
        });
        ranked.max_by_key(|(precedence, _)| *precedence).map(|(_, outcome)| outcome)
    }
}
