//! Reopenings. Pure.
//!
//! A resolved case keeps its reviews and its position in the stream, and a new case continues it. So
//! no case gets two resolutions, and a receiver that knows no reopenings still reads true events.

use verdict_api::{Case, CaseState, Reopening};
use verdict_cluster::ClusterError;
use verdict_config::TimestampMs;
use verdict_config::definition::QueueDefinition;

use super::hits::shows;
use super::work::{Reviewer, refusal};
use super::{Book, Index};

/// A resolution or a reopening.
pub(crate) struct StreamItem {
    pub sequence: u64,
    /// The resolved case, or the new case of the reopening.
    pub case: Case,
    pub is_reopening: bool,
}

impl Book {
    /// Takes a resolution back, and returns the new case. A repeat returns the same case.
    pub fn reopen(
        &mut self,
        queue: &QueueDefinition,
        mut resolved: Case,
        Reviewer { name, now }: Reviewer<'_>,
        reason: &str,
    ) -> Result<Case, ClusterError> {
        if let Some(earlier) = &resolved.reopened {
            let is_repeat = earlier.by == name && earlier.reason == reason;
            let what = format!("was reopened by {} as case {}", earlier.by, earlier.new_case);
            let new_case = self.case(earlier.new_case).filter(|_| is_repeat);
            return new_case.ok_or_else(|| refusal(&resolved, &what));
        }
        if resolved.state != CaseState::Resolved {
            return Err(refusal(&resolved, "is not resolved, so it cannot be reopened"));
        }
        if let Some(other) = self.find_unresolved_with_decision_of(&resolved) {
            let what = format!("shares a decision with case {other}: resolve that case first");
            return Err(refusal(&resolved, &what));
        }

        self.head.last_id += 1;
        let reopening = Box::new(Reopening {
            case: resolved.id,
            new_case: self.head.last_id,
            by: name.to_owned(),
            at: now,
            reason: reason.to_owned(),
            sequence: self.advance_sequence(now),
        });
        let new_case = Case {
            id: reopening.new_case,
            opened_at: now,
            due_at: TimestampMs(now.0.saturating_add(queue.due.0)),
            opened_by: Some(name.to_owned()),
            state: CaseState::Open,
            escalated_by: None,
            escalated_before: Vec::new(),
            lease: None,
            reviews: Vec::new(),
            sequence: None,
            reopens: Some(reopening.clone()),
            ..resolved.clone()
        };
        resolved.reopened = Some(reopening);

        self.put(&resolved);
        self.put(&new_case);
        self.move_hits(&resolved, new_case.id);
        Ok(new_case)
    }

    fn find_unresolved_with_decision_of(&self, case: &Case) -> Option<u64> {
        let mut cases = case.decisions.iter().filter_map(|id| self.case_of(id.parse().ok()?));
        cases.find(|other| other.sequence.is_none()).map(|other| other.id)
    }

    /// Moves the screening hits of a case to the case that continues it, where they are open again.
    fn move_hits(&mut self, from: &Case, to: u64) {
        let Some(unit) = &from.unit_hash else { return };

        let mut notes = self.notes(unit, &from.flow);
        for carried in notes.carried.iter_mut().filter(|carried| shows(from, carried)) {
            carried.case = Some(to);
            carried.confirmed = false;
        }
        self.set_notes(unit, &from.flow, &notes);
    }

    /// Iterates over the resolutions and reopenings after a sequence, oldest first.
    pub fn stream_after(&self, sequence: u64) -> impl Iterator<Item = StreamItem> {
        let from = sequence.cast_signed().saturating_add(1);
        let mut resolutions = self.ascending((Index::Stream, ""), from).peekable();
        let mut reopenings = self.ascending((Index::Reopening, ""), from).peekable();

        std::iter::from_fn(move || {
            let next_resolution = resolutions.peek().map_or(i64::MAX, |(rank, ..)| *rank);
            let reopening = reopenings.next_if(|(rank, ..)| *rank < next_resolution);
            let (rank, id, _) = reopening.or_else(|| resolutions.next())?;

            let case = self.case(id)?;
            Some(StreamItem {
                sequence: rank.cast_unsigned(),
                case,
                is_reopening: reopening.is_some(),
            })
        })
    }

    /// Returns the case whose resolution an item makes or takes back.
    pub fn resolved_case_of(&self, item: StreamItem) -> Option<Case> {
        match &item.case.reopens {
            Some(reopening) if item.is_reopening => self.case(reopening.case),
            _ => Some(item.case),
        }
    }
}
