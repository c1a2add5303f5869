//! The events that a home counts until their origins' parts include them.

use std::collections::BTreeMap;

use crate::Ticket;

/// An event whose decision is running, or whose batch has not arrived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Provisional<Event> {
    /// The deciding node.
    pub origin: u64,
    /// The origin's ticket.
    pub ticket: Ticket,
    /// The event.
    pub event: Event,
}

/// The provisional events of one home by series, bounded in number.
#[derive(Debug)]
pub struct ProvisionalEvents<Event> {
    series: BTreeMap<u128, Vec<Provisional<Event>>>,
    count: usize,
    count_max: usize,
}

impl<Event> ProvisionalEvents<Event> {
    /// Creates an empty table for at most `count_max` events.
    #[must_use]
    pub const fn new(count_max: usize) -> Self {
        Self { series: BTreeMap::new(), count: 0, count_max }
    }

    /// Returns the number of events.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.count
    }

    /// Returns the events of a series in the order of their arrival.
    #[must_use]
    pub fn of_series(&self, series: u128) -> &[Provisional<Event>] {
        self.series.get(&series).map_or(&[], Vec::as_slice)
    }

    /// Adds an event, unless its ticket is known. Returns `false` if the table is full.
    pub fn add(&mut self, series: u128, new: Provisional<Event>) -> bool {
        if self
            .of_series(series)
            .iter()
            .any(|it| (it.origin, it.ticket) == (new.origin, new.ticket))
        {
            return true;
        }
        if self.count >= self.count_max {
            return false;
        }
        self.series.entry(series).or_default().push(new);
        self.count += 1;
        true
    }

    /// Removes the events of a series for whose origin and ticket `has_ended` is true.
    pub fn remove(&mut self, series: u128, has_ended: impl Fn(u64, Ticket) -> bool) {
        let Some(events) = self.series.get_mut(&series) else { return };
        self.count -= events.len();
        events.retain(|event| !has_ended(event.origin, event.ticket));
        self.count += events.len();
        if events.is_empty() {
            self.series.remove(&series);
        }
    }

    /// Does what [`Self::remove`] does for all series.
    pub fn remove_everywhere(&mut self, has_ended: impl Fn(u64, Ticket) -> bool) {
        self.series.retain(|_, events| {
            events.retain(|event| !has_ended(event.origin, event.ticket));
            !events.is_empty()
        });
        self.count = self.series.values().map(Vec::len).sum();
    }
}
