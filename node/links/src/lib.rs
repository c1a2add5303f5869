//! Topologies of clusters on one machine, and the proxies that delay and break their links.
//!
//! `verdict cluster up --topology` and the tests use the same proxies, so a trial shows what the
//! tests check. The proxies need no privileges and see only encrypted bytes. A node that serves
//! never runs this code.

pub mod distance;
pub mod links;
pub mod topology;
