//! The events of a decision: one for each unit that it exposes.

use smallvec::SmallVec;
use verdict_config::TimestampMs;
use verdict_config::flags::Enrolment;
use verdict_experiments::event::{DecisionEvent, Event, EventKind, Exposed, UnitId};

/// Events of one record. Most records have one unit.
pub(crate) type UnitEvents = SmallVec<[Event; 1]>;

/// Groups enrolments by unit. `describe` makes the event of a unit from its exposures.
pub(crate) fn exposure_events<'a>(
    unit_key: &[u8; 16],
    at: TimestampMs,
    enrolments: impl Iterator<Item = (&'a str, Enrolment)>,
    describe: impl Fn(Vec<Exposed>) -> DecisionEvent,
) -> UnitEvents {
    let mut units: SmallVec<[(&str, Vec<Exposed>); 2]> = SmallVec::new();
    for (unit, Enrolment { run, arm, position, draw, forced, segments }) in enrolments {
        let place = units.iter().position(|(known, _)| *known == unit).unwrap_or_else(|| {
            // One allocation is then enough for most decisions.
            units.push((unit, Vec::with_capacity(8)));
            units.len() - 1
        });
        units[place].1.push(Exposed { run, arm, position, draw, forced, segments });
    }
    let event = |(unit, exposures)| Event {
        unit: UnitId::new(unit_key, unit),
        at_ms: at.0,
        kind: EventKind::Decision(describe(exposures)),
    };
    units.into_iter().map(event).collect()
}
