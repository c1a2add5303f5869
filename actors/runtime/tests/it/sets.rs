//! Tests of training sets, from real decisions and outcomes on runtimes in this process.

#[path = "sets/computed.rs"]
mod computed;
#[path = "sets/fixture.rs"]
pub mod fixture;
#[path = "sets/merging.rs"]
mod merging;
#[path = "sets/privacy.rs"]
mod privacy;
#[path = "sets/rows.rs"]
mod rows;
