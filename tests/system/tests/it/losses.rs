//! Tests that nothing is lost in silence, in real processes.

#[path = "losses/backups.rs"]
mod backups;
#[path = "losses/copies.rs"]
mod copies;
#[path = "losses/erasure.rs"]
mod erasure;
#[path = "losses/follow.rs"]
mod follow;
#[path = "losses/losses.rs"]
mod named;
#[path = "losses/one.rs"]
mod one;
#[path = "losses/trust.rs"]
mod trust;
