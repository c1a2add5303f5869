//! Tests of what applications and teams meet, in real processes.

#[path = "applications/events.rs"]
mod events;
#[path = "applications/going_live.rs"]
mod going_live;
#[path = "applications/guards.rs"]
mod guards;
#[path = "applications/retry.rs"]
mod retry;
#[path = "applications/signon.rs"]
mod signon;
#[path = "applications/threads.rs"]
mod threads;
#[path = "applications/traffic.rs"]
mod traffic;
