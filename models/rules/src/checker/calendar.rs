//! Type checks of calls for a calendar part: `as_of.getHours("Europe/Berlin")`, `as_of.date()`.

use verdict_config::{Code, EvaluationVersion};

use super::{Checker, Typed};
use crate::calendar::{CalendarPart, Zone};
use crate::expression::{Term, Type, ZoneTerm};
use crate::syntax::{Node, NodeKind};

/// The value that a call reads from a time.
enum CalendarCall {
    Part(CalendarPart),
    /// The date as text.
    Date,
}

impl CalendarCall {
    fn named(method: &str) -> Option<Self> {
        match method {
            "date" => Some(Self::Date),
            _ => CalendarPart::from_method(method).map(Self::Part),
        }
    }
}

/// Checks whether a call reads a calendar part of a time.
pub(super) fn is_calendar(name: &str) -> bool {
    CalendarCall::named(name).is_some()
}

impl Checker<'_, '_> {
    /// Checks a call for which [`is_calendar`] is true.
    pub(super) fn calendar(
        &mut self,
        node: &Node,
        name: &str,
        arguments: &[Node],
    ) -> Option<Typed> {
        let (time, zone) = match arguments {
            [time] => (time, None),
            [time, zone] => (time, Some(zone)),
            _ => return self.add_unknown_call(node, name, arguments.len()),
        };
        let time = self.time(time);
        let zone = match zone {
            None => ZoneTerm::Fixed(Zone::Utc),
            Some(zone) => self.zone(zone)?,
        };
        let time = Box::new(time?);
        Some(match CalendarCall::named(name)? {
            CalendarCall::Part(part) => {
                Typed::Term(Term::CalendarPart { part, zone, time }, Type::Int)
            }
            CalendarCall::Date => Typed::Term(Term::CalendarDate { zone, time }, Type::Text),
        })
    }

    /// Checks whether rules use at least this version of evaluation.
    pub(super) fn evaluates_by(&self, version: EvaluationVersion) -> bool {
        self.builder.environment.limits.evaluation >= version
    }

    fn zone(&mut self, node: &Node) -> Option<ZoneTerm> {
        let NodeKind::Text(name) = &node.kind else {
            return self.text(node).map(|name| ZoneTerm::Named(Box::new(name)));
        };
        match Zone::named(name) {
            Ok(zone) => Some(ZoneTerm::Fixed(zone)),
            Err(message) => {
                self.add_fault(Code::UnknownReference, node, &message);
                None
            }
        }
    }
}
