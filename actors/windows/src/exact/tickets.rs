//! The tickets of one request, which end however the request ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;
use verdict_windows::exact::{Router, Slot};
use verdict_windows::{Settled, Ticket};

use super::ExactWindows;

/// The home of a slot, or both homes while it moves.
pub(crate) type Homes = SmallVec<[u64; 2]>;

#[derive(Debug)]
struct OpenTicket {
    series: u128,
    homes: Homes,
    ticket: Ticket,
}

/// The open tickets of a request. Dropping them releases the reservations.
#[derive(Debug)]
pub(crate) struct Tickets {
    exact: Arc<ExactWindows>,
    open: Vec<OpenTicket>,
}

impl Tickets {
    pub(crate) const fn new(exact: Arc<ExactWindows>) -> Self {
        Self { exact, open: Vec::new() }
    }

    /// Returns homes and ticket for the request's event in a series. A second window of the series, or
    /// a second attempt in a rollout, gets the same.
    pub(crate) fn open(
        &mut self,
        router: &mut Router,
        slot: Slot,
        series: u128,
    ) -> Option<(Homes, Ticket)> {
        if let Some(known) = self.open.iter().find(|open| open.series == series) {
            return Some((known.homes.clone(), known.ticket));
        }
        let homes: Homes = router.homes(slot).collect();
        if homes.is_empty() {
            return None;
        }

        let ticket = router.open(series);
        self.open.push(OpenTicket { series, homes: homes.clone(), ticket });
        Some((homes, ticket))
    }

    /// Returns the marks with which the request's events enter their series.
    pub(crate) fn marks(&self) -> Vec<(u128, Settled)> {
        let router = self.exact.router.lock();
        self.open.iter().map(|open| (open.series, router.mark(open.series, open.ticket))).collect()
    }

    /// Ends the tickets after the record is written. Those of series without an event are released.
    pub(crate) fn settle(mut self, has_event: impl Fn(u128) -> bool) {
        let mut router = self.exact.router.lock();
        for open in self.open.extract_if(.., |open| has_event(open.series)) {
            router.close(open.ticket);
        }
    }
}

impl Drop for Tickets {
    fn drop(&mut self) {
        let mut by_home: BTreeMap<u64, Vec<(u128, Ticket)>> = BTreeMap::new();
        for OpenTicket { series, homes, ticket } in self.open.drain(..) {
            self.exact.router.lock().close(ticket);
            for home in homes {
                by_home.entry(home).or_default().push((series, ticket));
            }
        }
        for (home, tickets) in by_home {
            self.exact.release(home, tickets);
        }
    }
}
