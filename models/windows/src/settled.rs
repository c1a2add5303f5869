//! Tickets of exact windows, and the mark by which a part of a series settles them.
//!
//! The home of a key counts a provisional event until the real event arrives in its origin's part.
//! The part therefore says which tickets it includes. The mark is absolute, as the buckets are, so
//! it may arrive twice, and also before the reservation that it settles.

use serde::{Deserialize, Serialize};

/// The name of one provisional event among those of its origin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ticket {
    /// A random number that the origin's process draws at its start.
    pub run: u64,
    /// A number that rises within the run, from 1.
    pub number: u64,
}

/// The tickets of one origin and series that have ended: their event is in the part, or their
/// decision failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settled {
    run: u64,
    /// Every ticket up to this number has ended, apart from those in `open`.
    through: u64,
    open: Vec<u64>,
}

impl Settled {
    /// Creates the mark of an event. `open` has the numbers of the origin's other tickets for this
    /// series that have not ended.
    #[must_use]
    pub fn new(ticket: Ticket, open: impl IntoIterator<Item = u64>) -> Self {
        let open = open.into_iter().filter(|number| *number < ticket.number).collect();
        Self { run: ticket.run, through: ticket.number, open }
    }

    /// Returns whether a ticket has ended.
    #[must_use]
    pub fn includes(&self, ticket: Ticket) -> bool {
        ticket.run == self.run && self.includes_number(ticket.number)
    }

    /// Adds the tickets that have ended by another mark. A mark of another run replaces this one.
    pub fn join(&mut self, other: &Self) {
        if self.run != other.run {
            return self.clone_from(other);
        }
        let through = self.through;
        self.open.retain(|number| !other.includes_number(*number));
        self.open.extend(other.open.iter().filter(|number| **number > through));
        self.through = through.max(other.through);
    }

    fn includes_number(&self, number: u64) -> bool {
        number <= self.through && !self.open.contains(&number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ticket(number: u64) -> Ticket {
        Ticket { run: 7, number }
    }

    #[test]
    fn marks_join_to_the_same_tickets_in_either_order() {
        let marks = [Settled::new(ticket(2), [1, 3, 4]), Settled::new(ticket(4), [1, 2, 3])];
        for [first, second] in [[0, 1], [1, 0]] {
            let mut joined = Settled::default();
            joined.join(&marks[first]);
            joined.join(&marks[second]);
            let ended: Vec<u64> = (1..=5).filter(|at| joined.includes(ticket(*at))).collect();
            assert_eq!(ended, [2, 4]);
            assert!(!joined.includes(Ticket { run: 8, number: 2 }));
        }
    }
}
