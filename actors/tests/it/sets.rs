//! Tests of training sets, from real decisions and outcomes on runtimes in this process.

#[path = "sets/fixture.rs"]
mod fixture;
#[path = "sets/merging.rs"]
mod merging;
#[path = "sets/privacy.rs"]
mod privacy;
#[path = "sets/rows.rs"]
mod rows;
