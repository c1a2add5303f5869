//! The home's side of exact windows: reading and adding in one step, and the claims of members.

use std::time::Instant;

use verdict_decisions::record::StoredValue;
use verdict_rules::window::WindowReading;
use verdict_supervision::clock;
use verdict_windows::exact::{Claim, ClaimResponse, Provisional};
use verdict_windows::{EventValue, Origin, Query, Ticket, WindowStore};

use super::{
    ExactRead, ExactValue, ExactValues, ExactWindows, HomeState, Reservation, ReservedEvent,
};

impl ExactWindows {
    /// Reads the windows of a reservation and adds its events, in one step. The result has the lag 0
    /// and knows nothing of silent members in other regions: the caller adds both.
    pub(crate) fn read_and_add(
        &self,
        store: &WindowStore,
        from: u64,
        reservation: &Reservation,
    ) -> ExactValues {
        let home = &mut *self.home.lock();
        let exact = home.claims.exact_slots(self.now_ms());
        let mut found = ExactValues {
            values: Vec::with_capacity(reservation.reads.len()),
            is_partial: false,
            lag_ms: 0,
        };
        for read in &reservation.reads {
            let reading = self.read(home, store, from, reservation, read);
            found.is_partial |= !reading.complete;
            found.values.push(ExactValue {
                value: reading.value.ok().as_ref().map(StoredValue::from),
                is_exact: home.claims.is_member(from) && exact.contains(read.slot),
            });
        }
        for read in &reservation.reads {
            let Some(addition) = &read.addition else { continue };
            let (ticket, value) = (addition.ticket, addition.value.clone());
            let event =
                ReservedEvent { at: reservation.as_of, value, request: reservation.request };
            // A member in a new run may have recorded events that this home has not received.
            let is_known_run = home.claims.run_of(from) == Some(ticket.run);
            let is_added =
                home.events.add(read.series, Provisional { origin: from, ticket, event });
            if !(is_added && is_known_run) {
                home.claims.withdraw(from);
                found.mark_inexact();
            }
        }
        found
    }

    /// Reads the parts of a series with the provisional events that they do not include yet, apart
    /// from those of any attempt of the request.
    fn read(
        &self,
        home: &mut HomeState,
        store: &WindowStore,
        from: u64,
        reservation: &Reservation,
        read: &ExactRead,
    ) -> WindowReading {
        let Reservation { as_of, sent_at, request, .. } = *reservation;
        let ExactRead { series, span, function, result, .. } = *read;
        let own = read.addition.as_ref().map(|addition| (from, addition.ticket));
        let now = || sent_at.unwrap_or_else(clock::now);

        store.read_with(Query { series, span, function, result, as_of }, now, |settled| {
            home.events.remove(series, |origin, ticket| {
                let origin = if origin == self.node { Origin::Own } else { Origin::Member(origin) };
                settled(origin).is_some_and(|settled| settled.includes(ticket))
            });
            let events = home.events.of_series(series).iter();
            events
                .filter(|it| Some((it.origin, it.ticket)) != own)
                .filter(|it| request.is_none() || it.event.request != request)
                .map(|it| (it.event.at, it.event.value.as_ref().and_then(EventValue::value)))
                .collect()
        })
    }

    /// Takes a member's claim. This node has all events that the member recorded before `complete_at`.
    pub fn receive_claim(
        &self,
        from: u64,
        claim: Claim,
        complete_at: Option<Instant>,
    ) -> ClaimResponse {
        let presence = self.router.lock().presence();
        let (home, now_ms) = (&mut *self.home.lock(), self.now_ms());
        let is_new_stage = home.claims.presence_of(from) != Some(claim.presence);
        let is_accepted = home.claims.receive(from, claim, now_ms);
        if is_accepted && is_new_stage && from != self.node {
            self.request_round();
        }
        // Times are rounded down, so only the millisecond before is surely complete.
        let through_ms = complete_at.and_then(|at| self.milliseconds_at(at).checked_sub(1));
        let through_ms = if from == self.node { Some(now_ms) } else { through_ms };
        if let Some(oldest) =
            through_ms.and_then(|through_ms| home.claims.confirm(from, through_ms))
        {
            home.events.remove_everywhere(|origin, ticket| {
                origin == from && (ticket.run != oldest.run || ticket.number < oldest.number)
            });
        }
        let is_confirmed = is_accepted && home.claims.is_confirmed(from);
        let exact = home.claims.exact_slots(now_ms);
        ClaimResponse { run: self.run, now_ms, presence, is_confirmed, exact }
    }

    /// Removes the provisional events of a member's failed decision.
    pub fn receive_release(&self, from: u64, tickets: &[(u128, Ticket)]) {
        let mut home = self.home.lock();
        for (series, released) in tickets {
            home.events.remove(*series, |origin, ticket| origin == from && ticket == *released);
        }
    }
}
