//! Exact windows: the protocol by which the members of a region count a key in one place.
//!
//! ```text
//! origin                                     home of the key's slot
//!   opens a ticket ──────── reservation ───> reads parts and provisional events, adds one more
//!   decides, records <───── value
//!   its part settles the ticket ── batch ──> the real event replaces the provisional one
//! ```
//!
//! A home stores nothing that lasts. So a timeout or a dead home loses no event and doubles none.
//!
//! Each origin chooses homes among the members that respond to it, and origins may disagree. So each
//! sends every member a [`Claim`]: the slots for which it always reserves there. A home calls a value
//! exact only if every member of the region has a live claim on the slot, and if it has the member's
//! buckets from before that claim.
//!
//! While a slot moves, origins reserve at both homes until the new one is exact. So a planned restart
//! makes no value inexact.
//!
//! Times are milliseconds of one node's monotonic clock. No node compares them with another's.

mod claims;
mod homes;
mod provisional;
mod router;
#[cfg(test)]
mod tests;

pub use claims::{Claim, ClaimResponse, Claims, Presence};
pub use homes::{SLOTS, Slot, Slots, home_of};
pub use provisional::{Provisional, ProvisionalEvents};
pub use router::Router;
