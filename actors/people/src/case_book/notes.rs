//! The notes on units and the reports of screenings. They are no objects, so no rollback touches them. Pure.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use verdict_actors::screening::{Baseline, NOTES_PREFIX};
use verdict_api::{Case, Dismissal, Screening, Signature, UnitHit, UnitNotes};
use verdict_cluster::ClusterError;
use verdict_config::schema::ITEMS_MAX;
use verdict_config::{Code, TimestampMs};
use verdict_journal::DecisionId;

use super::{Book, parse};

/// The most reports of a flow: ten years of one a day.
const SCREENINGS_MAX: u64 = 4_000;

/// How far the monitoring of a flow is.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Watch {
    /// The last screening that reached every unit, with the method of its flow.
    pub baseline: Option<(Baseline, String)>,
    /// The number of the newest report.
    pub number: u64,
    /// The number of dismissals that were taken back.
    pub changes: u64,
    /// Whether a restart or a change may explain all problems of the newest report.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_excused: bool,
}

fn screening_name(flow: &str, number: u64) -> String {
    format!("case/screening/{flow}/{number}")
}

impl Book {
    fn read<T: DeserializeOwned>(&self, name: &String) -> Option<T> {
        parse(self.stored.get(name))
    }

    pub(super) fn delete(&mut self, name: String) {
        if self.stored.remove(&name) {
            self.writes.insert(name, None);
        }
    }

    pub fn notes(&self, unit_hash: &str, flow: &str) -> UnitNotes {
        self.read(&format!("{NOTES_PREFIX}{unit_hash}/{flow}")).unwrap_or_default()
    }

    pub fn set_notes(&mut self, unit_hash: &str, flow: &str, notes: &UnitNotes) {
        let name = format!("{NOTES_PREFIX}{unit_hash}/{flow}");
        if *notes == UnitNotes::default() { self.delete(name) } else { self.write(name, notes) }
    }

    /// Iterates over the units that have notes, each with its flow.
    pub fn noted_units(&self) -> impl Iterator<Item = (&str, &str)> {
        let from_first = self.stored.range_by(|name| name.as_str() < NOTES_PREFIX);
        from_first.map_while(|(name, _)| name.strip_prefix(NOTES_PREFIX)?.split_once('/'))
    }

    /// Returns the notes on a unit without what an erasure covers, if it covers any.
    pub fn erased_notes(
        &self,
        (unit, flow): (&str, &str),
        is_erased: impl Fn(TimestampMs) -> bool,
    ) -> Option<UnitNotes> {
        let before = is_erased(TimestampMs(0)).then(|| self.notes(unit, flow))?;
        let stays =
            |hit: &UnitHit| hit.decision_id.parse().is_ok_and(|id: DecisionId| !is_erased(id.at()));
        let mut notes = before.clone();
        notes.dismissals.retain(|it| stays(&it.hit));
        notes.found.retain(|it| stays(&it.hit));
        notes.carried.retain(|carried| stays(&carried.hit));
        notes.ended.take_if(|end| is_erased(end.at));
        (notes != before).then_some(notes)
    }

    /// Adds the dismissals of a resolved case.
    pub fn dismiss(&mut self, case: &Case, hits: Vec<UnitHit>) -> Result<(), ClusterError> {
        let Some((unit, review)) = case.unit_hash.as_ref().zip(case.reviews.last()) else {
            return Ok(());
        };
        let mut notes = self.notes(unit, &case.flow);
        for hit in hits {
            let is_known = |it: &Dismissal| {
                it.hit.id == hit.id && (it.case == case.id || it.taken_back.is_none())
            };
            if !notes.dismissals.iter().any(is_known) {
                let dismissed = Signature { by: review.lease.reviewer.clone(), at: review.at };
                notes.dismissals.push(Dismissal {
                    hit,
                    case: case.id,
                    dismissed,
                    taken_back: None,
                });
            }
        }
        if notes.dismissals.iter().filter(|it| it.taken_back.is_none()).count() > ITEMS_MAX as usize
        {
            let detail =
                format!("A unit has at most {ITEMS_MAX} dismissals: take outdated ones back.");
            return Err(ClusterError::new(Code::LimitExceeded, detail, false));
        }
        self.set_notes(unit, &case.flow, &notes);
        Ok(())
    }

    pub fn watch(&self, flow: &str) -> Watch {
        self.read(&format!("case/watch/{flow}")).unwrap_or_default()
    }

    pub fn set_watch(&mut self, flow: &str, watch: &Watch) {
        self.write(format!("case/watch/{flow}"), watch);
    }

    pub fn screening(&self, flow: &str, number: u64) -> Option<Screening> {
        self.read(&screening_name(flow, number))
    }

    /// Returns whether the newest report of a flow has a problem that needs an alert.
    pub fn is_screening_stuck(&self, flow: &str) -> bool {
        let watch = self.watch(flow);
        let report = self.screening(flow, watch.number);
        !watch.is_excused && report.is_some_and(|report| !report.problems.is_empty())
    }

    pub fn put_screening(&mut self, flow: &str, screening: &Screening, is_stuck: bool) {
        let is_excused = !is_stuck && !screening.problems.is_empty();
        let number = screening.number;
        self.write(screening_name(flow, number), screening);
        self.delete(screening_name(flow, number.saturating_sub(SCREENINGS_MAX)));
        self.set_watch(flow, &Watch { number, is_excused, ..self.watch(flow) });
    }
}
